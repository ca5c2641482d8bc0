//! Lists the leases of a cluster page by page. For programs that keep a copy of the list, it also combines the list with a watch of its
//! changes.

use bytes::Bytes;

use crate::{
    channel::Client,
    error::ClientError,
    lease_watch::LeaseWatcher,
    leases::{LEASES_PER_REQUEST_MAX, Lease, ListRequest, ListResponse, WatchRequest},
};

/// The pages of a list; see [`Client::lease_pages`].
#[must_use = "nothing is read until `next` is called"]
pub struct LeasePages {
    client: Client,
    /// `None` after the last page.
    request: Option<ListRequest>,
}

/// Lists leases, reports their changes, and lists them again if changes were missed; see [`Client::follow_leases`].
#[must_use = "nothing is read until `next` is called"]
pub struct LeaseFollower {
    client: Client,
    key_prefix: Bytes,
    /// `None` if the leases must be listed.
    watcher: Option<LeaseWatcher>,
}

/// An update for a program's copy of the leases; see [`LeaseFollower::next`].
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct LeaseUpdate {
    /// All live leases or only the changed ones, depending on `is_complete`.
    pub leases: Vec<Lease>,
    /// Whether `leases` has all live leases, and replaces the copy. Otherwise, it has the leases that have changed or ended.
    pub is_complete: bool,
}

impl Client {
    /// All leases that match. `limit` is the size of a page.
    pub fn lease_pages(&self, request: ListRequest) -> LeasePages {
        LeasePages { client: self.clone(), request: Some(request) }
    }

    /// Like [`Client::list_leases`], but reads further pages until it has `limit` leases or all. A page of large leases can have fewer.
    pub async fn first_leases(&self, mut request: ListRequest) -> Result<ListResponse, ClientError> {
        let all = LEASES_PER_REQUEST_MAX;
        let wanted = if request.limit == 0 { all } else { all.min(request.limit as usize) };
        let mut found = self.list_leases(request.clone()).await?;
        request.counts = false;
        while found.leases.len() < wanted && !found.next_page.is_empty() {
            request.page = found.next_page.clone();
            request.limit = (wanted - found.leases.len()) as u32;
            let page = self.list_leases(request.clone()).await?;
            found.leases.extend(page.leases);
            found.next_page = page.next_page;
        }
        Ok(found)
    }

    /// Follows the leases that have a key with this prefix, or all leases if it is empty. Renewals are not reported.
    pub fn follow_leases(&self, key_prefix: impl Into<Bytes>) -> LeaseFollower {
        LeaseFollower { client: self.clone(), key_prefix: key_prefix.into(), watcher: None }
    }
}

impl LeasePages {
    /// Reads the next page. There is at least one, and any may be empty. The call is cancel-safe, and can be repeated after an error.
    pub async fn next(&mut self) -> Result<Option<Vec<Lease>>, ClientError> {
        let Some(request) = &mut self.request else { return Ok(None) };
        let response = self.client.list_leases(request.clone()).await?;
        request.page = response.next_page;
        self.request.take_if(|request| request.page.is_empty());
        Ok(Some(response.leases))
    }

    /// Whether [`LeasePages::next`] has another page to read. That page may be empty.
    pub fn has_more(&self) -> bool {
        self.request.is_some()
    }

    /// Visits the remaining leases, and holds only one page in memory.
    pub async fn for_each(mut self, mut visit: impl FnMut(Lease)) -> Result<(), ClientError> {
        while let Some(page) = self.next().await? {
            page.into_iter().for_each(&mut visit);
        }
        Ok(())
    }

    /// Reads all remaining pages into memory. Stops at the first error.
    pub async fn collect(self) -> Result<Vec<Lease>, ClientError> {
        let mut leases = Vec::new();
        self.for_each(|lease| leases.push(lease)).await?;
        Ok(leases)
    }
}

impl LeaseFollower {
    /// Waits for the next update. The first update is complete, and so is the first one after an error. This method is cancel-safe.
    pub async fn next(&mut self) -> Result<LeaseUpdate, ClientError> {
        if let Some(watcher) = &mut self.watcher {
            let changes = watcher.next().await.inspect_err(|_| self.watcher = None)?;
            if !changes.history_lost && !changes.reconnected {
                return Ok(LeaseUpdate { leases: changes.leases, is_complete: false });
            }
            self.watcher = None;
        }
        let watch = WatchRequest { key_prefix: self.key_prefix.clone(), ..WatchRequest::default() };
        let list = ListRequest { key_prefix: self.key_prefix.clone(), ..ListRequest::default() };
        // The watch begins first, so that no change is missed.
        let watcher = self.client.watch_leases(watch).await?;
        let leases = self.client.lease_pages(list).collect().await?;
        self.watcher = Some(watcher);
        Ok(LeaseUpdate { leases, is_complete: true })
    }
}

//! Strict caches, which never return a value older than an acknowledged write. This file grants, renews and releases their leases.
//!
//! While a cache holds a lease on its prefix, the cluster delays the response to each write there until the cache *confirms* that it has
//! received the write. The cluster waits at most for the time that the lease had left at the write. So the cache may rely on a renewal only
//! once its copy has all changes that came before that renewal.

use std::{mem, sync::Arc, time::Duration};

use tenure_proto::{
    etcdserverpb::ResponseHeader,
    leases::{ConfirmRequest, ConfirmResponse, caches_client::CachesClient},
};
use tokio::time;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::{Cache, CacheOptions, Copy, Mirror};
use crate::{
    channel::{
        CallChannel,
        cluster_check::ClusterCheck,
        renewal_stream::{Renewal, RenewalStream},
    },
    clock::{Deadline, Moment},
    error::ClientError,
    leases::{Grant, NewLease, Renewals, State, ttl_ms},
    panics::log,
    renew::{RENEWALS_PER_TTL, keep_alive::renew_after},
    witness::{Proof, Witnessed},
};

const TTL: Duration = Duration::from_secs(2);

/// The pause after a renewal or a confirmation has failed.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The pause after a grant has failed.
const GRANT_PAUSE: Duration = Duration::from_millis(500);

#[derive(Debug, Clone)]
pub(super) struct Strict {
    holder: String,
    ttl: Duration,
}

impl CacheOptions {
    /// Makes the cache strict: once a write is acknowledged, the cache returns no older value, whoever wrote it. `holder` is a name that is
    /// shown in lists of leases. The prefix must [allow](crate::Client::allow_caches) this.
    ///
    /// Reads come from memory while the cache holds its lease. Otherwise they ask the cluster, and fail if it does not answer.
    /// [`CacheOptions::max_stale`] does not apply to them. If the process hangs, writes to the prefix wait for up to 2 s. So they do
    /// after a crash, unless an agent runs on its machine.
    ///
    /// ```no_run
    /// # async fn demo(client: tenure_client::Client) -> Result<(), tenure_client::ClientError> {
    /// client.allow_caches("flags/").await?;
    /// let cache = client.cache("flags/").strict("web@node-7").open().await?;
    /// let flag = cache.get("flags/dark-mode").await?;
    /// cache.close().await?;
    /// # Ok(()) }
    /// ```
    pub fn strict(self, holder: impl Into<String>) -> CacheOptions {
        self.strict_with_ttl(holder, TTL)
    }

    /// Like [`CacheOptions::strict`], with another TTL than 2 s: from 100 ms to 4 s. That is how long writes wait for a cache that has
    /// crashed. With a short one, more reads ask the cluster when it is slow.
    pub fn strict_with_ttl(mut self, holder: impl Into<String>, ttl: Duration) -> CacheOptions {
        self.strict = Some(Strict { holder: holder.into(), ttl });
        self
    }
}

impl Cache {
    /// Releases the lease of a strict cache, so that writes no longer wait for it. Other clones then ask the cluster for each read.
    ///
    /// Dropping the last clone does the same in the background. Call this if the process is about to exit.
    pub async fn close(self) -> Result<(), ClientError> {
        if let Some(release) = self.0.mirror.give_up_lease() {
            return release.await;
        }
        // A grant in flight releases its own lease. Waiting for longer would gain nothing over letting it expire.
        drop(time::timeout(TTL, self.0.mirror.granting.lock()).await);
        Ok(())
    }
}

/// The lease of a strict cache, which decides whether the cache may answer from its copy.
#[derive(Clone, Default)]
pub(super) enum LeaseState {
    #[default]
    NoLease,
    Leased(StrictLease),
    /// This is final.
    Closed,
}

#[derive(Clone)]
pub(super) struct StrictLease {
    granted: Arc<Grant>,
    _witnessed: Arc<Witnessed>,
    /// When the grant was answered. An earlier copy may be of data that a restore has replaced.
    since: Moment,
    /// The last grant or renewal gives this deadline to a copy that has reached this revision.
    offer: (Deadline, i64),
    until: Deadline,
}

impl LeaseState {
    pub(super) fn until(&self) -> Deadline {
        match self {
            LeaseState::Leased(leased) => leased.until,
            LeaseState::NoLease | LeaseState::Closed => Deadline::PASSED,
        }
    }

    pub(super) fn for_new_copy(&self) -> LeaseState {
        match self {
            LeaseState::Leased(leased) => {
                LeaseState::Leased(StrictLease { until: Deadline::PASSED, ..leased.clone() })
            }
            other => other.clone(),
        }
    }
}

impl Copy {
    /// Extends the deadline to that of the last renewal, if the copy has reached the revision of that renewal.
    pub(super) fn settle(&mut self) {
        if self.is_leased()
            && let LeaseState::Leased(StrictLease { offer: (deadline, revision), until, .. }) =
                &mut self.lease_state
            && self.revision >= *revision
        {
            *until = (*deadline).max(*until);
        }
    }

    /// The revision that readers see. That of other data would let writes pass that the cache does not have.
    fn confirmable(&self) -> Option<i64> {
        self.is_leased().then_some(self.revision)
    }

    /// Whether the copy was loaded after the grant of the lease, and from the same cluster.
    fn is_leased(&self) -> bool {
        let LeaseState::Leased(StrictLease { granted, since, .. }) = &self.lease_state else { return false };
        self.loaded_at >= *since && self.cluster_id == granted.header.cluster_id
    }
}

impl Mirror {
    /// Grants a lease. It counts for copies that are loaded from now on.
    pub(super) async fn grant(&self, strict: &Strict) -> Result<Arc<Grant>, ClientError> {
        let ttl_ms = ttl_ms(strict.ttl);
        let holder = strict.holder.clone();
        let cache_prefix = self.prefix.clone();
        if cache_prefix.is_empty() {
            // The server would take this for an ordinary lease.
            let message = "tenure: a strict cache needs a prefix that is not empty".to_owned();
            return Err(ClientError::Server { code: tonic::Code::InvalidArgument, message: message.into() });
        }
        let _granting = self.granting.lock().await;
        let lease = NewLease { ttl_ms, holder, cache_prefix, ..NewLease::default() };
        let (granted, witnessed) = self.client.grant_witnessed(lease, Some(Proof::Exit)).await?;
        let granted = Arc::new(granted);
        let offer = (granted.deadline, granted.lease.cache_revision);
        let leased = StrictLease {
            granted: Arc::clone(&granted),
            _witnessed: Arc::new(witnessed),
            since: Moment::now(),
            offer,
            until: Deadline::PASSED,
        };
        if let Some(release) = self.release(self.replace_lease_state(LeaseState::Leased(leased))) {
            release.await?;
        }
        Ok(granted)
    }

    /// Renews the lease and confirms changes, until the cache is closed. While there is no lease, it tries to get one.
    pub(super) async fn hold(self: Arc<Self>, strict: Strict, mut lease: Option<Arc<Grant>>) {
        loop {
            tokio::select! {
                biased;
                () = self.is_closed.notified() => return,
                () = self.until_next_grant(lease) => {}
            }
            self.replace_lease_state(LeaseState::NoLease);
            lease = self.grant_again(&strict).await;
        }
    }

    async fn until_next_grant(&self, lease: Option<Arc<Grant>>) {
        let Some(granted) = lease else { return time::sleep(GRANT_PAUSE).await };
        tokio::select! {
            () = self.renew(&granted) => {}
            () = self.confirm(&granted) => {}
        }
    }

    async fn grant_again(&self, strict: &Strict) -> Option<Arc<Grant>> {
        let granted = self.grant(strict).await;
        match &granted {
            Ok(_) => self.is_outdated.notify_one(),
            Err(error) => log!(debug, prefix = ?self.prefix, %error, "the cache has no lease"),
        }
        granted.ok()
    }

    /// Returns when the lease has ended.
    async fn renew(&self, granted: &Grant) {
        let ttl = Duration::from_millis(granted.lease.ttl_ms);
        let mut renewals =
            Renewals::new(&granted.holder(&self.client), ttl / RENEWALS_PER_TTL).in_background(ttl);
        let mut deadline = granted.deadline;
        loop {
            time::sleep(
                deadline.remaining().saturating_sub(ttl - renew_after(ttl)).max(RETRY_PAUSE.min(ttl / 10)),
            )
            .await;
            let renewed = match renewals.renew(&[granted.id], None).await {
                Ok(renewed) => renewed,
                Err(ClientError::OtherCluster { .. }) if renewals.is_cluster_replaced() => return,
                Err(_) => continue,
            };
            // The response always lists the lease of a cache in `exceptions`, with its revision.
            let Some(lease) = renewed.exceptions.first().filter(|lease| lease.state() != State::Unspecified)
            else {
                return;
            };
            deadline = renewed.deadline(Duration::from_millis(lease.remaining_ms));
            self.copy.send_if_modified(|copy| {
                if let LeaseState::Leased(leased) = &mut copy.lease_state {
                    leased.offer = (deadline, lease.cache_revision);
                }
                copy.settle();
                false
            });
            // A member that has restarted knows no confirmations.
            self.needs_confirmation.notify_one();
        }
    }

    /// Tells the cluster the revision of the copy, after each change and each renewal. Never returns.
    async fn confirm(&self, granted: &Grant) {
        let timeout = Duration::from_millis(granted.lease.ttl_ms) / RENEWALS_PER_TTL;
        let mut stream = RenewalStream::new(&self.client, ClusterCheck::of(&granted.header));
        loop {
            self.needs_confirmation.notified().await;
            let Some(revision) = self.copy.borrow().confirmable() else { continue };
            let request =
                ConfirmRequest { id: granted.lease.id, secret: granted.lease.secret.clone(), revision };
            if stream.ask(request, timeout).await.is_err() {
                time::sleep(RETRY_PAUSE).await;
                self.needs_confirmation.notify_one();
            }
        }
    }

    /// Stops answering from the copy for good. Returns the request that releases the lease, if there is one.
    pub(super) fn give_up_lease(&self) -> Option<impl Future<Output = Result<(), ClientError>> + use<>> {
        self.is_closed.notify_one();
        self.release(self.replace_lease_state(LeaseState::Closed))
    }

    fn release(
        &self,
        lease_state: LeaseState,
    ) -> Option<impl Future<Output = Result<(), ClientError>> + use<>> {
        let LeaseState::Leased(StrictLease { granted, .. }) = lease_state else { return None };
        let holder = granted.holder(&self.client);
        Some(async move { holder.release_all(&[granted.id], "").await.map(drop) })
    }

    /// Sets the lease, and returns the previous one. If the cache is closed, it changes nothing and returns the argument.
    fn replace_lease_state(&self, mut lease_state: LeaseState) -> LeaseState {
        self.copy.send_if_modified(|copy| {
            if !matches!(copy.lease_state, LeaseState::Closed) {
                mem::swap(&mut copy.lease_state, &mut lease_state);
            }
            false
        });
        lease_state
    }
}

impl Renewal for ConfirmRequest {
    type Answer = ConfirmResponse;

    async fn stream(
        channel: CallChannel,
        requests: Request<ReceiverStream<Self>>,
    ) -> Result<Response<Streaming<ConfirmResponse>>, Status> {
        CachesClient::new(channel).confirm(requests).await
    }

    fn header(answer: &ConfirmResponse) -> Option<&ResponseHeader> {
        answer.header.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{lease_id::LeaseId, leases::Lease};

    /// A copy at revision 5 of cluster 1, which was loaded right after its grant.
    fn leased() -> Copy {
        let since = Moment::now();
        let deadline = Deadline::new(since, Duration::from_secs(3600));
        let header = ResponseHeader { cluster_id: 1, ..ResponseHeader::default() };
        let granted = Arc::new(Grant {
            id: LeaseId(0),
            ttl: TTL,
            deadline,
            header,
            lease: Lease::default(),
            uses_etcd_api: false,
        });
        let lease = StrictLease {
            granted,
            _witnessed: Arc::default(),
            since,
            offer: (deadline, 5),
            until: Deadline::PASSED,
        };
        let lease_state = LeaseState::Leased(lease);
        Copy { cluster_id: 1, revision: 5, loaded_at: since, lease_state, ..Copy::empty(false) }
    }

    fn answers(mut copy: Copy) -> bool {
        copy.settle();
        !copy.lease_state.until().has_passed()
    }

    #[test]
    fn only_a_current_copy_of_the_data_that_granted_the_lease_answers() {
        assert!(answers(leased()));
        assert!(!answers(Copy { revision: 4, ..leased() }));
        assert!(!answers(Copy { loaded_at: Moment::FIRST, ..leased() }));
        assert!(!answers(Copy { cluster_id: 2, ..leased() }));
    }

    #[test]
    fn only_a_copy_of_the_data_that_granted_the_lease_is_confirmed() {
        assert_eq!(leased().confirmable(), Some(5));
        assert_eq!(Copy { loaded_at: Moment::FIRST, ..leased() }.confirmable(), None);
        assert_eq!(Copy { cluster_id: 2, ..leased() }.confirmable(), None);
    }

    #[test]
    fn a_new_copy_does_not_inherit_the_deadline() {
        let mut old = leased();
        old.settle();
        assert!(!answers(Copy { cluster_id: 2, lease_state: old.lease_state.for_new_copy(), ..leased() }));
    }
}

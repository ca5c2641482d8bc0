//! Pages of leases, locks and queues, for the agent's routes. If a server cannot return such a page, it is cut from the whole list.

use bytes::Bytes;
use serde::Serialize;
use tenure_client::{
    Client, ClientError, LeaseId, claim_key,
    leases::{Lease, ListQueuesRequest, ListRequest},
};

use super::{
    ReportError, leases,
    locks::{self, Place},
};
use crate::view;

/// The rows of a page, and where the next page starts. That is empty after the last page.
pub type Rows<T> = (Vec<T>, Bytes);

/// A lease in a queue.
#[derive(Serialize)]
pub struct Queued {
    #[serde(flatten)]
    pub lease: view::Lease,
    /// The claim, if the server has only etcd's API. Otherwise, `lease` has its claims.
    #[serde(skip_serializing_if = "Option::is_none")]
    claims: Option<[view::Claim; 1]>,
}

/// Cuts a page from rows that are sorted by their keys.
pub fn cut<T>(
    rows: impl IntoIterator<Item = T>,
    start: &[u8],
    limit: usize,
    key: impl Fn(&T) -> Vec<u8>,
) -> Rows<T> {
    let mut rest = rows.into_iter().skip_while(|row| key(row).as_slice() < start);
    let rows = rest.by_ref().take(limit).collect();
    (rows, rest.next().as_ref().map(key).unwrap_or_default().into())
}

pub async fn leases(client: &Client, request: ListRequest) -> Result<Rows<view::Lease>, ClientError> {
    match client.first_leases(request.clone()).await {
        Ok(found) => {
            let leases = found.leases.into_iter().map(|lease| view::Lease::of(lease, request.ended));
            Ok((leases.collect(), found.next_page))
        }
        Err(error) => {
            let mut ids = leases::ids_instead(client, &request, error).await?;
            ids.sort_by_key(|id| id.0.to_be_bytes());
            let (ids, next) = cut(ids, &request.page, request.limit as usize, |id| id.0.to_be_bytes().into());
            let leases = leases::in_seconds(client, &ids).await?;
            Ok((leases.into_iter().map(|lease| view::Lease::of_seconds(lease, true)).collect(), next))
        }
    }
}

pub async fn locks(client: &Client, request: ListQueuesRequest) -> Result<Rows<view::Lock>, ClientError> {
    match locks::page(client, request.clone()).await {
        Err(error) if error.needs_upgrade() => Ok(cut_locks(locks::list(client).await?, &request)),
        page => page,
    }
}

/// For etcd, which cannot list queues: the same page, from all locks.
fn cut_locks(mut locks: Vec<view::Lock>, request: &ListQueuesRequest) -> Rows<view::Lock> {
    locks.retain(|lock| lock.name.0.starts_with(&request.prefix) && (!request.contended || lock.waiting > 0));
    locks.retain(|lock| lock.name.to_string().to_lowercase().contains(&request.contains.to_lowercase()));
    let key = |lock: &view::Lock| {
        let longest_first = (!((lock.holders + lock.waiting) as u32)).to_be_bytes();
        [if request.contended { &longest_first[..] } else { &[] }, &lock.name.0].concat()
    };
    locks.sort_by_cached_key(key);
    cut(locks, &request.page, request.limit as usize, key)
}

pub async fn queue(
    client: &Client,
    name: &Bytes,
    from: Place,
    limit: usize,
) -> Result<Rows<Queued>, ReportError> {
    let page = match locks::queue_page(client, name, from, limit).await {
        Err(ReportError::Free { .. }) => return Ok(Rows::default()),
        Err(ReportError::Client(denial)) if denial.is_permission_denied() => {
            return match visible_queue(client, name, from, limit).await {
                Err(ReportError::Client(error)) if error.needs_upgrade() => Err(denial.into()),
                rows => rows,
            };
        }
        page => page?,
    };
    let rows = match page.leases(client, name).await {
        Err(error) if error.needs_upgrade() => queue_in_seconds(client, name, &page.places).await?,
        leases => leases?.into_iter().map(queued).collect(),
    };
    Ok((rows, page.next.map(Place::to_bytes).unwrap_or_default().into()))
}

/// For users who may not read all keys of the lock: the leases that the lease table shows them.
async fn visible_queue(
    client: &Client,
    name: &Bytes,
    from: Place,
    limit: usize,
) -> Result<Rows<Queued>, ReportError> {
    let place = |lease: &Lease| {
        let token = lease.claims.iter().find(|claim| claim.resource == name).map_or(0, |claim| claim.token);
        Place { token, lease: lease.id, ahead: 0 }.to_bytes()
    };
    let mut leases = locks::queue(client, name).await?.leases;
    leases.sort_by_cached_key(place);
    let (leases, next) = cut(leases, &from.to_bytes(), limit, place);
    Ok((leases.into_iter().map(queued).collect(), next))
}

fn queued(lease: Lease) -> Queued {
    Queued { lease: view::Lease::of(lease, false), claims: None }
}

/// The leases of these places, through etcd's API.
async fn queue_in_seconds(
    client: &Client,
    name: &Bytes,
    places: &[Place],
) -> Result<Vec<Queued>, ClientError> {
    let ids: Vec<_> = places.iter().map(|place| LeaseId(place.lease)).collect();
    let rows = leases::in_seconds(client, &ids).await?.into_iter().filter_map(|lease| {
        let place = places.iter().find(|place| place.lease == lease.id)?;
        let resource = view::Text(name.clone());
        let key = view::Text(claim_key(name, LeaseId(lease.id)));
        let claim = view::Claim { resource, key, token: place.token, ahead: Some(place.ahead) };
        Some(Queued { lease: view::Lease::of_seconds(lease, false), claims: Some([claim]) })
    });
    Ok(rows.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_locks_of_an_older_server_are_filtered_and_sorted() {
        let lock = |(name, waiting): (&'static str, usize)| view::Lock {
            name: view::Text(name.into()),
            lease: String::new(),
            holder: String::new(),
            token: 1,
            holders: 1,
            waiting,
        };
        let names = |contended| {
            let locks = [("a1", 0), ("a2", 1), ("a3", 5), ("b", 9)].map(lock).into();
            let request =
                ListQueuesRequest { prefix: "a".into(), contended, limit: 9, ..ListQueuesRequest::default() };
            cut_locks(locks, &request).0.iter().map(|lock| lock.name.to_string()).collect::<Vec<_>>()
        };
        assert_eq!(names(false), ["a1", "a2", "a3"]);
        assert_eq!(names(true), ["a3", "a2"]);
    }
}

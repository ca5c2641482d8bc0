//! Locks and their queues. A name can contain any bytes, so it is a parameter.

use bytes::Bytes;
use serde::Serialize;
use tenure_client::{
    Client, LeaseId, claim_key,
    leases::{Lease, ListQueuesRequest},
};

use super::{reason, secrets::Secrets};
use crate::{
    reports::{
        ReportError, leases,
        locks::{self, Place, Target},
    },
    serve::{
        http::{
            call::{Call, Response, invalid_parameter, json},
            live::{self, One},
            pages::{Page, Paging},
        },
        problem::{Problem, Result},
    },
    view,
};

/// A lease in a queue.
#[derive(Serialize)]
struct Queued {
    #[serde(flatten)]
    lease: view::Lease,
    /// Only with etcd. Otherwise, the lease has its claims.
    #[serde(skip_serializing_if = "Option::is_none")]
    claims: Option<[view::Claim; 1]>,
}

pub(in crate::serve) async fn list(call: Call) -> Result<Response> {
    let (paging, secrets) = (Paging::of(&call.query)?, Secrets::of(&call));
    let request = ListQueuesRequest {
        prefix: call.query.bytes("prefix"),
        contended: call.query.switch("contended")?,
        limit: paging.limit as u32,
        page: paging.start.clone().into(),
    };
    secrets.check(&request.prefix)?;
    live::respond(&call, move |agent| {
        let (paging, request) = (paging.clone(), request.clone());
        async move {
            let mut page = match locks::page(&agent.client, request.clone()).await {
                Err(error) if error.needs_upgrade() => {
                    cut(locks::list(&agent.client).await?, &request, &paging)
                }
                page => page.map(|(rows, next)| Page::new(rows, &next))?,
            };
            page.rows.retain(|lock| secrets.check_lock(&lock.name.0).is_ok());
            Ok(page)
        }
    })
    .await
}

/// For older servers, which cannot list queues: the same page, from all locks.
fn cut(mut locks: Vec<view::Lock>, request: &ListQueuesRequest, paging: &Paging) -> Page<view::Lock> {
    locks.retain(|lock| lock.name.0.starts_with(&request.prefix) && (!request.contended || lock.waiting > 0));
    let key = |lock: &view::Lock| {
        let longest_first = (!((lock.holders + lock.waiting) as u32)).to_be_bytes();
        [if request.contended { &longest_first[..] } else { &[] }, &lock.name.0].concat()
    };
    locks.sort_by_cached_key(key);
    paging.cut(locks, key)
}

pub(in crate::serve) async fn queue(call: Call) -> Result<Response> {
    let (name, Paging { limit, start }) = (name(&call)?, Paging::of(&call.query)?);
    let from = Place::from_bytes(&start)
        .ok_or_else(|| invalid_parameter("page", "use the header Tenure-Next-Page of a response"))?;
    live::respond(&call, move |agent| {
        let name = name.clone();
        async move { queue_page(&agent.client, &name, from, limit).await }
    })
    .await
}

async fn queue_page(client: &Client, name: &Bytes, from: Place, limit: usize) -> Result<Page<Queued>> {
    let page = match locks::queue_page(client, name, from, limit).await {
        Err(ReportError::Free { .. }) => return Ok(Page::new(Vec::new(), &[])),
        Err(ReportError::Client(error)) if error.is_permission_denied() => {
            return visible_page(client, name, from, limit).await;
        }
        page => page?,
    };
    let rows = match page.leases(client, name).await {
        Err(error) if error.needs_upgrade() => in_seconds(client, name, &page.places).await?,
        leases => leases?.into_iter().map(queued).collect(),
    };
    Ok(Page::new(rows, &page.next.map(Place::to_bytes).unwrap_or_default()))
}

/// For users who may not read all keys of the lock: the leases that the lease table shows them.
async fn visible_page(client: &Client, name: &Bytes, from: Place, limit: usize) -> Result<Page<Queued>> {
    let place = |lease: &Lease| {
        let token = lease.claims.iter().find(|claim| claim.resource == name).map_or(0, |claim| claim.token);
        Place { token, lease: lease.id, ahead: 0 }.to_bytes()
    };
    let mut leases = locks::queue(client, name).await?.leases;
    leases.sort_by_cached_key(place);
    let page = Paging { limit, start: from.to_bytes() }.cut(leases, place);
    Ok(page.with_rows(page.rows.iter().cloned().map(queued).collect()))
}

fn queued(lease: Lease) -> Queued {
    Queued { lease: view::Lease::of(lease, false), claims: None }
}

/// Through etcd's API.
async fn in_seconds(client: &Client, name: &Bytes, places: &[Place]) -> Result<Vec<Queued>> {
    let ids: Vec<_> = places.iter().map(|place| LeaseId(place.lease)).collect();
    let rows = leases::in_seconds(client, &ids).await?.into_iter().filter_map(|lease| {
        let place = places.iter().find(|place| place.lease == lease.id)?;
        let (resource, key) = (view::Text(name.clone()), view::Text(claim_key(name, LeaseId(lease.id))));
        let claim = view::Claim { resource, key, token: place.token, ahead: Some(place.ahead) };
        Some(Queued { lease: view::Lease::of_seconds(lease, false), claims: Some([claim]) })
    });
    Ok(rows.collect())
}

pub(in crate::serve) async fn history(call: Call) -> Result<Response> {
    let name = name(&call)?;
    live::respond(&call, move |agent| {
        let name = name.clone();
        async move { Ok(One(locks::history(&agent.client, &name).await?)) }
    })
    .await
}

/// It needs the token that the caller saw, so that it never hits a later holder.
pub(in crate::serve) async fn take_away(mut call: Call) -> Result<Response> {
    let name = name(&call)?;
    let token = call
        .query
        .parsed("token")?
        .ok_or_else(|| invalid_parameter("token", "is missing; use the holder's fencing token"))?;
    let reason = reason(&mut call).await?.parse().map_err(Problem::invalid)?;
    let broken = locks::break_lock(&call.agent.client, &name, Target::Token(token), &reason).await?;
    Ok(json(&broken.taken.into_iter().map(|taken| view::Lease::of(taken.lease, false)).collect::<Vec<_>>()))
}

fn name(call: &Call) -> Result<Bytes> {
    call.query.required("name")?;
    let name = call.query.bytes("name");
    Secrets::of(call).check_lock(&name)?;
    Ok(name)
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
            let request = ListQueuesRequest { prefix: "a".into(), contended, ..ListQueuesRequest::default() };
            let page = cut(locks, &request, &Paging { limit: 9, start: Vec::new() });
            page.rows.iter().map(|lock| lock.name.to_string()).collect::<Vec<_>>()
        };
        assert_eq!(names(false), ["a1", "a2", "a3"]);
        assert_eq!(names(true), ["a3", "a2"]);
    }
}

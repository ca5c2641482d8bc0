//! Finds late leases, and locks with long queues.

use bytes::Bytes;
use tenure_client::{
    Client, ClientError, LeaseId,
    leases::{Lease, ListQueuesRequest, ListRequest, State},
};

use super::{
    problem::{Detail, Problem},
    report::{Findings, LISTED_PER_KIND_MAX},
    unchecked::Obstacle,
};
use crate::{locks, view};

const LONG_QUEUE_LEN: usize = 3;
const LIMIT: u32 = LISTED_PER_KIND_MAX as u32;
const TRUNCATED: Obstacle = Obstacle::Truncated { checked: LISTED_PER_KIND_MAX };

pub async fn check(client: &Client, hidden: &[Bytes]) -> Result<Findings, ClientError> {
    // No lease has the ID 0. Counting is cheap, but a search for late leases may look at all leases.
    let counted =
        client.list_leases(ListRequest { ids: vec![0], counts: true, ..ListRequest::default() }).await?;
    let late_count = counted.live_counts.map(|counts| counts.late as usize);
    if late_count == Some(0) {
        return Ok(Findings::default());
    }
    let request = ListRequest { state: State::Late.into(), limit: LIMIT, ..ListRequest::default() };
    let page = client.first_leases(request).await?;
    let mut findings =
        Findings::new(page.leases.into_iter().map(|lease| late(lease, hidden)).collect(), None);
    match (late_count, page.next_page.is_empty()) {
        (Some(count), false) => findings.unlisted_count = count.saturating_sub(findings.problems.len()),
        (None, false) => findings.obstacle = Some(TRUNCATED),
        // An older server would not send the totals either.
        (None, true) if counted.totals.is_some() => findings.obstacle = Some(Obstacle::Limited),
        (_, true) => {}
    }
    Ok(findings)
}

fn late(mut lease: Lease, hidden: &[Bytes]) -> Problem {
    if is_hidden(&lease.first_key, hidden) {
        lease.first_key.clear();
    }
    let name = [Bytes::from(lease.holder.clone()), lease.first_key.clone()]
        .into_iter()
        .find(|name| !name.is_empty());
    let name = name.unwrap_or_else(|| LeaseId(lease.id).to_string().into());
    Problem::new(name, Detail::LeaseLate { lease: Box::new(view::Lease::of(lease, false)) })
}

pub async fn check_locks(client: &Client, hidden: &[Bytes]) -> Result<Findings, ClientError> {
    let request = ListQueuesRequest { contended: true, limit: LIMIT, ..ListQueuesRequest::default() };
    let (mut locks, next_page) = locks::page(client, request).await?;
    // The longest queues come first.
    let has_more =
        !next_page.is_empty() && locks.last().is_none_or(|last| last.holders + last.waiting > LONG_QUEUE_LEN);
    locks.retain(|lock| {
        lock.waiting >= LONG_QUEUE_LEN && !is_hidden(&[&lock.name.0[..], b"/"].concat(), hidden)
    });
    let problems =
        locks.iter().map(|lock| Problem::new(&lock.name.0, Detail::LongQueue { waiting: lock.waiting }));
    Ok(Findings::new(problems.collect(), has_more.then_some(TRUNCATED)))
}

fn is_hidden(key: &[u8], hidden: &[Bytes]) -> bool {
    hidden.iter().any(|prefix| key.starts_with(prefix))
}

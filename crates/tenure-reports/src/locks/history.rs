//! Finds the recent holders of a lock. A *turn* is the period for which one of them held it.
//!
//! Sessions release locks without ending their leases. So the holders come from the history of the keys: the queue at an earlier revision,
//! and the events since then. The lease table adds names, dates, and the reasons why turns ended.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use serde::Serialize;
use tenure_client::{
    Client, ClientError, Get, KeyRange, LeaseId, LockQueue,
    leases::{Lease, ListRequest},
    mvccpb::{Event, event::EventType},
    watch::{Notice, Watch},
};
use tenure_text::show::date;
use tokio::time::timeout;

use super::{head, is_claim, is_compacted, since};
use crate::{ReportError, dates, view};

const TURNS_MAX: usize = 20;

/// How many revisions are read. The next number is tried if there are too few holders. The server reads all changes in these revisions.
const WINDOWS: [i64; 3] = [500, 5_000, 50_000];

/// A watch that is catching up does not answer a request for its progress, so the request is repeated.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(5);
const CATCH_UP_TIME_MAX: Duration = Duration::from_secs(10);

/// The time for which one claim held a lock.
#[derive(Debug, Clone, Serialize)]
pub struct Turn {
    /// The fencing token of the holder.
    pub token: i64,
    /// The ID of the holder's lease, in hex.
    pub lease: String,
    /// The holder's name. Empty if it is unknown.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub holder: String,
    /// The revision at which the holder acquired the lock.
    pub from_revision: i64,
    /// `false` if the history does not show how long the claim waited. `from_revision` is then the token, which is a lower bound.
    pub from_is_exact: bool,
    /// The revision at which the turn ended. `None` while the claim holds the lock.
    pub until_revision: Option<i64>,
    /// When the turn began. Without the [date](dates::of) of its revision, it is known only if a lease ended then.
    pub from: Option<String>,
    /// When the turn ended. Without the date of its revision, it is known only together with `end`.
    pub until: Option<String>,
    /// When the lease was granted. The turn began then or later.
    pub granted_at: Option<String>,
    /// Set if the end of the lease released the lock.
    pub end: Option<view::End>,
    /// Set if the lock was taken from the holder. A lease remembers only the last such event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub broken: Option<view::Broken>,
}

/// A turn, as far as the keys show it.
#[derive(Debug, Clone, Copy)]
struct Held {
    token: i64,
    lease: i64,
    /// `None` if it began before the events.
    from: Option<i64>,
    until: Option<i64>,
}

/// The last 20 holders, newest first, as far as the last 50,000 revisions show them and are not compacted.
pub async fn history(client: &Client, name: &Bytes) -> Result<Vec<Turn>, ReportError> {
    let mut turns =
        timeout(CATCH_UP_TIME_MAX, recent(client, name)).await.map_err(|_| ReportError::SlowHistory)??;
    for turn in turns.iter_mut().filter(|turn| turn.from.is_none()) {
        let start = since::start(client, name, turn.token, turn.until.map(|until| until - 1)).await?;
        turn.from = start.is_exact.then_some(start.revision);
    }
    let leases = leases(client, &turns).await?;
    let revisions: Vec<_> =
        turns.iter().flat_map(|turn| [turn.from, turn.until]).map(Option::unwrap_or_default).collect();
    let dates = dates::of(client, &revisions).await?;
    Ok(turns.iter().zip(dates.as_chunks().0).map(|(turn, dates)| describe(turn, *dates, &leases)).collect())
}

/// Newest first.
async fn recent(client: &Client, name: &Bytes) -> Result<Vec<Held>, ClientError> {
    let now = since::current_revision(client, name).await?;
    let mut turns = Vec::new();
    let mut oldest = 1;
    for window in WINDOWS {
        let start = loop {
            let start = oldest.max(now - window);
            match replay(client, name, start, now.max(start)).await {
                Ok(found) => {
                    turns = found;
                    break start;
                }
                // A revision jump also compacts everything before it.
                Err(ClientError::Compacted { compact_revision }) => oldest = compact_revision.max(start + 1),
                // Only the queue at the start is gone, or there was no watch to report the compact revision.
                Err(error) if is_compacted(&error) => oldest = start + 1,
                Err(error) => return Err(error),
            }
        };
        if start == oldest || turns.iter().filter(|turn| turn.from.is_some()).count() >= TURNS_MAX {
            break;
        }
    }
    Ok(turns.into_iter().rev().take(TURNS_MAX).collect())
}

/// All turns between two revisions, in the order in which they began.
async fn replay(client: &Client, name: &Bytes, start: i64, end: i64) -> Result<Vec<Held>, ClientError> {
    let events = events(client, name, start, end).await?;
    let permits = permits(client, name, start).await?;
    // Each deletion lets one more key move up, so the rest of a long queue does not matter. Shared locks can need the whole queue.
    let deletions = events.iter().filter(|event| event.r#type() == EventType::Delete).count();
    let mut len = deletions + TURNS_MAX;
    loop {
        let mut queue = head(client, name, len, start).await?;
        queue.apply(&permits);
        if let Some(turns) = turns(name, queue, &events) {
            return Ok(turns);
        }
        len = 0;
    }
}

/// An event that sets the permits of a semaphore to those at a revision. It is empty if there are none, or the user may not read them.
async fn permits(client: &Client, name: &Bytes, revision: i64) -> Result<Event, ClientError> {
    let kv = match client.get(Get::key(name.clone()).revision(revision)).await {
        Err(error) if error.is_permission_denied() => None,
        found => found?.kvs.pop(),
    };
    Ok(Event { kv, ..Event::default() })
}

/// The events of the queue after `start` up to `end`. If it is a semaphore, also those of its permits.
async fn events(client: &Client, name: &Bytes, start: i64, end: i64) -> Result<Vec<Event>, ClientError> {
    let mut events = watched(client, KeyRange::prefix([&name[..], b"/"].concat()), start, end).await?;
    if has_permits(client, name).await? {
        events.extend(watched(client, KeyRange::one(name.clone()), start, end).await?);
        events.sort_by_key(revision_of);
    }
    Ok(events)
}

async fn has_permits(client: &Client, name: &Bytes) -> Result<bool, ClientError> {
    Ok(permits(client, name, 0).await?.kv.is_some())
}

async fn watched(client: &Client, keys: KeyRange, start: i64, end: i64) -> Result<Vec<Event>, ClientError> {
    let mut found = Vec::new();
    let mut watcher = client.watch(Watch::new(keys).start_revision(start + 1)).await?;
    let mut reached = start;
    while reached < end {
        watcher.request_progress();
        match timeout(PROGRESS_INTERVAL, watcher.next()).await.ok().transpose()? {
            Some(Notice::Events { events, .. }) => {
                reached = events.last().map_or(reached, revision_of);
                found.extend(events.into_iter().filter(|event| revision_of(event) <= end));
            }
            Some(Notice::Progress { revision }) => reached = revision,
            Some(Notice::Created { .. }) | None => {}
        }
    }
    Ok(found)
}

fn revision_of(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |key| key.mod_revision)
}

/// `None` if too few keys of the queue are known.
fn turns(name: &Bytes, mut queue: LockQueue, events: &[Event]) -> Option<Vec<Held>> {
    let mut turns = Vec::<Held>::new();
    // The turns that have not ended, by token and lease.
    let mut open = BTreeMap::new();
    let revisions = events.chunk_by(|a, b| revision_of(a) == revision_of(b));
    for events in [&[][..]].into_iter().chain(revisions) {
        events.iter().for_each(|event| queue.apply(event));
        if !queue.has_all_holders() {
            return None;
        }
        let revision = events.first().map(revision_of);
        let mut ended = std::mem::take(&mut open);
        for key in queue.holders().iter().filter(|key| is_claim(name, key)) {
            let token = key.create_revision;
            let lease = key.lease;
            let at = ended.remove(&(token, lease)).unwrap_or_else(|| {
                turns.push(Held { token, lease, from: revision, until: None });
                turns.len() - 1
            });
            open.insert((token, lease), at);
        }
        ended.into_values().for_each(|at| turns[at].until = revision);
    }
    Some(turns)
}

/// The leases with the IDs of these turns: those that have ended, oldest first, and then the live ones. etcd has none.
async fn leases(client: &Client, turns: &[Held]) -> Result<Vec<Lease>, ClientError> {
    let mut leases = Vec::new();
    for ended in [false, true] {
        let ids: Vec<_> =
            turns.iter().filter(|turn| !ended || turn.until.is_some()).map(|turn| turn.lease).collect();
        if ids.is_empty() {
            break;
        }
        match client.lease_pages(ListRequest { ids, ended, ..ListRequest::default() }).collect().await {
            Err(error) if error.needs_upgrade() => break,
            found => leases.extend(found?),
        }
    }
    leases.reverse();
    Ok(leases)
}

fn describe(turn: &Held, [from, until]: [Option<i64>; 2], leases: &[Lease]) -> Turn {
    // An ID can be granted again, so leases that ended before the turn do not count.
    let outlasts = |lease: &&Lease| {
        lease.end.as_ref().is_none_or(|end| turn.until.is_some_and(|until| end.revision >= until))
    };
    let lease = leases.iter().filter(|lease| lease.id == turn.lease).find(outlasts);
    let end = lease.and_then(|lease| end_at(lease, turn.until));
    Turn {
        token: turn.token,
        lease: LeaseId(turn.lease).to_string(),
        holder: lease.map(|lease| lease.holder.clone()).unwrap_or_default(),
        from_revision: turn.from.unwrap_or(turn.token),
        from_is_exact: turn.from.is_some(),
        until_revision: turn.until,
        from: leases.iter().find_map(|lease| end_at(lease, turn.from)).map(|end| end.at).or(from.map(date)),
        until: end.as_ref().map(|end| end.at.clone()).or(until.map(date)),
        broken: lease
            .and_then(|lease| view::LeaseDetails::from(lease.clone()).broken)
            .filter(|broken| broken.token == turn.token),
        granted_at: lease.map(|lease| date(lease.granted_at_unix_ms)),
        end,
    }
}

/// The end of a lease, if it caused this revision. A lease without keys ends in the revision of an earlier write.
fn end_at(lease: &Lease, revision: Option<i64>) -> Option<view::End> {
    lease.end.clone().filter(|end| Some(end.revision) == revision && lease.key_count > 0).map(view::End::from)
}

//! Finds the last change of a key on etcd, which lacks `Events.LastChange`. It replays the recent history
//! of the key with a watch, and looks for its lease.

use std::time::Duration;

use bytes::Bytes;
use tenure_client::{
    Client, ClientError, Filter, Get, LeaseId, Notice, Watch,
    events::LastChangeResponse,
    leases::{Lease, ListRequest},
    mvccpb::Event,
};
use tokio::time::timeout;

use super::gap::Gap;
use crate::dates;

/// How many revisions are replayed. etcd reads the changes of all keys in them.
const REVISIONS_MAX: i64 = 50_000;

/// The watch asks for its progress only after this time without events. Some versions of etcd answer before they have sent old events,
/// which they do every 100 ms.
const QUIET_TIME: Duration = Duration::from_millis(300);

/// Returns what a new server would answer, as far as possible, and the reasons why parts are missing.
pub(super) async fn last_change(
    client: &Client,
    key: &Bytes,
) -> Result<(LastChangeResponse, Vec<Gap>), ClientError> {
    let mut current = client.get(Get::key(key.clone())).await?;
    let mut change = match current.kvs.pop() {
        Some(kv) => LastChangeResponse {
            exists: true,
            revision: kv.mod_revision,
            put_revision: kv.mod_revision,
            lease: kv.lease,
            ..LastChangeResponse::default()
        },
        None => {
            let now = current.header.unwrap_or_default().revision;
            match timeout(client.options().request_timeout, deletion(client, key, now)).await {
                Ok(change) => change?,
                Err(_) => return Ok((LastChangeResponse::default(), vec![Gap::SlowHistory, Gap::OldServer])),
            }
        }
    };
    if let [at, put_at] = dates::of(client, &[change.revision, change.put_revision]).await?[..] {
        change.at_unix_ms = at.unwrap_or_default();
        change.put_at_unix_ms = put_at.unwrap_or_default();
    }
    Ok((change, vec![Gap::OldServer]))
}

/// The last deletion of a key that does not exist at the revision `now`.
async fn deletion(client: &Client, key: &Bytes, now: i64) -> Result<LastChangeResponse, ClientError> {
    let mut start = (now - REVISIONS_MAX).max(1);
    let mut change = loop {
        match replay(client, key, start, now).await {
            Err(ClientError::Compacted { compact_revision }) => start = compact_revision.max(start + 1),
            change => break change?,
        }
    };
    if change.put_revision != 0 && change.lease == 0 {
        change.deleted_by_request = true;
        return Ok(change);
    }
    change.ended = match ended_lease(client, key, &change).await {
        Err(error) if error.needs_upgrade() => None,
        ended => ended?,
    };
    if change.ended.is_none() && change.lease != 0 {
        change.deleted_by_request = match client.time_to_live(LeaseId(change.lease), false).await {
            Err(error) if error.is_lease_not_found() => false,
            alive => alive.map(|_| true)?,
        };
    }
    Ok(change)
}

/// The last deletion between two revisions, with the put before it.
async fn replay(
    client: &Client,
    key: &Bytes,
    start: i64,
    end: i64,
) -> Result<LastChangeResponse, ClientError> {
    let watch = Watch::key(key.clone()).start_revision(start).prev_kv();
    let mut watcher = client.watch(watch.without(Filter::Noput)).await?;
    let mut change = LastChangeResponse { compacted_revision: start, ..LastChangeResponse::default() };
    while change.revision < end {
        match timeout(QUIET_TIME, watcher.next()).await.ok().transpose()? {
            Some(Notice::Events { mut events, .. }) => {
                let Some(Event { kv: Some(deleted), prev_kv, .. }) = events.pop() else { continue };
                let put = prev_kv.unwrap_or_default();
                change.revision = deleted.mod_revision;
                change.put_revision = put.mod_revision;
                change.lease = put.lease;
            }
            Some(Notice::Progress { revision }) if revision >= end => break,
            Some(Notice::Progress { .. } | Notice::Created { .. }) => {}
            None => watcher.request_progress(),
        }
    }
    Ok(change)
}

/// The lease whose end deleted the key. If the deletion is unknown, the last ended lease that had the key.
async fn ended_lease(
    client: &Client,
    key: &Bytes,
    change: &LastChangeResponse,
) -> Result<Option<Lease>, ClientError> {
    let request = match change.lease {
        0 => ListRequest { key_prefix: key.clone(), ended: true, ..ListRequest::default() },
        id => ListRequest { ids: vec![id], ended: true, ..ListRequest::default() },
    };
    let is_cause = |lease: &Lease| {
        // A lease without keys ends in the revision of an earlier write.
        let had_key = if change.lease == 0 { lease.keys.contains(key) } else { lease.key_count > 0 };
        had_key
            && lease.end.as_ref().is_some_and(|end| change.revision == 0 || end.revision == change.revision)
    };
    let mut pages = client.lease_pages(request);
    while let Some(page) = pages.next().await? {
        if let Some(lease) = page.into_iter().find(is_cause) {
            return Ok(Some(lease));
        }
    }
    Ok(None)
}

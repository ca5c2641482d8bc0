//! Tells the user who holds the lock that `lock run` waits for.

use std::{
    convert::Infallible,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use bytes::Bytes;
use tenure_client::{
    Client, Get, LeaseId, LockQueue, Session, claim_key,
    leases::{Lease, ListRequest},
    mvccpb::KeyValue,
};
use tenure_text::show::{ordinal, rough};
use tokio::time::{Instant, sleep};

use crate::print::{self, shown};

/// A wait that is shorter than this is not worth a message.
const FIRST_MESSAGE_DELAY: Duration = Duration::from_millis(200);
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// A pause is at least this many times as long as the last poll took, so that a slow cluster gets fewer requests.
const PAUSE_FACTOR: u32 = 5;
/// A poll can read the whole queue. With this pause for each waiter in it, a waiter's work per second does not grow with the queue.
const PAUSE_PER_WAITER: Duration = Duration::from_millis(50);

/// While nothing changes, the pause grows to half of that time, up to this limit. So a long wait costs little more than its renewals.
const QUIET_PAUSE_MAX: Duration = Duration::from_secs(60);

/// Reports each new holder unless `is_quiet`, and when the waiting lease had to queue again.
pub async fn report(client: &Client, name: &Bytes, waiter: &Session, is_quiet: bool) -> Infallible {
    let own_key = claim_key(name, waiter.id());
    let mut reports_lock_wait = !is_quiet;
    let mut seen = None;
    let mut token = None;
    let mut queue_len = 0;
    let mut changed_at = Instant::now();
    sleep(FIRST_MESSAGE_DELAY).await;
    loop {
        let began = Instant::now();
        if reports_lock_wait && let Some(why) = lock_wait(waiter) {
            reports_lock_wait = false;
            print::note(&format!("waiting for {}: {why}", shown(name)));
        }
        if let Ok(own) = client.get(Get::key(own_key.clone())).await
            && let Some(own) = own.kvs.first()
            && token.replace(own.create_revision).is_some_and(|earlier| earlier != own.create_revision)
        {
            print::warn("lost the place in the queue, and queuing again: the key of the claim was deleted");
        }
        if !is_quiet
            && let Ok(Some(first)) = client.first_holder(name.clone()).await
            && seen != Some(first.create_revision)
            && let Ok(queue) = client.lock_queue(name.clone()).await
            && let Some(place) = place(&queue, &own_key)
        {
            seen = Some(first.create_revision);
            changed_at = began;
            queue_len = queue.places().len();
            let holder = describe(client, &first).await;
            let place = ordinal(place);
            print::note(&format!("waiting for {}: {holder}; you are {place}", shown(name)));
        }
        sleep(pause(began.elapsed(), queue_len, changed_at.elapsed())).await;
    }
}

fn pause(took: Duration, queue_len: usize, quiet_for: Duration) -> Duration {
    let queue_len = u32::try_from(queue_len).unwrap_or(u32::MAX);
    POLL_INTERVAL
        .max(took * PAUSE_FACTOR)
        .max(PAUSE_PER_WAITER * queue_len)
        .max(QUIET_PAUSE_MAX.min(quiet_for / 2))
}

/// Why the cluster grants no locks, if it was just restored.
pub fn lock_wait(session: &Session) -> Option<String> {
    Some(session.lock_wait()?.trim_start_matches("tenure: ").to_owned())
}

/// Who holds a lock that was not free.
pub async fn holder(client: &Client, name: &Bytes) -> String {
    match client.first_holder(name.clone()).await {
        Ok(Some(first)) => describe(client, &first).await,
        _ => "held by someone else".to_owned(),
    }
}

/// `None` unless the key waits. On a slow cluster, it may not exist yet, or hold the lock already.
fn place(queue: &LockQueue, own_key: &Bytes) -> Option<u32> {
    let ahead = queue.holders().len() + queue.waiters().iter().position(|waiter| waiter.key == own_key)?;
    u32::try_from(ahead + 1).ok()
}

async fn describe(client: &Client, first: &KeyValue) -> String {
    let request = ListRequest { ids: vec![first.lease], ..ListRequest::default() };
    match client.list_leases(request).await.ok().and_then(|mut page| page.leases.pop()) {
        Some(lease) => present(&lease),
        // On etcd, nothing more is known.
        None => format!("held by lease {}", LeaseId(first.lease)),
    }
}

fn present(holder: &Lease) -> String {
    let who = match holder.holder.as_str() {
        "" => format!("lease {}", LeaseId(holder.id)),
        name => shown(name.as_bytes()),
    };
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_millis() as u64);
    let age_ms = now.saturating_sub(holder.granted_at_unix_ms.cast_unsigned());
    let renewed_ms = holder.ttl_ms.saturating_sub(holder.remaining_ms);
    // The two times come from different clocks.
    let age_ms = age_ms.max(renewed_ms);
    let age = rough(age_ms);
    let renewed = rough(renewed_ms);
    format!("held by {who}, whose lease is {age} old and was renewed {renewed} ago")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_waiter_reads_at_most_twenty_places_per_second() {
        assert_eq!(pause(Duration::ZERO, 10, Duration::ZERO), POLL_INTERVAL);
        assert_eq!(pause(Duration::ZERO, 1000, Duration::ZERO), Duration::from_secs(50));
    }

    #[test]
    fn a_waiter_reads_less_often_while_the_holder_stays() {
        let pause_s = |quiet_s| pause(Duration::ZERO, 1, Duration::from_secs(quiet_s)).as_secs();
        assert_eq!([3, 20, 3600].map(pause_s), [2, 10, 60]);
    }
}

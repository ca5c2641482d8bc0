//! Finds recent problems in the cluster's timeline: leases that have expired together, and a lost quorum.

use std::{cmp::Reverse, mem};

use bytes::Bytes;
use tenure_client::{
    Client, ClientError,
    events::{ListEventsRequest, TimelineEntry},
};
use tenure_text::show::date;

use super::{
    problem::{Detail, Problem},
    report::Findings,
    unchecked::Obstacle,
};

/// An event is a problem for this long.
const RECENT_MS: i64 = 15 * 60 * 1000;

/// A smaller group of expired leases is no problem.
const EXPIRY_COUNT_MIN: u64 = 10;

/// The server ends a group after a second without an expiry. The rest is a margin for the clocks of the members.
const GROUP_COMPLETE_AFTER_MS: i64 = 3000;
/// After a lease that had been renewed, it allows a pause of up to 10 s.
const RENEWED_GROUP_COMPLETE_AFTER_MS: i64 = 12_000;

/// Groups are over a second apart, so this covers all recent ones.
const GROUP_COUNT_MAX: u32 = 1000;

/// The recent groups of expired leases. A busy cluster has very many expiries, so each check asks only for the new ones.
#[derive(Default)]
pub struct Expiries {
    /// The newest first.
    complete: Vec<TimelineEntry>,
    /// A group that may still grow. The next check reads it again.
    growing: Option<TimelineEntry>,
    /// The position after the complete groups.
    position: String,
    /// The end of the last recent period in which expiries may be missing.
    gap_until_unix_ms: Option<i64>,
}

pub async fn check(
    client: &Client,
    hidden: &[Bytes],
    expiries: &mut Expiries,
) -> Result<Findings, ClientError> {
    // After an error, the next check starts again, because a restore may have made the position invalid.
    *expiries = mem::take(expiries).updated(client, hidden).await?;
    let outages = client.list_events(recent("quorum_lost", 1)).await?;
    let problems = expiries.problems().chain(outages.entries.iter().map(lost_quorum)).collect();
    let has_gap = expiries.gap_until_unix_ms.is_some() || !outages.gaps.is_empty();
    Ok(Findings::new(problems, has_gap.then_some(Obstacle::Gap)))
}

fn recent(kind: &str, limit: u32) -> ListEventsRequest {
    let age_ms_max = RECENT_MS.unsigned_abs();
    ListEventsRequest { kinds: vec![kind.to_owned()], age_ms_max, limit, ..ListEventsRequest::default() }
}

fn lost_quorum(entry: &TimelineEntry) -> Problem {
    let at_most = matches!(entry.reason.as_str(), "at_most");
    Problem::new(
        "",
        Detail::QuorumLost { at: date(entry.at_unix_ms), duration_ms: entry.duration_ms, at_most },
    )
}

impl Expiries {
    async fn updated(self, client: &Client, hidden: &[Bytes]) -> Result<Expiries, ClientError> {
        let all = recent("expired", GROUP_COUNT_MAX);
        let request = ListEventsRequest { after: self.position, hidden_prefixes: hidden.to_vec(), ..all };
        let page = client.list_events(request).await?;
        let now_ms = page.now_unix_ms;
        let is_recent = |unix_ms: &i64| now_ms - unix_ms <= RECENT_MS;

        let gap_ends = page.gaps.iter().map(|gap| gap.until_unix_ms);
        let unread_until =
            page.entries.last().filter(|_| !page.next_page.is_empty()).map(|last| last.at_unix_ms);
        let gap_until_unix_ms =
            gap_ends.chain(unread_until).chain(self.gap_until_unix_ms).max().filter(is_recent);

        let mut new =
            page.entries.into_iter().map(|group| TimelineEntry { leases: Vec::new(), ..group }).peekable();
        let growing = new.next_if(|newest| can_grow(newest, now_ms));
        let complete = new.chain(self.complete).filter(|group| is_recent(&group.last_at_unix_ms)).collect();
        let position = growing.as_ref().map_or(page.position, |group| group.after.clone());
        Ok(Expiries { complete, growing, position, gap_until_unix_ms })
    }

    /// Leases without renewals may belong to dead clients, or to keys that are meant to expire. The cluster cannot tell, so they are only a
    /// notice. It names their largest group, because a cache forms groups all the time.
    fn problems(&self) -> impl Iterator<Item = Problem> {
        let groups =
            self.growing.iter().chain(&self.complete).filter(|group| group.count >= EXPIRY_COUNT_MIN);
        let (renewed, others): (Vec<_>, Vec<_>) = groups.partition(|group| was_renewed(group));
        let largest_other = others.into_iter().min_by_key(|group| Reverse(group.count));
        renewed.into_iter().chain(largest_other).map(expiry)
    }
}

fn can_grow(group: &TimelineEntry, now_ms: i64) -> bool {
    let wait_ms =
        if group.renewed_count > 0 { RENEWED_GROUP_COMPLETE_AFTER_MS } else { GROUP_COMPLETE_AFTER_MS };
    now_ms - group.last_at_unix_ms < wait_ms
}

fn was_renewed(group: &TimelineEntry) -> bool {
    group.renewed_count >= EXPIRY_COUNT_MIN
}

fn expiry(group: &TimelineEntry) -> Problem {
    let count = group.count;
    let at = date(group.at_unix_ms);
    let after = group.after.clone();
    let before = group.before.clone();
    let detail = if was_renewed(group) {
        Detail::MassExpiry { count, at, after, before }
    } else {
        Detail::ExpiryBurst { count, at, after, before }
    };
    Problem::new(shared_name(group), detail)
}

/// What most leases in the group have in common, or nothing. The machine comes last, because not all members know it.
fn shared_name(group: &TimelineEntry) -> &[u8] {
    let fact = |kind: &str| group.shared.iter().find(|fact| fact.kind == kind);
    ["holder", "prefix", "machine"].into_iter().find_map(fact).map_or(&[], |fact| &fact.value)
}

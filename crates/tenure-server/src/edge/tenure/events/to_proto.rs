//! Builds the responses of the Events service.

use prost::Message;
use tenure_proto::leases as pb;
use tenure_replica::timeline::{Event, Kind, LastChange};
use tenure_state::ids::HistoryId;
use tenure_state::timeline::{EventKind, Gap, TimelineEvent};

use super::position::Position;
use super::shared_facts::shared_facts;
use crate::clock::unix_ms;
use crate::edge::tenure::to_proto::{Describer, reason};

/// How many leases an entry shows.
const EXAMPLES_MAX: usize = 3;
/// The room in an entry for numbers, positions, shared facts, and the leases after the first one.
const ENTRY_BYTES: usize = 3500;

/// An upper bound for the size of the entry that starts with this event.
pub(super) fn entry_bytes_max(event: &Event) -> usize {
    let of_lease = event.lease.as_ref().map_or(0, |seen| {
        let lease = &seen.lease;
        // Names of keys also appear in claims, and the revoker also in the entry.
        let names: usize = lease.keys.iter().map(|key| 8 + key.key.len()).sum();
        lease.terms.details().text_bytes() + 2 * (names + lease.revoked_by.as_deref().map_or(0, str::len))
    });
    let of_details = event.details.as_deref().map_or(0, |details| from_details(details).encoded_len());
    ENTRY_BYTES + of_lease + of_details
}

/// `events` must be in the order of time.
pub(super) fn entry(
    events: &[Event],
    history_id: Option<HistoryId>,
    outages: &[Event],
    describer: &Describer,
) -> pb::TimelineEntry {
    let first = &events[0];
    let last = &events[events.len() - 1];
    let mut entry = pb::TimelineEntry {
        kind: first.kind.name().to_owned(),
        at_unix_ms: first.unix_ms.cast_signed(),
        last_at_unix_ms: last.unix_ms.cast_signed(),
        after: Position::at(history_id, first.start()).to_string(),
        before: Position::at(history_id, last.end).to_string(),
        count: events.len() as u64,
        leases: events.iter().take(EXAMPLES_MAX).filter_map(|event| example(event, describer)).collect(),
        shared: shared_facts(events, outages, describer),
        ..if events.len() == 1 { single(first) } else { pb::TimelineEntry::default() }
    };
    for event in events {
        entry.renewed_count += u64::from(event.renewed_lease().is_some());
        if let Some(details) = &event.details {
            entry.duration_ms = entry.duration_ms.max(details.duration.as_millis());
        }
    }
    // The page has reserved room for either of them, depending on its direction.
    let bytes_max = entry_bytes_max(first).min(entry_bytes_max(last));
    while entry.encoded_len() > bytes_max && entry.leases.pop().is_some() {}
    entry
}

/// The fields that groups do not have.
fn single(event: &Event) -> pb::TimelineEntry {
    match (&event.details, event.visible_lease()) {
        // A hidden lease does not tell who broke its claim.
        (Some(details), None) if details.kind == EventKind::LockBroken && event.lease.is_some() => {
            pb::TimelineEntry { user: String::new(), ..from_details(details) }
        }
        (Some(_), None) if event.kind.is_of_lease() => pb::TimelineEntry::default(),
        (Some(details), _) => from_details(details),
        (None, Some(lease)) => pb::TimelineEntry {
            reason: reason(&lease.cause),
            user: lease.revoked_by.as_deref().unwrap_or_default().to_owned(),
            ..pb::TimelineEntry::default()
        },
        (None, None) => pb::TimelineEntry::default(),
    }
}

fn from_details(details: &TimelineEvent) -> pb::TimelineEntry {
    let has_value =
        matches!(details.kind, EventKind::JobFailed | EventKind::OverrideSet | EventKind::OverrideEnded);
    pb::TimelineEntry {
        name: details.name.clone(),
        reason: details.reason.clone(),
        user: details.user.clone(),
        key: details.key.clone(),
        value: details.value.clone().unwrap_or_default(),
        value_omitted: has_value && details.value.is_none(),
        revision: details.revision.0,
        previous: details.previous.clone(),
        ..pb::TimelineEntry::default()
    }
}

fn example(event: &Event, describer: &Describer) -> Option<pb::Lease> {
    let lease = describer.seen(event.lease.as_ref()?);
    if Kind::OF_ENDED.contains(&event.kind) {
        // A broken claim has its own event, which `hidden_prefixes` can hide.
        return Some(pb::Lease { broken: None, ..lease });
    }
    let pb::Lease { id, holder, ttl_ms, grace_ms, key_count, keys, first_key, hidden, .. } = lease;
    Some(pb::Lease {
        id,
        holder,
        ttl_ms,
        grace_ms,
        key_count,
        keys,
        first_key,
        hidden,
        ..pb::Lease::default()
    })
}

/// A gap continues while a member runs an older version.
pub(super) fn is_over(gap: &Gap) -> bool {
    gap.until_unix_ms > 0
}

pub(super) fn gap(gap: &Gap) -> pb::TimelineGap {
    pb::TimelineGap {
        cause: gap.cause.name().to_owned(),
        kinds: gap.kinds.iter().map(|kind| (*kind).to_owned()).collect(),
        since_unix_ms: gap.since_unix_ms.cast_signed(),
        until_unix_ms: if is_over(gap) { gap.until_unix_ms } else { unix_ms() }.cast_signed(),
    }
}

/// The caller adds the header.
pub(super) fn last_change(change: &LastChange, describer: &Describer) -> pb::LastChangeResponse {
    pb::LastChangeResponse {
        header: None,
        exists: change.exists,
        revision: change.revision.0,
        at_unix_ms: change.unix_ms.cast_signed(),
        not_before_unix_ms: change.not_before_unix_ms.cast_signed(),
        not_after_unix_ms: change.not_after_unix_ms.cast_signed(),
        put_revision: change.put_revision.0,
        put_at_unix_ms: change.put_unix_ms.cast_signed(),
        lease: change.lease.0,
        ended: change.ended.as_ref().map(|lease| describer.seen(lease)),
        deleted_by_request: change.is_deleted_by_request,
        compacted_revision: change.compacted.0,
        ended_known_since_unix_ms: change.ended_known_since_unix_ms.cast_signed(),
    }
}

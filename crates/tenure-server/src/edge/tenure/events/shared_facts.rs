//! Finds what more than half of the leases of a group have in common, such as their machine. A sample of the group suggests one value for
//! each kind of fact. Only this value is then counted in the whole group, so large groups need little time and no memory.

use std::cmp::Reverse;
use std::net::IpAddr;

use bytes::Bytes;
use tenure_proto::leases as pb;
use tenure_proto::limits::TEXT_BYTES_MAX;
use tenure_replica::timeline::{Event, Kind};
use tenure_state::applied::{EndCause, EndedLease};
use tenure_state::ids::LeaseId;
use tenure_state::timeline::EventKind;

use crate::edge::tenure::to_proto::{Describer, EXITED};

const SAMPLE_LEN_MAX: usize = 128;

/// The worse one comes first.
pub(super) const OUTAGE_KINDS: [EventKind; 2] = [EventKind::QuorumLost, EventKind::LeaderChanged];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Value<'a> {
    Text(&'a str),
    Address(IpAddr),
    Lease(LeaseId),
}

struct Group<'a> {
    events: &'a [Event],
    sample: Vec<&'a Event>,
}

/// The most frequent fact comes first. `outages` must be in the order of time.
pub(super) fn shared_facts(
    events: &[Event],
    outages: &[Event],
    describer: &Describer,
) -> Vec<pb::SharedFact> {
    if events.len() < 2 {
        return Vec::new();
    }
    let group = Group { events, sample: sample(events) };
    let facts = [
        group.majority("machine", |_, lease| machine(lease, describer)),
        group.prefix(),
        group.majority("holder", |_, lease| text(&lease.terms.details().holder)),
        group.majority("user", |_, lease| text(&lease.terms.details().user)),
        group.majority("parent", |_, lease| {
            Some(lease.terms.parent).filter(|id| !id.is_none()).map(Value::Lease)
        }),
        group.majority("reason", |_, lease| text(reason_without_machine(lease))),
        group.majority("outage", |event, lease| outage(event, lease, outages)),
    ];
    let mut facts: Vec<_> = facts.into_iter().flatten().collect();
    facts.sort_by_key(|fact| Reverse(fact.count));
    facts
}

/// One event from each equal part of the group. Its place in the part varies, because leases often come in a regular pattern.
fn sample(events: &[Event]) -> Vec<&Event> {
    let parts = events.chunks(events.len().div_ceil(SAMPLE_LEN_MAX));
    parts.enumerate().map(|(index, part)| &part[index % part.len()]).collect()
}

impl<'a> Group<'a> {
    /// Hidden leases have no value.
    fn majority(
        &self,
        kind: &str,
        value_of: impl Fn(&Event, &'a EndedLease) -> Option<Value<'a>>,
    ) -> Option<pb::SharedFact> {
        let value_of = |event: &'a Event| value_of(event, event.visible_lease()?);
        let mut values: Vec<_> = self.sample.iter().filter_map(|event| value_of(event)).collect();
        values.sort_unstable();
        let longest_run = values.chunk_by(PartialEq::eq).max_by_key(|run| run.len());
        // Less than half, because the sample can deviate from the group.
        let value = longest_run.filter(|run| run.len() > self.sample.len() / 4)?[0];
        let shown = match value {
            Value::Text(text) => text.to_owned(),
            Value::Address(address) => address.to_string(),
            Value::Lease(id) => id.to_string(),
        };
        self.fact(kind, shown.as_bytes(), |event| value_of(event) == Some(value))
    }

    /// The longest prefix of most first keys.
    fn prefix(&self) -> Option<pb::SharedFact> {
        let mut keys: Vec<_> = self.sample.iter().filter_map(|event| first_key(event)).collect();
        keys.sort_unstable();
        // Sorted keys share what the first and the last of them share.
        let majorities = keys.windows(self.sample.len() / 2 + 1);
        let mut prefix = majorities
            .map(|keys| common_prefix(keys[0], keys[keys.len() - 1]))
            .max_by_key(|prefix| prefix.len())?;
        loop {
            prefix = up_to_separator(prefix)?;
            let has_prefix = |event| first_key(event).is_some_and(|key| key.starts_with(prefix));
            if let Some(fact) = self.fact("prefix", prefix, has_prefix) {
                return Some(fact);
            }
            prefix = &prefix[..prefix.len() - 1];
        }
    }

    fn fact(
        &self,
        kind: &str,
        value: &[u8],
        is_shared_by: impl Fn(&'a Event) -> bool,
    ) -> Option<pb::SharedFact> {
        let count = self.events.iter().filter(|event| is_shared_by(event)).count();
        let value = Bytes::copy_from_slice(&value[..value.len().min(TEXT_BYTES_MAX)]);
        (count > self.events.len() / 2).then(|| pb::SharedFact {
            kind: kind.to_owned(),
            value,
            count: count as u64,
        })
    }
}

fn text(text: &str) -> Option<Value<'_>> {
    (!text.is_empty()).then_some(Value::Text(text))
}

fn machine<'a>(lease: &'a EndedLease, describer: &Describer) -> Option<Value<'a>> {
    if let EndCause::Exited { machine } = &lease.cause {
        return Some(Value::Text(machine));
    }
    match lease.terms.details().holder.rsplit_once('@') {
        Some((_, host)) if !host.is_empty() => Some(Value::Text(host)),
        _ => describer.renewed_from(&lease.terms).map(Value::Address),
    }
}

/// Exits on different machines have the same reason.
fn reason_without_machine(lease: &EndedLease) -> &str {
    match &lease.cause {
        EndCause::Revoked { reason } | EndCause::Released { reason } => reason,
        EndCause::Exited { .. } => EXITED,
        _ => "",
    }
}

/// The worst outage between the last renewal of a lease and its event.
fn outage(event: &Event, lease: &EndedLease, outages: &[Event]) -> Option<Value<'static>> {
    let renewed_at = lease.renewed_at().filter(|_| event.kind.is_of_silence())?;
    // The lease clock stands still without a leader. So an outage can have the time of the renewal before it.
    let later = &outages[outages.partition_point(|outage| outage.at < renewed_at)..];
    let between = &later[..later.partition_point(|outage| outage.at <= event.at)];
    let worst = OUTAGE_KINDS
        .into_iter()
        .find(|kind| between.iter().any(|outage| outage.kind == Kind::Other(*kind)))?;
    Some(Value::Text(worst.name()))
}

fn first_key(event: &Event) -> Option<&[u8]> {
    Some(&event.lease.as_ref()?.lease.keys.first()?.key)
}

fn common_prefix<'a>(one: &'a [u8], other: &[u8]) -> &'a [u8] {
    &one[..one.iter().zip(other).take_while(|(one, other)| one == other).count()]
}

/// Cuts a prefix after its last slash, or else its last punctuation mark. The first byte does not count. Without this, the keys from
/// `web/1` to `web/19` would share `web/1`.
fn up_to_separator(prefix: &[u8]) -> Option<&[u8]> {
    let last =
        |is_separator: fn(&u8) -> bool| prefix.iter().rposition(is_separator).filter(|index| *index > 0);
    let end = last(|byte| *byte == b'/').or_else(|| last(u8::is_ascii_punctuation))?;
    Some(&prefix[..=end])
}

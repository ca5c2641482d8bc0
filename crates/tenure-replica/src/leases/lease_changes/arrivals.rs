//! Finds *arrivals* for watchers of leases: leases that get their first key with a watched prefix. etcd's clients attach keys only after
//! the grant, so a watcher of a prefix would otherwise learn of their leases only when they end.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;
use tenure_state::State;
use tenure_state::ids::{LeaseId, Nanos};
use tenure_state::record::Event;

use super::{Changed, RECORD_FOR, Recent};

/// Prefixes outlast their streams, so only this much of each is kept.
const PREFIX_BYTES_MAX: usize = 256;

#[derive(Debug, Default)]
pub(super) struct Arrivals {
    /// Limited by the streams that were open since the last sweep but one.
    prefixes: BTreeMap<Bytes, Watched>,
    next_sweep: Nanos,
    /// How many keys with a prefix each lease has got since [`Arrivals::take`].
    key_counts: BTreeMap<(LeaseId, Bytes), usize>,
    /// The leases that were granted since then. Watchers are told of them anyway.
    granted: BTreeSet<LeaseId>,
}

#[derive(Debug)]
struct Watched {
    /// The number of the change from which arrivals are recorded.
    since: u64,
    /// Somebody has asked or waited for it since the last sweep.
    is_used: bool,
}

/// The part of a prefix that counts.
pub(super) fn kept_part(prefix: &[u8]) -> Bytes {
    Bytes::copy_from_slice(&prefix[..prefix.len().min(PREFIX_BYTES_MAX)])
}

impl Arrivals {
    /// Returns the number of the change from which the arrivals for this prefix are recorded.
    pub(super) fn watch(&mut self, prefix: &Bytes, recent: &mut Recent) -> u64 {
        let watched = self.prefixes.entry(prefix.clone()).or_insert_with(|| {
            recent.push(Changed::PrefixAdded);
            Watched { since: recent.last, is_used: true }
        });
        watched.is_used = true;
        watched.since
    }

    /// Forgets the prefixes that nobody has asked or waited for since the last sweep.
    pub(super) fn sweep<'a>(&mut self, now: Nanos, awaited: impl Iterator<Item = &'a Bytes>) {
        if now >= self.next_sweep {
            self.next_sweep = now + RECORD_FOR;
            let awaited: BTreeSet<_> = awaited.collect();
            self.prefixes
                .retain(|prefix, watched| std::mem::replace(&mut watched.is_used, awaited.contains(prefix)));
        }
    }

    pub(super) fn granted(&mut self, id: LeaseId) {
        if !self.prefixes.is_empty() {
            self.granted.insert(id);
        }
    }

    pub(super) fn key_changed(&mut self, Event { record, prev }: &Event) {
        if record.lease.is_none() || prev.as_ref().is_some_and(|prev| prev.lease == record.lease) {
            return;
        }
        // Goes from the longest prefix of the key to the shortest, and skips the watched prefixes between them.
        let mut end = Bound::Included(&record.key[..]);
        while let Some((prefix, _)) = self.prefixes.range::<[u8], _>((Bound::Unbounded, end)).next_back() {
            let shared_len = prefix.iter().zip(&record.key).take_while(|(a, b)| a == b).count();
            let shared = &record.key[..shared_len];
            end = if shared_len == prefix.len() {
                *self.key_counts.entry((record.lease, prefix.clone())).or_default() += 1;
                Bound::Excluded(shared)
            } else {
                Bound::Included(shared)
            };
        }
    }

    /// Returns the arrivals since the last call, each with its prefix.
    pub(super) fn take(&mut self, state: &State) -> impl Iterator<Item = (LeaseId, Bytes)> {
        let granted = std::mem::take(&mut self.granted);
        std::mem::take(&mut self.key_counts).into_iter().filter_map(move |((id, prefix), new_count)| {
            (!granted.contains(&id) && !has_more_keys(state, id, &prefix, new_count)).then_some((id, prefix))
        })
    }
}

/// Whether a lease has more than `count` keys with a prefix. It reads no more keys than that takes.
fn has_more_keys(state: &State, id: LeaseId, prefix: &Bytes, count: usize) -> bool {
    let is_key = state.key(prefix).is_some_and(|record| record.lease == id);
    let later = state.lease_keys_page(id, Some(prefix), count + 1);
    usize::from(is_key) + later.partition_point(|key| key.starts_with(prefix)) > count
}

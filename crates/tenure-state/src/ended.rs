//! Leases that have ended. The state keeps the last ones, so that users can find out why a lease ended.
//!
//! Each has a number, counted over all leases that were ever kept. A client that remembers the last number it has seen can continue there.

mod archive;
mod size;
mod sketch;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

pub use self::archive::ARCHIVED_MAX;
use self::archive::{EXPIRED, Part};
pub(crate) use self::archive::{OVERRIDE_NAMES_BYTES_MAX, override_of};
pub use self::size::{ARCHIVED_BYTES_MAX, KEPT_BYTES_MAX};
pub use self::sketch::{Fact, Sketch};
use crate::applied::{Dropped, EndCause, EndedKey, EndedLease, LeaseRow};
use crate::claim::is_claim;
use crate::fingerprint::{Mix, Sum, feed_terms};
use crate::ids::{LeaseId, Nanos, Revision};

/// How many ended leases are kept at most. All members must agree on it, so it is no setting.
pub const KEPT_MAX: usize = 100_000;

/// The number before that of the first lease. It is not 0, because clients send 0 if they have seen none.
pub const FIRST_POSITION: u64 = 1;

/// How many bytes of the names of its keys are kept with a lease.
pub(crate) const NAMES_BYTES_MAX: usize = 256;

impl EndCause {
    /// The cause to record for the descendants of a lease that ends with this cause.
    pub(crate) fn below(&self) -> EndCause {
        if self.is_revoke() { EndCause::ParentRevoked } else { EndCause::ParentExpired }
    }

    pub fn is_revoke(&self) -> bool {
        matches!(
            self,
            EndCause::Revoked { .. }
                | EndCause::Released { .. }
                | EndCause::Exited { .. }
                | EndCause::ParentRevoked
        )
    }
}

impl EndedLease {
    /// Describes a lease by the last row that it had. The caller fills in how it ended. If it was due, and so was its lifetime, that is the
    /// cause.
    pub fn describe(row: LeaseRow, cause: EndCause) -> EndedLease {
        let LeaseRow { terms, deadline, base, granted_at, depth: _ } = row;
        let is_lifetime_over = cause == EndCause::NotRenewed && terms.lifetime_end(granted_at) <= deadline;
        EndedLease {
            number: 0,
            terms,
            granted_at,
            base,
            deadline,
            ended_at: Nanos::ZERO,
            unix_ms: 0,
            revision: Revision::ZERO,
            cause: if is_lifetime_over { EndCause::LifetimeOver } else { cause },
            revoked_by: None,
            led_since: Nanos::ZERO,
            key_count: 0,
            keys: Vec::new(),
        }
    }

    /// When it was last renewed, or granted. `None` if a parent or the lifetime may have cut its TTL.
    pub fn renewed_at(&self) -> Option<Nanos> {
        let is_cut =
            !self.terms.parent.is_none() || self.terms.lifetime_end(self.granted_at) <= self.deadline;
        (!is_cut).then(|| self.base.saturating_sub(self.terms.ttl).max(self.granted_at))
    }

    /// Whether it certainly had this key. A name that fills all the room for names may be the start of a longer one.
    pub fn had_key(&self, key: &[u8]) -> bool {
        ![NAMES_BYTES_MAX, OVERRIDE_NAMES_BYTES_MAX].contains(&key.len())
            && self.keys.iter().any(|known| known.key == key)
    }

    /// Notes the names of its keys, as far as they are kept. `token_of` returns the fencing token of a claim.
    pub(crate) fn note_keys<'a>(
        &mut self,
        keys: impl Iterator<Item = &'a Bytes>,
        bytes_max: usize,
        token_of: impl Fn(&Bytes) -> Revision,
    ) {
        let mut left = bytes_max;
        for key in keys {
            if key.len() > left && !self.keys.is_empty() {
                break;
            }
            let token = if is_claim(key, self.terms.id) { token_of(key) } else { Revision::ZERO };
            // A copy, because the key can share the memory of a large log entry.
            let name = Bytes::copy_from_slice(&key[..key.len().min(left)]);
            self.keys.push(EndedKey { key: name, token });
            left = left.saturating_sub(key.len());
        }
        self.keys.shrink_to_fit();
    }

    fn fingerprint(&self) -> u64 {
        let mut mix = Mix::new();
        self.feed(&mut |bytes| mix.bytes(bytes));
        mix.finish()
    }

    /// Passes all fields to a hash.
    pub(crate) fn feed(&self, feed: &mut impl FnMut(&[u8])) {
        let EndedLease {
            number,
            terms,
            granted_at,
            base,
            deadline,
            ended_at,
            unix_ms,
            revision,
            cause,
            revoked_by,
            led_since,
            key_count,
            keys,
        } = self;
        feed_terms(terms, feed);
        let (cause, reason) = match cause {
            EndCause::NotRenewed => (1, ""),
            EndCause::LifetimeOver => (2, ""),
            EndCause::Revoked { reason } => (3, &**reason),
            EndCause::ParentExpired => (4, ""),
            EndCause::ParentRevoked => (5, ""),
            EndCause::Released { reason } => (6, &**reason),
            EndCause::Exited { machine } => (7, &**machine),
        };
        for number in [
            *number,
            granted_at.0,
            base.0,
            deadline.0,
            ended_at.0,
            *unix_ms,
            revision.0.cast_unsigned(),
            led_since.0,
            *key_count,
            cause,
            reason.len() as u64,
            keys.len() as u64,
        ] {
            feed(&number.to_le_bytes());
        }
        feed(reason.as_bytes());
        for EndedKey { key, token } in keys {
            feed(&(key.len() as u64).to_le_bytes());
            feed(&token.0.to_le_bytes());
            feed(key);
        }
        if let Some(user) = revoked_by {
            feed(user.as_bytes());
        }
    }
}

/// An ended lease, and what a search can check without reading it.
#[derive(Debug)]
pub struct Kept {
    pub id: LeaseId,
    pub sketch: Sketch,
    pub lease: Arc<EndedLease>,
}

impl Kept {
    fn of(lease: Arc<EndedLease>) -> Kept {
        Kept { id: lease.terms.id, sketch: Sketch::of(&lease), lease }
    }
}

/// The last leases that ended.
#[derive(Debug)]
pub(crate) struct EndedLeases {
    /// In the order of their numbers, without gaps.
    kept: VecDeque<Kept>,
    /// Expired leases that no longer fit into `kept`, by their numbers.
    archive: BTreeMap<u64, Kept>,
    parts: [Part; 2],
    /// The number of the last one.
    last: u64,
    kept_bytes: u64,
    /// The number of expired leases in `kept`, without overrides.
    expired_count: usize,
    fingerprint: Sum,
}

impl Default for EndedLeases {
    fn default() -> EndedLeases {
        EndedLeases {
            kept: VecDeque::new(),
            archive: BTreeMap::new(),
            parts: Default::default(),
            last: FIRST_POSITION,
            kept_bytes: 0,
            expired_count: 0,
            fingerprint: Sum::default(),
        }
    }
}

impl EndedLeases {
    /// Keeps a lease instead of the oldest one, and gives it its number.
    pub fn keep(&mut self, mut lease: EndedLease) -> Arc<EndedLease> {
        self.last += 1;
        lease.number = self.last;
        let lease = Arc::new(lease);
        self.fingerprint.add(lease.fingerprint());
        self.kept.push_back(Kept::of(Arc::clone(&lease)));
        self.kept_bytes += lease.bytes();
        self.expired_count += usize::from(lease.part() == Some(EXPIRED));
        if self.kept.len() > KEPT_MAX {
            self.drop_oldest();
        }
        lease
    }

    /// Whether the next lease takes the place of the oldest one.
    pub fn is_full(&self) -> bool {
        self.kept.len() == KEPT_MAX
    }

    /// Returns its number.
    fn drop_oldest(&mut self) -> u64 {
        let oldest = self.kept.pop_front().expect("the list exceeds a limit").lease;
        self.fingerprint.remove(oldest.fingerprint());
        self.kept_bytes -= oldest.bytes();
        self.expired_count -= usize::from(oldest.part() == Some(EXPIRED));
        oldest.number
    }

    /// Builds the list from stored rows in any order. If the format limits its bytes, it may have fewer leases.
    pub fn load(mut rows: Vec<EndedLease>, limits_bytes: bool) -> Result<EndedLeases, &'static str> {
        rows.sort_unstable_by_key(|lease| lease.number);
        let mut ended = EndedLeases::default();
        let ever = rows.last().map_or(0, |lease| lease.number.saturating_sub(FIRST_POSITION));
        let count_max = ever.min(KEPT_MAX as u64) as usize;
        if rows.len() > count_max || (rows.len() < count_max && !limits_bytes) {
            return Err("ended leases are missing, or there are too many");
        }
        ended.last += ever - rows.len() as u64;
        for lease in rows {
            let number = lease.number;
            if ended.keep(lease).number != number {
                return Err("two ended leases have the same number");
            }
        }
        Ok(ended)
    }

    /// Panics if the list contradicts itself.
    pub fn assert_invariants(&self) {
        assert_eq!(self.iter().map(|lease| lease.bytes()).sum::<u64>(), self.bytes());
        assert_eq!(self.after(0).map(|lease| lease.bytes()).sum::<u64>(), self.kept_bytes);
        assert_eq!(self.after(0).filter(|lease| lease.part() == Some(EXPIRED)).count(), self.expired_count);
        let mut fingerprint = Sum::default();
        for (Kept { id, sketch, lease }, later) in self.kept.iter().rev().zip(0..) {
            assert_eq!((*id, *sketch), (lease.terms.id, Sketch::of(lease)), "ended leases can be found");
            assert_eq!(lease.number, self.last - later, "ended leases are numbered in their order");
            fingerprint.add(lease.fingerprint());
        }
        self.archive.values().for_each(|archived| fingerprint.add(archived.lease.fingerprint()));
        assert_eq!(fingerprint, self.fingerprint, "the fingerprint is that of the ended leases");
    }

    pub fn last(&self) -> u64 {
        self.last
    }

    /// Oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Arc<EndedLease>> {
        self.archive.values().chain(&self.kept).map(|kept| &kept.lease)
    }

    /// The leases before this number, newest first.
    pub fn before(&self, number: u64) -> impl Iterator<Item = &Kept> {
        let later = (self.last + 1).saturating_sub(number).min(self.kept.len() as u64);
        let archived = self.archive.range(..number).map(|(_, kept)| kept);
        archived.chain(self.kept.range(..self.kept.len() - later as usize)).rev()
    }

    /// The leases after this number. The oldest ones may be missing.
    pub fn after(&self, number: u64) -> impl Iterator<Item = &Arc<EndedLease>> {
        self.listed_after(number).map(|kept| &kept.lease)
    }

    /// The same with the archive.
    pub fn kept_after(&self, number: u64) -> impl Iterator<Item = &Kept> {
        self.archive.range(number.saturating_add(1)..).map(|(_, kept)| kept).chain(self.listed_after(number))
    }

    /// The last lease that has left the list, with the date of the next one.
    pub fn dropped(&self) -> Dropped {
        let first =
            self.kept.front().map(|kept| &kept.lease).filter(|first| first.number > FIRST_POSITION + 1);
        first.map(|first| Dropped { number: first.number - 1, unix_ms: first.unix_ms }).unwrap_or_default()
    }

    fn listed_after(&self, number: u64) -> impl Iterator<Item = &Kept> {
        let first = self.last - self.kept.len() as u64;
        let skip = number.saturating_sub(first).min(self.kept.len() as u64);
        self.kept.range(skip as usize..)
    }

    /// Whether all leases after this number are there.
    pub fn reaches(&self, number: u64) -> bool {
        (self.last - self.kept.len() as u64..=self.last).contains(&number)
    }

    pub fn fingerprint(&self) -> Sum {
        self.fingerprint
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{LeaseDetails, LeaseTerms};

    fn lease(id: u64) -> EndedLease {
        let terms = LeaseTerms::new(LeaseId(id as i64), Nanos::from_secs(1));
        EndedLease::describe(LeaseRow::root(terms, Nanos(id)), EndCause::NotRenewed)
    }

    fn ids<'a>(leases: impl Iterator<Item = &'a Arc<EndedLease>>) -> Vec<i64> {
        leases.map(|lease| lease.terms.id.0).collect()
    }

    #[test]
    fn the_last_ones_are_kept_in_order_and_a_position_that_is_gone_is_noticed() {
        let mut ended = EndedLeases::default();
        assert_eq!(ended.last(), FIRST_POSITION);
        assert!(ended.reaches(FIRST_POSITION) && !ended.reaches(FIRST_POSITION + 1));
        for id in 1..=KEPT_MAX as u64 {
            ended.keep(lease(id));
        }
        assert!(ended.reaches(FIRST_POSITION));
        let all = ended.fingerprint();
        ended.keep(lease(7));
        let last = FIRST_POSITION + KEPT_MAX as u64 + 1;
        assert_eq!(ended.last(), last);
        assert!(!ended.reaches(FIRST_POSITION) && ended.reaches(FIRST_POSITION + 1));
        assert_eq!(ids(ended.after(last - 2)), [KEPT_MAX as i64, 7]);
        assert_eq!(ids(ended.after(0)).len(), KEPT_MAX);
        assert_eq!(ids(ended.after(last + 5)), [0; 0]);
        let before = |number| ids(ended.before(number).map(|kept| &kept.lease));
        assert_eq!(before(last).first(), Some(&(KEPT_MAX as i64)));
        assert_eq!(before(u64::MAX)[..2], [7, KEPT_MAX as i64]);
        assert_eq!(before(0), [0; 0]);
        assert_ne!(ended.fingerprint(), all);

        let rows: Vec<_> = ended.iter().rev().map(|lease| EndedLease::clone(lease)).collect();
        let loaded = EndedLeases::load(rows.clone(), false).expect("they are complete");
        assert_eq!((loaded.last(), loaded.fingerprint()), (ended.last(), ended.fingerprint()));
        let gap: Vec<_> = rows.into_iter().filter(|lease| lease.number != last - 5).collect();
        assert!(EndedLeases::load(gap.clone(), false).is_err() && EndedLeases::load(gap, true).is_err());
    }

    #[test]
    fn any_change_of_an_ended_lease_shows() {
        let key = |name: &'static str, token| EndedKey { key: name.into(), token: Revision(token) };
        let revoked = |reason: &str| EndCause::Revoked { reason: reason.into() };
        let same = || EndedLease { number: 3, keys: [key("a", 0), key("b", 5)].into(), ..lease(1) };
        let holder = LeaseDetails { holder: "me".into(), ..LeaseDetails::default() };
        let others = [
            same(),
            EndedLease { number: 4, ..same() },
            EndedLease { terms: LeaseTerms { ttl: Nanos(1), ..same().terms }, ..same() },
            EndedLease { terms: same().terms.with(holder), ..same() },
            EndedLease { granted_at: Nanos(9), ..same() },
            EndedLease { base: Nanos(9), ..same() },
            EndedLease { deadline: Nanos(9), ..same() },
            EndedLease { ended_at: Nanos(9), ..same() },
            EndedLease { unix_ms: 9, ..same() },
            EndedLease { revision: Revision(9), ..same() },
            EndedLease { led_since: Nanos(9), ..same() },
            EndedLease { revoked_by: Some("ann".into()), ..same() },
            EndedLease { key_count: 9, ..same() },
            EndedLease { cause: EndCause::LifetimeOver, ..same() },
            EndedLease { cause: EndCause::ParentExpired, ..same() },
            EndedLease { cause: EndCause::ParentRevoked, ..same() },
            EndedLease { cause: revoked(""), ..same() },
            EndedLease { cause: revoked("deploy"), ..same() },
            EndedLease { keys: [key("a", 0), key("b", 6)].into(), ..same() },
            EndedLease { keys: [key("a", 0), key("c", 5)].into(), ..same() },
            EndedLease { keys: [key("a", 0)].into(), ..same() },
        ];
        for (place, other) in others.iter().enumerate() {
            let is_known = |before: &EndedLease| before.fingerprint() == other.fingerprint();
            assert!(!others[..place].iter().any(is_known), "{other:?}");
        }
    }

    #[test]
    fn when_a_lease_was_renewed_is_known_if_nothing_cut_its_ttl() {
        let ended = |parent, lifetime, cause| {
            let details = LeaseDetails { lifetime: Nanos(lifetime), ..LeaseDetails::default() };
            let terms = LeaseTerms { parent: LeaseId(parent), ..LeaseTerms::new(LeaseId(1), Nanos(10)) };
            let row = LeaseRow {
                deadline: Nanos(40),
                base: Nanos(30),
                ..LeaseRow::root(terms.with(details), Nanos(5))
            };
            EndedLease::describe(row, cause)
        };
        let revoked = || EndCause::Revoked { reason: "".into() };
        assert_eq!(ended(0, 0, EndCause::NotRenewed).renewed_at(), Some(Nanos(20)));
        assert_eq!(ended(0, 36, revoked()).renewed_at(), Some(Nanos(20)));
        assert_eq!(ended(0, 35, revoked()).renewed_at(), None);
        assert_eq!(ended(7, 0, EndCause::NotRenewed).renewed_at(), None);
        assert_eq!(ended(0, 35, EndCause::NotRenewed).cause, EndCause::LifetimeOver);
        assert_eq!(ended(0, 35, revoked()).cause, revoked());
    }

    #[test]
    fn the_name_of_a_key_does_not_keep_its_log_entry_in_memory() {
        let entry = Bytes::from(alloc::vec![b'k'; 1000]);
        let mut lease = lease(1);
        lease.note_keys([entry.slice(..3)].iter(), NAMES_BYTES_MAX, |_| Revision::ZERO);
        assert_eq!(lease.keys[0].key, "kkk");
        assert!(entry.is_unique());
    }

    #[test]
    fn long_names_are_cut_and_many_are_left_out() {
        let names = |keys: &[usize]| {
            let keys: Vec<Bytes> = keys.iter().map(|len| alloc::vec![b'k'; *len].into()).collect();
            let mut lease = lease(1);
            lease.note_keys(keys.iter(), NAMES_BYTES_MAX, |_| Revision::ZERO);
            lease.keys.iter().map(|key| key.key.len()).collect::<Vec<_>>()
        };
        assert_eq!(names(&[]), [0; 0]);
        assert_eq!(names(&[1000, 1]), [256]);
        assert_eq!(names(&[100, 100, 100]), [100, 100]);
        assert_eq!(names(&[100, 156, 1]), [100, 156]);
    }
}

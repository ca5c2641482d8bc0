//! Comparisons with the time that a lease has left.
//!
//! The comparison `version > N` on the key `\0lease/ID` is true if the lease is active, and has more than N milliseconds left. All clients of
//! etcd can send it. On etcd, the key does not exist, so the comparison is false.

use alloc::sync::Arc;

use crate::State;
use crate::bugs::Bug;
use crate::claim::claim_key;
use crate::command::{Compare, CompareResult, CompareTarget, Op, STRICT_FORMAT, Txn};
use crate::ids::LeaseId;
use crate::key::KeyRange;
use crate::known_keys::LEASE_TIME;
use crate::record::Record;

/// The result of a comparison, as far as the lease itself decides it.
pub(super) enum Verdict {
    Known(bool),
    /// True if no key in the queue for the resource of the lease is older than this claim.
    IfFirst(Arc<Record>),
}

/// The lease that a key stands for. Its ID has up to 16 hex digits.
pub fn lease_of_key(key: &[u8]) -> Option<LeaseId> {
    let digits = key.strip_prefix(LEASE_TIME).filter(|digits| digits.iter().all(u8::is_ascii_hexdigit))?;
    u64::from_str_radix(str::from_utf8(digits).ok()?, 16).ok().map(|id| LeaseId(id.cast_signed()))
}

impl Compare {
    /// The comparison that is true if a lease is active, and has more than `ms` left.
    pub fn of_lease(id: LeaseId, ms: i64) -> Compare {
        let key = [LEASE_TIME, alloc::format!("{id}").as_bytes()].concat().into();
        Compare {
            range: KeyRange::One(key),
            result: CompareResult::Greater,
            target: CompareTarget::Version(ms),
        }
    }

    /// The opposite of [`Compare::of_lease`].
    pub fn lease(&self) -> Option<(LeaseId, i64)> {
        match (&self.range, self.result, &self.target) {
            (KeyRange::One(key), CompareResult::Greater, CompareTarget::Version(ms)) => {
                Some((lease_of_key(key)?, *ms))
            }
            _ => None,
        }
    }
}

impl Txn {
    /// Whether it depends on the lease clock. Then it needs an entry with the stamp of the leader.
    pub fn compares_lease(&self) -> bool {
        let is_nested = |op: &Op| matches!(op, Op::Txn(nested) if nested.compares_lease());
        self.compare.iter().any(|compare| compare.lease().is_some())
            || self.success.iter().chain(&self.failure).any(is_nested)
    }
}

impl State {
    /// Before [`STRICT_FORMAT`], no key is special.
    pub(crate) fn compared_lease(&self, compare: &Compare) -> Option<(LeaseId, i64)> {
        compare.lease().filter(|_| self.format >= STRICT_FORMAT)
    }

    pub(super) fn has_time_left(&self, id: LeaseId, ms: i64) -> Verdict {
        let Ok(ms) = u64::try_from(ms) else { return Verdict::Known(true) };
        let (Some(terms), Some(timing)) = (self.leases.terms(id), self.leases.timing(id)) else {
            return Verdict::Known(false);
        };
        let until =
            if self.bugs.has(Bug::GraceCountsAsTime) { timing.deadline } else { timing.usable_until() };
        let has_time = until.saturating_sub(self.clock()).as_millis() > ms;
        let resource = &terms.details().resource;
        if !has_time || resource.is_empty() {
            return Verdict::Known(has_time);
        }
        let claim = self.key(&claim_key(resource, id)).filter(|claim| claim.lease == id);
        claim.cloned().map_or(Verdict::Known(false), Verdict::IfFirst)
    }
}

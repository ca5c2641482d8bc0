//! Converts leases to and from etcd's bucket `lease`. etcd's leases have only an ID and a TTL in seconds, so this file also reports which
//! properties a conversion loses.

use std::collections::BTreeMap;

use prost::Message;
use serde::Serialize;
use tenure_state::State;
use tenure_state::applied::LeaseRow;
use tenure_state::command::LeaseTerms;
use tenure_state::ids::{LeaseId, Nanos};

use super::bolt::Database;
use super::bucket;
use crate::backup::error::BackupError;

/// The longest TTL that etcd grants.
const TTL_MAX_SECS: i64 = 9_000_000_000;
const SECOND: Nanos = Nanos::from_secs(1);

/// etcd's `leasepb.Lease`. The key of its row is its ID, big-endian.
#[derive(Message)]
struct Stored {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int64, tag = "2")]
    ttl_secs: i64,
    /// 0 unless etcd ran with lease checkpoints.
    #[prost(int64, tag = "3")]
    remaining_secs: i64,
}

/// Returns the leases, and the time on their clock. As after a restart of etcd, a lease has its full TTL unless less is stored.
pub(super) fn read(database: &Database<'_>) -> Result<(BTreeMap<LeaseId, LeaseRow>, Nanos), BackupError> {
    let secs = |secs: i64| Nanos::from_secs(secs.clamp(1, TTL_MAX_SECS).cast_unsigned());
    let mut leases = Vec::new();
    database.for_each_optional(bucket::LEASE, |row| {
        let stored = Stored::decode(row.value).ok().filter(|stored| row.key[..] == stored.id.to_be_bytes());
        let stored = stored.ok_or_else(|| database.input().damaged(row.offset, "a lease is invalid"))?;
        let ttl = secs(stored.ttl_secs);
        let remaining = if stored.remaining_secs > 0 { secs(stored.remaining_secs) } else { ttl };
        leases.push((LeaseTerms::new(LeaseId(stored.id), ttl), ttl.saturating_sub(remaining)));
        Ok(())
    })?;
    let clock = leases.iter().map(|(_, age)| *age).max().unwrap_or_default();
    let rows = leases.into_iter().map(|(terms, age)| (terms.id, LeaseRow::root(terms, clock - age)));
    Ok((rows.collect(), clock))
}

/// The rows have no remaining TTL. Without lease checkpoints, etcd would use it in place of the TTL for all later renewals.
pub(super) fn rows(state: &State) -> Vec<(Vec<u8>, Vec<u8>)> {
    let row = |id: LeaseId| {
        let ttl_secs = ttl_in_etcd(&timing(state, id)).as_secs().cast_signed();
        (id.0.to_be_bytes().into(), Stored { id: id.0, ttl_secs, remaining_secs: 0 }.encode_to_vec())
    };
    kept_leases(state).into_iter().map(row).collect()
}

/// etcd has no strict caches.
fn kept_leases(state: &State) -> Vec<LeaseId> {
    let mut ids = state.leases();
    ids.retain(|id| !state.lease_terms(*id).is_some_and(LeaseTerms::is_cache));
    ids
}

/// The lease itself, or the nearest lease above it that has a TTL.
fn timing(state: &State, id: LeaseId) -> LeaseRow {
    state.lease_timing(id).expect("each root has a TTL")
}

/// Rounded up, so that no lease ends earlier than its holder expects.
fn ttl_in_etcd(timing: &LeaseRow) -> Nanos {
    Nanos::from_secs(timing.terms.ttl.0.div_ceil(SECOND.0))
}

/// Something that etcd cannot keep.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Loss {
    /// A fixed name, for programs.
    pub kind: &'static str,
    /// The number of leases that lose it.
    pub count: usize,
    /// Which leases these are.
    pub leases: &'static str,
    pub effect: &'static str,
}

/// The losses that the leases of this state have.
pub(super) fn losses(state: &State) -> Vec<Loss> {
    let ids = kept_leases(state);
    let count = |has: &dyn Fn(&LeaseTerms) -> bool| {
        ids.iter().filter(|id| state.lease_terms(**id).is_some_and(has)).count()
    };
    let has_more_than_ttl = |terms: &LeaseTerms| {
        let timing = timing(state, terms.id);
        timing.base.saturating_sub(state.clock()) > ttl_in_etcd(&timing)
    };
    let all = [
        (
            "parent",
            count(&|terms| !terms.parent.is_none()),
            "leases with a parent",
            "they no longer end with their parent",
        ),
        (
            "no_ttl",
            count(&LeaseTerms::is_untimed),
            "leases without a TTL",
            "they get their parent's TTL, and expire unless they are renewed themselves",
        ),
        (
            "rounded_ttl",
            count(&|terms| !terms.ttl.0.is_multiple_of(SECOND.0)),
            "TTLs with a fraction of a second",
            "they are rounded up",
        ),
        (
            "long_renewal",
            count(&has_more_than_ttl),
            "leases with more time left than their TTL",
            "they expire after their TTL",
        ),
        (
            "grace",
            count(&|terms| !terms.details().grace.is_zero()),
            "leases with a grace period",
            "their keys are deleted as soon as their TTL has passed",
        ),
        (
            "lifetime",
            count(&|terms| !terms.details().lifetime.is_zero()),
            "leases with a lifetime",
            "they can be renewed forever",
        ),
        (
            "reserved",
            count(&|terms| terms.details().reserved),
            "reserved leases",
            "other users can renew and revoke them",
        ),
        (
            "holder_only",
            count(&|terms| terms.details().is_holder_only()),
            "holder-only leases",
            "anybody can renew them",
        ),
        (
            "strict_caches",
            state.cache_prefixes().iter().filter(|prefix| prefix.is_allowed).count(),
            "prefixes that allow strict caches",
            "writes no longer wait for caches, and their leases are left out",
        ),
        (
            "holder",
            count(&|terms| !terms.details().holder.is_empty() || !terms.details().user.is_empty()),
            "leases that name their holder or user",
            "the names are left out",
        ),
        (
            "resource",
            count(&|terms| !terms.details().resource.is_empty()),
            "leases that name a resource",
            "the names are left out, but their keys still hold locks and places in queues",
        ),
        ("ended", state.ended_before(u64::MAX).count(), "records of ended leases", "they are left out"),
    ];
    let all = all.into_iter().map(|(kind, count, leases, effect)| Loss { kind, count, leases, effect });
    all.filter(|loss| loss.count > 0).collect()
}

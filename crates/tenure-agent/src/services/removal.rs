//! Determines why service instances were removed, from their ended leases. The cluster remembers those, so this also works for removals
//! before this process started.

use tenure_client::{
    LeaseId,
    leases::{End, Lease, ListRequest, State},
};

use super::{
    instance::{CUT_OFF_MAX, INSTANCES, InstanceName},
    lease::{DEREGISTERED, DROPPED, FAILED},
};

/// An instance whose lease has ended.
#[derive(Debug, Clone)]
pub struct Removal {
    pub service: String,
    pub id: String,
    pub why: Why,
    pub lease: LeaseId,
    pub granted_at_unix_ms: i64,
    pub had_grace: bool,
    pub end: End,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Why {
    Expired,
    ChecksFailed,
    ProcessFailed,
    Deregistered,
    Revoked,
}

impl Removal {
    /// Only leases that have a key with this prefix cause removals.
    pub const KEY_PREFIX: &str = INSTANCES;

    /// Only this many of the newest removals are read.
    pub const COUNT_MAX: usize = 10_000;

    /// For how long a failed instance counts as lost.
    const RECENT_MS: i64 = 3_600_000;

    /// Asks for the leases of the newest removals.
    pub fn request(limit: usize) -> ListRequest {
        let key_prefix = Removal::KEY_PREFIX.into();
        ListRequest { key_prefix, ended: true, limit: limit as u32, ..ListRequest::default() }
    }

    /// The instances that have ended with this lease. A live lease has none.
    pub fn all_of(lease: &Lease) -> impl Iterator<Item = Removal> {
        lease.keys.iter().filter_map(move |key| {
            let InstanceName { service, id } = InstanceName::of_key(key, INSTANCES)?;
            let end = lease.end.clone()?;
            let why = match end.reason.as_str() {
                _ if lease.state() == State::Expired => Why::Expired,
                _ if !end.exited_on.is_empty() => Why::ProcessFailed,
                DROPPED => Why::ChecksFailed,
                FAILED => Why::ProcessFailed,
                DEREGISTERED => Why::Deregistered,
                _ => Why::Revoked,
            };
            Some(Removal {
                service,
                id,
                why,
                lease: LeaseId(lease.id),
                granted_at_unix_ms: lease.granted_at_unix_ms,
                had_grace: lease.grace_ms > 0,
                end,
            })
        })
    }

    pub fn is_recent(&self, now_unix_ms: i64) -> bool {
        now_unix_ms - self.end.at_unix_ms < Removal::RECENT_MS
    }

    /// Whether agents may still list the instance as unconfirmed.
    pub fn may_be_listed(&self, now_unix_ms: i64) -> bool {
        let age_ms = u128::try_from(now_unix_ms - self.end.at_unix_ms).unwrap_or(0);
        self.why == Why::Expired && self.had_grace && age_ms < CUT_OFF_MAX.as_millis()
    }

    /// Whether nobody has asked for the removal.
    pub fn is_failure(&self) -> bool {
        matches!(self.why, Why::Expired | Why::ChecksFailed | Why::ProcessFailed)
    }
}

//! Determines why service instances were removed, from their ended leases. The cluster remembers those, so this also works for removals
//! before this process started.

use tenure_client::{
    LeaseId,
    leases::{End, Lease, State},
};

use super::{
    instance::{INSTANCES, InstanceName},
    lease::{DEREGISTERED, DROPPED, FAILED},
};

/// An instance whose lease has ended.
#[derive(Debug, Clone)]
pub(crate) struct Removal {
    pub(crate) service: String,
    pub(crate) id: String,
    pub(crate) why: Why,
    pub(crate) lease: LeaseId,
    pub(crate) end: End,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Why {
    Expired,
    ChecksFailed,
    ProcessFailed,
    Deregistered,
    Revoked,
}

impl Removal {
    /// Only leases that have a key with this prefix cause removals.
    pub(crate) const KEY_PREFIX: &str = INSTANCES;

    /// The instances that have ended with this lease. A live lease has none.
    pub(crate) fn all_of(lease: &Lease) -> impl Iterator<Item = Removal> {
        lease.keys.iter().filter_map(move |key| {
            let InstanceName { service, id } = InstanceName::of_key(key, INSTANCES)?;
            let end = lease.end.clone()?;
            let why = match end.reason.as_str() {
                _ if lease.state() == State::Expired => Why::Expired,
                DROPPED => Why::ChecksFailed,
                FAILED => Why::ProcessFailed,
                DEREGISTERED => Why::Deregistered,
                _ => Why::Revoked,
            };
            Some(Removal { service, id, why, lease: LeaseId(lease.id), end })
        })
    }

    /// Whether nobody has asked for the removal.
    pub(crate) fn is_failure(&self) -> bool {
        matches!(self.why, Why::Expired | Why::ChecksFailed | Why::ProcessFailed)
    }
}

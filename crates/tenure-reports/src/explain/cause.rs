//! Determines why a lease has ended, and describes the cause in English.

use std::fmt;

use serde::Serialize;
use tenure_client::{
    LeaseId,
    leases::{self, Connection, End, Lease},
};
use tenure_text::escape::shown;

use super::{Name, renewals::was_never_renewed, time};

/// Why a lease ended. Its text is the end of a sentence about the lease.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Cause {
    /// A client revoked the lease. `by` is its user, or `None` if it had not logged in.
    Revoked { by: Option<String>, reason: Option<String> },
    /// A witness on this machine saw the process of its holder exit.
    Exited { machine: String },
    /// The user may not see who revoked it, or why.
    RevokedHidden,
    /// The lease reached its maximum lifetime, which renewals do not extend.
    LifetimeOver { lifetime_ms: u64 },
    /// The lease ended with its parent, and it is unknown why the parent ended. `parent` is `None` if the user may not see it.
    ParentEnded { parent: Option<String> },
    /// The lease ended with `above`, which is its parent or a lease further up. `cause` is why that lease ended.
    EndedAbove { above: Name, is_parent: bool, cause: Box<Cause> },
    /// The lease ended with another one that the user may not see, and that the user `by` revoked.
    RevokedAbove { by: String },
    /// The lease expired, because the cluster refused its renewals.
    RenewalsRefused { why: String },
    /// The lease expired without a single renewal.
    NeverRenewed { ttl_ms: u64, grace_ms: u64, leader_changed: bool },
    /// The lease expired. It is unknown whether and when it was renewed.
    NotRenewed,
    /// The lease expired after its renewals stopped. `connected` tells whether the client was still connected then, if that is known.
    RenewalsStopped { connected: Option<bool>, leader_changed: bool },
}

impl Cause {
    /// Determines the cause from the record of an ended lease, without looking at its parent. `connection` is the last one that renewed
    /// it.
    pub fn of(lease: &Lease, connection: Option<&Connection>) -> Cause {
        let end = lease.end.clone().unwrap_or_default();
        let leader_changed = end.new_leader_ms_before > 0;
        let given = |text: String| (!text.is_empty()).then_some(text);
        match end.cause() {
            leases::Cause::RevokedByClient if lease.hidden => Cause::RevokedHidden,
            leases::Cause::RevokedByClient if !end.exited_on.is_empty() => {
                Cause::Exited { machine: end.exited_on }
            }
            leases::Cause::RevokedByClient => {
                Cause::Revoked { by: given(end.revoked_by), reason: given(end.reason) }
            }
            leases::Cause::LifetimeOver => Cause::LifetimeOver { lifetime_ms: lease.lifetime_ms },
            leases::Cause::ParentEnded => {
                Cause::ParentEnded { parent: (!lease.hidden).then(|| LeaseId(lease.parent).to_string()) }
            }
            leases::Cause::NotRenewed | leases::Cause::Unspecified => {
                if !end.refused.is_empty() {
                    Cause::RenewalsRefused { why: end.refused }
                } else if was_never_renewed(lease.granted_at_unix_ms, &end) {
                    Cause::NeverRenewed { ttl_ms: lease.ttl_ms, grace_ms: lease.grace_ms, leader_changed }
                } else if end.renewed_ms_before == 0 && connection.is_none() {
                    Cause::NotRenewed
                } else {
                    let connected = connection.map(|connection| connection.closed_ms_before == 0);
                    Cause::RenewalsStopped { connected, leader_changed }
                }
            }
        }
    }

    /// Describes the cause like `Display`, but distinguishes a release by the holder from a revocation. `first` is the lease that ended
    /// first: this one, or the ancestor that ended it.
    pub fn words(&self, first: &Lease) -> String {
        let is_released = first.end.as_ref().is_some_and(|end| end.released);
        match self {
            Cause::Revoked { by, reason } if is_released => {
                let user = by.iter().map(|user| format!(", user {}", shown(user.as_bytes())));
                let comma = if by.is_some() { "," } else { "" };
                let reason = reason
                    .iter()
                    .map(|reason| format!("{comma} with the reason \"{}\"", shown(reason.as_bytes())));
                format!("was released by its holder{}", user.chain(reason).collect::<String>())
            }
            // The holder gives up its lease after such a loss, and the break has the reason.
            Cause::Revoked { by, reason: None } if first.broken.is_some() => match by {
                Some(user) => format!("was revoked by user {}", shown(user.as_bytes())),
                None => "was revoked by a client".to_owned(),
            },
            Cause::EndedAbove { above, is_parent, cause } => {
                format!("{} {}", ended_with(above, *is_parent), cause.words(first))
            }
            _ => self.to_string(),
        }
    }

    pub(super) fn from_above(lease: &Lease, above: &Lease, connection: Option<&Connection>) -> Cause {
        match &lease.end {
            // The parent does not name the user, but its child does.
            Some(End { revoked_by, .. }) if above.hidden && !revoked_by.is_empty() => {
                Cause::RevokedAbove { by: revoked_by.clone() }
            }
            _ => Cause::EndedAbove {
                above: Name::of(above),
                is_parent: above.id == lease.parent,
                cause: Box::new(Cause::of(above, connection)),
            },
        }
    }
}

fn ended_with(above: &Name, is_parent: bool) -> String {
    let relation = if is_parent { "its parent" } else { "the leases above it" };
    format!("ended with {relation}: {above}")
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Cause::Revoked { by, reason } => {
                match by {
                    Some(user) => write!(f, "was revoked by user {}", shown(user.as_bytes()))?,
                    None => f.write_str("was revoked by a client")?,
                }
                match (reason, by) {
                    (Some(reason), _) => write!(f, " with the reason \"{}\"", shown(reason.as_bytes())),
                    (None, Some(_)) => f.write_str(", who gave no reason"),
                    (None, None) => f.write_str(", which gave no reason"),
                }
            }
            Cause::Exited { machine } => {
                write!(f, "ended, because its process exited on {}", shown(machine.as_bytes()))
            }
            Cause::RevokedHidden => f.write_str("was revoked"),
            Cause::LifetimeOver { lifetime_ms } => {
                write!(f, "expired, because its lifetime of {} was over", time(*lifetime_ms))
            }
            Cause::ParentEnded { parent: None } => f.write_str("ended with its parent"),
            Cause::ParentEnded { parent: Some(parent) } => write!(f, "ended with its parent, lease {parent}"),
            Cause::EndedAbove { above, is_parent, cause } => {
                write!(f, "{} {cause}", ended_with(above, *is_parent))
            }
            Cause::RevokedAbove { by } => {
                write!(f, "ended with a lease above it, which was revoked by user {}", shown(by.as_bytes()))
            }
            Cause::RenewalsRefused { why } => write!(f, "expired, because its renewals were refused: {why}"),
            Cause::NeverRenewed { ttl_ms, grace_ms, leader_changed } => {
                write!(f, "expired after its TTL of {}", time(*ttl_ms))?;
                if *grace_ms > 0 {
                    write!(f, " and its grace period of {}", time(*grace_ms))?;
                }
                let leader = if *leader_changed { "; the leader changed in that time" } else { "" };
                write!(f, ", because it was never renewed{leader}")
            }
            Cause::NotRenewed => f.write_str("expired, because it was not renewed in time"),
            Cause::RenewalsStopped { connected, leader_changed } => {
                let client = match (connected, leader_changed) {
                    (Some(false), false) => "disconnected and did not renew it again",
                    (Some(false), true) => "disconnected and did not renew it after the leader changed",
                    (_, false) => "stopped renewing it",
                    (_, true) => "did not renew it after the leader changed",
                };
                let although =
                    if *connected == Some(true) { ", although it was still connected" } else { "" };
                write!(f, "expired, because its client {client}{although}")
            }
        }
    }
}

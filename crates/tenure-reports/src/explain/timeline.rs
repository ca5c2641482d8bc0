//! The events in the life of a lease.

use std::fmt;

use serde::Serialize;
use tenure_client::{
    LeaseId,
    leases::{Broken, Connection, Lease},
};
use tenure_text::{
    escape::shown,
    show::{date, rough},
};

use super::{Name, renewals::was_never_renewed, time};
use crate::view::{Text, lease_state};

/// An event in the timeline of a lease, with its time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Moment {
    /// The date and time of the event.
    pub at: String,
    /// `details` in English.
    pub event: String,
    #[serde(flatten)]
    pub details: Event,
}

/// Something that happened to a lease, or to a resource that it claimed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Event {
    /// The lease was granted. Durations that were not set are 0.
    Granted { ttl_ms: u64, grace_ms: u64, lifetime_ms: u64, parent: Option<String> },
    /// The lease was renewed for the last time.
    LastRenewal,
    /// Another member became the leader.
    NewLeader,
    /// The client's connection from this address was closed.
    ConnectionClosed { address: String },
    /// The client was still connected when the lease ended.
    ConnectionOpen { address: String },
    /// The lease ended, and its keys were deleted. `state` is `expired` or `revoked`.
    Ended { state: &'static str, key_count: u32 },
    /// The resource had no holder after the lease ended.
    BecameFree { resource: Text },
    /// The resource passed to the next holder in its queue.
    Passed { resource: Text, to: Holder },
    /// The lease had only waited for this resource.
    StillHeld { resource: Text, by: Holder },
    /// A lock was taken from the lease. `by` is a user.
    Broken { resource: Text, by: Option<String>, reason: Option<String> },
    /// The TTL ran out, and the grace period began.
    BecameLate,
    /// A renewal arrived after the lease had been late for this time.
    Recovered { late_ms: u64 },
}

impl Event {
    pub(super) fn of_broken(broken: &Broken) -> Event {
        let given = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        Event::Broken {
            resource: Text(broken.resource.clone()),
            by: given(&broken.by),
            reason: given(&broken.reason),
        }
    }
}

/// The first in the queue for a resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Holder {
    Lease(Name),
    /// A key without a lease.
    Key(Text),
}

/// `others` are the events that the record of the lease lacks, with their dates.
pub fn of(lease: &Lease, connection: Option<&Connection>, others: Vec<(i64, Event)>) -> Vec<Moment> {
    let Lease { ttl_ms, grace_ms, lifetime_ms, key_count, .. } = *lease;
    let parent = (lease.parent != 0).then(|| LeaseId(lease.parent).to_string());
    let mut events =
        vec![(lease.granted_at_unix_ms, Event::Granted { ttl_ms, grace_ms, lifetime_ms, parent })];
    events.extend(lease.broken.iter().map(|broken| (broken.at_unix_ms, Event::of_broken(broken))));
    if let Some(end) = &lease.end {
        let mut add = |ms_before: u64, event: Event| {
            events.push((end.at_unix_ms.saturating_sub_unsigned(ms_before), event));
        };
        if end.renewed_ms_before > 0 && !was_never_renewed(lease.granted_at_unix_ms, end) {
            add(end.renewed_ms_before, Event::LastRenewal);
        }
        if end.new_leader_ms_before > 0 {
            add(end.new_leader_ms_before, Event::NewLeader);
        }
        match connection.cloned() {
            Some(Connection { address, closed_ms_before: 0 }) => add(0, Event::ConnectionOpen { address }),
            Some(Connection { address, closed_ms_before }) => {
                add(closed_ms_before, Event::ConnectionClosed { address })
            }
            None => {}
        }
        add(0, Event::Ended { state: lease_state(lease), key_count });
    }
    events.extend(others);
    // Events at the same time stay in their order.
    events.sort_by_key(|(at, _)| *at);
    let is_released = lease.end.as_ref().is_some_and(|end| end.released);
    let words = |event: &Event| match *event {
        Event::Ended { key_count, .. } if is_released => {
            Event::Ended { state: "released", key_count }.to_string()
        }
        _ => event.to_string(),
    };
    events.into_iter().map(|(at, details)| Moment { at: date(at), event: words(&details), details }).collect()
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Event::Granted { ttl_ms, grace_ms, lifetime_ms, parent } => {
                match ttl_ms {
                    0 => f.write_str("granted without a TTL")?,
                    _ => write!(f, "granted with a TTL of {}", time(*ttl_ms))?,
                }
                for (name, ms) in [("grace period", *grace_ms), ("lifetime", *lifetime_ms)] {
                    if ms > 0 {
                        write!(f, ", a {name} of {}", time(ms))?;
                    }
                }
                if let Some(parent) = parent {
                    write!(f, ", as a child of lease {parent}")?;
                }
                Ok(())
            }
            Event::LastRenewal => f.write_str("renewed for the last time"),
            Event::BecameLate => f.write_str("became late, because it was not renewed within its TTL"),
            Event::Recovered { late_ms } => write!(f, "renewed after being late for {}", rough(*late_ms)),
            Event::NewLeader => f.write_str("a new leader took over"),
            Event::ConnectionClosed { address } => {
                write!(f, "the client's connection from {address} was closed")
            }
            Event::ConnectionOpen { address } => {
                write!(f, "the client's connection from {address} was still open")
            }
            Event::Ended { state, key_count: 0 } => f.write_str(state),
            Event::Ended { state, key_count: 1 } => write!(f, "{state}; its key was deleted"),
            Event::Ended { state, key_count } => write!(f, "{state}; its {key_count} keys were deleted"),
            Event::BecameFree { resource } => write!(f, "{resource} became free"),
            Event::Passed { resource, to } => write!(f, "{resource} passed to {to}"),
            Event::StillHeld { resource, by } => write!(f, "{resource} was still held by {by}"),
            Event::Broken { resource, by, reason } => {
                write!(f, "{resource} was broken")?;
                if let Some(user) = by {
                    write!(f, " by user {}", shown(user.as_bytes()))?;
                }
                match reason {
                    Some(reason) => write!(f, " with the reason \"{}\"", shown(reason.as_bytes())),
                    None => f.write_str(" without a reason"),
                }
            }
        }
    }
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Holder::Lease(name) => name.fmt(f),
            Holder::Key(key) => write!(f, "key {key}"),
        }
    }
}

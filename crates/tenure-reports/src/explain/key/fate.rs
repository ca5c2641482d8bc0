//! Determines whether a key exists or why it was deleted, and describes that in English.

use serde::Serialize;
use tenure_client::{
    events::LastChangeResponse,
    leases::{Broken, State},
};

use super::KeyExplanation;
use crate::{explain::timeline::Event, view::Text};

/// The last thing that is known to have happened to a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Fate {
    /// The key exists.
    Exists,
    /// The key was deleted because its lease expired.
    Expired,
    /// The key was deleted because its lease was revoked. With `released`, the holder did that itself.
    Revoked { released: bool },
    /// The key was deleted because the process that held its lease exited on this machine.
    Exited { machine: String },
    /// The key was deleted. Without `by_request`, it is unknown whether a request or the end of its lease did that.
    Deleted { by_request: bool },
    /// The key was a claim on a lock, and the user `by` broke this lock.
    LockBroken { resource: Text, by: Option<String>, reason: Option<String> },
    /// The key does not exist, and no record of it was found.
    Unknown,
}

impl Fate {
    pub(super) fn of(change: &LastChangeResponse, broken: Option<Broken>) -> Fate {
        let given = |text: String| (!text.is_empty()).then_some(text);
        match (&change.ended, broken) {
            _ if change.exists => Fate::Exists,
            (Some(lease), _) if lease.state() == State::Expired => Fate::Expired,
            (Some(lease), _) => match lease.end.clone().unwrap_or_default() {
                end if end.exited_on.is_empty() => Fate::Revoked { released: end.released },
                end => Fate::Exited { machine: end.exited_on },
            },
            (None, Some(Broken { resource, by, reason, .. })) => {
                Fate::LockBroken { resource: Text(resource), by: given(by), reason: given(reason) }
            }
            (None, None) if change.revision == 0 => Fate::Unknown,
            (None, None) => Fate::Deleted { by_request: change.deleted_by_request },
        }
    }
}

pub(super) fn describe(explanation: &KeyExplanation) -> String {
    let KeyExplanation { key, fate, lease_id, written_revision, .. } = explanation;
    let when = when(explanation);
    let lease = lease_id.as_ref().map_or("no lease".to_owned(), |id| format!("lease {id}"));
    let because = |cause: &str| format!("Key {key} was deleted{when}, because {cause}.");
    match fate.clone() {
        Fate::Exists => format!("Key {key} exists, and has {lease}. It was last written{when}."),
        Fate::Expired => because("its lease expired"),
        Fate::Revoked { released: false } => because("its lease was revoked"),
        Fate::Revoked { released: true } => because("its lease was released"),
        Fate::Exited { machine } => because(&format!("its process exited on {}", Text(machine.into()))),
        Fate::LockBroken { resource, by, reason } => {
            because(&format!("the lock {}", Event::Broken { resource, by, reason }))
        }
        Fate::Deleted { by_request } => {
            let by = if by_request { " by a client" } else { "" };
            let had = written_revision.map(|_| format!(" It had {lease}.")).unwrap_or_default();
            format!("Key {key} was deleted{by}{when}.{had}")
        }
        Fate::Unknown => format!("Key {key} does not exist, and no record of it was found."),
    }
}

/// The date and the revision of the last change, as far as they are known, each after a space.
fn when(explanation: &KeyExplanation) -> String {
    let date = match (&explanation.at, &explanation.not_before, &explanation.not_after) {
        (Some(at), _, _) => format!(" at {at}"),
        (None, Some(first), Some(last)) => format!(" between {first} and {last}"),
        (None, Some(first), None) => format!(" after {first}"),
        (None, None, Some(last)) => format!(" before {last}"),
        (None, None, None) => String::new(),
    };
    date + &explanation.revision.map(|revision| format!(" in revision {revision}")).unwrap_or_default()
}

//! Lists what the cluster does not know about a key, and where an operator can look instead.

use std::fmt;

use serde::Serialize;
use tenure_client::events::LastChangeResponse;
use tenure_text::show::date;

use super::fate::Fate;

const AUDIT_LOG: &str = "see the members' audit logs, if they are enabled";

/// What the cluster cannot tell about a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Gap {
    /// No member that answered knows the date of the last change.
    Date,
    /// Which client deleted the key. Only the audit log records that.
    Deleter,
    /// Which client revoked the lease of the key.
    Revoker,
    /// Whether a request or the end of its lease deleted the key.
    CauseOfDeletion,
    /// The key may have existed before this revision, where the available history begins.
    History { before_revision: i64 },
    /// Only the record of a lease has the key. It may have been written and deleted again before this revision.
    LaterChanges { before_revision: i64 },
    /// Leases that ended before this date are forgotten.
    EndedLeases { before: String },
    /// The server is etcd or an older version, which record less.
    OldServer,
    /// Such a server did not return the history of the key in time.
    SlowHistory,
}

impl Gap {
    pub(super) fn all_of(fate: &Fate, change: &LastChangeResponse) -> Vec<Gap> {
        let before_revision = change.compacted_revision;
        let is_compacted = before_revision > 1;
        let end = change.ended.as_ref().and_then(|lease| lease.end.as_ref());
        let mut gaps = Vec::new();
        if change.revision != 0 && change.at_unix_ms == 0 {
            gaps.push(Gap::Date);
        }
        let missing = match fate {
            Fate::Revoked { released: false } if end.is_some_and(|end| end.revoked_by.is_empty()) => {
                Some(Gap::Revoker)
            }
            Fate::Deleted { by_request: true } | Fate::LockBroken { by: None, .. } => Some(Gap::Deleter),
            Fate::Deleted { by_request: false } => Some(Gap::CauseOfDeletion),
            Fate::Unknown if is_compacted => Some(Gap::History { before_revision }),
            _ => None,
        };
        let may_be_lease = matches!(missing, Some(Gap::CauseOfDeletion | Gap::History { .. }));
        gaps.extend(missing);
        if may_be_lease && change.ended_known_since_unix_ms != 0 {
            gaps.push(Gap::EndedLeases { before: date(change.ended_known_since_unix_ms) });
        }
        if is_compacted && change.revision == 0 && *fate != Fate::Unknown {
            gaps.push(Gap::LaterChanges { before_revision });
        }
        gaps
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Gap::Date => f.write_str("the exact time; no member that answered remembers it"),
            Gap::Deleter => write!(f, "which client deleted the key; {AUDIT_LOG}"),
            Gap::Revoker => write!(f, "which client revoked the lease; {AUDIT_LOG}"),
            Gap::CauseOfDeletion => {
                write!(f, "whether a client or the end of a lease deleted the key; {AUDIT_LOG}")
            }
            Gap::History { before_revision } => write!(
                f,
                "whether the key existed before revision {before_revision}, where the available history begins; {AUDIT_LOG}"
            ),
            Gap::LaterChanges { before_revision } => write!(
                f,
                "whether the key was written and deleted again before revision {before_revision}, where the available history begins"
            ),
            Gap::EndedLeases { before } => {
                write!(f, "the leases that ended before {before}, which are no longer kept")
            }
            Gap::OldServer => {
                f.write_str("further details, because the server runs etcd or an older version of Tenure")
            }
            Gap::SlowHistory => {
                f.write_str("the history of the key, which the server did not return in time")
            }
        }
    }
}

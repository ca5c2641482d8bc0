//! Finds out at a start whether the audit log may lack lines from before it. The log itself cannot show that: it may be a pipe, or rotated.
//!
//! So a note in the data directory says `open` while the member serves clients, and `closed` once all lines are durable. It also has the
//! number of the start. Every version counts starts, so a start without an audit log shows as a missing number.

use std::sync::Arc;

use serde::Serialize;
use tenure_storage::{DirError, Storage};

use crate::config::AuditConfig;

const OPEN: &str = "open";
const CLOSED: &str = "closed";

/// Why lines may be missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Gap {
    Crash,
    NotRecorded,
    SettingsChanged,
}

impl Gap {
    pub(super) fn text(self) -> &'static str {
        match self {
            Gap::Crash => "the member crashed, or could not write its last lines when it stopped",
            Gap::NotRecorded => {
                "the member ran without --audit-log or as an older version, or its data directory was replaced"
            }
            Gap::SettingsChanged => "--audit-log or --audit-prefixes had another value before this start",
        }
    }
}

/// The time from one start of the member to its stop.
pub(crate) struct Run {
    /// Keeps the data directory locked until the last note is written.
    storage: Arc<Storage>,
    start_number: u64,
    settings: String,
    /// The gap before this run.
    pub(super) gap: Option<Gap>,
}

impl Run {
    /// `is_first` says that both the data directory and the log are new.
    pub(super) fn new(storage: Arc<Storage>, config: &AuditConfig, is_first: bool) -> Run {
        let start_number = storage.identity().boot;
        let settings = format!("{} {}\n", config.output, config.prefixes.join(","));
        let gap = match storage.audit_state().read() {
            Some(note) => gap_after(&note, start_number, &settings),
            None => (!is_first).then_some(Gap::NotRecorded),
        };
        let run = Run { storage, start_number, settings, gap };
        if gap.is_none() {
            // No line is missing if this start ends before it serves clients.
            run.close();
        }
        run
    }

    /// Must succeed before the first call. A missing note also counts as a gap, so a full disk does not prevent the start.
    pub(super) fn open(&self) -> Result<(), DirError> {
        self.write(OPEN).or_else(|_| self.storage.audit_state().discard())
    }

    pub(super) fn close(&self) {
        if let Err(error) = self.write(CLOSED) {
            tracing::warn!(%error, "cannot record that the audit log is complete; the next start may mark a gap");
        }
    }

    fn write(&self, state: &str) -> Result<(), DirError> {
        self.storage.audit_state().write(&format!("{state} {} {}", self.start_number, self.settings))
    }
}

fn gap_after(note: &str, start_number: u64, settings: &str) -> Option<Gap> {
    let fields: Vec<_> = note.splitn(3, ' ').collect();
    let is_previous = |number: &str| number.parse() == Ok(start_number - 1);
    match fields[..] {
        [OPEN, ..] => Some(Gap::Crash),
        [CLOSED, number, known] if is_previous(number) => (known != settings).then_some(Gap::SettingsChanged),
        _ => Some(Gap::NotRecorded),
    }
}

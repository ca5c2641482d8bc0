//! The history of a run: all requests and responses with their times. All clients live in one process, so they share
//! one clock.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, OnceLock},
    time::{Duration, Instant},
};

/// Time since the first call of [`now`].
pub type Timestamp = Duration;

pub fn now() -> Timestamp {
    static BEGAN: OnceLock<Instant> = OnceLock::new();
    BEGAN.get_or_init(Instant::now).elapsed()
}

#[derive(Clone, Debug)]
pub enum Operation {
    /// Values are unique, so each value identifies the write that sent it.
    Put {
        key: String,
        value: String,
        lease: i64,
    },
    /// Puts the key if its last revision is this one. 0 means that the key must not exist.
    Swap {
        key: String,
        seen: i64,
        value: String,
    },
    Delete {
        key: String,
    },
    Read {
        keys: Keys,
        serializable: bool,
    },
    Grant {
        lease: i64,
        ttl: Duration,
    },
    Renew {
        lease: i64,
    },
    Revoke {
        lease: i64,
    },
}

#[derive(Clone, Debug)]
pub enum Keys {
    One(String),
    Prefix(String),
}

impl Keys {
    pub fn contain(&self, key: &str) -> bool {
        match self {
            Keys::One(one) => one == key,
            Keys::Prefix(prefix) => key.starts_with(prefix.as_str()),
        }
    }
}

#[derive(Clone, Debug)]
pub enum Outcome {
    /// The response to a put, swap, delete or revoke. `done` says whether a swap changed the key or a delete found one.
    Done {
        revision: i64,
        done: bool,
    },
    Read {
        revision: i64,
        found: BTreeMap<String, Held>,
    },
    /// The response to a grant or renewal.
    Lives {
        ttl: Duration,
    },
    /// The lease does not exist.
    Gone,
    /// The outcome is unknown: the request may take effect now, later or never.
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Held {
    pub value: String,
    pub created: i64,
    pub modified: i64,
    pub version: i64,
    pub lease: i64,
}

#[derive(Clone, Debug)]
pub struct Call {
    pub sent: Timestamp,
    pub received: Timestamp,
    pub term: u64,
    pub operation: Operation,
    pub outcome: Outcome,
}

/// All events of one revision: each key with its new value, or `None` if it was deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub revision: i64,
    pub keys: Vec<(String, Option<Held>)>,
}

/// Everything that the checkers know about a run.
#[derive(Debug, Default)]
pub struct History {
    pub calls: Vec<Call>,
    /// All changes since the first revision, as each member reports them at the end.
    pub logs: Vec<Vec<Change>>,
    /// The events that watchers received from each member during the run.
    pub watched: Vec<Vec<(Timestamp, Change)>>,
    /// The hash of each member at the last revision.
    pub hashes: Vec<u32>,
    /// Leases that must not expire, because they were renewed all the time.
    pub kept: Vec<i64>,
}

/// Collects the calls of all clients.
#[derive(Clone, Default)]
pub struct Recorder(Arc<Mutex<Vec<Call>>>);

impl Recorder {
    pub fn add(&self, call: Call) {
        self.0.lock().expect("no panics").push(call);
    }

    pub fn len(&self) -> usize {
        self.0.lock().expect("no panics").len()
    }

    pub fn all(&self) -> Vec<Call> {
        self.0.lock().expect("no panics").clone()
    }
}

//! The messages between `tenure` and a supervisor. `tenure` sends orders, and closes the socket to have the command killed. The
//! supervisor sends reports. Both are the same program, so the format needs no version.

use std::{io::Write, time::Duration};

use bytes::Buf;
use serde::{Deserialize, Serialize};
use tenure_client::{LeaseId, witness::ReleaseToken};

use crate::os::uptime;

/// Milliseconds since the machine has started, including the time in which it was suspended. A duration would grow by each delay on its way
/// to the supervisor.
#[derive(Debug, Clone, Copy)]
pub struct Deadline(pub u64);

impl Deadline {
    /// Reads the clock first, so that a pause of this process makes the deadline earlier.
    pub fn after(time_left: impl FnOnce() -> Duration) -> Deadline {
        Deadline((uptime() + time_left()).as_millis() as u64)
    }

    pub fn remaining(self) -> Duration {
        Duration::from_millis(self.0).saturating_sub(uptime())
    }
}

/// Each replaces the one before. It is so short that the socket never splits it.
pub struct Order {
    pub deadline: Option<Deadline>,
    pub token: Option<ReleaseToken>,
}

impl Order {
    /// A zero stands for `None`.
    pub fn to_bytes(&self) -> [u8; 32] {
        let (lease, token) = self.token.map_or((0, 0), |one| (one.lease.0, one.token));
        let deadline = self.deadline.map_or(0, |deadline| deadline.0);
        let parts = [&deadline.to_ne_bytes()[..], &lease.to_ne_bytes(), &token.to_ne_bytes()];
        parts.concat().try_into().expect("the sizes add up")
    }

    pub fn from_bytes(mut bytes: &[u8]) -> Order {
        let deadline = bytes.get_u64_ne();
        let token = ReleaseToken { lease: LeaseId(bytes.get_i64_ne()), token: bytes.get_u128_ne() };
        Order {
            deadline: (deadline != 0).then_some(Deadline(deadline)),
            token: (token.lease.0 != 0).then_some(token),
        }
    }
}

/// Each is sent at most once, as a line of JSON. So they fit into the socket's buffer, and sending never blocks.
#[derive(Debug, Serialize, Deserialize)]
pub enum Report {
    Started {
        id: i32,
    },
    /// The command itself has exited, with this status of wait(2).
    Exited {
        status: i32,
    },
    /// Processes have outlived the command.
    Leftovers,
    /// The deadline has passed.
    Overdue,
    /// Nothing is left to supervise.
    Ended,
}

impl Report {
    pub fn write(&self, mut socket: impl Write) {
        let line = serde_json::to_string(self).expect("it has only numbers") + "\n";
        // It fails if `tenure` has ended, or takes no reports.
        let _ = socket.write_all(line.as_bytes());
    }

    pub fn read(line: &str) -> Option<Report> {
        serde_json::from_str(line).ok()
    }
}

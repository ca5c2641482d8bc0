//! The timers that detect a dead watch stream. If nothing arrives, the client first requests a progress report, then sends a ping, and
//! finally reconnects. Each step is timed from the previous one, so a program that pauses reading does not lose a healthy stream.

use std::time::Duration;

use tokio::time::Instant;

/// A stream without messages or heartbeats is asked for its progress this often. That also keeps a compaction from passing its position.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// If no progress is reported within this time, the client sends a ping. Servers report none for a watch that starts at a future revision,
/// and etcd's proxy never does.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(1);

/// The limits of the time for a ping. It grows on a slow link.
const PING_TIMEOUT_MIN: Duration = Duration::from_secs(2);
const PING_TIMEOUT_MAX: Duration = Duration::from_secs(16);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    RequestProgress,
    Ping,
    GiveUp,
}

#[derive(Debug)]
pub(super) struct Liveness {
    next: Step,
    /// When the last step was taken, or something arrived.
    since: Instant,
    /// When the last complete message arrived.
    heard_at: Instant,
    ping_timeout: Duration,
}

impl Liveness {
    pub(super) fn new() -> Liveness {
        let now = Instant::now();
        Liveness { next: Step::RequestProgress, since: now, heard_at: now, ping_timeout: PING_TIMEOUT_MIN }
    }

    pub(super) fn heard_at(&self) -> Instant {
        self.heard_at
    }

    /// `factor` lengthens the time for a ping; see [`TimeoutBackoff`](super::TimeoutBackoff).
    pub(super) fn due(&self, factor: u32) -> Instant {
        self.since
            + match self.next {
                Step::RequestProgress => PROGRESS_INTERVAL,
                Step::Ping => PROGRESS_TIMEOUT,
                Step::GiveUp => self.ping_timeout.max(PING_TIMEOUT_MIN * factor),
            }
    }

    pub(super) fn heard(&mut self) {
        match self.next {
            Step::RequestProgress => {}
            Step::Ping => self.ping_timeout = PING_TIMEOUT_MIN,
            Step::GiveUp => {
                self.ping_timeout = (2 * self.since.elapsed()).clamp(PING_TIMEOUT_MIN, PING_TIMEOUT_MAX)
            }
        }
        self.next = Step::RequestProgress;
        self.heard_at = Instant::now();
        self.since = self.heard_at;
    }

    /// The progress was requested before it was due. Returns false if an earlier request is still unanswered.
    pub(super) fn requested_early(&mut self) -> bool {
        self.next == Step::RequestProgress && self.step(None).is_some()
    }

    /// The step that is due. There is none if a part of a message has arrived meanwhile.
    pub(super) fn step(&mut self, received_at: Option<Instant>) -> Option<Step> {
        if let Some(at) = received_at.filter(|at| *at > self.since) {
            self.next = Step::RequestProgress;
            self.since = at;
            return None;
        }
        let step = self.next;
        self.since = Instant::now();
        self.next = match step {
            Step::RequestProgress => Step::Ping,
            Step::Ping => Step::GiveUp,
            Step::GiveUp => {
                self.ping_timeout = (2 * self.ping_timeout).min(PING_TIMEOUT_MAX);
                Step::RequestProgress
            }
        };
        Some(step)
    }
}

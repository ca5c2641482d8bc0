//! Measures how close the store is to its size limit, for `--compact-when-full`. At a high level, the leader deletes history. At the
//! critical level, writes also wait for that. The main loop measures in each of its turns, because fast writers could fill the store
//! between two periodic samples.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tenure_state::command::Write;
use tenure_state::{State, Stats, cost};
use tokio::sync::watch;
use tokio::time::timeout;

/// The space that stays free is a fifth of the limit, but at least this, for a few of the largest requests.
const RESERVE_BYTES_MIN: u64 = 6 << 20;
/// A write waits at most this long for a compaction. None may come, for example if the leader lacks the flag.
const HOLD_MAX: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Level {
    #[default]
    Low,
    /// The leader compacts.
    High,
    /// Writers are faster than the compaction, and wait for it.
    Critical,
}

impl Level {
    /// A limit of 0 is none.
    pub(crate) fn of(stats: &Stats, limit_bytes: u64, is_out_of_space: bool) -> Level {
        let free = limit_bytes.saturating_sub(stats.bytes_in_use());
        let reserve = (limit_bytes / 5).max(RESERVE_BYTES_MIN);
        // If current data takes most of the store, history still gets half of the rest.
        let wanted = reserve.min(limit_bytes.saturating_sub(stats.living_bytes) / 2);
        if limit_bytes == 0 || stats.history_bytes() == 0 || free >= reserve {
            Level::Low
        } else if is_out_of_space {
            Level::High
        } else if free < wanted / 4 * 3 {
            Level::Critical
        } else if free < wanted {
            Level::High
        } else {
            Level::Low
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Pressure {
    /// 0 without the flag.
    limit_bytes: AtomicU64,
    level: watch::Sender<Level>,
}

impl Pressure {
    pub(crate) fn set_limit(&self, bytes: u64) {
        self.limit_bytes.store(bytes, Ordering::Relaxed);
    }

    fn limit(&self) -> Option<u64> {
        Some(self.limit_bytes.load(Ordering::Relaxed)).filter(|bytes| *bytes > 0)
    }

    pub(crate) fn measure(&self, state: &State) {
        if let Some(limit) = self.limit() {
            let level = Level::of(&state.stats(), limit, state.is_out_of_space());
            self.level.send_if_modified(|known| std::mem::replace(known, level) != level);
        }
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Level> {
        self.level.subscribe()
    }

    /// Delays a write that needs space while the level is critical.
    pub(crate) async fn admit(&self, write: &Write) {
        if self.limit().is_some() && *self.level.borrow() == Level::Critical && cost(write) > 0 {
            let mut level = self.subscribe();
            // Boxed, so that the future of every write stays small.
            let _ = Box::pin(timeout(HOLD_MAX, level.wait_for(|level| *level != Level::Critical))).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Level::{Critical, High, Low};
    use super::*;

    #[test]
    fn the_level_rises_only_if_a_compaction_can_help() {
        for (used, living, limit, is_out_of_space, level) in [
            (80, 10, 100, false, Low),
            (81, 10, 100, false, High),
            (86, 10, 100, false, Critical),
            (95, 90, 100, false, Low),
            (96, 90, 100, false, High),
            (96, 94, 100, true, High),
            (100, 100, 100, true, Low),
            // The alarm has another cause.
            (50, 10, 100, true, Low),
            (50, 10, 0, true, Low),
        ] {
            let stats = Stats { logical_bytes: used << 20, living_bytes: living << 20, ..Stats::default() };
            assert_eq!(Level::of(&stats, limit << 20, is_out_of_space), level, "{used} {living} {limit}");
        }
    }
}

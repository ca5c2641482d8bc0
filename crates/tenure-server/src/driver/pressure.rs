//! Measures how close the store is to its size limit, and slows down writers that would fill it with history. At a high level, the leader
//! [deletes history](crate::space::early_compaction). At the critical level, writes also wait for that. The main loop measures in each of
//! its turns, because fast writers could fill the store between two periodic samples.
//!
//! The level only counts applied writes. So each member also limits the bytes of its writes that are in flight, to a *window*.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tenure_replica::effect::Failure;
use tenure_state::command::Write;
use tenure_state::{State, Stats, cost};
use tokio::sync::{Mutex, Notify, watch};
use tokio::time::timeout;

/// The space that stays free is a fifth of the limit, but at least this, for a few of the largest requests.
const RESERVE_BYTES_MIN: u64 = 6 << 20;
/// The window is this part of the free space, so that the windows of seven members fit.
const WINDOW_DIVISOR: u64 = 8;
/// Writes wait at most this long for a compaction. None may come, for example if the leader runs under the name `etcd`.
const HOLD_MAX: Duration = Duration::from_secs(1);
/// A write that has waited this long behind others is refused. The connections limit how many can wait.
const QUEUE_WAIT_MAX: Duration = Duration::from_secs(5);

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

#[derive(Debug)]
pub(crate) struct Pressure {
    /// 0 if there is no limit, or this member does not compact early.
    limit_bytes: AtomicU64,
    level: watch::Sender<Level>,
    window_bytes: AtomicU64,
    in_flight_bytes: AtomicU64,
    write_ended: Notify,
    /// Delayed writes wait for this lock in order. The receiver has seen the level at which the last wait for a compaction ended.
    queue: Mutex<watch::Receiver<Level>>,
}

/// A write in flight. It takes a part of the window until it is dropped.
pub(crate) struct Admitted<'a> {
    pressure: &'a Pressure,
    bytes: u64,
}

impl Default for Pressure {
    fn default() -> Pressure {
        let (level, seen) = watch::channel(Level::Low);
        Pressure {
            limit_bytes: AtomicU64::new(0),
            level,
            window_bytes: AtomicU64::new(u64::MAX),
            in_flight_bytes: AtomicU64::new(0),
            write_ended: Notify::new(),
            queue: Mutex::new(seen),
        }
    }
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
            self.set(&state.stats(), limit, state.is_out_of_space());
        }
    }

    fn set(&self, stats: &Stats, limit_bytes: u64, is_out_of_space: bool) {
        let free = limit_bytes.saturating_sub(stats.bytes_in_use());
        // A full store refuses writes at once.
        let window = if is_out_of_space { u64::MAX } else { free / WINDOW_DIVISOR };
        self.window_bytes.store(window, Ordering::Relaxed);
        let level = Level::of(stats, limit_bytes, is_out_of_space);
        self.level.send_if_modified(|known| std::mem::replace(known, level) != level);
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Level> {
        self.level.subscribe()
    }

    /// Delays a write that needs space while the level is critical or the window is full. Keep the result until the write has ended.
    pub(crate) async fn admit(&self, write: &Write) -> Result<Option<Admitted<'_>>, Failure> {
        match self.limit().map_or(0, |_| cost(write)) {
            0 => Ok(None),
            bytes => self.admit_bytes(bytes).await.map(Some),
        }
    }

    async fn admit_bytes(&self, bytes: u64) -> Result<Admitted<'_>, Failure> {
        let is_critical = *self.level.borrow() == Level::Critical;
        if !is_critical && let Some(admitted) = self.enter_window(bytes) {
            return Ok(admitted);
        }
        // Boxed, so that the future of every write stays small.
        Box::pin(timeout(QUEUE_WAIT_MAX, self.wait_in_queue(bytes)))
            .await
            .map_err(|_| Failure::TooManyRequests)
    }

    async fn wait_in_queue(&self, bytes: u64) -> Admitted<'_> {
        let mut level = self.queue.lock().await;
        loop {
            // After a wait in vain, no write waits again until the level has changed.
            if level.has_changed().unwrap_or(false) {
                let _ = timeout(HOLD_MAX, level.wait_for(|level| *level != Level::Critical)).await;
            }
            if let Some(admitted) = self.enter_window(bytes) {
                return admitted;
            }
            self.write_ended.notified().await;
        }
    }

    /// The last write may exceed the window, so that large writes are not at a disadvantage.
    fn enter_window(&self, bytes: u64) -> Option<Admitted<'_>> {
        let window = self.window_bytes.load(Ordering::Relaxed);
        let add = |in_flight| (in_flight <= window).then_some(in_flight + bytes);
        self.in_flight_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, add).ok()?;
        Some(Admitted { pressure: self, bytes })
    }
}

impl Drop for Admitted<'_> {
    fn drop(&mut self) {
        self.pressure.in_flight_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
        self.pressure.write_ended.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::Level::{Critical, High, Low};
    use super::*;

    /// Sets the use of a store of 100 MiB that has only history.
    fn fill(pressure: &Pressure, used_mib: u64) {
        pressure.set(&Stats { logical_bytes: used_mib << 20, ..Stats::default() }, 100 << 20, false);
    }

    #[tokio::test(start_paused = true)]
    async fn a_write_waits_for_room_in_the_window_and_is_refused_if_none_comes() {
        let pressure = Pressure::default();
        fill(&pressure, 20);
        let first = pressure.admit_bytes(11 << 20).await.expect("the window is empty");
        assert!(matches!(pressure.admit_bytes(1).await, Err(Failure::TooManyRequests)));
        let (second, ()) = tokio::join!(biased; pressure.admit_bytes(1), async { drop(first) });
        assert!(second.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn without_a_compaction_only_one_write_waits_for_it() {
        let pressure = Pressure::default();
        let waits = async || timeout(HOLD_MAX / 2, pressure.admit_bytes(1)).await.is_err();
        for _ in 0..2 {
            fill(&pressure, 90);
            let mut first = Box::pin(pressure.admit_bytes(1));
            assert!(timeout(HOLD_MAX / 2, &mut first).await.is_err());
            assert!(first.await.is_ok());
            assert!(!waits().await);
            fill(&pressure, 20);
        }
    }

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

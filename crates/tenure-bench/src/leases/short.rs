//! Holds a lease with the shortest TTL. If the machine stalls, no server can keep it, so stalls are measured too.

use std::{
    io,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use anyhow::Result;
use tenure_proto::limits;

use super::calls::Calls;
use crate::{
    clock,
    report::{Figures, ms},
    stats::Histogram,
};

const TTL: Duration = limits::TTL_MIN;
const INTERVAL: Duration = Duration::from_millis(30);

/// A lease that is lost during a longer stall does not count.
const STALL_MIN: Duration = Duration::from_millis(50);

/// How long a thread sleeps before it checks how late it wakes up.
const PROBE_INTERVAL: Duration = Duration::from_millis(2);

/// From when to when, as read from the clock.
type Span = Range<u64>;

/// Renews the lease at a constant rate. If it is lost, it is replaced by another one.
pub async fn hold(calls: &mut Calls, duration: Duration, figures: &mut Figures) -> Result<()> {
    let watcher = StallWatcher::start()?;
    let mut delays = Histogram::new();
    let mut losses: Vec<Span> = Vec::new();
    let mut renewed = clock::now_ns();
    let mut lease = calls.grant(1, TTL, 0).await?;
    let mut due = renewed + clock::nanos(INTERVAL);
    let end = renewed + clock::nanos(duration);
    while due < end {
        clock::sleep_until(due).await;
        let sent = clock::now_ns();
        let is_lost = calls.renew(lease.clone(), Duration::ZERO).await? > 0;
        let answered = clock::now_ns();
        // All renewals that a delay affects show it, not only the first one.
        delays.record(answered - due);
        if is_lost {
            losses.push(renewed..answered);
            renewed = answered;
            lease = calls.grant(1, TTL, 0).await?;
        } else {
            renewed = sent;
        }
        due += clock::nanos(INTERVAL);
    }
    calls.revoke(lease).await?;
    let stalls = watcher.stop();
    let in_stalls = losses.iter().filter(|loss| is_excused(loss, &stalls.long)).count();
    figures.set("short_lost", (losses.len() - in_stalls) as f64);
    figures.set("short_lost_in_stalls", in_stalls as f64);
    figures.set("stalls", stalls.long.len() as f64);
    figures.set("stall_max_ms", ms(stalls.max_ns));
    figures.set_latency(&delays);
    Ok(())
}

/// Whether the machine stalled between the last successful renewal and the one that did not find the lease.
fn is_excused(loss: &Span, stalls: &[Span]) -> bool {
    stalls.iter().any(|stall| stall.start < loss.end && loss.start < stall.end)
}

#[derive(Debug, Default)]
struct Stalls {
    /// The stalls of at least [`STALL_MIN`].
    long: Vec<Span>,
    max_ns: u64,
}

/// A thread on each core that only sleeps. If one wakes up late, its core has stalled.
struct StallWatcher {
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<Stalls>>,
}

impl StallWatcher {
    fn start() -> io::Result<StallWatcher> {
        let mut watcher = StallWatcher { stop: Arc::default(), threads: Vec::new() };
        // On a virtual machine, one core can stall while the others run.
        for core in 0..thread::available_parallelism()?.get() {
            let stop = Arc::clone(&watcher.stop);
            let thread = thread::Builder::new().name("stalls".to_owned());
            watcher.threads.push(thread.spawn(move || {
                crate::os::pin_to_core(core);
                watch(&stop)
            })?);
        }
        Ok(watcher)
    }

    fn stop(mut self) -> Stalls {
        self.stop.store(true, Ordering::Relaxed);
        let mut all = Stalls::default();
        for thread in self.threads.drain(..) {
            let stalls = thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            all.long.extend(stalls.long);
            all.max_ns = all.max_ns.max(stalls.max_ns);
        }
        all
    }
}

impl Drop for StallWatcher {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

fn watch(stop: &AtomicBool) -> Stalls {
    let mut stalls = Stalls::default();
    let mut before = clock::now_ns();
    loop {
        thread::sleep(PROBE_INTERVAL);
        let now = clock::now_ns();
        // The nap counts too, because the stall may have begun at its start.
        if now - before >= clock::nanos(STALL_MIN) {
            stalls.long.push(before..now);
        }
        stalls.max_ns = stalls.max_ns.max(now - before);
        before = now;
        if stop.load(Ordering::Relaxed) {
            return stalls;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_is_excused_by_a_stall_since_the_last_renewal() {
        let stalls = [100..160, 900..990];
        for excused in [50..110, 120..130, 150..300, 50..1000] {
            assert!(is_excused(&excused, &stalls), "{excused:?}");
        }
        for loss in [0..100, 160..300, 990..1000] {
            assert!(!is_excused(&loss, &stalls), "{loss:?}");
        }
        assert!(!is_excused(&(0..1000), &[]));
    }

    #[test]
    fn a_thread_that_sleeps_sees_how_long_it_slept() {
        let watcher = StallWatcher::start().unwrap();
        let stalls = watcher.stop();
        assert!(stalls.max_ns >= clock::nanos(PROBE_INTERVAL), "{stalls:?}");
        assert!(stalls.long.iter().all(|stall| stall.end - stall.start <= stalls.max_ns), "{stalls:?}");
    }
}

//! Measures how late the machine wakes a sleeping thread. A failed test prints the longest such stall, which shows whether a lack of CPU
//! time can explain a missed deadline.

use std::{
    cell::Cell,
    panic,
    sync::{Mutex, MutexGuard, Once},
    thread,
    time::{Duration, Instant},
};

const INTERVAL: Duration = Duration::from_millis(20);

/// The times at which the measuring thread woke up. They take 3 MB per hour.
static WAKE_UPS: Mutex<Vec<Instant>> = Mutex::new(Vec::new());

thread_local! {
    static TEST_START: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// If this thread panics, it prints the longest stall since this call.
pub fn report_on_panic() {
    static SETUP: Once = Once::new();
    SETUP.call_once(|| {
        thread::spawn(measure);
        let previous_hook = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            previous_hook(info);
            report();
        }));
    });
    TEST_START.set(Some(Instant::now()));
}

fn measure() {
    loop {
        thread::sleep(INTERVAL);
        wake_ups().push(Instant::now());
    }
}

fn report() {
    if let Some(start) = TEST_START.get() {
        let stall = longest_stall(&wake_ups(), start, Instant::now());
        eprintln!("the longest stall of the machine during this test: {} ms", stall.as_millis());
    }
}

/// Includes a stall that lasts until `end`, because the test may wake up before the measuring thread.
fn longest_stall(wake_ups: &[Instant], start: Instant, end: Instant) -> Duration {
    let first = wake_ups.partition_point(|time| *time < start);
    let times = [&[start], &wake_ups[first..], &[end]].concat();
    let longest_gap = times.windows(2).map(|pair| pair[1] - pair[0]).max();
    longest_gap.unwrap_or_default().saturating_sub(INTERVAL)
}

fn wake_ups() -> MutexGuard<'static, Vec<Instant>> {
    WAKE_UPS.lock().expect("no panic while it is locked")
}

#[test]
fn only_stalls_during_the_test_count() {
    let origin = Instant::now();
    let at = |intervals: u32| origin + intervals * INTERVAL;
    let wake_ups = [0, 50, 51, 55, 56].map(at);
    assert_eq!(longest_stall(&wake_ups, at(50), at(57)), 3 * INTERVAL);
    assert_eq!(longest_stall(&wake_ups, at(50), at(66)), 9 * INTERVAL);
}

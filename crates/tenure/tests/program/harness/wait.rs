//! Waits with deadlines, so that a test fails instead of hanging.

use std::{
    ops::ControlFlow,
    panic::resume_unwind,
    thread,
    time::{Duration, Instant},
};

use tenure_testenv::Checked;
use tokio::{runtime::Runtime, time::timeout};

/// The deadline of one wait. Only failing tests reach it, so it is long enough for a very busy machine.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// The deadline of all async code of a test. It covers the futures that have no deadline of their own.
const TEST_TIME_MAX: Duration = Duration::from_secs(600);

const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Checks a condition until it holds. `what` completes the sentence "timed out waiting until …".
#[track_caller]
pub fn wait_for<C: Checked>(what: &str, check: impl FnMut() -> C) -> C::Value {
    wait_within(WAIT_TIMEOUT, what, check)
}

/// Like [`wait_for`], for a condition that takes long even on an idle machine.
#[track_caller]
pub fn wait_within<C: Checked>(time_limit: Duration, what: &str, mut check: impl FnMut() -> C) -> C::Value {
    let start = Instant::now();
    let deadline = start + time_limit;
    loop {
        match next_step(what, deadline, Instant::now(), check()) {
            ControlFlow::Break(value) => return value,
            ControlFlow::Continue(pause) => thread::sleep(pause.max(backoff(start.elapsed()))),
        }
    }
}

/// A long wait checks less often, which prolongs it by at most 5%. Async waits do not, because tests use them to measure when leases end.
fn backoff(waited: Duration) -> Duration {
    (waited / 20).min(PAUSE_MAX)
}

/// Like [`wait_for`], but other tasks run meanwhile.
pub async fn eventually<C: Checked>(what: &str, check: impl AsyncFnMut() -> C) -> C::Value {
    eventually_within(WAIT_TIMEOUT, what, check).await
}

/// Like [`eventually`], for a condition that takes long even on an idle machine.
pub async fn eventually_within<C: Checked>(
    time_limit: Duration,
    what: &str,
    mut check: impl AsyncFnMut() -> C,
) -> C::Value {
    let deadline = Instant::now() + time_limit;
    loop {
        match next_step(what, deadline, Instant::now(), in_time(what, check()).await) {
            ControlFlow::Break(value) => return value,
            ControlFlow::Continue(pause) => tokio::time::sleep(pause).await,
        }
    }
}

/// Returns the value of a check, or the pause before the next one. Expensive checks run less often.
#[track_caller]
fn next_step<C: Checked>(
    what: &str,
    deadline: Instant,
    check_began: Instant,
    checked: C,
) -> ControlFlow<C::Value, Duration> {
    match checked.into_result() {
        Ok(value) => ControlFlow::Break(value),
        Err(seen) if check_began > deadline => panic!("timed out waiting until {what}\n{seen}"),
        Err(_) => ControlFlow::Continue((2 * check_began.elapsed()).clamp(PAUSE_MIN, PAUSE_MAX)),
    }
}

/// Awaits a future with a deadline.
pub async fn in_time<F: Future>(what: &str, future: F) -> F::Output {
    timeout(WAIT_TIMEOUT, future).await.unwrap_or_else(|_| panic!("timed out waiting until {what}"))
}

/// Runs a future on this thread. Its tasks and connections end with it.
#[track_caller]
pub fn block_on<F: Future>(future: F) -> F::Output {
    runtime().block_on(async { timeout(TEST_TIME_MAX, future).await }).expect("the test ends in time")
}

/// Like [`block_on`], but on another thread, so that async code can call it too.
pub(super) fn block_aside<T: Send>(work: impl AsyncFnOnce() -> T + Send) -> T {
    let joined = thread::scope(|scope| scope.spawn(|| block_on(work())).join());
    joined.unwrap_or_else(|panic| resume_unwind(panic))
}

pub fn runtime() -> Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime")
}

#[test]
#[should_panic(expected = "timed out waiting until it rains\nthe sun shines")]
fn a_wait_that_times_out_says_what_it_saw_last() {
    block_on(eventually_within(Duration::ZERO, "it rains", async || Err::<(), _>("the sun shines")));
}

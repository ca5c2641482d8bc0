//! Waits for conditions on simulated time. A limit is exact here, so a test can state how long something may take.

use std::panic::Location;
use std::time::Duration;

pub use tenure_testenv::Checked;
use tokio::time::{Instant, sleep, timeout};

/// The limit of a wait that states none.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// Checks a condition until it holds, for up to a minute. `what` completes the sentence "timed out waiting until …".
#[track_caller]
pub fn eventually<C: Checked>(what: &str, check: impl AsyncFnMut() -> C) -> impl Future<Output = C::Value> {
    eventually_within(TIMEOUT, what, check)
}

/// Like [`eventually`], with another limit.
#[track_caller]
pub fn eventually_within<C: Checked>(
    limit: Duration,
    what: &str,
    mut check: impl AsyncFnMut() -> C,
) -> impl Future<Output = C::Value> {
    let caller = Location::caller();
    async move {
        let started = Instant::now();
        let mut seen = String::new();
        let poll = async {
            loop {
                match check().await.into_result() {
                    Ok(value) => return value,
                    Err(error) => seen = error,
                }
                sleep((started.elapsed() / 8).clamp(PAUSE_MIN, PAUSE_MAX)).await;
            }
        };
        let value = timeout(limit, poll).await;
        value.unwrap_or_else(|_| panic!("{caller}: timed out after {limit:?} waiting until {what}\n{seen}"))
    }
}

/// Awaits a future for up to a minute.
#[track_caller]
pub fn in_time<F: Future>(what: &str, future: F) -> impl Future<Output = F::Output> {
    let caller = Location::caller();
    async move {
        timeout(TIMEOUT, future).await.unwrap_or_else(|_| panic!("{caller}: timed out waiting until {what}"))
    }
}

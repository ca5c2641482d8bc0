//! Waits for conditions on simulated time. A limit is exact here, so a test can state how long something may take.

use std::fmt::Display;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

/// The limit of a wait that states none.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// The result of checking a condition. `true`, `Some` and `Ok` end the wait. A timeout prints the last `Err`.
pub trait Checked {
    type Value;

    fn into_result(self) -> Result<Self::Value, String>;
}

impl Checked for bool {
    type Value = ();

    fn into_result(self) -> Result<(), String> {
        self.then_some(()).into_result()
    }
}

impl<T> Checked for Option<T> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.ok_or_else(String::new)
    }
}

impl<T, E: Display> Checked for Result<T, E> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.map_err(|error| error.to_string())
    }
}

/// Checks a condition until it holds, for up to a minute. `what` completes the sentence "timed out waiting until …".
pub async fn eventually<C: Checked>(what: &str, check: impl AsyncFnMut() -> C) -> C::Value {
    eventually_within(TIMEOUT, what, check).await
}

/// Like [`eventually`], with another limit.
pub async fn eventually_within<C: Checked>(
    limit: Duration,
    what: &str,
    mut check: impl AsyncFnMut() -> C,
) -> C::Value {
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
    value.unwrap_or_else(|_| panic!("timed out after {limit:?} waiting until {what}\n{seen}"))
}

/// Awaits a future for up to a minute.
pub async fn in_time<F: Future>(what: &str, future: F) -> F::Output {
    timeout(TIMEOUT, future).await.unwrap_or_else(|_| panic!("timed out waiting until {what}"))
}

//! Logs when the process was paused: by a signal, a debugger, or because the machine was suspended.

use std::{convert::Infallible, time::Duration};

use crate::os::uptime;

const INTERVAL: Duration = Duration::from_millis(250);
/// Shorter pauses are common on busy machines and cause no election.
const PAUSE_MIN: Duration = Duration::from_secs(1);

pub async fn log() -> Infallible {
    loop {
        let slept_from = uptime();
        tokio::time::sleep(INTERVAL).await;
        if let Some(pause) = pause(uptime().saturating_sub(slept_from)) {
            tracing::warn!(
                ?pause,
                "this process was paused: it was stopped, got no CPU time, or the machine was suspended. If this member was the \
                 leader, leases did not age during the pause"
            );
        }
    }
}

/// The time by which a sleep exceeded [`INTERVAL`], if it is long enough to count as a pause.
fn pause(slept: Duration) -> Option<Duration> {
    let pause = Duration::from_millis(slept.saturating_sub(INTERVAL).as_millis() as u64);
    (pause >= PAUSE_MIN).then_some(pause)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sleep_that_took_far_longer_is_a_pause() {
        let ms = Duration::from_millis;
        assert_eq!(pause(ms(10)), None);
        assert_eq!(pause(ms(1249)), None, "a busy machine");
        assert_eq!(pause(ms(60_250)), Some(ms(60_000)));
    }
}

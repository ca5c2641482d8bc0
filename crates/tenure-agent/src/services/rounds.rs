//! Schedules the *rounds* in which `reconcile.rs` reads and repairs the key of a service instance: after each change, and with
//! exponential backoff after errors.

use std::time::Duration;

use tenure_client::RetryPause;
use tokio::{sync::Semaphore, time::timeout};

const RETRY_PAUSE: RetryPause = RetryPause::new(Duration::from_millis(100), Duration::from_secs(2));

/// When the next round is due, unless the health changes or the lease is lost before.
#[derive(Debug, Clone, Copy)]
pub(super) enum Next {
    /// When the key no longer has this revision.
    OnChange(i64),
    AfterPause,
    Never,
}

/// The I/O of a registration. Tests replace it.
pub(super) trait Rounds {
    async fn round(&mut self) -> Next;

    /// Waits until the health changes, the lease is lost, or the key no longer has this revision, if one is given.
    async fn changed(&mut self, revision: Option<i64>);
}

/// Returns after the last round. Each round holds a permit while it runs.
pub(super) async fn repeat(rounds: &mut impl Rounds, permits: &Semaphore) {
    let mut pause = RETRY_PAUSE;
    loop {
        let permit = permits.acquire().await.expect("it is never closed");
        // The box keeps the task small between two rounds.
        let next = Box::pin(rounds.round()).await;
        drop(permit);
        match next {
            Next::OnChange(revision) => {
                pause.reset();
                rounds.changed(Some(revision)).await;
            }
            Next::AfterPause => {
                // Without the box, each task would reserve room for this timer all the time.
                let _ = Box::pin(timeout(pause.take(), rounds.changed(None))).await;
            }
            Next::Never => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::time::sleep;

    use super::{Next::*, *};
    use tenure_testenv::timeline::Timeline;

    /// Rounds that take `round_ms` and have these results. Something changes at each of `changes_ms`.
    struct Script<'a> {
        results: &'a [Next],
        round_ms: u64,
        changes_ms: &'a [u64],
        starts: Timeline,
    }

    impl Rounds for Script<'_> {
        async fn round(&mut self) -> Next {
            let next = self.results[self.starts.mark()];
            sleep(Duration::from_millis(self.round_ms)).await;
            next
        }

        async fn changed(&mut self, _: Option<i64>) {
            match self.changes_ms.iter().find(|at| **at > self.starts.now_ms()) {
                Some(at) => self.starts.advance_to(*at).await,
                None => pending().await,
            }
        }
    }

    async fn starts_ms(results: &[Next], round_ms: u64, changes_ms: &[u64], permits: &Semaphore) -> Vec<u64> {
        let mut script = Script { results, round_ms, changes_ms, starts: Timeline::new() };
        repeat(&mut script, permits).await;
        script.starts.marks_ms()
    }

    #[tokio::test(start_paused = true)]
    async fn retries_slow_down_until_a_round_succeeds() {
        let results = [&[AfterPause; 7][..], &[OnChange(5), AfterPause, Never]].concat();
        let starts = starts_ms(&results, 0, &[60_000], &Semaphore::new(1)).await;
        for (at, pause_ms) in [100, 200, 400, 800, 1600, 2000, 2000].into_iter().enumerate() {
            assert!((pause_ms / 2..=pause_ms).contains(&(starts[at + 1] - starts[at])), "{starts:?}");
        }
        assert!(matches!(starts[8..], [60_000, 60_050..=60_100]), "{starts:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_change_does_not_wait_for_the_end_of_a_pause() {
        let starts =
            starts_ms(&[AfterPause, AfterPause, AfterPause, Never], 0, &[120], &Semaphore::new(1)).await;
        assert!(matches!(starts[..], [0, 50..=100, 120, 320..=520]), "{starts:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn instances_take_turns_but_hold_no_permit_while_they_wait() {
        let permits = Semaphore::new(1);
        let (first, second) = tokio::join!(
            biased;
            starts_ms(&[OnChange(5), Never], 30, &[1000], &permits),
            starts_ms(&[Never], 30, &[], &permits),
        );
        assert_eq!((first, second), (vec![0, 1000], vec![30]));
    }
}

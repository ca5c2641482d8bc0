//! The pause between retries: exponential backoff with jitter. Many clients fail at the same moment, and must not come back together.

use std::time::Duration;

use tokio::time;

/// A pause that doubles with each use, up to a maximum. Each is shortened by a random part of up to a half.
#[derive(Debug, Clone)]
pub struct RetryPause {
    min: Duration,
    max: Duration,
    next: Duration,
}

impl RetryPause {
    /// The first pause takes at most `min`, and later ones at most `max`.
    pub const fn new(min: Duration, max: Duration) -> RetryPause {
        RetryPause { min, max, next: min }
    }

    /// The length of the next pause.
    pub fn take(&mut self) -> Duration {
        let pause = self.next;
        self.next = self.max.min(2 * pause);
        pause.mul_f64(rand::random_range(0.5..=1.0))
    }

    /// Sleeps for the next pause.
    pub async fn wait(&mut self) {
        time::sleep(self.take()).await;
    }

    /// Call it after a success.
    pub fn reset(&mut self) {
        self.next = self.min;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const PAUSE: RetryPause = RetryPause::new(Duration::from_millis(100), Duration::from_millis(300));

    #[test]
    fn pauses_double_up_to_the_maximum_until_a_reset() {
        let mut pause = PAUSE;
        for ms in [100, 200, 300, 300] {
            assert!((ms / 2..=ms).contains(&pause.take().as_millis()));
        }
        pause.reset();
        assert!(pause.take().as_millis() <= 100);
    }

    #[test]
    fn clients_get_different_pauses() {
        let first_pauses = BTreeSet::from_iter([PAUSE; 10].map(|mut pause| pause.take()));
        assert!(first_pauses.len() > 1);
    }
}

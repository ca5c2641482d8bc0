//! Spreads the reconnects of expensive streams over a time that grows with their number. If thousands of agents resumed all their watches at
//! once, the members would have no time for renewals.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::Notify,
    time::{self, Instant},
};

/// For each stream of the failed member. A member needs about half of this time to resume the watches of an agent.
const TIME_PER_STREAM: Duration = Duration::from_millis(8);

/// The streams of a smaller cluster reconnect at once.
const STREAMS_FREE: u32 = 32;

const FAILOVER_TIME_MAX: Duration = Duration::from_secs(6);

/// If no member is reachable, the streams of all members come back together.
const OUTAGE_FACTOR: u32 = 3;
const OUTAGE_TIME_MAX: Duration = Duration::from_secs(12);

#[derive(Debug, Default)]
pub(super) struct Stagger {
    /// From the last heartbeat.
    pub(super) stream_count: u32,
    resume_at: Option<Instant>,
    hurry: Arc<Notify>,
}

impl Stagger {
    pub(super) fn note_broken_stream(&mut self) {
        self.resume_within(self.time_needed().min(FAILOVER_TIME_MAX));
    }

    pub(super) fn note_outage(&mut self) {
        self.resume_within((self.time_needed() * OUTAGE_FACTOR).min(OUTAGE_TIME_MAX));
    }

    fn time_needed(&self) -> Duration {
        TIME_PER_STREAM * self.stream_count.saturating_sub(STREAMS_FREE)
    }

    fn resume_within(&mut self, time: Duration) {
        self.resume_at = (!time.is_zero()).then(|| Instant::now() + time.mul_f64(rand::random()));
    }

    /// Ends the pause, because a caller waits for the stream.
    pub(super) fn hurry(&mut self) {
        self.resume_at = None;
        self.hurry.notify_waiters();
    }

    /// Returns when the stream may reconnect.
    pub(super) fn pause(&self) -> impl Future<Output = ()> + use<> {
        let hurried = Arc::clone(&self.hurry).notified_owned();
        let resume_at = self.resume_at;
        async move {
            if let Some(at) = resume_at {
                let _ = time::timeout_at(at, hurried).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn longest_pause(stream_count: u32, note: fn(&mut Stagger)) -> Duration {
        let mut longest = Duration::ZERO;
        for _ in 0..1000 {
            let mut stagger = Stagger { stream_count, ..Stagger::default() };
            let began = Instant::now();
            note(&mut stagger);
            stagger.pause().await;
            longest = longest.max(began.elapsed());
        }
        longest
    }

    #[tokio::test(start_paused = true)]
    async fn the_pauses_grow_with_the_fleet_up_to_a_limit() {
        for (stream_count, failover_s, outage_s) in [(32, 0.0, 0.0), (282, 2.0, 6.0), (u32::MAX, 6.0, 12.0)] {
            let failover = longest_pause(stream_count, Stagger::note_broken_stream).await;
            let outage = longest_pause(stream_count, Stagger::note_outage).await;
            assert!((0.9 * failover_s..=failover_s).contains(&failover.as_secs_f64()), "{failover:?}");
            assert!((0.9 * outage_s..=outage_s).contains(&outage.as_secs_f64()), "{outage:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_waiting_caller_ends_the_pause() {
        let began = Instant::now();
        let mut stagger = Stagger { resume_at: Some(began + OUTAGE_TIME_MAX), ..Stagger::default() };
        let pause = stagger.pause();
        stagger.hurry();
        pause.await;
        stagger.pause().await;
        assert_eq!(began.elapsed(), Duration::ZERO);
    }
}

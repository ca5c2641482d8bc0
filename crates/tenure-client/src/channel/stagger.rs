//! Spreads the reconnects of the agents' streams over a time that grows with their number. If thousands of agents resumed all their watches at
//! once, the members would have no time for renewals.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::Notify,
    time::{self, Instant},
};

use super::Client;
use crate::error::ClientError;

/// For each stream of the failed member. Resuming the watches of an agent takes about this much CPU time, on both sides together.
const TIME_PER_STREAM: Duration = Duration::from_millis(8);

/// The streams of a smaller cluster reconnect at once.
const STREAMS_FREE: u32 = 32;

const FAILOVER_TIME_MAX: Duration = Duration::from_secs(6);

/// After a restart of all members, all their streams come back together.
const RESTART_FACTOR: u32 = 4;
const RESTART_TIME_MAX: Duration = Duration::from_secs(20);

#[derive(Debug, Default)]
pub(super) struct Stagger {
    /// `None` if the stream need not wait.
    plan: Option<Plan>,
    hurry: Arc<Notify>,
}

#[derive(Debug, Clone, Copy)]
struct Plan {
    broken_at: Instant,
    resume_at: Instant,
    failover_pause: Duration,
    restart_pause: Duration,
}

fn time_for(stream_count: u32) -> Duration {
    TIME_PER_STREAM * stream_count.saturating_sub(STREAMS_FREE)
}

impl Client {
    /// How long an agent may wait after a failure of its member, before it resumes its streams. It is zero for other clients.
    pub(super) fn stagger_time(&self) -> Duration {
        let heartbeat = self.recent_heartbeat().filter(|_| self.shared.timeout_backoff.is_on());
        heartbeat.map_or(Duration::ZERO, |heartbeat| time_for(heartbeat.stream_count).min(FAILOVER_TIME_MAX))
    }

    /// Whether this is an agent, and one of so many that they stagger their reconnects.
    pub(crate) fn is_in_large_fleet(&self) -> bool {
        !self.stagger_time().is_zero()
    }

    /// A random part of [`Client::stagger_time`]. An agent adds it to its pauses during an outage, so that retries do not grow with the fleet.
    #[doc(hidden)]
    pub fn fleet_pause(&self) -> Duration {
        self.stagger_time().mul_f64(rand::random())
    }

    /// In a large fleet, waits until a stream has resumed. An agent calls it before work that would end the pause of its streams.
    #[doc(hidden)]
    pub async fn wait_for_stagger(&self) {
        let wait_max = (self.stagger_time() * RESTART_FACTOR).min(RESTART_TIME_MAX);
        if !wait_max.is_zero() {
            let _ = time::timeout(wait_max, self.until_heartbeat()).await;
        }
    }
}

impl Stagger {
    /// The member had this many streams.
    pub(super) fn note_broken_stream(&mut self, stream_count: u32) {
        let needed = time_for(stream_count);
        self.plan = (!needed.is_zero()).then(|| {
            let (broken_at, share) = (Instant::now(), rand::random());
            let failover_pause = needed.min(FAILOVER_TIME_MAX).mul_f64(share);
            Plan {
                broken_at,
                resume_at: broken_at + failover_pause,
                failover_pause,
                restart_pause: (needed * RESTART_FACTOR).min(RESTART_TIME_MAX).mul_f64(share),
            }
        });
    }

    /// No member is reachable. The next attempt waits again, so that the agents stay apart.
    pub(super) fn note_outage(&mut self) {
        if let Some(plan) = &mut self.plan {
            plan.resume_at = Instant::now() + plan.failover_pause;
        }
    }

    /// Ends the pause, because a caller waits for the stream.
    pub(super) fn hurry(&mut self) {
        self.plan = None;
        self.hurry.notify_waiters();
    }

    /// Returns when the stream may reconnect. `uptime` asks the next member. If that has restarted too, the pause is longer,
    /// and the result is true.
    pub(super) fn pause<F>(&self, uptime: F) -> impl Future<Output = Result<bool, ClientError>> + use<F>
    where
        F: Future<Output = Result<Option<Duration>, ClientError>>,
    {
        let hurried = Arc::clone(&self.hurry).notified_owned();
        let plan = self.plan;
        async move {
            let Some(Plan { broken_at, resume_at, restart_pause, .. }) = plan else { return Ok(false) };
            let wait = async {
                time::sleep_until(resume_at).await;
                let uptime = uptime.await?.filter(|uptime| *uptime < broken_at.elapsed());
                if let Some(uptime) = uptime {
                    time::sleep(restart_pause.saturating_sub(uptime)).await;
                }
                Ok(uptime.is_some())
            };
            tokio::select! {
                biased;
                () = hurried => Ok(false),
                waited = wait => waited,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Clone, Copy, PartialEq)]
    enum Fault {
        Failover,
        Restart,
        Outage,
    }

    async fn longest_pause_s(stream_count: u32, fault: Fault) -> f64 {
        let mut longest = Duration::ZERO;
        for _ in 0..1000 {
            let (mut stagger, began) = (Stagger::default(), Instant::now());
            stagger.note_broken_stream(stream_count);
            if fault == Fault::Outage {
                stagger.note_outage();
            }
            let uptime = async {
                Ok(Some(if fault == Fault::Restart { began.elapsed().mul_f64(0.999) } else { Duration::MAX }))
            };
            stagger.pause(uptime).await.unwrap();
            longest = longest.max(began.elapsed());
        }
        longest.as_secs_f64().round()
    }

    #[tokio::test(start_paused = true)]
    async fn the_pauses_grow_with_the_fleet_up_to_a_limit() {
        for (stream_count, failover_s, restart_s) in [(32, 0.0, 0.0), (282, 2.0, 8.0), (u32::MAX, 6.0, 20.0)]
        {
            assert_eq!(longest_pause_s(stream_count, Fault::Failover).await, failover_s);
            assert_eq!(longest_pause_s(stream_count, Fault::Restart).await, restart_s);
            assert_eq!(longest_pause_s(stream_count, Fault::Outage).await, failover_s);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_waiting_caller_ends_the_pause() {
        let (mut stagger, began) = (Stagger::default(), Instant::now());
        stagger.note_broken_stream(u32::MAX);
        let pause = stagger.pause(async { Ok(None) });
        stagger.hurry();
        pause.await.unwrap();
        stagger.pause(async { Ok(None) }).await.unwrap();
        assert_eq!(began.elapsed(), Duration::ZERO);
    }
}

//! The limit on the request rate of each client: a token bucket that holds the requests of one second.

use std::num::NonZeroU32;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;

const SECOND_NS: u64 = 1_000_000_000;

pub(super) struct Rate {
    started: Instant,
    /// How long the bucket takes to regain one request.
    interval_ns: u64,
}

/// When the bucket of a client is full again, in nanoseconds since the start.
#[derive(Debug, Default)]
pub(super) struct Bucket(AtomicU64);

impl Rate {
    /// `None` for 0, which means no limit.
    pub(super) fn new(per_second: u32) -> Option<Rate> {
        let interval_ns = SECOND_NS / u64::from(NonZeroU32::new(per_second)?.get());
        Some(Rate { started: Instant::now(), interval_ns })
    }

    pub(super) fn admits(&self, bucket: &Bucket) -> bool {
        self.admits_at(bucket, self.now_ns())
    }

    /// Whether earlier requests still count.
    pub(super) fn remembers(&self, bucket: &Bucket) -> bool {
        bucket.0.load(Relaxed) > self.now_ns()
    }

    fn admits_at(&self, bucket: &Bucket, now_ns: u64) -> bool {
        let take = |full_at: u64| {
            Some(full_at.max(now_ns) + self.interval_ns).filter(|next| *next <= now_ns + SECOND_NS)
        };
        bucket.0.try_update(Relaxed, Relaxed, take).is_ok()
    }

    fn now_ns(&self) -> u64 {
        self.started.elapsed().as_nanos() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_gets_a_burst_of_one_second_and_refusals_cost_nothing() {
        for per_second in [1, 100] {
            let rate = Rate::new(per_second).unwrap();
            let bucket = Bucket::default();
            let admitted =
                |ms: u64| (0..1000).filter(|_| rate.admits_at(&bucket, ms * 1_000_000)).count() as u32;
            assert_eq!(admitted(0), per_second);
            assert_eq!((1..=3000).map(admitted).sum::<u32>(), 3 * per_second);
            assert_eq!(admitted(60_000), per_second);
        }
    }
}

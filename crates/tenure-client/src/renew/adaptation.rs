//! Adaptive TTLs. While renewals are fast, the TTL shrinks, so that the lease expires soon after a crash. While they are slow, it grows, so
//! that the holder keeps the lease.

use std::{ops::RangeInclusive, time::Duration};

use crate::{channel::renewal_stream::server_delay_max, clock::Moment};

/// An adapted TTL is this many times as long as the slowest recent renewal took. So an attempt to renew may take twice as long as that.
const DELAYS_PER_TTL: u32 = 6;

pub(super) struct Adaptation {
    limits: RangeInclusive<Duration>,
    /// When the current renewal was first tried.
    since: Option<Moment>,
    /// How long the slowest recent renewal took, with all attempts. It is forgotten bit by bit.
    slowest: Duration,
}

impl Adaptation {
    pub(super) fn new(limits: RangeInclusive<Duration>, ttl: Duration) -> Adaptation {
        Adaptation { limits, since: None, slowest: ttl / DELAYS_PER_TTL }
    }

    /// A renewal is sent, or sent again.
    pub(super) fn attempt(&mut self) {
        self.since.get_or_insert_with(Moment::now);
    }

    /// The TTL after a renewal was answered.
    pub(super) fn next_ttl(&mut self, ttl: Duration, now: Moment) -> Duration {
        let took = self.since.take().map_or(Duration::ZERO, |since| since.until(now));
        self.slowest = took.max(self.slowest - self.slowest / 8);
        let wanted = (self.slowest * DELAYS_PER_TTL).min(*self.limits.end()).max(*self.limits.start());
        // A small change is not worth a log entry. The server's own delay is no reason to raise the TTL.
        let close = ttl - ttl / 4..=ttl + ttl / 4 + server_delay_max(ttl) * DELAYS_PER_TTL;
        let is_close = close.contains(&wanted) && self.limits.contains(&ttl);
        if is_close { ttl } else { wanted }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_adapted_ttl_grows_at_once_and_shrinks_bit_by_bit_within_its_limits() {
        let ms = Duration::from_millis;
        let mut adaptation = Adaptation::new(ms(200)..=ms(5000), ms(1000));
        let mut ttl = ms(1000);
        let mut after = |took: u64| {
            let now = Moment::now();
            adaptation.since = Some(now);
            let before = ttl;
            ttl = adaptation.next_ttl(before, now.plus(ms(took)));
            (before, ttl)
        };
        assert_eq!(after(500).1, ms(3000));
        assert_eq!(after(499).1, ms(3000), "a small change is not worth it");
        assert_eq!(after(9000).1, ms(5000));
        let mut changes = 0;
        for _ in 0..60 {
            let (before, now) = after(1);
            assert!(now == before || now < before && now >= before / 2, "{before:?} {now:?}");
            changes += usize::from(now != before);
        }
        assert!(after(1).1 <= ms(250), "it is as low as is worth a change");
        assert!(changes < 20, "{changes}");
    }

    #[test]
    fn the_delay_of_the_server_does_not_raise_an_adapted_ttl() {
        let ms = Duration::from_millis;
        let settled = |is_delayed: bool| {
            let mut ttl = ms(3000);
            let mut adaptation = Adaptation::new(ms(100)..=ms(60_000), ttl);
            for _ in 0..100 {
                let now = Moment::now();
                adaptation.since = Some(now);
                let delay = if is_delayed { server_delay_max(ttl) } else { Duration::ZERO };
                ttl = adaptation.next_ttl(ttl, now.plus(ms(600) + delay));
            }
            ttl
        };
        assert_eq!([settled(true), settled(false)], [ms(3000); 2]);
    }

    #[test]
    fn an_adapted_ttl_does_not_stay_outside_its_limits() {
        let second = Duration::from_secs(1);
        let now = Moment::now();
        let mut adaptation = Adaptation::new(second..=9 * second, 10 * second);
        assert!(adaptation.next_ttl(10 * second, now) <= 9 * second);
    }
}

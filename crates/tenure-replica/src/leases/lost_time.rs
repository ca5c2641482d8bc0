//! Records how long this leader's lease clock stood still, during pauses and stalls. Leases expire later by that time, so the metric for
//! late expiry includes it.

use std::collections::VecDeque;

use tenure_state::ids::Nanos;

/// Older losses are forgotten. Each takes at least a quarter of a second, so these cover more than 15 minutes.
const LOSSES_MAX: usize = 4096;

#[derive(Debug, Default)]
pub(crate) struct LostTime {
    total: Nanos,
    /// The lease clock at each loss, and the total before it. In ascending order.
    losses: VecDeque<(Nanos, Nanos)>,
}

impl LostTime {
    /// The lease clock stood still at `clock` for this long.
    pub(crate) fn add(&mut self, clock: Nanos, lost: Nanos) {
        if lost.is_zero() {
            return;
        }
        if self.losses.back().is_none_or(|(last, _)| *last < clock) {
            if self.losses.len() == LOSSES_MAX {
                self.losses.pop_front();
            }
            self.losses.push_back((clock, self.total));
        }
        self.total = self.total + lost;
    }

    pub(crate) fn total(&self) -> Nanos {
        self.total
    }

    /// How much was lost after the lease clock showed `clock`.
    pub(crate) fn since(&self, clock: Nanos) -> Nanos {
        let first = self.losses.partition_point(|(at, _)| *at <= clock);
        self.losses.get(first).map_or(Nanos::ZERO, |(_, before)| self.total - *before)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_later_losses_count() {
        let mut lost = LostTime::default();
        for (clock, loss) in [(10, 1), (10, 2), (15, 0), (20, 4)] {
            lost.add(Nanos(clock), Nanos(loss));
        }
        assert_eq!([9, 10, 19, 20].map(|clock| lost.since(Nanos(clock)).0), [7, 4, 4, 0]);
        assert_eq!(lost.total(), Nanos(7));
    }
}

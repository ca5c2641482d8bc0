//! Runs in which two kinds of faults strike together. The seed selects the pair, so consecutive seeds cover all pairs.

use super::faults::{self, Fault};
use super::*;

/// The first faults strike when the cluster works and the clients have leases.
pub(super) const FIRST_AT: u64 = 3 * SEC;

/// Two kinds of faults, and where they strike.
#[derive(Clone, Copy, Debug)]
pub struct Pair {
    pub faults: [Fault; 2],
    /// On a single member, instead of a cluster.
    pub is_alone: bool,
}

impl Pair {
    /// Each pair that a single member can have, then each pair in a cluster.
    pub fn all() -> Vec<Pair> {
        let mut pairs = Vec::new();
        for is_alone in [true, false] {
            let mut kinds = faults::all(!is_alone);
            // A member loses its disk only while all others run, so this fault must come first.
            kinds.sort_by_key(|fault| *fault != Fault::LoseDisk);
            for (at, first) in kinds.iter().enumerate() {
                pairs.extend(
                    kinds[at + 1..].iter().map(|second| Pair { faults: [*first, *second], is_alone }),
                );
            }
        }
        pairs
    }

    pub fn of(seed: u64) -> Pair {
        let pairs = Pair::all();
        pairs[(seed.wrapping_sub(1) % pairs.len() as u64) as usize]
    }

    pub fn has(self, fault: Fault) -> bool {
        self.faults.contains(&fault)
    }
}

impl World {
    /// The second fault begins in the first half of the first one, usually on the same member. The next time, they change places.
    pub(super) fn strike_pair(&mut self, [first, second]: [Fault; 2]) {
        let h = self.h;
        let Some((victim, until)) = self.strike(first, None) else { return };
        let at = h + self.rng.below(((until - h) / 2).min(SEC));
        let victim = self.rng.chance(700).then_some(victim);
        self.push(at, Event::Strike(second, victim));
        let next = until.min(h + 5 * SEC) + self.rng.between(500 * MS, 3 * SEC);
        self.push(next, Event::Pair([second, first]));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Setup, Workload};

    /// The runs have one slow client here, and end when the first faults have struck.
    #[test]
    fn consecutive_seeds_make_each_pair_of_faults_overlap() {
        let mut seen = BTreeSet::new();
        // `.ci/run` and `scripts/sim.sh` run these seeds. If there are more pairs, raise the number there too.
        for seed in 1..=403 {
            let Setup { mut world, .. } = Setup::new(Workload::Pairs, seed, None);
            world.add_client(Role::Kv(workload::Kv::new(SEC)), Clock::new(0, 0), None);
            let is_cluster = world.members.len() > 1;
            world.end_at = FIRST_AT + SEC;
            world.run_events();
            if let [(first, _, until), (second, from, _), ..] = world.struck[..]
                && from <= until
            {
                seen.extend([
                    (is_cluster, first as u8, second as u8),
                    (is_cluster, second as u8, first as u8),
                ]);
            }
        }
        assert_eq!(faults::all(true).len(), Fault::CpuLimit as usize + 1, "a kind of fault is in no list");
        for is_cluster in [false, true] {
            for first in faults::all(is_cluster) {
                for second in faults::all(is_cluster).into_iter().filter(|second| *second != first) {
                    let pair = (is_cluster, first as u8, second as u8);
                    assert!(seen.contains(&pair), "{first:?} and {second:?}, in a cluster: {is_cluster}");
                }
            }
        }
    }
}

//! Shares slots evenly among workers, and moves as few as possible. Workers and slots are only positions in lists here.

use std::{cmp::Reverse, collections::BinaryHeap};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Slot {
    /// The worker that holds the slot, or for which it is reserved.
    pub(crate) owner: Option<usize>,
    /// Nobody has a claim on it.
    pub(crate) is_free: bool,
}

/// Takes slots from the workers that own more than their share, and gives the free ones to those that own fewer. A slot that is not free
/// gets no new owner yet, so that no worker waits for a stuck slot while others are free.
///
/// `capacities` has the most slots that each worker accepts. Ties go to the earlier worker.
pub(crate) fn balance(slots: &mut [Slot], capacities: &[usize]) {
    let mut loads = vec![0; capacities.len()];
    for owner in slots.iter().filter_map(|slot| slot.owner) {
        loads[owner] += 1;
    }
    let shares = shares(slots.len(), capacities, &loads);
    for slot in slots.iter_mut().rev() {
        if let Some(owner) = slot.owner.take_if(|owner| loads[*owner] > shares[*owner]) {
            loads[owner] -= 1;
        }
    }
    let has_room = |(load, worker): &(usize, usize)| *load < shares[*worker];
    let mut least_loaded: BinaryHeap<_> = loads.into_iter().zip(0..).filter(has_room).map(Reverse).collect();
    for slot in slots.iter_mut().filter(|slot| slot.is_free && slot.owner.is_none()) {
        let Some(Reverse((load, worker))) = least_loaded.pop() else { break };
        slot.owner = Some(worker);
        least_loaded.extend(Some((load + 1, worker)).filter(has_room).map(Reverse));
    }
}

/// All workers get the same share, up to their capacities. The slots that are left over stay with those that own the most.
fn shares(slot_count: usize, capacities: &[usize], loads: &[usize]) -> Vec<usize> {
    let mut smallest_first = capacities.to_vec();
    smallest_first.sort_unstable();
    let mut left = slot_count;
    for (capacity, worker_count) in smallest_first.into_iter().zip((1..=capacities.len()).rev()) {
        let level = left / worker_count;
        if capacity <= level {
            left -= capacity;
            continue;
        }
        let mut shares: Vec<_> = capacities.iter().map(|capacity| level.min(*capacity)).collect();
        let mut larger: Vec<_> = (0..capacities.len()).filter(|worker| capacities[*worker] > level).collect();
        larger.sort_by_key(|worker| Reverse(loads[*worker]));
        for worker in larger.into_iter().take(left % worker_count) {
            shares[worker] += 1;
        }
        return shares;
    }
    capacities.to_vec()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The capacities, and the owner of each slot.
    fn pools(
        slot_count_max: usize,
        worker_count_max: usize,
    ) -> impl Strategy<Value = (Vec<usize>, Vec<Option<usize>>)> {
        let capacity = prop_oneof![3 => Just(usize::MAX), 1 => 0..4_usize];
        prop::collection::vec(capacity, 1..=worker_count_max).prop_flat_map(move |capacities| {
            let owners = prop::collection::vec(prop::option::of(0..capacities.len()), 0..=slot_count_max);
            (Just(capacities), owners)
        })
    }

    /// Balances until nothing changes. Between two rounds, one of the slots that were taken away becomes free.
    fn settle(capacities: &[usize], owners: &[Option<usize>]) -> (Vec<Option<usize>>, usize) {
        let mut slots: Vec<_> =
            owners.iter().map(|&owner| Slot { owner, is_free: owner.is_none() }).collect();
        let mut taken_count = 0;
        loop {
            let before = slots.clone();
            balance(&mut slots, capacities);
            for (slot, old) in slots.iter_mut().zip(before) {
                assert!(
                    old.is_free || slot.owner.is_none() || slot.owner == old.owner,
                    "a held slot has a new owner"
                );
                taken_count += usize::from(old.owner.is_some() && slot.owner.is_none());
                slot.is_free &= slot.owner.is_none();
            }
            match slots.iter_mut().find(|slot| slot.owner.is_none() && !slot.is_free) {
                Some(slot) => slot.is_free = true,
                None => return (slots.iter().map(|slot| slot.owner).collect(), taken_count),
            }
        }
    }

    fn loads(capacities: &[usize], owners: &[Option<usize>]) -> Vec<usize> {
        (0..capacities.len())
            .map(|worker| owners.iter().filter(|owner| **owner == Some(worker)).count())
            .collect()
    }

    /// The definition of even shares.
    fn is_even(capacities: &[usize], owners: &[Option<usize>]) -> bool {
        let loads = loads(capacities, owners);
        let most = *loads.iter().max().unwrap();
        let is_content = |(load, capacity): (&usize, &usize)| {
            load == capacity || (load < capacity && load + 1 >= most && !owners.contains(&None))
        };
        loads.iter().zip(capacities).all(is_content)
    }

    proptest! {
        #[test]
        fn shares_become_even_and_then_stay((capacities, owners) in pools(60, 12)) {
            let (settled, _) = settle(&capacities, &owners);
            prop_assert!(is_even(&capacities, &settled));
            prop_assert_eq!(settle(&capacities, &settled), (settled, 0));
        }

        #[test]
        fn no_even_sharing_takes_fewer_slots_away((capacities, owners) in pools(5, 3)) {
            let choice_count = capacities.len() + 1;
            let fewest = (0..choice_count.pow(owners.len() as u32))
                .map(|code| Vec::from_iter((0..owners.len() as u32).map(|at| (code / choice_count.pow(at) % choice_count).checked_sub(1))))
                .filter(|other| is_even(&capacities, other))
                .map(|other| owners.iter().zip(other).filter(|(old, new)| old.is_some() && *old != new).count())
                .min();
            prop_assert_eq!(Some(settle(&capacities, &owners).1), fewest);
        }

        #[test]
        fn a_join_moves_only_the_new_share_and_a_leave_takes_nothing(slot_count in 0..200_usize, worker_count in 1..20_usize) {
            let capacities = vec![usize::MAX; worker_count + 1];
            let (before, _) = settle(&capacities[1..], &vec![None; slot_count]);
            let (joined, taken_count) = settle(&capacities, &before);
            prop_assert_eq!(taken_count, slot_count / (worker_count + 1));
            let left = Vec::from_iter(joined.iter().map(|owner| owner.and_then(|owner| owner.checked_sub(1))));
            prop_assert_eq!(settle(&capacities[1..], &left).1, 0);
        }
    }

    #[test]
    fn nothing_is_owned_without_workers() {
        let mut slots = [Slot { owner: None, is_free: true }];
        balance(&mut slots, &[]);
        assert_eq!(slots[0].owner, None);
    }
}

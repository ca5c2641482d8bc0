//! Each host is a worker of one pool. It leaves and joins again from time to time, so that slots move during the faults.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::time::Duration;

use tenure_client::pool::{Slot, key_range};
use tenure_client::{Client, KeyRange, StopSignal};

use super::holders::{Holders, Mode};
use super::world::{Host, Recipe, World, pick, sleep_ms};

const POOL: &str = "orders";
const SLOT_COUNT: usize = 7;

type Work = (Host, Slot);

#[derive(Clone, Default)]
pub(super) struct Pools {
    holders: Rc<[Holders; SLOT_COUNT]>,
    /// The work that runs.
    working: Rc<RefCell<Vec<Weak<Work>>>>,
    /// No worker leaves during a check of the progress.
    is_calm: Rc<Cell<bool>>,
}

impl Recipe for Pools {
    fn keys() -> Vec<KeyRange> {
        vec![key_range(Some(POOL)).expect("the name is valid")]
    }

    async fn start(world: &World) -> Pools {
        let delay = Duration::from_secs(pick(&[0, 2]));
        world
            .cluster
            .admin()
            .set_pool(POOL, Some(SLOT_COUNT as u32), Some(delay))
            .await
            .expect("there is no fault yet");
        let pools = Pools::default();
        let ttl = world.ttl;
        for &host in world.hosts {
            let pools = pools.clone();
            world.run(host, move |client| pools.clone().serve(host, client, ttl));
        }
        pools
    }

    async fn check_progress(&self, world: &World, healthy: &[Host]) {
        self.is_calm.set(true);
        let is_even = async || {
            let shares = Vec::from_iter(healthy.iter().map(|host| self.share_of(host)));
            let spread = shares.iter().max().zip(shares.iter().min()).map(|(most, fewest)| most - fewest);
            let is_even =
                spread.is_none_or(|spread| spread <= 1 && shares.iter().sum::<usize>() == SLOT_COUNT);
            is_even.then_some(()).ok_or_else(|| format!("the shares are {shares:?}"))
        };
        world.expect("the healthy workers share all slots evenly", is_even).await;
        self.is_calm.set(false);
    }
}

impl Pools {
    async fn serve(self, host: Host, client: Client, ttl: Duration) {
        loop {
            let shutdown = async {
                sleep_ms(1000..20_000).await;
                while self.is_calm.get() {
                    sleep_ms(100..2000).await;
                }
            };
            let worker = client.session(host).ttl(ttl).pool(POOL).name(pick(&["", host]));
            match worker.run_until(shutdown, |slot, stop| self.work(host, slot, stop)).await {
                Ok(()) | Err(tenure_client::LockError::Lost(_)) => {}
                Err(error) => panic!("the worker of {host} has not waited through an outage: {error}"),
            }
        }
    }

    async fn work(&self, host: Host, slot: Slot, stop: StopSignal) {
        let _holder = self.holders[slot.number() as usize].enter(host, slot.lock(), Mode::Exclusive);
        let work = Rc::new((host, slot));
        self.working.borrow_mut().push(Rc::downgrade(&work));
        stop.wait().await;
        sleep_ms(0..300).await;
    }

    fn share_of(&self, host: Host) -> usize {
        let mut working = self.working.borrow_mut();
        working.retain(|work| work.strong_count() > 0);
        working
            .iter()
            .filter_map(Weak::upgrade)
            .filter(|work| work.0 == host && !work.1.lock().remaining().is_zero())
            .count()
    }
}

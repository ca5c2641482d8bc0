//! Holders of one lock and their witnesses are killed, paused and restarted. The test plays the kernel, which reports each exit.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use tenure_client::witness::ReleaseToken;
use tenure_client::{Client, Lock};
use tenure_testkit::{TestCluster, simulate, simulate_seed};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

const HOSTS: [&str; 3] = ["a", "b", "c"];
const WITNESS: &str = "witness";
const TTL: Duration = Duration::from_secs(2);
const TICK: Duration = Duration::from_millis(10);

#[derive(Default)]
struct World {
    /// The last lock of each living process.
    locks: BTreeMap<&'static str, Rc<Lock>>,
    last_token: i64,
    /// The tokens of the processes that have exited. A restart of the witness loses them.
    exits: VecDeque<ReleaseToken>,
}

impl World {
    fn holder(&self) -> Option<&'static str> {
        self.locks.iter().find(|(_, lock)| !lock.remaining().is_zero()).map(|(host, _)| *host)
    }
}

async fn hold(host: &'static str, client: Client, world: Rc<RefCell<World>>) {
    loop {
        if let Ok(session) = client.session(host).ttl(TTL).open().await
            && let Ok(lock) = session.lock("a").acquire().await
            && !lock.remaining().is_zero()
        {
            let lock = Rc::new(lock);
            {
                let mut world = world.borrow_mut();
                assert_eq!(world.holder(), None, "{host} has the lock too");
                assert!(lock.token() > std::mem::replace(&mut world.last_token, lock.token()));
                world.locks.insert(host, Rc::clone(&lock));
            }
            lock.lost().await;
            world.borrow_mut().locks.remove(host);
        }
        sleep(TICK).await;
    }
}

async fn report(client: Client, world: Rc<RefCell<World>>) {
    loop {
        let exit = world.borrow_mut().exits.pop_front();
        match exit {
            Some(token) => drop(client.report_exit(token.lease, &token.text(), WITNESS).await),
            None => sleep(TICK).await,
        }
    }
}

async fn survive(fault_count: usize) {
    let cluster = TestCluster::start(3).await;
    let world = Rc::<RefCell<World>>::default();
    let tokens = BTreeMap::from(HOSTS.map(|host| (host, watch::Sender::new(None))));
    let start = |host| {
        let client = cluster.client(host).with_supervisor(tokens[host].clone());
        cluster.spawn(host, hold(host, client, Rc::clone(&world)));
    };
    let start_witness = || drop(cluster.spawn(WITNESS, report(cluster.client(WITNESS), Rc::clone(&world))));
    let crash = |host| {
        let lock = world.borrow_mut().locks.remove(host);
        // Dropping it would release the lease.
        lock.into_iter().for_each(|lock| _ = lock.session().clone().detach());
        cluster.kill(host);
        world.borrow_mut().exits.extend(tokens[host].send_replace(None));
        start(host);
    };
    let next_holder = async || {
        loop {
            if let Some(host) = world.borrow().holder() {
                return host;
            }
            sleep(TICK).await;
        }
    };
    HOSTS.into_iter().for_each(start);
    start_witness();
    let (mut crash_count, mut fast_count) = (0, 0);
    for _ in 0..fault_count {
        let holder = next_holder().await;
        let pause = TTL.mul_f64(rand::random_range(0.0..1.5));
        match rand::random_range(0..10) {
            0 => {
                cluster.pause(holder);
                sleep(pause).await;
                cluster.resume(holder);
            }
            1 => {
                cluster.pause(WITNESS);
                crash(holder);
                sleep(pause).await;
                cluster.resume(WITNESS);
            }
            2 => {
                crash(holder);
                cluster.kill(WITNESS);
                world.borrow_mut().exits.clear();
                start_witness();
            }
            3 => crash(HOSTS[rand::random_range(0..HOSTS.len())]),
            _ => {
                let began = Instant::now();
                crash(holder);
                next_holder().await;
                crash_count += 1;
                fast_count += usize::from(began.elapsed() < TTL / 10);
            }
        }
        sleep(5 * TICK).await;
    }
    // The others wait for a lease whose token the witness has lost.
    assert!(fast_count * 4 > crash_count * 3, "{fast_count} of {crash_count} crashes had a fast takeover");
}

#[test]
fn holders_never_overlap_and_take_over_quickly() {
    simulate(async || survive(100).await);
}

#[test]
#[ignore = "takes minutes; the stage `recipes` runs it"]
fn holders_never_overlap_in_ten_thousand_faults() {
    // A simulation may last one simulated hour, which is too short for all faults.
    for seed in 1..=10 {
        simulate_seed(seed, async || survive(1_000).await);
    }
}

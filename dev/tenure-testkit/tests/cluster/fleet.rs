//! Many agents under random faults (V6 to V8). Each round ends the faults of the last one and begins new ones. While these last, the other
//! agents must converge. `TENURE_SEED` chooses other faults.

mod checks;
mod faults;
mod machine;
mod proxy;

use std::rc::Rc;
use std::time::Duration;

use futures_util::future::{join, join_all};
use rand::seq::SliceRandom;
use tenure_testkit::{TestCluster, simulate};
use tokio::task::spawn_local;
use tokio::time::sleep;

use self::checks::{check_deadlines, wait_for_agreement};
use self::faults::{Fault, LeaderFault};
use self::machine::{Machine, TTL};

/// Has all kinds of agents, and all faults in each round.
const SMALL: usize = 12;

#[test]
fn a_small_fleet_survives_faults() {
    simulate(async || run(SMALL).await);
}

#[test]
#[ignore = "takes minutes; the stage `fleet` runs it"]
fn two_hundred_agents_survive_faults() {
    simulate(async || run(200).await);
}

#[test]
#[should_panic(expected = "as healthy")]
fn the_checks_find_an_instance_that_stays_healthy() {
    simulate(async || {
        let (_cluster, machines) = start(2).await;
        machines[0].note_offline();
        sleep(2 * TTL).await;
    });
}

#[test]
#[should_panic(expected = "has emptied")]
fn the_checks_find_a_proxy_without_endpoints() {
    simulate(async || {
        let (_cluster, machines) = start(1).await;
        machines[0].report(false).await;
        sleep(TTL).await;
    });
}

#[test]
#[should_panic(expected = "the proxy of a0 lists a1 as healthy")]
fn the_checks_find_a_proxy_with_a_failed_endpoint() {
    simulate(async || {
        let (_cluster, machines) = start(2).await;
        machines[1].report(false).await;
        sleep(TTL).await;
        machines[0].proxy.as_ref().unwrap().listed.replace(Some(["a1".to_owned()].into()));
        sleep(TTL).await;
    });
}

#[test]
#[should_panic(expected = "but the healthy instances are")]
fn the_checks_find_an_instance_that_does_not_return() {
    simulate(async || {
        let (cluster, machines) = start(2).await;
        cluster.partition(&machines[0].host);
        sleep(2 * TTL).await;
        wait_for_agreement(&machines).await;
    });
}

#[test]
#[should_panic(expected = "differ in")]
fn the_checks_find_agents_that_disagree() {
    simulate(async || {
        let (cluster, machines) = start(2).await;
        cluster.partition(&machines[0].host);
        machines[1].agent.put("/v1/agent/service/register", serde_json::json!({"Name": "new"})).await.ok();
        checks::compare_answers(&machines).await.unwrap();
    });
}

async fn run(size: usize) {
    let (cluster, mut machines) = start(size).await;
    let fault_count = Fault::ALL.len().max(size / 5);
    // The deadlines are tightest in the round in which the leader stays.
    for (fault_count, leader_fault) in
        [(fault_count, None), (fault_count, Some(LeaderFault::Crash)), (0, Some(LeaderFault::Partition))]
    {
        machines.shuffle(&mut rand::rng());
        let mut faults = Fault::ALL.into_iter().cycle().take(fault_count);
        let of_agents =
            join_all(machines.iter().map(|machine| faults::change(&cluster, machine, faults.next())));
        let of_leader = async {
            if let Some(fault) = leader_fault {
                fault.run(&cluster, &machines).await;
            }
        };
        join(of_agents, of_leader).await;
        join(sleep(TTL + Duration::from_secs(2)), wait_for_agreement(&machines)).await;
    }
}

async fn start(size: usize) -> (TestCluster, Vec<Rc<Machine>>) {
    let cluster = TestCluster::start(3).await;
    let machines = join_all((0..size).map(|number| Machine::start(&cluster, number))).await;
    spawn_local(check_deadlines(machines.clone()));
    wait_for_agreement(&machines).await;
    (cluster, machines)
}

//! Compares what the fleet's agents answer with the faults of the machines, and with each other.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use tenure_testkit::eventually_within;
use tokio::time::{Instant, sleep};

use super::machine::{CATCH_UP_TIME, Machine, SPREAD_TIME};

/// Runs forever. Panics if an application or a proxy has a failed instance in its list after the deadline.
pub(super) async fn check_deadlines(machines: Vec<Rc<Machine>>) {
    loop {
        for owner in machines.iter().filter(|machine| !is_healthy(machine)) {
            for observer in machines.iter().filter(|machine| machine.service == owner.service) {
                let Some(deadline) = observer.deadline_for(owner) else { continue };
                let check = |reader, listed: &Option<BTreeSet<String>>, deadline| {
                    assert!(
                        Instant::now() <= deadline || listed.iter().all(|ids| !ids.contains(&owner.host)),
                        "the {reader} of {} lists {} as healthy, {:?} after the deadline",
                        observer.host,
                        owner.host,
                        Instant::now() - deadline
                    );
                };
                // After its own outage, an agent waits for late instances, but not for those that report a failure.
                let deadline =
                    if owner.is_online() { deadline } else { deadline.max(observer.recovered_at.get()) };
                check("application", &observer.listed.borrow(), deadline);
                if let Some(proxy) = observer.proxy.as_ref().filter(|proxy| proxy.is_served.get()) {
                    check("proxy", &proxy.listed.borrow(), deadline.max(observer.recovered_at.get()));
                }
            }
        }
        sleep(SPREAD_TIME / 20).await;
    }
}

/// Waits until the agents that are online list exactly the healthy instances, and give the same answers.
pub(super) async fn wait_for_agreement(machines: &[Rc<Machine>]) {
    let online: Vec<_> = machines.iter().filter(|machine| machine.is_online()).cloned().collect();
    eventually_within(2 * CATCH_UP_TIME, "the agents agree", async || {
        // A comparison is expensive.
        sleep(SPREAD_TIME / 2).await;
        online.iter().try_for_each(|observer| compare_list(observer, &observer.listed.borrow(), machines))?;
        compare_answers(&online).await
    })
    .await;
    eventually_within(CATCH_UP_TIME, "the proxies agree", async || {
        let mut proxies = online.iter().filter_map(|observer| Some((observer, observer.proxy.as_ref()?)));
        proxies.try_for_each(|(observer, proxy)| compare_list(observer, &proxy.listed.borrow(), machines))
    })
    .await;
    tracing::info!("{} agents agree", online.len());
}

fn compare_list(
    observer: &Machine,
    listed: &Option<BTreeSet<String>>,
    machines: &[Rc<Machine>],
) -> Result<(), String> {
    let healthy =
        machines.iter().filter(|machine| machine.service == observer.service && is_healthy(machine));
    let healthy: BTreeSet<_> = healthy.map(|machine| machine.host.clone()).collect();
    match listed {
        Some(listed) if *listed == healthy => Ok(()),
        listed => {
            Err(format!("{} lists {listed:?}, but the healthy instances are {healthy:?}", observer.host))
        }
    }
}

/// All agents must have the same bodies and indexes.
pub(super) async fn compare_answers(machines: &[Rc<Machine>]) -> Result<(), String> {
    let mut indexes = BTreeMap::new();
    let mut bodies = BTreeMap::new();
    for route in ["health/service/NAME", "catalog/services", "catalog/nodes", "health/state/any"] {
        for machine in machines {
            let host = &machine.host;
            let path = format!("/v1/{}", route.replace("NAME", &machine.service));
            let reply = machine.agent.get(&path).await;
            if reply.status != 200 {
                return Err(format!("{host} fails {path}: {reply:?}"));
            }
            let (other, body) = bodies.entry(path.clone()).or_insert((host, reply.body.clone()));
            if *body != reply.body {
                return Err(format!("{other} and {host} differ in {path}:\n{body:?}\n{:?}", reply.body));
            }
            let (other, index) = *indexes.entry(path.clone()).or_insert((host, reply.index()));
            if index != reply.index() {
                return Err(format!(
                    "{other} and {host} differ in the index of {path}: {index} and {}",
                    reply.index()
                ));
            }
        }
    }
    Ok(())
}

fn is_healthy(machine: &Machine) -> bool {
    machine.is_online() && machine.passes()
}

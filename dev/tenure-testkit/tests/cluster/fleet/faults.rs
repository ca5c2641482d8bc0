//! The faults of the fleet's machines, and of the cluster's leader.

use std::fs;
use std::rc::Rc;
use std::time::Duration;

use tenure_testkit::{TestCluster, eventually, eventually_within};
use tokio::time::sleep;

use super::machine::{CATCH_UP_TIME, Machine};

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    FailingCheck,
    Crash,
    /// A crash that ends within its round.
    Restart,
    Partition,
    /// The agent restarts during a partition.
    OfflineRestart,
    /// A crash after which the state directory is gone.
    LostDirectory,
}

#[derive(Clone, Copy)]
pub(super) enum LeaderFault {
    Crash,
    Partition,
}

/// Ends the fault of a machine, and begins the next one.
pub(super) async fn change(cluster: &TestCluster, machine: &Machine, next: Option<Fault>) {
    sleep_randomly().await;
    if !machine.is_online() {
        bring_online(cluster, machine).await;
    }
    sleep_randomly().await;
    if !machine.passes() && (next.is_none() || rand::random()) {
        machine.report(true).await;
    }
    if let Some(fault) = next {
        fault.begin(cluster, machine).await;
    }
}

impl Fault {
    pub(super) const ALL: [Fault; 6] = [
        Fault::FailingCheck,
        Fault::Crash,
        Fault::Restart,
        Fault::Partition,
        Fault::OfflineRestart,
        Fault::LostDirectory,
    ];

    async fn begin(self, cluster: &TestCluster, machine: &Machine) {
        tracing::info!("{} gets the fault {self:?}", machine.host);
        match self {
            Fault::FailingCheck => machine.report(false).await,
            Fault::Crash => kill(cluster, machine),
            Fault::Restart => {
                machine.report(rand::random()).await;
                kill(cluster, machine);
                sleep_randomly().await;
                bring_online(cluster, machine).await;
            }
            Fault::Partition => {
                cluster.partition(&machine.host);
                machine.note_offline();
                sleep_randomly().await;
                machine.report(rand::random()).await;
            }
            Fault::OfflineRestart => {
                cluster.partition(&machine.host);
                kill(cluster, machine);
                sleep_randomly().await;
                start(cluster, machine).await;
                machine.report(true).await;
                let is_listed =
                    async || machine.listed.borrow().iter().any(|ids| ids.contains(&machine.host));
                eventually_within(
                    CATCH_UP_TIME,
                    &format!("{} lists its own instance", machine.host),
                    is_listed,
                )
                .await;
                machine.report(rand::random()).await;
            }
            Fault::LostDirectory => {
                kill(cluster, machine);
                fs::remove_dir_all(machine.agent.state_file("")).expect("the directory exists");
            }
        }
    }
}

impl LeaderFault {
    pub(super) async fn run(self, cluster: &TestCluster, machines: &[Rc<Machine>]) {
        sleep_randomly().await;
        let leader = cluster.leader().await;
        machines.iter().for_each(|machine| machine.note_interruption());
        match self {
            LeaderFault::Crash => cluster.kill(leader),
            LeaderFault::Partition => cluster.partition(leader),
        }
        sleep(Duration::from_secs(5)).await;
        match self {
            LeaderFault::Crash => cluster.restart(leader),
            LeaderFault::Partition => cluster.heal(leader),
        }
    }
}

fn kill(cluster: &TestCluster, machine: &Machine) {
    cluster.kill(&machine.host);
    machine.is_running.set(false);
    machine.note_offline();
}

async fn bring_online(cluster: &TestCluster, machine: &Machine) {
    cluster.heal(&machine.host);
    machine.note_online();
    if !machine.is_running.get() {
        start(cluster, machine).await;
    }
}

/// The application registers again only if the agent has lost its directory.
async fn start(cluster: &TestCluster, machine: &Machine) {
    let has_directory = machine.agent.state_file("").exists();
    cluster.restart(&machine.host);
    machine.is_running.set(true);
    // `/health` would wait for the cluster.
    eventually("the agent listens", async || machine.agent.request("GET", "/livez").try_send().await).await;
    if !has_directory {
        machine.register().await;
    }
}

async fn sleep_randomly() {
    sleep(Duration::from_millis(rand::random_range(0..2000))).await;
}

//! Agents whose members have so many streams that they stagger their reconnects. Plain watches stand in for the other agents.

use futures_util::future::join_all;
use tenure_client::{Options, Watch};
use tenure_testkit::{TestAgent, TestCluster, eventually_within, simulate};
use tokio::time::{Instant, sleep};

use super::{SECOND, all_are, ids, keys, register, with_ttl};

const AGENT_COUNT: usize = 9;

/// The agents then have their longest waits and time limits.
const STREAMS_PER_MEMBER: usize = 800;

async fn start() -> (TestCluster, Vec<TestAgent>) {
    let cluster = TestCluster::start(3).await;
    let mut agents = Vec::new();
    for number in 0..AGENT_COUNT {
        let agent = cluster.agent(&format!("a{number}")).await;
        register(&agent, with_ttl("1")).await;
        agents.push(agent);
    }
    sleep(10 * SECOND).await;
    (cluster, agents)
}

/// Runs a fault while the agents' last heartbeats have counted many streams.
async fn in_crowd(cluster: &TestCluster, fault: impl FnOnce()) {
    let clients =
        cluster.members().iter().map(|member| cluster.client_with("crowd", &[member], Options::default()));
    let clients = Vec::from_iter(clients);
    let watches =
        clients.iter().flat_map(|client| (0..STREAMS_PER_MEMBER).map(|_| client.watch(Watch::key("k"))));
    let watchers = join_all(watches).await;
    assert!(watchers.iter().all(Result::is_ok));
    sleep(3 * SECOND).await;
    fault();
}

async fn total(cluster: &TestCluster, members: &[&str], metric: &str) -> f64 {
    join_all(members.iter().map(|member| cluster.metric(member, metric))).await.into_iter().sum()
}

#[test]
fn after_a_failover_only_the_agents_of_the_failed_member_connect_again() {
    simulate(async || {
        let (cluster, _agents) = start().await;
        let (leader, followers) = (cluster.leader().await, cluster.followers().await);
        let accepted_count = async || total(&cluster, &followers, "tenure_connections_accepted_total").await;
        in_crowd(&cluster, || cluster.kill(leader)).await;
        let before = accepted_count().await;
        sleep(20 * SECOND).await;
        let count = accepted_count().await - before;
        // Each agent has two connections, and about a third of them were on the leader.
        assert!(count <= (2 * AGENT_COUNT) as f64, "{count}");
        assert!(all_are(&cluster, "healthy").await);
    });
}

/// V6
#[test]
fn agents_catch_up_within_15_s_if_a_member_hangs() {
    for is_leader in [false, true] {
        simulate(async move || {
            let (cluster, agents) = start().await;
            let member = if is_leader { cluster.leader().await } else { cluster.followers().await[0] };
            in_crowd(&cluster, || cluster.pause(member)).await;
            let began = Instant::now();
            let are_current = async || {
                let ages = join_all(agents.iter().map(|agent| agent.metric("list_age_seconds"))).await;
                ages.iter().all(|age| *age < began.elapsed().as_secs_f64())
            };
            eventually_within(15 * SECOND, "all agents are current", are_current).await;
            for agent in &agents {
                assert_eq!(ids(agent, "web?passing").await.len(), AGENT_COUNT);
            }
        });
    }
}

#[test]
fn nodes_keep_their_leases_through_an_outage_that_is_longer_than_their_ttl() {
    simulate(async || {
        let (cluster, agents) = start().await;
        let nodes = keys(&cluster, "/consul/nodes/").await;
        in_crowd(&cluster, || cluster.members().iter().for_each(|member| cluster.kill(member))).await;
        sleep(15 * SECOND).await;
        cluster.members().iter().for_each(|member| cluster.restart(member));
        let are_current = async || {
            let ages = join_all(agents.iter().map(|agent| agent.metric("list_age_seconds"))).await;
            ages.iter().all(|age| *age < 5.0)
        };
        eventually_within(30 * SECOND, "all agents are current", are_current).await;
        sleep(15 * SECOND).await;
        assert_eq!(keys(&cluster, "/consul/nodes/").await, nodes);
        for agent in &agents {
            assert_eq!(ids(agent, "web?passing").await.len(), AGENT_COUNT);
        }
    });
}

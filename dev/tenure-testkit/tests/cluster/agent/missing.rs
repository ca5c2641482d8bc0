//! Instances that lose the cluster, but may still serve (V6). Partitions cut only the links to the members, so probes pass them.

use std::net::TcpListener;
use std::time::Duration;

use rand::seq::SliceRandom;
use serde_json::{Value, json};
use tenure_agent::services::{Registration, Service, Services, State};
use tenure_client::{Get, LeaseId};
use tenure_testkit::{TestAgent, TestCluster, simulate};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::{SECOND, ids, register, wait_for_ids};

const PASSING: &str = "web?passing";
const MINUTE: Duration = Duration::from_secs(60);

/// An instance of `web` that a library registers. Its host has the name of its ID.
struct Server {
    socket: Option<JoinHandle<()>>,
    _registration: Registration,
}

impl Server {
    fn start(cluster: &TestCluster, id: &str) -> Server {
        let (port, socket) = listen();
        let service =
            Service { id: Some(id.to_owned()), port: Some(port), ..Service::new("web", "127.0.0.1") };
        Server {
            socket: Some(socket),
            _registration: Services::new(cluster.client(id)).register(service).expect("a valid service"),
        }
    }

    fn refuse_connections(&mut self) {
        self.socket.take().expect("it listens").abort();
    }
}

/// Accepts connections until the task is aborted.
fn listen() -> (u16, JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = listener.local_addr().expect("it is bound").port();
    listener.set_nonblocking(true).expect("an open socket");
    let listener = tokio::net::TcpListener::from_std(listener).expect("a runtime");
    (port, tokio::spawn(async move { while listener.accept().await.is_ok() {} }))
}

async fn start(ids: &[&str]) -> (TestCluster, TestAgent, Vec<Server>) {
    let cluster = TestCluster::start(1).await;
    let agent = cluster.agent("reader").await;
    let servers = ids.iter().map(|id| Server::start(&cluster, id)).collect();
    wait_for_ids(&agent, PASSING, ids).await;
    (cluster, agent, servers)
}

/// Asks ten times a second, and returns the shortest list.
async fn fewest_during(agent: &TestAgent, time: Duration) -> usize {
    let mut fewest = usize::MAX;
    for _ in 0..time.as_millis() / 100 {
        fewest = fewest.min(ids(agent, PASSING).await.len());
        sleep(SECOND / 10).await;
    }
    fewest
}

#[test]
fn instances_that_lose_the_cluster_together_stay_listed_while_they_accept_connections() {
    simulate(async || {
        let (cluster, agent, mut servers) = start(&["a", "b", "c", "d"]).await;
        servers[3].refuse_connections();
        ["a", "b", "c", "d"].into_iter().for_each(|host| cluster.partition(host));
        assert!(fewest_during(&agent, 12 * SECOND).await > 0);
        assert_eq!(ids(&agent, PASSING).await, ["a", "b", "c"]);
        let check = &agent.get("/v1/health/service/web").await.json()[0]["Checks"][0];
        assert!(check["Output"].as_str().unwrap().starts_with("Unconfirmed"), "{check}");
        assert_eq!(agent.get("/api/v1/services/web").await.json()[0]["unconfirmed"], true);
        let problems = agent.get("/api/v1/problems").await.json();
        assert!(problems.to_string().contains("service_cut_off"), "{problems}");

        // Their leases expire in this time.
        assert_eq!(fewest_during(&agent, MINUTE).await, 3);
        servers[2].refuse_connections();
        sleep(6 * SECOND).await;
        assert_eq!(ids(&agent, PASSING).await, ["a", "b"]);
        sleep(13 * MINUTE).await;
        assert_eq!(ids(&agent, PASSING).await, ["a", "b"], "the first query after a pause waits for probes");
        sleep(MINUTE).await;
        assert!(ids(&agent, "web").await.is_empty());
    });
}

#[test]
fn after_a_repair_the_last_instance_has_a_few_seconds_to_return() {
    simulate(async || {
        let (cluster, agent, _servers) = start(&["a", "b", "c"]).await;
        ["a", "b", "c"].into_iter().for_each(|host| cluster.partition(host));
        sleep(12 * SECOND).await;
        assert_eq!(ids(&agent, PASSING).await.len(), 3);
        ["a", "b"].into_iter().for_each(|host| cluster.heal(host));
        let services = Services::new(cluster.admin());
        while services
            .list(Some("web"))
            .await
            .unwrap()
            .iter()
            .filter(|one| one.state == State::Healthy)
            .count()
            < 2
        {
            sleep(SECOND / 10).await;
        }
        assert_eq!(fewest_during(&agent, 3 * SECOND).await, 3);
        sleep(3 * SECOND).await;
        assert_eq!(ids(&agent, PASSING).await, ["a", "b"]);
    });
}

#[test]
fn a_minority_and_fewer_than_three_instances_leave_on_time() {
    for (all, cut_count) in [(&["a", "b"][..], 2), (&["a", "b", "c", "d", "e", "f"], 3)] {
        simulate(async move || {
            let (cluster, agent, _servers) = start(all).await;
            all[..cut_count].iter().for_each(|host| cluster.partition(host));
            sleep(10 * SECOND + SECOND / 2).await;
            assert_eq!(ids(&agent, PASSING).await, all[cut_count..]);
        });
    }
}

#[test]
fn an_operator_removes_an_unconfirmed_instance_at_once() {
    simulate(async || {
        let (cluster, agent, _servers) = start(&["a", "b", "c"]).await;
        ["a", "b", "c"].into_iter().for_each(|host| cluster.partition(host));
        sleep(12 * SECOND).await;
        assert_eq!(ids(&agent, PASSING).await, ["a", "b", "c"]);
        let services = Services::new(cluster.admin());
        services.deregister("web", "a").await.unwrap();
        services.start_maintenance("web", "b", "repairs").await.unwrap();
        sleep(SECOND / 2).await;
        assert_eq!(ids(&agent, PASSING).await, ["c"]);
    });
}

#[test]
fn an_operator_removes_an_unconfirmed_instance_whose_lease_has_expired() {
    simulate(async || {
        let (cluster, agent, _servers) = start(&["a", "b", "c", "d"]).await;
        ["a", "b", "c", "d"].into_iter().for_each(|host| cluster.partition(host));
        sleep(50 * SECOND).await;
        let services = Services::new(cluster.admin());
        assert!(services.list(Some("web")).await.unwrap().is_empty());
        assert_eq!(ids(&agent, PASSING).await.len(), 4);
        services.deregister("web", "a").await.unwrap();
        services.start_maintenance("web", "b", "repairs").await.unwrap();
        sleep(SECOND / 2).await;
        assert_eq!(ids(&agent, PASSING).await, ["c", "d"]);
        assert_eq!(cluster.admin().get(Get::prefix("/maintenance/")).await.unwrap().kvs.len(), 1);
        assert!(services.deregister("web", "never").await.is_err());
        services.end_maintenance("web", "b").await.unwrap();
        sleep(SECOND / 2).await;
        assert_eq!(ids(&agent, PASSING).await, ["b", "c", "d"]);
    });
}

#[test]
fn a_restart_of_the_agent_keeps_its_unconfirmed_instances() {
    // The leases have expired after the longer time.
    for (time, is_alone) in [(15 * SECOND, true), (50 * SECOND, false), (50 * SECOND, true)] {
        simulate(async move || {
            let (cluster, agent, mut servers) = start(&["a", "b", "c"]).await;
            ["a", "b", "c"].into_iter().for_each(|host| cluster.partition(host));
            sleep(time).await;
            assert_eq!(ids(&agent, PASSING).await.len(), 3);
            let idle = cluster.agent("idle").await;
            let problems = idle.get("/api/v1/problems").await.json();
            assert!(problems.to_string().contains("service_cut_off"), "{problems}");
            agent.stop().await;
            if is_alone {
                cluster.partition("reader");
            }
            cluster.restart("reader");
            agent.wait_until_listening().await;
            assert_eq!(fewest_during(&agent, 3 * SECOND).await, 3);
            servers[0].refuse_connections();
            sleep(6 * SECOND).await;
            assert_eq!(ids(&agent, PASSING).await, ["b", "c"]);
        });
    }
}

#[test]
fn an_agent_that_starts_during_a_partition_lists_the_instances_that_became_late_together() {
    // Others have marked the instances in the second case. In the third, they have died one by one.
    for (gap, delay, expected_count) in [(0, 15, 3), (0, 120, 3), (45, 15, 0), (0, 16 * 60, 0)] {
        simulate(async move || {
            let cluster = TestCluster::start(1).await;
            let (port, _socket) = listen();
            let marker = cluster.agent("marker").await;
            for host in ["a", "b", "c"] {
                register(&cluster.agent(host).await, json!({"Name": "web", "ID": host, "Port": port})).await;
                cluster.kill(host);
                sleep(gap * SECOND).await;
            }
            sleep(MINUTE.min(delay * SECOND)).await;
            drop(marker);
            cluster.kill("marker");
            sleep((delay * SECOND).saturating_sub(MINUTE)).await;
            assert_eq!(
                ids(&cluster.agent("new").await, PASSING).await.len(),
                expected_count,
                "{gap} {delay}"
            );
        });
    }
}

#[test]
fn instances_of_dead_agents_stay_listed_although_others_mark_them_and_all_agents_agree_afterwards() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let (port, socket) = listen();
        let [asked, idle] = [cluster.agent("asked").await, cluster.agent("idle").await];
        for host in ["a", "b", "c"] {
            register(&cluster.agent(host).await, json!({"Name": "web", "ID": host, "Port": port})).await;
            cluster.kill(host);
        }
        assert!(fewest_during(&asked, MINUTE).await > 0);
        assert_eq!(ids(&asked, PASSING).await, ["a", "b", "c"]);
        let states = idle.get("/v1/health/state/passing").await.json();
        assert!(
            states.as_array().unwrap().iter().all(|check: &Value| check["ServiceName"] != "web"),
            "nobody has asked it"
        );

        socket.abort();
        sleep(20 * SECOND).await;
        let [one, other] =
            [asked.get("/v1/health/service/web").await, idle.get("/v1/health/service/web").await];
        assert_eq!((one.index(), one.body), (other.index(), other.body));
    });
}

#[test]
fn marked_instances_stay_listed_until_their_agents_have_rewritten_them() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let (port, _socket) = listen();
        let [asked, _idle] = [cluster.agent("asked").await, cluster.agent("idle").await];
        for host in ["a", "b", "c"] {
            register(&cluster.agent(host).await, json!({"Name": "web", "ID": host, "Port": port})).await;
            cluster.kill(host);
        }
        assert!(fewest_during(&asked, MINUTE).await > 0);
        // This is the moment of a repair: the leases are renewed, but the values still have the mark.
        let admin = cluster.admin();
        let keys = admin.get(Get::prefix("/services/web/")).await.unwrap().kvs;
        assert!(keys.iter().all(|key| String::from_utf8_lossy(&key.value).contains("unreachable")));
        admin.renew_any(&Vec::from_iter(keys.iter().map(|key| LeaseId(key.lease)))).await.unwrap();
        assert_eq!(fewest_during(&asked, 2 * SECOND).await, 3);
    });
}

#[test]
fn after_its_own_outage_an_agent_gives_instances_15_seconds_to_return() {
    // The instances are late after the shorter outage, and gone after the longer one.
    for outage in [20 * SECOND, MINUTE] {
        simulate(async move || {
            let (cluster, agent, _servers) = start(&["a", "b"]).await;
            ["a", "b", "reader"].into_iter().for_each(|host| cluster.partition(host));
            assert_eq!(fewest_during(&agent, outage).await, 2);
            cluster.heal("reader");
            assert_eq!(fewest_during(&agent, 5 * SECOND).await, 2);
            cluster.heal("a");
            assert_eq!(fewest_during(&agent, 9 * SECOND).await, 2);
            assert_eq!(fewest_during(&agent, 4 * SECOND).await, 1);
            assert_eq!(ids(&agent, PASSING).await, ["a"]);
        });
    }
}

#[test]
fn in_a_fleet_with_cut_links_no_agent_has_an_empty_list_and_dead_instances_leave_on_time() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let mut machines = Vec::new();
        for host in ["a", "b", "c", "d", "e", "f", "g", "h"] {
            let (port, socket) = listen();
            let agent = cluster.agent_with(host, |settings| settings.grace = 10 * SECOND).await;
            register(&agent, json!({"Name": "web", "ID": host, "Port": port})).await;
            machines.push((host, agent, socket));
        }
        // This agent has no instance of its own to fall back on.
        let reader = cluster.agent("reader").await;
        for (cut_count, cuts_reader) in [(2, false), (8, true), (5, false), (7, false)] {
            machines.shuffle(&mut rand::rng());
            let (dead, _, socket) = machines.remove(0);
            socket.abort();
            cluster.kill(dead);
            let mut cut = Vec::from_iter(machines.iter().take(cut_count).map(|(host, ..)| *host));
            cut.extend(cuts_reader.then_some("reader"));
            cut.iter().for_each(|host| cluster.partition(host));
            assert!(fewest_during(&reader, 11 * SECOND).await > 0);
            assert!(cuts_reader || !ids(&reader, PASSING).await.contains(&dead.to_owned()));
            assert!(fewest_during(&reader, 20 * SECOND).await > 0);
            // The reader returns first.
            for host in cut.iter().rev() {
                cluster.heal(host);
                assert!(fewest_during(&reader, 2 * SECOND).await > 0);
            }
            assert!(fewest_during(&reader, 20 * SECOND).await > 0);
            let mut alive = Vec::from_iter(machines.iter().map(|(host, ..)| *host));
            alive.sort_unstable();
            for agent in machines.iter().map(|(_, agent, _)| agent).chain([&reader]) {
                assert_eq!(ids(agent, PASSING).await, alive);
            }
        }
    });
}

//! Consul's sessions and their keys: lock delays, dead agents, outages and a full store.

use std::time::Instant;

use serde_json::{Value, json};
use tenure_client::KeyRange;
use tenure_reports::explain::explain;
use tenure_testkit::{SMALL_QUOTA, TestAgent, TestCluster, eventually, simulate};
use tokio::time::sleep;

use super::kv::{entry, put, txn_count};
use super::{SECOND, keys, register, with_ttl};

async fn create(agent: &TestAgent, terms: Value) -> String {
    agent.put("/v1/session/create", terms).await.json()["ID"].as_str().expect("an ID").to_owned()
}

async fn acquire(agent: &TestAgent, key: &str, session: &str) -> bool {
    put(agent, &format!("{key}?acquire={session}"), session).await
}

async fn destroy(agent: &TestAgent, session: &str) {
    assert_eq!(agent.put(&format!("/v1/session/destroy/{session}"), json!({})).await.json(), true);
}

async fn exists(agent: &TestAgent, session: &str) -> bool {
    agent.get(&format!("/v1/session/info/{session}")).await.json() != json!([])
}

async fn wait_for_end(agent: &TestAgent, sessions: &[String]) {
    eventually("the sessions end", async || {
        for id in sessions {
            if exists(agent, id).await {
                return false;
            }
        }
        true
    })
    .await;
}

/// Why the lease of a session has ended.
async fn explanation(cluster: &TestCluster, session: &str) -> String {
    let lease = session.replace('-', "")[..16].parse().expect("the ID of a lease");
    explain(&cluster.admin(), lease).await.expect("the cluster knows the lease").explanation
}

#[test]
fn nobody_gets_a_key_during_its_lock_delay() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let one = cluster.agent("a").await;
        let other = cluster.agent("b").await;
        let next = create(&other, json!({})).await;
        for behavior in ["release", "delete"] {
            let id = create(&one, json!({"Behavior": behavior, "LockDelay": "2s"})).await;
            let wanted = format!("{behavior}/wanted");
            let forgotten = format!("{behavior}/forgotten");
            assert!(acquire(&one, &wanted, &id).await && acquire(&one, &forgotten, &id).await);
            let ended = Instant::now();
            destroy(&one, &id).await;
            other.delete(&format!("/v1/kv/{wanted}")).await.ok();
            eventually("the delay is over", async || acquire(&other, &wanted, &next).await).await;
            assert!(ended.elapsed() >= 2 * SECOND);
            assert!(acquire(&other, &forgotten, &next).await, "the delay counts from the end of the session");
        }
        let id = create(&one, json!({"LockDelay": "1m"})).await;
        assert!(acquire(&one, "k", &id).await);
        one.delete("/v1/kv/k").await.ok();
        destroy(&one, &id).await;
        assert!(acquire(&other, "k", &next).await, "the session did not hold the key at its end");
    });
}

#[test]
fn a_query_with_the_index_of_a_list_sees_the_end_of_a_session() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        let id = create(&agent, json!({"Checks": null})).await;
        assert_eq!(agent.get("/v1/session/list?stale").await.json()[0]["NodeChecks"], json!([]));
        assert!(
            acquire(&agent, "k", &id).await
                && put(&agent, "other", "1").await
                && put(&agent, "other", "2").await
        );
        let index = agent.get("/v1/kv/?keys").await.index();
        destroy(&agent, &id).await;
        assert_eq!(agent.get(&format!("/v1/kv/k?index={index}")).await.json()[0].get("Session"), None);
    });
}

#[test]
fn a_session_can_depend_on_the_node_of_another_user() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let ann = cluster.add_user("ann", [KeyRange::prefix("/consul/")]).await;
        let bob = cluster.add_user("bob", [KeyRange::prefix("/consul/")]).await;
        let one = cluster.agent_as("a", ann, |_| {}).await;
        let other = cluster.agent_as("b", bob, |settings| settings.ttl = 3 * SECOND).await;
        create(&other, json!({})).await;
        eventually("the node", async || {
            one.put("/v1/session/create", json!({"Node": "b", "TTL": "1h"})).await.status == 200
        })
        .await;
        let id = create(&one, json!({"Node": "b"})).await;
        cluster.kill("b");
        eventually("the end of the session", async || !exists(&one, &id).await).await;
    });
}

#[test]
fn an_agent_does_not_trust_what_it_has_last_seen_of_a_lock() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let one = cluster.agent("a").await;
        let other = cluster.agent("b").await;
        let mine = create(&one, json!({"LockDelay": "1m"})).await;
        let theirs = create(&other, json!({"LockDelay": "1m"})).await;
        let ended = create(&one, json!({"LockDelay": "1m"})).await;
        let release =
            async |agent, key: &str, session: &str| put(agent, &format!("{key}?release={session}"), "").await;
        for key in ["taken", "delayed", "free"] {
            assert!(acquire(&one, key, &mine).await && release(&one, key, &mine).await);
            assert_eq!(entry(&one, key).await.get("Session"), None);
        }
        destroy(&other, &ended).await;
        one.request("PUT", &format!("/v1/kv/free?acquire={ended}"))
            .send()
            .await
            .fails(500, "invalid session");

        assert!(acquire(&other, "taken", &theirs).await && !acquire(&one, "taken", &mine).await);
        assert_eq!(entry(&one, "taken").await["Session"], theirs);
        assert!(release(&other, "taken", &theirs).await && acquire(&one, "taken", &mine).await);
        assert_eq!(entry(&one, "taken").await["LockIndex"], 3);

        assert!(acquire(&other, "delayed", &theirs).await);
        assert_eq!(entry(&one, "delayed").await["Session"], theirs);
        destroy(&other, &theirs).await;
        assert!(!release(&one, "delayed", &theirs).await);
        assert_eq!(entry(&one, "delayed").await.get("Session"), None);
        assert!(!acquire(&one, "delayed", &mine).await);
    });
}

#[test]
fn the_rate_limit_slows_the_agent_down_but_ends_no_session() {
    simulate(async || {
        let cluster = TestCluster::start_with(1, &["--max-client-request-rate=10"]).await;
        let agent = cluster.agent("a").await;
        let id = create(&agent, json!({"TTL": "1h"})).await;
        cluster.restart("a");
        agent.wait_until_healthy().await;
        eventually("the agent is limited", async || {
            for _ in 0..10 {
                assert!(acquire(&agent, "k", &id).await);
            }
            assert_eq!(agent.put(&format!("/v1/session/renew/{id}"), json!({})).await.json()[0]["TTL"], "1h");
            cluster.metric("m1", "tenure_requests_limited_total").await >= 5.0
        })
        .await;
    });
}

#[test]
fn after_its_own_write_an_agent_needs_no_read_of_a_lock() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        for key in ["release", "delete"] {
            let id = create(&agent, json!({"Behavior": key})).await;
            let change = async |verb| put(&agent, &format!("{key}?{verb}={id}&flags=7"), verb).await;
            assert!(change("acquire").await);
            sleep(SECOND).await;
            let before = txn_count(&cluster).await;
            assert!(change("release").await && change("acquire").await);
            assert_eq!(txn_count(&cluster).await - before, 2.0);

            let path = format!("/v1/kv/{key}");
            for verb in ["release", "acquire"] {
                let query = agent.block(&path).await;
                sleep(SECOND).await;
                let before = txn_count(&cluster).await;
                assert!(change(verb).await);
                let woken = query.reply().await;
                assert_eq!(txn_count(&cluster).await - before, 1.0);
                let read = agent.get(&path).await;
                assert_eq!((woken.index(), woken.json()), (read.index(), read.json()));
            }
        }
    });
}

#[test]
fn a_query_does_not_get_an_outdated_write_whose_response_is_late() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let one = cluster.agent("a").await;
        let other = cluster.agent("b").await;
        let id = create(&one, json!({})).await;
        assert!(acquire(&one, "k", &id).await);
        let index = one.get("/v1/kv/k").await.index();
        cluster.delay("a", SECOND / 2);
        let release = one.request("PUT", &format!("/v1/kv/k?release={id}")).body("old").start();
        while entry(&other, "k").await.get("Session").is_some() {
            sleep(SECOND / 100).await;
        }
        assert!(put(&other, "k", "new").await);
        cluster.heal("a");
        assert_eq!(one.get(&format!("/v1/kv/k?raw&index={index}")).await.text(), "new");
        assert_eq!(release.reply().await.json(), true);
    });
}

#[test]
fn reads_write_nothing_to_the_log() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        let holder = create(&agent, json!({})).await;
        let other = create(&agent, json!({})).await;
        assert!(acquire(&agent, "k", &holder).await);
        let entry_count = async || cluster.admin().status().await.unwrap().raft_index;
        let before = entry_count().await;
        for _ in 0..50 {
            assert!(exists(&agent, &holder).await && !acquire(&agent, "k", &other).await);
            assert_eq!(entry(&agent, "k").await["Session"], holder);
            let reads = (0..64).map(|n| json!({"KV": {"Verb": "get-or-empty", "Key": n.to_string()}}));
            agent.put("/v1/txn", reads.collect()).await.ok();
        }
        // Renewals and the leader's clock write a few entries too.
        assert!(entry_count().await - before < 50);
    });
}

#[test]
fn the_delays_that_nobody_needs_are_removed() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        let terms = json!({"Behavior": "delete", "LockDelay": "1ms"});
        let dead = create(&agent, terms.clone()).await;
        let live = create(&agent, terms).await;
        assert!(acquire(&agent, "dead", &dead).await && acquire(&agent, "live", &live).await);
        destroy(&agent, &dead).await;
        // An agent sweeps at its start, and then once a minute.
        cluster.restart("a");
        agent.wait_until_listening().await;
        let delays = async || keys(&cluster, "/consul/lock-delays/").await;
        eventually("one record is left", async || delays().await.len() == 1).await;
        assert_eq!(delays().await[0].key, "/consul/lock-delays/live");
        assert!(exists(&agent, &live).await, "sessions survive a restart");
    });
}

#[test]
fn sessions_end_with_their_agent_unless_they_have_no_checks() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let dying = cluster.agent_with("a", |settings| settings.ttl = 3 * SECOND).await;
        let other = cluster.agent("b").await;
        let bound = [create(&dying, json!({})).await, create(&dying, json!({"TTL": "1h"})).await];
        let free = [create(&dying, json!({"Checks": []})).await, create(&other, json!({"TTL": "1h"})).await];
        cluster.kill("a");
        wait_for_end(&other, &bound).await;
        for id in &free {
            assert!(exists(&other, id).await && acquire(&other, id, id).await);
        }
        assert!(explanation(&cluster, &bound[1]).await.contains("the agent of its node has stopped"));
    });
}

#[test]
fn a_session_ends_when_one_of_its_checks_fails_or_is_removed() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let owner = cluster.agent("a").await;
        let other = cluster.agent("b").await;
        register(&owner, with_ttl("1")).await;
        for name in ["disk", "memory"] {
            owner
                .put("/v1/agent/check/register", json!({"Name": name, "TTL": "1h", "Status": "passing"}))
                .await
                .ok();
        }
        let checks = async || other.get("/v1/health/node/a").await.json();
        eventually("the other agent knows them", async || checks().await.as_array().map(Vec::len) == Some(4))
            .await;
        let on_disk = json!({"Node": "a", "Checks": ["disk"]});
        let ends = [
            ("warn/disk", vec![]),
            (
                "fail/service:1",
                vec![
                    create(&other, json!({"Node": "A", "ServiceChecks": [{"ID": "service:1"}], "TTL": "1h"}))
                        .await,
                ],
            ),
            (
                "deregister/memory",
                vec![create(&owner, json!({"NodeChecks": ["serfHealth", "memory"]})).await],
            ),
            ("fail/disk", vec![create(&owner, on_disk.clone()).await, create(&other, on_disk.clone()).await]),
        ];
        register(&owner, with_ttl("1")).await;
        for (at, (change, sessions)) in ends.iter().enumerate() {
            for id in ends[at..].iter().flat_map(|(_, ids)| ids) {
                assert!(exists(&other, id).await, "before {change}");
            }
            owner.put(&format!("/v1/agent/check/{change}"), json!({})).await.ok();
            wait_for_end(&other, sessions).await;
        }
        assert!(explanation(&cluster, &ends[3].1[0]).await.contains("its check disk is critical"));
        owner.put("/v1/session/create", on_disk).await.fails(500, "Check 'disk' is in critical state");
    });
}

#[test]
fn a_holder_learns_that_its_agent_is_cut_off_before_another_gets_the_key() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let cut_off = cluster.agent_with("a", |settings| settings.ttl = 3 * SECOND).await;
        let other = cluster.agent("b").await;
        let holder = create(&cut_off, json!({"TTL": "1h", "LockDelay": "3s"})).await;
        let next = create(&other, json!({})).await;
        assert!(acquire(&cut_off, "k", &holder).await);
        let monitor = cut_off.block("/v1/kv/k?consistent").await;
        cluster.partition("a");
        monitor.reply().await.fails(500, "the agent has lost the lease of its node");
        // A retry does not wait for the cluster.
        cut_off.get("/v1/kv/k?consistent").await.fails(500, "the agent has lost the lease of its node");
        assert!(!acquire(&other, "k", &next).await);
        eventually("the other gets the key", async || acquire(&other, "k", &next).await).await;
        cluster.heal("a");
        eventually("the agent is a node again", async || {
            cut_off.put("/v1/session/create", json!({})).await.status == 200
        })
        .await;
    });
}

#[test]
fn locks_survive_an_outage_of_the_cluster() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent_with("a", |settings| settings.ttl = 60 * SECOND).await;
        let id = create(&agent, json!({})).await;
        assert!(acquire(&agent, "k", &id).await);
        let monitor = agent.block("/v1/kv/k").await;
        cluster.kill("m1");
        assert_eq!(monitor.reply().await.status, 500);
        cluster.restart("m1");
        agent.wait_until_healthy().await;
        assert_eq!(entry(&agent, "k").await["Session"], id);
    });
}

#[test]
fn a_full_store_keeps_reads_renewals_and_deletions() {
    simulate(async || {
        let cluster = TestCluster::start_with(1, &[SMALL_QUOTA]).await;
        let agent = cluster.agent("a").await;
        let id = create(&agent, json!({"TTL": "1h"})).await;
        assert!(acquire(&agent, "k", &id).await && put(&agent, "old", "x").await);
        cluster.fill_store().await;
        agent.request("PUT", "/v1/kv/new").send().await.fails(507, "space exceeded");
        agent.put("/v1/session/create", json!({})).await.fails(507, "space exceeded");
        agent.put(&format!("/v1/session/renew/{id}"), json!({})).await.ok();
        assert_eq!(agent.delete("/v1/kv/old").await.json(), true);
        destroy(&agent, &id).await;
        assert_eq!(entry(&agent, "k").await.get("Session"), None);
    });
}

#[test]
fn an_agent_that_a_full_store_keeps_out_ends_the_sessions_of_dead_nodes() {
    simulate(async || {
        let cluster = TestCluster::start_with(1, &[SMALL_QUOTA]).await;
        let dead = cluster.agent_with("b", |settings| settings.ttl = 3 * SECOND).await;
        let id = create(&dead, json!({"TTL": "1h"})).await;
        cluster.fill_store().await;
        cluster.kill("b");
        let agent = cluster.agent("a").await;
        eventually("the end of the session", async || {
            agent.get("/v1/catalog/nodes").await.ok();
            !exists(&agent, &id).await
        })
        .await;
    });
}

#[test]
fn an_agent_above_the_rate_limit_releases_locks_and_destroys_sessions() {
    simulate(async || {
        let cluster = TestCluster::start_with(1, &["--max-client-request-rate=5"]).await;
        let agent = cluster.agent("a").await;
        let session = create(&agent, json!({})).await;
        assert!(acquire(&agent, "job", &session).await);
        let others: Vec<_> = (0..60).map(|_| agent.request("GET", "/v1/session/list").start()).collect();
        tokio::time::sleep(SECOND).await;
        let began = Instant::now();
        assert!(put(&agent, &format!("job?release={session}"), "").await);
        destroy(&agent, &session).await;
        assert!(began.elapsed() < SECOND, "they have not competed with {} other requests", others.len());
    });
}

//! Locks, elections and registrations that programs take through the agent's API for holds.

mod faults;
mod instances;

use std::time::Duration;

use serde_json::{Value, json};
use tenure_client::{Delete, KeyRange, LeaseId};
use tenure_testkit::{Pending, Reply, Request, SMALL_QUOTA, TestAgent, TestCluster, eventually, simulate};
use tokio::time::{Instant, sleep};

use super::{HOUR, SECOND, keys};

fn request(agent: &TestAgent, body: Value) -> Request {
    agent.request("POST", "/api/v1/holds").json(&body)
}

async fn take(agent: &TestAgent, body: Value) -> Value {
    request(agent, body).send().await.json()
}

/// Returns when the request is in the queue of the lock `a`.
async fn enqueue(cluster: &TestCluster, agent: &TestAgent, body: Value) -> Pending {
    let length = keys(cluster, "a/").await.len();
    let pending = request(agent, body).start();
    wait_for_length(cluster, length + 1).await;
    pending
}

async fn wait_for_length(cluster: &TestCluster, length: usize) {
    eventually(&format!("{length} claims"), async || keys(cluster, "a/").await.len() == length).await;
}

fn path(hold: &Value) -> String {
    format!("/api/v1/holds/{}", hold["hold"].as_str().expect("an ID"))
}

fn lease(hold: &Value) -> LeaseId {
    hold["lease"].as_str().expect("a text").parse().expect("an ID")
}

async fn renew(agent: &TestAgent, hold: &Value) -> Reply {
    agent.put(&path(hold), json!({})).await
}

async fn watch(agent: &TestAgent, hold: &Value) -> Pending {
    let pending = agent.request("GET", &format!("{}?wait=1h", path(hold))).start();
    sleep(SECOND).await;
    pending
}

fn assert_lost(reply: Reply, reason: &str) {
    reply.fails(410, &format!(r#""reason":"{reason}""#));
}

#[test]
fn programs_and_libraries_share_one_queue() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let agent = cluster.agent("a").await;
        let first = take(&agent, json!({"lock": "a", "ttl": "1h"})).await;
        request(&agent, json!({"lock": "a", "wait": "0s"})).send().await.fails(409, r#""reason":"held""#);
        request(&agent, json!({"lock": "a", "wait_ms": 300})).send().await.fails(409, "held by someone else");
        wait_for_length(&cluster, 1).await;

        let session = cluster.client("library").session("library").open().await.unwrap();
        let second = cluster.spawn("library", session.lock("a").acquire());
        wait_for_length(&cluster, 2).await;
        let third = enqueue(&cluster, &agent, json!({"lock": "a"})).await;
        // The waiter outlasts its TTL.
        sleep(60 * SECOND).await;

        for _ in 0..2 {
            agent.delete(&path(&first)).await.ok();
        }
        assert_lost(renew(&agent, &first).await, "released");
        let second = second.await.unwrap().unwrap();
        let token = second.token();
        second.release().await.unwrap();
        let third = third.reply().await.json();
        assert!(first["token"].as_i64() < Some(token) && Some(token) < third["token"].as_i64());
        assert_eq!(keys(&cluster, "a/").await[0].key, third["key"].as_str().unwrap());
        assert!((60_000..71_000).contains(&third["valid_ms"].as_u64().unwrap()), "{third}");
    });
}

#[test]
fn a_program_that_stops_renewing_loses_the_lock_only_after_its_deadline() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let agent = cluster.agent("a").await;
        // A shared lock takes the way through a session.
        for is_shared in [false, true] {
            let hold = take(&agent, json!({"lock": "a", "shared": is_shared})).await;
            let next = enqueue(&cluster, &agent, json!({"lock": "a"})).await;
            sleep(5 * SECOND).await;
            let sent_at = Instant::now();
            let valid =
                Duration::from_millis(renew(&agent, &hold).await.json()["valid_ms"].as_u64().unwrap());
            let next = next.reply().await.json();
            assert!(9 * SECOND < valid && valid < sent_at.elapsed() && sent_at.elapsed() < 11 * SECOND);
            assert_lost(renew(&agent, &hold).await, "expired");
            assert_lost(agent.delete(&path(&hold)).await, "expired");
            agent.delete(&path(&next)).await.ok();
        }
    });
}

#[test]
fn a_renewal_fails_unless_the_cluster_has_committed_it() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let agent = cluster.agent("a").await;
        let hold = take(&agent, json!({"lock": "a", "ttl": "1h"})).await;
        cluster.members().iter().for_each(|member| cluster.hang_disk(member));
        assert_eq!(renew(&agent, &hold).await.status, 503);
    });
}

#[test]
fn a_hold_outlasts_its_agent_and_a_hung_leader() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let (agent, other) = (cluster.agent("a").await, cluster.agent("b").await);
        let hold = take(&agent, json!({"lock": "a"})).await;
        let waiter = enqueue(&cluster, &agent, json!({"lock": "a"})).await;
        agent.stop().await;
        waiter.reply().await.fails(503, "the agent is stopping");
        wait_for_length(&cluster, 1).await;

        renew(&other, &hold).await.ok();
        cluster.pause(cluster.leader().await);
        let began = Instant::now();
        eventually("a renewal", async || renew(&other, &hold).await.status == 200).await;
        assert!(began.elapsed() < 3 * SECOND, "{:?}", began.elapsed());
        other.delete(&path(&hold)).await.ok();
    });
}

#[test]
fn a_waiter_that_disconnects_leaves_the_queue() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        take(&agent, json!({"lock": "a", "ttl": "1h"})).await;
        let waiter = cluster.spawn("program", request(&agent, json!({"lock": "a", "ttl": "1h"})).try_send());
        wait_for_length(&cluster, 2).await;
        waiter.abort();
        wait_for_length(&cluster, 1).await;
    });
}

#[test]
fn a_loss_is_reported_at_once_with_its_cause() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        let admin = cluster.admin();
        for (cause, text) in
            [("broken", "was broken: stuck"), ("revoked", "revoked: drained"), ("broken", "deleted")]
        {
            let hold = take(&agent, json!({"lock": "a", "ttl": "1h"})).await;
            agent.get(&format!("{}?wait=1s", path(&hold))).await.ok();
            let watch = watch(&agent, &hold).await;
            let began = Instant::now();
            let token = hold["token"].as_i64().unwrap();
            match (cause, text) {
                ("revoked", _) => drop(admin.revoke_all(&[lease(&hold)], "drained").await.unwrap()),
                (_, "deleted") => drop(admin.delete(Delete::new(KeyRange::prefix("a/"))).await.unwrap()),
                _ => drop(admin.break_lock(b"a", lease(&hold), token, "stuck").await.unwrap()),
            }
            watch.reply().await.fails(410, text);
            assert!(began.elapsed() < SECOND);
            assert_lost(renew(&agent, &hold).await, cause);
            assert_lost(agent.delete(&path(&hold)).await, cause);
        }
    });
}

#[test]
fn observers_see_each_leader() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        let mut leaders = agent.events("/api/v1/leader?name=a").await;
        assert_eq!(leaders.event().await, Value::Null);
        let first = take(&agent, json!({"lock": "a", "value": "one"})).await;
        let expected = json!({"value": "one", "token": first["token"], "lease": first["lease"]});
        assert_eq!(leaders.event().await, expected);
        let _second = enqueue(&cluster, &agent, json!({"lock": "a", "value": "two"})).await;
        agent.delete(&path(&first)).await.ok();
        assert_eq!(leaders.event().await["value"], "two");
        assert_eq!(agent.get("/api/v1/leader?name=a").await.json()["value"], "two");
    });
}

#[test]
fn callers_have_their_own_permissions_and_not_those_of_the_agent() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let login = cluster.add_user("agent", [KeyRange::prefix("")]).await;
        cluster.add_user("shop", [KeyRange::prefix("shop/")]).await;
        let agent = cluster.agent_as("a", login, |_| ()).await;
        // `shop:shop` and `shop:wrong`
        let (shop, wrong) = ("Basic c2hvcDpzaG9w", "Basic c2hvcDp3cm9uZw==");
        let lock = |name: &str, login: &str| {
            request(&agent, json!({"lock": name})).header("Authorization", login).send()
        };

        request(&agent, json!({"lock": "shop/a"})).send().await.fails(401, "Authorization");
        for login in [wrong, "Bearer made-up", "Basic !", "Digest a"] {
            lock("shop/a", login).await.fails(401, "Authorization");
        }
        lock("bank/a", shop).await.fails(403, "bank/a/");
        request(&agent, json!({"service": "web"}))
            .header("Authorization", shop)
            .send()
            .await
            .fails(403, "caller");

        let hold = lock("shop/a", shop).await.json();
        for method in ["GET", "PUT", "DELETE"] {
            agent.request(method, &path(&hold)).send().await.fails(401, "Authorization");
            agent.request(method, &path(&hold)).header("Authorization", shop).send().await.ok();
        }
    });
}

#[test]
fn a_made_up_id_ends_no_lease() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        let hold = take(&agent, json!({"lock": "a"})).await;
        assert_lost(agent.delete(&path(&hold).replace("holds/", "holds/0")).await, "unknown");
        agent.delete(&format!("/api/v1/holds/{}", lease(&hold))).await.fails(400, "the field `hold`");
        renew(&agent, &hold).await.ok();
    });
}

#[test]
fn a_full_store_refuses_new_locks_but_not_renewals_and_releases() {
    simulate(async || {
        let cluster = TestCluster::start_with(1, &[SMALL_QUOTA]).await;
        let agent = cluster.agent("a").await;
        let hold = take(&agent, json!({"lock": "a", "ttl_ms": HOUR.as_millis() as u64})).await;
        cluster.fill_store().await;
        request(&agent, json!({"lock": "b"})).send().await.fails(507, "space");
        renew(&agent, &hold).await.ok();
        agent.delete(&path(&hold)).await.ok();
    });
}

#[test]
fn wrong_requests_name_their_field() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        take(&agent, json!({"lock": "s", "permits": 2})).await;
        for (body, text) in [
            (json!({}), "either a lock or a service"),
            (json!({"lock": "a", "service": "b"}), "either a lock or a service"),
            (json!({"lock": "a".repeat(2049)}), "2048 bytes"),
            (json!({"lock": "a", "ttl_ms": 0}), "field ttl"),
            (json!({"lock": "a", "ttl_ms": u64::MAX}), "the maximum is"),
            (json!({"lock": "a", "ttl": 10}), "field ttl"),
            (json!({"lock": "a", "permits": 0}), "field permits"),
            (json!({"lock": "s", "permits": 3}), "has 2 permits"),
            (json!({"lock": "a", "ephemeral": true}), "needs permits"),
            (json!({"lock": "a", "shared": true, "permits": 2}), "only one of"),
            (json!({"lock": "a", "value": "\0shared"}), "zero byte"),
            (json!({"lock": "a", "holder": "h".repeat(300)}), "field holder"),
            (json!({"lock": "a", "wiat": "1s"}), "did you mean wait"),
            (json!({"service": "a/b"}), "slash"),
            (json!({"service": "a", "address": "::"}), "clients cannot connect"),
            (json!({"service": "a", "output": "fine"}), "needs a status"),
        ] {
            request(&agent, body).send().await.fails(400, text);
        }
    });
}

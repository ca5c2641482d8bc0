//! The routes for lists of locks, long queues and earlier holders.

use serde_json::{Value, json};
use tenure_client::{Client, Delete, LeaseId, Put, claim_key, leases::NewLease};

use super::all_pages;
use crate::harness::{Agent, Endpoints, Server, block_on};

const SHARED: &str = "\0shared";
const PERMITTED: &str = "\0permitted";

/// Grants the leases 1 to `count`. Their holders are `h1` and so on.
async fn grant(client: &Client, count: i64) {
    let lease = |id| NewLease { id, ttl_ms: 3_600_000, holder: format!("h{id}"), ..NewLease::default() };
    client.grant_all((1..=count).map(lease).collect()).await.expect("leases");
}

/// Returns the token.
async fn claim(client: &Client, lock: &str, id: i64, value: &'static str) -> i64 {
    let put = Put::new(claim_key(lock.as_bytes(), LeaseId(id)), value).lease(LeaseId(id));
    client.put(put).await.expect("a claim").header.expect("a header").revision
}

/// Returns the revision.
async fn release(client: &Client, lock: &str, id: i64) -> i64 {
    let deleted = client.delete(Delete::key(claim_key(lock.as_bytes(), LeaseId(id)))).await;
    deleted.expect("a deletion").header.expect("a header").revision
}

/// These fields of each row.
fn table(rows: &Value, fields: &[&str]) -> Value {
    let row = |row: &Value| {
        fields.iter().map(|field| row.pointer(field).cloned().unwrap_or_default()).collect::<Value>()
    };
    rows.as_array().expect("a list").iter().map(row).collect()
}

#[test]
fn locks_are_listed_by_name_or_by_their_queues() {
    let server = Server::start();
    let (admin, agent) = (server.admin(), Agent::start(&server.admin(), &[]));
    block_on(async {
        let client = admin.client();
        grant(&client, 12).await;
        client.put(Put::new("pool", "2")).await.expect("permits");
        client.put(Put::new("data/key", "v")).await.expect("a key");
        let locks = [
            ("a/b", 1, ""),
            ("a", 2, ""),
            ("long", 11, ""),
            ("readers", 12, SHARED),
            ("pool", 3, PERMITTED),
            ("data", 1, ""),
        ];
        for (lock, count, value) in locks {
            for id in 1..=count {
                claim(&client, lock, id, value).await;
            }
        }
    });
    let listed = |query: &str| {
        let rows = agent.get(&format!("/api/v1/locks?{query}")).json();
        assert_eq!(rows, json!(all_pages(&agent, &format!("/api/v1/locks?{query}"))), "{query}");
        table(&rows, &["/name", "/holders", "/waiting"])
    };
    assert_eq!(agent.get("/api/v1/locks").json(), admin.json(&["lock", "ls"]));
    assert_eq!(
        listed(""),
        json!([
            ["a", 1, 1],
            ["a/b", 1, 0],
            ["data", 1, 0],
            ["long", 1, 10],
            ["pool", 2, 1],
            ["readers", 12, 0]
        ])
    );
    assert_eq!(listed("prefix=a/"), json!([["a/b", 1, 0]]));
    assert_eq!(listed("contended"), json!([["long", 1, 10], ["pool", 2, 1], ["a", 1, 1]]));
    assert_eq!(listed("contended&prefix=p"), json!([["pool", 2, 1]]));
    agent.get("/api/v1/locks?contended&page=eg").fails(400, "next_page");

    let queue =
        |name: &str| table(&json!(all_pages(&agent, &format!("/api/v1/lock?name={name}"))), &["/holder"]);
    assert_eq!(queue("a"), json!([["h1"], ["h2"]]));
    assert_eq!(queue("readers"), (1..=12).map(|id| json!([format!("h{id}")])).collect::<Value>());
    agent.get("/api/v1/lock?name=a&page=eg").fails(400, "parameter page");
}

/// It also passes with etcd.
#[test]
fn a_queue_and_its_history_need_only_keys() {
    let server = Server::start_any();
    let (admin, agent) = (server.admin(), Agent::start(&server.admin(), &[]));
    let (ids, tokens, released) = block_on(async {
        let (client, mut ids, mut tokens) = (admin.client(), Vec::new(), Vec::new());
        for _ in 0..4 {
            let id = client
                .grant_anywhere(NewLease { ttl_ms: 3_600_000, ..NewLease::default() })
                .await
                .expect("a lease");
            tokens.push(claim(&client, "a", id.0, "").await);
            ids.push(id);
        }
        let released = release(&client, "a", ids[0].0).await;
        (ids.iter().map(LeaseId::to_string).collect::<Vec<_>>(), tokens, released)
    });
    let queue = table(
        &json!(all_pages(&agent, "/api/v1/lock?name=a")),
        &["/id", "/claims/0/token", "/claims/0/ahead"],
    );
    assert_eq!(queue, (1..4).map(|at| json!([ids[at], tokens[at], at - 1])).collect::<Value>());
    let history = table(
        &agent.get("/api/v1/lock/history?name=a").json(),
        &["/lease", "/from_revision", "/until_revision"],
    );
    assert_eq!(history, json!([[ids[1], released, null], [ids[0], tokens[0], released]]));
    let summary = agent.get("/api/v1/summary").json();
    assert_eq!(
        (&summary["revision"], summary["totals"].is_object()),
        (&json!(released), summary["is_tenure"] == true)
    );
}

#[test]
fn the_history_has_those_that_held_the_lock_and_survives_a_compaction() {
    let server = Server::start();
    let (admin, agent) = (server.admin(), Agent::start(&server.admin(), &[]));
    let history = || agent.get("/api/v1/lock/history?name=a").json();
    assert_eq!(history(), json!([]));
    let (tokens, released) = block_on(async {
        let (client, mut tokens) = (admin.client(), Vec::new());
        grant(&client, 5).await;
        claim(&client, "a/other", 5, "").await;
        for id in 1..=4 {
            tokens.push(claim(&client, "a", id, "").await);
        }
        // This one only waited.
        release(&client, "a", 2).await;
        (tokens, release(&client, "a", 1).await)
    });
    // The first lease has no keys left, so its end has the revision of the release.
    admin.done(&["lease", "revoke", "1"]);
    admin.done(&["lease", "revoke", "3", "--reason", "stuck"]);
    let turns = history();
    assert_eq!(
        table(&turns, &["/holder", "/token", "/from_revision", "/until_revision", "/end/reason"]),
        json!([
            ["h4", tokens[3], released + 1, null, null],
            ["h3", tokens[2], released, released + 1, "stuck"],
            ["h1", tokens[0], tokens[0], released, null]
        ])
    );
    let dates = [&turns[2]["from"], &turns[2]["until"], &turns[1]["end"]["at"]];
    assert!(dates.iter().all(|date| date.is_string()) && dates[0].as_str() <= dates[1].as_str(), "{turns}");
    let [began, passed, revoked] = dates;
    assert_eq!(
        table(&turns, &["/from", "/until"]),
        json!([[revoked, null], [passed, revoked], [began, passed]])
    );

    let fields = ["/holder", "/from_revision", "/from_is_exact"];
    admin.done(&["compact", &released.to_string()]);
    assert_eq!(table(&history(), &fields), json!([["h4", released + 1, true], ["h3", tokens[2], false]]));
    admin.done(&["compact", &(released + 1).to_string()]);
    assert_eq!(table(&history(), &fields), json!([["h4", tokens[3], false]]));
    agent.get("/api/v1/lock/history").fails(400, "parameter name: is missing");
}

#[test]
fn the_history_has_the_last_holders_of_long_queues_and_semaphores() {
    let server = Server::start();
    let (admin, agent) = (server.admin(), Agent::start(&server.admin(), &[]));
    let holders =
        |name: &str| table(&agent.get(&format!("/api/v1/lock/history?name={name}")).json(), &["/holder"]);
    let expected =
        |ids: std::ops::RangeInclusive<i64>| ids.rev().map(|id| json!([format!("h{id}")])).collect::<Value>();
    block_on(async {
        let client = admin.client();
        grant(&client, 80).await;
        client.put(Put::new("pool", "2")).await.expect("permits");
        for id in 1..=80 {
            claim(&client, "a", id, "").await;
            claim(&client, "readers", id, if id == 1 { "" } else { SHARED }).await;
            claim(&client, "pool", id, PERMITTED).await;
        }
        // The first window of revisions begins after the claims.
        let filler = NewLease { ttl_ms: 3_600_000, resource: "filler".into(), ..NewLease::default() };
        client.grant_all(vec![filler; 600]).await.expect("leases");
        for id in 1..=25 {
            release(&client, "a", id).await;
        }
        release(&client, "readers", 1).await;
        client.put(Put::new("pool", "3")).await.expect("permits");
    });
    assert_eq!(holders("a"), expected(7..=26));
    assert_eq!(holders("readers"), expected(61..=80));
    assert_eq!(holders("pool"), expected(1..=3));
}

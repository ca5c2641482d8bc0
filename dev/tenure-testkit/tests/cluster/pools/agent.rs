//! A program works in a pool through the agent's API.

use serde_json::json;
use tenure_testkit::{TestCluster, simulate};

use super::Worker;

#[test]
fn a_program_shares_a_pool_with_a_library() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("agent").await;
        let join = async |body| agent.request("POST", "/api/v1/holds").json(&body).send().await;
        join(json!({"pool": "a"})).await.fails(404, "does not exist");
        join(json!({"pool": "a", "slots": 0})).await.fails(400, "at least 1");
        let mut holders = agent.events("/api/v1/pools/a/holders").await;
        assert_eq!(holders.event().await, json!([]));
        let hold = join(json!({"pool": "a", "slots": 2, "ttl": "1h", "address": "here"})).await.json();
        join(json!({"pool": "a", "slots": 3})).await.fails(409, "has 2 slots, not 3");
        while holders.event().await[1]["address"] != "here" {}

        let path = format!("/api/v1/holds/{}", hold["hold"].as_str().unwrap());
        let mut slots = agent.events(&format!("{path}/slots")).await;
        let first = slots.event().await;
        assert_eq!((&first["is_complete"], &first["slots"][1]["order"]), (&json!(true), &json!("work")));
        let library = Worker::named(&cluster, "library", 2);
        let stop = slots.event().await;
        assert_eq!((&stop["slots"][0]["slot"], &stop["slots"][0]["order"]), (&json!(1), &json!("stop")));
        assert!(library.held().is_empty());
        let release =
            agent.request("POST", &format!("{path}/release")).json(&json!({"slots": stop["slots"]}));
        release.send().await.ok();
        library.wait_for(1).await;
        assert_eq!(slots.event().await["removed"], json!([1]));

        agent.put(&path, json!({})).await.ok();
        agent.request("DELETE", &path).send().await.ok();
        library.wait_for(2).await;
        assert_eq!(slots.event().await["has_left"], true);
        agent.get(&format!("{path}/slots")).await.fails(410, "released");
        assert_eq!(agent.get("/api/v1/pools").await.json()[0]["held_count"], 2);
        agent.get("/api/v1/pools/b").await.fails(404, "does not exist");
    });
}

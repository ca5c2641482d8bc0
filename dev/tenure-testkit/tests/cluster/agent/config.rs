//! Overrides of configuration items expire.

use serde_json::{Value, json};
use tenure_testkit::{TestAgent, TestCluster, eventually, simulate};

const SHOP: &str = "/api/v1/config/shop";

/// Reads a list with one row on each page.
async fn all_pages(agent: &TestAgent, path: &str) -> Vec<Value> {
    let mut rows = Vec::new();
    let mut page = String::new();
    loop {
        let reply = agent.get(&format!("{path}&limit=1&page={page}")).await;
        let next = reply.header("Tenure-Next-Page").map(str::to_owned);
        rows.extend(reply.json().as_array().expect("a list").clone());
        let Some(next) = next else { return rows };
        page = next;
    }
}

#[test]
fn expired_overrides_are_listed_with_their_set_and_item() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        let path = format!("{SHOP}/expired");
        agent.get(&path).await.fails(404, "shop");
        agent.put(SHOP, json!({"workers": 8})).await.ok();
        assert_eq!(agent.get(&path).await.json(), json!([]));
        for item in ["workers", "banner"] {
            agent
                .put(&format!("{SHOP}/overrides/{item}?author=ann"), json!({"value": 9, "for": "1s"}))
                .await
                .ok();
        }
        eventually("both have expired", async || agent.get(&path).await.json()[1].is_object()).await;
        let rows = all_pages(&agent, &format!("{path}?")).await;
        let rows: Vec<_> = rows.iter().map(|row| json!([row["set"], row["item"], row["by"]])).collect();
        assert_eq!(rows, [json!(["shop", "banner", "ann"]), json!(["shop", "workers", "ann"])]);
    });
}

#[test]
fn the_history_has_the_value_and_the_end_of_each_override() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        agent.put(SHOP, json!({"workers": 8})).await.ok();
        for (item, value, time) in [("workers", 1, "1h"), ("workers", 2, "1s"), ("token", 3, "1h")] {
            agent
                .put(&format!("{SHOP}/overrides/{item}?author=ann"), json!({"value": value, "for": time}))
                .await
                .ok();
        }
        let history = async |query: &str| agent.get(&format!("{SHOP}/history/overrides{query}")).await.json();
        eventually("one has expired", async || history("").await["overrides"][1]["end"] == "expired").await;
        agent.delete(SHOP).await.ok();
        let all = history("").await;
        assert_eq!(all["overrides"][0]["ttl_ms"], 3_600_000);
        let rows = all["overrides"].as_array().expect("a list").iter();
        let rows: Value = rows.map(|row| json!([row["value"], row["end"], row["by"]])).collect();
        assert_eq!(
            rows,
            json!([[1, "replaced", "ann"], [2, "expired", "ann"], ["••••••••", "ended_early", "ann"]])
        );
        let last = history("?limit=1&show_secrets").await;
        assert_eq!((&last["overrides"][0]["value"], &last["has_older"]), (&json!(3), &json!(true)));

        agent.put("/api/v1/config/shop-2", json!({})).await.ok();
        agent.delete("/api/v1/config/shop-2").await.ok();
        let deleted = all_pages(&agent, "/api/v1/config?deleted").await;
        assert_eq!(deleted.iter().map(|row| row["set"].clone()).collect::<Vec<_>>(), ["shop", "shop-2"]);
    });
}

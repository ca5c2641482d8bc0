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

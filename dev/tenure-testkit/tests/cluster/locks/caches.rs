//! Caches whose server loses its data.

use tenure_client::{Cache, Client, Put};
use tenure_testkit::{TestCluster, eventually, simulate};

use super::HOUR;

async fn text(cache: &Cache, key: &str) -> Option<String> {
    let answer = cache.get(key).await.expect("an answer");
    answer.value.map(|kv| String::from_utf8(kv.value.into()).expect("text"))
}

async fn put(client: &Client, key: &'static str, value: &'static str) {
    client.put(Put::new(key, value)).await.expect("put");
}

#[test]
fn a_cache_is_loaded_again_if_the_new_cluster_has_the_same_id() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        put(&cluster.patient_client("a"), "a/old", "one").await;
        let cache = cluster.patient_client("far").cache("a/").max_stale(HOUR).open().await.expect("opened");
        cluster.refuse("far");
        cluster.replace_data();
        for key in ["a/new", "b", "b", "b"] {
            put(&cluster.patient_client("a"), key, "two").await;
        }
        cluster.heal("far");
        eventually("it has the new key", async || text(&cache, "a/new").await).await;
        assert_eq!(text(&cache, "a/old").await, None);
    });
}

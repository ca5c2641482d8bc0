//! Configuration sets as Consul's keys: their folders, and outages.

use serde_json::json;
use tenure_agent::config;
use tenure_client::Login;
use tenure_testkit::{TestAgent, TestCluster, simulate};

use super::kv::put;

#[test]
fn sets_need_neither_the_cluster_nor_a_permission_for_other_keys() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let shop = config::ConfigSet::new(&cluster.admin(), "shop").unwrap();
        shop.put(&config::Author::default(), "workers", json!(4)).await.unwrap();
        let allowed = ["shop", "common"].map(|set| config::key_ranges(Some(set)).unwrap());
        let ann = cluster.add_user("ann", allowed.concat()).await;
        let agents = [
            cluster.agent_as("a", ann, |_| {}).await,
            cluster.agent_as("b", Login::password("root", "root"), |_| {}).await,
        ];
        let statuses = async |agent: &TestAgent| {
            let mut statuses = Vec::new();
            for path in ["shop/?recurse", "shop?recurse", "common/?recurse", "common?recurse", "common/a"] {
                statuses.push(agent.get(&format!("/v1/kv/config/{path}")).await.status);
            }
            statuses
        };
        for agent in &agents {
            assert_eq!(statuses(agent).await, [200, 200, 404, 404, 404]);
        }
        assert!(put(&agents[1], "config/web/data", "x").await);
        agents[1].get("/v1/kv/config/web/?recurse").await.ok();
        cluster.kill("m1");
        assert_eq!(statuses(&agents[1]).await, [200, 200, 404, 404, 404]);
        assert_eq!(agents[1].get("/v1/kv/config/web/?recurse").await.status, 500);
    });
}

#[test]
fn a_folder_of_a_set_is_listed_by_its_prefix() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let agent = cluster.agent("a").await;
        let db =
            json!({"url": "pg", "pool": {"size": 5}, "pool/size": 6, "hosts": [{"port": 1}], "r/w": true});
        agent.put("/api/v1/config/shop", json!({"db": db, "dbx": 1, "a/b.c": 2, "a": {"d": 3}})).await.ok();
        let get = async |path: &str| agent.get(&format!("/v1/kv/config/shop/{path}")).await;
        for (path, names) in [
            ("db/?keys", &["db/hosts[0]/port", "db/pool/size", "db/r/w", "db/url"][..]),
            ("db/?keys&separator=/", &["db/hosts[0]/", "db/pool/", "db/r/", "db/url"]),
            ("db/u?keys", &["db/url"]),
            ("db.u?keys", &["db.url"]),
            ("a/?keys", &["a/b.c"]),
        ] {
            let keys: Vec<_> = names.iter().map(|name| format!("config/shop/{name}")).collect();
            assert_eq!(get(path).await.json(), json!(keys), "{path}");
        }
        for entry in get("db/?recurse").await.json().as_array().unwrap() {
            assert_eq!(
                agent.get(&format!("/v1/kv/{}", entry["Key"].as_str().unwrap())).await.json()[0],
                *entry
            );
        }
        assert_eq!(get("db/url/?keys").await.status, 404);

        let blocked = agent.block("/v1/kv/config/shop/db/?keys").await;
        agent.put("/api/v1/config/shop", json!({"db": {"user": "ann"}})).await.ok();
        assert_eq!(blocked.reply().await.json(), json!(["config/shop/db/user"]));
    });
}

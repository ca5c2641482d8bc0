//! A web session exists only in its namespace.

use serde_json::json;
use tenure_agent::web_session::{TowerStore, WebSessions, namespace_key_range};
use tenure_client::Get;
use tenure_testkit::{TestCluster, simulate};
use tower_sessions::SessionStore;

use super::{change_nothing_but, content, create, data, shop};

#[test]
fn other_stores_cannot_read_change_or_end_a_session() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.client("a");
        let longer = WebSessions::with_namespace(client.clone(), "shop2").unwrap();
        let stores = [shop(client.clone()), longer, WebSessions::new(client)];
        for own in &stores {
            let (token, session) = own.create(content("admin", json!({})), None).await.unwrap();
            let cookie = token.to_string().parse().unwrap();
            for other in stores.iter().filter(|other| other.namespace() != own.namespace()) {
                assert_eq!(data(other, &token).await, None);
                assert_eq!(TowerStore::new(other.clone()).load(&cookie).await.unwrap(), None);
                assert_eq!(other.change(session.clone(), change_nothing_but("a")).await.unwrap(), None);
                assert!(other.rotate(session.clone()).await.unwrap().is_none());
                assert!(!other.end(token.id()).await.unwrap());
                assert_eq!(other.end_all("admin").await.unwrap(), 0);
            }
            assert!(TowerStore::new(own.clone()).load(&cookie).await.unwrap().is_some());
            assert_eq!(own.of_user("admin").await.unwrap(), [session]);
            assert_eq!(own.end_all("admin").await.unwrap(), 1);
        }
    });
}

#[test]
fn one_permission_covers_exactly_one_namespace() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        cluster.add_user("ann", [namespace_key_range("shop").unwrap()]).await;
        let sessions = shop(cluster.user("ann"));
        let id = create(&sessions, "a/b").await.id();
        let stored = cluster.admin().get(Get::prefix("/")).await.unwrap().kvs;
        let keys: Vec<_> = stored.into_iter().map(|kv| kv.key).collect();
        assert_eq!(
            keys,
            [
                format!("/web-sessions/shop/sessions-by-user/a%2Fb/{id}"),
                format!("/web-sessions/shop/sessions/{id}")
            ]
        );
        assert!(sessions.end(id).await.unwrap());
        let other = WebSessions::with_namespace(cluster.user("ann"), "shop2").unwrap();
        assert_eq!(other.get(id).await.unwrap_err().to_string(), "etcdserver: permission denied");
    });
}

#[test]
fn only_a_store_without_a_namespace_warns() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        for (host, new, count) in [("a", shop as fn(_) -> _, 0), ("b", WebSessions::new, 1)] {
            let client = cluster.client(host);
            cluster.spawn(host, async move { drop(TowerStore::new(new(client))) }).await.unwrap();
            assert_eq!(cluster.log(host).matches("no namespace").count(), count);
        }
    });
}

//! A web session exists only in its namespace.

use serde_json::json;
use tenure_agent::web_session::{TowerStore, WebSessions, namespace_key_range};
use tenure_client::{Get, LeaseId, Put};
use tenure_testkit::{TestCluster, simulate};
use tower_sessions::SessionStore;

use super::{change_nothing_but, content, create, data, shop};

#[test]
fn other_stores_cannot_read_change_or_end_a_session() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.client("a");
        let longer = WebSessions::with_namespace(client.clone(), "shop2").unwrap();
        let stores = [shop(client), longer];
        for own in &stores {
            let (token, session) = own.create(content("admin", json!({})), None).await.unwrap();
            let cookie = token.to_string().parse().unwrap();
            for other in stores.iter().filter(|other| other.namespace() != own.namespace()) {
                assert_eq!(data(other, &token).await, None);
                assert_eq!(TowerStore::new(other.clone()).without_users().load(&cookie).await.unwrap(), None);
                assert_eq!(other.change(session.clone(), change_nothing_but("a")).await.unwrap(), None);
                assert!(other.rotate(session.clone()).await.unwrap().is_none());
                assert!(!other.end(token.id()).await.unwrap());
                assert_eq!(other.end_all("admin").await.unwrap(), 0);
            }
            assert!(TowerStore::new(own.clone()).without_users().load(&cookie).await.unwrap().is_some());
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
        assert!(
            other
                .get(id)
                .await
                .unwrap_err()
                .to_string()
                .starts_with("etcdserver: permission denied; you need read")
        );
    });
}

#[test]
fn sessions_without_a_namespace_can_only_be_listed_and_ended() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.client("a");
        create(&shop(client.clone()), "ann").await;
        for kv in client.get(Get::prefix("/web-sessions/shop/")).await.unwrap().kvs {
            let old_key = kv.key.slice("/web-sessions/shop".len()..);
            client.put(Put::new(old_key, kv.value).lease(LeaseId(kv.lease))).await.unwrap();
        }
        let old = WebSessions::without_namespace(client);
        let [session] = old.of_user("ann").await.unwrap().try_into().unwrap();
        let refusals = [
            old.create(content("bob", json!({})), None).await.unwrap_err(),
            old.change(session.clone(), change_nothing_but("a")).await.unwrap_err(),
            old.rotate(session).await.unwrap_err(),
        ];
        assert!(refusals.iter().all(|refusal| refusal.to_string().contains("without a namespace")));
        assert_eq!(old.end_all("ann").await.unwrap(), 1);
    });
}

#[test]
fn the_store_for_tower_treats_a_damaged_session_as_missing() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let sessions = shop(cluster.client("a"));
        let token = create(&sessions, "ann").await;
        cluster
            .admin()
            .put(Put::new(format!("/web-sessions/shop/sessions/{}", token.id()), "{"))
            .await
            .unwrap();
        let store = TowerStore::new(sessions).user_in("user");
        assert_eq!(store.load(&token.to_string().parse().unwrap()).await.unwrap(), None);
    });
}

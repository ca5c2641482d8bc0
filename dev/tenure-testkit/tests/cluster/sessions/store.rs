//! The contract of `SessionStore`, which the store for `tower-sessions` implements. Each `Session` is one request.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use tenure_agent::web_session::{Token, TowerStore, WebSession, WebSessions};
use tenure_client::leases::{Lease, ListRequest};
use tenure_client::{Client, Get, KeyRange};
use tenure_testkit::{SMALL_QUOTA, TestCluster, eventually, simulate};
use tower_sessions::cookie::time::{self, OffsetDateTime};
use tower_sessions::session::{Id, Record};
use tower_sessions::session_store::Error;
use tower_sessions::{Expiry, Session, SessionStore};

const HOUR: Duration = Duration::from_secs(3600);

/// A website with one session, which has the entry `user`.
struct Site {
    client: Client,
    admin: Client,
    sessions: WebSessions,
    store: Arc<TowerStore>,
    id: Id,
}

impl Site {
    async fn on(cluster: &TestCluster) -> Site {
        cluster.add_user("ann", [KeyRange::prefix("/web-sessions/shop/")]).await;
        let client = cluster.user("ann");
        let sessions = super::shop(client.clone());
        let store = Arc::new(TowerStore::new(sessions.clone()).user_in("user").lifetime(24 * HOUR));
        let first = Session::new(None, Arc::clone(&store), Some(idle(HOUR)));
        save(&first, "user", "ann").await;
        Site { client, admin: cluster.admin(), sessions, store, id: first.id().expect("it is saved") }
    }

    async fn request(&self) -> Session {
        let request = Session::new(Some(self.id), Arc::clone(&self.store), Some(idle(HOUR)));
        request.load().await.expect("loaded");
        request
    }

    async fn expire(&self, expiry: Expiry) {
        let request = self.request().await;
        request.set_expiry(Some(expiry));
        request.save().await.expect("saved");
    }

    async fn load(&self) -> Option<Record> {
        self.store.load(&self.id).await.expect("an answer")
    }

    async fn session(&self) -> WebSession {
        let token: Token = self.id.to_string().parse().expect("a token");
        self.sessions.get(token.id()).await.expect("an answer").expect("it lives")
    }

    async fn data(&self) -> Value {
        self.session().await.content.data.into()
    }

    async fn lease(&self) -> Lease {
        let request = ListRequest { ids: vec![self.session().await.lease.0], ..ListRequest::default() };
        self.client.list_leases(request).await.expect("a list").leases.pop().expect("it lives")
    }
}

fn with_site(test: impl AsyncFnOnce(Site) + Send + 'static) {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        test(Site::on(&cluster).await).await;
    });
}

fn idle(time: Duration) -> Expiry {
    Expiry::OnInactivity(time.try_into().expect("it is short"))
}

async fn save(request: &Session, name: &str, value: impl Into<Value>) {
    request.insert_value(name, value.into()).await.expect("inserted");
    request.save().await.expect("saved");
}

async fn remove(request: &Session, name: &str) {
    request.remove_value(name).await.expect("removed");
    request.save().await.expect("saved");
}

#[test]
fn a_shorter_expiry_applies_and_does_not_restart_the_lifetime() {
    with_site(async |site| {
        eventually("the session ages", async || site.lease().await.remaining_ms < 3_599_000).await;
        site.expire(idle(HOUR / 4)).await;
        let lease = site.lease().await;
        assert!(lease.remaining_ms <= 900_000 && lease.key_count == 2, "{lease:?}");
        assert!((86_000_000..86_400_000).contains(&lease.lifetime_ms), "{lease:?}");
        site.expire(idle(2 * HOUR)).await;
        assert!(site.lease().await.remaining_ms > 3_600_000);
        site.expire(idle(Duration::from_secs(2))).await;
        eventually("the session ends", async || {
            site.sessions.of_user("ann").await.expect("a list").is_empty()
        })
        .await;
    });
}

#[test]
fn a_session_in_use_ends_at_its_date() {
    with_site(async |site| {
        let date = OffsetDateTime::now_utc() + Duration::from_millis(3900);
        eventually("the session ends", async || {
            let asked = OffsetDateTime::now_utc();
            site.expire(Expiry::AtDateTime(date)).await;
            site.load().await.inspect(|_| assert!(asked < date)).is_none()
        })
        .await;
        assert!(OffsetDateTime::now_utc() >= date);
    });
}

#[test]
fn a_fixed_date_is_loaded_as_it_was_saved_and_is_not_written_again() {
    with_site(async |site| {
        let date = OffsetDateTime::now_utc() + HOUR / 2 + Duration::from_millis(900);
        let record = Record { expiry_date: date, ..site.load().await.expect("it lives") };
        site.store.save(&record).await.expect("saved");
        let before = site.session().await;
        site.store.save(&record).await.expect("saved");
        assert_eq!(site.session().await, before);
        assert_eq!(site.load().await.expect("it lives").expiry_date, date);
    });
}

#[test]
fn dates_may_be_in_the_far_future_or_in_the_past() {
    with_site(async |site| {
        site.expire(Expiry::OnInactivity(time::Duration::MAX)).await;
        let mut record = site.load().await.expect("it lives");
        assert!(record.expiry_date <= OffsetDateTime::now_utc() + 24 * HOUR, "the lifetime applies");
        record.expiry_date = OffsetDateTime::UNIX_EPOCH;
        site.store.save(&record).await.expect("saved");
        assert_eq!(site.load().await, None);
        site.store.create(&mut record).await.expect("created");
        assert_eq!(site.load().await, None);
    });
}

#[test]
fn concurrent_requests_keep_their_changes_after_a_compaction() {
    with_site(async |site| {
        let (one, two) = (site.request().await, site.request().await);
        save(&one, "tea", 1).await;
        site.admin.compact(site.session().await.revision, true).await.expect("compacted");
        save(&two, "cups", 2).await;
        assert_eq!(site.data().await, json!({"user": "ann", "tea": 1, "cups": 2}));
    });
}

#[test]
fn a_request_can_undo_what_it_has_saved() {
    with_site(async |site| {
        let (request, reader) = (site.request().await, site.request().await);
        save(&request, "tea", 1).await;
        remove(&request, "user").await;
        reader.save().await.expect("saved");
        assert_eq!(site.data().await, json!({"tea": 1}), "a request without changes undoes nothing");
        let changed = site
            .sessions
            .change(site.session().await, |content| drop(content.data.insert("cups".into(), 2.into())));
        changed.await.expect("changed");
        remove(&request, "tea").await;
        save(&request, "user", "ann").await;
        assert_eq!(site.data().await, json!({"user": "ann", "cups": 2}));
    });
}

#[test]
fn removed_entries_do_not_pile_up() {
    with_site(async |site| {
        for number in 0..70 {
            let name = format!("nonce-{number}");
            save(&site.request().await, &name, true).await;
            remove(&site.request().await, &name).await;
        }
        let stored = site.client.get(Get::prefix("/web-sessions/shop/sessions/")).await.expect("read").kvs;
        assert!(!String::from_utf8_lossy(&stored[0].value).contains("nonce-0"));
    });
}

#[test]
fn create_chooses_another_id_after_a_collision() {
    with_site(async |site| {
        let data = [("user".to_owned(), json!("bob"))].into();
        let mut record = Record { id: site.id, data, expiry_date: OffsetDateTime::now_utc() + HOUR };
        site.store.create(&mut record).await.expect("created");
        assert_eq!(site.data().await, json!({"user": "ann"}));
        assert_eq!(Site { id: record.id, ..site }.data().await, json!({"user": "bob"}));
    });
}

#[test]
fn numbers_do_not_change() {
    with_site(async |site| {
        let doubles: Vec<_> = (0..500).map(|_| rand::random_range(0..1_u64 << 53) as f64 / 7e9).collect();
        let numbers = json!([doubles, u64::MAX, i64::MIN, f64::MAX, f64::MIN_POSITIVE, 1.0]);
        save(&site.request().await, "numbers", numbers.clone()).await;
        assert!(site.load().await.expect("it lives").data["numbers"] == numbers);
    });
}

#[test]
fn data_that_could_not_be_loaded_is_not_saved() {
    with_site(async |site| {
        let mut record = site.load().await.expect("it lives");
        record.data.insert("deep".to_owned(), (0..130).fold(json!(0), |inner, _| json!([inner])));
        assert!(matches!(site.store.save(&record).await, Err(Error::Encode(_))));
        assert_eq!(site.data().await, json!({"user": "ann"}));
    });
}

#[test]
fn sessions_are_extended_and_deleted_while_the_store_is_full() {
    simulate(async || {
        let cluster = TestCluster::start_with(1, &[SMALL_QUOTA]).await;
        let site = Site::on(&cluster).await;
        cluster.fill_store().await;
        site.expire(idle(HOUR)).await;
        site.store.delete(&site.id).await.expect("deleted");
        assert_eq!(site.load().await, None);
    });
}

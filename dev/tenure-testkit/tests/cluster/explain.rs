//! The explanations of keys and of late leases, also after compactions and while members fail.

use std::time::Duration;

use tenure_client::{Client, Delete, KeyRange, LeaseId, Options, Put, claim_key, leases::NewLease};
use tenure_reports::explain::{Event, Fate, Gap, KeyExplanation, Unknown, explain, explain_key};
use tenure_testkit::{TestCluster, simulate};
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);

async fn explained(client: &Client, key: impl AsRef<[u8]>) -> KeyExplanation {
    explain_key(client, &key.as_ref().to_vec().into()).await.expect("an explanation")
}

/// Returns the revision.
async fn put(client: &Client, put: Put) -> i64 {
    client.put(put).await.expect("a put").header.expect("a header").revision
}

async fn compact(client: &Client) -> i64 {
    let revision = put(client, Put::new("other", "")).await;
    client.compact(revision, true).await.expect("a compaction");
    revision
}

#[test]
fn an_expiry_is_told_from_a_deletion_and_outlasts_the_history() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.admin();
        let id = client.grant(5 * SECOND).await.expect("a lease").id;
        for key in ["expires", "deleted"] {
            put(&client, Put::new(key, "").lease(id)).await;
        }
        assert_eq!(explained(&client, "expires").await.fate, Fate::Exists);
        client.delete(Delete::key("deleted")).await.expect("a deletion");
        sleep(10 * SECOND).await;
        // The new lease must not be taken for the old one.
        client.grant_as(id, 60 * SECOND).await.expect("a lease");

        let expired = explained(&client, "expires").await;
        assert_eq!((expired.fate, expired.unknown_details), (Fate::Expired, vec![]));
        assert!(expired.lease.expect("a lease").explanation.ends_with("because it was never renewed."));
        let deleted = explained(&client, "deleted").await;
        assert_eq!(deleted.fate, Fate::Deleted { by_request: true });
        assert_eq!(deleted.unknown_details, [Gap::Deleter]);
        assert!(deleted.lease.expect("a lease").cause.is_some());
        let never = explained(&client, "never").await;
        assert_eq!((never.fate, never.unknown_details), (Fate::Unknown, vec![]));

        let before_revision = compact(&client).await;
        let later = explained(&client, "expires").await;
        assert_eq!(later.text, expired.text);
        assert_eq!(later.unknown_details, [Gap::LaterChanges { before_revision }]);
        assert_eq!(explained(&client, "deleted").await.unknown_details, [Gap::History { before_revision }]);
    });
}

#[test]
fn a_key_that_is_back_names_the_lease_with_which_it_was_last_lost() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.admin();
        for (id, key) in [(1, "w/1"), (2, "w/1"), (3, "w/10")] {
            client.grant_as(LeaseId(id), 5 * SECOND).await.expect("a lease");
            put(&client, Put::new(key, "").lease(LeaseId(id))).await;
            sleep(10 * SECOND).await;
        }
        for key in ["w/", "w/1"] {
            put(&client, Put::new(key, "")).await;
        }
        let loss = explained(&client, "w/1").await.last_loss.expect("a loss");
        assert_eq!((loss.kind.as_str(), loss.lease_id), ("expired", LeaseId(2).to_string()));
        for key in ["w/", "w/10"] {
            assert_eq!(explained(&client, key).await.last_loss, None, "{key}");
        }
    });
}

#[test]
fn only_the_claim_that_was_broken_says_so() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.admin();
        let id = client.grant(600 * SECOND).await.expect("a lease").id;
        let claim = |lock: &str| claim_key(lock.as_bytes(), id);
        for lock in ["a", "b"] {
            let token = put(&client, Put::new(claim(lock), "").lease(id)).await;
            client.break_lock(lock.as_bytes(), id, token, "stuck").await.expect("a break");
        }
        let is_broken = async |lock: &str| {
            let end = format!("because the lock {lock} was broken with the reason \"stuck\".");
            explained(&client, claim(lock)).await.text.ends_with(&end)
        };
        assert!(is_broken("a").await && is_broken("b").await);
        put(&client, Put::new(claim("b"), "").lease(id)).await;
        client.delete(Delete::key(claim("b"))).await.expect("a release");
        assert!(!is_broken("b").await);
        compact(&client).await;
        assert!(is_broken("a").await);
    });
}

#[test]
fn a_restarted_member_gets_the_date_from_another_one_unless_that_hangs() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let members = cluster.members();
        let client = cluster.client_with("a", members, Options::default());
        // In its first second, a follower counts as catching up, and records no dates.
        sleep(2 * SECOND).await;
        put(&client, Put::new("k", "")).await;
        client.delete(Delete::key("k")).await.expect("a deletion");
        for member in &members[..2] {
            sleep(10 * SECOND).await;
            cluster.restart(member);
            cluster.wait_until_serving().await;
        }
        let client = cluster.client_with("b", members, Options::default());
        assert_eq!(client.last_change("k").await.expect("an answer").at_unix_ms, 0);
        assert!(explained(&client, "k").await.at.is_some());

        cluster.pause(members[2]);
        sleep(10 * SECOND).await;
        let start = Instant::now();
        assert_eq!(explained(&client, "k").await.unknown_details, [Gap::Date, Gap::Deleter]);
        assert!(start.elapsed() < 2 * SECOND);
    });
}

#[test]
fn a_limited_user_learns_only_of_its_keys() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        cluster.add_user("ann", [KeyRange::one("own")]).await;
        let admin = cluster.admin();
        let lease = NewLease { ttl_ms: 1000, grace_ms: 1000, ..NewLease::default() };
        let id = admin.grant_lease(lease).await.expect("a lease").id;
        for key in ["foreign", "own"] {
            put(&admin, Put::new(key, "").lease(id)).await;
        }
        sleep(5 * SECOND).await;
        let ann = cluster.user("ann");
        let own = explained(&ann, "own").await;
        assert!(own.fate == Fate::Expired && !format!("{own:?}").contains("foreign"), "{own:?}");
        assert!(explain_key(&ann, &"foreign".into()).await.is_err());
    });
}

#[test]
fn a_live_lease_says_when_it_was_late() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.admin();
        let id = LeaseId(7);
        let lease = NewLease { id: id.0, ttl_ms: 5000, grace_ms: 60_000, ..NewLease::default() };
        let renew_after = async |time| {
            sleep(time).await;
            client.keep_alive_once(id).await.expect("a renewal");
            explain(&client, id).await.expect("an explanation")
        };
        client.grant_lease(lease.clone()).await.expect("a lease");
        let once = renew_after(Duration::from_millis(57_500)).await;
        assert_eq!(once.timeline[1].details, Event::BecameLate);
        assert_eq!(once.timeline[2].event, "renewed after being late for 52s");
        assert_eq!(once.unknown_details, []);
        for _ in 0..10 {
            renew_after(10 * SECOND).await;
        }
        assert_eq!(renew_after(SECOND).await.unknown_details, [Unknown::Lateness]);

        client.revoke(id).await.expect("a revocation");
        assert!(explain(&client, id).await.expect("an explanation").timeline.len() > 10);
        client.grant_lease(lease).await.expect("the same ID");
        let new = renew_after(SECOND).await;
        assert_eq!((new.timeline.len(), new.unknown_details), (1, vec![]));
    });
}

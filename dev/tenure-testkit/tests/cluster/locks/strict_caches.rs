//! Strict caches that lose their connection, their lease or their data.

use std::time::Duration;

use tenure_client::leases::{Lease, ListRequest};
use tenure_client::{Cache, Client, ClientError, LeaseId, Options, Put};
use tenure_testkit::{SMALL_QUOTA, TestCluster, eventually, in_time, simulate};

const PREFIX: &str = "k/";
const KEY: &str = "k/1";
const TTL: Duration = Duration::from_secs(4);

async fn start() -> TestCluster {
    let cluster = TestCluster::start(1).await;
    cluster.admin().allow_caches(PREFIX).await.expect("it is allowed");
    cluster
}

async fn open(client: &Client) -> Cache {
    client.cache(PREFIX).strict_with_ttl("reader", TTL).open().await.expect("a strict cache")
}

async fn put(client: &Client, value: &str) {
    client.put(Put::new(KEY, value.to_owned())).await.expect("a put");
}

async fn value(cache: &Cache) -> String {
    let kv = cache.get(KEY).await.expect("an answer").value.expect("the key exists");
    String::from_utf8(kv.value.into()).expect("text")
}

async fn leases(client: &Client, ended: bool) -> Vec<Lease> {
    client.list_leases(ListRequest { ended, ..ListRequest::default() }).await.expect("a list").leases
}

#[test]
fn a_cache_that_is_cut_off_stops_answering_before_a_write_returns() {
    simulate(async || {
        let cluster = start().await;
        let writer = cluster.patient_client("a");
        put(&writer, "old").await;
        let options = Options { request_timeout: Duration::from_secs(3), ..Options::default() };
        let reader = cluster.client_with("far", cluster.members(), options);
        let full = open(&reader).await;
        let partial = reader.cache(PREFIX).strict_with_ttl("reader", TTL).open_partial(1 << 20).await;
        let partial = partial.expect("a cache");
        partial.get(KEY).await.expect("an answer");
        cluster.partition("far");
        assert_eq!(value(&full).await, "old", "it answers from memory");

        in_time("the deadlines have passed", put(&writer, "new")).await;
        let (of_full, of_partial) = tokio::join!(full.get(KEY), partial.get(KEY));
        assert!(of_full.is_err() && of_partial.is_err(), "{of_full:?} {of_partial:?}");

        cluster.heal("far");
        let answer = eventually("it answers again", async || full.get(KEY).await).await;
        assert_eq!(answer.value.expect("the key").value, "new");
        eventually("both have leases", async || leases(&writer, false).await.len() == 2).await;
        put(&writer, "newer").await;
        assert_eq!(value(&full).await, "newer");
        assert_eq!(partial.get(KEY).await.expect("an answer").value.expect("the key").value, "newer");
    });
}

#[test]
fn renewals_do_not_keep_a_cache_in_use_whose_watch_is_behind() {
    simulate(async || {
        let cluster = start().await;
        let writer = cluster.patient_client("a");
        put(&writer, "old").await;
        let options = cluster.patient_client("far").cache(PREFIX).strict_with_ttl("reader", TTL / 4);
        let cache = options.open().await.expect("a strict cache");
        assert!(cluster.silence_stream("far", "Watch"));
        put(&writer, "new").await;
        assert_eq!(value(&cache).await, "new");
    });
}

#[test]
fn a_cache_stays_exact_when_its_lease_or_its_prefix_is_taken_away() {
    simulate(async || {
        let cluster = start().await;
        let client = cluster.patient_client("a");
        let cache = open(&cluster.patient_client("far")).await;
        cluster.delay("far", Duration::from_millis(50));
        let first = leases(&client, false).await[0].id;
        client.revoke(LeaseId(first)).await.expect("a revocation");
        put(&client, "revoked").await;
        assert_eq!(value(&cache).await, "revoked");
        let has_new_lease = async || leases(&client, false).await.iter().any(|lease| lease.id != first);
        eventually("it has a new lease", has_new_lease).await;

        client.disallow_caches(PREFIX).await.expect("it was allowed");
        assert_eq!(leases(&client, false).await, []);
        for round in ["disallowed", "still disallowed"] {
            put(&client, round).await;
            assert_eq!(value(&cache).await, round);
        }
        client.allow_caches(PREFIX).await.expect("it is allowed");
        eventually("it has a lease again", has_new_lease).await;
    });
}

#[test]
fn on_a_full_store_a_cache_opens_without_a_lease_and_gets_one_later() {
    simulate(async || {
        let cluster = TestCluster::start_with(1, &[SMALL_QUOTA]).await;
        cluster.admin().allow_caches(PREFIX).await.expect("it is allowed");
        put(&cluster.admin(), "old").await;
        cluster.fill_store().await;
        let client = cluster.patient_client("a");
        let cache = open(&client).await;
        assert_eq!((value(&cache).await.as_str(), leases(&client, false).await.len()), ("old", 0));
        cluster.free_store().await;
        eventually("the cache has a lease", async || leases(&client, false).await.pop()).await;
        put(&client, "new").await;
        assert_eq!(value(&cache).await, "new");
    });
}

#[test]
fn without_a_lease_a_cache_does_not_answer_from_data_that_was_replaced() {
    simulate(async || {
        let cluster = start().await;
        put(&cluster.admin(), "old").await;
        let cache = open(&cluster.patient_client("far")).await;
        cluster.refuse("far");
        cluster.replace_data();
        cluster.wait_until_serving().await;
        // The cluster has the same ID, and a higher revision than the copy.
        for _ in 0..5 {
            cluster.admin().put(Put::new("other", "v")).await.expect("a put");
        }
        cluster.heal("far");
        eventually("the key is gone", async || {
            cache.get(KEY).await.is_ok_and(|answer| answer.value.is_none())
        })
        .await;
    });
}

#[test]
fn a_cache_that_is_closed_during_a_grant_releases_that_lease() {
    simulate(async || {
        let cluster = start().await;
        let client = cluster.admin();
        let cache = open(&cluster.patient_client("far")).await;
        cluster.delay("far", Duration::from_millis(400));
        client.revoke(LeaseId(leases(&client, false).await[0].id)).await.expect("a revocation");
        eventually("it has asked for a new lease", async || leases(&client, false).await.pop()).await;
        cache.close().await.expect("it closes");
        assert_eq!(leases(&client, false).await, []);
    });
}

#[test]
fn without_a_lease_all_reads_and_followers_get_the_data_that_replaced_the_copy() {
    simulate(async || {
        let cluster = start().await;
        put(&cluster.admin(), "old").await;
        let reader = cluster.patient_client("far");
        let cache = open(&reader).await;
        let partial = reader.cache(PREFIX).strict("reader").open_partial(1 << 20).await.unwrap();
        partial.get(KEY).await.unwrap();
        let mut follower = cache.follow();
        assert!(!follower.take().lacks_lease);
        cluster.refuse("far");
        cluster.replace_data();
        cluster.wait_until_serving().await;
        // It has the revision of the old value, so no event reports it.
        put(&cluster.admin(), "new").await;
        eventually("the deadline has passed", async || follower.take().lacks_lease).await;
        cluster.heal("far");

        assert_eq!(eventually("it answers", async || cache.list(PREFIX).await).await.value[0].value, "new");
        assert_eq!(value(&cache).await, "new");
        assert_eq!(partial.get(KEY).await.unwrap().value.unwrap().value, "new");
        let fill = || async { Ok::<_, ClientError>("filled") };
        assert_eq!(cache.get_or_fill(KEY, TTL, fill).await.unwrap().value, "new");
        in_time("the follower is told", follower.changed()).await;
        assert_eq!(follower.take().written[0].value, "new");
    });
}

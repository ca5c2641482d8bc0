//! When the client sends calls on a stream of `Calls.Multiplex`, and what it does if the stream fails.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join_all;
use tenure_client::leases::{ListRequest, NewLease};
use tenure_client::{Client, ClientError, Delete, Get, KeyRange, Options, Put, Reason, Txn};
use tenure_testkit::{MultiplexRoute, SMALL_QUOTA, TestCluster, simulate};
use tokio::time::{Instant, sleep, timeout};

use super::{SECOND, call_count, put, version};

/// Enough for a few round trips.
pub(super) const MOMENT: Duration = Duration::from_millis(50);
pub(super) const STREAM: &str = "Multiplex";

/// Makes the client open a stream, if it can.
pub(super) async fn make_busy(client: &Client) {
    join_all((0..8).map(|_| get(client))).await;
    sleep(MOMENT).await;
}

async fn get(client: &Client) {
    client.get(Get::key("k")).await.expect("a read");
}

/// How many calls `m1` starts on streams during the work.
async fn multiplexed_in(cluster: &TestCluster, work: impl Future) -> usize {
    let count = async || cluster.metric("m1", "tenure_multiplexed_calls_total").await as usize;
    let before = count().await;
    work.await;
    count().await - before
}

async fn start() -> (TestCluster, Client) {
    let cluster = TestCluster::start_with(1, &[SMALL_QUOTA]).await;
    let client = cluster.client("a");
    make_busy(&client).await;
    (cluster, client)
}

async fn start_with_proxy(size: usize, route: MultiplexRoute) -> (TestCluster, Client) {
    let cluster = TestCluster::start(size).await;
    cluster.proxy_with("proxy", &[], route);
    let client = cluster.client_with("a", &["proxy"], Options::default());
    make_busy(&client).await;
    (cluster, client)
}

fn opened_count(cluster: &TestCluster) -> usize {
    cluster.log("proxy").matches("a stream of calls opens").count()
}

#[test]
fn only_a_busy_client_has_a_stream() {
    simulate(async || {
        let (cluster, client) = start().await;
        assert_eq!(cluster.stream_count("a", STREAM), 1);
        sleep(2 * SECOND).await;
        for _ in 0..20 {
            get(&client).await;
            sleep(SECOND / 5).await;
            assert_eq!(cluster.stream_count("a", STREAM), 0);
        }
        make_busy(&client.without_multiplexing()).await;
        assert_eq!(cluster.stream_count("a", STREAM), 0);
        make_busy(&client).await;
        assert_eq!(cluster.stream_count("a", STREAM), 1);
        drop(client);
        sleep(MOMENT).await;
        assert_eq!(cluster.stream_count("a", STREAM), 0);
    });
}

#[test]
fn small_calls_of_all_listed_methods_use_the_stream() {
    simulate(async || {
        let (cluster, client) = start().await;
        let client = client.for_releases();
        let listed = async {
            put(&client, "v").await;
            get(&client).await;
            client.txn(Txn::new()).await.unwrap();
            client.delete(Delete::key("k")).await.unwrap();
            let id = client.grant(10 * SECOND).await.unwrap().id;
            client.time_to_live(id, false).await.unwrap();
            client.revoke(id).await.unwrap();
            for (reserved, holder_only) in [(false, false), (true, false), (false, true)] {
                let lease = NewLease { ttl_ms: 10_000, reserved, holder_only, ..NewLease::default() };
                client.grant_all(vec![lease]).await.unwrap();
            }
            client.revoke_all(&[id], "").await.unwrap();
            client.list_leases(ListRequest::default()).await.unwrap();
        };
        assert_eq!(multiplexed_in(&cluster, listed).await, tenure_proto::multiplex::METHODS.len());
        let others = async {
            put(&client, &"v".repeat(5000)).await;
            client.status().await.unwrap();
            get(&client.without_multiplexing()).await;
            assert_eq!(client.get_at_most(Get::key("k"), 100).await.unwrap(), None);
        };
        assert_eq!(multiplexed_in(&cluster, others).await, 0);
    });
}

#[test]
fn reads_that_may_return_many_keys_are_ordinary_calls() {
    simulate(async || {
        let (cluster, client) = start().await;
        let all = || Get::prefix("k");
        for (read, count) in
            [(all(), 0), (all().limit(101), 0), (all().limit(100), 1), (all().count_only(), 1)]
        {
            let read = async { client.get(read).await.unwrap() };
            assert_eq!(multiplexed_in(&cluster, read).await, count);
        }
    });
}

#[test]
fn calls_above_the_limit_are_ordinary_calls() {
    simulate(async || {
        let (cluster, client) = start().await;
        let value = "v".repeat(200);
        let burst = join_all((0..300).map(|_| put(&client, &value)));
        assert!((256..300).contains(&multiplexed_in(&cluster, burst).await));
        assert_eq!(version(&cluster).await, 300);
    });
}

#[test]
fn a_large_response_crosses_a_slow_link_once() {
    simulate(async || {
        let (cluster, client) = start().await;
        let value = "0123456789".repeat(30_000);
        put(&client, &value).await;
        cluster.throttle("a", 100_000);
        let before = call_count(&cluster, "Range").await;
        let read = async { assert_eq!(client.get(Get::key("k")).await.unwrap().kvs[0].value, value) };
        assert_eq!(multiplexed_in(&cluster, read).await, 1);
        assert_eq!(call_count(&cluster, "Range").await - before, 1);
    });
}

#[test]
fn clones_keep_their_own_logins_on_one_stream() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let nobody = cluster.client("a");
        let owner = nobody.with_login(cluster.add_user("owner", [KeyRange::one("k")]).await).unwrap();
        let other = nobody.with_login(cluster.add_user("other", [KeyRange::one("l")]).await).unwrap();
        make_busy(&owner).await;
        let calls = async {
            let reads = join_all([&owner, &other, &nobody].map(|client| client.get(Get::key("k")))).await;
            let reasons: Vec<_> =
                reads.iter().map(|read| read.as_ref().err().and_then(ClientError::reason)).collect();
            assert_eq!(reasons, [None, Some(Reason::PermissionDenied), Some(Reason::LoginRequired)]);
        };
        assert_eq!(multiplexed_in(&cluster, calls).await, 3);
    });
}

#[test]
fn a_full_store_fails_only_the_write() {
    simulate(async || {
        let (cluster, client) = start().await;
        cluster.fill_store().await;
        make_busy(&client).await;
        let calls = async {
            let error = client.put(Put::new("k", "v")).await.unwrap_err();
            assert_eq!((error.reason(), error.is_unknown()), (Some(Reason::StoreFull), false));
            get(&client).await;
        };
        assert_eq!(multiplexed_in(&cluster, calls).await, 2);
    });
}

#[test]
fn a_failed_probe_delays_no_call_and_is_repeated_less_and_less() {
    for route in [MultiplexRoute::Passes, MultiplexRoute::Missing, MultiplexRoute::Silent] {
        simulate(async move || {
            let (cluster, client) = start_with_proxy(1, route).await;
            let mut counts = Vec::new();
            for _ in 0..7 {
                sleep(7 * SECOND).await;
                // It has a new connection.
                timeout(2 * MOMENT, make_busy(&client.with_request_timeout(SECOND))).await.unwrap();
                make_busy(&client).await;
                counts.push(opened_count(&cluster));
            }
            assert!(
                counts[0] == 1 && counts[1] > 1 && counts[3] == counts[1] && counts[6] > counts[3],
                "{counts:?}"
            );
        });
    }
}

#[test]
fn a_busy_client_keeps_its_stream() {
    simulate(async || {
        let (cluster, client) = start().await;
        let reads = async {
            for _ in 0..300 {
                client.get(Get::key("k".repeat(3000))).await.unwrap();
                sleep(SECOND / 15).await;
            }
        };
        assert_eq!(multiplexed_in(&cluster, reads).await, 300);
    });
}

#[test]
fn a_proxy_sees_each_call() {
    simulate(async || {
        let (cluster, client) = start_with_proxy(1, MultiplexRoute::Passes).await;
        assert_eq!(opened_count(&cluster), 1);
        assert_eq!(multiplexed_in(&cluster, put(&client, "v")).await, 0);
        assert_eq!(multiplexed_in(&cluster, get(&client)).await, 0);
    });
}

#[test]
fn a_silent_stream_gets_no_more_calls_even_if_its_caller_has_left() {
    for limit in [MOMENT, SECOND + MOMENT] {
        simulate(async move || {
            let (cluster, client) = start().await;
            assert!(cluster.silence_stream("a", STREAM));
            let (read, ()) = tokio::join!(timeout(limit, get(&client)), sleep(SECOND + MOMENT));
            assert_eq!(read.is_ok(), limit > SECOND, "the copy is an ordinary call");
            timeout(MOMENT, put(&client, "v")).await.unwrap();
            sleep(2 * SECOND).await;
            assert_eq!(cluster.stream_count("a", STREAM), 0);
        });
    }
}

#[test]
fn a_member_that_only_confirms_cancellations_loses_the_stream() {
    simulate(async || {
        let (cluster, client) = start().await;
        cluster.hang_disk("m1");
        for count in [1, 1, 1, 0] {
            let write = timeout(2 * SECOND / 5, put(&client, "v"));
            assert_eq!(multiplexed_in(&cluster, write).await, count);
        }
    });
}

#[test]
fn a_write_on_a_cut_stream_is_applied_once() {
    simulate(async || {
        let (cluster, client) = start().await;
        assert!(cluster.silence_stream("a", STREAM));
        let cut = async {
            sleep(MOMENT).await;
            assert!(cluster.cut_streams("a", STREAM));
        };
        tokio::join!(put(&client, "v"), get(&client), cut);
        assert_eq!(version(&cluster).await, 1);
        for stream_count in [0, 1] {
            make_busy(&client).await;
            assert_eq!(cluster.stream_count("a", STREAM), stream_count);
            sleep(10 * SECOND).await;
        }
    });
}

#[test]
fn dropped_calls_free_their_places_and_unsent_ones_are_never_sent() {
    simulate(async || {
        let (cluster, client) = start().await;
        assert!(put(&client, "unsent").now_or_never().is_none());
        sleep(MOMENT).await;
        assert_eq!(version(&cluster).await, 0);
        cluster.hang_disk("m1");
        for _ in 0..2 {
            let dropped = timeout(MOMENT, join_all((0..200).map(|_| put(&client, "v"))));
            assert_eq!(multiplexed_in(&cluster, dropped).await, 200);
            sleep(MOMENT).await;
        }
    });
}

#[test]
fn a_stream_does_not_depend_on_the_runtime_of_the_call_that_opened_it() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.client("a");
        get(&client).await;
        let clone = client.clone();
        cluster.spawn("other", async move { make_busy(&clone).await }).await.unwrap();
        for fault in [TestCluster::pause, TestCluster::kill] {
            fault(&cluster, "other");
            assert_eq!(multiplexed_in(&cluster, put(&client, "v")).await, 1);
        }
    });
}

#[test]
fn a_client_outlives_the_runtime_of_its_connection() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.client("a");
        let clone = client.clone();
        cluster.spawn("other", async move { make_busy(&clone).await }).await.unwrap();
        let started = Instant::now();
        tokio::join!(get(&client), async { cluster.kill("other") });
        assert!(started.elapsed() < 2 * MOMENT);
    });
}

#[test]
fn calls_leave_a_failed_member_and_writes_are_applied_once() {
    for fault in [TestCluster::pause, TestCluster::kill, TestCluster::hang_disk] {
        simulate(async move || {
            let cluster = TestCluster::start(3).await;
            let options = Options { request_timeout: 10 * SECOND, ..Options::default() };
            let client = cluster.client_with("a", &["m1", "m2", "m3"], options);
            make_busy(&client).await;
            put(&client, "before").await;
            let counts = cluster
                .members()
                .iter()
                .map(|member| cluster.metric(member, "tenure_multiplexed_calls_total"));
            let at = join_all(counts).await.iter().position(|count| *count > 0.0).unwrap();
            fault(&cluster, cluster.members()[at]);
            for _ in 0..3 {
                tokio::join!(put(&client, "during"), get(&client));
            }
            assert_eq!(client.get(Get::key("k")).await.unwrap().kvs[0].version, 4);
        });
    }
}

//! Clients say how long a renewal may wait: background renewals share log entries, and a caller waits only for the commit.

use std::any::Any;
use std::time::{Duration, Instant};

use tenure_client::leases::NewLease;
use tenure_client::{Client, LeaseId, Options, etcdserverpb as pb};
use tenure_proto::leases::{KeepAliveRequest, leases_client::LeasesClient};
use tenure_testkit::{TestCluster, simulate};
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_stream::{StreamExt, wrappers::ReceiverStream};
use tonic::{Code, Request};

use crate::promises::channel;

const TTL: Duration = Duration::from_secs(10);
/// Enough for two commits through a follower.
const COMMIT: Duration = Duration::from_millis(25);
/// A read through a follower has four messages. Each takes up to 1 ms, and its timer is up to 1 ms late.
const READ: Duration = Duration::from_millis(8);

fn new_lease() -> NewLease {
    NewLease { ttl_ms: TTL.as_millis() as u64, ..NewLease::default() }
}

/// Renews a new lease in the background. `number` selects one of the ways to do that.
async fn hold(client: &Client, number: u32) -> Box<dyn Any> {
    match number % 4 {
        0 => Box::new(client.hold(&client.grant(TTL).await.expect("a lease"), None)),
        1 => Box::new(client.lease_group().keep(&client.grant_lease(new_lease()).await.expect("a lease"))),
        2 => Box::new(client.session("holder").ttl(TTL).open().await.expect("a session")),
        _ => Box::new(client.session("holder").ttl(TTL).holder_only().open().await.expect("a session")),
    }
}

/// Starts 60 holders. None of them has renewed its lease yet.
async fn holders(client: &Client) -> Vec<Box<dyn Any>> {
    let mut holders = Vec::new();
    for number in 0..60 {
        holders.push(tokio::join!(hold(client, number), sleep(Duration::from_millis(45))).0);
    }
    holders
}

async fn duration_of<T, E: std::fmt::Debug>(renewal: impl Future<Output = Result<T, E>>) -> Duration {
    let began = Instant::now();
    renewal.await.expect("it is renewed");
    began.elapsed()
}

#[test]
fn first_and_later_background_renewals_share_entries_behind_a_proxy() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let leader = cluster.leader().await;
        cluster.proxy("proxy", &[]);
        let client = cluster.client_with("a", &["proxy"], Options::default());
        let holders = holders(&client).await;
        for round in 0..4 {
            let before = cluster.metric(leader, "tenure_lease_steps_total").await;
            sleep(Duration::from_secs(3)).await;
            let steps = cluster.metric(leader, "tenure_lease_steps_total").await - before;
            assert!((10.0..=20.0).contains(&steps), "{steps} steps in round {round}");
        }
        assert_eq!(client.leases().await.expect("a list").len(), holders.len());
    });
}

#[test]
fn a_caller_does_not_wait_even_if_it_renews_on_a_timer() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let _holders = holders(&cluster.client("others")).await;
        for member in cluster.members() {
            let client = cluster.client_with("a", &[member], Options::default());
            let id = client.grant(TTL).await.expect("a lease").id;
            let mut renewals = client.renewals();
            for round in 0..9 {
                sleep(TTL / 7).await;
                let took = match round / 3 {
                    0 => duration_of(client.keep_alive_once(id)).await,
                    // It also lists the lease.
                    1 => duration_of(client.renew_leases(&[id])).await.saturating_sub(READ),
                    _ => duration_of(renewals.renew(&[id], None)).await,
                };
                assert!(took < COMMIT, "{took:?} in round {round} at {member}");
            }
        }
    });
}

#[test]
fn an_urgent_message_does_not_wait_behind_delayed_ones_on_its_stream() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let LeaseId(id) = cluster.admin().grant(TTL).await.expect("a lease").id;
        let message = |delay_ms, ttl_ms| KeepAliveRequest {
            ids: vec![id],
            max_delay_ms: Some(delay_ms),
            ttl_ms,
            ..Default::default()
        };
        for member in cluster.members() {
            let (sender, requests) = mpsc::channel(64);
            let send = |request| sender.try_send(request).expect("the stream is open");
            send(message(0, 0));
            let mut leases = LeasesClient::new(channel(&cluster, member).await);
            let mut responses =
                leases.keep_alive(ReceiverStream::new(requests)).await.expect("a stream").into_inner();
            responses.message().await.expect("a response");
            for (delayed_count, ttl_ms) in [(1, 0), (20, 0), (1, 20_000)] {
                // After this time without renewals, a follower passes them on at once, and they wait at the leader.
                sleep(Duration::from_millis(230)).await;
                (0..delayed_count).for_each(|_| send(message(200, 0)));
                sleep(COMMIT).await;
                send(message(0, ttl_ms));
                let all = (&mut responses).take(delayed_count + 1).collect::<Result<Vec<_>, _>>();
                let took = duration_of(all).await;
                assert!(took < COMMIT, "{took:?} behind {delayed_count} at {member}, with the TTL {ttl_ms}");
            }
        }
    });
}

#[test]
fn a_background_renewal_that_repeats_its_ttl_waits_for_others() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let admin = cluster.admin();
        for member in cluster.members() {
            let id = admin.grant(TTL).await.expect("a lease").id;
            let mut leases = LeasesClient::new(channel(&cluster, member).await);
            for (ttl_ms, delay_ms, waits) in [
                (20_000, 200, false),
                (20_000, 200, true),
                (20_000, 0, false),
                (15_000, 200, false),
                (15_000, 200, true),
            ] {
                // A renewal waits only if there was another one recently.
                admin.keep_alive_once(id).await.expect("it is renewed");
                sleep(COMMIT).await;
                let request = KeepAliveRequest {
                    ids: vec![id.0],
                    ttl_ms,
                    max_delay_ms: Some(delay_ms),
                    ..Default::default()
                };
                let mut responses =
                    leases.keep_alive(tokio_stream::once(request)).await.expect("a stream").into_inner();
                let took = duration_of(responses.message()).await;
                assert_eq!(took > COMMIT, waits, "{took:?} at {member} with {ttl_ms} and {delay_ms}");
                assert_eq!(admin.renew_leases(&[id]).await.expect("it is renewed")[0].lease.ttl_ms, ttl_ms);
            }
        }
    });
}

#[test]
fn metadata_states_the_delays_in_etcds_api() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let LeaseId(id) = cluster.admin().grant(TTL).await.expect("a lease").id;
        let mut leases = pb::lease_client::LeaseClient::new(channel(&cluster, "m1").await);
        let mut open = async |delays: &str| {
            let (sender, requests) = mpsc::channel(1);
            let mut request = Request::new(ReceiverStream::new(requests));
            request.metadata_mut().insert("tenure-max-delay-ms", delays.parse().expect("ASCII"));
            leases.lease_keep_alive(request).await.map(|responses| (sender, responses.into_inner()))
        };
        for (delays, wanted_ms) in [("0", [0, 0]), ("80", [80, 80]), ("0, 80", [0, 80])] {
            let (sender, mut responses) = open(delays).await.expect("a stream");
            for wanted in wanted_ms.map(Duration::from_millis) {
                sender.try_send(pb::LeaseKeepAliveRequest { id }).expect("the stream is open");
                let took = duration_of(responses.message()).await;
                assert!(took.abs_diff(wanted) < COMMIT, "{took:?} with {delays}");
            }
        }
        for delays in ["", "-1", "1s", "1,", "1,2,3", "4294967296"] {
            assert_eq!(open(delays).await.expect_err(delays).code(), Code::InvalidArgument);
        }
    });
}

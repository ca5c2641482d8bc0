//! When the client repeats a write with an ID, and what it reports.

use futures_util::future::join_all;
use tenure_client::leases::NewLease;
use tenure_client::{Options, Put};
use tenure_testkit::{TestCluster, simulate};
use tokio::time::sleep;

use super::{SECOND, call_count, put, version};

/// What etcd's gRPC proxy does not pass on.
const WRITE_ID_HEADERS: &[&str] = &["tenure-receipts", "tenure-write-id"];

#[test]
fn a_write_survives_the_failure_of_its_member_and_is_applied_once() {
    for is_leader in [false, true] {
        for fault in [TestCluster::pause, TestCluster::partition, TestCluster::hang_disk] {
            simulate(async move || {
                let cluster = TestCluster::start(3).await;
                let member = if is_leader { cluster.leader().await } else { cluster.followers().await[0] };
                let mut members = cluster.members().to_vec();
                members.sort_by_key(|other| *other != member);
                let client = cluster.client_with("a", &members, Options::default());
                put(&client, "before").await;
                fault(&cluster, member);
                put(&client, "during").await;
                cluster.resume(member);
                cluster.heal(member);
                cluster.repair_disk(member);
                sleep(5 * SECOND).await;
                assert_eq!(version(&cluster).await, 2);
            });
        }
    }
}

#[test]
fn changes_of_roles_and_breaks_survive_the_failure_of_their_member_and_do_not_come_back() {
    for is_break in [false, true] {
        simulate(async move || {
            let cluster = TestCluster::start(3).await;
            let admin = cluster.admin();
            let member = cluster.followers().await[0];
            let mut members = cluster.members().to_vec();
            members.sort_by_key(|other| *other != member);
            let client = cluster.client_with("a", &members, Options::default());
            let session = admin.session("holder").ttl(600 * SECOND).open().await.unwrap();
            let lock = session.lock("l").acquire().await.unwrap();
            put(&client, "before").await;
            cluster.pause(member);
            if is_break {
                assert!(client.break_lock(b"l", session.id(), lock.token(), "").await.unwrap().is_some());
            } else {
                client.role_add("shop").await.unwrap();
                client.role_delete("shop").await.unwrap();
            }
            cluster.resume(member);
            sleep(5 * SECOND).await;
            assert_eq!(admin.role_list().await.unwrap().roles, [""; 0]);
        });
    }
}

#[test]
fn a_write_is_not_repeated_from_or_to_an_endpoint_that_drops_its_id() {
    for endpoints in [["drops", "passes"], ["passes", "drops"]] {
        simulate(async move || {
            let cluster = TestCluster::start(1).await;
            cluster.proxy("drops", WRITE_ID_HEADERS);
            cluster.proxy("passes", &[]);
            let client = cluster.client_with("a", &endpoints, Options::default());
            put(&client, "before").await;
            cluster.pause(endpoints[0]);
            assert!(client.put(Put::new("k", "during")).await.unwrap_err().is_unknown());
            assert_eq!(version(&cluster).await, 1);
        });
    }
}

#[test]
fn writes_share_a_recent_count_and_remember_that_there_is_none() {
    for (dropped, status_count) in [(&[][..], 3), (WRITE_ID_HEADERS, 1)] {
        simulate(async move || {
            let cluster = TestCluster::start(1).await;
            cluster.proxy("proxy", dropped);
            let client = cluster.client_with("a", &["proxy"], Options::default());
            let before = call_count(&cluster, "Status").await;
            for _ in 0..3 {
                join_all((0..5).map(|_| put(&client, "concurrent"))).await;
                put(&client, "next").await;
                sleep(2 * SECOND).await;
            }
            assert_eq!(call_count(&cluster, "Status").await - before, status_count);
        });
    }
}

#[test]
fn the_deadline_of_a_repeated_grant_counts_from_its_first_attempt() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.client("a");
        put(&client, "v").await;
        cluster.delay("a", 60 * SECOND);
        let lose_the_response = async {
            sleep(2 * SECOND).await;
            cluster.heal("a");
            cluster.disconnect("a");
        };
        let lease = NewLease { ttl_ms: 10_000, resource: "db".into(), ..NewLease::default() };
        let (granted, ()) = tokio::join!(client.grant_lease(lease), lose_the_response);
        assert!(granted.unwrap().deadline.remaining() <= 8 * SECOND);
    });
}

#[test]
fn an_outdated_id_is_replaced_only_if_no_attempt_is_lost() {
    for is_lost in [false, true] {
        simulate(async move || {
            let cluster = TestCluster::start(1).await;
            let client = cluster.client("a");
            for _ in 0..3 {
                put(&client, "old").await;
            }
            let write = async {
                sleep(if is_lost { SECOND / 10 } else { SECOND / 2 }).await;
                client.put(Put::new("k", "new")).await
            };
            let replace = async {
                cluster.pause("m1");
                sleep(SECOND / 5).await;
                cluster.replace_data();
            };
            let (written, ()) = tokio::join!(write, replace);
            assert_eq!(written.err().map(|error| error.is_unknown()), is_lost.then_some(true));
            assert_eq!(version(&cluster).await, i64::from(!is_lost));
        });
    }
}

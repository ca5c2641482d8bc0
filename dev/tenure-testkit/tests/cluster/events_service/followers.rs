//! Clients that wait for new events, while members fail and data is replaced.

use std::time::Duration;

use tenure_client::events::{ListEventsRequest, ListEventsResponse};
use tenure_client::{Client, Options};
use tenure_testkit::{TestCluster, simulate};
use tokio::time::Instant;

use super::{counts, entries, facts, grant, lease, of_kinds, sleep_ms};

async fn now(client: &Client) -> String {
    client.list_events(of_kinds(&[])).await.expect("a page").position
}

async fn next(client: &Client, position: &mut String) -> ListEventsResponse {
    let request = ListEventsRequest {
        after: position.clone(),
        oldest_first: true,
        wait_ms: 30_000,
        ..of_kinds(&["expired"])
    };
    let page = client.list_events(request).await.expect("a page");
    position.clone_from(&page.position);
    page
}

#[test]
fn ten_thousand_leases_are_one_entry_within_a_second() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.client("a");
        let mut position = now(&client).await;
        let started = Instant::now();
        let leases = (0..10_000).map(|n| lease(if n % 10 == 0 { "" } else { "web@a" }, &[], 8000 + n / 100));
        grant(&client, leases).await;
        let page = next(&client, &mut position).await;
        assert!(started.elapsed() < Duration::from_secs(9), "{:?}", started.elapsed());
        assert_eq!(counts(&page.entries), ["10000 expired"]);
        assert_eq!(facts(&page.entries[0]), ["9000 machine a", "9000 holder web@a"]);
        assert_eq!(counts(&entries(&client, of_kinds(&[])).await), ["10000 expired"]);

        let started = Instant::now();
        assert_eq!(next(&client, &mut position).await.entries, []);
        assert_eq!((started.elapsed().as_secs(), position), (30, page.position));
    });
}

#[test]
fn a_follower_gets_each_event_once_while_its_member_fails() {
    let cut_off: fn(&TestCluster, &str) = |cluster, member| {
        let others = cluster.members().iter().filter(|other| **other != member);
        others.for_each(|other| cluster.partition_from(member, other));
    };
    for fault in [TestCluster::kill, TestCluster::pause, cut_off] {
        simulate(async move || {
            let cluster = TestCluster::start(3).await;
            let leader = cluster.leader().await;
            let members = [vec![leader], cluster.followers().await].concat();
            let client = cluster.client_with("a", &members, Options::default());
            let mut position = now(&client).await;
            grant(&client, (1..=100).map(|n| lease("", &[], 250 * n))).await;
            let follow = async {
                let mut count = 0;
                while count < 100 {
                    let started = Instant::now();
                    let page = next(&client, &mut position).await;
                    assert!(
                        started.elapsed() < Duration::from_secs(if count == 0 { 4 } else { 15 }),
                        "{:?}",
                        started.elapsed()
                    );
                    assert_eq!(page.gaps, []);
                    count += page.entries.iter().map(|entry| entry.count).sum::<u64>();
                }
                assert_eq!(count, 100);
                assert_eq!(next(&client, &mut position).await.entries, []);
            };
            let fail = async {
                sleep_ms(5000).await;
                fault(&cluster, leader);
            };
            tokio::join!(follow, fail);
        });
    }
}

#[test]
fn a_position_from_other_data_yields_one_gap_and_the_new_events() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        grant(&client, [lease("old", &[], 100)]).await;
        let mut position = String::new();
        assert_eq!(counts(&next(&client, &mut position).await.entries), ["1 expired"]);
        cluster.replace_data();
        cluster.wait_until_serving().await;
        grant(&client, vec![lease("new", &[], 100); 3]).await;
        sleep_ms(1000).await;
        let page = next(&client, &mut position).await;
        assert_eq!(counts(&page.entries), ["3 expired"]);
        assert_eq!(page.gaps.iter().map(|gap| &gap.cause).collect::<Vec<_>>(), ["restored"]);
        assert_eq!(next(&client, &mut position).await.gaps, []);
    });
}

#[test]
fn a_position_that_is_too_old_yields_one_gap() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        let mut position = now(&client).await;
        grant(&client, [lease("", &["first"], 100)]).await;
        for _ in 0..10 {
            grant(&client, vec![lease("", &[], 500); 10_000]).await;
        }
        sleep_ms(2000).await;
        let page = next(&client, &mut position).await;
        assert_eq!(counts(&page.entries), ["100000 expired"]);
        assert_eq!(page.gaps.iter().map(|gap| &gap.cause).collect::<Vec<_>>(), ["dropped"]);
        assert_eq!(next(&client, &mut position).await.gaps, []);
        let change = client.last_change("first").await.expect("a response");
        assert!(change.ended.is_none() && !change.deleted_by_request);
        assert!(change.ended_known_since_unix_ms > change.at_unix_ms);
    });
}

//! Groups, their shared facts, filters and pages.

use tenure_client::events::ListEventsRequest;
use tenure_client::leases::NewLease;
use tenure_testkit::{TestCluster, simulate};

use super::{HOUR_MS, counts, entries, facts, grant, lease, of_kinds, sleep_ms};

#[test]
fn strangers_in_a_group_do_not_hide_what_most_share() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.client("a");
        let web = (1..20).map(|n| lease(&format!("{n}@Rack-7"), &[&format!("/services/web/{n}")], 1000));
        let ids =
            grant(&client, web.chain([lease("x@other", &["/jobs/1"], 900), lease("", &[], 1100)])).await;
        sleep_ms(10_000).await;
        let all = entries(&client, of_kinds(&[])).await;
        assert_eq!(counts(&all), ["21 expired"]);
        assert_eq!(facts(&all[0]), ["19 machine Rack-7", "19 prefix /services/web/"]);
        assert_eq!((all[0].leases.len(), all[0].renewed_count), (3, 0));

        let any = ListEventsRequest::default;
        for (request, count) in [
            (ListEventsRequest { name: "rACK".into(), ..any() }, 19),
            (ListEventsRequest { name: "jobs/".into(), ..any() }, 1),
            (ListEventsRequest { name: ids[20].to_string(), ..any() }, 1),
            (ListEventsRequest { lease: ids[0].0, ..any() }, 1),
            (ListEventsRequest { key: "/services/web/1".into(), ..any() }, 1),
            (ListEventsRequest { key_prefix: "/services/web/1".into(), ..any() }, 11),
            (ListEventsRequest { key_prefixes: vec!["x".into(), "/services/web/1".into()], ..any() }, 11),
            (ListEventsRequest { hidden_prefixes: vec!["/services/".into()], ..any() }, 2),
            (ListEventsRequest { age_ms_max: 5000, ..any() }, 0),
            (ListEventsRequest { since_unix_ms: all[0].at_unix_ms, ..any() }, 21),
            (ListEventsRequest { until_unix_ms: all[0].at_unix_ms, ..any() }, 1),
            (of_kinds(&["revoked"]), 0),
        ] {
            let found = entries(&client, request.clone()).await;
            assert_eq!(found.iter().map(|entry| entry.count).sum::<u64>(), count, "{request:?}");
        }
    });
}

#[test]
fn pages_of_any_size_have_the_same_whole_groups() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.client("a");
        for size in [6, 4] {
            for _ in 0..size {
                let late = NewLease { grace_ms: 500, ..lease("a", &[], 200) };
                let ids = grant(&client, [late, lease("b", &[], HOUR_MS), lease("c", &[], HOUR_MS)]).await;
                client.revoke_all(&ids[1..2], "deploy").await.expect("a revocation");
                client.release_all(&ids[2..], "").await.expect("a release");
                sleep_ms(400).await;
            }
            sleep_ms(5000).await;
        }
        let mut all = entries(&client, of_kinds(&[])).await;
        assert_eq!(counts(&all), ["4 expired", "4 late", "4 revoked", "6 expired", "6 late", "6 revoked"]);
        assert_eq!(facts(&all[2]), ["4 holder b", "4 reason deploy"]);
        for oldest_first in [false, true] {
            for limit in 1..5 {
                let mut request = ListEventsRequest { limit, oldest_first, ..Default::default() };
                let mut paged = Vec::new();
                loop {
                    let page = client.list_events(request.clone()).await.expect("a page");
                    assert!(page.entries.len() <= limit as usize && page.gaps.is_empty(), "{page:?}");
                    paged.extend(page.entries);
                    match page.next_page {
                        next if next.is_empty() => break,
                        next if oldest_first => request.after = next,
                        next => request.before = next,
                    }
                }
                assert_eq!(counts(&paged), counts(&all), "{request:?}");
            }
            all.reverse();
        }
        for group in all {
            let request = ListEventsRequest {
                after: group.after,
                before: group.before,
                ungrouped: true,
                ..of_kinds(&[&group.kind])
            };
            assert_eq!(entries(&client, request).await.len() as u64, group.count);
        }
    });
}

#[test]
fn leases_that_run_out_within_a_renewal_interval_are_one_group() {
    for (ttl_ms, pause_ms, count) in
        [(10_000, 3000, 2), (10_000, 4000, 1), (60_000, 9000, 2), (60_000, 11_000, 1), (200_000, 3000, 1)]
    {
        simulate(async move || {
            let cluster = TestCluster::start(1).await;
            let client = cluster.client("a");
            for id in grant(&client, vec![NewLease { grace_ms: 1500, ..lease("", &[], ttl_ms) }; 2]).await {
                sleep_ms(pause_ms).await;
                client.renew_leases(&[id]).await.expect("a renewal");
            }
            sleep_ms(ttl_ms + 2000).await;
            // The other kind fills the page during the pause.
            for (oldest_first, kind) in [(true, "late"), (false, "expired")] {
                let page =
                    entries(&client, ListEventsRequest { limit: 1, oldest_first, ..Default::default() })
                        .await;
                assert_eq!(counts(&page), [format!("{count} {kind}")], "{ttl_ms} {pause_ms}");
            }
        });
    }
}

#[test]
fn a_group_names_the_outage_after_its_last_renewals() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let client = cluster.patient_client("a");
        let last_facts = async || {
            sleep_ms(60_000).await;
            facts(&entries(&client, of_kinds(&["expired"])).await[0])
        };
        let pair = || [lease("", &[], 5000), lease("", &[], 5000)];
        grant(&client, pair()).await;
        let followers = cluster.followers().await;
        followers.iter().for_each(|member| cluster.kill(member));
        sleep_ms(30_000).await;
        followers.iter().for_each(|member| cluster.restart(member));
        assert_eq!(last_facts().await, ["2 outage quorum_lost"]);

        grant(&client, pair()).await;
        cluster.kill(cluster.leader().await);
        assert_eq!(last_facts().await, ["2 outage leader_changed"]);

        grant(&client, pair()).await;
        assert_eq!(last_facts().await, [""; 0]);
    });
}

#[test]
fn a_bad_request_is_refused_with_its_field() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let any = ListEventsRequest::default;
        for (request, text) in [
            (of_kinds(&["dead"]), "the kinds are expired, revoked"),
            (ListEventsRequest { after: "7".into(), ..any() }, "after must be a position"),
            (ListEventsRequest { before: format!("0-{}-0", u64::MAX), ..any() }, "before must be a position"),
            (ListEventsRequest { limit: 1001, ..any() }, "limit is 1001"),
            (ListEventsRequest { wait_ms: 1, ..any() }, "wait_ms needs oldest_first"),
            (ListEventsRequest { wait_ms: u32::MAX, oldest_first: true, ..any() }, "at most 60000"),
            (ListEventsRequest { since_unix_ms: -1, ..any() }, "since_unix_ms must not be negative"),
            (ListEventsRequest { name: "n".repeat(257), ..any() }, "257 bytes of name"),
            (ListEventsRequest { hidden_prefixes: vec!["p".into(); 17], ..any() }, "17 hidden_prefixes"),
        ] {
            let error = cluster.client("a").list_events(request).await.expect_err(text).to_string();
            assert!(error.contains(text), "{error}");
        }
    });
}

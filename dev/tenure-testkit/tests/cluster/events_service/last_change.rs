//! Why a key is gone: with reused IDs, forgotten leases, compactions and restarts.

use tenure_client::leases::NewLease;
use tenure_client::{Client, Delete, Put};
use tenure_testkit::{TestCluster, simulate};

use super::{HOUR_MS, grant, lease, sleep_ms};

async fn cause(client: &Client, key: &str) -> String {
    let change = client.last_change(key.to_owned()).await.expect("a response");
    match (change.exists, change.deleted_by_request, change.ended) {
        (true, false, None) => "exists".to_owned(),
        (false, true, None) => "request".to_owned(),
        (false, false, Some(lease)) => format!("lease of {}", lease.holder),
        (false, false, None) => "unknown".to_owned(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_cause_of_a_deletion_is_right_or_unknown() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.client("a");
        let long = "k".repeat(300);
        let leases = [
            NewLease { id: 7, ..lease("first", &["a/expired", "a/deleted"], 500) },
            NewLease { parent: 7, ..lease("bare child", &[], 0) },
            NewLease { forget: true, ..lease("", &["forgotten"], 500) },
            lease("long", &[&long], 500),
            lease("", &["live", "detached"], HOUR_MS),
        ];
        grant(&client, leases).await;
        client.put(Put::new("plain", "v")).await.expect("a put");
        for key in ["plain", "a/deleted", "detached"] {
            client.delete(Delete::key(key)).await.expect("a deletion");
        }
        sleep_ms(1000).await;
        let reused = grant(&client, [NewLease { id: 7, ..lease("second", &["a/last"], HOUR_MS) }]).await;
        let revision =
            client.revoke_all(&reused, "").await.expect("a revocation").header.expect("a header").revision;
        let cases = [
            ("live", "exists", "exists"),
            ("never", "unknown", "unknown"),
            ("plain", "request", "unknown"),
            ("detached", "request", "unknown"),
            ("a/deleted", "request", "unknown"),
            ("a/expired", "lease of first", "lease of first"),
            ("a/last", "lease of second", "lease of second"),
            ("forgotten", "unknown", "unknown"),
            (&long, "lease of long", "unknown"),
            (&long[..256], "unknown", "unknown"),
        ];
        for (key, with_history, _) in cases {
            assert_eq!(cause(&client, key).await, with_history, "{key}");
        }
        client.compact(revision, true).await.expect("a compaction");
        for (key, _, compacted) in cases {
            assert_eq!(cause(&client, key).await, compacted, "{key}");
        }
        assert!(client.last_change("").await.is_err());
    });
}

#[test]
fn after_a_restart_ended_leases_limit_the_date() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        grant(&client, [lease("", &["before"], 1000), lease("", &["after", "key"], 3000)]).await;
        sleep_ms(2000).await;
        client.delete(Delete::key("key")).await.expect("a deletion");
        sleep_ms(2000).await;
        let change = async |key: &'static str| client.last_change(key).await.expect("a response");
        let exact = change("key").await.at_unix_ms;
        cluster.restart("m1");
        let limits = change("before").await.at_unix_ms..change("after").await.at_unix_ms;
        let key = change("key").await;
        assert!(limits.start > 0 && limits.contains(&exact));
        assert_eq!((key.at_unix_ms, key.not_before_unix_ms..key.not_after_unix_ms), (0, limits));
    });
}

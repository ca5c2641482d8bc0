//! What a limited user learns from the Events service.

use tenure_client::events::ListEventsRequest;
use tenure_client::leases::NewLease;
use tenure_client::{KeyRange, Put};
use tenure_testkit::{TestCluster, simulate};

use super::{HOUR_MS, counts, entries, facts, grant, lease, of_kinds, sleep_ms};

#[test]
fn counts_facts_and_filters_reveal_nothing_that_is_hidden() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        cluster.add_user("ann", [KeyRange::prefix("a/")]).await;
        let (ann, admin) = (cluster.user("ann"), cluster.admin());
        let leases = [
            lease("open", &["a/1"], 1000),
            lease("x@secret", &["a/2", "secret/2"], 1000),
            lease("x@secret", &["a/3", "secret/3"], 1000),
            lease("x@secret", &["secret/4"], 1000),
            lease("x@secret", &[], 1000),
        ];
        let ids = grant(&admin, leases.map(|lease| NewLease { grace_ms: 1000, ..lease })).await;
        admin
            .put(
                Put::new("/config-overrides/secret/x", "1")
                    .lease(grant(&admin, [lease("", &[], 500)]).await[0]),
            )
            .await
            .expect("an override");
        for lock in ["a/lock", "secret/lock"] {
            let claim = NewLease { resource: lock.into(), ..lease("", &[], HOUR_MS) };
            let held = admin.grant_lease(claim).await.expect("a lease");
            admin
                .break_lock(lock.as_bytes(), held.id, held.lease.claims[0].token, "stuck")
                .await
                .expect("a break");
        }
        sleep_ms(5000).await;
        cluster.kill(cluster.leader().await);
        sleep_ms(5000).await;

        assert_eq!(
            counts(&entries(&admin, of_kinds(&["expired", "override_ended"])).await),
            ["5 expired", "1 override_ended"]
        );
        let seen = entries(&ann, of_kinds(&[])).await;
        assert_eq!(counts(&seen), ["1 leader_changed", "3 expired", "3 late", "1 lock_broken"]);
        assert_eq!(facts(&seen[1]), ["3 prefix a/"]);
        let any = ListEventsRequest::default;
        assert_eq!(entries(&ann, ListEventsRequest { name: "secret".into(), ..any() }).await, []);
        assert_eq!(entries(&ann, ListEventsRequest { key_prefix: "secret".into(), ..any() }).await, []);
        let named = entries(&ann, ListEventsRequest { lease: ids[3].0, ..any() }).await;
        assert_eq!(counts(&named), ["1 expired", "1 late"]);
        let ended = ann.last_change("a/2").await.expect("she may read it").ended.expect("it has expired");
        let all = format!("{seen:?} {named:?} {ended:?}").replace("secret: \"\"", "");
        assert!(ended.hidden && !all.contains("secret"), "{all}");

        assert!(ann.last_change("secret/2").await.expect_err("she may not read it").is_permission_denied());
        assert!(ann.without_login().list_events(any()).await.is_err());
    });
}

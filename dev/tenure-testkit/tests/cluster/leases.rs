//! Holders and readers of leases while members hang, restart or are unreachable.

use std::time::Duration;

use tenure_client::leases::State;
use tenure_client::{
    Client, Compare, Get, KeyRange, LeaseFollower, LeaseId, Options, Put, Session, SessionState, Txn,
};
use tenure_testkit::{LONG_TIMEOUT, TestCluster, eventually, in_time, simulate};
use tokio::task::JoinSet;

async fn holds(client: &Client, compare: Compare) -> bool {
    client.txn(Txn::new().when(compare)).await.expect("a transaction").succeeded
}

#[test]
fn a_recovered_session_has_its_keys_and_can_lock_again() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let client = cluster.patient_client("a");
        let options =
            cluster.patient_client("far").session("holder").ttl(Duration::from_secs(3)).holder_only();
        let session = options.grace(Duration::from_secs(3600)).open().await.expect("a session");
        let id = session.id();
        let lock = session.lock("a").acquire().await.expect("the lock");
        client.put(Put::new("k", "kept").lease(id)).await.expect("a put");
        cluster.refuse("far");
        in_time("the lock is lost", lock.lost()).await;
        eventually("the lease is late", async || !holds(&client, Compare::lease_is_active(id)).await).await;

        cluster.heal("far");
        let recovered = in_time("it is back", session.recover()).await.expect("it has not ended");
        assert!(matches!(session.state(), SessionState::Lost(_)));
        assert!(recovered.id() == id && holds(&client, Compare::lease_is_active(id)).await);
        assert_eq!(client.get(Get::prefix("a/")).await.expect("keys").kvs, []);
        let token = lock.token();
        drop((lock, session));
        let lock = in_time("it has the lock", recovered.lock("a").acquire()).await.expect("the lock");
        assert!(lock.token() > token);
        assert_eq!(client.get(Get::key("k")).await.expect("keys").kvs.len(), 1);

        client.revoke(id).await.expect("a revocation");
        let error = in_time("it gives up", recovered.recover()).await.expect_err("it has ended");
        assert!(error.is_lease_not_found(), "{error}");
    });
}

#[test]
fn no_session_is_at_risk_while_a_follower_or_the_leader_hangs() {
    for leads in [false, true] {
        simulate(async move || {
            let cluster = TestCluster::start(3).await;
            let hung = if leads { cluster.leader().await } else { cluster.followers().await[0] };
            let ann = cluster.add_user("ann", [KeyRange::prefix("locks/")]).await;
            let mut members = cluster.members().to_vec();
            members.sort_by_key(|member| *member != hung);
            let options = Options { request_timeout: LONG_TIMEOUT, ..Options::default() };
            let client = cluster.client_with("a", &members, options).with_login(ann).expect("a login");
            let mut sessions = Vec::new();
            for _ in 0..20 {
                sessions.push(
                    client.session("ann").ttl(Duration::from_secs(15)).open().await.expect("a session"),
                );
            }
            cluster.pause(hung);
            let before: Vec<_> = sessions.iter().map(Session::deadline).collect();
            let mut at_risk = JoinSet::new();
            for session in sessions.clone() {
                at_risk.spawn(async move { session.at_risk().await });
            }
            eventually("all sessions are renewed", async || {
                assert!(at_risk.try_join_next().is_none(), "{sessions:?}");
                sessions.iter().zip(&before).all(|(session, before)| session.deadline() > *before)
            })
            .await;
        });
    }
}

#[test]
fn a_follower_lists_again_after_a_lost_connection() {
    async fn next(follower: &mut LeaseFollower) -> (bool, Vec<(LeaseId, State)>) {
        loop {
            let update = follower.next().await.expect("an update");
            if !update.leases.is_empty() {
                let leases = update.leases.iter().map(|lease| (LeaseId(lease.id), lease.state()));
                return (update.is_complete, leases.collect());
            }
        }
    }
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let grant = async || cluster.admin().grant(Duration::from_secs(3600)).await.expect("a lease").id;
        let first = grant().await;
        let mut follower = cluster.patient_client("a").follow_leases("");
        assert_eq!(next(&mut follower).await, (true, vec![(first, State::Active)]));
        cluster.admin().revoke(first).await.expect("a revocation");
        assert_eq!(next(&mut follower).await, (false, vec![(first, State::Revoked)]));
        cluster.restart("m1");
        cluster.wait_until_serving().await;
        let second = grant().await;
        assert_eq!(next(&mut follower).await, (true, vec![(second, State::Active)]));
    });
}

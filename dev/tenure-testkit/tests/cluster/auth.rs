//! Logins while the leader fails, and releases without a permission.

mod taken_ids;

use std::time::Duration;

use tenure_client::etcdserverpb::AuthenticateRequest;
use tenure_client::etcdserverpb::auth_client::AuthClient;
use tenure_client::{Get, KeyRange, Login};
use tenure_testkit::{TestCluster, eventually, simulate};

use crate::promises::{QUICK, channel, put_when_possible};

#[test]
fn a_token_of_a_dead_leader_is_valid_on_the_others() {
    simulate(async || {
        let cluster = TestCluster::start_with(3, &QUICK).await;
        let leader = cluster.leader().await;
        cluster.add_user("ann", [KeyRange::prefix("a")]).await;
        let request = AuthenticateRequest { name: "ann".into(), password: "ann".into() };
        let mut auth = AuthClient::new(channel(&cluster, leader).await);
        let token = auth.authenticate(request).await.expect("the right password").into_inner().token;
        cluster.kill(leader);
        // Such a client cannot log in again.
        let client = cluster.patient_client("a").with_login(Login::token(token)).expect("a token");
        put_when_possible(&client, "a").await;
        assert_eq!(client.get(Get::key("a")).await.expect("she may read it").count, 1);
        let denied = client.get(Get::key("b")).await.expect_err("she may not read it");
        assert!(denied.is_permission_denied() && denied.missing_permission().is_some(), "{denied}");
        // With several endpoints, clients look for a member that works before they send their token.
        for other in cluster.members().iter().filter(|member| **member != leader) {
            assert_eq!(cluster.log(other).matches("did not log in").count(), 0);
        }
    });
}

#[test]
fn a_release_that_is_refused_is_repeated() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        cluster.add_user("ann", [KeyRange::prefix("a/")]).await;
        let (ann, admin) = (cluster.user("ann"), cluster.admin());
        let open =
            async || ann.session("tester").ttl(Duration::from_secs(3600)).open().await.expect("a session");
        let (kept, closed) = (open().await, open().await);
        let released = kept.lock("a/1").acquire().await.expect("it is free");
        let _held = closed.lock("a/2").acquire().await.expect("it is free");
        admin.user_revoke_role("ann", "ann").await.expect("she has the role");
        assert!(released.release().await.expect_err("refused").is_permission_denied());
        assert!(closed.close().await.expect_err("refused").is_permission_denied());
        assert!(kept.lock("a/1").acquire().await.is_err(), "it does not wait for the release");
        admin.user_grant_role("ann", "ann").await.expect("the role exists");
        for name in ["a/1", "a/2"] {
            eventually("it is free", async || admin.first_holder(name).await.expect("an answer").is_none())
                .await;
        }
    });
}

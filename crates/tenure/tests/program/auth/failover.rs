//! A login while the leader fails.

use tenure_client::{Get, Login};
use tenure_proto::etcdserverpb::{AuthenticateRequest, auth_client::AuthClient};

use super::CHEAP;
use crate::harness::{Cluster, Endpoints, QUICK, block_on, put_when_possible};

#[test]
fn a_token_of_a_dead_leader_is_valid_on_the_others() {
    let mut cluster = Cluster::start(3, &[&QUICK[..], &[CHEAP]].concat());
    let leader = cluster.leader();
    cluster.add_users(&["a"]);
    let token = block_on(async {
        let request = AuthenticateRequest { name: "ann".into(), password: "ann".into() };
        let mut auth = AuthClient::new(cluster.members[leader].channel());
        auth.authenticate(request).await.expect("the right password").into_inner().token
    });
    cluster.kill(leader);
    // Such a client cannot log in again.
    let client = cluster.client().with_login(Login::token(token)).expect("a token");
    block_on(async {
        put_when_possible(&client, "a").await;
        assert_eq!(client.get(Get::key("a")).await.expect("she may read it").count, 1);
        let denied = client.get(Get::key("b")).await.expect_err("she may not read it");
        assert_eq!(denied.to_string(), "etcdserver: permission denied");
    });
    // With several endpoints, clients look for a member that works before they send their token.
    for other in (0..3).filter(|at| *at != leader) {
        assert_eq!(cluster.said(other, "did not log in"), 0);
    }
}

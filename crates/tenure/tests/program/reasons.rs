//! Tests that `ClientError::reason` classifies the errors of a real server. With `TENURE_TEST_ETCD`, that server is etcd.

use std::{fmt::Debug, time::Duration};

use tenure_client::{ClientError, Get, KeyRange, LeaseId, Login, Put, Reason, Watch};

use crate::harness::{Endpoints, SMALL_QUOTA, Server, block_on, fill_store, free_address, is_secured};

#[track_caller]
fn check(answer: Result<impl Debug, ClientError>, reason: Reason) {
    let error = answer.expect_err("it is refused");
    assert_eq!(error.reason(), Some(reason), "{error:?}");
}

#[test]
fn errors_about_keys_and_leases_have_reasons() {
    let server = Server::start_any();
    block_on(async {
        let (client, id, ttl) = (server.admin().client(), LeaseId(7), Duration::from_secs(600));
        check(client.put(Put::new("k", "").ignore_lease()).await, Reason::KeyNotFound);
        check(client.put(Put::new("k", "").lease(id)).await, Reason::LeaseNotFound);
        check(client.keep_alive_once(id).await, Reason::LeaseNotFound);
        client.grant_as(id, ttl).await.expect("the ID is free");
        check(client.grant_as(id, ttl).await, Reason::LeaseExists);

        client.put(Put::new("k", "v")).await.expect("a put");
        client.compact(2, false).await.expect("a compaction");
        check(client.get(Get::key("k").revision(1)).await, Reason::Compacted);
        let watched = async {
            let mut watcher = client.watch(Watch::key("k").start_revision(1)).await?;
            while watcher.next().await.map(|_| true)? {}
            Ok(())
        };
        check(watched.await, Reason::Compacted);
        assert_eq!(client.get_at_most(Get::key("k"), 1).await.expect("it is only too large"), None);

        let future = client.get(Get::key("k").revision(100)).await.expect_err("it is in the future");
        assert_eq!(future.reason(), None, "it has the code of a compacted revision");
    });
}

#[test]
fn errors_about_members_have_reasons() {
    let server = Server::start_any();
    block_on(async {
        let client = server.admin().client();
        let voter = client.member_list(true).await.expect("a list").members.remove(0);
        check(client.member_promote(voter.id).await, Reason::NotALearner);
        check(client.member_remove(voter.id).await, Reason::NotEnoughStarted);
    });
}

#[test]
fn errors_about_learners_have_reasons() {
    let url = || vec![format!("http://{}", free_address())];
    let server = Server::start_open(&[&format!("--listen-peer-urls={}", url()[0]), "--max-learners=1"]);
    block_on(async {
        let (client, taken) = (server.client(), url());
        let added = client.member_add(taken.clone(), true).await.expect("there is room");
        check(client.member_promote(added.member.expect("the learner").id).await, Reason::LearnerBehind);
        check(client.member_add(taken, true).await, Reason::PeerUrlExists);
        check(client.member_add(url(), true).await, Reason::TooManyLearners);
    });
}

#[test]
fn a_full_store_has_a_reason() {
    let server = Server::start_with(&[SMALL_QUOTA]);
    fill_store(&server);
    block_on(async { check(server.admin().client().put(Put::new("k", "v")).await, Reason::StoreFull) });
}

#[test]
fn errors_about_users_have_reasons() {
    // In the secured pass, the server would have users already.
    let server = if is_secured() { Server::start_open(&[]) } else { Server::start_any() };
    block_on(async {
        let client = server.client();
        check(client.auth_enable().await, Reason::NoRootUser);
        for user in ["root", "ann"] {
            client.user_add(user, Some("secret")).await.expect("a new user");
        }
        check(client.auth_enable().await, Reason::NoRootRole);
        check(client.user_get("bob").await, Reason::UserNotFound);
        check(client.role_get("root2").await, Reason::RoleNotFound);
        client.role_add("root").await.expect("a new role");
        check(client.role_add("root").await, Reason::RoleExists);
        check(client.user_revoke_role("ann", "root").await, Reason::RoleNotGranted);
        check(client.role_revoke_permission("root", KeyRange::one("k")).await, Reason::PermissionNotGranted);
        client.user_grant_role("root", "root").await.expect("both exist");
        client.auth_enable().await.expect("root has its role");

        let with = |login| client.with_login(login).expect("a valid login");
        let get = || Get::key("k");
        check(client.get(get()).await, Reason::LoginRequired);
        check(with(Login::password("ann", "wrong")).get(get()).await, Reason::LoginFailed);
        check(with(Login::token("unknown.1")).get(get()).await, Reason::InvalidToken);
        check(with(Login::password("root", "secret")).user_delete("root").await, Reason::RootRequired);
        let ann = with(Login::password("ann", "secret"));
        check(ann.get(get()).await, Reason::PermissionDenied);
        check(async { ann.watch(Watch::key("k")).await?.next().await }.await, Reason::PermissionDenied);
    });
}

//! Renewals and watches continue on another member while their own is silent.

use std::time::Duration;

use tenure_client::{
    Client, Get, Hold, LeaseId, Login, Notice, Options, Put, Watch, etcdserverpb::WatchResponse,
    leases::NewLease,
};
use tokio::time::timeout;

use crate::{
    client, client_with,
    fake::{Fake, Guard, Script},
    until, within,
};

const FOREVER: Duration = Duration::from_secs(3600);
const IDS: &[LeaseId] = &[LeaseId(1)];

fn members<const COUNT: usize>() -> [Fake; COUNT] {
    [(); COUNT].map(|()| Fake::start(Script::default()))
}

/// Members that need the password `secret`.
fn guarded<const COUNT: usize>() -> [Fake; COUNT] {
    let guard = || Guard { password: Some("secret"), ..Guard::default() };
    [(); COUNT].map(|()| Fake::start(Script { guard: guard(), ..Script::default() }))
}

/// A client that is connected to the first member, and whose requests do not time out.
async fn connected(members: &[Fake], login: Option<Login>) -> Client {
    let options = Options { dial_timeout: FOREVER, request_timeout: FOREVER };
    let mut client = Client::new(members.iter().map(Fake::endpoint), options).expect("endpoints");
    if let Some(login) = login {
        client = client.with_login(login).expect("a login");
    }
    let _others: Vec<_> = members[1..].iter().map(Fake::hang).collect();
    within(client.get(Get::key("k"))).await.expect("read");
    client
}

#[tokio::test]
async fn a_late_renewal_goes_to_all_other_members_and_the_client_stays_with_the_one_that_answers() {
    let members = members::<3>();
    let client = connected(&members, None).await;
    members[0].script().table.renewal_delay = FOREVER;
    let _hang = members[1].hang();
    within(client.renewals().renew(IDS, None)).await.expect("renewed");
    within(client.get(Get::key("k"))).await.expect("read");
    assert_eq!(members[2].script().kv_requests, 1);
}

#[tokio::test]
async fn the_copy_of_a_background_renewal_allows_no_delay() {
    let members = members::<2>();
    let mut renewals = connected(&members, None).await.renewals().in_background(Duration::from_secs(5));
    members[0].script().table.renewal_delay = FOREVER;
    within(renewals.renew(IDS, None)).await.expect("renewed");
    until(|| !members[0].script().table.renewals.is_empty()).await;
    let delays = members.each_ref().map(|member| member.script().table.renewals[0].max_delay_ms);
    assert_eq!(delays, [Some(100), Some(0)]);
}

#[tokio::test]
async fn a_late_renewal_goes_to_the_only_endpoint_again() {
    let members = members::<1>();
    let mut renewals = connected(&members, None).await.renewals();
    members[0].script().table.renewal_delay = FOREVER;
    let renewed = tokio::spawn(async move { renewals.renew(IDS, None).await });
    until(|| !members[0].script().table.renewals.is_empty()).await;
    members[0].script().table.renewal_delay = Duration::ZERO;
    within(renewed).await.expect("no panic").expect("renewed");
}

#[tokio::test]
async fn a_slow_endpoint_that_answers_pings_gets_no_new_connection() {
    let members = members::<1>();
    let mut renewals = connected(&members, None).await.renewals();
    // On a busy machine, a ping can be late too. Then the client rightly connects again.
    for _ in 0..5 {
        let (connections, count) = {
            let mut script = members[0].script();
            script.table.renewal_delay = FOREVER;
            (script.connections, script.table.renewals.len())
        };
        let answer_the_copy = async {
            until(|| members[0].script().table.renewals.len() > count).await;
            members[0].script().table.renewal_delay = Duration::ZERO;
        };
        tokio::join!(within(renewals.renew(IDS, None)), answer_the_copy).0.expect("renewed");
        if members[0].script().connections == connections {
            return;
        }
    }
    panic!("each late renewal has opened a connection");
}

#[tokio::test]
async fn a_renewal_does_not_use_a_stream_whose_login_was_refused() {
    let members = guarded::<1>();
    let client = connected(&members, Some(Login::password("alice", "secret"))).await;
    let mut renewals = client.renewals();
    within(renewals.renew(IDS, None)).await.expect("renewed");
    members[0].script().guard.token += 1;
    within(client.get(Get::key("k"))).await.expect("read with a new login");
    let before = members[0].script().guard.admitted;
    within(renewals.renew(IDS, None)).await.expect("renewed");
    assert!(members[0].script().guard.admitted > before, "it has used the old stream");
}

#[tokio::test]
async fn a_renewal_logs_in_again_when_its_stream_ends_with_its_login() {
    let members = guarded::<1>();
    let client = connected(&members, Some(Login::password("alice", "secret"))).await;
    let mut renewals = client.renewals();
    within(renewals.renew(IDS, None)).await.expect("renewed");
    members[0].script().guard.token += 1;
    let refusal = tonic::Status::unauthenticated("etcdserver: invalid auth token");
    members[0].script().table.renewal_error = Some(refusal);
    within(renewals.renew(IDS, None)).await.expect("renewed with a new login");
    assert_eq!(members[0].script().guard.logins, 2);
}

#[tokio::test]
async fn a_given_token_that_was_refused_once_does_not_keep_the_client_at_a_failed_member() {
    let members = guarded::<2>();
    let client = connected(&members, Some(Login::token("token.0"))).await;
    // For example, a member that has restarted does not know the token.
    members[0].script().guard.token += 1;
    within(client.get(Get::key("k"))).await.expect_err("refused");
    members[0].script().guard.token -= 1;
    members[0].script().kv_refusal = Some(tonic::Status::unavailable("etcdserver: no leader"));
    within(client.put(Put::new("k", "v"))).await.expect("written at the other member");
}

#[tokio::test]
async fn a_slow_answer_counts_and_a_fast_one_from_another_cluster_does_not() {
    let members = [1, 2].map(|cluster_id| Fake::start(Script { cluster_id, ..Script::default() }));
    let mut renewals = connected(&members, None).await.renewals().needed_within(Duration::ZERO);
    let hang = members[1].hang();
    within(renewals.renew(IDS, None)).await.expect("renewed");
    drop(hang);
    let hang = members[0].hang();
    let renewed = tokio::spawn(async move { renewals.renew(IDS, None).await });
    until(|| members[1].script().table.renewals.len() > 1).await;
    assert!(!renewed.is_finished());
    drop(hang);
    within(renewed).await.expect("no panic").expect("renewed");
}

#[tokio::test]
async fn an_expired_login_is_repeated_at_the_member_that_answers() {
    let members = guarded::<2>();
    let client = connected(&members, Some(Login::password("alice", "secret"))).await;
    members[0].script().table.renewal_delay = FOREVER;
    members[1].script().guard.token += 1;
    within(client.renewals().renew(IDS, None)).await.expect("renewed");
    assert_eq!(members[1].script().guard.logins, 1);
}

#[tokio::test]
async fn after_an_unanswered_change_of_the_ttl_each_renewal_sets_the_ttl() {
    let members = members::<2>();
    let client = connected(&members, None).await;
    let granted =
        client.grant_lease(NewLease { ttl_ms: 5000, ..NewLease::default() }).await.expect("granted");
    let ttl = Duration::from_secs(6);
    let alive = client.hold(&granted, Some(ttl..=ttl));
    let mut hold = alive.subscribe();
    within(hold.changed()).await.expect("renewed");
    // On a busy machine, the first renewal may have moved the client.
    within(client.get(Get::key("k"))).await.expect("read");
    let current = members[1].script().kv_requests;
    members[current].script().table.renewal_delay = FOREVER;
    drop(
        within(hold.wait_for(|hold| matches!(hold, Hold::Held { renewals: 3.., .. })))
            .await
            .expect("renewed"),
    );
    assert_eq!(members[1 - current].script().table.renewals.last().expect("a renewal").ttl_ms, 6000);
}

#[tokio::test]
async fn probes_move_a_watch_off_a_member_that_hangs() {
    let members = members::<2>();
    let mut watcher = connected(&members, None).await.watch(Watch::key("k")).await.expect("watching");
    assert!(matches!(watcher.next().await, Ok(Notice::Created { .. })));
    members[1].script().watch_answers = vec![WatchResponse::default()];
    let _hang = members[0].hang();
    let mut outage = watcher.outage();
    let next = tokio::spawn(async move { watcher.next().await });
    let why = within(outage.wait_for(Option::is_some)).await.expect("an outage").clone();
    assert!(why.as_ref().is_some_and(|why| why.ends_with("the server has stopped responding")), "{why:?}");
    assert!(matches!(within(next).await, Ok(Ok(Notice::Progress { .. }))));
}

#[tokio::test]
async fn a_read_leaves_a_member_that_does_not_apply_what_is_committed() {
    let members = members::<2>();
    let client = connected(&members, None).await;
    members[0].script().kv_delay = FOREVER;
    members[0].script().indexes = (9, 5);
    within(client.get(Get::key("k"))).await.expect("read");
    assert_eq!(members[1].script().kv_requests, 1);
}

#[tokio::test]
async fn a_write_tells_the_server_its_timeout() {
    let [member] = members();
    for seconds in [5, 3600] {
        let client = client_with(&[&member], Duration::from_secs(seconds));
        within(client.put(Put::new("k", "v"))).await.expect("written");
        let told = member.script().put_timeout.clone();
        let told = told.map(|told| told.trim_end_matches('S').parse::<u64>().expect("seconds"));
        assert!(told.is_some_and(|told| told + 60 > seconds), "{told:?}");
    }
}

#[tokio::test]
async fn a_watch_is_retried_while_the_server_has_too_many_requests() {
    let [member] = members();
    member.script().watch_refusal = Some(tonic::Status::resource_exhausted("etcdserver: too many requests"));
    let client = client(&[&member]);
    let watching = tokio::spawn(async move { client.watch(Watch::key("k")).await.map(drop) });
    until(|| member.script().streams > 1).await;
    member.script().watch_refusal = None;
    within(watching).await.expect("no panic").expect("watching");
}

#[tokio::test]
async fn calls_that_are_cancelled_early_leave_a_member_that_hangs() {
    let members = members::<2>();
    let (reader, renewer) = (connected(&members, None).await, connected(&members, None).await);
    let unconnected = client(&[&members[0], &members[1]]);
    let _hang = members[0].hang();
    let soon = Duration::from_millis(200);
    within(async {
        for client in [reader, unconnected] {
            while !matches!(timeout(soon, client.get(Get::key("k"))).await, Ok(Ok(_))) {}
        }
        while !matches!(timeout(soon, renewer.renewals().renew(IDS, None)).await, Ok(Ok(_))) {}
    })
    .await;
}

//! Renewing a lease in the background, and detecting its loss.

use std::time::{Duration, Instant};

use tenure_client::{ClientError, Hold, KeepAlive, LeaseId, Loss, Watch};
use tokio::sync::mpsc;

use super::{client, within};
use crate::fake::{Fake, Script};

/// Long enough to renew in time on a busy machine.
const TTL_S: i64 = 3;
const TTL: Duration = Duration::from_secs(TTL_S as u64);

/// Waits until the lease was renewed `count` times, and fails if it is lost.
async fn renewed(alive: &KeepAlive, count: u64) {
    let is_done = |hold: &Hold| !matches!(hold, Hold::Held { renewals, .. } if *renewals < count);
    let hold = within(alive.subscribe().wait_for(is_done)).await.expect("the task runs").clone();
    assert!(matches!(hold, Hold::Held { .. }), "{hold:?}");
}

#[tokio::test]
async fn a_lease_counts_as_lost_before_its_ttl_ends_if_renewals_get_no_response() {
    let member = Fake::start(Script { renewal_ttl_s: None, ..Script::default() });
    let asked = Instant::now();
    let grant = client(&[&member]).grant(TTL).await.expect("granted");
    let granted = Instant::now();
    assert_eq!(grant.id, LeaseId(7));
    let alive = client(&[&member]).hold(&grant, None);
    assert!(alive.is_held());
    let lost = async { (within(alive.lost()).await, asked.elapsed()) };
    let is_held_after_ttl = async {
        tokio::time::sleep_until((granted + TTL).into()).await;
        alive.is_held()
    };
    let ((loss, lasted), is_held_after_ttl) = tokio::join!(lost, is_held_after_ttl);
    assert!(matches!(loss, Loss::Unanswered { last_error: Some(_), .. }), "{loss}");
    assert!(!is_held_after_ttl);
    // The client's margin is 1% and 5 ms.
    assert!(lasted >= TTL * 98 / 100, "{lasted:?}");
    assert!(member.script().renewals.len() >= 2, "a renewal without a response is repeated");
}

#[tokio::test]
async fn a_lease_is_kept_beyond_its_ttl_until_the_server_says_that_it_is_gone() {
    let member = Fake::start(Script { renewal_ttl_s: Some(TTL_S), ..Script::default() });
    let client = client(&[&member]);
    let grant = client.grant(TTL).await.expect("granted");
    let alive = client.hold(&grant, None);
    let started = Instant::now();
    // With this TTL, renewals are up to 200 ms apart, which leaves time for a failover.
    renewed(&alive, 19).await;
    assert!(started.elapsed() > TTL, "the client renews too often");

    member.script().renewal_ttl_s = Some(0);
    let loss = within(alive.lost()).await;
    assert_eq!(loss, Loss::Gone { id: grant.id });
    assert_eq!(alive.remaining(), Duration::ZERO);
}

#[tokio::test]
async fn the_callback_for_risk_runs_once_before_the_loss() {
    let member = Fake::start(Script { renewal_ttl_s: None, ..Script::default() });
    let client = client(&[&member]);
    let alive = client.hold(&client.grant(TTL).await.expect("granted"), None);
    let (tell, mut told) = mpsc::channel(2);
    alive.on_risk(move || tell.try_send(()).expect("there is room"));
    assert_eq!(within(told.recv()).await, Some(()));
    assert!(alive.remaining() <= TTL / 3);
    assert_eq!(within(told.recv()).await, None);
    assert!(!alive.is_held());
}

#[tokio::test]
async fn a_renewal_finds_another_member_when_its_own_dies() {
    let mut first = Fake::start(Script { renewal_ttl_s: Some(TTL_S), ..Script::default() });
    let second = Fake::start(Script { renewal_ttl_s: Some(TTL_S), ..Script::default() });
    let client = client(&[&first, &second]);
    let grant = client.grant(TTL).await.expect("granted");
    let alive = client.hold(&grant, None);
    renewed(&alive, 1).await;
    assert!(!first.script().renewals.is_empty());
    first.kill();
    renewed(&alive, 4).await;
    assert!(!second.script().renewals.is_empty());
}

#[tokio::test]
async fn a_response_with_a_shorter_ttl_does_not_shorten_the_deadline() {
    let member = Fake::start(Script {
        renewal_ttls_s: [3 * TTL_S].into(),
        renewal_ttl_s: Some(TTL_S),
        ..Script::default()
    });
    let client = client(&[&member]);
    let grant = client.grant(TTL).await.expect("granted");
    let alive = client.hold(&grant, None);
    let mut hold = alive.subscribe();
    let mut deadline_after = async |count| {
        let is_it = |hold: &Hold| !matches!(hold, Hold::Held { renewals, .. } if *renewals < count);
        let told = within(hold.wait_for(is_it)).await.expect("it is kept").clone();
        let Hold::Held { deadline, .. } = told else { panic!("{told:?}") };
        deadline
    };
    let first = deadline_after(1).await;
    assert!(deadline_after(2).await >= first);
}

#[tokio::test]
async fn a_response_about_another_lease_is_not_a_renewal() {
    let member = Fake::start(Script { renewal_ttl_s: Some(TTL_S), renewal_id: Some(8), ..Script::default() });
    let client = client(&[&member]);
    let grant = client.grant(TTL).await.expect("granted");
    let loss = within(client.hold(&grant, None).lost()).await;
    let Loss::Unanswered { last_error: Some(error), .. } = loss else { panic!("{loss}") };
    assert!(error.contains("another lease"), "{error}");
}

#[tokio::test]
async fn dropping_a_keep_alive_stops_its_renewals() {
    let member = Fake::start(Script { renewal_ttl_s: Some(TTL_S), ..Script::default() });
    let client = client(&[&member]);
    let grant = client.grant(TTL).await.expect("granted");
    let alive = client.hold(&grant, None);
    let mut hold = alive.subscribe();
    hold.borrow_and_update();
    drop(alive);
    let ended = async { while hold.changed().await.is_ok() {} };
    within(ended).await;
    assert!(matches!(&*hold.borrow(), Hold::Held { .. }), "it was not lost, only let go of");
}

#[tokio::test]
async fn streams_ask_for_a_member_that_has_a_leader() {
    let member = Fake::start(Script { renewal_ttl_s: Some(TTL_S), ..Script::default() });
    let client = client(&[&member]);
    let grant = client.grant(TTL).await.expect("granted");
    let alive = client.hold(&grant, None);
    renewed(&alive, 1).await;
    let _watcher = client.watch(Watch::key("k")).await.expect("watching");
    let script = member.script();
    assert_eq!((script.streams, script.streams_with_leader), (2, 2));
}

#[tokio::test]
async fn a_single_renewal_reports_an_expired_lease_as_not_found() {
    let member = Fake::start(Script { renewal_ttl_s: Some(0), ..Script::default() });
    let error = client(&[&member]).keep_alive_once(LeaseId(9)).await.expect_err("gone");
    assert!(matches!(error, ClientError::LeaseNotFound { id: LeaseId(9) }), "{error}");
}

#[tokio::test]
async fn a_renewal_that_another_cluster_answers_does_not_count() {
    let script = |cluster_id| Script { cluster_id, renewal_ttl_s: Some(6), ..Script::default() };
    let mut first = Fake::start(script(1));
    let other_cluster = Fake::start(script(2));
    let third = Fake::start(script(1));
    let all = client(&[&first, &other_cluster, &third]);
    let grant = all.grant(Duration::from_secs(6)).await.expect("granted");
    let alive = all.hold(&grant, None);
    first.kill();
    let mut hold = alive.subscribe();
    within(hold.changed()).await.expect("it is kept");
    assert!(matches!(alive.hold(), Hold::Held { renewals: 1, .. }), "{:?}", alive.hold());
    assert_eq!(third.script().renewals.len(), 1, "the one that counts is its answer");
    assert!(!other_cluster.script().renewals.is_empty(), "it was asked, and not believed");

    // If no other member is left, the client reports the loss at once, not only when the TTL is over.
    let mut alone = Fake::start(Script { cluster_id: 1, renewal_ttl_s: None, ..Script::default() });
    let two = client(&[&alone, &other_cluster]);
    let grant = two.grant(Duration::from_secs(6)).await.expect("granted");
    alone.kill();
    let loss = within(two.hold(&grant, None).lost()).await;
    assert!(matches!(loss, Loss::OtherCluster { .. }), "{loss:?}");
    let text = loss.to_string();
    assert!(text.contains("lost: http://") && text.contains("belongs to another cluster now"), "{text}");
}

//! Tests how the client grants, renews, lists and watches leases through `tenure.v1`.

use std::time::Duration;

use tenure_client::{
    ClientError, Hold, LeaseId, Loss,
    leases::{KeyValue, Lease, NewLease, State, WatchRequest},
};
use tenure_proto::leases::WatchResponse;
use tokio::sync::oneshot;

use super::{WAIT_TIMEOUT, client, short_timeout_client, within};
use crate::fake::{Fake, Script, Table};

fn with(table: Table) -> Fake {
    Fake::start(Script { table, ..Script::default() })
}

fn lasting(ttl_ms: u64) -> NewLease {
    NewLease { ttl_ms, ..NewLease::default() }
}

#[tokio::test]
async fn a_grant_without_an_answer_is_repeated_with_the_same_id() {
    let member = with(Table { grants_to_lose: 2, ..Table::default() });
    let granted = client(&[&member]).grant_lease(lasting(250)).await.expect("granted in the end");
    let grants = member.script().table.grants.clone();
    assert_eq!(grants.len(), 3);
    assert!(grants.iter().all(|lease| lease.id == granted.lease.id && lease.id > 0), "{grants:?}");
    assert!(granted.deadline.remaining() < Duration::from_millis(250));

    member.script().table.grants_to_lose = usize::MAX;
    let error = short_timeout_client(&[&member]).grant_lease(lasting(250)).await.expect_err("nobody knows");
    assert!(error.is_unknown(), "{error:?}");
}

#[tokio::test]
async fn each_lease_of_a_batch_has_its_own_result() {
    let member = with(Table::default());
    let client = client(&[&member]);
    let results = client.grant_all(vec![lasting(100), lasting(99), lasting(101)]).await.expect("answered");
    let ttls: Vec<_> =
        results.iter().map(|result| result.as_ref().map(|granted| granted.lease.ttl_ms)).collect();
    assert!(matches!(ttls[..], [Ok(100), Err(_), Ok(101)]), "{ttls:?}");
    let error = client.grant_lease(lasting(99)).await.expect_err("refused");
    assert_eq!(error.to_string(), "ttl_ms is 99; the minimum is 100");
    assert_eq!(error.code(), Some(tonic::Code::InvalidArgument));
}

#[tokio::test]
async fn a_server_without_the_service_is_named() {
    let member = with(Table { is_missing: true, ..Table::default() });
    let error = client(&[&member]).grant_lease(lasting(250)).await.expect_err("it is like etcd");
    assert!(matches!(&error, ClientError::Unsupported { .. }) && error.needs_upgrade(), "{error:?}");
    assert!(error.to_string().contains(&member.endpoint()), "{error}");
}

#[tokio::test]
async fn a_lease_of_less_than_a_second_is_held_and_its_loss_runs_the_callback() {
    let member = with(Table::default());
    let client = client(&[&member]);
    let granted = client.grant_lease(lasting(990)).await.expect("granted");
    let alive = client.hold(&granted, None);
    let (tell, told) = oneshot::channel();
    alive.on_lost(|loss| tell.send(loss).expect("the test waits"));
    let mut hold = alive.subscribe();
    // More than the TTL.
    let renewed = hold.wait_for(|hold| matches!(hold, Hold::Held { renewals: 5.., .. }));
    within(renewed).await.expect("it is kept");
    assert!(alive.is_held());
    assert!(member.script().table.renewals.iter().all(|renewal| renewal.ttl_ms == 0), "the TTL is the same");

    member.script().table.exceptions = vec![Lease { id: granted.lease.id, ..Lease::default() }];
    assert_eq!(within(told).await, Ok(Loss::Gone { id: granted.id }));
    assert!(!alive.is_held());
}

#[tokio::test]
async fn a_lease_whose_claim_was_deleted_is_lost() {
    let member = with(Table::default());
    let client = client(&[&member]);
    let granted = client.grant_lease(lasting(3000)).await.expect("granted");
    let id = granted.id;
    let exception = |state: State| {
        vec![Lease { id: id.0, state: state.into(), ttl_ms: 3000, remaining_ms: 3000, ..Lease::default() }]
    };
    // Only the remaining time is an exception.
    member.script().table.exceptions = exception(State::Active);
    let alive = client.hold(&granted, None);
    let mut hold = alive.subscribe();
    let renewed = hold.wait_for(|hold| matches!(hold, Hold::Held { renewals: 2.., .. }));
    within(renewed).await.expect("it is kept");
    member.script().table.exceptions = exception(State::Pending);
    assert_eq!(within(alive.lost()).await, Loss::Unclaimed { id });
}

#[tokio::test]
async fn the_ttl_follows_the_delays_of_renewals() {
    let second = Duration::from_secs(1);
    let member = with(Table { renewal_delay: second / 2, ..Table::default() });
    let client = client(&[&member]);
    let granted = client.grant_lease(lasting(2000)).await.expect("granted");
    let alive = client.hold(&granted, Some(second..=5 * second));
    let mut hold = alive.subscribe();
    let mut ttl_is = async |wanted: std::ops::Range<Duration>| {
        let is_it = |hold: &Hold| !matches!(hold, Hold::Held { ttl, .. } if !wanted.contains(ttl));
        within(hold.wait_for(is_it)).await.expect("it is kept").clone()
    };
    // Six times as long as a renewal takes.
    assert!(matches!(ttl_is(3 * second..6 * second).await, Hold::Held { .. }));
    member.script().table.renewal_delay = Duration::ZERO;
    assert!(matches!(ttl_is(second..3 * second).await, Hold::Held { .. }));
    let asked: Vec<u64> = member.script().table.renewals.iter().map(|renewal| renewal.ttl_ms).collect();
    assert!(asked.iter().all(|ttl_ms| *ttl_ms == 0 || (1000..=5000).contains(ttl_ms)), "{asked:?}");
    assert!(asked.contains(&0), "only changes are sent: {asked:?}");
}

#[tokio::test]
async fn a_batch_of_renewals_names_exceptions_and_continues_on_another_member() {
    let mut first = with(Table::default());
    let exceptions = vec![Lease { id: 2, ..Lease::default() }];
    let second = with(Table { exceptions: exceptions.clone(), ..Table::default() });
    let client = client(&[&first, &second]);
    let mut renewals = client.renewals();
    let ids = [LeaseId(1), LeaseId(2)];
    let renewed = renewals.renew(&ids, None).await.expect("renewed");
    assert_eq!(renewed.exceptions, []);
    assert!(renewed.deadline(2 * WAIT_TIMEOUT).remaining() > WAIT_TIMEOUT);
    first.kill();
    renewals.renew(&ids, None).await.expect_err("the connection is lost");
    let renewed = renewals.renew(&ids, Some(Duration::from_micros(250_001))).await.expect("renewed");
    assert_eq!(renewed.exceptions, exceptions);
    assert_eq!(second.script().table.renewals[0].ttl_ms, 251);
}

#[tokio::test]
async fn leases_can_be_resumed_by_id() {
    let lease = Lease { id: 1, ttl_ms: 9000, remaining_ms: 8000, ..Lease::default() };
    let member = with(Table { leases: vec![lease.clone()], ..Table::default() });
    let found = client(&[&member]).renew_leases(&[LeaseId(1), LeaseId(2)]).await.expect("answered");
    let renewed = Lease { remaining_ms: 9000, ..lease };
    assert_eq!(found.iter().map(|granted| &granted.lease).collect::<Vec<_>>(), [&renewed]);
    assert!(found[0].deadline.remaining() <= Duration::from_secs(8));
    assert_eq!(member.script().table.renewals[0].ids, [1, 2]);
}

#[tokio::test]
async fn a_watch_of_leases_continues_at_its_position_and_says_what_may_be_missing() {
    let changes = |positions: &[u64]| {
        let change = |position: &u64| {
            let leases = vec![Lease { id: *position as i64, ..Lease::default() }];
            WatchResponse { leases, position: *position, ..WatchResponse::default() }
        };
        positions.iter().map(change).collect::<Vec<_>>()
    };
    let first = with(Table { changes: changes(&[5, 6]), ..Table::default() });
    let mut late = changes(&[9]);
    late[0].history_lost = true;
    let second = with(Table { changes: late, ..Table::default() });
    let request = WatchRequest { ids: vec![1], after: 4, ..WatchRequest::default() };
    let mut watcher = client(&[&first, &second]).watch_leases(request.clone()).await.expect("watching");
    let mut told = Vec::new();
    for _ in 0..3 {
        let next = within(watcher.next()).await.expect("changes");
        told.push((next.position, next.reconnected, next.history_lost));
    }
    assert_eq!(told, [(5, false, false), (6, false, false), (9, true, true)]);
    assert_eq!(second.script().table.watches, [WatchRequest { after: 6, ..request }]);
}

#[tokio::test]
async fn a_grant_that_writes_keys_is_not_repeated() {
    let member = with(Table { grants_to_lose: 1, ..Table::default() });
    let lease = NewLease { keys: vec![KeyValue { key: "k".into(), value: "v".into() }], ..lasting(250) };
    let error = client(&[&member]).grant_lease(lease).await.expect_err("nobody knows");
    assert!(error.is_unknown(), "{error:?}");
    assert_eq!(member.script().table.grants.len(), 1);
}

use std::collections::VecDeque;

use futures_util::StreamExt;
use tenure_replica::Input;
use tenure_replica::effect::{Answer, LeaseInfo};
use tenure_replica::input::{Consistency, Read};
use tenure_state::applied::{EndCause, EndedKey, LeaseRow};
use tenure_state::command::{LeaseDetails, LeaseTerms};
use tenure_state::ids::{Nanos, Revision};

use super::*;
use crate::edge::fake::{Fake, header, within};

fn row(id: LeaseId) -> LeaseRow {
    LeaseRow::root(LeaseTerms::new(id, Nanos::from_secs(10)), Nanos::ZERO)
}

/// A lease that ended, and had one key.
fn ended(id: i64, key: &'static str) -> Arc<EndedLease> {
    let keys = vec![EndedKey { key: key.into(), token: Revision::ZERO }];
    Arc::new(EndedLease { keys, ..EndedLease::describe(row(LeaseId(id)), EndCause::NotRenewed) })
}

fn changes(change: u64, position: u64, live: &[i64], ended: Vec<Arc<EndedLease>>) -> LeaseChanges {
    LeaseChanges {
        cursor: LeaseCursor { change: Some(change), ended: position },
        clock: Nanos::ZERO,
        live: live.iter().copied().map(LeaseId).collect(),
        passed: BTreeSet::new(),
        ended,
        hidden: BTreeSet::new(),
        is_lost: false,
    }
}

/// A replica that tells these changes one after the other, and then none. All leases but number 9 exist.
fn telling(changes: Vec<LeaseChanges>, after: u64) -> Fake {
    let mut changes = VecDeque::from(changes);
    let mut seen = LeaseCursor { change: None, ended: after };
    let mut has_position = after == 0;
    Fake::new(move |input| match input {
        Input::Read { read: Read::Barrier, consistency: Consistency::Linearizable, .. } => {
            has_position = true;
            Some(Ok((header(9), Answer::Barrier)))
        }
        Input::Read { read: Read::LeaseChanges { cursor, .. }, .. } => {
            assert_eq!(cursor, seen, "it continues where it was");
            assert!(has_position, "a member that is behind would say that history is lost");
            let changes = changes.pop_front()?;
            seen = changes.cursor;
            Some(Ok((header(9), Answer::LeaseChanges(changes))))
        }
        Input::Read { read: Read::LeaseTable(query), .. } => {
            let info = |id: &LeaseId| {
                let claims = Vec::new();
                let keys = Vec::new();
                LeaseInfo {
                    place: id.0.into(),
                    claims_omitted: false,
                    is_waiting: false,
                    first_key: "".into(),
                    cache_revision: Revision::ZERO,
                    row: row(*id),
                    usable_until: Nanos::from_secs(10),
                    claims,
                    key_count: 0,
                    keys,
                }
            };
            let live = query.ids.iter().filter(|id| id.0 != 9).map(info).collect();
            Some(Ok((header(9), Answer::LeaseTable(LeasePage { live, ..LeasePage::default() }))))
        }
        Input::Forget { .. } => None,
        other => panic!("nothing but changes and their leases, not {other:?}"),
    })
}

/// What a client gets until there is nothing more: the position, whether history is lost, and the leases.
async fn told(fake: &Fake, request: pb::WatchRequest, count: usize) -> Vec<(u64, bool, Vec<i64>)> {
    let responses = responses(fake.ctx.clone(), request).expect("the request is valid");
    let told = |response: Result<pb::WatchResponse, Status>| {
        let pb::WatchResponse { leases, position, history_lost, .. } = response.expect("no error");
        (position, history_lost, leases.iter().map(|lease| lease.id).collect())
    };
    within(responses.take(count).map(told).collect()).await
}

#[tokio::test]
async fn the_first_response_has_the_position_and_others_have_leases() {
    let fake = telling(
        vec![
            changes(5, 70, &[], vec![]),
            // It has ended since, which the next changes tell.
            changes(6, 70, &[9], vec![]),
            changes(7, 71, &[2, 1], vec![ended(9, "k")]),
        ],
        0,
    );
    let expected = [(70, false, vec![]), (71, false, vec![9, 1, 2])];
    assert_eq!(told(&fake, pb::WatchRequest::default(), 2).await, expected);
}

#[tokio::test]
async fn a_watch_continues_from_a_position_once_the_member_has_caught_up() {
    let fake = telling(vec![changes(5, 70, &[], vec![ended(9, "k")])], 69);
    let request = pb::WatchRequest { after: 69, ..Default::default() };
    assert_eq!(told(&fake, request, 1).await, [(70, false, vec![9])]);
}

#[tokio::test]
async fn a_large_response_is_split_and_no_position_skips_an_ended_lease() {
    // Two of them fit into a response. Number 0 is not kept.
    let large = |(id, number)| {
        let mut lease = EndedLease { number, ..EndedLease::clone(&ended(id, "k")) };
        lease.terms =
            lease.terms.with(LeaseDetails { holder: "h".repeat(1_500_000), ..LeaseDetails::default() });
        Arc::new(lease)
    };
    let leases = [(1, 61), (2, 62), (3, 65), (4, 66), (5, 0), (6, 0)].map(large).into();
    let fake = telling(vec![LeaseChanges { is_lost: true, ..changes(5, 70, &[7], leases) }], 0);
    let expected = [(64, true, vec![1, 2]), (70, false, vec![3, 4]), (70, false, vec![5, 6, 7])];
    assert_eq!(told(&fake, pb::WatchRequest::default(), 3).await, expected);
}

#[tokio::test]
async fn a_lost_position_is_told_and_the_stream_goes_on() {
    let fake = telling(
        vec![
            LeaseChanges { is_lost: true, ..changes(5, 70, &[], vec![]) },
            changes(6, 70, &[1], vec![]),
            LeaseChanges { is_lost: true, ..changes(900, 72, &[], vec![]) },
            changes(901, 72, &[2], vec![]),
        ],
        44,
    );
    let expected = [(70, true, vec![]), (70, false, vec![1]), (72, true, vec![]), (72, false, vec![2])];
    assert_eq!(told(&fake, pb::WatchRequest { after: 44, ..Default::default() }, 4).await, expected);
}

#[tokio::test]
async fn ended_leases_without_the_key_prefix_are_left_out() {
    let fake = telling(
        vec![
            changes(5, 70, &[], vec![ended(1, "a/1"), ended(2, "b/2")]),
            changes(5, 71, &[], vec![ended(3, "b/3")]),
            changes(5, 72, &[], vec![ended(4, "a/4")]),
        ],
        0,
    );
    let request = pb::WatchRequest { key_prefix: "a/".into(), ..Default::default() };
    assert_eq!(told(&fake, request, 2).await, [(70, false, vec![1]), (72, false, vec![4])]);
}

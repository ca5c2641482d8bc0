use std::sync::Mutex;

use tenure_replica::Input;
use tenure_replica::effect::{Answer, LeaseInfo, LeasePage};
use tenure_replica::input::Read;
use tenure_state::applied::{LeaseRow, Reply};
use tenure_state::command::{LeaseTerms, Write};
use tenure_state::ids::Revision;

use super::*;
use crate::edge::fake::{Fake, TEST_TIMEOUT, header, within};

fn renewed(id: i64, left_ms: Option<u64>, is_whole: bool) -> Renewed {
    Renewed { id: LeaseId(id), remaining: left_ms.map(Nanos::from_millis), is_whole }
}

fn ask(ids: &[i64]) -> Result<pb::KeepAliveRequest, Status> {
    Ok(pb::KeepAliveRequest { ids: ids.to_vec(), ..Default::default() })
}

/// The responses to `requests`, each as the IDs of its exceptions with their TTLs.
async fn exceptions(
    fake: &Fake,
    requests: Vec<Result<pb::KeepAliveRequest, Status>>,
) -> Vec<Vec<(i64, u64)>> {
    let observers = (fake.ctx.renewers.stream(None), Pacer::new(None));
    let responses = responses(fake.ctx.clone(), tokio_stream::iter(requests), observers);
    let of = |response: Result<pb::KeepAliveResponse, Status>| {
        response.expect("no error").exceptions.iter().map(|lease| (lease.id, lease.ttl_ms)).collect()
    };
    within(responses.map(of).collect()).await
}

#[tokio::test]
async fn only_leases_that_got_less_than_they_should_are_listed_in_their_order() {
    let fake = Fake::new(|input| {
        Some(Ok(match input {
            Input::Renew { ids, .. } => {
                assert_eq!(ids.len(), 5);
                let renewed = vec![
                    renewed(1, Some(10_000), true),
                    renewed(2, None, false),
                    renewed(3, Some(500), false),
                    // Since then, it has ended.
                    renewed(4, Some(500), false),
                    renewed(3, Some(500), false),
                ];
                (header(9), Answer::Renewed(renewed))
            }
            Input::Read { read: Read::LeaseTable(query), .. } => {
                assert_eq!(query.ids, [3, 4, 3].map(LeaseId));
                let row = LeaseRow::root(LeaseTerms::new(LeaseId(3), Nanos::from_secs(7)), Nanos::ZERO);
                let usable_until = row.deadline;
                let claims = Vec::new();
                let keys = Vec::new();
                let live = vec![LeaseInfo {
                    place: 3.into(),
                    row,
                    usable_until,
                    claims,
                    claims_omitted: false,
                    is_waiting: false,
                    first_key: "".into(),
                    cache_revision: Revision::ZERO,
                    key_count: 0,
                    keys,
                }];
                (header(9), Answer::LeaseTable(LeasePage { live, ..LeasePage::default() }))
            }
            other => panic!("nothing but renewals and their leases, not {other:?}"),
        }))
    });
    assert_eq!(
        exceptions(&fake, vec![ask(&[1, 2, 3, 4, 3])]).await,
        [[(2, 0), (3, 7_000), (4, 0), (3, 7_000)]]
    );
}

#[tokio::test]
async fn messages_are_processed_together_and_answered_in_their_order() {
    let (told, sizes) = std::sync::mpsc::channel();
    let waiting = Mutex::new(Vec::new());
    // Answers nothing before all messages have arrived.
    let fake = Fake::new(move |input| {
        let Input::Renew { ids, .. } = input else { panic!("only renewals, not {input:?}") };
        told.send(ids.len()).expect("the test listens");
        let mut waiting = waiting.lock().expect("no panic");
        waiting.push(ids.len());
        None
    });
    let observers = (fake.ctx.renewers.stream(None), Pacer::new(None));
    let requests = (1..=UNANSWERED_MAX + 5).map(|count| ask(&vec![7; count]));
    let mut responses = Box::pin(responses(fake.ctx.clone(), tokio_stream::iter(requests), observers));
    tokio::select! {
        biased;
        response = responses.next() => panic!("nothing is answered, but there is {response:?}"),
        () = std::future::ready(()) => {}
    }
    let sizes: Vec<usize> =
        (0..UNANSWERED_MAX).map(|_| sizes.recv_timeout(TEST_TIMEOUT).expect("it is asked")).collect();
    assert_eq!(sizes, (1..=UNANSWERED_MAX).collect::<Vec<_>>());

    let fake = Fake::new(|input| {
        let Input::Renew { ids, .. } = input else { panic!("only renewals, not {input:?}") };
        Some(Ok((header(9), Answer::Renewed(ids.iter().map(|id| renewed(id.0, None, false)).collect()))))
    });
    let requests = (1..=100).map(|id| ask(&[id])).collect();
    let expected: Vec<_> = (1..=100).map(|id| vec![(id, 0)]).collect();
    assert_eq!(exceptions(&fake, requests).await, expected);
}

#[tokio::test]
async fn a_new_ttl_is_a_write() {
    let fake = Fake::new(|input| {
        let Input::Write { write: Write::Renew(renewal), .. } = input else { panic!("not {input:?}") };
        let ttl = Some(Nanos::from_millis(200));
        assert_eq!(*renewal, Renewal { ids: vec![LeaseId(3)], ttl, at_least: Nanos::ZERO });
        let renewed = vec![renewed(3, Some(200), true)];
        Some(Ok((
            header(9),
            Answer::Applied(Reply::Renewed { renewed, ttl_changes: Vec::new(), revision: Revision(8) }),
        )))
    });
    let request = Ok(pb::KeepAliveRequest { ids: vec![3], ttl_ms: 200, ..Default::default() });
    assert_eq!(exceptions(&fake, vec![request]).await, [[]]);
}

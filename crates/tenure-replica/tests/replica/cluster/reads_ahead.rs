//! Serializable reads of a revision that the member has not reached.

use bytes::Bytes;
use tenure_replica::effect::{Answer, Failure};
use tenure_replica::ids::Ticket;
use tenure_replica::input::{Consistency, Input, Read};
use tenure_state::command::{Op, Range, Txn};
use tenure_state::ids::MemberId;
use tenure_state::key::KeyRange;
use tenure_state::refusal::Refusal;

use super::hand::{Cluster, ELECTION, ms};

fn range_at(revision: i64) -> Range {
    Range { revision, ..Range::plain(KeyRange::From(Bytes::from_static(b"\0"))) }
}

/// Sends a range and a transaction.
fn ask(cluster: &mut Cluster, id: MemberId, revision: i64) -> [Ticket; 2] {
    let txn = Txn { success: vec![Op::Range(range_at(revision))], ..Txn::default() };
    [Read::Range(range_at(revision)), Read::Txn(txn)].map(|read| {
        let consistency = Consistency::Serializable;
        cluster.ask(id, |ticket| Input::Read { ticket, read, consistency })
    })
}

#[test]
fn a_member_that_is_behind_answers_as_soon_as_it_catches_up() {
    let mut cluster = Cluster::of(3);
    let leader = cluster.leader();
    let behind = cluster.follower();
    assert!(cluster.put(leader, "a", 0).is_ok());
    cluster.run(ms(200));
    cluster.isolate(behind);
    assert!(cluster.put(leader, "b", 0).is_ok());
    let revision = cluster.status(leader).revision.0;
    assert!(cluster.status(behind).revision.0 < revision);
    let tickets = ask(&mut cluster, behind, revision);
    cluster.run(ms(100));
    assert!(tickets.iter().all(|ticket| !cluster.nodes[&behind].answers.contains_key(ticket)));
    // Its question to the leader was lost, but the response is not needed.
    cluster.cut.clear();
    let begun = cluster.now;
    let [range, txn] = tickets.map(|ticket| cluster.answer(behind, ticket));
    assert!(cluster.now < begun + ELECTION, "it did not wait until it asked again");
    assert!(matches!(range, Ok(Answer::Page(page)) if page.at.0 == revision && page.records.len() == 2));
    assert!(matches!(txn, Ok(Answer::Txn(page)) if page.ranges[0].records.len() == 2));
}

#[test]
fn every_member_refuses_a_future_revision() {
    let mut cluster = Cluster::of(3);
    let leader = cluster.leader();
    assert!(cluster.put(leader, "a", 0).is_ok());
    for id in cluster.ids() {
        for ticket in ask(&mut cluster, id, 100) {
            let answer = cluster.answer(id, ticket);
            assert!(matches!(answer, Err(Failure::Refused(Refusal::FutureRevision))), "{answer:?}");
        }
    }
}

#[test]
fn an_isolated_member_reports_no_leader() {
    let mut cluster = Cluster::of(3);
    let cut_off = cluster.follower();
    cluster.isolate(cut_off);
    let begun = cluster.now;
    for ticket in ask(&mut cluster, cut_off, 100) {
        assert!(matches!(cluster.answer(cut_off, ticket), Err(Failure::NoLeader)));
    }
    assert!(cluster.now <= begun + ELECTION + ms(50));
}

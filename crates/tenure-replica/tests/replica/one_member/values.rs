//! Entries and reads that need evicted values, while the disk does not return them.

use std::sync::Arc;

use tenure_replica::effect::{Answer, Effect, Failure, Halt};
use tenure_replica::ids::Fetcher;
use tenure_replica::input::{Consistency, Input, Read};
use tenure_replica::{Lag, Replica, Start};
use tenure_state::command::{Op, Put, PutLease, Range, Sort, SortOrder, SortTarget, Txn, Write};
use tenure_state::ids::{LeaseId, Nanos, Revision};
use tenure_state::key::KeyRange;
use tenure_state::record::Record;

use super::member::{Member, config, members};

const VALUE: &[u8] = &[7; 1000];

fn put(value: Option<&'static [u8]>) -> Write {
    Write::put(Put {
        key: "large".into(),
        value: value.map(Into::into),
        lease: PutLease::Set(LeaseId::NONE),
        prev: false,
    })
}

fn with_evicted_value() -> Member {
    let (now, mut start) = (Nanos::from_secs(100), Start::fresh(members()));
    start.state.set_memory_budget(0);
    let mut member = Member::with(Replica::new(config(1), start, now), now);
    member.write(put(Some(VALUE))).expect("it fits");
    member.turn(vec![Input::Checkpointed { applied: member.handed - 1 }]);
    assert_eq!(member.replica.state().resident_bytes(), 1000, "the checkpoint lacks it");
    member.turn(vec![Input::Checkpointed { applied: member.handed }]);
    assert_eq!(member.replica.state().resident_bytes(), 0);
    member.grant(1, Nanos::from_secs(2));
    member
}

#[test]
fn a_read_that_waits_for_a_value_delays_nothing_else() {
    let mut member = with_evicted_value();
    let (ticket, read) = (member.ticket(), Read::HashKv { revision: Revision::ZERO });
    member.turn(vec![Input::Read { ticket, read, consistency: Consistency::Serializable }]);
    member.put("a", 1).unwrap();
    assert!(member.renew(&[1])[0].is_some());
    member.run(Nanos::from_secs(3));
    assert_eq!((member.replica.state().lease_count(), member.fetches.len()), (0, 1));
    member.turn(vec![Input::ValuesFetched { fetcher: Fetcher::Read(ticket), records: None }]);
    assert!(matches!(member.answer(ticket), Some(Err(Failure::Unreadable))));
}

#[test]
fn renewals_pass_an_entry_that_waits_until_the_disk_counts_as_hung() {
    let mut member = with_evicted_value();
    let ticket = member.ask(put(None));
    member.run(Nanos::from_millis(20));
    assert!(member.renew(&[1])[0].is_some());
    assert!(member.replica.next_deadline(member.now) > member.now, "the loop sleeps");
    member.run(Nanos::from_millis(6500));
    assert_eq!(member.replica.lag(), Lag::Stuck);
    let (fetcher, records) = member.fetches.remove(0);
    let records = Some(vec![Arc::new(Record { value: VALUE.into(), ..Record::clone(&records[0]) })]);
    member.turn(vec![Input::ValuesFetched { fetcher, records }]);
    assert!(matches!(member.answer(ticket), Some(Ok(Answer::Applied(_)))));
    assert_eq!(member.replica.lag(), Lag::None);
}

#[test]
fn a_member_that_cannot_read_the_value_for_an_entry_halts() {
    let mut member = with_evicted_value();
    member.ask(put(None));
    member.run(Nanos::from_millis(20));
    let failed = Input::ValuesFetched { fetcher: member.fetches[0].0, records: None };
    let effects = member.replica.step(member.now, [failed]);
    assert!(matches!(effects[0], Effect::Halt(Halt::Unreadable { .. })));
}

#[test]
fn only_four_reads_fetch_values_at_once() {
    let mut member = with_evicted_value();
    for _ in 0..10 {
        let ticket = member.ticket();
        member.turn(vec![Input::Read {
            ticket,
            read: Read::HashKv { revision: Revision::ZERO },
            consistency: Consistency::Serializable,
        }]);
    }
    assert_eq!(member.fetches.len(), 4);
    member.turn(vec![Input::ValuesFetched { fetcher: member.fetches[0].0, records: None }]);
    assert_eq!(member.fetches.len(), 5);
}

#[test]
fn a_single_key_is_sorted_without_its_value() {
    let mut member = with_evicted_value();
    let sort = Sort { target: SortTarget::Value, order: SortOrder::Ascend };
    let read = Op::Range(Range { sort, ..Range::plain(KeyRange::One("large".into())) });
    member.write(Write::txn(Txn { success: vec![read], ..Txn::default() })).expect("it waits for nothing");
}

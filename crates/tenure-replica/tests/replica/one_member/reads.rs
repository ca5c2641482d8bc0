//! Reads. Long ones take several turns.

use bytes::Bytes;
use tenure_replica::effect::{Answer, Failure};
use tenure_replica::ids::Ticket;
use tenure_replica::input::{Consistency, Input, Read};
use tenure_state::command::{
    Compare, CompareResult, CompareTarget, DeleteRange, Op, Put, PutLease, Range, Sort, SortOrder,
    SortTarget, Txn, Write,
};
use tenure_state::ids::{LeaseId, Nanos, Revision};
use tenure_state::refusal::Refusal;

use super::member::{Member, all, delete, full, put};

#[test]
fn long_ranges_come_in_pages_and_bounded_turns() {
    let count = 25_000;
    let mut member = full(count);
    let ticket = member.read(Consistency::Linearizable);
    let mut records = 0;
    loop {
        member.run(Nanos::from_millis(5));
        let Some(Ok(Answer::Page(page))) = member.answer(ticket) else {
            panic!("a page is answered by a page")
        };
        assert!(page.records.len() <= 1000);
        records += page.records.len();
        if let Some(total) = page.count {
            assert_eq!(total, count as i64);
            break;
        }
        member.turn(vec![Input::NextPage { ticket }]);
    }
    assert_eq!(records, count as usize);
}

#[test]
fn a_page_of_large_values_ends_before_it_has_many() {
    const VALUE_BYTES: usize = 16 << 10;
    let count = 1_000;
    let mut member = Member::start();
    let value = Bytes::from(vec![b'v'; VALUE_BYTES]);
    for n in 0..count {
        let put = Put {
            key: format!("k{n:08}").into(),
            value: Some(value.clone()),
            lease: PutLease::Set(LeaseId::NONE),
            prev: false,
        };
        member.write(Write::put(put)).expect("there is space");
    }
    let ticket = member.read(Consistency::Linearizable);
    let mut records = 0;
    loop {
        member.run(Nanos::from_millis(5));
        let Some(Ok(Answer::Page(page))) = member.answer(ticket) else {
            panic!("a page is answered by a page")
        };
        let bytes = page.records.iter().map(|record| record.value.len()).sum::<usize>();
        assert!(bytes < 3 << 20, "{bytes} bytes on one page");
        records += page.records.len();
        if page.count.is_some() {
            break;
        }
        member.turn(vec![Input::NextPage { ticket }]);
    }
    assert_eq!(records, count);
}

/// Reads a long list. Keys and leases are added and removed when its first half has been read.
fn read_long(member: &mut Member, read: Read, lease: i64) -> Answer {
    let writes = [
        put("a", 1),
        put("z", 1),
        delete("k00000005"),
        delete("k00010005"),
        Write::Revoke { id: LeaseId(20_000 + lease) },
        Write::grant(LeaseId(40_000 + lease), Nanos::from_secs(60)),
    ];
    let mut inputs: Vec<Input> =
        writes.into_iter().map(|write| Input::Write { ticket: member.ticket(), write }).collect();
    let ticket = member.ticket();
    inputs.push(Input::Read { ticket, read, consistency: Consistency::Serializable });
    member.turn(inputs);
    assert!(member.answer(ticket).is_none(), "it is too long for a turn");
    member.sync();
    member.run(Nanos::from_millis(50));
    member.answer(ticket).expect("it ends").expect("a list")
}

#[test]
fn long_lists_are_read_over_several_turns_and_show_the_final_state() {
    let mut member = Member::start();
    member.grant(1, Nanos::from_secs(60));
    let ids: Vec<u64> = (0..12_000).collect();
    for ids in ids.chunks(1000) {
        let grant = |n: &u64| Write::grant(LeaseId(20_000 + n.cast_signed()), Nanos::from_secs(60));
        let writes = ids.iter().flat_map(|n| [(2 * n, put(&format!("k{n:08}"), 1)), (2 * n + 1, grant(n))]);
        let inputs = writes.map(|(n, write)| Input::Write { ticket: Ticket(1_000_000 + n), write });
        member.turn(inputs.collect());
        member.run(Nanos::from_millis(50));
    }
    let Answer::TimeToLive(Some(lease)) =
        read_long(&mut member, Read::TimeToLive { id: LeaseId(1), keys: true }, 5)
    else {
        panic!("it lives")
    };
    let keys = member.replica.state().lease_keys(LeaseId(1));
    assert!(keys.len() == 12_000 && lease.keys.finish().into_keys().eq(keys));
    let Answer::Leases(leases) = read_long(&mut member, Read::Leases, 11_000) else { panic!("leases") };
    let mut expected = member.replica.state().leases();
    expected.sort_unstable();
    assert!(expected.len() == 12_001 && leases.finish().into_keys().eq(expected));
}

/// A transaction that compares all keys and then reads sorted ranges of all keys.
fn long_txn(ranges: usize) -> Read {
    let sort = Sort { target: SortTarget::Value, order: SortOrder::Descend };
    let range = Range { sort, limit: 1, ..all() };
    let compare =
        Compare { range: all().range, result: CompareResult::Equal, target: CompareTarget::Version(1) };
    Read::Txn(Txn {
        compare: vec![compare],
        success: vec![Op::Range(range); ranges],
        failure: vec![Op::Range(all())],
    })
}

#[test]
fn long_transactions_come_in_pages_and_bounded_turns() {
    let mut member = full(25_000);
    let ticket = member.ticket();
    let consistency = Consistency::Serializable;
    member.turn(vec![Input::Read { ticket, read: long_txn(3), consistency }]);
    let mut counts = Vec::new();
    let mut turns = 1;
    loop {
        let Some(answer) = member.answer(ticket) else {
            assert!(member.replica.next_deadline(member.now) <= member.now, "it goes on at once");
            member.turn(Vec::new());
            turns += 1;
            continue;
        };
        let Ok(Answer::Txn(page)) = answer else { panic!("a transaction is answered by a page") };
        assert!(page.succeeded);
        assert!(page.ranges.iter().map(|range| range.records.len()).sum::<usize>() < 2000);
        counts.extend(page.ranges.iter().filter_map(|range| range.count));
        if page.done {
            break;
        }
        member.turn(vec![Input::NextPage { ticket }]);
        turns += 1;
    }
    assert_eq!(counts, [25_000; 3]);
    assert!(turns > 25_000 * 4 / 8000, "{turns} turns for what is too much for that");
}

#[test]
fn a_cancelled_read_stops() {
    let mut member = full(25_000);
    for consistency in [Consistency::Serializable, Consistency::Linearizable] {
        for read in [long_txn(100), Read::Range(all()), Read::HashKv { revision: Revision(0) }] {
            // Cancelled before its confirmation, and while it is being read.
            for inputs in [1, 2] {
                let ticket = member.ticket();
                let asked = Input::Read { ticket, read: read.clone(), consistency };
                let forgotten = Input::Forget { ticket };
                match inputs {
                    1 => member.turn(vec![asked, forgotten]),
                    _ => {
                        member.turn(vec![asked]);
                        member.turn(Vec::new());
                        member.turn(vec![forgotten]);
                    }
                }
                // A page that was already sent.
                drop(member.answer(ticket));
                for _ in 0..3 {
                    member.turn(Vec::new());
                    assert!(member.answer(ticket).is_none());
                }
                assert!(member.replica.next_deadline(member.now) > member.now, "{read:?} goes on");
                member.turn(vec![Input::NextPage { ticket }]);
                let refused = member.answer(ticket);
                assert!(matches!(refused, Some(Err(Failure::Refused(_)))), "{read:?} is kept: {refused:?}");
            }
        }
    }
}

#[test]
fn a_read_fails_if_no_leader_is_elected() {
    let mut member = Member::unstarted();
    member.disk_works = false;
    let ticket = member.read(Consistency::Linearizable);
    member.run(Nanos::from_secs(8));
    assert!(matches!(member.answer(ticket), Some(Err(_))));
}

#[test]
fn a_read_that_came_before_the_first_leader_is_answered_as_soon_as_there_is_one() {
    let mut member = Member::unstarted();
    let ticket = member.read(Consistency::Linearizable);
    member.run(Nanos::from_millis(5));
    assert!(member.answer(ticket).is_some());
}

#[test]
fn a_long_read_survives_a_compaction_for_a_limited_time() {
    for (pause, goes_on) in [(Nanos::from_secs(4), true), (Nanos::from_secs(6), false)] {
        let mut member = full(2500);
        let ticket = member.read(Consistency::Serializable);
        member.run(Nanos::from_millis(1));
        assert!(matches!(member.answer(ticket), Some(Ok(Answer::Page(_)))));
        // Writes a newer version of each key, so that the read needs old ones.
        for from in (0..2500).step_by(500) {
            let puts = (from..from + 500)
                .map(|n| Input::Write { ticket: Ticket(2_000_000 + n), write: put(&format!("k{n:08}"), 0) });
            member.turn(puts.collect());
            member.run(Nanos::from_millis(5));
        }
        let revision = member.replica.state().revision();
        member.write(Write::Compact { revision, physical: false }).expect("the present can be compacted");
        member.run(pause);
        member.turn(vec![Input::NextPage { ticket }]);
        member.run(Nanos::from_millis(1));
        let page = member.answer(ticket).expect("it is answered");
        match page {
            Ok(Answer::Page(page)) if goes_on => {
                assert!(page.records.iter().all(|record| record.version == 1), "it sees what came later");
            }
            Err(Failure::Refused(Refusal::Compacted)) if !goes_on => {}
            other => panic!("{pause}: {other:?}"),
        }
    }
}

#[test]
fn a_transaction_that_reads_an_old_revision_survives_a_compaction() {
    let mut member = full(2500);
    let past = member.replica.state().revision();
    let again = |from: u64| {
        (from..from + 500)
            .map(|n| Input::Write { ticket: Ticket(2_000_000 + n), write: put(&format!("k{n:08}"), 0) })
            .collect()
    };
    for from in (0..2500).step_by(500) {
        member.turn(again(from));
        member.run(Nanos::from_millis(5));
    }
    let now = Op::Range(all());
    let then = Op::Range(Range { revision: past.0, ..all() });
    let txn = Txn { compare: Vec::new(), success: vec![now, then], failure: Vec::new() };
    let ticket = member.ticket();
    let consistency = Consistency::Serializable;
    member.turn(vec![Input::Read { ticket, read: Read::Txn(txn), consistency }]);
    let revision = member.replica.state().revision();
    member.write(Write::Compact { revision, physical: false }).expect("the present can be compacted");
    member.run(Nanos::from_secs(2));
    let mut versions = [0; 2];
    loop {
        let Some(Ok(Answer::Txn(page))) = member.answer(ticket) else { panic!("it goes on") };
        for record in page.ranges.iter().flat_map(|range| &range.records) {
            versions[record.version as usize - 1] += 1;
        }
        if page.done {
            break;
        }
        member.turn(vec![Input::NextPage { ticket }]);
        member.run(Nanos::from_millis(1));
    }
    assert_eq!(versions, [2500, 2500], "as it was, and as it is");
}

/// etcd's `Hash` can arrive at any time, even while an entry is partly applied. The fingerprint is updated with each change, so no turn has
/// to hash the whole state.
#[test]
fn a_fingerprint_that_is_asked_for_in_the_middle_of_an_entry_is_answered_after_it() {
    let mut member = full(12_000);
    let all = DeleteRange { range: all().range, prev: false };
    let deleted = member.ask(Write::DeleteRange(all));
    member.sync();
    assert!(member.answer(deleted).is_none(), "it takes several turns");
    let ticket = member.ticket();
    let read = Read::Fingerprint;
    member.turn(vec![Input::Read { ticket, read, consistency: Consistency::Serializable }]);
    member.run(Nanos::from_millis(50));
    let fingerprint = member.replica.state().fingerprint();
    assert!(
        matches!(member.answer(ticket), Some(Ok(Answer::Fingerprint(answered))) if answered == fingerprint)
    );
    assert!(matches!(member.answer(deleted), Some(Ok(_))));
}

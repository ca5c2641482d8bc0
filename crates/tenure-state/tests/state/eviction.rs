//! A state that evicts its values gives the same results and hashes as one that keeps them.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;
use proptest::sample::select;
use tenure_state::applied::{Change, Reply, WithRecords as _};
use tenure_state::command::{
    Command, Compare, CompareResult, CompareTarget, DeleteRange, Entry, Op, Put, Range, Sort, SortOrder,
    SortTarget, Txn, Write,
};
use tenure_state::fetch::Fetch;
use tenure_state::ids::{Revision, RevisionAt};
use tenure_state::key::KeyRange;
use tenure_state::record::Record;
use tenure_state::refusal::Refusal;
use tenure_state::{HashKv, State};

use super::store::{Store, plain, put};

#[derive(Default)]
struct Member {
    state: State,
    disk: BTreeMap<RevisionAt, Arc<Record>>,
}

impl Member {
    fn apply(&mut self, command: Command) -> Result<Reply, Refusal> {
        let entry = Entry::new(self.state.applied() + 1, 1, command);
        let mut applied = self.state.apply_reading(&entry, &|record| Arc::clone(&self.disk[&record.at]));
        for change in applied.changes {
            if let Change::Record(record) = change {
                self.disk.insert(record.at, record);
            }
        }
        if let Ok(Reply::Txn(reply)) = &mut applied.reply {
            reply.visit(&mut |records, _| {
                records.iter_mut().for_each(|record| *record = Arc::clone(&self.disk[&record.at]))
            });
        }
        while self.state.evict(self.state.revision()) {}
        self.state.assert_invariants();
        applied.reply
    }

    fn hashes(&self) -> (u32, u64, u64) {
        let (mut hash, mut fetch) = (HashKv::default(), Fetch::default());
        while !hash.done {
            hash = self.state.hash_kv(hash, 2, &mut fetch).expect("the present can be hashed");
            let wanted = fetch.take_wanted();
            fetch.supply(wanted.iter().map(|record| Arc::clone(&self.disk[&record.at])).collect());
        }
        (hash.hash, self.state.fingerprint(), self.state.digest())
    }
}

fn value() -> impl Strategy<Value = Bytes> {
    (0..3_u8, select(vec![1, 300, 300, 2000])).prop_map(|(byte, len)| vec![byte; len].into())
}

fn keys() -> impl Strategy<Value = KeyRange> {
    select(vec![KeyRange::One("a".into()), KeyRange::One("b".into()), KeyRange::From("a".into())])
}

fn any_put() -> impl Strategy<Value = Put> {
    (select(vec!["a", "b", "c"]), prop::option::weighted(0.7, value()))
        .prop_map(|(key, value)| Put { value, ..put(key, 0) })
}

fn txn() -> impl Strategy<Value = Txn> {
    use CompareResult::{Equal, Greater, Less, NotEqual};
    let compare = (keys(), select(vec![Equal, NotEqual, Greater, Less]), value())
        .prop_map(|(range, result, value)| Compare { range, result, target: CompareTarget::Value(value) });
    (prop::collection::vec(compare, 0..3), any_put(), keys(), 0..3_i64).prop_map(
        |(compare, put, keys, limit)| {
            let sort = Sort { target: SortTarget::Value, order: SortOrder::Descend };
            let sorted = Op::Range(Range { sort, limit, ..Range::plain(keys) });
            let delete = Op::DeleteRange(DeleteRange { range: KeyRange::One("b".into()), prev: true });
            Txn {
                compare,
                success: vec![Op::Put(Put { prev: true, ..put }), sorted.clone()],
                failure: vec![sorted, delete],
            }
        },
    )
}

fn command() -> impl Strategy<Value = Command> {
    prop_oneof![
        4 => any_put().prop_map(|put| Write::put(put).into()),
        4 => txn().prop_map(|txn| Write::txn(txn).into()),
        1 => txn().prop_map(|txn| Command::Invalid(Some(txn))),
        1 => (1..20_i64).prop_map(|revision| Write::compact(Revision(revision)).into()),
        1 => Just(Command::Scrub { limit: 5 }),
    ]
}

proptest! {
    #[test]
    fn eviction_changes_no_reply_and_no_hash(
        commands in prop::collection::vec(command(), 1..40),
        budget in select(vec![0, 5000]),
        slice_max in select(vec![1, 500]),
    ) {
        let (mut keeping, mut evicting) = (Member::default(), Member::default());
        evicting.state.set_memory_budget(budget);
        evicting.state.set_slice_max(slice_max);
        for command in commands {
            prop_assert_eq!(keeping.apply(command.clone()), evicting.apply(command));
            prop_assert_eq!(keeping.hashes(), evicting.hashes());
        }
    }
}

#[test]
fn superseded_values_go_first_and_claims_and_values_beyond_the_checkpoint_stay() {
    let mut store = Store::new();
    store.state.set_memory_budget(450_000);
    store.grant(plain(1));
    let records = [("lock/1", 1), ("a", 0), ("b", 0), ("b", 0), ("c", 0)].map(|(key, lease)| {
        store.done(Write::put(Put { value: Some(vec![0; 100_000].into()), ..put(key, lease) }));
        Arc::clone(store.state.key(key.as_bytes()).unwrap())
    });
    let evicted = |state: &mut State| {
        while state.evict(records[3].at.main) {}
        records.each_ref().map(|record| record.value.is_evicted())
    };
    assert_eq!(evicted(&mut store.state), [false, false, true, false, false]);
    store.state.set_memory_budget(0);
    assert_eq!(evicted(&mut store.state), [false, true, true, true, false]);
}

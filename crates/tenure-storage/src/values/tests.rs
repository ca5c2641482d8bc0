use std::cell::Cell;
use std::os::unix::fs::FileExt as _;

use tenure_replica::disk::merge::MergedCheckpoint;
use tenure_replica::disk::wal::Origin;
use tenure_replica::effect::Checkpoint;
use tenure_replica::membership::Membership;
use tenure_state::State;
use tenure_state::command::{Command, Entry, Put, PutLease, Write};
use tenure_state::ids::LeaseId;

use super::*;
use crate::store::Store;

/// A state that evicts all that its checkpoint has.
struct Member {
    state: State,
    merged: MergedCheckpoint,
    store: Store,
    values: Arc<Values>,
    _dir: tempfile::TempDir,
}

impl Member {
    fn new() -> Member {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path(), 1 << 30, false).unwrap();
        let mut state = State::new();
        let values = Arc::new(Values::open(store.dir()).unwrap());
        state.set_memory_budget(0);
        Member { state, merged: MergedCheckpoint::default(), store, values, _dir: dir }
    }

    fn apply(&mut self, command: impl Into<Command>) {
        let changes = self.state.apply_whole(&Entry::new(self.state.applied() + 1, 1, command)).changes;
        self.merged.add(Checkpoint {
            meta: self.state.meta(),
            term: 1,
            membership: Membership::default(),
            changes,
        });
    }

    fn put(&mut self, key: &str, len: usize) -> Arc<Record> {
        let value = Some(value(len).into());
        let lease = PutLease::Set(LeaseId::NONE);
        self.apply(Write::put(Put { key: key.to_owned().into(), value, lease, prev: false }));
        Arc::clone(self.state.key(key.as_bytes()).unwrap())
    }

    fn compact(&mut self) {
        self.apply(Write::compact(self.state.revision()));
        self.apply(Command::Scrub { limit: u32::MAX });
    }

    fn commit(&mut self) {
        self.values.keep(&self.state.take_departed());
        self.store.commit(Origin { cluster: 1, member: 1 }, &std::mem::take(&mut self.merged)).unwrap();
        while self.state.evict(self.state.revision()) {}
    }
}

fn value(len: usize) -> Vec<u8> {
    vec![len as u8; len]
}

fn assert_readable(values: &Values, records: &[Arc<Record>]) {
    let read = values.try_read(records).unwrap().expect("no value is gone");
    for (record, read) in records.iter().zip(read) {
        assert!(record.value.is_evicted());
        assert_eq!((read.at, read.value.inline().to_vec()), (record.at, value(record.value.len())));
    }
}

#[test]
fn values_of_all_sizes_are_read_while_commits_reuse_pages() {
    let mut member = Member::new();
    let records: Vec<_> = (0..1500).map(|n| member.put(&format!("k{n}"), 300 + 7 * (n % 700))).collect();
    member.commit();
    let values = Arc::clone(&member.values);
    std::thread::scope(|scope| {
        let reader = scope.spawn(|| {
            (0..10).for_each(|_| assert_readable(&values, &records));
        });
        for n in (0..).take_while(|_| !reader.is_finished()) {
            member.put(&format!("k{}", n * 31 % 1500), 999);
            member.compact();
            member.commit();
        }
    });
}

#[test]
fn a_page_that_a_commit_overwrites_during_any_attempt_is_no_damage() {
    for disturbed_attempt in 1..=ATTEMPTS {
        let newest_commit = Cell::new(1);
        let mut attempt = 0;
        let search_deleted_row = || {
            attempt += 1;
            if attempt == disturbed_attempt {
                return (Err(io::Error::other("overwritten")), Some(newest_commit.replace(3)));
            }
            (Ok(None::<()>), Some(newest_commit.get()))
        };
        assert_eq!(repeat_while_disturbed(search_deleted_row, || Some(newest_commit.get())).unwrap(), None);
    }
}

#[test]
fn a_reader_keeps_its_values_through_a_compaction_and_a_defragmentation() {
    let mut member = Member::new();
    let large = member.put("a", 100_000);
    let stored = member.put("a", 5000);
    member.commit();
    let never_stored = member.put("a", 6000);
    let records = [stored, never_stored, member.put("a", 7000)];
    member.compact();
    member.commit();
    member.store.defragment().unwrap();
    member.values.reopen();
    assert_readable(&member.values, &[large]);
    // The others move to a new file.
    member.values.keep(&[]);
    assert_readable(&member.values, &records);
}

#[test]
fn a_reader_keeps_its_values_when_a_snapshot_replaces_the_file() {
    let mut member = Member::new();
    let stored = member.put("a", 5000);
    member.commit();
    let records = [stored, member.put("b", 6000)];
    member.values.keep(&std::mem::take(&mut member.state).into_departed());
    std::fs::rename(Member::new().store.path(), member.store.path()).unwrap();
    member.values.reopen();
    assert_readable(&member.values, &records);
}

#[test]
fn no_damaged_byte_gives_a_wrong_value() {
    let mut member = Member::new();
    let records = [member.put("a", 300), member.put("b", 2500)];
    member.commit();
    let file = File::options().write(true).open(member.store.path()).unwrap();
    let mut detected_count = 0;
    for (offset, byte) in
        (0..).zip(std::fs::read(member.store.path()).unwrap()).filter(|(_, byte)| *byte != 0)
    {
        file.write_all_at(&[!byte], offset).unwrap();
        match member.values.try_read(&records) {
            Ok(Some(_)) => assert_readable(&member.values, &records),
            Ok(None) | Err(_) => detected_count += 1,
        }
        file.write_all_at(&[byte], offset).unwrap();
    }
    assert!(detected_count >= 2800, "{detected_count}");
}

//! A fuzz target for key ranges. It compares them with a simple implementation of etcd's rules.

use bytes::Bytes;
use tenure_state::State;
use tenure_state::command::{Entry, Put, PutLease, Range, Write};
use tenure_state::ids::LeaseId;
use tenure_state::key::KeyRange;

use crate::cursor::Cursor;

/// The store, [`KeyRange`] and the client's prefixes agree on which keys are in a range.
pub(crate) fn ranges(data: &[u8]) {
    let mut cursor = Cursor::new(data);
    let key = cursor.short();
    let end = cursor.short();
    let range = KeyRange::new(Bytes::copy_from_slice(key), Bytes::copy_from_slice(end));
    let prefixes = tenure_client::KeyRange::prefix(Bytes::copy_from_slice(key));
    let prefixed = KeyRange::new(prefixes.key, prefixes.range_end);
    let mut state = State::new();
    let mut keys = Vec::new();
    while !cursor.is_empty() && keys.len() < 32 {
        let one = match cursor.u8() % 4 {
            0 => Bytes::copy_from_slice(key),
            1 => Bytes::copy_from_slice(end),
            2 => [key, &[cursor.u8()]].concat().into(),
            _ => Bytes::copy_from_slice(cursor.short()),
        };
        assert_eq!(range.contains(&one), is_in(key, end, &one), "{range:?} {one:?}");
        assert_eq!(prefixed.contains(&one), one.starts_with(key) && !one.is_empty() || is_first(key, &one));
        if !one.is_empty() {
            keys.push(one);
        }
    }
    for (index, key) in keys.iter().enumerate() {
        let put = Put {
            key: key.clone(),
            value: None.or(Some("v".into())),
            lease: PutLease::Set(LeaseId::NONE),
            prev: false,
        };
        let entry = Entry::new(index as u64 + 1, 1, Write::put(put));
        state.apply(&entry);
    }
    keys.sort_unstable();
    keys.dedup();
    let expected: Vec<_> = keys.iter().filter(|one| is_in(key, end, one)).cloned().collect();
    assert!(!range.is_empty() || expected.is_empty());
    let read = state.range(&whole(range)).expect("the present can be read");
    let found: Vec<_> = read.records.iter().map(|record| record.key.clone()).collect();
    assert_eq!(found, expected);
}

fn is_in(key: &[u8], end: &[u8], one: &[u8]) -> bool {
    match end {
        [] => one == key,
        [0] => one >= key,
        _ => one >= key && one < end,
    }
}

/// The empty prefix includes all keys. The empty key is not a valid key.
fn is_first(prefix: &[u8], one: &[u8]) -> bool {
    prefix.is_empty() && !one.is_empty()
}

fn whole(range: KeyRange) -> Range {
    Range::plain(range)
}

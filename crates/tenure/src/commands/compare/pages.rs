//! Reads all keys with a prefix at one revision, one page at a time.

use std::collections::VecDeque;

use anyhow::Result;
use bytes::Bytes;
use tenure_client::{Get, KeyRange, mvccpb::KeyValue};

use super::side::Side;

/// The server builds a whole page in memory before the client learns its size. Kubernetes uses the same number.
const PAGE_KEYS_MAX: usize = 500;
/// The number of keys in a page is chosen for this size, by the size of the last page.
const PAGE_BYTES: usize = 4 << 20;
/// A larger page is not received, but read again in smaller ones.
const PAGE_BYTES_MAX: usize = 32 << 20;
/// If more keys than this remain in a range, the next request asks for a part of it.
const RANGE_KEYS_MAX: i64 = 5_000;

pub struct Pages<'a> {
    side: &'a Side,
    revision: i64,
    /// `None` after the last page.
    cursor: Option<Cursor>,
    page_keys: usize,
    page: VecDeque<KeyValue>,
    read_count: u64,
}

impl Pages<'_> {
    pub fn new<'a>(side: &'a Side, prefix: &Bytes, revision: i64) -> Pages<'a> {
        let cursor = Some(Cursor::new(prefix));
        Pages { side, revision, cursor, page_keys: 1, page: VecDeque::new(), read_count: 0 }
    }

    pub fn needs_page(&self) -> bool {
        self.page.is_empty() && self.cursor.is_some()
    }

    /// After this, [`Pages::next_key`] is `None` only at the end.
    pub async fn fill(&mut self) -> Result<()> {
        while self.page.is_empty()
            && let Some(cursor) = &self.cursor
        {
            let get = Get::new(cursor.range()).revision(self.revision).limit(self.page_keys as i64);
            let Some(page) = self.side.page(get, (self.page_keys > 1).then_some(PAGE_BYTES_MAX)).await?
            else {
                self.page_keys = 1;
                continue;
            };
            self.cursor = match page.kvs.last().filter(|_| page.more) {
                Some(last) => Some(cursor.after_key(&last.key, page.count - page.kvs.len() as i64)),
                None => cursor.after_range(),
            };
            let bytes: usize = page.kvs.iter().map(|record| record.key.len() + record.value.len()).sum();
            if let Some(fitting) = (page.kvs.len() * PAGE_BYTES).checked_div(bytes) {
                self.page_keys = fitting.min(4 * self.page_keys).clamp(1, PAGE_KEYS_MAX);
            }
            self.read_count += page.kvs.len() as u64;
            self.page = page.kvs.into();
        }
        Ok(())
    }

    pub fn next_key(&self) -> Option<&Bytes> {
        self.page.front().map(|record| &record.key)
    }

    pub fn take_if(&mut self, is_wanted: bool) -> Option<KeyValue> {
        if is_wanted { self.page.pop_front() } else { None }
    }

    pub fn read_count(&self) -> u64 {
        self.read_count
    }
}

/// The range of the next request.
///
/// etcd counts all keys in a range, whatever the limit is. If each request asked for all remaining keys, the time would grow with the square
/// of their number. So the cursor narrows the range to longer prefixes while many keys remain, and widens it again when none do.
struct Cursor {
    /// The first key that was not read yet.
    start: Bytes,
    /// The range ends after the keys with this prefix.
    prefix: Bytes,
    /// The length of the prefix that all keys have.
    prefix_len_min: usize,
}

impl Cursor {
    fn new(prefix: &Bytes) -> Cursor {
        Cursor {
            start: KeyRange::prefix(prefix.clone()).key,
            prefix: prefix.clone(),
            prefix_len_min: prefix.len(),
        }
    }

    fn range(&self) -> KeyRange {
        KeyRange::between(self.start.clone(), self.end(self.prefix.len()))
    }

    /// After a page that ends with this key, and leaves this many keys in the range.
    fn after_key(&self, key: &[u8], remaining: i64) -> Cursor {
        let start = Bytes::from([key, b"\0"].concat());
        let len = self.prefix.len() + usize::from(remaining > RANGE_KEYS_MAX);
        Cursor { prefix: start.slice(..len.min(key.len())), start, ..*self }
    }

    /// After the last key of the range. `None` if there are no more keys.
    fn after_range(&self) -> Option<Cursor> {
        let start = self.end(self.prefix.len());
        // A prefix that ends with 0xff has the same end as the shorter one.
        let len = (self.prefix_len_min..self.prefix.len()).rfind(|&len| self.end(len) != start)?;
        Some(Cursor { start, prefix: self.prefix.slice(..len), ..*self })
    }

    fn end(&self, prefix_len: usize) -> Bytes {
        KeyRange::prefix(self.prefix.slice(..prefix_len)).range_end
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Reads sorted keys as from etcd, where each of them stands for `weight` keys. Returns them, and how many keys etcd would visit.
    fn read(keys: &[Vec<u8>], prefix: &[u8], limit: usize, weight: i64) -> (Vec<Vec<u8>>, usize) {
        let mut read = Vec::new();
        let mut visited = 0;
        let mut next = Some(Cursor::new(&Bytes::copy_from_slice(prefix)));
        while let Some(cursor) = next {
            let KeyRange { key, range_end } = cursor.range();
            assert!(range_end == "\0" || key < range_end, "the range {key:?} to {range_end:?} is empty");
            let place = |bound: &[u8]| keys.partition_point(|key| &key[..] < bound);
            let found = &keys[place(&key)..if range_end == "\0" { keys.len() } else { place(&range_end) }];
            visited += found.len();
            read.extend(found.iter().take(limit).cloned());
            next = match found.len().saturating_sub(limit) {
                0 => cursor.after_range(),
                remaining => Some(cursor.after_key(&found[limit - 1], remaining as i64 * weight)),
            };
        }
        (read, visited)
    }

    fn bytes(len: std::ops::Range<usize>) -> impl Strategy<Value = Vec<u8>> {
        prop::collection::vec(prop::sample::select(&[0, 1, 0xfe, 0xff][..]), len)
    }

    proptest! {
        #[test]
        fn each_key_with_the_prefix_is_read_once(
            keys in prop::collection::btree_set(bytes(1..6), 0..200),
            prefix in bytes(0..3),
            limit in 1..4_usize,
        ) {
            let mut keys = Vec::from_iter(keys);
            let (read, _) = read(&keys, &prefix, limit, RANGE_KEYS_MAX / 2);
            keys.retain(|key| key.starts_with(&prefix));
            prop_assert_eq!(read, keys);
        }
    }

    #[test]
    fn etcd_does_not_count_all_remaining_keys_for_each_page() {
        let keys = Vec::from_iter((0..500_000).map(|at| format!("/registry/pods/{at:06}").into_bytes()));
        let (read, visited) = read(&keys, b"", PAGE_KEYS_MAX, 1);
        assert_eq!(read.len(), keys.len());
        // With all remaining keys in each request, it would be 500 times.
        assert!(visited < 40 * keys.len(), "each key is visited {} times", visited / keys.len());
    }
}

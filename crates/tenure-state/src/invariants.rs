//! Invariants of the state, and hashes of its content.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use crc::{CRC_32_ISCSI, CRC_64_XZ, Crc, Table};

use crate::command::{HISTORY_FORMAT, LEASES_FORMAT};
use crate::effort::{self, Effort};
use crate::fetch::Fetch;
use crate::fingerprint::{self, feed_lease};
use crate::ids::LeaseId;
use crate::key::KeyRange;
use crate::record::Record;
use crate::refusal::Refusal;
use crate::{HashKv, State};

static CRC_32: Crc<u32, Table<16>> = Crc::<u32, Table<16>>::new(&CRC_32_ISCSI);
static CRC_64: Crc<u64, Table<16>> = Crc::<u64, Table<16>>::new(&CRC_64_XZ);

/// How many bytes [`State::digest`] hashes at once.
const DIGEST_BLOCK: usize = 4096;

impl State {
    /// etcd's HashKV: a CRC32C of all keys at revision `at` (0 or less: the current one), in pages of about `limit` small keys. Pass the
    /// returned cursor again until it is done. Old versions do not count, so a compaction does not change the hash of a revision.
    pub fn hash_kv(&self, cursor: HashKv, limit: usize, fetch: &mut Fetch) -> Result<HashKv, Refusal> {
        let at = self.resolve(cursor.at.0)?;
        let mut hash = cursor;
        if hash.done {
            return Ok(hash);
        }
        // To continue a CRC, this crate needs the previous result without the final complement and with its bits reversed.
        let mut digest = CRC_32.digest_with_initial((!hash.hash).reverse_bits());
        if hash.next.is_none() {
            hash.compacted = self.mvcc.compacted_for_hash(hash.at);
            hash.at = at;
            digest.update(&at.0.to_le_bytes());
        }
        let all = KeyRange::From(Bytes::new());
        let from = hash.next.take();
        let mut effort = Effort::new(limit.max(1));
        for (key, record) in self.mvcc.keys_in(&all, from.as_ref(), at) {
            if effort.is_spent() {
                hash.next = Some(key.clone());
                break;
            }
            effort.spend(record.map_or(1, |record| effort::of_record(record)));
            if let Some(record) = record {
                let Some(record) = fetch.get(record) else {
                    fetch.want(self.mvcc.upcoming(&all, key, at));
                    hash.next = Some(key.clone());
                    break;
                };
                feed_record(&record, &mut |bytes| digest.update(bytes));
            }
        }
        hash.done = hash.next.is_none();
        hash.hash = digest.finalize();
        Ok(hash)
    }

    /// A hash of the whole replicated state, including leases and the lease clock.
    pub fn digest(&self) -> u64 {
        assert!(self.job.is_none(), "there is no state to speak of in the middle of an entry");
        let mut digest = CRC_64.digest();
        // The CRC is much faster for long pieces than for short ones.
        let mut block = Vec::new();
        let mut feed = |bytes: &[u8]| {
            block.extend_from_slice(bytes);
            if block.len() >= DIGEST_BLOCK {
                digest.update(&block);
                block.clear();
            }
        };
        self.feed_small(&mut feed);
        feed(&(self.leases.len() as u64).to_le_bytes());
        for row in self.leases.rows() {
            feed_lease(&row, &mut feed);
        }
        if self.format >= LEASES_FORMAT {
            self.ended.iter().for_each(|lease| lease.feed(&mut feed));
        }
        self.auth.feed(&mut feed);
        feed(&(self.mvcc.record_count() as u64).to_le_bytes());
        for record in self.mvcc.records() {
            feed(&fingerprint::of_record(record).to_le_bytes());
        }
        digest.update(&block);
        digest.finalize()
    }

    /// Panics if the state contradicts itself. For tests and the simulator. Takes time proportional to the size of the state.
    pub fn assert_invariants(&self) {
        self.leases.assert_invariants();
        self.mvcc.assert_invariants(self.job.is_some());
        self.members.check().expect("members never contradict each other");
        self.auth.check().expect("users and roles never contradict each other");
        self.ended.assert_invariants();
        self.timeline.assert_invariants();
        assert!(self.has_timeline() || self.timeline == Default::default(), "the timeline begins too early");
        assert!(
            self.format >= LEASES_FORMAT || self.ended.iter().next().is_none(),
            "an ended lease is kept too early"
        );
        if self.job.is_some() {
            return;
        }
        self.ended.assert_limits(self.format >= HISTORY_FORMAT);
        let mut attached = 0;
        for record in self.mvcc.latest_of_all().filter(|record| !record.lease.is_none()) {
            assert!(self.leases.contains(record.lease), "a key lives no longer than its lease");
            attached += 1;
        }
        let mut on_leases = 0;
        for row in self.leases.rows() {
            let keys = self.leases.keys(row.terms.id);
            on_leases += keys.len();
            for key in &keys {
                let record = self.mvcc.get(key, self.mvcc.revision());
                let lease = record.map_or(LeaseId::NONE, |record| record.lease);
                assert_eq!(lease, row.terms.id, "a lease holds the keys that name it");
            }
        }
        assert_eq!(attached, on_leases, "each key with a lease is on it");
    }
}

/// Lengths come before content, so that different records never pass the same bytes.
fn feed_record(record: &Arc<Record>, feed: &mut dyn FnMut(&[u8])) {
    let lease = record.lease.0;
    for number in [record.at.main.0, i64::from(record.at.sub), record.create.0, record.version, lease] {
        feed(&number.to_le_bytes());
    }
    for bytes in [&record.key, record.value.inline()] {
        feed(&(bytes.len() as u64).to_le_bytes());
        feed(bytes);
    }
}

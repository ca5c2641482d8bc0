//! The versions of keys in the bucket `key`, and the compact revision in the bucket `meta`.
//!
//! ```text
//! key   = revision u64 | '_' | position within the revision u64 | 't' if it is a deletion; big-endian
//! value = mvccpb.KeyValue; that of a deletion has only the key
//! ```

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use prost::Message;
use tenure_proto::mvccpb::KeyValue;
use tenure_state::applied::LeaseRow;
use tenure_state::ids::{COUNT_MAX, LeaseId, Revision, RevisionAt};
use tenure_state::key::KeyRange;
use tenure_state::record::Record;
use tenure_state::value::Value;

use super::bolt::{Database, Row};
use super::bucket;
use crate::backup::error::BackupError;
use crate::backup::meter::Meter;

/// etcd refuses reads below a compaction as soon as it is scheduled, and finishes it after a restart. So both marks count.
const COMPACTION_MARKS: [&str; 2] = ["finishedCompactRev", "scheduledCompactRev"];
const TOMBSTONE: u8 = b't';

/// What must be known about the whole history before its first record is loaded.
pub(super) struct History {
    pub revision: Revision,
    pub compacted: Revision,
    /// The size of the rows.
    bytes: u64,
    /// The current versions that name a missing lease. etcd serves such keys, and they never expire.
    orphans: BTreeSet<RevisionAt>,
    /// For each key whose versions contradict each other, the position from which they agree. Earlier versions are left out.
    starts: BTreeMap<Bytes, RevisionAt>,
}

impl History {
    /// Reads all rows once.
    pub fn scan(
        database: &Database<'_>,
        leases: &BTreeMap<LeaseId, LeaseRow>,
        meter: &mut Meter<'_>,
        warnings: &mut Vec<String>,
    ) -> Result<History, BackupError> {
        let mut compacted = compacted(database)?;
        let mut revision = compacted.max(Revision::FRESH);
        let mut bytes = 0;
        // The last version of each key, without its value.
        let mut latest: HashMap<Bytes, Record> = HashMap::new();
        let mut starts = BTreeMap::new();
        let mut corrected = BTreeSet::new();
        meter.begin("checked", Some(database.bytes()));
        for_each_row(database, meter, |row, record, is_corrected| {
            revision = revision.max(record.at.main);
            bytes += (row.key.len() + row.value.len()) as u64;
            if is_hidden(database, row, &record) {
                return Ok(());
            }
            let before = latest.get(&record.key);
            let key = before.map_or_else(|| Bytes::copy_from_slice(&record.key), |before| before.key.clone());
            // In a file that is not verified, the loader refuses this as damage.
            if database.is_verified && record.follows(before).is_err() {
                starts.insert(key.clone(), record.at);
            }
            corrected.extend(is_corrected.then(|| key.clone()));
            latest.insert(key.clone(), Record { key, value: Value::EMPTY, ..record });
            Ok(())
        })?;
        let is_orphan = |record: &&Record| !record.lease.is_none() && !leases.contains_key(&record.lease);
        let orphans: BTreeMap<_, _> =
            latest.values().filter(is_orphan).map(|record| (&record.key, record.at)).collect();
        let kept = "They are kept without a lease, and never expire, as in etcd";
        warnings.extend(warning("whose lease does not exist", orphans.keys().copied(), kept));
        let kept = "They get the nearest possible numbers";
        warnings.extend(warning("with an impossible version or create revision", corrected.iter(), kept));
        // Reads and watches of the versions that are left out must fail, instead of missing them.
        if let Some(start) = starts.values().map(|at| at.main).max().filter(|start| *start > compacted) {
            compacted = start;
            let kept =
                format!("Their current versions are kept, but history before revision {start} is compacted");
            warnings.extend(warning("whose versions contradict each other", starts.keys(), &kept));
        }
        Ok(History { revision, compacted, bytes, orphans: orphans.into_values().collect(), starts })
    }

    /// Passes on all records, oldest first. Their keys and values share the memory of whole pages.
    pub fn for_each(
        &self,
        database: &Database<'_>,
        meter: &mut Meter<'_>,
        mut on_record: impl FnMut(Record) -> Result<(), BackupError>,
    ) -> Result<(), BackupError> {
        meter.begin("read", Some(self.bytes));
        for_each_row(database, meter, |row, record, _| {
            let is_left_out = self.starts.get(&record.key).is_some_and(|start| record.at < *start);
            if is_left_out || is_hidden(database, row, &record) {
                return Ok(());
            }
            let lease = if self.orphans.contains(&record.at) { LeaseId::NONE } else { record.lease };
            on_record(Record { lease, ..record })
        })
    }
}

/// `None` if there are no such keys.
fn warning<'a>(
    which: &str,
    mut keys: impl ExactSizeIterator<Item = &'a Bytes>,
    outcome: &str,
) -> Option<String> {
    let count = keys.len();
    Some(format!("keys {which}: {count}, such as {}. {outcome}", KeyRange::One(keys.next()?.clone())))
}

/// Whether etcd's clients cannot see this row, so that it only sets the revision. `etcdutl snapshot restore --bump-revision` writes such
/// a row, and so does [`revision_row`].
fn is_hidden(database: &Database<'_>, row: &Row, record: &Record) -> bool {
    row.value.is_empty()
        || database.is_verified && (record.key.is_empty() || record.at.main == Revision::ZERO)
}

fn compacted(database: &Database<'_>) -> Result<Revision, BackupError> {
    let mut compacted = Revision::NEVER_COMPACTED;
    database.for_each(bucket::META, |row| {
        if COMPACTION_MARKS.iter().any(|mark| row.key == mark) {
            let invalid = || database.input().damaged(row.offset, "the compact revision is invalid");
            compacted = compacted.max(decode_position(&row.value).ok_or_else(invalid)?.0.main);
        }
        Ok(())
    })?;
    Ok(compacted)
}

/// `on_row` also gets whether the numbers of the record were corrected.
fn for_each_row(
    database: &Database<'_>,
    meter: &mut Meter<'_>,
    mut on_row: impl FnMut(&Row, Record, bool) -> Result<(), BackupError>,
) -> Result<(), BackupError> {
    database.for_each(bucket::KEY, |row| {
        let decoded = decode_record(&row).filter(|(_, is_corrected)| database.is_verified || !is_corrected);
        let invalid = || database.input().damaged(row.offset, "a version of a key is invalid");
        let (record, is_corrected) = decoded.ok_or_else(invalid)?;
        on_row(&row, record, is_corrected)?;
        meter.add(row.key.len() + row.value.len())
    })
}

/// Returns the record, and whether its numbers were corrected. etcd serves any numbers, and `etcdctl migrate --transformer` wrote those
/// that the user's program gave it.
fn decode_record(row: &Row) -> Option<(Record, bool)> {
    let (at, is_tombstone) = decode_position(&row.key)?;
    let stored = KeyValue::decode(row.value.clone()).ok()?;
    let KeyValue { key, create_revision, mod_revision, version, value, lease } = stored;
    if is_tombstone || row.value.is_empty() {
        let value = Value::EMPTY;
        let create = Revision::ZERO;
        let lease = LeaseId::NONE;
        return Some((Record { key, value, create, at, version: 0, lease }, false));
    }
    let create = Revision(create_revision.min(at.main.0).max(1));
    let possible = if create == at.main { 1 } else { version.clamp(1, COUNT_MAX.cast_signed()) };
    let is_corrected = (create.0, at.main.0, possible) != (create_revision, mod_revision, version);
    Some((
        Record { key, value: value.into(), create, at, version: possible, lease: LeaseId(lease) },
        is_corrected,
    ))
}

/// Returns the position, and whether it is marked as a deletion.
fn decode_position(bytes: &[u8]) -> Option<(RevisionAt, bool)> {
    let (main, rest) = bytes.split_first_chunk()?;
    let (sub, mark) = rest.strip_prefix(b"_")?.split_first_chunk()?;
    let main = Some(u64::from_be_bytes(*main)).filter(|main| *main < COUNT_MAX)?;
    let sub = i32::try_from(u64::from_be_bytes(*sub)).ok()?;
    let at = RevisionAt { main: Revision(main.cast_signed()), sub: sub.cast_unsigned() };
    matches!(mark, [] | [TOMBSTONE]).then_some((at, !mark.is_empty()))
}

fn encode_position(at: RevisionAt, is_tombstone: bool) -> Vec<u8> {
    let mark: &[u8] = if is_tombstone { &[TOMBSTONE] } else { &[] };
    [&at.main.0.to_be_bytes()[..], b"_", &u64::from(at.sub).to_be_bytes(), mark].concat()
}

pub(super) fn record_row(record: Record) -> (Vec<u8>, Vec<u8>) {
    let is_tombstone = record.is_tombstone();
    let Record { key, value, create, at, version, lease } = record;
    let mod_revision = if is_tombstone { 0 } else { at.main.0 };
    let stored = KeyValue {
        key,
        create_revision: create.0,
        mod_revision,
        version,
        value: value.inline().clone(),
        lease: lease.0,
    };
    (encode_position(at, is_tombstone), stored.encode_to_vec())
}

/// A row that moves etcd to a revision at which no key has changed. It deletes the empty key, which no client can read or watch.
pub(super) fn revision_row(main: Revision) -> (Vec<u8>, Vec<u8>) {
    (encode_position(RevisionAt { main, sub: 0 }, true), Vec::new())
}

/// The rows of the bucket `meta`. They name no storage version, so that all versions of etcd accept the file.
pub(super) fn meta_rows(compacted: Revision) -> Vec<(Vec<u8>, Vec<u8>)> {
    if compacted == Revision::NEVER_COMPACTED {
        return Vec::new();
    }
    let position = encode_position(RevisionAt { main: compacted, sub: 0 }, false);
    COMPACTION_MARKS.map(|mark| (mark.into(), position.clone())).into()
}

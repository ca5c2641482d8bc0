//! Checks a snapshot of etcd, and converts it to rows and a state.
//!
//! It reads the file three times: for its SHA-256, for what [`History`] must know in advance, and to load the records. So it needs little
//! more memory than the state.

use std::sync::Arc;

use bytes::Bytes;
use crc32c::crc32c_append;
use prost::Message;
use tenure_proto::etcdserverpb::{AlarmMember, AlarmType};
use tenure_replica::disk::snapshot::BLOCK_BYTES;
use tenure_replica::formats;
use tenure_state::State;
use tenure_state::applied::{Change, Meta};
use tenure_state::record::Record;

use super::bolt::Database;
use super::history::History;
use super::{auth, bucket, leases};
use crate::backup::error::BackupError;
use crate::backup::input::{HASH_BYTES, Hash, Input};
use crate::backup::meter::Meter;
use crate::backup::records::{Counter, Records};
use crate::backup::{Contents, EtcdSummary, HashCheck, Kind};

/// Older versions do not store theirs.
const KNOWN_STORAGE_VERSIONS: [&str; 3] = ["3.5.", "3.6.", "3.7."];

/// `keep` gets the records and then the leases, in the order of their rows.
pub(in crate::backup) fn read(
    input: &Input,
    hash_check: HashCheck,
    records: Records,
    meter: &mut Meter<'_>,
    mut keep: impl FnMut(&Change) -> Result<(), BackupError>,
) -> Result<Contents, BackupError> {
    input.lock()?;
    let mut database = Database::open(input)?;
    let mut warnings = Vec::new();
    let sha256 = check_hash(&mut database, hash_check, meter, &mut warnings)?;
    warn_of_cluster(&database, &mut warnings)?;
    let (leases, clock) = leases::read(&database)?;
    let auth = auth::read(&database, &mut warnings)?;
    let history = History::scan(&database, &leases, meter, &mut warnings)?;

    // Nothing counts as scrubbed, so the new cluster deletes what an unfinished compaction has left.
    let meta = Meta {
        clock,
        revision: history.revision,
        compacted: history.compacted,
        format: formats::NEWEST,
        auth: auth.settings,
        ..State::new().meta()
    };
    let mut counter = records.counter(&meta);
    let mut loader = State::load(meta);
    loader.set_index_seed(rand::random());
    loader.set_memory_budget(0);
    history.for_each(&database, meter, |record| {
        if let Some(counter) = &mut counter {
            counter.record(&record);
        } else {
            // Copied, so that the state does not keep the pages in memory.
            let [key, value] =
                [&record.key, record.value.inline()].map(|bytes| Bytes::copy_from_slice(bytes));
            loader.record(Record { key, value: value.into(), ..record });
        }
        keep(&Change::Record(Arc::new(record)))
    })?;
    for lease in leases.into_values() {
        loader.lease(lease.clone());
        keep(&Change::Lease(lease))?;
    }
    auth.users.into_iter().for_each(|user| loader.user(user));
    auth.roles.into_iter().for_each(|role| loader.role(role));
    let inconsistent = |error| BackupError::Inconsistent { path: input.path.clone(), error };
    let state = loader.finish().map_err(inconsistent)?;
    let counted = Counter::finish(counter, &state).map_err(inconsistent)?;
    Ok(Contents { state, counted, id: sha256.into(), kind: Kind::Etcd, warnings })
}

/// Returns the SHA-256 of the database, and marks the database as verified if it matches.
fn check_hash(
    database: &mut Database<'_>,
    check: HashCheck,
    meter: &mut Meter<'_>,
    warnings: &mut Vec<String>,
) -> Result<Hash, BackupError> {
    let input = database.input();
    let has_hash = input.bytes % BLOCK_BYTES == HASH_BYTES;
    let is_cut = !has_hash && !input.bytes.is_multiple_of(BLOCK_BYTES);
    match check {
        HashCheck::Required | HashCheck::IfPresent if is_cut => return Err(input.torn()),
        HashCheck::Required if !has_hash => return Err(BackupError::NoHash(input.path.clone())),
        _ => {}
    }
    let sha256 = input.sha256(if has_hash { input.bytes - HASH_BYTES } else { database.bytes() }, meter)?;
    if !has_hash {
        warnings.push(
            "the file has no SHA-256, so damaged keys and values cannot be detected. If it is member/snap/db, it has \
             all writes only if etcd stopped cleanly: after a crash, start etcd once, stop it, and restore again"
                .to_owned(),
        );
    } else if sha256 == input.stored_hash()? {
        database.is_verified = true;
    } else {
        if check != HashCheck::Skip {
            return Err(BackupError::Hash(input.path.clone()));
        }
        warnings.push("the SHA-256 of the file does not match, so keys and values may be damaged".to_owned());
    }
    Ok(sha256)
}

fn warn_of_cluster(database: &Database<'_>, warnings: &mut Vec<String>) -> Result<(), BackupError> {
    let is_known = |version: &String| KNOWN_STORAGE_VERSIONS.iter().any(|known| version.starts_with(known));
    if let Some(version) = storage_version(database)?.filter(|version| !is_known(version)) {
        warnings.push(format!(
            "this version of Tenure does not know etcd {version}, so newer kinds of data are left out"
        ));
    }
    database.for_each_optional(bucket::ALARM, |row| {
        let Ok(alarm) = AlarmMember::decode(row.key) else { return Ok(()) };
        let name = alarm.alarm().as_str_name();
        let member = alarm.member_id;
        let advice =
            if alarm.alarm() == AlarmType::Corrupt { ". The data of that member may be wrong" } else { "" };
        warnings
            .push(format!("etcd's member {member:016x} had the alarm {name}, which is not restored{advice}"));
        Ok(())
    })
}

fn storage_version(database: &Database<'_>) -> Result<Option<String>, BackupError> {
    let mut version = None;
    database.for_each(bucket::META, |row| {
        if row.key == "storageVersion" {
            version = Some(String::from_utf8_lossy(&row.value).into_owned());
        }
        Ok(())
    })?;
    Ok(version)
}

/// What `etcdutl snapshot status` prints. Its hash is the CRC32C of the names, keys and values of all buckets.
pub(in crate::backup) fn describe(
    input: &Input,
    meter: &mut Meter<'_>,
) -> Result<(u32, EtcdSummary), BackupError> {
    let database = Database::open(input)?;
    let mut hash = 0;
    meter.begin("summed", Some(database.bytes()));
    for name in database.bucket_names() {
        hash = crc32c_append(hash, name);
        database.for_each(name, |row| {
            hash = crc32c_append(crc32c_append(hash, &row.key), &row.value);
            meter.add(row.key.len() + row.value.len())
        })?;
    }
    Ok((hash, EtcdSummary { storage_version: storage_version(&database)?, database_size: database.bytes() }))
}

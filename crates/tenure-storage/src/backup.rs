//! Verifies backups, restores them to a member of a new cluster, and converts them for etcd.
//!
//! A backup has our own format (`native`), or is a snapshot of etcd (`etcd`). Both become the same rows, so they are restored alike.

mod error;
pub(crate) mod etcd;
mod input;
mod lineage;
mod meter;
mod native;
mod records;
mod source;
mod staging;

use std::env;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Serialize;
use sha2::{Digest, Sha256};
use tenure_replica::disk::row::{self, Head, RowKey};
use tenure_replica::disk::wal::Origin;
use tenure_replica::effect::Checkpoint;
use tenure_replica::membership::Membership;
use tenure_state::State;
use tenure_state::applied::{AuthRow, Change, TimelineHead};
use tenure_state::command::{ENQUEUE_FORMAT, HISTORY_FORMAT, TIMELINE_FORMAT};
use tenure_state::ids::Revision;
use tenure_state::jump::{Jump, REVISION_LIMIT, WITHOUT_CLOCK};
use tenure_state::record_check::Tally;

pub use self::error::BackupError;
pub use self::etcd::Loss;
pub use self::lineage::{Continuation, Position};
use self::meter::Meter;
pub use self::meter::{OnProgress, Pass};
pub use self::native::Seal;
use self::records::Records;
pub use self::source::Source;
use self::staging::Staging;
pub use self::staging::check_empty;
use crate::datadir::DataDir;
pub use crate::label::Label;
use crate::options::Fresh;
use crate::store::import::Import;

/// The address space for the new checkpoint. A server that starts on it uses its own setting.
const MAP_BYTES: usize = 1 << 40;

/// Whether a snapshot of etcd must end with its SHA-256. Our own backups always must.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HashCheck {
    Required,
    /// The hash may be missing, but not wrong.
    IfPresent,
    Skip,
}

/// The content of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Summary {
    /// The first four bytes of the SHA-256. For a snapshot of etcd, the hash that etcdutl prints.
    pub hash: u32,
    #[serde(flatten)]
    pub counts: Counts,
    pub compact_revision: i64,
    /// The size of the file.
    pub total_size: u64,
    /// How much of a server's quota the data takes.
    pub size_in_use: u64,
    /// The member that the backup is from, and its cluster, in hexadecimal digits. Snapshots of etcd do not name them.
    pub cluster: Option<String>,
    pub member: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub etcd: Option<EtcdSummary>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// See [`Label`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history_id: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub possibly_stale: bool,
}

/// What only snapshots of etcd have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct EtcdSummary {
    /// etcd stores it since 3.6.
    pub storage_version: Option<String>,
    /// The size without the SHA-256.
    pub database_size: u64,
}

/// The main figures of a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Counts {
    pub revision: i64,
    /// Keys that exist. Before 3.6, etcdutl counts all rows.
    pub keys: u64,
    pub leases: u64,
    pub users: usize,
    pub roles: usize,
    pub auth_enabled: bool,
}

impl Counts {
    fn of(state: &State) -> Counts {
        // Neither a restore nor a conversion keeps the leases of caches.
        let cache_count: usize =
            state.cache_prefixes().iter().map(|known| state.caches_of(&known.prefix).len()).sum();
        Counts {
            revision: state.revision().0,
            keys: state.stats().keys,
            leases: state.stats().leases - cache_count as u64,
            users: state.auth().users().count(),
            roles: state.auth().roles().count(),
            auth_enabled: state.auth().is_enabled(),
        }
    }
}

/// The data directory that a restore creates.
pub struct Target<'a> {
    pub root: &'a Path,
    /// Which member and which cluster, as for a first start without a backup.
    pub fresh: Fresh,
    pub options: Options,
    pub on_progress: OnProgress<'a>,
}

/// How the revisions of a restored cluster continue.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    pub advance: Advance,
    /// Mark all history as compacted, so that watches of the old cluster get an error instead of missing events.
    pub mark_compacted: bool,
}

/// How a restored cluster skips the revisions that the old one used after the backup, so that none is used twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Advance {
    /// The first leader makes it [jump](tenure_state::jump). Members are restored at different times, so they cannot use their own clocks.
    ToClock,
    /// The restore adds this number, and there is no jump. 0 keeps the revision.
    By(i64),
}

/// The restored member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restored {
    pub origin: Origin,
    /// The revision is that before the jump, if there is one.
    pub counts: Counts,
    pub quota_bytes_used: u64,
    /// The shortest TTL of the leases that hold a lock or wait for one, with its grace period.
    pub lock_ttl_min: Option<Duration>,
    /// For how long the new cluster grants no locks. `None` if the revision is kept.
    pub lock_wait: Option<Duration>,
    pub is_from_etcd: bool,
    /// What was unusual about the file.
    pub warnings: Vec<String>,
}

/// A snapshot for etcd that was made from a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Converted {
    #[serde(flatten)]
    pub counts: Counts,
    /// The size of the file.
    pub total_size: u64,
    pub losses: Vec<Loss>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A file that was read and checked.
pub(crate) struct Contents {
    pub state: State,
    /// The records that were only counted, and that the state lacks.
    pub counted: Tally,
    /// A hash that identifies the file.
    pub id: Vec<u8>,
    pub kind: Kind,
    pub warnings: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// With the member that wrote it, and its size.
    Native {
        origin: Origin,
        bytes: u64,
        label: Label,
    },
    Etcd,
    Export,
}

impl Kind {
    fn label(self) -> Label {
        if let Kind::Native { label, .. } = self { label } else { Label::default() }
    }
}

/// Verifies a backup and returns a summary. It keeps no values in memory.
pub fn status(
    source: Source,
    hash_check: HashCheck,
    on_progress: OnProgress<'_>,
) -> Result<Summary, BackupError> {
    let meter = &mut Meter::new(on_progress);
    if etcd::is_bolt(&source.begin) {
        let input = source.into_input(&env::temp_dir(), meter)?;
        let contents = etcd::read(&input, hash_check, Records::Count, meter, |_| Ok(()))?;
        let (hash, etcd) = etcd::describe(&input, meter)?;
        return Ok(Summary { hash, total_size: input.bytes, etcd: Some(etcd), ..summarize(contents) });
    }
    native::read(source, Records::Count, meter, |_, _| Ok(())).map(summarize)
}

fn summarize(contents: Contents) -> Summary {
    let Contents { state, counted, id, kind, warnings } = contents;
    let (origin, total_size) =
        if let Kind::Native { origin, bytes, .. } = kind { (Some(origin), bytes) } else { (None, 0) };
    Summary {
        hash: u32::from_be_bytes(*id.first_chunk().expect("a hash is longer than that")),
        counts: Counts { keys: state.stats().keys + counted.keys, ..Counts::of(&state) },
        compact_revision: state.compacted().0,
        total_size,
        size_in_use: state.stats().bytes_in_use() + counted.bytes_in_use,
        cluster: origin.map(|origin| format!("{:016x}", origin.cluster)),
        member: origin.map(|origin| format!("{:016x}", origin.member)),
        etcd: None,
        warnings,
        history_id: kind.label().history_id.map(|id| id.to_string()),
        possibly_stale: kind.label().is_possibly_stale,
    }
}

/// Creates the data directory of a member of a new cluster from a backup. All members of the cluster must be restored from the same backup
/// with the same options, so that they start with the same state. If this fails, the directory stays missing or empty.
pub fn restore(source: Source, hash_check: HashCheck, target: Target<'_>) -> Result<Restored, BackupError> {
    let name = source.name().to_owned();
    create(&name, target, |rows, meter| {
        if etcd::is_bolt(&source.begin) {
            // The temporary directory of a container is often small or read-only.
            let input = source.into_input(&rows.dir, meter)?;
            etcd::read(&input, hash_check, Records::Load, meter, |change| rows.change(change).map(drop))
        } else {
            native::read(source, Records::Load, meter, |key, value| Ok(rows.import.row(key, value)?))
        }
    })
}

/// Writes the backup `from` as a snapshot of etcd. `file` must be empty and readable, and errors call it `to`. The caller fsyncs it.
pub fn convert_to_etcd(
    from: Source,
    file: &File,
    to: &Path,
    on_progress: OnProgress<'_>,
) -> Result<Converted, BackupError> {
    if etcd::is_bolt(&from.begin) {
        return Err(BackupError::AlreadyEtcd(from.name().to_owned()));
    }
    etcd::write(from, file, to, &mut Meter::new(on_progress))
}

/// Writes the rows of the new checkpoint, which must come in the order of their keys.
pub(crate) struct RowWriter {
    import: Import,
    /// The new data directory, under its temporary name.
    dir: PathBuf,
}

impl RowWriter {
    /// Returns the size of the value of the row.
    pub fn change(&mut self, change: &Change) -> Result<usize, BackupError> {
        let value = row::encode_change(change).expect("a restore deletes no row");
        self.import.row(&RowKey::of(change).encode(), &value)?;
        Ok(value.len())
    }
}

/// Restores the state in the file `path`. `source` reads it, and writes its records and leases.
pub(crate) fn create(
    path: &Path,
    target: Target<'_>,
    source: impl FnOnce(&mut RowWriter, &mut Meter<'_>) -> Result<Contents, BackupError>,
) -> Result<Restored, BackupError> {
    let Target { root, fresh, options, on_progress } = target;
    let staging = Staging::begin(root)?;
    let mut dir = DataDir::open(&staging.path)?;
    let import = Import::begin(dir.opened(), "checkpoint", MAP_BYTES, true)?;
    let mut rows = RowWriter { import, dir: staging.path.clone() };
    let Contents { state, id, kind, warnings, .. } = source(&mut rows, &mut Meter::new(on_progress))?;
    let Fresh { origin: Origin { cluster, member }, members } = fresh;
    let first = Checkpoint::first(members.clone());
    let mut meta = state.meta();
    let Options { advance, mark_compacted } = options;
    (meta.revision, meta.pending_jump) = match advance {
        Advance::By(bump) => (bumped(path, meta.revision, bump)?, None),
        Advance::ToClock => {
            // A leader cannot refuse to jump, so there must be room even if its clock is wrong.
            bumped(path, meta.revision, WITHOUT_CLOCK)?;
            (meta.revision, Some(Jump { compact: mark_compacted }))
        }
    };
    if mark_compacted {
        meta.compact_all();
    }
    // The new cluster has a new log, and no member that could have raised an alarm.
    meta.applied = first.meta.applied;
    meta.alarms.clear();
    meta.assume_unknown_caches();
    // With the same revision, the operator has promised that the backup has all locks.
    let lock_wait = (advance != Advance::By(0)).then(|| state.lock_wait_needed());
    meta.locks_wait_until = lock_wait.map(|wait| meta.clock + wait);
    // Members are restored separately, so the first leader chooses the new ID. Held formats must not keep it from that.
    meta.history_id = None;
    if kind.label().history_id.is_some() {
        meta.format = meta.format.max(HISTORY_FORMAT);
    }
    *meta.timeline = TimelineHead::default();
    if kind.label().had_timeline {
        meta.format = meta.format.max(TIMELINE_FORMAT);
    }
    if kind.label().had_markers {
        meta.format = meta.format.max(ENQUEUE_FORMAT);
    }
    // Rows are written in the order of their keys, and users, roles and receipts come after the members.
    let auth = state.auth();
    let users = auth.users().cloned().map(AuthRow::User);
    let mut changes = first.changes;
    changes.extend(users.chain(auth.roles().cloned().map(AuthRow::Role)).map(Change::Auth));
    changes.extend(state.receipts().map(Change::Receipt));
    changes.sort_by_key(RowKey::of);
    changes.iter().try_for_each(|change| rows.change(change).map(drop))?;
    let origin = Origin { cluster: cluster_id(cluster, &id, options), member };
    // `finish` counts the rows.
    let head = Head { meta, term: first.term, row_count: 0 };
    rows.import.finish(origin, &head, &Membership::of(&members), false)?;
    rows.import.keep();
    let restored = Restored {
        origin,
        counts: Counts { revision: head.meta.revision.0, ..Counts::of(&state) },
        quota_bytes_used: state.stats().bytes_in_use(),
        lock_ttl_min: lock_ttl_min(&state),
        lock_wait: lock_wait.map(|wait| Duration::from_nanos(wait.0)),
        is_from_etcd: kind == Kind::Etcd,
        warnings,
    };
    // Last. The directory counts as started, so that the flags for a new cluster have no effect on it.
    dir.claim(origin)?;
    dir.started(0)?;
    drop(dir);
    staging.finish()?;
    Ok(restored)
}

fn bumped(path: &Path, revision: Revision, bump: i64) -> Result<Revision, BackupError> {
    // A backup that is beyond the limit already must not become useless.
    let limit = if revision < REVISION_LIMIT { REVISION_LIMIT.0 } else { i64::MAX / 2 };
    match revision.0.checked_add(bump) {
        Some(bumped) if bump >= 0 && bumped < limit => Ok(Revision(bumped)),
        _ => Err(BackupError::Bump { path: path.to_owned(), revision: revision.0, bump }),
    }
}

fn lock_ttl_min(state: &State) -> Option<Duration> {
    let timings = state.lock_leases().into_iter().filter_map(|id| state.lease_timing(id));
    timings.map(|row| Duration::from_nanos((row.terms.ttl + row.terms.details().grace).0)).min()
}

/// An ID that no earlier cluster has, even with the same URLs and token. It is equal for all members that are restored from this backup
/// with the same options.
fn cluster_id(cluster: u64, source_hash: &[u8], options: Options) -> u64 {
    let mut hash = Sha256::new();
    hash.update(cluster.to_be_bytes());
    hash.update(source_hash);
    match options.advance {
        Advance::ToClock => hash.update(b"clock"),
        Advance::By(bump) => hash.update(bump.to_be_bytes()),
    }
    hash.update([u8::from(options.mark_compacted)]);
    u64::from_be_bytes(*hash.finalize().first_chunk().expect("a hash is longer than that"))
}

#[cfg(test)]
mod tests;

//! `tenure export`: writes the keys, leases, users and roles of a data directory as JSON. From a damaged directory, it exports the data that is still
//! readable.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::iter;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use tenure_replica::disk::row::Row;
use tenure_replica::entry::{EntryKind, LogEntry, Proposal};
use tenure_replica::recover::{self, CHECKPOINT_FILE, FileOffset, LogReader, read_row};
use tenure_state::State;
use tenure_state::applied::{LeaseRow, Meta, Role, User};
use tenure_state::command::{Command, Entry};
use tenure_state::ids::{LeaseId, Nanos, Revision};
use tenure_state::key::KeyRange;
use tenure_state::lease::DEPTH_MAX;
use tenure_state::record::Record;

use super::{InspectError, guess_origin};
use crate::datadir::DataDir;
use crate::export_format::{CachesLine, ClusterLine, KeyLine, LeaseLine, Line, RoleLine, UserLine};
use crate::load::{ReadValue, load_checkpoint};
use crate::segments;
use crate::store::pages::{Met, walk};

const PAGE_KEYS: usize = 1_000;

/// What was exported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exported {
    pub keys: u64,
    pub leases: u64,
    /// Whether all data was readable.
    pub is_complete: bool,
}

/// Writes all keys, leases, users and roles as JSON, one object per line, with bytes in base64. Skips unreadable data: the damaged rows of a
/// checkpoint with the whole log after it, or the part of the log after damage.
pub fn export(root: &Path, out: &mut dyn Write) -> Result<Exported, InspectError> {
    export_before(root, None, out)
}

/// The same without the entries of the log from index `end` on.
pub fn export_before(root: &Path, end: Option<u64>, out: &mut dyn Write) -> Result<Exported, InspectError> {
    let (dir, damage) = DataDir::open_read_only(root, guess_origin)?;
    let (contents, is_complete) = match load_checkpoint(&dir) {
        Ok((loaded, read)) => {
            let mut log = LogReader::behind(&loaded);
            let is_complete = read_log(&dir, &mut log)?;
            let mut state = loaded.state;
            let mut entries = log.readable();
            entries.retain(|entry| end.is_none_or(|end| entry.index < end));
            let is_complete =
                apply(&mut state, entries, &read) && is_complete && damage.is_none() && end.is_none();
            let contents = Contents::of(&state);
            // While the state exists, because only it has the values from the log.
            contents.write_reading(is_complete, &read, out)?;
            (contents, is_complete)
        }
        Err(_) => {
            let contents = of_rows(&dir)?;
            contents.write(false, out)?;
            (contents, false)
        }
    };
    Ok(Exported { keys: contents.keys.len() as u64, leases: contents.leases.len() as u64, is_complete })
}

#[derive(Default)]
pub(crate) struct Contents {
    /// `None` if its row is damaged.
    meta: Option<Meta>,
    /// Sorted by key.
    pub keys: Vec<Arc<Record>>,
    leases: BTreeMap<LeaseId, LeaseRow>,
    users: Vec<User>,
    roles: Vec<Role>,
}

impl Contents {
    pub fn of(state: &State) -> Contents {
        Contents {
            meta: Some(state.meta()),
            keys: current_keys(state),
            leases: state
                .leases()
                .into_iter()
                .filter_map(|id| Some((id, state.lease(id)?)))
                .filter(|(_, row)| !row.terms.is_cache())
                .collect(),
            users: state.auth().users().cloned().collect(),
            roles: state.auth().roles().cloned().collect(),
        }
    }

    pub fn write(&self, is_complete: bool, out: &mut dyn Write) -> io::Result<()> {
        self.write_reading(is_complete, &Arc::clone, out)
    }

    fn write_reading(&self, is_complete: bool, read: &ReadValue, out: &mut dyn Write) -> io::Result<()> {
        let Contents { meta, keys, leases, users, roles } = self;
        let (revision, auth) = match meta {
            Some(meta) => (meta.revision, Some(meta.auth)),
            None => (keys.iter().map(|record| record.at.main).fold(Revision::FRESH, Revision::max), None),
        };
        let cache_prefixes = meta.iter().flat_map(|meta| &*meta.cache_prefixes);
        let lines = iter::once(Line::Cluster(ClusterLine::of(revision, auth, !is_complete)))
            .chain(keys.iter().map(|record| Line::Key(KeyLine::of(&read(record)))))
            .chain(leases.values().map(|row| Line::Lease(self.lease_line(row))))
            .chain(users.iter().map(|user| Line::User(UserLine::of(user))))
            .chain(roles.iter().map(|role| Line::Role(RoleLine::of(role))))
            .chain(
                cache_prefixes
                    .filter(|prefix| prefix.is_allowed)
                    .map(|prefix| Line::Caches(CachesLine::of(prefix))),
            )
            .chain([Line::End]);
        for line in lines {
            serde_json::to_writer(&mut *out, &line)?;
            out.write_all(b"\n")?;
        }
        out.flush()
    }

    fn lease_line(&self, row: &LeaseRow) -> LeaseLine {
        // A lease without a TTL has the time of the nearest lease above it that has one.
        let upwards = iter::successors(Some(row), |row| self.leases.get(&row.terms.parent));
        let timed = upwards.take(DEPTH_MAX as usize + 1).find(|row| !row.terms.is_untimed());
        let (until, ttl) =
            timed.map_or((Nanos::ZERO, Nanos::ZERO), |row| (row.usable_until(), row.terms.ttl));
        // If the clock is lost, the lease counts as just renewed.
        let renewed_at = until.saturating_sub(ttl).max(row.granted_at);
        let clock = self.meta.as_ref().map_or(renewed_at, |meta| meta.clock);
        LeaseLine::of(row, until.saturating_sub(clock), clock)
    }
}

/// Reads the log up to the first damage. Returns whether there was none.
pub(super) fn read_log(dir: &DataDir, log: &mut LogReader) -> io::Result<bool> {
    let files = segments::headers(&dir.log())?;
    let Ok(plan) = recover::plan(dir.identity.origin, dir.identity.segment, files) else {
        return Ok(false);
    };
    for segment in &plan {
        let bytes = fs::read(segments::path(&dir.log(), segment.header.number))?;
        if log.segment(segment, &bytes).is_err() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Applies entries up to the first one that cannot be decoded. Returns whether there was none. Also applies entries that were not
/// committed, because for saving data, too much is better than too little.
fn apply(state: &mut State, entries: Vec<LogEntry>, read: &ReadValue) -> bool {
    for LogEntry { term, index, kind, data } in entries {
        let entry = match kind {
            EntryKind::Members => Entry::new(index, term, Command::Nothing),
            EntryKind::Command => match Proposal::decode(data) {
                Ok(proposal) => proposal.into_entry(index, term),
                Err(_) => return false,
            },
        };
        state.apply_reading(&entry, read);
    }
    true
}

/// The current version of each key, sorted by key.
fn current_keys(state: &State) -> Vec<Arc<Record>> {
    let mut records = Vec::new();
    let all = KeyRange::From(Bytes::new());
    let mut from = None;
    loop {
        let page = state
            .range_page(&all, from.as_ref(), state.revision(), PAGE_KEYS)
            .expect("the current revision is never compacted");
        records.extend(page.records);
        from = page.next;
        if from.is_none() {
            return records;
        }
    }
}

/// The newest readable version of each key.
fn of_rows(dir: &DataDir) -> io::Result<Contents> {
    let mut contents = Contents::default();
    let path = dir.checkpoint_file();
    if !path.try_exists()? {
        return Ok(contents);
    }
    let mut keys = BTreeMap::new();
    walk::<io::Error>(&path, |met| {
        let Met::Row { offset, key, value } = met else { return Ok(()) };
        match read_row(FileOffset { file: CHECKPOINT_FILE, offset }, key, value) {
            // Records are sorted by revision, so the last one is the newest.
            Ok(Row::Record(record)) if record.is_tombstone() => {
                keys.remove(&record.key);
            }
            Ok(Row::Record(record)) => {
                keys.insert(record.key.clone(), Arc::new(record));
            }
            Ok(Row::Lease(row)) if row.terms.is_cache() => {}
            Ok(Row::Lease(row)) => {
                contents.leases.insert(row.terms.id, row);
            }
            Ok(Row::User(user)) => contents.users.push(user),
            Ok(Row::Role(role)) => contents.roles.push(role),
            Ok(Row::Head(head)) => contents.meta = Some(head.meta),
            Ok(
                Row::Format { .. }
                | Row::Membership(_)
                | Row::Member(_)
                | Row::MemberGone(_)
                | Row::Installed
                | Row::LeaseEnded(_)
                | Row::Archived(_)
                | Row::Receipt(_)
                | Row::Event(_)
                | Row::Token(_),
            )
            | Err(_) => {}
        }
        Ok(())
    })?;
    Ok(Contents { keys: keys.into_values().collect(), ..contents })
}

//! `tenure import`: builds a state from an export, and restores it like a backup.
//!
//! The state depends only on the content of the lines, not on their order, their encoding or the time. So all members get the same one.

mod auth;
mod leases;
mod objects;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::{self, BufRead};
use std::path::Path;

use bytes::Bytes;
use tenure_replica::formats;
use tenure_state::State;
use tenure_state::applied::{Change, LeaseRow, Meta, Role, User};
use tenure_state::caches::{CachePrefix, PREFIXES_MAX};
use tenure_state::ids::{LeaseId, Nanos, Revision};
use tenure_state::key::KeyRange;
use tenure_state::record::Record;
use tenure_state::record_check::Tally;
use thiserror::Error;

use crate::backup::{self, BackupError, Contents, Kind, Restored, Target};
use crate::export_format::{ClusterLine, Lease, Line};
use crate::inspect::current_keys;

/// Why an export is refused.
#[derive(Debug, Error)]
pub enum ImportError {
    #[error("cannot read it: {0}")]
    Io(io::Error),
    #[error("it is empty")]
    Empty,
    #[error("line {line}: {cause}")]
    Invalid { line: u64, cause: String },
    #[error("line {line}: {cause}. Use a complete export, or add --allow-incomplete to import the rest")]
    Incomplete { line: u64, cause: String },
}

impl ImportError {
    /// Whether the content of the export is the cause.
    pub fn is_damage(&self) -> bool {
        !matches!(self, ImportError::Io(_))
    }
}

/// Something that an incomplete export lacks, and what the import did about it.
#[derive(Debug)]
pub struct Gap {
    line: u64,
    cause: String,
    outcome: &'static str,
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}; {}", self.line, self.cause, self.outcome)
    }
}

/// What the operator must know about an import.
#[derive(Debug)]
pub struct Report {
    /// An older version wrote the export.
    pub is_old: bool,
    /// The export is from a damaged directory.
    pub is_damaged: bool,
    pub gaps: Vec<Gap>,
    pub user_count: usize,
    pub role_count: usize,
    pub is_auth_enabled: bool,
    /// The export does not say whether authentication was enabled.
    pub is_auth_guessed: bool,
    /// The users who had a password, sorted by name.
    pub need_password: Vec<String>,
}

/// The checked content of an export.
pub struct Imported(pub(crate) State);

/// Reads and checks a whole export. Gaps are errors, unless they are allowed or the export is from a damaged directory.
pub fn read(input: &mut dyn BufRead, allow_incomplete: bool) -> Result<(Imported, Report), ImportError> {
    let mut lines = Lines::default();
    objects::for_each(input, |number, line| lines.add(number, line))?;
    let mut gaps = Gaps { are_allowed: allow_incomplete, found: Vec::new() };
    lines.check_ends(&mut gaps)?;
    let is_old = lines.cluster.is_none() && !lines.has_end;
    let (cluster_line, cluster) = lines.cluster.unwrap_or((1, ClusterLine::default()));
    gaps.are_allowed |= cluster.damaged;

    let revisions = lines.keys.iter().map(|(_, record)| record.at.main);
    let revision = revisions.fold(Revision(cluster.revision).max(Revision::FRESH), Revision::max);
    let clock = lines.leases.values().map(|(_, lease)| lease.age).max().unwrap_or(Nanos::ZERO);
    let leases = leases::rows(lines.leases, clock, &mut gaps)?;
    let records = records(lines.keys, &leases, &mut gaps)?;
    let auth = auth::rows(lines.users, lines.roles, (cluster_line, cluster), &mut gaps)?;
    let report = Report {
        is_old,
        is_damaged: cluster.damaged,
        gaps: gaps.found,
        user_count: auth.users.len(),
        role_count: auth.roles.len(),
        is_auth_enabled: auth.settings.enabled,
        is_auth_guessed: cluster.auth_enabled.is_none(),
        need_password: auth.need_password,
    };

    // An export has no history, so everything before its revision counts as compacted.
    let mut loader = State::load(Meta {
        clock,
        revision,
        compacted: revision,
        format: formats::NEWEST,
        auth: auth.settings,
        cache_prefixes: lines
            .cache_prefixes
            .into_iter()
            .map(|prefix| CachePrefix::new(prefix, revision))
            .collect(),
        ..State::new().meta()
    });
    loader.set_index_seed(rand::random());
    records.for_each(|record| loader.record(record));
    leases.into_values().for_each(|row| loader.lease(row));
    auth.users.into_iter().for_each(|user| loader.user(user));
    auth.roles.into_iter().for_each(|role| loader.role(role));
    let state = loader.finish().map_err(|error| ImportError::Invalid { line: lines.last, cause: error.0 })?;
    Ok((Imported(state), report))
}

impl Imported {
    /// Like [`backup::restore`]. `path` names the export in errors.
    pub fn restore(self, path: &Path, target: Target<'_>) -> Result<Restored, BackupError> {
        let Imported(state) = self;
        backup::create(path, target, |rows, meter| {
            let mut records = current_keys(&state);
            records.sort_by_cached_key(|record| record.at);
            let mut ids = state.leases();
            ids.sort_unstable();
            let leases = ids.into_iter().filter_map(|id| state.lease(id)).map(Change::Lease);
            meter.begin("wrote", None);
            for change in records.into_iter().map(Change::Record).chain(leases) {
                meter.add(rows.change(&change)?)?;
            }
            let id = state.digest().to_be_bytes().to_vec();
            Ok(Contents { state, counted: Tally::default(), id, kind: Kind::Export, warnings: Vec::new() })
        })
    }
}

/// With the number of its line.
type Numbered<T> = (u64, T);

/// The lines of an export, by kind.
#[derive(Default)]
struct Lines {
    cluster: Option<Numbered<ClusterLine>>,
    keys: Vec<Numbered<Record>>,
    leases: BTreeMap<LeaseId, Numbered<Lease>>,
    /// With whether they had a password.
    users: BTreeMap<String, Numbered<(User, bool)>>,
    roles: BTreeMap<String, Numbered<Role>>,
    cache_prefixes: BTreeSet<Bytes>,
    has_end: bool,
    /// The number of the last line.
    last: u64,
}

impl Lines {
    fn add(&mut self, number: u64, line: Line) -> Result<(), String> {
        self.last = number;
        match line {
            Line::Cluster(line) => once("cluster", self.cluster.replace((number, line.checked()?)))?,
            Line::Key(line) => self.keys.push((number, line.into_record()?)),
            Line::Lease(line) => {
                let lease = line.into_lease()?;
                once("lease", self.leases.insert(lease.terms.id, (number, lease)))?;
            }
            Line::User(line) => {
                let (user, had_password) = line.into_user()?;
                once("user", self.users.insert(user.name.clone(), (number, (user, had_password))))?;
            }
            Line::Role(line) => {
                let role = line.into_role()?;
                once("role", self.roles.insert(role.name.clone(), (number, role)))?;
            }
            Line::Caches(line) => {
                self.cache_prefixes.insert(line.into_prefix()?);
                if self.cache_prefixes.len() > PREFIXES_MAX {
                    return Err(format!("at most {PREFIXES_MAX} prefixes can allow strict caches"));
                }
            }
            Line::End => self.has_end = true,
        }
        Ok(())
    }

    fn check_ends(&self, gaps: &mut Gaps) -> Result<(), ImportError> {
        let (line, cause) = match (self.cluster.is_some(), self.has_end) {
            _ if self.last == 0 => return Err(ImportError::Empty),
            (true, false) => (self.last, r#"the export is cut off: it has no line of kind "end""#),
            (false, true) => (1, r#"the start of the export is missing: it has no line of kind "cluster""#),
            _ => return Ok(()),
        };
        gaps.add(line, cause.to_owned(), "data may be missing")
    }
}

fn once<T>(kind: &str, earlier: Option<Numbered<T>>) -> Result<(), String> {
    earlier.map_or(Ok(()), |(line, _)| Err(duplicate(kind, line)))
}

fn duplicate(kind: &str, earlier: u64) -> String {
    format!("line {earlier} already describes this {kind}; remove one of the two")
}

struct Gaps {
    are_allowed: bool,
    found: Vec<Gap>,
}

impl Gaps {
    fn add(&mut self, line: u64, cause: String, outcome: &'static str) -> Result<(), ImportError> {
        if !self.are_allowed {
            return Err(ImportError::Incomplete { line, cause });
        }
        self.found.push(Gap { line, cause, outcome });
        Ok(())
    }
}

/// The records in the order of history. They keep their revisions, which are the order of queues and the fencing tokens. A missing lease
/// counts as ended, because its keys would never expire without it.
fn records(
    mut keys: Vec<Numbered<Record>>,
    leases: &BTreeMap<LeaseId, LeaseRow>,
    gaps: &mut Gaps,
) -> Result<impl Iterator<Item = Record> + use<>, ImportError> {
    keys.sort_unstable_by(|(a_line, a), (b_line, b)| (&a.key, a_line).cmp(&(&b.key, b_line)));
    if let Some([(earlier, _), (line, _)]) = keys.windows(2).find(|pair| pair[0].1.key == pair[1].1.key) {
        return Err(ImportError::Invalid { line: *line, cause: duplicate("key", *earlier) });
    }
    let is_orphan = |record: &Record| !record.lease.is_none() && !leases.contains_key(&record.lease);
    for (line, Record { key, lease, .. }) in keys.extract_if(.., |(_, record)| is_orphan(record)) {
        gaps.add(
            line,
            format!("lease {lease} of key {} is missing", KeyRange::One(key)),
            "the key is left out",
        )?;
    }
    keys.sort_unstable_by(|(_, a), (_, b)| (a.at, &a.key).cmp(&(b.at, &b.key)));
    for revision in keys.chunk_by_mut(|(_, a), (_, b)| a.at.main == b.at.main) {
        revision.iter_mut().zip(0..).for_each(|((_, record), sub)| record.at.sub = sub);
    }
    Ok(keys.into_iter().map(|(_, record)| record))
}

#[cfg(test)]
mod tests;

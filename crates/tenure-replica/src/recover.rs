//! Restores a member from the rows of its checkpoint and the segments of its log.
//!
//! The rows give the state at one applied index, and the log contains what came after it. All data is checked. If a check fails, the member
//! does not start, because the other members still have what it had. Recovery never drops data that was durable.

use tenure_state::auth::ROOT;
use tenure_state::bugs::Bugs;
use tenure_state::command::{Command, MemberChange, Write};
use tenure_state::ids::MemberId;
use tenure_state::members::Members;
use tenure_state::{Loader, State};
use thiserror::Error;

use crate::Start;
use crate::bugs::cut_damage;
use crate::disk::row::{self, Head, Row, RowError, RowKey};
use crate::disk::wal::{self, Body, Header, HeaderError, Origin, Restart, Settings, Tail};
use crate::effect::HardState;
use crate::entry::{LogEntry, Proposal};
use crate::membership::{self, Membership};

/// The last part of errors about directories on which no server starts: what to do about it.
pub const WAY_OUT: &str = "The server does not start with this directory, because acknowledged writes may be missing. \
                           Do not change the directory; `tenure check DIR` lists all damage. If the cluster still has \
                           a majority, remove this member and add it again. Never start a member of a cluster on an \
                           old copy. If the cluster is lost, restore a backup (`tenure snapshot restore`), or save \
                           what is readable with `tenure export DIR --out FILE`, and create a new directory from it \
                           with `tenure import`";

/// Why a member whose state differs cannot continue alone.
const DIVERGED: &str = "its state differs from the majority, which raised the alarm CORRUPT for it, so its data may \
                        be wrong. Start another member with --force-new-cluster, or restore a backup (`tenure \
                        snapshot restore`). If neither is possible, save its data with `tenure export DIR --out \
                        FILE`, and create a new directory from it with `tenure import`";

/// Why a directory is refused. The message says where, why, and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RecoverError {
    #[error("{file} is damaged at offset {offset}: {what}. {WAY_OUT}")]
    Damaged { file: String, offset: u64, what: String },
    #[error("{file} is missing: {what}. {WAY_OUT}")]
    Missing { file: String, what: String },
    #[error(
        "{file} has format {found}, but this version of Tenure supports formats up to {known}; start the newer \
         version that wrote it"
    )]
    NewerFormat { file: String, found: u32, known: u32 },
    #[error(
        "{file} belongs to member {:016x} of cluster {:016x}, but the directory belongs to member {:016x} of cluster \
         {:016x}: the files of two members were mixed. Put back the files of this member",
        found.member, found.cluster, expected.member, expected.cluster
    )]
    Foreign { file: String, found: Origin, expected: Origin },
}

/// The name of the checkpoint's file in errors.
pub const CHECKPOINT_FILE: &str = "checkpoint/data.mdb";

/// Where data was read, for errors.
#[derive(Clone, Copy, Debug)]
pub struct FileOffset<'a> {
    pub file: &'a str,
    pub offset: u64,
}

impl FileOffset<'_> {
    fn damaged(self, what: impl Into<String>) -> RecoverError {
        RecoverError::Damaged { file: self.file.to_owned(), offset: self.offset, what: what.into() }
    }
}

/// Everything that a member needs to continue.
pub struct Recovered {
    pub state: State,
    /// The term of the entry at the applied index of `state`.
    pub applied_term: u64,
    /// Empty before the first checkpoint. A new cluster creates it, and a member that joins later receives it.
    pub membership: Membership,
    /// Its commit index is never below the applied index.
    pub hard_state: HardState,
    /// The entries after the applied index, without gaps.
    pub entries: Vec<LogEntry>,
    /// How the log ended.
    pub tail: Tail,
    last_segment: u64,
}

impl Recovered {
    /// The segment that must be written before anything else.
    pub fn restart(&self, settings: Settings) -> Restart {
        let base = self.state.meta().applied;
        Restart::new(settings, self.last_segment + 1, base, self.hard_state, &self.entries)
    }

    /// The members of the cluster if the whole log counts as committed. Fails if an entry cannot be decoded.
    pub fn members(&self) -> Result<Members, String> {
        membership::members_at_end(&self.state, &self.entries)
    }

    /// Makes this member the only one of its cluster, after the majority was lost. Its whole log counts as committed, followed by a
    /// jump of the revision to the date `unix_ms`, and the removal of the other members. Otherwise returns why this is impossible.
    pub fn force_new_cluster(&mut self, member: MemberId, unix_ms: u64) -> Result<(), String> {
        let members = self.members()?;
        let Some(own) = members.get(member) else {
            return Err(format!("member {member} is not in the list of members in its directory"));
        };
        if membership::is_diverged_at_end(&self.state, &self.entries, member)? {
            return Err(DIVERGED.to_owned());
        }
        let promote = own.is_learner.then_some(MemberChange::Promote { id: member });
        let others = members.iter().map(|other| other.id).filter(|id| *id != member);
        let remove = others.map(|id| MemberChange::Remove { id });
        let user = membership::may_need_root(&self.state, &self.entries).then(|| ROOT.into());
        let (mut index, term) = match self.entries.last() {
            Some(last) => (last.index, last.term),
            None => (self.state.applied(), self.applied_term),
        };
        let jump = Proposal { unix_ms, ..Proposal::new(Command::Jump { forced: true }) };
        let changes = promote.into_iter().chain(remove);
        let changes =
            changes.map(|change| Proposal { user: user.clone(), ..Proposal::new(Write::Member(change)) });
        for proposal in [jump, Proposal::new(Command::WaitForHolders)].into_iter().chain(changes) {
            index += 1;
            let kind = proposal.kind();
            let data = proposal.encode();
            self.entries.push(LogEntry { term, index, kind, data });
        }
        self.hard_state.commit = index;
        Ok(())
    }

    pub fn into_start(self) -> Start {
        let Recovered { state, applied_term, membership, hard_state, entries, .. } = self;
        Start { state, applied_term, membership, hard_state, entries }
    }
}

/// Reads the rows of a checkpoint in the order of their keys.
pub struct RowReader {
    origin: Origin,
    index_seed: u64,
    memory_budget: Option<u64>,
    /// The offset of the row that contains the number of rows.
    head_at: u64,
    seen: u64,
    previous: Option<RowKey>,
    head: Option<Head>,
    membership: Option<Membership>,
    loader: Option<Loader>,
    installed: bool,
}

/// The content of a checkpoint.
pub struct Loaded {
    pub state: State,
    pub applied_term: u64,
    pub membership: Membership,
    /// The rows came from a snapshot, so the log on disk may be an old one that the snapshot replaced.
    pub installed: bool,
}

impl RowReader {
    /// `index_seed` is for [`State::set_index_seed`].
    pub fn new(origin: Origin, index_seed: u64) -> RowReader {
        RowReader {
            origin,
            index_seed,
            memory_budget: None,
            head_at: 0,
            seen: 0,
            previous: None,
            head: None,
            membership: None,
            loader: None,
            installed: false,
        }
    }

    /// See [`State::set_memory_budget`].
    pub fn with_budget(self, memory_budget: Option<u64>) -> RowReader {
        RowReader { memory_budget, ..self }
    }

    /// The approximate memory of the records and leases so far.
    pub fn memory_bytes(&self) -> u64 {
        self.loader.as_ref().map_or(0, Loader::memory_bytes)
    }

    /// Drops the records and leases so far. The caller must [skip](RowReader::skip) the others.
    pub fn drop_data(&mut self) {
        self.loader = self.head.as_ref().map(|head| State::load(head.meta.clone()));
    }

    /// The expected number of rows, once the row that contains it was read.
    pub fn expected(&self) -> Option<u64> {
        self.head.as_ref().map(|head| head.row_count)
    }

    pub fn row(&mut self, place: FileOffset<'_>, key: &[u8], value: &[u8]) -> Result<(), RecoverError> {
        let row = read_row(place, key, value)?;
        self.read(place, row)
    }

    /// Adds a row that [`read_row`] has decoded. Another thread can decode rows, which is faster if there are many.
    pub fn read(&mut self, place: FileOffset<'_>, row: Row) -> Result<(), RecoverError> {
        self.skip(place, row.key())?;
        match row {
            Row::Format { origin, .. } if origin != self.origin => {
                let file = place.file.to_owned();
                return Err(RecoverError::Foreign { file, found: origin, expected: self.origin });
            }
            Row::Format { .. } => {}
            Row::Head(head) => {
                let mut loader = State::load(head.meta.clone());
                loader.set_index_seed(self.index_seed);
                if let Some(bytes) = self.memory_budget {
                    loader.set_memory_budget(bytes);
                }
                self.loader = Some(loader);
                self.head_at = place.offset;
                self.head = Some(head);
            }
            Row::Membership(membership) => self.membership = Some(membership),
            Row::Installed => self.installed = true,
            Row::Record(record) => self.loader(place)?.record(record),
            Row::Lease(row) => self.loader(place)?.lease(row),
            Row::LeaseEnded(lease) => self.loader(place)?.ended_lease(lease),
            Row::Archived(lease) => self.loader(place)?.archived_lease(lease),
            Row::Member(member) => self.loader(place)?.member(member),
            Row::MemberGone(id) => self.loader(place)?.member_gone(id),
            Row::User(user) => self.loader(place)?.user(user),
            Row::Role(role) => self.loader(place)?.role(role),
            Row::Token(token) => self.loader(place)?.token(token),
            Row::Event(event) => self.loader(place)?.event(event),
            Row::Receipt(receipt) => self.loader(place)?.receipt(receipt),
        }
        Ok(())
    }

    /// Counts a row that the state does not get.
    pub fn skip(&mut self, place: FileOffset<'_>, key: RowKey) -> Result<(), RecoverError> {
        if self.previous.is_some_and(|previous| previous >= key) {
            return Err(place.damaged("the rows are not sorted by key"));
        }
        self.previous = Some(key);
        self.seen += 1;
        Ok(())
    }

    fn loader(&mut self, place: FileOffset<'_>) -> Result<&mut Loader, RecoverError> {
        self.loader.as_mut().ok_or_else(|| place.damaged("the header row is missing"))
    }

    /// Without any rows, this returns the state before the first checkpoint: the member has not received the data of its cluster yet.
    pub fn finish(self, file: &str) -> Result<Loaded, RecoverError> {
        let place = FileOffset { file, offset: self.head_at };
        if self.seen == 0 {
            let membership = Membership::default();
            let mut state = State::new();
            state.set_index_seed(self.index_seed);
            return Ok(Loaded { state, applied_term: 0, membership, installed: false });
        }
        let (Some(head), Some(membership), Some(loader)) = (self.head, self.membership, self.loader) else {
            return Err(place.damaged("the header row and the list of members are missing"));
        };
        if head.row_count != self.seen {
            let what = format!("there should be {} rows, but {} were found", head.row_count, self.seen);
            return Err(place.damaged(what));
        }
        let state =
            loader.finish().map_err(|error| place.damaged(format!("the rows are inconsistent: {error}")))?;
        if state.members().next().is_none() {
            return Err(place.damaged("the list of members is empty"));
        }
        Ok(Loaded { state, applied_term: head.term, membership, installed: self.installed })
    }
}

/// Decodes one row, with errors for a start.
pub fn read_row(place: FileOffset<'_>, key: &[u8], value: &[u8]) -> Result<Row, RecoverError> {
    row::decode(key, value).map_err(|error| match error {
        RowError::NewerFormat { found } => {
            RecoverError::NewerFormat { file: place.file.to_owned(), found, known: row::FORMAT }
        }
        other => match RowKey::decode(key) {
            Ok(key) => place.damaged(format!("{other} ({key})")),
            Err(_) => place.damaged(other.to_string()),
        },
    })
}

/// A segment file with the first [`wal::HEADER_BYTES`] of its content.
#[derive(Clone, Debug)]
pub struct SegmentFile {
    pub file: String,
    /// The number in the file name.
    pub number: u64,
    pub head: Vec<u8>,
}

/// A segment that must be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Segment {
    pub file: String,
    pub header: Header,
    /// Where its records end, if another segment follows.
    pub end: Option<u64>,
}

/// Selects the segments to read, oldest first: those since the last start of the process. `floor` is the newest segment that the directory
/// is known to have had, or 0 if it never had one.
pub fn plan(origin: Origin, floor: u64, mut files: Vec<SegmentFile>) -> Result<Vec<Segment>, RecoverError> {
    files.sort_by_key(|file| file.number);
    let newest = files.last().map_or(0, |file| file.number);
    if newest < floor {
        let what = match newest {
            0 => "the log continued in it, and there are no segments at all".to_owned(),
            _ => format!("the log continued in it, but the newest segment is {}", segment_file(newest)),
        };
        return Err(RecoverError::Missing { file: segment_file(floor), what });
    }
    let mut planned: Vec<Segment> = Vec::new();
    for SegmentFile { file, number, head } in files.into_iter().rev() {
        let follower = planned.last().map(|segment| &segment.header);
        if follower.is_some_and(|follower| follower.number != number + 1) {
            // If the missing segments are needed, reading the entries will show it.
            break;
        }
        let end = follower.map(|follower| follower.prev_end);
        let header = read_header(&file, &head)?;
        if header.origin != origin {
            return Err(RecoverError::Foreign { file, found: header.origin, expected: origin });
        }
        if header.number != number {
            let what = format!("its header says that it is segment {}; the file was renamed", header.number);
            return Err(FileOffset { file: &file, offset: 0 }.damaged(what));
        }
        let restart = header.restart;
        planned.push(Segment { file, header, end });
        if restart {
            break;
        }
    }
    planned.reverse();
    Ok(planned)
}

/// The name of a segment in errors.
pub fn segment_file(number: u64) -> String {
    format!("log/{number:016}.wal")
}

fn read_header(file: &str, head: &[u8]) -> Result<Header, RecoverError> {
    Header::decode(head).map_err(|error| match error {
        HeaderError::NewerFormat { found } => {
            RecoverError::NewerFormat { file: file.to_owned(), found, known: wal::FORMAT }
        }
        other => FileOffset { file, offset: 0 }.damaged(other.to_string()),
    })
}

/// Reads the segments of [`plan`] in their order.
pub struct LogReader {
    applied: u64,
    applied_term: u64,
    hard_state: Option<HardState>,
    entries: Vec<LogEntry>,
    /// The last index in the log so far. It can be one that the checkpoint contains.
    last: Option<u64>,
    /// The term of the entry at the applied index, if the log still has this entry.
    term_at_applied: Option<u64>,
    tail: Tail,
    last_segment: u64,
    /// The checkpoint came from a snapshot. If the log does not start after it, the snapshot replaced the log.
    installed: bool,
    bugs: Bugs,
}

/// The content of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Log {
    pub hard_state: HardState,
    pub entries: Vec<LogEntry>,
    pub tail: Tail,
    pub last_segment: u64,
}

impl LogReader {
    /// For the log after a checkpoint at this index and term.
    pub fn new(applied: u64, applied_term: u64) -> LogReader {
        LogReader {
            applied,
            applied_term,
            hard_state: None,
            entries: Vec::new(),
            last: None,
            term_at_applied: None,
            tail: Tail::default(),
            last_segment: 0,
            installed: false,
            bugs: Bugs::default(),
        }
    }

    /// The checkpoint came as a snapshot.
    pub fn set_installed(&mut self) {
        self.installed = true;
    }

    /// For the log after this checkpoint.
    pub fn behind(loaded: &Loaded) -> LogReader {
        LogReader {
            installed: loaded.installed,
            ..LogReader::new(loaded.state.applied(), loaded.applied_term)
        }
    }

    /// Plants a bug.
    #[cfg(feature = "planted-bugs")]
    pub fn set_bugs(&mut self, bugs: Bugs) {
        self.bugs = bugs;
    }

    /// `bytes` is the whole file.
    pub fn segment(&mut self, segment: &Segment, bytes: &[u8]) -> Result<(), RecoverError> {
        let Segment { file, header, end } = segment;
        let place = |offset| FileOffset { file, offset };
        if read_header(file, bytes)? != *header {
            return Err(place(0).damaged("the header changed while it was read"));
        }
        if self.last.is_none() {
            // This log starts after the snapshot, so it is read like any other.
            self.installed &= header.first_index != self.applied + 1;
            if header.first_index > self.applied + 1 {
                return Err(self.gap(segment));
            }
        }
        self.last.get_or_insert(header.first_index.saturating_sub(1));
        // The checkpoint contains all entries before this one, which can be most of the log.
        let data_from = self.applied + 1;
        let scanned = match end {
            Some(end) => wal::scan_closed(header, bytes, *end, data_from),
            None => {
                let scanned = wal::scan_last(header, bytes, data_from);
                let scanned = cut_damage(self.bugs, scanned, header, bytes, data_from);
                scanned.map(|scanned| {
                    self.tail = scanned.tail;
                    scanned.bodies
                })
            }
        };
        let (bodies, damage) = match scanned {
            Ok(bodies) => (bodies, None),
            Err(damage) => (damage.before, Some(place(damage.offset).damaged(damage.what))),
        };
        for body in bodies {
            match body {
                Body::Entry(entry) => self.entry(place(0), entry)?,
                Body::HardState(state) => self.hard_state = Some(state),
                Body::Idle => {}
            }
        }
        if let Some(damage) = damage {
            return Err(damage);
        }
        self.last_segment = header.number;
        Ok(())
    }

    /// The error for missing entries between the checkpoint and the log.
    fn gap(&self, segment: &Segment) -> RecoverError {
        let Segment { file, header, .. } = segment;
        let behind = format!("{file} begins with entry {}", header.first_index);
        if !header.restart {
            let segment = segment_file(header.number - 1);
            let file = match self.applied {
                // Without a checkpoint, the log has to start with its first entry.
                0 => format!("{CHECKPOINT_FILE} or {segment}"),
                _ => segment,
            };
            return RecoverError::Missing {
                file,
                what: format!("{behind}, but the checkpoint ends at {}", self.applied),
            };
        }
        // A log only starts after a durable checkpoint, so the checkpoint has changed since.
        let file = CHECKPOINT_FILE.to_owned();
        match self.applied {
            0 => RecoverError::Missing {
                file,
                what: format!("{behind}, and those before it were in the checkpoint"),
            },
            applied => {
                let what = format!("{behind}, but the checkpoint ends at {applied}, so it is too old");
                RecoverError::Damaged { file, offset: 0, what }
            }
        }
    }

    fn entry(&mut self, place: FileOffset<'_>, entry: LogEntry) -> Result<(), RecoverError> {
        let last = self.last.unwrap_or(0);
        if entry.index > last + 1 && entry.index > self.applied + 1 {
            let what = format!("entry {} follows entry {last}", entry.index);
            return Err(place.damaged(what));
        }
        while self.entries.last().is_some_and(|kept| kept.index >= entry.index) {
            self.entries.pop();
        }
        if self.entries.last().is_some_and(|kept| kept.term > entry.term) {
            return Err(
                place.damaged(format!("entry {} has an older term than the entry before it", entry.index))
            );
        }
        self.last = Some(entry.index);
        if self.installed {
            return Ok(());
        }
        if entry.index == self.applied {
            self.term_at_applied = Some(entry.term);
        }
        if entry.index > self.applied {
            self.entries.push(entry);
        }
        Ok(())
    }

    /// The entries that could be read after the checkpoint, even after an error. Only for exports. A member must not continue with them.
    pub fn readable(self) -> Vec<LogEntry> {
        self.entries
    }

    /// `file` is the file of the last segment.
    pub fn finish(self, file: &str) -> Result<Log, RecoverError> {
        let place = FileOffset { file, offset: 0 };
        if let Some(term) = self.term_at_applied.filter(|term| *term != self.applied_term) {
            let what = format!(
                "entry {} has term {term}, but in the checkpoint it has term {}",
                self.applied, self.applied_term
            );
            return Err(place.damaged(what));
        }
        let mut state = match self.hard_state {
            Some(state) => state,
            None if self.last_segment == 0 => HardState::default(),
            None => return Err(place.damaged("the hard state at the start of the segment is missing")),
        };
        let last = self.entries.last().map_or(self.applied, |entry| entry.index);
        if state.commit > last && !self.installed {
            let what = format!("entries up to {} were committed, but the log ends at {last}", state.commit);
            return Err(place.damaged(what));
        }
        if let Some(vote) = self.tail.vote
            && (vote.term > state.term || (vote.term == state.term && state.vote == 0))
        {
            state.term = vote.term;
            state.vote = vote.vote;
        }
        // A torn write can keep the first entry of a new term but lose the hard state of that term. Then this member has not voted in that
        // term.
        let term = self.entries.last().map_or(self.applied_term, |entry| entry.term);
        if state.term < term {
            state.term = term;
            state.vote = 0;
        }
        state.commit = if self.installed { self.applied } else { state.commit.max(self.applied) };
        Ok(Log { hard_state: state, entries: self.entries, tail: self.tail, last_segment: self.last_segment })
    }
}

impl Loaded {
    /// Combines the checkpoint and the log.
    pub fn with(self, log: Log) -> Recovered {
        let Loaded { state, applied_term, membership, .. } = self;
        let Log { hard_state, entries, tail, last_segment } = log;
        Recovered { state, applied_term, membership, hard_state, entries, tail, last_segment }
    }
}

#[cfg(test)]
mod tests;

//! A simulated member: the real replica, with a log and a checkpoint on a simulated disk, and a clock.
//!
//! It replaces the server's main loop, log thread and checkpoint thread. It decides nothing, but its operations take time.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use tenure_replica::disk::merge::MergedCheckpoint;
use tenure_replica::disk::wal::{Settings, WalOp, Writer};
use tenure_replica::effect::{Append, Effect, HardState};
use tenure_replica::input::Input;
use tenure_replica::{Config, Replica};
use tenure_state::bugs::{Bug, Bugs};
use tenure_state::ids::{MemberId, Nanos, RevisionAt};
use tenure_state::record::Record;

use crate::clock::{Clock, MS};
use crate::disk::{Disk, Rows};
use crate::rng::Rng;
use crate::store;

/// The longest sync. Longer ones are a stall, which is a separate fault. Two writes of this duration are still within the cap of the lease
/// clock.
const SYNC_MAX: u64 = 40 * MS;

/// The settings of a run.
#[derive(Clone, Debug)]
pub struct Shape {
    pub config: Config,
    pub segment_bytes: u64,
    pub spare_count: usize,
    /// The effort that an entry may take in one turn. 0: the default.
    pub slice_max: usize,
    /// The typical duration of a sync.
    pub sync_ns: u64,
    pub checkpoint_interval: u64,
    /// If so many rows have changed, the checkpoint is written before the interval is over.
    pub checkpoint_rows: usize,
    /// Whether values leave memory.
    pub evicts: bool,
    pub bug: Option<Bug>,
}

impl Shape {
    pub fn bugs(&self) -> Bugs {
        Bugs::plant(self.bug)
    }
}

pub struct Member {
    pub id: MemberId,
    pub shape: Shape,
    pub clock: Clock,
    pub disk: Disk,
    pub process: Option<Process>,
    /// Increased at each start and crash. Events of an earlier life are ignored.
    pub life: u64,
    pub down_since: u64,
    /// The process is paused until then.
    pub paused_until: u64,
    /// After that pause, requests that wait in sockets reach the main loop within this time. The loop itself is already running.
    pub socket_lag: u64,
    /// The end of its last pause that was not due to a CPU limit.
    pub stopped_until: u64,
    /// Until when it has a CPU limit.
    pub limited_until: u64,
    /// No disk operation finishes before then.
    pub stalled_until: u64,
    /// Disk operations take so many times as long.
    pub slowness: u64,
    pub rng: Rng,
    /// (applied index, digest of the state) for each checkpoint.
    pub digests: Vec<(u64, u64)>,
    /// The machine has no power. Connections to it time out instead of being refused.
    pub off: bool,
    /// The process has exited and will not start again.
    pub gone: bool,
    /// The member lost its disk.
    pub lost: bool,
    /// The rows in a new data directory. Empty if the member joins an existing cluster.
    pub first: Rows,
    /// When the machine was created.
    pub since: u64,
    /// The members that it knows at first, because it joins them.
    pub joins: Vec<u64>,
    /// The rows of a received snapshot that is not installed yet.
    pub staged: Option<Rows>,
    /// When it last became the active leader.
    pub leads_since: u64,
    /// Since when it is down, paused or disconnected from the leader.
    pub unwell_since: Option<u64>,
}

pub struct Process {
    pub replica: Replica,
    pub inbox: VecDeque<Input>,
    /// When the next turn is scheduled.
    pub turn_at: Option<u64>,
    pub busy_until: u64,
    pub log: LogThread,
    pub checkpoint: CheckpointThread,
    /// Whether the process can serve linearizable reads, so a take-over is applied.
    pub active: bool,
    /// The last report about a full disk to this process.
    pub told_full: Option<bool>,
    pub turn_count: u64,
    /// A snapshot is replacing checkpoint and log. The effects of later turns wait until this is done.
    pub installing: Option<(u64, HardState)>,
    pub install_scheduled: bool,
    pub held: Vec<Effect>,
    /// Deleted records that were still in use.
    pub kept_values: BTreeMap<RevisionAt, Arc<Record>>,
    pub leads: bool,
    /// The member has proposed its name and client URLs, and waits for the response.
    pub publishing: bool,
    /// When the first stated delay of the waiting renewals ends, on the clock of the member.
    pub renewals_due: Option<Nanos>,
}

pub struct LogThread {
    writer: Writer,
    waiting: Vec<Append>,
    /// When the oldest of `waiting` arrived.
    waiting_since: u64,
    cut: Option<u64>,
    pub ops: VecDeque<WalOp>,
    /// The last batch that is durable after `ops`.
    batch: Option<u64>,
    /// An operation is running.
    pub busy: bool,
    /// When the oldest entry of the current write arrived.
    pub writing_since: u64,
    skip_sync: bool,
}

/// The next step of the log thread.
pub enum LogStep {
    /// The first operation takes this long.
    Wait(u64),
    /// The disk is full. Retry later.
    Full,
    /// There is nothing to do.
    Idle,
}

#[derive(Default)]
pub struct CheckpointThread {
    pub merged: MergedCheckpoint,
    /// The changes that are being written.
    pub committing: Option<MergedCheckpoint>,
    pub due: Option<u64>,
    pub flush: bool,
    /// Members that need a snapshot, each with the minimum applied index.
    pub wanted: Vec<(u64, u64)>,
}

impl CheckpointThread {
    /// Drops all pending changes, because a snapshot replaces the checkpoint.
    pub fn discard(&mut self) {
        self.merged = MergedCheckpoint::default();
        self.due = None;
        self.flush = false;
    }
}

impl Process {
    pub fn new(replica: Replica, writer: Writer, skip_sync: bool) -> Process {
        Process {
            replica,
            inbox: VecDeque::new(),
            turn_at: None,
            busy_until: 0,
            log: LogThread::new(writer, skip_sync),
            checkpoint: CheckpointThread::default(),
            active: false,
            told_full: None,
            turn_count: 0,
            installing: None,
            install_scheduled: false,
            held: Vec::new(),
            kept_values: BTreeMap::new(),
            leads: false,
            publishing: false,
            renewals_due: None,
        }
    }
}

impl LogThread {
    fn new(writer: Writer, skip_sync: bool) -> LogThread {
        LogThread {
            writer,
            waiting: Vec::new(),
            waiting_since: 0,
            cut: None,
            ops: VecDeque::new(),
            batch: None,
            busy: false,
            writing_since: 0,
            skip_sync,
        }
    }

    pub fn append(&mut self, h: u64, append: Append) {
        if self.waiting.is_empty() {
            self.waiting_since = h;
        }
        self.waiting.push(append);
    }

    pub fn cut(&mut self, through: u64) {
        self.cut = self.cut.max(Some(through));
    }

    /// How long the oldest entry has waited to become durable, including the wait for the previous write.
    pub fn delay(&self, h: u64) -> u64 {
        if self.ops.is_empty() { 0 } else { h - self.writing_since }
    }

    /// Combines all waiting entries into one write.
    pub fn next(&mut self, rng: &mut Rng, sync_ns: u64) -> LogStep {
        if self.ops.is_empty() {
            if self.waiting.is_empty() {
                return LogStep::Idle;
            }
            self.ops.extend(self.writer.append(&self.waiting));
            if self.skip_sync {
                self.ops.retain(|op| !matches!(op, WalOp::Sync { .. }));
            }
            self.batch = self.waiting.last().map(|append| append.batch);
            self.waiting.clear();
            self.writing_since = self.waiting_since;
        }
        self.busy = true;
        LogStep::Wait(match self.ops.front() {
            None => 1,
            Some(WalOp::Write { bytes, .. }) => 5_000 + bytes.len() as u64,
            Some(WalOp::Sync { .. }) => rng.latency(sync_ns).min(SYNC_MAX),
            Some(WalOp::NewSegment { .. }) => (2 * rng.latency(sync_ns)).min(SYNC_MAX),
        })
    }

    /// Finishes the first operation. Returns the message for the replica when the whole write is durable.
    pub fn done(&mut self, disk: &mut Disk) -> Result<Option<Input>, LogStep> {
        if let Some(op) = self.ops.front() {
            if !disk.execute(op) {
                return Err(LogStep::Full);
            }
            self.ops.pop_front();
        }
        self.busy = false;
        if !self.ops.is_empty() {
            return Ok(None);
        }
        let told = self.batch.take().map(|batch| Input::Appended { batch });
        if let Some(through) = self.cut.take() {
            disk.recycle(self.writer.cut(through));
        }
        Ok(told)
    }

    /// Called when there was nothing to write for a moment.
    pub fn idle(&mut self, disk: &mut Disk) {
        if !self.busy
            && self.waiting.is_empty()
            && let Some(op) = self.writer.idle()
        {
            disk.execute(&op);
        }
    }

    pub fn is_quiet(&self) -> bool {
        !self.busy && self.waiting.is_empty()
    }

    pub fn segment(&self) -> u64 {
        self.writer.segment()
    }

    /// Continues the log in a new segment after a snapshot.
    pub fn begin_anew(&mut self, writer: Writer) {
        self.writer = writer;
        self.cut = None;
    }

    /// Removes old segments at once if nothing is being written.
    pub fn cut_now(&mut self, disk: &mut Disk) {
        if self.is_quiet()
            && let Some(through) = self.cut.take()
        {
            disk.recycle(self.writer.cut(through));
        }
    }
}

impl Member {
    pub fn new(id: MemberId, shape: Shape, clock: Clock, disk: Disk, rng: Rng) -> Member {
        Member {
            id,
            shape,
            clock,
            disk,
            process: None,
            life: 0,
            down_since: 0,
            paused_until: 0,
            socket_lag: MS,
            stopped_until: 0,
            limited_until: 0,
            stalled_until: 0,
            slowness: 1,
            rng,
            digests: Vec::new(),
            off: false,
            gone: false,
            lost: false,
            first: Rows::new(),
            since: 0,
            joins: Vec::new(),
            staged: None,
            leads_since: 0,
            unwell_since: Some(0),
        }
    }

    /// The settings for a start. The salt is different each time.
    pub fn settings(&mut self) -> Settings {
        Settings {
            origin: self.disk.origin,
            segment_bytes: self.shape.segment_bytes,
            salt: self.rng.next() as u32,
        }
    }

    pub fn sync_ns(&self) -> u64 {
        (self.shape.sync_ns * self.slowness).min(SYNC_MAX)
    }

    /// If the last pause was a moment ago, the sockets have little to read, and the server waits less for them.
    pub fn pause(&mut self, h: u64, until: u64) {
        self.socket_lag = if h < self.paused_until + 100 * MS { 2 * MS } else { 20 * MS };
        self.paused_until = until;
    }

    /// Ends the process, like `kill -9` or a power loss.
    pub fn crash(&mut self, h: u64, power_loss: bool) {
        self.life += 1;
        self.down_since = h;
        self.off = power_loss;
        self.staged = None;
        let Some(process) = self.process.take() else { return };
        if process.log.busy
            && let Some(op) = process.log.ops.front()
        {
            self.disk.interrupt(op, &mut self.rng);
        }
        // The commit is atomic. It may have finished even if the process did not notice.
        if let Some(merged) = &process.checkpoint.committing
            && self.rng.chance(500)
        {
            store::commit(merged, self.disk.origin, &mut self.disk.rows);
        }
        if power_loss {
            self.disk.lose_power(&mut self.rng);
        }
        self.paused_until = self.paused_until.min(h);
        self.stopped_until = self.stopped_until.min(h);
    }
}

#[cfg(test)]
mod tests {
    use tenure_replica::disk::wal::{Origin, Restart};
    use tenure_replica::entry::LogEntry;

    use super::*;

    #[test]
    fn the_delay_of_an_entry_includes_the_previous_write() {
        let origin = Origin { cluster: 1, member: 1 };
        let settings = Settings { origin, segment_bytes: 8 << 10, salt: 1 };
        let restart = Restart::new(settings, 1, 0, HardState::default(), &[]);
        let mut disk = Disk::new(origin, settings.segment_bytes, 0);
        disk.begin(&restart).expect("the disk is not full");
        let mut log = LogThread::new(restart.writer, false);
        let mut rng = Rng::new(1);
        let entry = |batch| Append { batch, entries: vec![LogEntry::default()], hard_state: None };

        log.append(10, entry(1));
        log.next(&mut rng, MS);
        log.append(20, entry(2));
        assert_eq!(log.delay(100), 90);
        while let Ok(None) = log.done(&mut disk) {
            log.next(&mut rng, MS);
        }
        log.next(&mut rng, MS);
        assert_eq!(log.delay(100), 80);
    }
}

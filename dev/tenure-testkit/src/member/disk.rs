//! The disk of a member, and the tasks that write to it. The files are those of the simulator, with the real formats and recovery. Data
//! reaches them when its fsync ends, so a killed member loses all that it has not fsynced.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use tenure_replica::disk::merge::MergedCheckpoint;
use tenure_replica::disk::wal::{Origin, Restart, Settings, Writer};
use tenure_replica::effect::{Append, Checkpoint, HardState};
use tenure_replica::{Input, Start};
use tenure_server::Config;
use tenure_server::simulation::SimulatedServer;
use tenure_sim::disk::{Disk as Files, Rows};
use tenure_sim::store;
use tenure_state::bugs::Bugs;
use tokio::sync::{Notify, watch};
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep, timeout};

use crate::network::links::FromPeer;

/// The duration of an fsync on a working disk.
pub(crate) const FSYNC_TIME: Duration = Duration::from_micros(500);
const SEGMENT_BYTES: u64 = 256 << 10;

pub(crate) struct Disk {
    files: RefCell<Files>,
    /// A change also applies to fsyncs that have begun.
    pub(crate) fsync_time: watch::Sender<Duration>,
}

impl Disk {
    pub(crate) fn new(config: &Config) -> Disk {
        Disk { files: RefCell::new(first_files(config)), fsync_time: watch::Sender::new(FSYNC_TIME) }
    }

    pub(crate) fn wipe(&self, config: &Config) {
        self.files.replace(first_files(config));
    }

    async fn fsync(&self) {
        let started = Instant::now();
        let mut fsync_time = self.fsync_time.subscribe();
        loop {
            let left = fsync_time.borrow_and_update().saturating_sub(started.elapsed());
            if timeout(left, fsync_time.changed()).await.is_err() {
                return;
            }
        }
    }

    fn origin(&self) -> Origin {
        self.files.borrow().origin
    }

    fn log_settings(&self) -> Settings {
        Settings { origin: self.origin(), segment_bytes: SEGMENT_BYTES, salt: rand::random() }
    }

    fn begin_log(&self, restart: Restart) -> Writer {
        let mut files = self.files.borrow_mut();
        let old_segments = files.begin(&restart).expect("the disk is never full");
        files.started(restart.segment);
        files.recycle(old_segments);
        restart.writer
    }
}

/// The files of a member of a new cluster.
fn first_files(config: &Config) -> Files {
    let fresh = config.new_cluster();
    let mut checkpoint = MergedCheckpoint::default();
    checkpoint.add(Checkpoint::first(fresh.members));
    let mut files = Files::new(fresh.origin, SEGMENT_BYTES, 0);
    store::commit(&checkpoint, fresh.origin, &mut files.rows);
    files
}

/// The disk as one process of the member uses it.
pub(super) struct Storage {
    disk: Rc<Disk>,
    writer: RefCell<Writer>,
    /// They stay here until they are durable.
    appends: RefCell<Vec<Append>>,
    has_appends: Notify,
    changed_rows: RefCell<MergedCheckpoint>,
    needs_flush: Notify,
    flushed: Notify,
    received_snapshots: RefCell<VecDeque<Rows>>,
}

impl Storage {
    pub(super) async fn open(disk: Rc<Disk>) -> (Rc<Storage>, Start) {
        disk.fsync().await;
        let recovered = disk.files.borrow().recover(Bugs::default()).expect("the disk has no damage");
        let storage = Storage {
            writer: RefCell::new(disk.begin_log(recovered.restart(disk.log_settings()))),
            disk,
            appends: RefCell::default(),
            has_appends: Notify::new(),
            changed_rows: RefCell::default(),
            needs_flush: Notify::new(),
            flushed: Notify::new(),
            received_snapshots: RefCell::default(),
        };
        (Rc::new(storage), recovered.into_start())
    }

    pub(super) fn start_writing(
        self: &Rc<Self>,
        server: &Rc<SimulatedServer>,
        checkpoint_interval: Duration,
    ) {
        spawn_local(Rc::clone(self).write_log(Rc::clone(server)));
        spawn_local(Rc::clone(self).write_checkpoints(Rc::clone(server), checkpoint_interval));
    }

    async fn write_log(self: Rc<Self>, server: Rc<SimulatedServer>) {
        loop {
            self.has_appends.notified().await;
            let count = self.appends.borrow().len();
            let Some(batch) = self.appends.borrow().last().map(|append| append.batch) else { continue };
            self.disk.fsync().await;
            let appends: Vec<_> = self.appends.borrow_mut().drain(..count).collect();
            for operation in self.writer.borrow_mut().append(&appends) {
                assert!(self.disk.files.borrow_mut().execute(&operation), "the disk is never full");
            }
            server.tell(Input::Appended { batch });
        }
    }

    async fn write_checkpoints(self: Rc<Self>, server: Rc<SimulatedServer>, interval: Duration) {
        loop {
            let _ = timeout(interval, self.needs_flush.notified()).await;
            self.disk.fsync().await;
            let changed_rows = self.changed_rows.take();
            if !changed_rows.is_empty() {
                store::commit(&changed_rows, self.disk.origin(), &mut self.disk.files.borrow_mut().rows);
                server.tell(Input::Checkpointed { applied: changed_rows.applied() });
            }
            self.flushed.notify_waiters();
        }
    }

    pub(super) fn append(&self, append: Append) {
        self.appends.borrow_mut().push(append);
        self.has_appends.notify_one();
    }

    pub(super) fn checkpoint(&self, checkpoint: Checkpoint) {
        self.changed_rows.borrow_mut().add(checkpoint);
    }

    pub(super) fn flush(&self) {
        self.needs_flush.notify_one();
    }

    pub(super) fn cut(&self, through: u64) {
        self.disk.files.borrow_mut().recycle(self.writer.borrow_mut().cut(through));
    }

    /// The current state, for another member.
    pub(super) async fn snapshot(self: Rc<Self>) -> FromPeer {
        self.flush();
        self.flushed.notified().await;
        FromPeer::Snapshot { sender: self.disk.origin(), rows: self.disk.files.borrow().rows.clone() }
    }

    pub(super) fn receive_snapshot(&self, sender: Origin, rows: Rows) -> Input {
        let snapshot = store::snapshot(sender, &rows, None);
        self.received_snapshots.borrow_mut().push_back(store::installed(self.disk.origin(), rows));
        Input::Snapshot(Box::new(snapshot))
    }

    pub(super) fn drop_snapshot(&self) {
        self.received_snapshots.borrow_mut().pop_front();
    }

    /// Replaces the checkpoint and the log with the oldest snapshot that was received.
    pub(super) async fn install(&self, applied: u64, hard_state: HardState) {
        self.disk.fsync().await;
        while !self.appends.borrow().is_empty() {
            sleep(FSYNC_TIME).await;
        }
        self.changed_rows.take();
        let rows = self.received_snapshots.borrow_mut().pop_front().expect("a snapshot was received");
        self.disk.files.borrow_mut().rows = rows;
        let segment = self.writer.borrow().segment() + 1;
        let restart = Restart::new(self.disk.log_settings(), segment, applied, hard_state, &[]);
        self.writer.replace(self.disk.begin_log(restart));
    }
}

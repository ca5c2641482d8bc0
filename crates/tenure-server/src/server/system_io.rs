//! Implements the I/O of the main loop for a real server, with the data directory and the connections to other members.

use std::sync::Arc;

use tenure_replica::effect::{Append, Checkpoint, HardState};
use tenure_replica::ids::Fetcher;
use tenure_replica::message::Message;
use tenure_state::ids::MemberId;
use tenure_state::members::Member;
use tenure_state::record::Record;
use tenure_state::{Departed, State};
use tenure_storage::Storage;

use crate::driver::io::Io;
use crate::driver::outgoing::Outgoing;
use crate::peer::{self, Peers};

pub(super) struct SystemIo {
    pub(super) storage: Arc<Storage>,
    pub(super) peers: Peers,
}

impl Io for SystemIo {
    fn append(&mut self, append: Append) {
        self.storage.append(append);
    }

    fn checkpoint(&mut self, checkpoint: Checkpoint) {
        self.storage.checkpoint(checkpoint);
    }

    fn flush_checkpoint(&mut self) {
        self.storage.flush(Box::new(|flushed| {
            if let Err(error) = flushed {
                tracing::warn!(%error, "cannot write the checkpoint; retrying");
            }
        }));
    }

    fn is_checkpoint_behind(&self) -> bool {
        self.storage.is_checkpoint_behind()
    }

    fn is_checkpoint_full(&self) -> bool {
        self.storage.is_checkpoint_full()
    }

    fn cut_log(&mut self, through: u64) {
        self.storage.cut(through);
    }

    fn install_snapshot(&mut self, applied: u64, hard_state: HardState) {
        self.storage.install(applied, hard_state);
    }

    fn drop_snapshot(&mut self) {
        self.storage.drop_snapshot();
    }

    fn fetch_values(&mut self, fetcher: Fetcher, records: Vec<Arc<Record>>) {
        self.storage.fetch_values(fetcher, records);
    }

    fn keep_values(&mut self, departed: Vec<Departed>) {
        self.storage.keep_values(departed);
    }

    fn set_spare_memory(&mut self, bytes: u64) {
        self.storage.incoming().set_spare_memory(bytes);
    }

    fn is_snapshot_hollow(&self) -> bool {
        self.storage.incoming().is_hollow()
    }

    fn complete_snapshot(&mut self, hollow: State) -> State {
        drop(hollow);
        self.storage.incoming().load()
    }

    fn take_back_start(&mut self) {
        self.storage.take_back_start();
    }

    fn set_members(&mut self, members: Vec<Member>) {
        self.peers.members(members);
    }

    fn connected(&mut self, member: MemberId, outgoing: Outgoing) {
        self.peers.connected(member, outgoing);
    }

    fn reject_removed(&mut self, removed: MemberId) {
        self.peers.reject_removed(removed);
    }

    fn send(&mut self, to: MemberId, message: Message) {
        self.peers.send(to, message);
    }

    fn flush_messages(&mut self) {
        self.peers.flush();
    }

    fn send_snapshot(&mut self, to: MemberId) {
        self.peers.send_snapshot(to, peer::source(&self.storage));
    }

    fn stop(self) {
        // Before the storage, which may take long: other members should learn at once that this member has stopped.
        self.peers.stop();
        self.storage.stop();
    }
}

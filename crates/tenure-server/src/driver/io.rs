//! What the main loop needs of the disk and of the connections between members. The test cluster replaces both.

use std::sync::Arc;

use tenure_replica::effect::{Append, Checkpoint, HardState};
use tenure_replica::ids::Fetcher;
use tenure_replica::message::Message;
use tenure_state::ids::MemberId;
use tenure_state::members::Member;
use tenure_state::record::Record;
use tenure_state::{Departed, State};
use tenure_storage::Storage;

use crate::outgoing::Outgoing;
use crate::peer::{self, Peers};

/// [`Storage`] and [`Peers`] describe the methods.
pub(crate) trait Io: Send + 'static {
    fn append(&mut self, append: Append);
    fn checkpoint(&mut self, checkpoint: Checkpoint);
    fn flush_checkpoint(&mut self);
    fn is_checkpoint_behind(&self) -> bool;
    fn is_checkpoint_full(&self) -> bool;
    fn cut_log(&mut self, through: u64);
    fn install_snapshot(&mut self, applied: u64, hard_state: HardState);
    fn drop_snapshot(&mut self);
    fn take_back_start(&mut self);

    fn fetch_values(&mut self, fetcher: Fetcher, records: Vec<Arc<Record>>);
    fn keep_values(&mut self, departed: Vec<Departed>);
    fn set_spare_memory(&mut self, bytes: u64);
    fn is_snapshot_hollow(&self) -> bool;
    fn complete_snapshot(&mut self, hollow: State) -> State;

    fn set_members(&mut self, members: Vec<Member>);
    fn connected(&mut self, member: MemberId, outgoing: Outgoing);
    fn turn_away(&mut self, removed: MemberId);
    fn send(&mut self, to: MemberId, message: Message);
    fn flush_messages(&mut self);
    fn send_snapshot(&mut self, to: MemberId);

    fn stop(self);
}

/// Files and sockets.
pub(crate) struct SystemIo {
    pub(crate) storage: Arc<Storage>,
    pub(crate) peers: Peers,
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

    fn turn_away(&mut self, removed: MemberId) {
        self.peers.turn_away(removed);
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

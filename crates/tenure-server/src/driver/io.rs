//! The interface through which the main loop writes to the disk and sends to other members. `server/system_io.rs` implements it for a
//! real server, and `simulation.rs` for tests.

use std::sync::Arc;

use tenure_replica::effect::{Append, Checkpoint, HardState};
use tenure_replica::ids::Fetcher;
use tenure_replica::message::Message;
use tenure_state::ids::MemberId;
use tenure_state::members::Member;
use tenure_state::record::Record;
use tenure_state::{Departed, State};

use super::outgoing::Outgoing;

/// A real server forwards these methods to [`tenure_storage::Storage`] and [`crate::peer::Peers`], which document them.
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
    fn reject_removed(&mut self, removed: MemberId);
    fn send(&mut self, to: MemberId, message: Message);
    fn flush_messages(&mut self);
    fn send_snapshot(&mut self, to: MemberId);

    fn stop(self);
}

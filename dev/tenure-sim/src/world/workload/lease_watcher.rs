//! Clients that watch the lease table. After a broken connection, they continue from their position, also on another member.

use std::sync::Arc;

use tenure_replica::effect::Answer;
use tenure_replica::input::{Consistency, LeaseCursor, Read};

use super::{Cx, RETRY};
use crate::history::Ask;

#[derive(Default)]
pub struct LeaseWatcher {
    cursor: LeaseCursor,
    waiting: Option<usize>,
    /// The member has everything that this client knows of.
    is_caught_up: bool,
    /// The connection on which the client learned that.
    connection: u64,
}

impl LeaseWatcher {
    pub fn wake(&mut self, cx: &mut Cx<'_>) {
        // The server catches up and starts the watch in one call, so both happen on the same member.
        let has_moved = self.connection != cx.world.clients[cx.client].connection;
        let ask = if self.is_caught_up && !(has_moved && self.cursor.change.is_none()) {
            let read = Read::LeaseChanges { cursor: self.cursor, ids: Arc::default(), key_prefix: None };
            Ask::Read(read, Consistency::Serializable)
        } else {
            Ask::Read(Read::Barrier, Consistency::Linearizable)
        };
        // Changes can be rare, so the client waits until the connection breaks.
        let timeout = cx.world.end_at;
        self.waiting = cx.world.ask(cx.client, ask, 0, timeout);
        if self.waiting.is_none() {
            cx.sleep(RETRY);
        }
    }

    pub fn answered(&mut self, cx: &mut Cx<'_>, op: usize) {
        if self.waiting.take_if(|waiting| *waiting == op).is_none() {
            return;
        }
        match cx.op(op).ok() {
            Some((_, Answer::LeaseChanges(changes))) => self.cursor = changes.cursor,
            Some((_, Answer::Barrier)) => (self.is_caught_up, self.connection) = (true, cx.op(op).connection),
            _ => {
                self.is_caught_up = false;
                // Other members number changes differently.
                self.cursor.change = None;
            }
        }
        let pause = cx.world.rng.wait(RETRY);
        cx.sleep(pause);
    }
}

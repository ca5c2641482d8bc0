//! A shared cell through which a registration reports its [`Status`], such as registered or retrying, to the agent. Changed cells join
//! one queue. A channel and a task for each instance would take six times the memory.

use std::{
    mem,
    sync::{Arc, Mutex, MutexGuard},
};

use tokio::sync::{Notify, mpsc};

use super::status::Status;

/// The cells that the agent must look at. Each is in the queue at most once.
pub type StatusQueue = mpsc::UnboundedSender<Arc<StatusCell>>;

pub struct StatusCell {
    /// The agent's name for the instance.
    pub key: Box<str>,
    state: Mutex<State>,
    changed: Notify,
    queue: StatusQueue,
}

#[derive(Default)]
struct State {
    status: Status,
    is_queued: bool,
}

impl StatusCell {
    pub fn new(key: &str, queue: StatusQueue) -> Arc<StatusCell> {
        Arc::new(StatusCell { key: key.into(), state: Mutex::default(), changed: Notify::new(), queue })
    }

    pub fn status(&self) -> Status {
        self.state().status.clone()
    }

    /// Like [`StatusCell::status`], for the reader of the queue. The next change queues the cell again.
    pub fn take(&self) -> Status {
        let mut state = self.state();
        state.is_queued = false;
        state.status.clone()
    }

    /// Waits for the end of the first attempt to register.
    pub async fn until_started(&self) {
        let changed = self.changed.notified();
        if self.status() == Status::default() {
            changed.await;
        }
    }

    pub(super) fn set(self: &Arc<Self>, status: Status) {
        self.state().status = status;
        self.changed.notify_waiters();
        self.enqueue();
    }

    pub fn enqueue(self: &Arc<Self>) {
        if !mem::replace(&mut self.state().is_queued, true) {
            // An error means that the agent has stopped.
            let _ = self.queue.send(Arc::clone(self));
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics while it is locked")
    }
}

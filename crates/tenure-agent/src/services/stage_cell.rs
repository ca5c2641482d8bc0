//! A shared cell through which a registration reports its [`Stage`], such as registered or retrying, to the agent. Changed cells join
//! one queue. A channel and a task for each instance would take six times the memory.

use std::{
    mem,
    sync::{Arc, Mutex, MutexGuard},
};

use tokio::sync::{Notify, mpsc};

use super::status::Stage;

/// The cells that the agent must look at. Each is in the queue at most once.
pub type StageQueue = mpsc::UnboundedSender<Arc<StageCell>>;

pub struct StageCell {
    /// The agent's name for the instance.
    pub key: Box<str>,
    state: Mutex<State>,
    changed: Notify,
    queue: StageQueue,
}

#[derive(Default)]
struct State {
    stage: Stage,
    is_queued: bool,
}

impl StageCell {
    pub fn new(key: &str, queue: StageQueue) -> Arc<StageCell> {
        Arc::new(StageCell { key: key.into(), state: Mutex::default(), changed: Notify::new(), queue })
    }

    pub fn stage(&self) -> Stage {
        self.state().stage.clone()
    }

    /// Like [`StageCell::stage`], for the reader of the queue. The next change queues the cell again.
    pub fn take(&self) -> Stage {
        let mut state = self.state();
        state.is_queued = false;
        state.stage.clone()
    }

    /// Waits for the end of the first attempt to register.
    pub async fn until_started(&self) {
        let changed = self.changed.notified();
        if self.stage() == Stage::Starting {
            changed.await;
        }
    }

    pub(super) fn set(self: &Arc<Self>, stage: Stage) {
        self.state().stage = stage;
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

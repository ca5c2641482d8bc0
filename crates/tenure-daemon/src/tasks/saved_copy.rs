//! The *saved copy*: the services, nodes and configuration sets that the agent serves, in its state directory. An agent that starts
//! without its cluster answers from it. clients/spec/formats.md describes the files.
//!
//! The agent can run without the copy, so errors are only logged.

mod budget;
mod clock;
mod folder;
mod manifest;
mod records;
mod restore;
mod writer;

use std::{sync::Arc, time::Duration};

use tokio::{sync::Mutex, time::sleep};

use self::{
    clock::Clock,
    folder::Folder,
    manifest::{Manifest, Source},
    writer::Writer,
};
use crate::context::Context;

/// How often the agent looks for changes to save.
const PAUSE: Duration = Duration::from_millis(500);

pub(crate) struct SavedCopy {
    agent: Arc<Context>,
    folder: Folder,
    clock: Clock,
    source: Source,
    /// What the agent has found at its start.
    found: Option<Manifest>,
    /// `None` until the agent has all that the copy has. Writing earlier would delete the rest.
    writer: Mutex<Option<Writer>>,
}

impl SavedCopy {
    /// It must be called before the agent accepts requests, or reads the cluster.
    pub(crate) async fn open(agent: Arc<Context>) -> SavedCopy {
        let folder = Folder::new(&agent.settings.state_dir);
        let source = Source::of(&agent.client, &agent.settings);
        let found = Manifest::read(&folder, &source).await;
        let clock = Clock::resume(found.as_ref().map(|found| found.written));
        if let Some(found) = &found {
            restore::offer_sets(&agent, &folder, clock, found).await;
            restore::unconfirmed(&agent, &folder, clock, found).await;
        }
        SavedCopy { agent, folder, clock, source, found, writer: Mutex::default() }
    }

    pub(crate) async fn run(self: Arc<Self>, was_cut_off: bool) {
        let SavedCopy { agent, folder, clock, source, found, .. } = &*self;
        let writer = Writer::new(Arc::clone(agent), folder.clone(), *clock, source.clone(), found.clone());
        restore::run(agent, folder, *clock, found.as_ref(), was_cut_off).await;
        if !agent.settings.saves_copy {
            return;
        }
        *self.writer.lock().await = Some(writer);
        loop {
            sleep(PAUSE).await;
            self.writer.lock().await.as_mut().expect("it was just set").save().await;
        }
    }

    /// Saves the last changes, after [`SavedCopy::run`] was cancelled.
    pub(crate) async fn close(&self) {
        if let Some(writer) = self.writer.lock().await.take() {
            writer.finish().await;
        }
    }
}

//! Runs the programs of the demo, and restarts them as a service manager does.
//!
//! Each program has its own thread, runtime and client. A crash drops the runtime. As with a killed process, its sockets close, and it
//! revokes nothing.

use std::{
    io,
    thread::{self, JoinHandle},
    time::Duration,
};

use anyhow::Result;
use tenure_client::{Client, Options};
use tokio::{runtime, sync::watch, time::sleep};
use tracing::subscriber::{NoSubscriber, with_default};

pub const RESTART_PAUSE: Duration = Duration::from_secs(2);

/// Dropped sessions and registrations revoke their leases in the background. They get this time.
const CLEANUP: Duration = Duration::from_millis(200);

/// One run of a program, from its start to its crash or failure.
pub struct ProgramRun {
    pub client: Client,
    /// The first run has its incidents early, so that a new user sees them.
    pub is_first: bool,
}

/// A program returns this to crash.
pub struct Crash {
    pub downtime: Duration,
}

pub struct Programs {
    endpoints: Vec<String>,
    /// Dropping it stops the programs.
    running: watch::Sender<()>,
    threads: Vec<JoinHandle<()>>,
}

impl Programs {
    pub fn new(endpoints: &[String]) -> Programs {
        Programs { endpoints: endpoints.to_vec(), running: watch::Sender::new(()), threads: Vec::new() }
    }

    pub fn start(
        &mut self,
        name: &'static str,
        program: impl AsyncFn(ProgramRun) -> Result<Crash> + Send + 'static,
    ) -> io::Result<()> {
        // Spreads the programs over the members.
        self.endpoints.rotate_left(1);
        let endpoints = self.endpoints.clone();
        let running = self.running.subscribe();
        let thread = thread::Builder::new().name("demo".to_owned()).spawn(move || {
            if let Err(error) = keep_running(name, &endpoints, running, program) {
                tracing::warn!("cannot run {name} of the demo: {error}");
            }
        })?;
        self.threads.push(thread);
        Ok(())
    }

    pub fn stop(self) {
        drop(self.running);
        for thread in self.threads {
            // A panic has been printed already.
            let _ = thread.join();
        }
    }
}

fn keep_running(
    name: &str,
    endpoints: &[String],
    mut running: watch::Receiver<()>,
    program: impl AsyncFn(ProgramRun) -> Result<Crash>,
) -> io::Result<()> {
    let mut downtime = None;
    loop {
        let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
        let program_run = async {
            sleep(downtime.unwrap_or_default()).await;
            program(ProgramRun {
                client: Client::new(endpoints, Options::default())?,
                is_first: downtime.is_none(),
            })
            .await
        };
        let program_run = async {
            let end = tokio::select! {
                end = program_run => Some(end),
                _ = running.changed() => None,
            };
            if !matches!(end, Some(Ok(Crash { .. }))) {
                sleep(CLEANUP).await;
            }
            end
        };
        // The libraries would warn about the incidents that the demo causes on purpose.
        downtime = match with_default(NoSubscriber::new(), || runtime.block_on(program_run)) {
            None => return Ok(()),
            Some(Ok(crash)) => Some(crash.downtime),
            Some(Err(error)) => {
                tracing::info!("{name} of the demo restarts: {error:#}");
                Some(RESTART_PAUSE)
            }
        };
    }
}

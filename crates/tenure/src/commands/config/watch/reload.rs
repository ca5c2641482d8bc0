//! Runs the user's reload command after `config watch` has seen a change. It retries the command until it succeeds. If `config watch`
//! exits before that, the next process that watches the same file continues the retries.

use std::{
    ffi::OsString,
    fs::{self, File},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Error, Result};
use tokio::time::Instant;

use super::file::ConfigFile;
use crate::{
    child::{Child, Leftovers, Signals, die_of},
    print,
};

/// The pause after a failure starts with the minimum and doubles up to the maximum.
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(1);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(10);

pub struct Reload {
    command: Vec<OsString>,
    signals: Signals,
    /// `None` if the application is up to date.
    due_at: Option<Instant>,
    retry_pause: Duration,
    /// An empty file that exists while a reload is due. It is not needed without `--file`, because then each start runs the command.
    marker: Option<PathBuf>,
}

impl Reload {
    pub fn new(command: Vec<OsString>, file: Option<&ConfigFile>) -> Result<Reload> {
        let due_at = file.is_some_and(|file| may_be_pending(file.path())).then(Instant::now);
        let marker = file.map(|file| marker_of(file.path()));
        Ok(Reload { command, signals: Signals::catch()?, due_at, retry_pause: RETRY_PAUSE_MIN, marker })
    }

    pub fn request(&mut self) {
        self.due_at = Some(Instant::now());
        self.retry_pause = RETRY_PAUSE_MIN;
        if let Some(marker) = &self.marker {
            // It may exist. If it cannot be created, the next process notices that too.
            let _ = File::create_new(marker);
        }
    }

    /// Calls `succeeded` if the command has run and succeeded, while the marker still exists. Fails only if a signal ends this process.
    pub async fn run_if_due(&mut self, succeeded: impl FnOnce()) -> Result<()> {
        if self.due_at.is_none_or(|due_at| Instant::now() < due_at) {
            return Ok(());
        }
        match self.run().await? {
            None => {
                self.due_at = None;
                succeeded();
                if let Some(marker) = &self.marker {
                    // If it stays, the next process reloads once too often.
                    let _ = fs::remove_file(marker);
                }
            }
            Some(why) => {
                let program = self.command[0].display();
                let pause = self.retry_pause;
                print::warn(&format!("{program} failed: {why}; retrying in {pause:?}"));
                self.due_at = Some(Instant::now() + pause);
                self.retry_pause = (pause * 2).min(RETRY_PAUSE_MAX);
            }
        }
        Ok(())
    }

    /// Waits for a signal that ends this process.
    pub async fn stopped(&mut self) -> Error {
        die_of(self.signals.next().await)
    }

    /// Returns why the command failed, if it did.
    async fn run(&mut self) -> Result<Option<String>> {
        let mut child = match Child::options(&self.command, Leftovers::Keep).start().await {
            Ok(child) => child,
            Err(error) => return Ok(Some(format!("{error:#}"))),
        };
        match child.wait_or_stop(&mut self.signals).await {
            (_, Some(signal)) => Err(die_of(signal)),
            (status, None) => Ok((!status.success()).then(|| status.to_string())),
        }
    }
}

/// The path of the marker for a file. It is hidden, so that patterns such as `conf.d/*` do not include it.
fn marker_of(file: &Path) -> PathBuf {
    let name = [".".as_ref(), file.file_name().unwrap_or_default(), ".reload".as_ref()];
    file.with_file_name(OsString::from_iter(name))
}

/// Whether the last process has left a marker, or could not have left one. A file that is mounted into a container outlives its directory.
fn may_be_pending(file: &Path) -> bool {
    let marker = marker_of(file);
    File::create_new(&marker).and_then(|_| fs::remove_file(&marker)).is_err()
        || crate::os::is_mount_point(file)
}

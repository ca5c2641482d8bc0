//! Checks that run a command.

use std::{ffi::OsString, process::Stdio, time::Duration};

use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    process::Command,
    time,
};

use super::{Level, Outcome, READ_BYTES_MAX};

/// How long to wait for the rest of the output after the command has ended.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(100);

pub(super) async fn run(
    supervisor: &[OsString],
    command: &str,
    has_consul_rules: bool,
) -> Result<Outcome, String> {
    let mut line = supervisor.to_vec();
    line.extend(["sh", "-c", command].map(OsString::from));
    let is_supervised = !supervisor.is_empty();
    let mut child = Command::new(&line[0])
        .args(&line[1..])
        .stdin(if is_supervised { Stdio::piped() } else { Stdio::null() })
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        // Its processes can be killed together, and signals of the terminal do not reach them.
        .process_group(0)
        .spawn()
        .map_err(|error| format!("cannot run sh: {error}"))?;
    // A supervisor kills all processes of the command when its input is closed.
    let _input = child.stdin.take();
    let id = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
    let mut group = Group { id, is_supervised };
    let stdout = child.stdout.take();
    let stderr = child.stderr.take();
    let mut output = Vec::new();
    let mut errors = Vec::new();
    let status = {
        let read = async { tokio::join!(read(stdout, &mut output), read(stderr, &mut errors)) };
        tokio::pin!(read);
        tokio::select! {
            _ = &mut read => child.wait().await,
            status = child.wait() => {
                // Processes in the background may keep the pipes open.
                let _ = time::timeout(DRAIN_TIMEOUT, read).await;
                status
            }
        }
    };
    let status = status.map_err(|error| format!("cannot wait for the command: {error}"))?;
    // A supervisor that was killed has left its processes behind.
    group.is_supervised &= status.code().is_some();
    output.extend(errors);
    let output = String::from_utf8_lossy(&output);
    match status.code() {
        Some(0) => Ok(Outcome::new(Level::Passing, &output)),
        Some(1) if has_consul_rules => Ok(Outcome::new(Level::Warning, &output)),
        _ => Err(format!("{status}\n{output}")),
    }
}

/// Reads to the end, so that the command does not block, but keeps only the first part.
async fn read(pipe: Option<impl AsyncRead + Unpin>, output: &mut Vec<u8>) {
    let Some(mut pipe) = pipe else { return };
    let mut chunk = [0; 1024];
    while let Ok(count @ 1..) = pipe.read(&mut chunk).await {
        let room = READ_BYTES_MAX - output.len();
        output.extend_from_slice(&chunk[..count.min(room)]);
    }
}

/// The processes of a command. They are killed when this is dropped.
struct Group {
    id: Option<Pid>,
    /// The leader of the group kills the others.
    is_supervised: bool,
}

impl Drop for Group {
    fn drop(&mut self) {
        let Some(id) = self.id else { return };
        // An error means that the processes have ended.
        let _ = if self.is_supervised {
            // A password prompt pauses the whole group. It would do so again if the others continued too.
            kill_process(id, Signal::CONT)
        } else {
            kill_process_group(id, Signal::KILL)
        };
    }
}

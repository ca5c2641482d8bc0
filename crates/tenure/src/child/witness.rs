//! The supervisor as the *witness* of `tenure`. If `tenure` is killed, the supervisor kills the command. Once all of them are gone, it ends
//! their lease with its release token, so that the next holder need not wait for the TTL.

use std::{
    convert::Infallible,
    ffi::OsString,
    fs::File,
    future::pending,
    io::{self, Write},
    os::{
        fd::{AsRawFd, OwnedFd},
        unix::net,
    },
    process::Stdio,
    time::Duration,
};

use anyhow::Result;
use rustix::{
    event::{PollFd, PollFlags, poll},
    io::{FdFlags, fcntl_setfd, retry_on_intr},
    process::getpid,
};
use tenure_client::{Client, witness::ReleaseToken};
use tokio::{io::AsyncWriteExt, net::UnixStream, process::Command, sync::watch, time::sleep};

use super::{
    protocol::Order,
    tally::{self, Tally},
};
use crate::{exit::Failure, global::Global, os, print};

/// The kernel closes the sockets of a process shortly before it reports the exit.
const EXIT_WAIT_MAX: Duration = Duration::from_secs(1);

/// Shorter waits are not worth another process.
const WAIT_WITHOUT_WITNESS: Duration = Duration::from_millis(250);

/// What `tenure` passes to its supervisors.
pub struct Witness {
    /// The options with which they reach the cluster. They include no login.
    args: Vec<OsString>,
    pub(super) tokens: watch::Sender<Option<ReleaseToken>>,
}

impl Witness {
    pub fn new(global: &Global) -> Witness {
        Witness { args: global.connection_args(), tokens: watch::Sender::new(None) }
    }

    /// The client whose session or registration the supervisor may end.
    pub fn client(&self, client: &Client) -> Client {
        client.with_supervisor(self.tokens.clone())
    }

    /// Prints one note if the cluster or the kernel is too old for a witness. Call it before the first lease is granted.
    pub fn note_obstacles(&self) {
        let mut tokens = self.tokens.subscribe();
        tokio::spawn(async move {
            while tokens.changed().await.is_ok() {
                let why = if tokens.borrow().is_none() {
                    "the cluster is too old for release tokens"
                } else if os::ADOPTS_ORPHANS && os::open_process(getpid()).is_err() {
                    "the kernel does not report exits (that needs Linux 5.3)"
                } else {
                    continue;
                };
                return print::note(&format!(
                    "{why}; if tenure is killed, its lease lasts until the TTL is over"
                ));
            }
        });
    }

    /// Runs a wait that comes before the command. Meanwhile, a supervisor without a command is the witness, so that a killed process does
    /// not block those behind it in the queue.
    pub async fn during<T>(&self, wait: impl Future<Output = T>) -> T {
        let watch = async {
            sleep(WAIT_WITHOUT_WITNESS).await;
            self.stand_by(None).await
        };
        tokio::select! {
            biased;
            done = wait => done,
            never = watch => match never {},
        }
    }

    /// For several commands at once. The future runs a supervisor without a command, which waits for all that have the tally.
    pub fn for_many_commands(&self) -> io::Result<(Tally, impl Future<Output = Infallible>)> {
        let (reader, writer) = io::pipe()?;
        Ok((Tally(writer), self.stand_by(Some(reader.into()))))
    }

    /// Dropping the future kills the supervisor, which would not wait for the end of a later command.
    async fn stand_by(&self, tally: Option<OwnedFd>) -> Infallible {
        // If this fails, the TTL applies.
        let _ = self.supervise_nothing(tally).await;
        pending().await
    }

    async fn supervise_nothing(&self, tally: Option<OwnedFd>) -> Result<Infallible> {
        let mut tokens = self.tokens.subscribe();
        let order = |token| Order { deadline: None, token }.to_bytes();
        let (mut ours, theirs) = net::UnixStream::pair()?;
        ours.write_all(&order(*tokens.borrow_and_update()))?;
        ours.set_nonblocking(true)?;
        let mut control = UnixStream::from_std(ours)?;
        let mut command = Command::new(os::own_program());
        command.arg("supervise").stdin(OwnedFd::from(theirs)).stdout(Stdio::null());
        let own_process = self.add_args(&mut command);
        let tally = tally.map(|end| tally::pass(end, &mut command)).transpose()?;
        let _supervisor = command.process_group(0).kill_on_drop(true).spawn()?;
        drop((command, own_process, tally));
        loop {
            tokens.changed().await?;
            let token = *tokens.borrow_and_update();
            control.write_all(&order(token)).await?;
        }
    }

    /// Keep the result open until the supervisor has inherited it. A supervisor that looked for its parent could be too late.
    pub(super) fn add_args(&self, supervisor: &mut Command) -> Option<OwnedFd> {
        let own_process = os::open_process(getpid()).ok()?;
        fcntl_setfd(&own_process, FdFlags::empty()).ok()?;
        supervisor.args(&self.args).arg(format!("--parent={}", own_process.as_raw_fd()));
        Some(own_process)
    }
}

/// The `tenure` that has started this supervisor.
pub(super) struct Parent(pub(super) OwnedFd);

impl Parent {
    /// Call it when all processes of the command are gone. A living parent closes only its own direction of the socket, and waits.
    pub(super) fn has_exited(&self, control: &File) -> bool {
        let has = |file: PollFd<'_>, event, wait: Duration| {
            let mut files = [file];
            let wait = wait.try_into().expect("it is short");
            retry_on_intr(|| poll(&mut files, Some(&wait))).is_ok() && files[0].revents().contains(event)
        };
        has(PollFd::new(control, PollFlags::HUP), PollFlags::HUP, Duration::ZERO)
            && has(PollFd::new(&self.0, PollFlags::IN), PollFlags::IN, EXIT_WAIT_MAX)
    }
}

pub(super) fn report_exit(global: &Global, token: ReleaseToken) {
    let report = || -> Result<bool> {
        let time_limit = global.command_timeout().map_err(Failure::Usage)?;
        let client = global.client_without_login(&global.endpoints(), time_limit)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let machine = rustix::system::uname().nodename().to_string_lossy().into_owned();
        Ok(runtime.block_on(client.report_exit(token.lease, &token.text(), &machine))?)
    };
    if let Err(error) = report() {
        print::warn(&format!(
            "tenure was killed, and lease {} lasts until its TTL is over: {error:#}",
            token.lease
        ));
    }
}

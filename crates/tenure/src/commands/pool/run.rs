//! `tenure pool run`: a worker that runs a user's command for each of its slots.

use std::{
    cell::{Cell, RefCell},
    process::ExitStatus,
    time::Duration,
};

use anyhow::Result;
use rustix::process::{Resource, Signal, getrlimit};
use tenure_client::{Client, LockError, StopSignal, pool::Slot};
use tenure_pool::Keys;
use tokio::{
    sync::{Mutex, MutexGuard, Notify, watch},
    task::yield_now,
};

use crate::{
    child::{Signals, Tally, Witness, is_stop},
    cli,
    commands::{lock::command_under, user_and_host},
    exit, print,
    problem::Problem,
};

/// The exit codes for a command that cannot be started. Starting it again would not help.
const CANNOT_RUN: [u8; 2] = [126, 127];

pub async fn run(client: &Client, witness: &Witness, args: cli::PoolRun) -> Result<()> {
    let mut signals = Signals::catch()?;
    if !args.quiet {
        witness.note_obstacles();
    }
    let (tally, standby) = witness.for_many_commands()?;
    // Each command takes eight descriptors.
    let open_files_max = getrlimit(Resource::Nofile).current;
    tenure_server::raise_descriptor_limit();
    let runner = Runner {
        args: &args,
        tally,
        open_files_max,
        starting: Mutex::new(()),
        has_stop_signal: Cell::new(false),
        outcome: RefCell::new(None),
        is_done: Notify::new(),
    };
    let holder = args.holder.clone().unwrap_or_else(user_and_host);
    // As under `lock run`, a command has as much time to stop as it needs.
    let session = witness.client(client).session(holder).ttl(args.ttl).close_timeout(Duration::MAX);
    let mut worker = session
        .pool(&args.pool.name)
        .name(args.name.clone().unwrap_or_default())
        .address(args.address.clone().unwrap_or_default());
    tokio::spawn(report(worker.problem()));
    if let Some(count) = args.slots {
        worker = worker.slots(count);
    }
    if args.one {
        worker = worker.one();
    }
    let shutdown = async {
        tokio::select! {
            _ = signals.next_stop() => runner.has_stop_signal.set(true),
            () = runner.is_done.notified() => {}
        }
    };
    let served = tokio::select! {
        served = worker.run_until(shutdown, |slot, stop| runner.work(slot, stop)) => served,
        never = standby => match never {},
    };
    match served {
        Err(LockError::Client(error)) => Err(super::failure(error)),
        // The commands were killed, and the worker was leaving anyway.
        Ok(()) | Err(_) => runner.outcome.take().unwrap_or(Ok(())),
    }
}

async fn report(mut problems: watch::Receiver<Option<String>>) {
    let mut shown = Problem::new("joined the pool");
    while problems.changed().await.is_ok() {
        shown.set(problems.borrow().as_ref().map(|why| format!("not in the pool, and trying again: {why}")));
    }
}

struct Runner<'a> {
    args: &'a cli::PoolRun,
    tally: Tally,
    /// The limit that this process has inherited, and that its commands expect.
    open_files_max: Option<u64>,
    /// Starting a process blocks the only thread. Many starts in a row would delay the renewals, and the deadlines of other commands.
    starting: Mutex<()>,
    /// The commands have got that signal too. SIGTERM would interrupt their cleanup.
    has_stop_signal: Cell<bool>,
    /// Why the worker ends without a signal.
    outcome: RefCell<Option<Result<()>>>,
    is_done: Notify,
}

impl Runner<'_> {
    async fn work(&self, slot: Slot, stop: StopSignal) {
        let number = slot.number();
        let turn = self.starting.lock().await;
        yield_now().await;
        if stop.is_set() {
            return;
        }
        let mut unfinished = Unfinished(Some(number));
        let ended = self.execute(&slot, &stop, turn).await;
        unfinished.0 = None;
        match ended {
            Ok(_) if stop.is_set() => {}
            Ok((_, Some(signal))) if is_stop(signal) => self.finish(Ok(())),
            Ok((_, Some(signal))) => {
                print::warn(&format!(
                    "signal {} has ended the command of slot {number}; leaving the pool",
                    signal.as_raw()
                ));
                self.finish(Err(exit::by_signal(signal.as_raw())));
            }
            Ok((status, _)) if self.args.one || CANNOT_RUN.contains(&exit::code_of_status(status)) => {
                self.finish(exit::like(status));
            }
            Ok((status, _)) => {
                let code = exit::code_of_status(status);
                print::warn(&format!(
                    "the command of slot {number} has exited with code {code}; starting it again"
                ));
            }
            // If this worker exited, its slots could overload the others too.
            Err(error) => print::warn(&format!(
                "cannot start the command of slot {number}, and trying again: {error:#}"
            )),
        }
    }

    /// Also returns the signal for this process that has ended the command.
    async fn execute(
        &self,
        slot: &Slot,
        stop: &StopSignal,
        turn: MutexGuard<'_, ()>,
    ) -> Result<(ExitStatus, Option<Signal>)> {
        self.note(&format!("working on slot {}, token {}", slot.number(), slot.token()));
        let mut signals = Signals::for_one_of_many()?;
        let lock = Keys::new(&self.args.pool.name).lock(slot.number());
        let mut child = command_under(lock.as_bytes(), slot.lock(), &self.args.command)
            .env("TENURE_SLOT", slot.number().to_string())
            .open_files_max(self.open_files_max)
            .tally(&self.tally)
            .start()
            .await?;
        drop(turn);
        tokio::select! {
            biased;
            ended = child.wait_or_stop(&mut signals) => return Ok(ended),
            () = stop.wait() => self.note(&format!("giving up slot {} when its command has ended", slot.number())),
        }
        if !self.has_stop_signal.get() {
            child.terminate();
        }
        Ok(child.wait_or_stop(&mut signals).await)
    }

    fn finish(&self, outcome: Result<()>) {
        self.outcome.borrow_mut().get_or_insert(outcome);
        self.is_done.notify_one();
    }

    fn note(&self, text: &str) {
        if !self.args.quiet {
            print::note(text);
        }
    }
}

/// The worker drops the work on a slot that is lost, which kills its command.
struct Unfinished(Option<u32>);

impl Drop for Unfinished {
    fn drop(&mut self) {
        if let Some(slot) = self.0 {
            print::warn(&format!("slot {slot} is lost; its command was killed"));
        }
    }
}

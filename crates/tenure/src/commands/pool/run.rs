//! `tenure pool run`: a worker that runs a user's command for each of its slots.

use std::{cell::RefCell, process::ExitStatus, time::Duration};

use anyhow::Result;
use tenure_client::{Client, LockError, StopSignal, pool::Slot};
use tenure_pool::Keys;
use tokio::sync::{Notify, watch};

use crate::{
    child::{Signals, Tally, Witness},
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
    let runner = Runner { args: &args, tally, outcome: RefCell::new(None), is_done: Notify::new() };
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
            _ = signals.next_stop() => {}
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
    /// Why the worker ends without a signal.
    outcome: RefCell<Option<Result<()>>>,
    is_done: Notify,
}

impl Runner<'_> {
    async fn work(&self, slot: Slot, stop: StopSignal) {
        let number = slot.number();
        let mut unfinished = Unfinished(Some(number));
        let ended = self.execute(&slot, &stop).await;
        unfinished.0 = None;
        match ended {
            Ok(_) if stop.is_set() => self.note(&format!("giving up slot {number}")),
            Ok((_, true)) => self.finish(Ok(())),
            Ok((status, _)) if self.args.one || CANNOT_RUN.contains(&exit::code_of_status(status)) => {
                self.finish(exit::like(status));
            }
            Ok((status, _)) => {
                let code = exit::code_of_status(status);
                print::warn(&format!(
                    "the command of slot {number} has exited with code {code}; starting it again"
                ));
            }
            Err(error) => self.finish(Err(error)),
        }
    }

    /// Also returns whether a signal for this process has ended the command.
    async fn execute(&self, slot: &Slot, stop: &StopSignal) -> Result<(ExitStatus, bool)> {
        self.note(&format!("working on slot {}, token {}", slot.number(), slot.token()));
        let mut signals = Signals::for_one_of_many()?;
        let lock = Keys::new(&self.args.pool.name).lock(slot.number());
        let mut child = command_under(lock.as_bytes(), slot.lock(), &self.args.command)
            .env("TENURE_SLOT", slot.number().to_string())
            .tally(&self.tally)
            .start()
            .await?;
        let (status, signal) = tokio::select! {
            biased;
            ended = child.wait_or_stop(&mut signals) => ended,
            () = stop.wait() => {
                child.terminate();
                child.wait_or_stop(&mut signals).await
            }
        };
        Ok((status, signal.is_some()))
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

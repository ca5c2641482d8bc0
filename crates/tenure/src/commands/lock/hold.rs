//! Runs a user's command while a lock is held. If the lease cannot be renewed, it stops the command before another client can get the
//! lock.

use std::{ffi::OsString, pin::pin, time::Duration};

use anyhow::Result;
use bytes::Bytes;
use tenure_client::{Lock, Loss, Session, SessionState};
use tokio::time::{sleep, timeout};

use super::nested;
use crate::{
    child::{Child, Leftovers, Options, Signals, Witness},
    exit::{self, Failure},
    print::{self, shown},
};

/// The command is killed when only the TTL divided by this number is left.
const KILL_TTL_DIVISOR: u32 = 10;

/// The command is also killed if this process is paused for the TTL divided by this number, because nothing watches the lock meanwhile.
const PAUSE_TTL_DIVISOR: u32 = 2;

const RENEWAL_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How long to wait for the reason of `lock break`. The command has ended by then.
const REASON_WAIT_MAX: Duration = Duration::from_secs(5);

/// Returns when all processes of the command have ended. Without a command, holds the lock until a signal.
pub async fn hold(
    name: &Bytes,
    lock: &Lock,
    command: &[OsString],
    witness: &Witness,
    signals: &mut Signals,
) -> Result<()> {
    let mut lost = pin!(lock.lost());
    let lease = lock.session().id();
    if command.is_empty() {
        return tokio::select! {
            _ = signals.next() => Ok(()),
            loss = lost => {
                let why = taken(name, lock, loss).await;
                Err(Failure::LeaseLost(format!("{why} (lease {lease})")).into())
            }
        };
    }
    let mut child = tokio::select! {
        biased;
        signal = signals.next() => return Err(exit::by_signal(signal.as_raw())),
        loss = &mut lost => {
            let why = taken(name, lock, loss).await;
            return Err(Failure::LeaseLost(format!("{why}; the command was not started (lease {lease})")).into());
        }
        child = start(name, lock, command, witness) => child?,
    };
    let mut is_stopping = false;
    let loss = loop {
        tokio::select! {
            biased;
            status = child.wait(signals) => {
                if !is_stopping && !child.is_overdue() {
                    return exit::like(status);
                }
                break None;
            }
            loss = &mut lost => {
                child.kill();
                child.wait(signals).await;
                break Some(loss);
            }
            () = at_risk(lock.session()), if !is_stopping && !child.is_overdue() => {
                if !child.is_overdue() {
                    is_stopping = true;
                    child.terminate();
                    warn_of_risk(lock.session());
                }
            }
        }
    };
    let why = match loss {
        _ if child.is_overdue() && !is_stopping => {
            Some(format!("tenure was paused, and could not renew {}", shown(name)))
        }
        Some(loss) => Some(taken(name, lock, loss).await),
        None => child.is_overdue().then(|| format!("{} was not renewed in time", shown(name))),
    };
    if let Some(why) = why {
        print::warn(&format!("{why}; the command was killed (lease {lease})"));
    }
    Err(Failure::Silent(exit::LEASE_LOST).into())
}

async fn start(name: &Bytes, lock: &Lock, command: &[OsString], witness: &Witness) -> Result<Child> {
    // While the lock is at risk, the command would be stopped at once.
    while !matches!(lock.session().state(), SessionState::Held { .. }) {
        sleep(RENEWAL_POLL_INTERVAL).await;
    }
    command_under(name, lock, command).witness(witness).start().await
}

/// A command that has the variables of the lock, and is killed before the lock can expire.
pub fn command_under<'a>(name: &[u8], lock: &Lock, command: &'a [OsString]) -> Options<'a> {
    let session = lock.session().clone();
    let mut options = Child::options(command, Leftovers::Await);
    for (variable, value) in nested::environment(name, lock) {
        options = options.env(variable, value);
    }
    let time_left = move || {
        // It changes if it adapts.
        let ttl = session.ttl();
        session.remaining().saturating_sub(ttl / KILL_TTL_DIVISOR).min(ttl / PAUSE_TTL_DIVISOR)
    };
    options.deadline(time_left)
}

/// After a pause of this process, the reports of the supervisor are read first. They tell whether the command still runs.
async fn at_risk(session: &Session) {
    session.at_risk().await;
    sleep(Duration::from_millis(1)).await;
}

fn warn_of_risk(session: &Session) {
    let why = match session.refusal() {
        Some(refusal) => format!("refused: {refusal}"),
        None => "not answered".to_owned(),
    };
    let lease = session.id();
    print::warn(&format!(
        "the lock may be lost, because renewals are {why}; stopping the command (lease {lease})"
    ));
}

async fn taken(name: &Bytes, lock: &Lock, loss: Loss) -> String {
    match loss {
        Loss::Unclaimed { .. } => match timeout(REASON_WAIT_MAX, lock.break_reason()).await {
            Ok(Ok(Some(reason))) => format!("{} was taken away: {}", shown(name), shown(reason.as_bytes())),
            _ => format!("{} was taken away", shown(name)),
        },
        loss => format!("{} was lost: {loss}", shown(name)),
    }
}

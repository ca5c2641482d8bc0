//! Runs a command while a lock is held, and stops it before the lock can pass on.

use std::{
    ffi::{OsStr, OsString},
    os::unix::ffi::OsStrExt,
    pin::pin,
    time::Duration,
};

use anyhow::Result;
use bytes::Bytes;
use tenure_client::{Lock, Loss, Session, SessionState, claim_key};
use tokio::time::sleep;

use crate::{
    child::{Child, Leftovers, Signals},
    exit::{self, Failure},
    print::{self, shown},
};

/// The command is killed when this part of the TTL is left.
const KILL_PARTS: u32 = 10;

/// It is also killed if this process is paused for this part of the TTL, because nothing watches the lock meanwhile.
const PAUSE_PARTS: u32 = 2;

const LOOK_FOR_RENEWAL_EVERY: Duration = Duration::from_millis(10);

/// Returns when all processes of the command have ended. Without a command, holds the lock until a signal.
pub async fn hold(
    name: &Bytes,
    lock: &Lock,
    ttl: Duration,
    command: &[OsString],
    signals: &mut Signals,
) -> Result<()> {
    let mut lost = pin!(async { taken(name, lock.lost().await) });
    if command.is_empty() {
        return tokio::select! {
            _ = signals.next() => Ok(()),
            why = lost => Err(Failure::LeaseLost(why).into()),
        };
    }
    let mut child = tokio::select! {
        biased;
        signal = signals.next() => return Err(exit::by_signal(signal.as_raw())),
        why = &mut lost => return Err(Failure::LeaseLost(format!("{why}; the command was not started")).into()),
        child = start(name, lock, ttl, command) => child?,
    };
    let mut is_stopping = false;
    loop {
        tokio::select! {
            biased;
            status = child.wait(signals) => {
                if child.is_overdue() {
                    print::warn(&format!("{} was not renewed in time; the command was killed", shown(name)));
                } else if !is_stopping {
                    return exit::like(status);
                }
                break;
            }
            why = &mut lost => {
                child.kill();
                child.wait(signals).await;
                print::warn(&format!("{why}; the command was killed"));
                break;
            }
            () = lock.session().at_risk(), if !is_stopping => {
                is_stopping = true;
                child.terminate();
                warn_of_risk(lock.session());
            }
        }
    }
    Err(Failure::Silent(exit::LEASE_LOST).into())
}

async fn start(name: &Bytes, lock: &Lock, ttl: Duration, command: &[OsString]) -> Result<Child> {
    let session = lock.session().clone();
    // While the lock is at risk, the command would be stopped at once.
    while !matches!(session.state(), SessionState::Held { .. }) {
        sleep(LOOK_FOR_RENEWAL_EVERY).await;
    }
    Child::options(command, Leftovers::Await)
        .env("TENURE_LOCK", OsStr::from_bytes(name))
        .env("TENURE_TOKEN", lock.token().to_string())
        .env("TENURE_LEASE", session.id().to_string())
        .env("TENURE_KEY", OsStr::from_bytes(&claim_key(name, session.id())))
        .deadline(move || session.remaining().saturating_sub(ttl / KILL_PARTS).min(ttl / PAUSE_PARTS))
        .start()
        .await
}

fn warn_of_risk(session: &Session) {
    let why = match session.refusal() {
        Some(refusal) => format!("refused: {refusal}"),
        None => "not answered".to_owned(),
    };
    print::warn(&format!("the lock may be lost, because renewals are {why}; stopping the command"));
}

fn taken(name: &Bytes, loss: Loss) -> String {
    match loss {
        Loss::Unclaimed { .. } => format!("{} was taken away", shown(name)),
        loss => format!("{} was lost: {loss}", shown(name)),
    }
}

//! `lock run`: waits for a lock, and releases it after the command.

use std::ffi::OsString;

use anyhow::Result;
use bytes::Bytes;
use tenure_client::Client;

use super::{
    hold,
    wait::{Kind, Waiter},
};
use crate::{
    child::{Signals, Witness},
    cli, exit, lease_secret,
};

/// Without a command, holds the lock until a signal.
pub async fn run(
    client: &Client,
    witness: &Witness,
    name: Bytes,
    kind: Kind,
    hold: cli::Hold,
    command: Vec<OsString>,
) -> Result<()> {
    let mut signals = Signals::catch()?;
    // New locks get the secret of those further out, so that one variable is enough for all.
    let client = lease_secret::holder(&witness.client(client), None);
    if !hold.quiet && !command.is_empty() {
        witness.note_obstacles();
    }
    let mut waiter = Waiter::new(&client, &name, kind, hold);
    let acquired = tokio::select! {
        acquired = witness.during(waiter.acquire()) => acquired,
        signal = signals.next() => Err(exit::by_signal(signal.as_raw())),
    };
    match acquired {
        Ok(lock) => {
            let ended = hold::hold(&name, &lock, &command, witness, &mut signals).await;
            waiter.leave().await;
            ended
        }
        Err(error) => {
            waiter.leave().await;
            Err(error)
        }
    }
}

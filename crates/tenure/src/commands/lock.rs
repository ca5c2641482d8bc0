//! `lock`: runs commands under a lock, and shows who holds locks. The locks are those of [`Session::lock`], and of all other clients.
//!
//! [`Session::lock`]: tenure_client::Session::lock

mod break_lock;
mod history;
mod hold;
mod nested;
mod observe;
mod progress;
mod run;
mod show;
mod wait;

use anyhow::Result;
use bytes::Bytes;
use tenure_client::Client;

use super::{bytes, while_read};
use crate::{
    child::Witness,
    cli::{self, Lock},
    print::Out,
};

pub(super) use self::hold::command_under;
use self::wait::Kind;

pub async fn lock(client: &Client, witness: &Witness, command: Lock, out: &mut Out) -> Result<()> {
    match command {
        Lock::Run(args) => {
            let cli::LockRun { name, shared, permits, ephemeral, hold, command } = args;
            let kind = match permits {
                Some(permits) if ephemeral => Kind::Ephemeral(permits as usize),
                Some(permits) => Kind::Permits(permits as usize),
                None if shared => Kind::Shared,
                None => Kind::Exclusive { value: Bytes::new() },
            };
            run::run(client, witness, bytes(name).into(), kind, hold, command).await
        }
        Lock::Ls(_) => show::ls(client, out).await,
        Lock::Who(args) => show::who(client, bytes(args.name).into(), out).await,
        Lock::History(args) => history::history(client, &bytes(args.name).into(), out).await,
        Lock::Break(args) => break_lock::run(client, args, out).await,
    }
}

pub async fn elect(client: &Client, witness: &Witness, args: cli::Elect, out: &mut Out) -> Result<()> {
    let cli::Elect { name, value, observe, hold, command } = args;
    let name = Bytes::from(bytes(name));
    if !observe {
        let value = value.map(bytes).unwrap_or_default().into();
        return run::run(client, witness, name, Kind::Exclusive { value }, hold, command).await;
    }
    while_read(observe::observe(client, name, out)).await
}

//! `tenure pool`: runs a worker of a pool, and shows and changes pools. [`tenure_client::pool`] implements the worker.

mod run;

use std::collections::BTreeMap;

use anyhow::{Error, Result};
use tenure_client::{Client, ClientError};
use tenure_reports::pools::{self, Details, Slot, SlotState, Summary, WorkerState};
use tenure_text::show::rough;
use tonic::Code;

use crate::{
    child::Witness,
    cli::Pool,
    exit::{self, Failure},
    print::{Format, Out, shown},
};

pub async fn pool(client: &Client, witness: &Witness, command: Pool, out: &mut Out) -> Result<()> {
    match command {
        Pool::Run(args) => run::run(client, witness, args).await,
        Pool::Ls => ls(client, out).await,
        Pool::Show(pool) => show(&pools::details(client, &pool.name).await.map_err(exit::of_report)?, out),
        Pool::Set(args) => {
            client.set_pool(&args.pool.name, args.slots, args.return_delay).await.map_err(failure)
        }
        Pool::Rm(pool) => pools::remove(client, &pool.name).await.map_err(exit::of_report),
    }
}

/// With the exit code that belongs to it.
fn failure(error: ClientError) -> Error {
    match error.code() {
        _ if error.reason().is_some() => error.into(),
        Some(Code::NotFound) => Failure::NotFound(error.to_string()).into(),
        Some(Code::FailedPrecondition) => Failure::Conflict(error.to_string()).into(),
        Some(Code::InvalidArgument) => Failure::Usage(error.to_string()).into(),
        _ => error.into(),
    }
}

async fn ls(client: &Client, out: &mut Out) -> Result<()> {
    let (pools, _) = pools::page(client, "", usize::MAX).await?;
    let row = |pool: &Summary| {
        vec![
            shown(pool.name.as_bytes()),
            pool.slot_count.to_string(),
            pool.held_count.to_string(),
            pool.worker_count.to_string(),
            if pool.return_delay_ms == 0 { "-".to_owned() } else { rough(pool.return_delay_ms) },
        ]
    };
    match out.format() {
        Format::Table => out.table(
            &["POOL", "SLOTS", "HELD", "WORKERS", "RETURN DELAY"],
            &Vec::from_iter(pools.iter().map(row)),
        )?,
        Format::Name => pools.iter().try_for_each(|pool| out.line(&shown(pool.name.as_bytes())))?,
        Format::Json | Format::Yaml => out.document(&pools)?,
    }
    Ok(())
}

fn show(pool: &Details, out: &mut Out) -> Result<()> {
    match out.format() {
        Format::Table => out.table(&["LEASE", "HOLDER", "NAME", "ADDRESS", "STATE", "SLOTS"], &rows(pool))?,
        Format::Name => pool.workers.iter().try_for_each(|worker| out.line(&worker.lease))?,
        Format::Json | Format::Yaml => out.document(pool)?,
    }
    Ok(())
}

/// A row for each worker, and then rows for the slots that no worker holds.
fn rows(pool: &Details) -> Vec<Vec<String>> {
    let text = |text: Option<&str>| {
        text.filter(|text| !text.is_empty()).map_or("-".to_owned(), |text| shown(text.as_bytes()))
    };
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for Slot { slot, state, lease, reserved_for, .. } in &pool.slots {
        groups.entry((*state, lease.as_deref(), reserved_for.as_deref())).or_default().push(*slot);
    }
    let mut rows = Vec::new();
    for worker in &pool.workers {
        let mut take = |state| groups.remove(&(state, Some(worker.lease.as_str()), None));
        let held = take(SlotState::Held).map(|slots| ranges(&slots));
        let stopping = take(SlotState::Stopping).map(|slots| format!("stopping: {}", ranges(&slots)));
        let slots = Vec::from_iter(held.into_iter().chain(stopping)).join("; ");
        let state = match worker.state {
            WorkerState::Active => "active",
            WorkerState::Standby => "standby",
            WorkerState::Draining => "draining",
        };
        let cells = [
            &worker.lease,
            &worker.holder,
            worker.name.as_deref().unwrap_or_default(),
            &worker.address,
            state,
            &slots,
        ];
        rows.push(cells.map(|cell| text(Some(cell))).into());
    }
    for ((state, lease, name), slots) in groups {
        let state = match state {
            SlotState::Free => "free",
            SlotState::Reserved => "reserved",
            SlotState::Held | SlotState::Stopping | SlotState::Locked => "locked",
        };
        rows.push([lease, None, name, None, Some(state), Some(&ranges(&slots))].map(text).into());
    }
    rows
}

/// Such as `0-3,7`.
fn ranges(slots: &[u32]) -> String {
    let show = |run: &[u32]| match run {
        [first, .., last] => format!("{first}-{last}"),
        one => one[0].to_string(),
    };
    Vec::from_iter(slots.chunk_by(|one, next| one + 1 == *next).map(show)).join(",")
}

//! `tenure lock break`: takes a lock away from its holder, so that the next waiter gets it.

use anyhow::Result;
use bytes::Bytes;
use tenure_client::Client;
use tenure_reports::{
    explain::Name,
    locks::{Broken, Taken, Target, break_lock},
};

use crate::{
    cli,
    commands::{bytes, lease},
    exit,
    print::{self, Format, Out, shown},
    view,
};

pub async fn run(client: &Client, args: cli::LockBreak, out: &mut Out) -> Result<()> {
    let cli::LockBreak { name, reason, token, all } = args;
    let name = Bytes::from(bytes(name));
    let reason = reason.unwrap_or_default();
    let target = token.map_or(if all { Target::All } else { Target::Oldest }, Target::Token);
    let Broken { taken, spared_count, .. } =
        break_lock(client, &name, target, &reason).await.map_err(exit::of_report)?;
    let mut holders = Vec::new();
    for Taken { lease, reason_error, .. } in taken {
        if let Some(error) = reason_error {
            print::warn(&format!("{} does not get the reason: {error}", Name::of(&lease)));
        }
        holders.push(lease);
    }
    let name = shown(&name);
    if spared_count > 0 && token.is_none() {
        print::note(&format!("{name} is still held by {spared_count} more; --all takes it from all holders"));
    }
    match out.format() {
        Format::Table => Ok(holders
            .iter()
            .try_for_each(|holder| out.line(&format!("took {name} from {}", Name::of(holder))))?),
        Format::Json | Format::Yaml if !all => out.document(&view::Lease::of(holders.remove(0), false)),
        _ => lease::print(&holders, out),
    }
}

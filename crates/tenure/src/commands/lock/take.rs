//! `lock break`. It deletes only claims, because a holder may use its lease for other things.

use anyhow::Result;
use bytes::Bytes;
use tenure_client::{Client, LeaseId, leases::Lease};

use super::{claim, show};
use crate::{
    cli,
    commands::{bytes, lease},
    exit::Failure,
    print::{self, Format, Out, shown},
    view,
};

pub async fn take_away(client: &Client, args: cli::LockBreak, out: &mut Out) -> Result<()> {
    let cli::LockBreak { name, reason, token, all } = args;
    let (name, reason) = (Bytes::from(bytes(name)), reason.unwrap_or_default());
    let mut holders = holders(client, &name).await?;
    let holder_count = holders.len();
    holders.retain(|(_, held)| token.is_none_or(|token| token == *held));
    if !all {
        holders.truncate(1);
    }
    let spared = holder_count - holders.len();

    let mut taken = Vec::new();
    for (holder, token) in holders {
        let Some(broken) = client.break_lock(&name, LeaseId(holder.id), token, &reason).await? else {
            continue;
        };
        if let Some(error) = broken.reason_error {
            print::warn(&format!("{} does not get the reason: {error}", lease::name(&holder)));
        }
        taken.push(holder);
    }
    let name = shown(&name);
    if taken.is_empty() {
        let why = token
            .map_or("has just been released".to_owned(), |token| format!("has no holder with token {token}"));
        return Err(Failure::Conflict(format!(
            "{name} {why}, so nothing was changed; `tenure lock who {name} -o json` shows the tokens"
        ))
        .into());
    }
    if spared > 0 && token.is_none() {
        print::note(&format!("{name} is still held by {spared} more; --all takes it from all holders"));
    }
    match out.format() {
        Format::Table => Ok(taken
            .iter()
            .try_for_each(|holder| out.line(&format!("took {name} from {}", lease::name(holder))))?),
        Format::Json | Format::Yaml if !all => out.document(&view::Lease::of(taken.remove(0), false)),
        _ => lease::print(&taken, out),
    }
}

/// The holders with their tokens, the oldest first. Fails if there is none.
async fn holders(client: &Client, name: &Bytes) -> Result<Vec<(Lease, i64)>> {
    let held = |lease: Lease| {
        let token = claim(&lease, name).filter(|claim| claim.ahead == 0)?.token;
        Some((lease, token))
    };
    let (queue, _) = show::queue(client, name).await?;
    let holders: Vec<_> = queue.into_iter().filter_map(held).collect();
    if holders.is_empty() { Err(show::without_holder(client, name).await) } else { Ok(holders) }
}

//! Finds the slots of pools that have no holder, and workers that do not give up a slot.

use std::time::Duration;

use tenure_agent::cron::local_ms;
use tenure_client::{Client, ClientError, LeaseId};
use tenure_pool::{Keys, Order, Pool};
use tokio::time::sleep;

use super::{
    problem::{Detail, Problem},
    report::Findings,
    unchecked::Obstacle,
};
use crate::pools::{self, Names};

const POOL_COUNT_MAX: usize = 1000;

/// A slot that moves has no holder for a moment. It counts only if it has none after this time either.
const MOVE_TIME_MAX: Duration = Duration::from_millis(500);

/// As long as the libraries wait for work at a shutdown.
const STOP_TIME_MAX_MS: i64 = 10_000;

pub async fn check(client: &Client) -> Result<Findings, ClientError> {
    let mut findings = Findings::default();
    let mut suspects = Vec::new();
    let mut names = Names::from("");
    let mut count = 0;
    while let Some(name) = names.next(client).await? {
        if count == POOL_COUNT_MAX {
            findings.obstacle = Some(Obstacle::Truncated { checked: count });
            break;
        }
        count += 1;
        let pool = pools::read(client, &name).await?;
        findings.problems.extend(stuck_workers(client, &name, &pool).await?);
        let unheld = Vec::from_iter(unheld_slots(&pool));
        if !unheld.is_empty() {
            suspects.push((name, unheld));
        }
    }
    if !suspects.is_empty() {
        sleep(MOVE_TIME_MAX).await;
    }
    for (name, earlier) in suspects {
        let pool = pools::read(client, &name).await?;
        let (reserved, free): (Vec<_>, Vec<_>) = unheld_slots(&pool)
            .filter(|slot| earlier.binary_search(slot).is_ok())
            .partition(|slot| pool.reservations.contains_key(slot));
        let slots = pool.slot_count.unwrap_or(0);
        if !free.is_empty() {
            let workers = pool.active_workers().len();
            findings
                .problems
                .push(Problem::new(&name, Detail::SlotsUnheld { count: free.len(), slots, workers }));
        }
        if !reserved.is_empty() {
            findings
                .problems
                .push(Problem::new(&name, Detail::SlotsReserved { count: reserved.len(), slots }));
        }
    }
    Ok(findings)
}

/// Free IDs are no problem.
fn unheld_slots(pool: &Pool) -> impl Iterator<Item = u32> {
    (0..pool.slot_count.filter(|_| pool.is_shared).unwrap_or(0))
        .filter(|slot| !pool.claims.contains_key(slot))
}

async fn stuck_workers(client: &Client, name: &str, pool: &Pool) -> Result<Vec<Problem>, ClientError> {
    let mut stuck = Vec::new();
    for (lease, worker) in &pool.workers {
        let ending = worker.assignments.iter().filter(|(_, own)| own.order != Order::Work);
        let Some((&slot, _)) = ending.clone().min_by_key(|(_, own)| own.written) else { continue };
        let told = client.last_change(Keys::new(name).assignment(*lease, slot)).await?;
        // Both are 0 if the order is older than the member's records.
        let told_at_ms = if told.at_unix_ms == 0 { told.not_after_unix_ms } else { told.at_unix_ms };
        if told.exists && local_ms() - told_at_ms > STOP_TIME_MAX_MS {
            stuck.push((*lease, slot, ending.count()));
        }
    }
    if stuck.is_empty() {
        return Ok(Vec::new());
    }
    let mut holders = pools::holders(client, pool).await?;
    let problem = |(lease, slot, count)| {
        let holder = holders.remove(&lease).unwrap_or_default();
        Problem::new(name, Detail::SlotStuck { slot, count, lease: LeaseId(lease).to_string(), holder })
    };
    Ok(stuck.into_iter().map(problem).collect())
}

//! Decides what is wrong in a cluster. `tenure problems`, the console and the agent's metrics all show this report.
//!
//! The check is divided into *areas*, such as services or jobs. If an area cannot be checked, the report says so, and still has the problems
//! of the others. docs/reference/events.md lists the rules.

mod cluster;
mod config;
mod events;
mod jobs;
mod leases;
mod pools;
mod problem;
mod report;
pub mod services;
mod unchecked;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{
    FutureExt,
    future::{BoxFuture, join_all},
};
use tenure_client::{Client, ClientError};
use tokio::time::{Instant, timeout};

pub use self::report::Findings;
pub use self::{
    problem::{Detail, Problem, Severity},
    report::Report,
    unchecked::{Area, Obstacle, Unchecked},
};
use super::status::Connections;

/// An area can need many requests, each with its own timeout.
const AREA_TIME_MAX: Duration = Duration::from_secs(30);

/// The server logs each refusal, so an area is not checked again for this time.
const RETRY_PAUSE_DENIED: Duration = Duration::from_secs(300);

/// Checks all areas. Errors are listed in [`Report::unchecked`].
pub async fn read(client: &Client) -> Report {
    Checker::new(client.clone(), client.clone(), Arc::default()).check(&[], BTreeMap::new()).await
}

/// Checks a cluster repeatedly. It remembers what it need not read again.
pub struct Checker {
    client: Client,
    /// Its timeout decides when a member counts as unreachable.
    status_client: Client,
    connections: Arc<Connections>,
    sets: config::Sets,
    expiries: events::Expiries,
    denied_at: BTreeMap<Area, Instant>,
}

type AreaCheck<'a> = BoxFuture<'a, Result<Findings, ClientError>>;

impl Checker {
    pub fn new(client: Client, status_client: Client, connections: Arc<Connections>) -> Checker {
        Checker {
            client,
            status_client,
            connections,
            sets: config::Sets::default(),
            expiries: events::Expiries::default(),
            denied_at: BTreeMap::new(),
        }
    }

    /// The report names no keys with a `hidden` prefix. `found` has the areas that the caller has checked in its own copies.
    pub async fn check(&mut self, hidden: &[Bytes], mut found: BTreeMap<Area, Findings>) -> Report {
        self.denied_at.retain(|_, at| at.elapsed() < RETRY_PAUSE_DENIED);
        for area in self.denied_at.keys() {
            found.entry(*area).or_insert_with(|| Obstacle::Denied.into());
        }
        let client = &self.client;
        let mut checks = vec![
            (Area::Cluster, cluster::check(&self.status_client, &self.connections).boxed()),
            (Area::Services, services::check(client).boxed()),
            (Area::Nodes, services::check_nodes(client).boxed()),
            (Area::Jobs, jobs::check(client).boxed()),
            (Area::Pools, pools::check(client).boxed()),
            (Area::Config, self.sets.check(client).boxed()),
            (Area::Leases, leases::check(client, hidden).boxed()),
            (Area::Locks, leases::check_locks(client, hidden).boxed()),
            (Area::Events, events::check(client, hidden, &mut self.expiries).boxed()),
        ];
        checks.retain(|(area, _)| !found.contains_key(area));
        let running = join_all(checks.into_iter().map(|(area, check)| run(area, check)).collect::<Vec<_>>());
        for (area, findings) in running.await {
            if findings.obstacle == Some(Obstacle::Denied) {
                self.denied_at.insert(area, Instant::now());
            }
            found.insert(area, findings);
        }
        Report::new(found)
    }
}

async fn run(area: Area, check: AreaCheck<'_>) -> (Area, Findings) {
    let obstacle = match timeout(AREA_TIME_MAX, check).await {
        Ok(Ok(findings)) => return (area, findings),
        Ok(Err(error)) => Obstacle::of(&error),
        Err(_) => Obstacle::Failed { error: format!("no result within {AREA_TIME_MAX:?}") },
    };
    (area, obstacle.into())
}

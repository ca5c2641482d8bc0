//! The load generator behind `tenure bench`. It measures one server, or compares two, for example Tenure and etcd. Each run has one
//! *workload*, such as puts or lease renewals. The program parses [`Bench`], calls [`run`], and prints the resulting [`Document`].
//!
//! The load comes from one thread. So it uses at most one core, and needs no locks, which would add latency. CPU time is read from the
//! server's process, so it does not depend on the speed of the load or of the machine.

mod args;
mod bystander;
mod cache;
mod clients;
mod clock;
mod expire;
mod failover;
mod fleet;
mod gateway;
mod goal;
mod handover;
mod hold;
mod keepalive;
mod lease_holder;
mod leases;
mod library;
mod metric;
mod os;
mod process;
mod progress;
mod report;
mod rounds;
mod stats;
mod target;
mod unary;
mod watching;

use std::{env, pin::Pin, rc::Rc};

use anyhow::{Context, Result};
use tokio::task::LocalSet;

use crate::{args::Shared, goal::Goal, progress::Progress, report::Figures, target::Target};
pub use crate::{
    args::{Bench, Report},
    metric::Metric,
    report::{Document, markdown_table, number},
    stats::ratio,
    target::{NewClient, Options},
};

/// Runs a workload, deletes its keys, and writes the file of `--json`. It blocks, and starts its own runtime. If `cancelled` completes
/// during the measurement, this deletes the keys and returns that error.
///
/// `cancelled` is boxed, because a generic function would be compiled in the caller's crate, with that crate's optimization level.
pub fn run(
    bench: &Bench,
    options: &Options<'_>,
    cancelled: Pin<Box<dyn Future<Output = anyhow::Error>>>,
) -> Result<Document> {
    let shared = bench.shared_args().context("`report` is not a workload")?;
    let unix_s = clock::unix_s();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let servers = LocalSet::new().block_on(&runtime, async {
        let mut targets = Target::connect_all(options, shared, run_number(unix_s)).await?;
        if bench.uses_library() {
            targets[0].use_library();
        }
        let targets: Vec<Rc<Target>> = targets.into_iter().map(Rc::new).collect();
        let progress = Progress::start();
        let measured = tokio::select! {
            // The caller's signal handlers must be installed before the first write.
            biased;
            error = cancelled => Err(error),
            measured = measure(bench, &targets, &progress) => measured,
        };
        if !shared.keep {
            for target in &targets {
                progress.say(format!("{}: deleting the keys", target.name));
                // The first error matters more than one from this cleanup.
                let cleaned = target.clean_up(measured.is_err()).await;
                if measured.is_ok() {
                    cleaned?;
                }
            }
        }
        let all = measured?;
        anyhow::Ok(targets.iter().zip(all).map(|(target, figures)| report::server(target, figures)).collect())
    })?;
    let document = Document::new(command(env::args()), unix_s, servers, &bench.all_goals());
    if let Some(path) = &shared.json {
        document.write(path)?;
    }
    Ok(document)
}

impl Bench {
    /// Whether the printed output is the only result. It is not if the run writes a file, or if goals decide its exit code.
    pub fn is_only_printed(&self) -> bool {
        self.shared_args().is_some_and(|shared| shared.json.is_none()) && self.all_goals().is_empty()
    }

    /// The built-in goals of the workload, and those of `--goal`.
    fn all_goals(&self) -> Vec<Goal> {
        let mut goals = match self {
            Bench::Leases(it) => it.goals(),
            Bench::Failover(_) => args::Failover::goals(),
            _ => Vec::new(),
        };
        if let Some(shared) = self.shared_args() {
            goals.extend_from_slice(&shared.goal);
        }
        goals
    }

    fn uses_library(&self) -> bool {
        match self {
            Bench::Put(args::Put { api, .. })
            | Bench::Get(args::Get { api, .. })
            | Bench::Txn(args::Txn { api, .. })
            | Bench::Lock(args::Lock { api, .. })
            | Bench::Clients(args::Clients { api, .. }) => api.uses_library,
            _ => false,
        }
    }

    /// The arguments that all workloads have.
    fn shared_args(&self) -> Option<&Shared> {
        Some(match self {
            Bench::Put(it) => &it.load.shared,
            Bench::Get(it) => &it.load.shared,
            Bench::Range(it) => &it.load.shared,
            Bench::Txn(it) => &it.load.shared,
            Bench::Grant(it) => &it.load.shared,
            Bench::Revoke(it) => &it.load.shared,
            Bench::KeepAlive(it) => &it.load.shared,
            Bench::Lock(it) => &it.load.shared,
            Bench::Login(it) => &it.load.shared,
            Bench::Clients(it) => &it.shared,
            Bench::Hold(it) => &it.shared,
            Bench::Expire(it) => &it.shared,
            Bench::Leases(it) => &it.shared,
            Bench::Failover(it) => &it.shared,
            Bench::Watch(it) => &it.shared,
            Bench::Cache(it) => &it.shared,
            Bench::Fleet(it) => &it.shared,
            Bench::Report(_) => return None,
        })
    }
}

async fn measure(bench: &Bench, targets: &[Rc<Target>], progress: &Rc<Progress>) -> Result<Vec<Figures>> {
    match bench {
        Bench::Lock(it @ args::Lock { waiters: Some(waiters), .. }) => {
            handover::run(it, *waiters, targets, progress).await
        }
        Bench::Put(_)
        | Bench::Get(_)
        | Bench::Range(_)
        | Bench::Txn(_)
        | Bench::Grant(_)
        | Bench::Revoke(_)
        | Bench::Lock(_)
        | Bench::Login(_) => unary::run(bench, targets, progress).await,
        Bench::KeepAlive(it) => keepalive::run(it, targets, progress).await,
        Bench::Clients(it) => clients::run(it, targets, progress).await,
        Bench::Hold(it) => hold::run(it, targets, progress).await,
        Bench::Expire(it) => expire::run(it, targets, progress).await,
        Bench::Leases(it) => leases::run(it, targets, progress).await,
        Bench::Failover(it) => failover::run(it, targets, progress).await,
        Bench::Watch(it) => watching::run(it, targets, progress).await,
        Bench::Cache(it) => cache::run(it, targets, progress).await,
        Bench::Fleet(it) => fleet::run(it, targets, progress).await,
        Bench::Report(_) => Ok(Vec::new()),
    }
}

/// Distinguishes the keys and leases of this run from those of other runs.
fn run_number(unix_s: u64) -> u32 {
    (unix_s as u32).wrapping_mul(0x9e37_79b1) ^ std::process::id()
}

/// The command line, to repeat the run. It leaves out the endpoints, the goals and the output file.
fn command(args: impl Iterator<Item = String>) -> String {
    const LEFT_OUT: [&str; 6] = ["--endpoints", "--against", "--pid", "--against-pid", "--goal", "--json"];
    let mut kept = Vec::new();
    let mut args = args.skip(1);
    while let Some(arg) = args.next() {
        if LEFT_OUT.contains(&arg.as_str()) {
            args.next();
        } else if !LEFT_OUT
            .iter()
            .any(|name| arg.strip_prefix(name).is_some_and(|rest| rest.starts_with('=')))
        {
            kept.push(arg);
        }
    }
    kept.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_kept_without_places_and_goals() {
        let line = "tenure bench put --against :1 --keys 5 --json=/a/b --goal ops>=1 -o json --pid=7";
        let kept = command(line.split(' ').map(str::to_owned));
        assert_eq!(kept, "bench put --keys 5 -o json");
    }
}

//! `tenure bench`: measures one server, or two in turns, for example Tenure and etcd. Each run has one workload. The servers must speak
//! etcd's v3 API.
//!
//! The load comes from one thread. So it uses at most one core, and needs no locks, which would add latency. CPU time is read from the
//! server's process, so it does not depend on the speed of the load or of the machine.

pub mod args;
mod cache;
mod clients;
mod clock;
mod expire;
mod gateway;
mod goal;
mod handover;
mod hold;
mod keepalive;
mod keeper;
mod leases;
mod metric;
mod page;
mod process;
mod progress;
mod report;
mod stats;
mod target;
mod turns;
mod unary;
mod watching;

use std::{env, rc::Rc};

use anyhow::Result;
use tokio::{
    signal::unix::{SignalKind, signal},
    task::LocalSet,
};

use self::{
    args::Bench,
    progress::Progress,
    report::{Document, Figures},
    target::Target,
};
use crate::{
    abandoned,
    exit::Failure,
    global::Global,
    print::{self, Out},
    unoptimized,
};

pub fn run(bench: &Bench, global: &Global, out: &mut Out) -> Result<()> {
    let shared = match bench {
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
        Bench::Watch(it) => &it.shared,
        Bench::Cache(it) => &it.shared,
        Bench::Report(it) => return print_reports(it, out),
    };
    if let Some(warning) = unoptimized::warning() {
        print::warn(warning);
    }
    let mut goals = if let Bench::Leases(it) = bench { it.goals() } else { Vec::new() };
    goals.extend_from_slice(&shared.goal);
    let unix_s = clock::unix_s();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let servers = LocalSet::new().block_on(&runtime, async {
        let targets: Vec<Rc<Target>> =
            Target::connect_all(global, shared, run_number(unix_s)).await?.into_iter().map(Rc::new).collect();
        let progress = Progress::start();
        let mut terminate = signal(SignalKind::terminate())?;
        // With --json or goals, the result does not depend on standard output.
        let is_only_printed = shared.json.is_none() && goals.is_empty();
        let measured = tokio::select! {
            measured = measure(bench, &targets, &progress) => measured,
            _ = tokio::signal::ctrl_c() => Err(Failure::Silent(INTERRUPTED).into()),
            _ = terminate.recv() => Err(Failure::Silent(TERMINATED).into()),
            gone = abandoned::reader_gone(), if is_only_printed => Err(gone.into()),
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
    Document::new(command(env::args()), unix_s, servers, &goals).print(shared, out)
}

/// The exit codes that shells report for programs that SIGINT or SIGTERM ended.
const INTERRUPTED: u8 = 130;
const TERMINATED: u8 = 143;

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
        Bench::Watch(it) => watching::run(it, targets, progress).await,
        Bench::Cache(it) => cache::run(it, targets, progress).await,
        Bench::Report(_) => Ok(Vec::new()),
    }
}

fn print_reports(report: &args::Report, out: &mut Out) -> Result<()> {
    if let Some(path) = &report.page {
        return page::write(path, report.setup.as_deref().unwrap_or_default(), &report.files);
    }
    for (index, file) in report.files.iter().enumerate() {
        if index > 0 {
            out.line("")?;
        }
        out.raw(Document::read(file)?.markdown().as_bytes())?;
    }
    Ok(())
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

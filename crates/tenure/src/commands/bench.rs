//! `tenure bench`: runs a workload of [`tenure_bench`], cancels it on a signal, and prints the results.

use anyhow::Result;
use tenure_bench::{Bench, Document, Options, Report};
use tokio::signal::unix::{SignalKind, signal};

use crate::{
    abandoned,
    exit::{self, Failure},
    global::Global,
    print::{self, Colour, Format, Out},
    unoptimized,
};

/// The exit codes that shells report for programs that SIGINT or SIGTERM ended.
const INTERRUPTED: u8 = 130;
const TERMINATED: u8 = 143;

pub fn run(bench: &Bench, global: &Global, out: &mut Out) -> Result<()> {
    if let Bench::Report(report) = bench {
        return print_reports(report, out);
    }
    if let Some(warning) = unoptimized::warning() {
        print::warn(warning);
    }
    let options = Options {
        endpoints: global.endpoints(),
        new_client: &|endpoints: &[String], request_timeout| {
            global.client_without_login(endpoints, request_timeout)
        },
        login: &|| global.login(),
        warn: print::warn,
    };
    let results = tenure_bench::run(bench, &options, Box::pin(cancelled(bench.is_only_printed())))?;
    print_results(&results, out)?;
    if results.meets_all_goals() { Ok(()) } else { Err(Failure::Silent(exit::ERROR).into()) }
}

/// Waits for a reason to cancel the run: a signal, or a closed standard output if the results go nowhere else.
async fn cancelled(is_only_printed: bool) -> anyhow::Error {
    let mut terminate = match signal(SignalKind::terminate()) {
        Ok(terminate) => terminate,
        Err(error) => return error.into(),
    };
    tokio::select! {
        _ = tokio::signal::ctrl_c() => Failure::Silent(INTERRUPTED).into(),
        _ = terminate.recv() => Failure::Silent(TERMINATED).into(),
        gone = abandoned::reader_gone(), if is_only_printed => gone.into(),
    }
}

fn print_results(results: &Document, out: &mut Out) -> Result<()> {
    match out.format() {
        Format::Json | Format::Yaml => out.document(results)?,
        Format::Name | Format::Table => {
            let (heading, rows) = results.rows();
            out.table(&heading, &rows)?;
            for row in results.goal_rows() {
                let colour = if row[2] == "met" { Colour::Good } else { Colour::Bad };
                out.part(colour, &row[2])?;
                out.line(&format!("  {} ({})", row[0], row[1]))?;
            }
        }
    }
    Ok(())
}

fn print_reports(report: &Report, out: &mut Out) -> Result<()> {
    for (index, file) in report.files.iter().enumerate() {
        if index > 0 {
            out.line("")?;
        }
        out.raw(Document::read(file)?.markdown().as_bytes())?;
    }
    Ok(())
}

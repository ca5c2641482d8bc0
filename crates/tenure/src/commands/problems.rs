//! `tenure problems`: prints what is wrong in the cluster. [`tenure_reports::problems`] decides that.

use anyhow::Result;
use tenure_client::Client;
use tenure_reports::problems::{self, Problem, Report, Severity};

use crate::{
    exit::{self, Failure},
    print::{self, Format, Out},
};

pub async fn problems(client: &Client, out: &mut Out) -> Result<()> {
    // A wrong endpoint or password causes one error with the usual exit code, and not one for each area.
    client.member_list(false).await?;
    let report = problems::read(client).await;
    print_problems(&report, out)?;
    print_notes(&report, out.format());
    if report.problems.iter().any(|problem| problem.severity != Severity::Notice) {
        Err(Failure::Silent(exit::ERROR).into())
    } else if !report.unchecked.is_empty() {
        Err(Failure::Silent(exit::INCOMPLETE).into())
    } else {
        Ok(())
    }
}

fn print_problems(report: &Report, out: &mut Out) -> Result<()> {
    match out.format() {
        Format::Table if report.problems.is_empty() => {}
        Format::Table => {
            let row =
                |one: &Problem| vec![one.severity.name().to_owned(), one.kind.to_owned(), one.text.clone()];
            out.table(
                &["SEVERITY", "KIND", "PROBLEM"],
                &report.problems.iter().map(row).collect::<Vec<_>>(),
            )?;
        }
        Format::Name => {
            for one in &report.problems {
                out.line(format!("{} {}", one.kind, one.name).trim_end())?;
            }
        }
        Format::Json | Format::Yaml => out.document(report)?,
    }
    Ok(out.flush()?)
}

fn print_notes(report: &Report, format: Format) {
    if report.total > report.problems.len() {
        print::note(&format!("showing {} of {} problems", report.problems.len(), report.total));
    }
    for unchecked in &report.unchecked {
        print::warn(&format!("warning: {}", unchecked.text));
    }
    if report.total == 0 && report.unchecked.is_empty() && format == Format::Table {
        print::note("no problems");
    }
}

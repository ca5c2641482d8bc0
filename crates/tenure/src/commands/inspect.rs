//! `check` and `export`: read the data directory of a stopped server.

use std::{
    io::{self, BufWriter, Write},
    path::Path,
};

use anyhow::{Context as _, Result};
use tenure_storage::{
    Layout,
    inspect::{self, BadEntry, Exported, Finding, InspectError, Report},
    is_full,
};

use super::replay::first_bad_entry;
use crate::{
    cli::{Check, Export},
    exit::{self, Failure},
    files::output_file::OutputFile,
    print::{self, Colour, Format, Out},
};

pub fn check(args: &Check, out: &mut Out) -> Result<()> {
    let dir = Layout::Tenure.locate(&args.dir);
    let mut report = inspect::check(&dir).map_err(unwrapped)?;
    if report.log.entries > 0
        && let Some((index, cause)) = first_bad_entry(&dir)
    {
        let (entry, finding) = inspect::describe(&dir, index, &cause).map_err(unwrapped)?;
        report.findings.push(finding);
        report.bad_entry = Some(entry);
    }
    match out.format() {
        Format::Table => table(&report, &dir, out)?,
        // The names of the damaged files.
        Format::Name => {
            for finding in &report.findings {
                out.line(&finding.file)?;
            }
        }
        Format::Json | Format::Yaml => out.document(&report)?,
    }
    match report.exit_code() {
        0 => Ok(()),
        code => Err(Failure::Silent(u8::try_from(code).unwrap_or(exit::ERROR)).into()),
    }
}

fn table(report: &Report, dir: &Path, out: &mut Out) -> Result<()> {
    let Report { cluster, member, boot, checkpoint, log, findings, bad_entry } = report;
    let rows = [
        ["directory".to_owned(), dir.display().to_string()],
        ["member".to_owned(), format!("{member} of cluster {cluster}, {}", started(*boot))],
        [
            "checkpoint".to_owned(),
            format!(
                "up to entry {}, revision {}, {} rows",
                checkpoint.applied, checkpoint.revision, checkpoint.rows
            ),
        ],
        [
            "log".to_owned(),
            format!(
                "{} segments, {} entries after the checkpoint, last index {}{}",
                log.segments,
                log.entries,
                log.last_index,
                if log.torn > 0 {
                    ", and an incomplete last write, which was never acknowledged"
                } else {
                    ""
                }
            ),
        ],
    ];
    for [name, what] in &rows {
        out.part(Colour::Heading, &format!("{name:<11}"))?;
        out.line(&format!(" {what}"))?;
    }
    out.line("")?;
    if findings.is_empty() {
        out.part(Colour::Good, "intact")?;
        out.line(": a server can start with it")?;
        return Ok(());
    }
    out.part(Colour::Bad, "damaged")?;
    let verdict = match bad_entry {
        Some(BadEntry { index, .. }) if findings.len() == 1 => format!(
            ": a server stops at entry {index}. Start a version that can apply it, or export\n         everything before it (tenure export) and import that (tenure import)"
        ),
        _ => format!(": a server refuses to start with it. {}", advice(findings)),
    };
    for line in verdict.lines() {
        out.line(line)?;
    }
    let row =
        |finding: &Finding| vec![finding.file.clone(), finding.offset.to_string(), finding.what.clone()];
    out.table(&["FILE", "OFFSET", "WHAT"], &findings.iter().map(row).collect::<Vec<_>>())?;
    Ok(())
}

/// What to do, best option first.
fn advice(findings: &[Finding]) -> String {
    let put_back = if findings.iter().all(|finding| finding.file == "identity") {
        "If you have a copy of that file from the\n         last start, put it back (docs/operations/recovery.md). Otherwise: if"
    } else {
        "If"
    };
    format!(
        "{put_back} its cluster still has a majority,\n         remove this member and add it again. If not, restore a backup (tenure snapshot restore) or\n         export what is readable (tenure export) and import it (tenure import)"
    )
}

/// The count is 0 if the identity file is missing.
fn started(count: u64) -> String {
    match count {
        0 => "number of starts unknown".to_owned(),
        1 => "started once".to_owned(),
        _ => format!("started {count} times"),
    }
}

pub fn export(args: &Export) -> Result<()> {
    let dir = Layout::Tenure.locate(&args.dir);
    let end = first_bad_entry(&dir).map(|(index, _)| index);
    let export = |out: &mut dyn Write| inspect::export_before(&dir, end, out).map_err(unwrapped);
    let exported = match args.out.as_ref().filter(|path| *path != Path::new("-")) {
        None => export(&mut BufWriter::new(io::stdout().lock()))?,
        Some(path) => {
            let output_file = OutputFile::begin(path, args.overwrite)?;
            let mut file = BufWriter::new(output_file.create()?);
            let exported =
                export(&mut file).map_err(|error| match error.downcast_ref().is_some_and(is_full) {
                    true => error.context(output_file.cannot_write()),
                    false => error,
                })?;
            let file = file
                .into_inner()
                .map_err(|error| error.into_error())
                .with_context(|| output_file.cannot_write())?;
            output_file.finish(&file)?;
            exported
        }
    };
    let Exported { keys, leases, is_complete } = exported;
    print::note(&format!("{keys} keys, {leases} leases"));
    if is_complete {
        return Ok(());
    }
    print::warn(&match end {
        Some(index) => {
            format!("entry {index} cannot be applied, so the export ends before it; `tenure check` shows why")
        }
        None => "the directory is damaged, and the export is incomplete; `tenure check` shows the damage"
            .to_owned(),
    });
    Err(Failure::Silent(exit::DAMAGED).into())
}

/// I/O errors are unwrapped, so that a closed pipe is recognized.
fn unwrapped(error: InspectError) -> anyhow::Error {
    match error {
        InspectError::Io(error) => error.into(),
        other => other.into(),
    }
}

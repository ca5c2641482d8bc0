//! `tenure check`: finds damage in a data directory. It uses the same code as a starting member, so a directory passes if and only if a
//! member would open it. `replay.rs` checks whether the entries can also be applied.

use std::fs;
use std::io;
use std::path::Path;

use serde::Serialize;
use tenure_replica::disk::row::Row;
use tenure_replica::disk::wal;
use tenure_replica::recover::{
    self, CHECKPOINT_FILE, FileOffset, LogReader, RecoverError, RowReader, read_row,
};

use super::{BadEntry, EXIT_DAMAGED, InspectError, guess_origin};
use crate::datadir::{DataDir, DirError};
use crate::segments;
use crate::store::pages::{Met, walk};

/// How many findings are reported at most.
const FINDINGS_MAX: usize = 1_000;

/// The result of a check.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    pub cluster: String,
    pub member: String,
    /// How often the member was started, or 0 if this is unknown.
    pub boot: u64,
    pub checkpoint: CheckpointReport,
    pub log: LogReport,
    /// In the order in which they were found. Empty if a member would start.
    pub findings: Vec<Finding>,
    /// The bad entry, if there is one. It is also among the findings.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bad_entry: Option<BadEntry>,
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct CheckpointReport {
    pub rows: u64,
    pub applied: u64,
    pub revision: i64,
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct LogReport {
    pub segments: u64,
    /// The number of entries after the checkpoint.
    pub entries: u64,
    pub last_index: u64,
    /// The offset at which the last segment ends.
    pub end: u64,
    /// The number of ignored records of an incomplete write. They were never acknowledged, unless the disk is damaged there.
    pub torn: u64,
    /// Their approximate size.
    pub torn_bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    pub file: String,
    pub offset: u64,
    pub what: String,
}

impl Report {
    pub fn exit_code(&self) -> i32 {
        if self.findings.is_empty() { 0 } else { EXIT_DAMAGED }
    }

    fn find(&mut self, error: RecoverError) {
        let finding = match error {
            RecoverError::Damaged { file, offset, what } => Finding { file, offset, what },
            RecoverError::Missing { file, what } => {
                Finding { file, offset: 0, what: format!("the file is missing: {what}") }
            }
            RecoverError::NewerFormat { ref file, .. } | RecoverError::Foreign { ref file, .. } => {
                Finding { file: file.clone(), offset: 0, what: error.to_string() }
            }
        };
        if self.findings.len() < FINDINGS_MAX {
            self.findings.push(finding);
        }
    }
}

/// Checks everything in a directory.
pub fn check(root: &Path) -> Result<Report, InspectError> {
    let (dir, damage) = DataDir::open_read_only(root, guess_origin)?;
    let origin = dir.identity.origin;
    let mut report = Report {
        cluster: format!("{:016x}", origin.cluster),
        member: format!("{:016x}", origin.member),
        boot: dir.identity.boot,
        ..Report::default()
    };
    if let Some(damage) = damage {
        let what = match damage {
            DirError::MissingIdentity { .. } => "the file is missing",
            DirError::DamagedIdentity { what, .. } => what,
            other => return Err(other.into()),
        };
        report.findings.push(Finding { file: "identity".to_owned(), offset: 0, what: what.to_owned() });
    }
    let behind = check_rows(&dir, &mut report)?;
    check_log(&dir, behind, &mut report)?;
    Ok(report)
}

/// Returns the index and term after which the log continues. `None` if damage to the checkpoint hides them.
fn check_rows(dir: &DataDir, report: &mut Report) -> io::Result<Option<(u64, u64)>> {
    let path = dir.checkpoint_file();
    let findings = report.findings.len();
    let mut behind = None;
    let mut rows = RowReader::new(dir.identity.origin, rand::random()).with_budget(Some(0));
    if path.try_exists()? {
        walk::<io::Error>(&path, |met| {
            match met {
                Met::Damage { offset, what } => {
                    report.find(RecoverError::Damaged { file: CHECKPOINT_FILE.to_owned(), offset, what });
                }
                Met::Row { offset, key, value } => {
                    report.checkpoint.rows += 1;
                    let place = FileOffset { file: CHECKPOINT_FILE, offset };
                    if let Err(error) = rows.row(place, key, value) {
                        report.find(error);
                    } else if let Ok(Row::Head(head)) = read_row(place, key, value) {
                        behind = Some((head.meta.applied, head.term));
                        report.checkpoint.applied = head.meta.applied;
                        report.checkpoint.revision = head.meta.revision.0;
                    }
                }
            }
            Ok(())
        })?;
    }
    // Contradictions between rows are errors only if each row is valid.
    if report.findings.len() == findings
        && let Err(error) = rows.finish(CHECKPOINT_FILE)
    {
        report.find(error);
    }
    // Without a head row and without damage, there is no checkpoint yet.
    Ok(behind.or((report.findings.len() == findings).then_some((0, 0))))
}

fn check_log(dir: &DataDir, behind: Option<(u64, u64)>, report: &mut Report) -> io::Result<()> {
    let plan = match recover::plan(dir.identity.origin, dir.identity.segment, segments::headers(&dir.log())?)
    {
        Ok(plan) => plan,
        Err(error) => {
            report.find(error);
            return Ok(());
        }
    };
    let mut sound = behind.is_some();
    let behind = behind.unwrap_or_default();
    let mut log = LogReader::new(behind.0, behind.1);
    for segment in &plan {
        let bytes = fs::read(segments::path(&dir.log(), segment.header.number))?;
        report.log.segments += 1;
        if sound {
            if let Err(error) = log.segment(segment, &bytes) {
                report.find(error);
                sound = false;
            }
            continue;
        }
        // The entries cannot continue after damage, but further damage can be found.
        let scanned = match segment.end {
            Some(end) => wal::scan_closed(&segment.header, &bytes, end, u64::MAX).err(),
            None => wal::scan_last(&segment.header, &bytes, u64::MAX).err(),
        };
        if let Some(wal::Damage { offset, what, .. }) = scanned {
            report.find(RecoverError::Damaged { file: segment.file.clone(), offset, what });
        }
    }
    if !sound {
        report.log.entries = log.readable().len() as u64;
        return Ok(());
    }
    let last = plan.last().map_or("log", |segment| segment.file.as_str());
    match log.finish(last) {
        Ok(log) => {
            report.log.entries = log.entries.len() as u64;
            report.log.last_index = log.entries.last().map_or(behind.0, |entry| entry.index);
            report.log.end = log.tail.end;
            report.log.torn = log.tail.cut as u64 + u64::from(log.tail.torn_bytes > 0);
            report.log.torn_bytes = log.tail.torn_bytes;
        }
        Err(error) => report.find(error),
    }
    Ok(())
}

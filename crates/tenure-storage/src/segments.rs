//! Finds the segments of the log. Their content is described in [`tenure_replica::disk::wal`].

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use tenure_replica::disk::wal::HEADER_BYTES;
use tenure_replica::recover::SegmentFile;

pub(crate) fn path(log: &Path, number: u64) -> PathBuf {
    log.join(name(number))
}

pub(crate) fn name(number: u64) -> String {
    format!("{number:016}.wal")
}

/// All segments in the directory of the log, sorted by number. Ignores other spellings of a number, as two files with the same
/// number would be two segments.
pub(crate) fn list(log: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    let mut segments = Vec::new();
    for entry in fs::read_dir(log)? {
        let found = entry?.path();
        let name = found.file_name().and_then(|name| name.to_str());
        let number = name.and_then(|name| name.strip_suffix(".wal")).and_then(|number| number.parse().ok());
        if let Some(number) = number.filter(|number| found == path(log, *number)) {
            segments.push((number, found));
        }
    }
    segments.sort();
    Ok(segments)
}

/// All segments with their headers, for [`tenure_replica::recover::plan`].
pub(crate) fn headers(log: &Path) -> io::Result<Vec<SegmentFile>> {
    let mut files = Vec::new();
    for (number, path) in list(log)? {
        let mut head = Vec::new();
        File::open(&path)?.take(HEADER_BYTES).read_to_end(&mut head)?;
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        files.push(SegmentFile { file: format!("log/{name}"), number, head });
    }
    Ok(files)
}

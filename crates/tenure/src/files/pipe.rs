//! Writes a backup to standard output or a named pipe.

use std::{
    fs::{self, File},
    io::{self, IsTerminal, Read},
    os::{
        fd::AsFd,
        unix::fs::{FileTypeExt, MetadataExt},
    },
    path::Path,
};

use anyhow::{Context, Result, anyhow, bail};

use crate::exit::Failure;

pub struct Pipe {
    /// For messages.
    pub name: String,
    file: File,
}

impl Pipe {
    /// Returns `None` if `path` names an ordinary file, or nothing yet. Waits for the reader of a named pipe.
    pub fn open(path: &Path) -> Result<Option<Pipe>> {
        let is_stream = |kind: fs::FileType| kind.is_fifo() || kind.is_char_device();
        let (name, file) = if ["-", "/dev/stdout", "/dev/fd/1"].map(Path::new).contains(&path) {
            ("standard output".to_owned(), io::stdout().as_fd().try_clone_to_owned().map(File::from))
        } else if fs::metadata(path).is_ok_and(|metadata| is_stream(metadata.file_type())) {
            (path.display().to_string(), File::options().write(true).open(path))
        } else {
            return Ok(None);
        };
        let file = file.with_context(|| format!("cannot open {name}"))?;
        if file.is_terminal() {
            bail!(Failure::Usage(format!(
                "{name} is a terminal; send the backup to a pipe or a file. With ssh, docker or kubectl, leave out -t"
            )));
        }
        if is_stderr(&file).unwrap_or(false) {
            bail!(Failure::Usage(format!(
                "{name} is also standard error, so messages would damage the backup; send them elsewhere with 2>FILE"
            )));
        }
        Ok(Some(Pipe { name, file }))
    }

    pub fn write(&self, mut data: impl Read) -> Result<()> {
        io::copy(&mut data, &mut &self.file).map(drop).map_err(|error| self.failed(&error))
    }

    /// Fsyncs standard output if it is a file.
    pub fn finish(&self) -> Result<()> {
        let is_file = self.file.metadata().is_ok_and(|metadata| metadata.is_file());
        if is_file { self.file.sync_all().map_err(|error| self.failed(&error)) } else { Ok(()) }
    }

    /// Only the text of the cause is kept, because a broken pipe counts as success for other output.
    fn failed(&self, error: &io::Error) -> anyhow::Error {
        anyhow!("cannot write to {}, so the backup there is incomplete: {error}", self.name)
    }
}

/// As after `2>&1` or under `nohup`. `/dev/null` does not count.
fn is_stderr(file: &File) -> io::Result<bool> {
    let own = file.metadata()?;
    let stderr = File::from(io::stderr().as_fd().try_clone_to_owned()?).metadata()?;
    Ok((own.dev(), own.ino()) == (stderr.dev(), stderr.ino()) && !own.file_type().is_char_device())
}

//! A file that a command writes. It appears only when it is complete, and replaces another one only with `--overwrite`.

use std::{fs::File, path::Path};

use anyhow::{Context, Result, ensure};
use tenure_agent::atomic_file::AtomicFile;

use crate::exit::Failure;

pub struct OutputFile<'a> {
    path: &'a Path,
    file: AtomicFile<'a>,
    overwrite: bool,
}

impl OutputFile<'_> {
    /// Fails if the file exists, before anything is written.
    pub fn begin(path: &Path, overwrite: bool) -> Result<OutputFile<'_>> {
        ensure!(path.file_name().is_some(), "{} is not a file name", path.display());
        let output = OutputFile { path, file: AtomicFile::new(path), overwrite };
        output.is_free()?;
        Ok(output)
    }

    fn is_free(&self) -> Result<(), Failure> {
        match self.path.symlink_metadata() {
            Ok(_) if !self.overwrite => Err(Failure::Conflict(format!(
                "{} already exists; to replace it, use --overwrite",
                self.path.display()
            ))),
            _ => Ok(()),
        }
    }

    pub fn create(&self) -> Result<File> {
        self.file.create().with_context(|| self.cannot_write())
    }

    /// The temporary name.
    pub fn part(&self) -> &Path {
        self.file.part()
    }

    pub fn cannot_write(&self) -> String {
        format!("cannot write {}", self.part().display())
    }

    pub fn finish(self, file: &File) -> Result<()> {
        // The fsync can be slow, and another process may create the file meanwhile.
        file.sync_all().with_context(|| self.cannot_write())?;
        self.is_free()?;
        self.file.finish(file).with_context(|| format!("cannot rename to {}", self.path.display()))
    }
}

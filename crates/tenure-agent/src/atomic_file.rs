//! Replaces files so that readers, a crash or a power loss find either the old or the new content. All functions block.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

/// The extension that is added to the name of a file while it is written.
pub const PART: &str = "part";

/// A file that is written under a temporary name, in the same directory because a rename cannot cross file systems. It is deleted unless
/// it is finished, so it cannot keep a full disk full.
#[derive(Debug)]
pub struct AtomicFile<'a> {
    path: &'a Path,
    part: PathBuf,
}

impl AtomicFile<'_> {
    /// Writes nothing yet.
    pub fn new(path: &Path) -> AtomicFile<'_> {
        AtomicFile { path, part: path.with_added_extension(PART) }
    }

    /// Creates an empty file to write to. Only its owner can read it, because it may contain secrets.
    pub fn create(&self) -> io::Result<File> {
        // What an earlier attempt has left may have another mode, or be a link.
        let _ = fs::remove_file(&self.part);
        OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(&self.part)
    }

    /// The temporary name.
    pub fn part(&self) -> &Path {
        &self.part
    }

    /// Fsyncs the file, and then gives it its name.
    pub fn finish(&self, file: &File) -> io::Result<()> {
        file.sync_all()?;
        fs::rename(&self.part, self.path)?;
        sync_parent(self.path)
    }
}

impl Drop for AtomicFile<'_> {
    fn drop(&mut self) {
        // After the rename, there is no file with this name.
        let _ = fs::remove_file(&self.part);
    }
}

/// Creates or replaces a file.
pub fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    replace_with(path, |file| file.write_all(content))
}

/// Like [`replace`], for content that is written in pieces.
pub fn replace_with(path: &Path, write: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
    let atomic_file = AtomicFile::new(path);
    let mut file = atomic_file.create()?;
    write(&mut file)?;
    atomic_file.finish(&file)
}

/// Makes it durable that a file was renamed or deleted.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_file_is_replaced_only_after_an_fsync() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("copy.json");
        replace(&path, b"old").expect("it is written");
        assert_eq!(fs::metadata(&path).expect("it exists").permissions().mode() & 0o777, 0o600);

        // This device accepts writes, but no fsync.
        let device = File::create("/dev/null").expect("it exists");
        let atomic_file = AtomicFile::new(&path);
        atomic_file.create().expect("it is created");
        atomic_file.finish(&device).expect_err("the fsync fails");
        drop(atomic_file);
        assert!(!dir.path().join("copy.json.part").exists());
        assert_eq!(fs::read(&path).expect("it exists"), b"old");
    }

    #[test]
    fn a_name_without_a_folder_is_in_the_working_directory() {
        sync_parent(Path::new("copy.json")).expect("the directory exists");
    }
}

//! Replaces files so that a crash or a power loss leaves either the old or the new content. All functions block.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::Path,
};

/// The extension that is added to the name of a file while it is written.
#[doc(hidden)]
pub const PART: &str = "part";

/// Creates or replaces a file, and fsyncs it. Only its owner can read it, because it may contain secrets.
#[doc(hidden)]
pub fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    replace_with(path, |file| file.write_all(content))
}

/// Like [`replace`], for content that is written in pieces.
#[doc(hidden)]
pub fn replace_with(path: &Path, write: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
    let mut part = path.as_os_str().to_owned();
    part.push(format!(".{PART}"));
    let mut file = create_private(part.as_ref())?;
    // An incomplete file would keep a full disk full.
    write(&mut file).and_then(|()| file.sync_data()).inspect_err(|_| drop(fs::remove_file(&part)))?;
    fs::rename(&part, path)?;
    sync_parent(path)
}

#[doc(hidden)]
pub fn create_private(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)
}

/// Makes it durable that a file was renamed or deleted.
#[doc(hidden)]
pub fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    #[test]
    fn a_file_is_replaced_only_after_an_fsync() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("copy.json");
        replace(&path, b"old").expect("it is written");
        assert_eq!(fs::metadata(&path).expect("it exists").permissions().mode() & 0o777, 0o600);

        // This device accepts writes, but no fsync.
        symlink("/dev/null", dir.path().join("copy.json.part")).expect("a link");
        replace(&path, b"new").expect_err("the fsync fails");
        assert_eq!(fs::read(&path).expect("it exists"), b"old");
    }

    #[test]
    fn a_name_without_a_folder_is_in_the_working_directory() {
        sync_parent(Path::new("copy.json")).expect("the directory exists");
    }
}

//! Small text files in which a member remembers something for its next start. Older versions ignore them, and a member starts without
//! them.

use std::io::{self, Write as _};

use tenure_replica::disk::checksum::crc32c;

use super::{DirError, io_error};
use crate::dir::Dir;
use crate::files::ignore_missing;

/// A file in the data directory that is always replaced as a whole.
#[derive(Clone, Debug)]
pub struct Note {
    pub(super) root: Dir,
    pub(super) name: &'static str,
}

impl Note {
    /// `None` if the file is missing. A file that is damaged or cannot be read counts as missing, with a warning.
    pub fn read(&self) -> Option<String> {
        let path = self.root.path().join(self.name);
        let checked = |text: String| {
            let (body, _) = text.rsplit_once("crc ")?;
            (sealed(body) == text).then(|| body.to_owned())
        };
        let body = match self.root.open_to_read(self.name).and_then(io::read_to_string) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
            text => text.ok().and_then(checked),
        };
        if body.is_none() {
            tracing::warn!(path = %path.display(), "ignoring a file that is damaged or cannot be read");
        }
        body
    }

    /// The text is durable when this returns.
    pub fn write(&self, body: &str) -> Result<(), DirError> {
        self.replace(&sealed(body))
    }

    /// Writes a text that has its own checksum.
    pub(super) fn replace(&self, text: &str) -> Result<(), DirError> {
        let path = self.root.path().join(self.name);
        let next_name = format!("{}.new", self.name);
        let next = self.root.path().join(&next_name);
        let mut file = self.root.create(&next_name).map_err(io_error(&next, "cannot create"))?;
        file.write_all(text.as_bytes()).map_err(io_error(&next, "cannot write"))?;
        file.sync_all().map_err(io_error(&next, "cannot sync"))?;
        self.root.rename(&next_name, self.name).map_err(io_error(&path, "cannot rename to it"))?;
        self.root.sync().map_err(io_error(self.root.path(), "cannot sync"))
    }

    /// Removes the file durably. Unlike a write, this works on a full disk.
    pub fn discard(&self) -> Result<(), DirError> {
        self.remove()?;
        self.root.sync().map_err(io_error(self.root.path(), "cannot sync"))
    }

    pub(super) fn remove(&self) -> Result<(), DirError> {
        let path = self.root.path().join(self.name);
        ignore_missing(self.root.remove(self.name)).map_err(io_error(&path, "cannot remove"))
    }
}

fn sealed(body: &str) -> String {
    format!("{body}crc {:08x}\n", crc32c(&[body.as_bytes()]))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_damaged_note_counts_as_missing() {
        let dir = tempfile::tempdir().expect("a directory");
        let note = Note { root: Dir::open(dir.path()).expect("it exists"), name: "note" };
        assert_eq!(note.read(), None);
        note.write("12 34\n").expect("space");
        assert_eq!(note.read().as_deref(), Some("12 34\n"));
        let text = fs::read_to_string(dir.path().join("note")).expect("it exists");
        for damaged in [text.replace("12 ", "92 "), text[..text.len() - 1].to_owned(), String::new()] {
            fs::write(dir.path().join("note"), damaged).expect("space");
            assert_eq!(note.read(), None);
        }
    }
}

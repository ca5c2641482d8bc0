//! Remembers the instance IDs that this agent has had or refused. A program may still deregister such an ID, and that must not
//! remove an instance with the same ID on another machine.
//!
//! None is ever forgotten. Each takes 17 bytes in one of 256 files, and no memory. All functions block.

use std::{
    collections::HashSet,
    sync::{Mutex, MutexGuard},
};

use sha2::{Digest, Sha256};

use crate::serve::state_dir::StateDir;

#[derive(Default)]
pub(super) struct FormerIds {
    /// The lines that the disk has refused. A full disk must not prevent a deregistration.
    unsaved: Mutex<HashSet<String>>,
}

impl FormerIds {
    pub(super) fn insert(&self, dir: &StateDir, key: &str) {
        let (file, line) = place(key);
        // The line break comes first, so that a line that a crash has torn does not damage the next one.
        if self.contains(dir, key) != Ok(true)
            && let Err(error) = dir.append(&file, format!("\n{line}").as_bytes())
        {
            tracing::warn!(%error, id = key, "a refused or removed ID is remembered only until the next restart");
            self.unsaved().insert(line);
        }
    }

    pub(super) fn contains(&self, dir: &StateDir, key: &str) -> Result<bool, String> {
        let (file, line) = place(key);
        let has_line =
            |content: Vec<u8>| content.split(|byte| *byte == b'\n').any(|one| one == line.as_bytes());
        let is_unsaved = self.unsaved().contains(&line);
        Ok(is_unsaved || dir.read(&file)?.is_some_and(has_line))
    }

    fn unsaved(&self) -> MutexGuard<'_, HashSet<String>> {
        self.unsaved.lock().expect("nothing panics while it is locked")
    }
}

/// The file of an ID, and its line there.
fn place(key: &str) -> (String, String) {
    let hash = format!("{:.18x}", Sha256::digest(key));
    (format!("former/{}", &hash[..2]), hash[2..].to_owned())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn an_id_is_stored_once_and_found_after_a_torn_line() {
        let path = tempfile::tempdir().unwrap();
        let dir = StateDir::open(path.path()).unwrap();
        let file = path.path().join(place("web").0);
        fs::write(&file, "\n0123").unwrap();
        (0..2).for_each(|_| FormerIds::default().insert(&dir, "web"));
        assert_eq!(fs::read(file).unwrap().len(), 5 + 17);
        assert_eq!(["web", "db"].map(|key| FormerIds::default().contains(&dir, key)), [Ok(true), Ok(false)]);
    }

    #[test]
    fn an_id_that_cannot_be_written_stays_in_memory() {
        let path = tempfile::tempdir().unwrap();
        let dir = StateDir::open(path.path()).unwrap();
        let former = FormerIds::default();
        fs::remove_dir(path.path().join("former")).unwrap();
        former.insert(&dir, "web");
        assert_eq!(former.contains(&dir, "web"), Ok(true));
    }
}

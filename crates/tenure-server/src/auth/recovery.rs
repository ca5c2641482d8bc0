//! Restores access for operators who have lost the password of `root`. `tenure auth recover` writes a token to a file in the data
//! directory, and deletes it after use. This member accepts that token as a login of `root`.
//!
//! This grants no new rights: a user who can write to the data directory already controls the member.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tenure_state::auth::ROOT;

use super::hash_of;

/// The name of the file in the data directory.
const FILE: &str = "root-token";
/// How such a token starts. Others need no look at the disk.
const PREFIX: &str = "root.";
/// The prefix, and 32 bytes as hexadecimal digits.
const TOKEN_LEN: usize = PREFIX.len() + 64;

pub(super) struct Recovery {
    file: PathBuf,
}

impl Recovery {
    pub(super) fn new(data_dir: &Path) -> Recovery {
        Recovery { file: data_dir.join(FILE) }
    }

    /// `root`, if this is the token in the file.
    pub(super) fn user(&self, token: &str) -> Option<Arc<str>> {
        if !token.starts_with(PREFIX) || token.len() != TOKEN_LEN {
            return None;
        }
        let written = fs::read_to_string(&self.file).ok()?;
        let written = written.trim_end();
        // Hashes are compared, so the time says nothing about the token.
        let is_same = written.len() == TOKEN_LEN && hash_of(written) == hash_of(token);
        is_same.then(|| {
            tracing::warn!(file = %self.file.display(), "accepted a request as root, with the token in a file");
            Arc::from(ROOT)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_token_in_the_file_is_that_of_root() {
        let dir = tempfile::tempdir().expect("a directory");
        let recovery = Recovery::new(dir.path());
        let token = format!("root.{}", "0a".repeat(32));
        assert_eq!(recovery.user(&token), None);
        fs::write(dir.path().join(FILE), format!("{token}\n")).expect("a file");
        assert_eq!(recovery.user(&token).as_deref(), Some("root"));
        assert_eq!(recovery.user(&format!("root.{}", "0b".repeat(32))), None);
        fs::write(dir.path().join(FILE), "root.").expect("a file");
        assert_eq!(recovery.user("root."), None);
    }
}

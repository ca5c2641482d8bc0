//! Where the files of a member are in the directory that the user names. etcd keeps its own in `member/`, and scripts for etcd test, copy,
//! move and delete that folder.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use super::DirError;
use crate::files::private;

const MEMBER: &str = "member";
/// etcd's database, relative to its data directory.
pub(super) const ETCD_DATABASE: &str = "member/snap/db";

/// Where a new member gets its files. Existing files are found with either layout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// In the directory itself.
    Tenure,
    /// In `member/`.
    Etcd,
}

impl Layout {
    /// The directory with the files of the member. If that is unclear, it is `root`, which is refused when it is opened.
    pub fn locate(self, root: &Path) -> PathBuf {
        let member = root.join(MEMBER);
        let is_in_member = !has_ours(root) && !has_etcds(root) && (self == Layout::Etcd || has_ours(&member));
        if is_in_member { member } else { root.to_owned() }
    }
}

/// Fails if `member/` has the data of etcd or of another member.
pub(crate) fn refuse_other_data(root: &Path) -> Result<(), DirError> {
    let path = root.to_owned();
    let member = root.join(MEMBER);
    if has_etcds(root) {
        // Operators keep their own `log` next to etcd's data, so only the identity shows that a member of ours was here.
        let is_mixed = [root, &member].iter().any(|dir| dir.join("identity").exists());
        return Err(if is_mixed { DirError::Mixed { path } } else { DirError::Etcd { path } });
    }
    if has_ours(root) && has_ours(&member) { Err(DirError::Twice { path }) } else { Ok(()) }
}

/// If etcd is started on our `member/` by mistake, it would serve an empty store. It exits if it cannot create its folder `snap`.
pub(crate) fn keep_etcd_out(dir: &Path) {
    if dir.ends_with(MEMBER)
        && let Ok(mut file) = private(OpenOptions::new().write(true).create_new(true)).open(dir.join("snap"))
    {
        // A full disk must not keep the server from starting, and the file works without its text.
        let _ = file.write_all(
            b"This is the data of Tenure. This file keeps etcd from starting here with an empty store.\n",
        );
    }
}

fn has_ours(dir: &Path) -> bool {
    ["identity", "log", "checkpoint"].iter().any(|name| dir.join(name).exists())
}

/// Whether a directory has the files of etcd. There is no `member/wal` if etcd runs with `--wal-dir`.
fn has_etcds(root: &Path) -> bool {
    [ETCD_DATABASE, "member/wal"].iter().any(|name| root.join(name).exists())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn existing_files_are_found_with_either_layout_and_conflicts_are_refused() {
        for (names, in_member, refusal) in [
            (&[][..], [false, true], None),
            (&["identity"], [false, false], None),
            (&["log"], [false, false], None),
            (&["member/identity"], [true, true], None),
            (&["member/checkpoint"], [true, true], None),
            (&["member/wal"], [false, false], Some("of etcd")),
            (&["log", ETCD_DATABASE], [false, false], Some("To convert it")),
            (&["member/identity", ETCD_DATABASE], [false, false], Some("of both")),
            (&["identity", ETCD_DATABASE], [false, false], Some("of both")),
            (&["identity", "member/identity"], [false, false], Some("twice")),
        ] {
            let dir = tempfile::tempdir().expect("a directory");
            names.iter().for_each(|name| std::fs::create_dir_all(dir.path().join(name)).expect("space"));
            let found = [Layout::Tenure, Layout::Etcd].map(|layout| layout.locate(dir.path()));
            assert_eq!(found.each_ref().map(|found| found.ends_with(MEMBER)), in_member, "{names:?}");
            let error = refuse_other_data(&found[1]).err().map(|error| error.to_string());
            assert_eq!(error.is_some(), refusal.is_some(), "{names:?}");
            assert!(error.unwrap_or_default().contains(refusal.unwrap_or_default()), "{names:?}");
        }
    }
}

//! The data directory of a member: its layout, its lock and its owner.
//!
//! ```text
//! DIR/LOCK          locked while a process uses the directory; contains its PID
//! DIR/identity      the owner of the directory and the number of its starts; written before any file in the directories below
//! DIR/last-start    whether the last start had `--force-new-cluster`
//! DIR/retention     the ages of revisions, for the automatic compaction
//! DIR/audit-state   whether the audit log of the last start is complete; only with `--audit-log`
//! DIR/log/          segments of the write-ahead log (`0000000000000007.wal`) and spare files for it
//! DIR/checkpoint/   the checkpoint, an LMDB database
//! DIR/incoming/     a snapshot from another member, until it replaces the checkpoint; emptied by each start
//! DIR/ballast       reserved space, deleted when the disk is full
//! ```
//!
//! `checkpoint/` has `data.mdb` and LMDB's `lock.mdb`, and `new/` while a checkpoint is unfinished. `retention` has one line for each 6
//! minutes of retention, and about 10 lines for an hour or less.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{FlockOperation, flock};
use tenure_replica::disk::wal::Origin;
use tenure_replica::recover::{CHECKPOINT_FILE, WAY_OUT};
use thiserror::Error;

use crate::dir::Dir;
use crate::files::{private, private_dir, sync_dir};

pub(crate) mod identity;
mod layout;
mod note;

pub use identity::DirIdentity;
use identity::FORMAT;
use layout::ETCD_DATABASE;
pub use layout::Layout;
pub(crate) use layout::{keep_etcd_out, refuse_other_data};
pub use note::Note;

/// Why a data directory cannot be used.
#[derive(Debug, Error)]
pub enum DirError {
    #[error("{}: {what}: {error}", path.display())]
    Io { path: PathBuf, what: &'static str, error: io::Error },
    #[error(
        "{} is in use by {holder}; stop that process, or use another --data-dir",
        path.display()
    )]
    Locked { path: PathBuf, holder: String },
    #[error(
        "{dir} is a data directory of etcd, which Tenure does not use or change. To convert it into a new directory, run \
         `tenure snapshot restore {dir}/{ETCD_DATABASE} --skip-hash-check --keep-revision --data-dir NEW`. That file is \
         complete only after a clean stop of etcd: after a crash, start etcd once and stop it. Restore all members from \
         the file of the member that stopped last (docs/operations/moving-from-etcd.md#etcds-data-directory)",
        dir = path.display()
    )]
    Etcd { path: PathBuf },
    #[error("{dir} has data of both Tenure and etcd. If etcd was started on it by mistake, move {dir}/member/snap and \
             {dir}/member/wal away", dir = path.display())]
    Mixed { path: PathBuf },
    #[error("{dir} has the files of a member twice: in {dir} and in {dir}/member. If member/ was just restored, move \
             `identity`, `log` and `checkpoint` out of {dir}. Otherwise, move member/ away", dir = path.display())]
    Twice { path: PathBuf },
    #[error("{} is not empty and not a data directory of Tenure (it contains `{found}`); use the data directory of a \
             server, or an empty one for a new server. Other files may be added after the first start", path.display())]
    Foreign { path: PathBuf, found: String },
    #[error("{} is not a directory; set --data-dir to a directory, or to a path that does not exist yet", path.display())]
    NotADirectory { path: PathBuf },
    #[error("{} must be writable by user {user}, who runs this process: {error}", path.display())]
    ReadOnly { path: PathBuf, user: u32, error: io::Error },
    #[error(
        "{} must be writable by user {user}, who runs this process: {error}. Run `chown -R {user}` on the data \
         directory. On Kubernetes, set `fsGroup` in the pod's securityContext",
        path.display()
    )]
    NotPermitted { path: PathBuf, user: u32, error: io::Error },
    #[error("{} has format {found}, but this version of Tenure supports formats up to {FORMAT}; start the newer \
             version that wrote it", path.display())]
    NewerFormat { path: PathBuf, found: u32 },
    #[error("{} is damaged: {what}. {IDENTITY_MATTERS} {WAY_OUT}", path.display())]
    DamagedIdentity { path: PathBuf, what: &'static str },
    #[error("{} is missing, but `{found}` exists. {IDENTITY_MATTERS} {WAY_OUT}", path.display())]
    MissingIdentity { path: PathBuf, found: String },
    #[error("{} is not a data directory of Tenure (it contains `{found}`); use the --data-dir of a server", path.display())]
    NotOurs { path: PathBuf, found: String },
    #[error("{} does not exist or is not a data directory of Tenure", path.display())]
    Missing { path: PathBuf },
}

impl DirError {
    /// Whether the data is damaged. Other errors are about access, or about a directory that is not one of Tenure.
    pub fn is_damage(&self) -> bool {
        matches!(self, DirError::DamagedIdentity { .. } | DirError::MissingIdentity { .. })
    }
}

/// Why an old or guessed identity is not enough.
const IDENTITY_MATTERS: &str = "This file identifies the member and counts its starts, and the count must never \
                                decrease. If you have a copy of the file from the last start, put it back. Then \
                                nothing is lost.";

fn io_error(path: &Path, what: &'static str) -> impl FnOnce(io::Error) -> DirError {
    let path = path.to_owned();
    move |error| match error.kind() {
        io::ErrorKind::NotADirectory => DirError::NotADirectory { path },
        io::ErrorKind::PermissionDenied => DirError::NotPermitted { path, user: user(), error },
        io::ErrorKind::ReadOnlyFilesystem => DirError::ReadOnly { path, user: user(), error },
        _ => DirError::Io { path, what, error },
    }
}

/// The user that this process runs as.
fn user() -> u32 {
    rustix::process::geteuid().as_raw()
}

/// The identity of a new directory. Only [`DataDir::disown`] writes it.
const NO_OWNER: DirIdentity = DirIdentity { origin: Origin { cluster: 0, member: 0 }, boot: 0, segment: 0 };

/// A data directory that this process has locked.
#[derive(Debug)]
pub(crate) struct DataDir {
    root: Dir,
    pub(crate) identity: DirIdentity,
    /// The kernel releases the lock when the process ends.
    _lock: Option<File>,
}

impl DataDir {
    /// Opens the directory, or creates it. A new one gets its owner with [`DataDir::claim`].
    pub(crate) fn open(root: &Path) -> Result<DataDir, DirError> {
        refuse_other_data(root)?;
        create_dir(root)?;
        let is_new = !classify(root)?;
        if is_new && fs::metadata(root).is_ok_and(|meta| meta.uid() == user()) {
            // Some file systems cannot change modes. Then `open_to_others` warns of the mode.
            let _ = fs::set_permissions(root, fs::Permissions::from_mode(0o700));
        }
        let opened = open_dir(root)?;
        let lock = lock(root)?;
        opened.check_in_place().map_err(io_error(root, "cannot lock"))?;
        keep_etcd_out(root);
        let path = root.join("identity");
        let identity = if path.try_exists().map_err(io_error(&path, "cannot look for it"))? {
            identity::read(&path)?
        } else {
            // A start that was interrupted before it wrote this file left only empty directories.
            if let Some(found) = remains(root)? {
                return Err(DirError::MissingIdentity { path, found });
            }
            NO_OWNER
        };
        let dir = DataDir { root: opened, identity, _lock: Some(lock) };
        for sub in [dir.log(), dir.checkpoint()] {
            create_dir(&sub)?;
            if identity == NO_OWNER {
                delete_files(&sub)?;
            }
        }
        sync_dir(root).map_err(io_error(root, "cannot sync"))?;
        Ok(dir)
    }

    /// Sets the owner of a directory on which no member was started yet. Must be called before anything is written to it.
    pub(crate) fn claim(&mut self, origin: Origin) -> Result<(), DirError> {
        assert_eq!(self.identity.boot, 0, "a directory never changes its owner");
        // The ages of an earlier owner's revisions would delete new history early.
        self.retention().remove()?;
        self.identity.origin = origin;
        self.write_identity()
    }

    /// Makes this a new directory in one atomic step. The next [`DataDir::open`] deletes the log and the checkpoint.
    pub(crate) fn disown(&mut self) -> Result<(), DirError> {
        self.identity = NO_OWNER;
        self.write_identity()
    }

    /// Opens an existing directory for inspection, without changes. It must not be in use. If its identity cannot be read, `guess`
    /// finds the owner of its files, and the error is returned too.
    pub(crate) fn open_read_only(
        root: &Path,
        guess: impl FnOnce(&Path) -> Option<Origin>,
    ) -> Result<(DataDir, Option<DirError>), DirError> {
        refuse_other_data(root)?;
        let path = root.join("identity");
        let is_there = path.is_file();
        let found = if is_there || !root.is_dir() { None } else { remains(root)? };
        if !is_there && found.is_none() {
            return Err(match root.is_dir().then(|| classify(root)) {
                // An empty directory is not enough to inspect.
                Some(Err(DirError::Foreign { path, found })) => DirError::NotOurs { path, found },
                Some(Err(error)) => error,
                _ => DirError::Missing { path: root.to_owned() },
            });
        }
        let lock = lock_to_look(root)?;
        let read = match found {
            Some(found) => Err(DirError::MissingIdentity { path, found }),
            None => identity::read(&path),
        };
        let (identity, damage) = match read {
            Ok(identity) => (identity, None),
            Err(error) => match guess(root).filter(|_| error.is_damage()) {
                Some(origin) => (DirIdentity { origin, boot: 0, segment: 0 }, Some(error)),
                None => return Err(error),
            },
        };
        Ok((DataDir { root: open_dir(root)?, identity, _lock: lock }, damage))
    }

    /// Records a start of the member, whose log begins with `segment`.
    pub(crate) fn started(&mut self, segment: u64) -> Result<(), DirError> {
        self.identity.boot += 1;
        self.identity.segment = segment;
        self.write_identity()
    }

    /// Does not count this start. Otherwise, repeated starts of a copy of the directory that the other members refuse would make the copy
    /// the newer one of the two. The first start always counts, as a directory without starts has no owner.
    pub(crate) fn take_back_start(&mut self) -> Result<(), DirError> {
        self.identity.boot = (self.identity.boot - 1).max(1);
        self.write_identity()
    }

    /// Records that the log continues in this segment, which must be durable.
    pub(crate) fn reached(&mut self, segment: u64) -> Result<(), DirError> {
        self.identity.segment = segment;
        self.write_identity()
    }

    /// A warning if other users may be able to read or change the data. The directory is used anyway: on Kubernetes, the kubelet sets
    /// owners and modes of volumes at each mount, up to writable by all users (`emptyDir`, local volumes of kind and k3s), and no
    /// other users have access. Some file systems cannot change modes.
    pub(crate) fn open_to_others(&self) -> Result<Option<String>, DirError> {
        let user = user();
        let mut found = Vec::new();
        for path in [self.root().to_owned(), self.log(), self.checkpoint()] {
            let meta = fs::metadata(&path).map_err(io_error(&path, "cannot look at"))?;
            let mode = meta.mode() & 0o777;
            if meta.uid() != user || mode & 0o077 != 0 {
                let path = path.display();
                let owner = meta.uid();
                let group = meta.gid();
                found.push(format!("{path} (user {owner}, group {group}, mode {mode:03o})"));
            }
        }
        let root = self.root().display();
        Ok((!found.is_empty()).then(|| {
            format!(
                "other users may be able to read or change the data: {}. This is normal on Kubernetes volumes. On a machine \
                 with other users, stop the server and run `chown -R {user} {root}` and `chmod -R go= {root}`",
                found.join(", ")
            )
        }))
    }

    fn write_identity(&self) -> Result<(), DirError> {
        self.note("identity").replace(&self.identity.encode())
    }

    pub(crate) fn last_start(&self) -> Note {
        self.note("last-start")
    }

    pub(crate) fn retention(&self) -> Note {
        self.note("retention")
    }

    pub(crate) fn audit_state(&self) -> Note {
        self.note("audit-state")
    }

    fn note(&self, name: &'static str) -> Note {
        Note { root: self.root.clone(), name }
    }

    pub(crate) fn root(&self) -> &Path {
        self.root.path()
    }

    pub(crate) fn opened(&self) -> &Dir {
        &self.root
    }

    pub(crate) fn child(&self, name: &str) -> Result<Dir, DirError> {
        self.root.child(name).map_err(io_error(&self.root().join(name), "cannot open"))
    }

    /// Fails if what was read by its path can be from another directory.
    pub(crate) fn check_in_place(&self) -> Result<(), DirError> {
        self.root.check_in_place().map_err(io_error(self.root(), "cannot read"))
    }

    pub(crate) fn log(&self) -> PathBuf {
        self.root().join("log")
    }

    pub(crate) fn checkpoint(&self) -> PathBuf {
        self.root().join("checkpoint")
    }

    pub(crate) fn checkpoint_file(&self) -> PathBuf {
        self.root().join(CHECKPOINT_FILE)
    }

    pub(crate) fn incoming(&self) -> PathBuf {
        self.root().join("incoming")
    }
}

/// The owner of a data directory. `None` if no member was ever started on it.
pub fn owner_of(root: &Path) -> Result<Option<Origin>, DirError> {
    refuse_other_data(root)?;
    let path = root.join("identity");
    if !path.try_exists().unwrap_or(false) {
        return Ok(None);
    }
    let identity = identity::read(&path)?;
    Ok((identity.boot > 0).then_some(identity.origin))
}

/// Whether a new data directory may contain this file. Any other file suggests that --data-dir names the wrong directory.
pub(crate) fn is_tolerated(name: &str) -> bool {
    const OF_VOLUMES: [&str; 4] = ["lost+found", ".snapshot", ".keep", ".gitkeep"];
    const OF_K3S: [&str; 3] = ["config", "name", "tombstone"];
    const OF_BITNAMI: [&str; 4] =
        ["member_id", "member_removal.log", "new_member_envs", ".disaster_recovery"];
    OF_VOLUMES.contains(&name) || OF_K3S.contains(&name) || OF_BITNAMI.contains(&name)
}

/// Whether this directory is already a data directory. Directories with unknown files are refused.
fn classify(root: &Path) -> Result<bool, DirError> {
    const OURS: [&str; 9] = [
        "LOCK",
        "identity",
        "last-start",
        "retention",
        "audit-state",
        "log",
        "checkpoint",
        "incoming",
        "ballast",
    ];
    let mut known = false;
    let mut other = None;
    for entry in fs::read_dir(root).map_err(io_error(root, "cannot list"))? {
        let entry = entry.map_err(io_error(root, "cannot list"))?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_ours = OURS.contains(&name.strip_suffix(".new").unwrap_or(&name));
        known |= is_ours;
        if !is_ours && !is_tolerated(&name) {
            other = Some(name);
        }
    }
    match other {
        Some(found) if !known => Err(DirError::Foreign { path: root.to_owned(), found }),
        _ => Ok(known),
    }
}

/// A file from an earlier start, if there is one.
fn remains(root: &Path) -> Result<Option<String>, DirError> {
    for sub in ["log", "checkpoint"] {
        let path = root.join(sub);
        let entries = match fs::read_dir(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            entries => entries.map_err(io_error(&path, "cannot list"))?,
        };
        for entry in entries {
            let name =
                entry.map_err(io_error(&path, "cannot list"))?.file_name().to_string_lossy().into_owned();
            if name != "lost+found" {
                return Ok(Some(format!("{sub}/{name}")));
            }
        }
    }
    Ok(None)
}

/// Keeps the directory and `lost+found`, because it may be a mount point.
fn delete_files(dir: &Path) -> Result<(), DirError> {
    for entry in fs::read_dir(dir).map_err(io_error(dir, "cannot list"))? {
        let path = entry.map_err(io_error(dir, "cannot list"))?.path();
        if !path.is_dir() {
            fs::remove_file(&path).map_err(io_error(&path, "cannot remove"))?;
            sync_dir(dir).map_err(io_error(dir, "cannot sync"))?;
        }
    }
    Ok(())
}

fn open_dir(path: &Path) -> Result<Dir, DirError> {
    Dir::open(path).map_err(io_error(path, "cannot open"))
}

fn create_dir(path: &Path) -> Result<(), DirError> {
    if path.metadata().is_ok_and(|meta| !meta.is_dir()) {
        return Err(DirError::NotADirectory { path: path.to_owned() });
    }
    private_dir(path).map_err(io_error(path, "cannot create the directory"))
}

fn lock(root: &Path) -> Result<File, DirError> {
    let file = private(OpenOptions::new().read(true).write(true).create(true)).open(root.join("LOCK"));
    take_lock(root, file.map_err(io_error(root, "cannot open LOCK in it"))?)
}

/// Locks a directory for inspection, which also works on a read-only file system. Returns `None` if it is read-only and was never
/// locked.
fn lock_to_look(root: &Path) -> Result<Option<File>, DirError> {
    let error = match lock(root) {
        Err(error @ (DirError::ReadOnly { .. } | DirError::NotPermitted { .. })) => error,
        locked => return locked.map(Some),
    };
    match private(OpenOptions::new().read(true)).open(root.join("LOCK")) {
        Ok(file) => take_lock(root, file).map(Some),
        Err(other) if other.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(_) => Err(error),
    }
}

fn take_lock(root: &Path, mut file: File) -> Result<File, DirError> {
    let path = root.join("LOCK");
    // An exiting process, or a child between fork and exec, holds the lock a moment longer.
    let mut attempts_left = 20;
    let locked = loop {
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Err(rustix::io::Errno::WOULDBLOCK) if attempts_left > 0 => {
                attempts_left -= 1;
                std::thread::sleep(Duration::from_millis(10));
            }
            other => break other,
        }
    };
    match locked {
        Ok(()) => {}
        Err(rustix::io::Errno::WOULDBLOCK) => {
            let mut pid = String::new();
            let _ = file.read_to_string(&mut pid);
            let holder = match pid.trim() {
                "" => "another process".to_owned(),
                pid => format!("process {pid}"),
            };
            return Err(DirError::Locked { path: root.to_owned(), holder });
        }
        Err(errno) => return Err(io_error(&path, "cannot lock")(errno.into())),
    }
    // The PID is only information: it is not synced, and a full disk does not prevent the start.
    let pid = format!("{}\n", std::process::id());
    let written = file.write_all(pid.as_bytes()).map_or(0, |()| pid.len());
    let _ = file.set_len(written as u64);
    Ok(file)
}

#[cfg(test)]
mod tests;

//! The data directory of `tenure dev --members`.
//!
//! ```text
//! DIR/peer-ports    one line for each member; locked while `dev` runs
//! DIR/n1/           the data of the first member
//! DIR/n1.yaml       its configuration
//! DIR/n1.log        its log
//! ```

use std::{
    fs::{self, File},
    io::Write,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};
use rustix::fs::{FlockOperation, flock};

use super::settings::absolute;
use crate::exit::Failure;

/// The peer URLs are part of the cluster's data, so later starts need the same ports.
const PEER_PORTS: &str = "peer-ports";

pub struct Directory {
    pub path: PathBuf,
    file: File,
    /// Empty in a new directory.
    pub peer_ports: Vec<u16>,
}

impl Directory {
    /// Creates or opens the directory, and locks it.
    pub fn open(path: &Path, member_count: usize) -> Result<Directory> {
        let path = PathBuf::from(absolute(path)?);
        let shown = path.display();
        fs::create_dir_all(&path).with_context(|| format!("cannot create the directory {shown}"))?;
        let entries = fs::read_dir(&path).with_context(|| format!("cannot read {shown}"))?;
        let names: Vec<_> = entries.flatten().map(|entry| entry.file_name()).collect();
        if names.iter().all(|name| name != PEER_PORTS) && names.iter().any(|name| name != "lost+found") {
            let why = match names.iter().any(|name| name == "identity") {
                true => "has the data of a single server; remove --members, or use another --data-dir",
                false => "is not empty, and has no cluster of `tenure dev`; use another --data-dir",
            };
            bail!(Failure::Usage(format!("{shown} {why}")));
        }
        let file = File::options().append(true).create(true).open(path.join(PEER_PORTS));
        let file = file.with_context(|| format!("cannot write to {shown}"))?;
        flock(&file, FlockOperation::NonBlockingLockExclusive)
            .with_context(|| format!("cannot lock {shown}; another `tenure dev` probably uses it"))?;
        let peer_ports = peer_ports(&path, member_count)?;
        Ok(Directory { path, file, peer_ports })
    }

    /// Call this before the first member starts.
    pub fn keep_peer_ports(&mut self, ports: impl Iterator<Item = u16>) -> Result<()> {
        if self.peer_ports.is_empty() {
            self.peer_ports = ports.collect();
            let text: String = self.peer_ports.iter().map(|port| format!("{port}\n")).collect();
            let written = self.file.write_all(text.as_bytes()).and_then(|()| self.file.sync_all());
            written.with_context(|| format!("cannot write to {}", self.path.display()))?;
        }
        Ok(())
    }
}

/// Fails if the directory has a cluster with another number of members.
pub fn peer_ports(dir: &Path, member_count: usize) -> Result<Vec<u16>> {
    let path = dir.join(PEER_PORTS);
    if !path.exists() {
        return Ok(Vec::new());
    }
    let text = fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
    let ports = text.lines().map(str::parse).collect::<Result<Vec<u16>, _>>();
    let ports = ports.with_context(|| format!("{} must have one port on each line", path.display()))?;
    let found = ports.len();
    if found != 0 && found != member_count {
        bail!(Failure::Usage(format!(
            "{} has a cluster of {found} members, not {member_count}; use --members {found}, or another --data-dir",
            dir.display()
        )));
    }
    Ok(ports)
}

//! The ID of an agent's node, which its state directory keeps. `nodes/name.rs` uses it to tell a restart from a second agent.

use std::{fs, os::unix::ffi::OsStrExt};

use data_encoding::HEXLOWER;
use sha2::{Digest, Sha256};
use tenure_agent::services::node::Node;

use crate::{settings::state_dir::StateDir, uuid};

pub(super) const NAME_FILE: &str = "node";
const ID_FILE: &str = "node-id";
/// Exists if an agent of a version without IDs has used the directory.
const UPGRADED_FILE: &str = "node-had-no-id";

pub(crate) struct Identity {
    pub(crate) id: String,
    /// A hash of the state directory's path. It differs for a copy on the same machine.
    pub(crate) directory: String,
    had_no_id: bool,
}

impl Identity {
    /// Call it before the name of the node is saved.
    pub(super) fn load(dir: &StateDir) -> Result<Identity, String> {
        if dir.read(ID_FILE)?.is_none() && dir.read(NAME_FILE)?.is_some() {
            dir.create_once(UPGRADED_FILE, "")?;
        }
        let path = dir.create_once(ID_FILE, &uuid::format(rand::random()))?;
        let id = String::from_utf8_lossy(&dir.read(ID_FILE)?.unwrap_or_default()).trim().to_lowercase();
        if !u128::from_str_radix(&id.replace('-', ""), 16).is_ok_and(|number| uuid::format(number) == id) {
            return Err(format!("{} contains no UUID; delete it to get a new one", path.display()));
        }
        let path = fs::canonicalize(&path).unwrap_or(path);
        let directory = HEXLOWER.encode(&Sha256::digest(path.as_os_str().as_bytes())[..8]);
        Ok(Identity { id, directory, had_no_id: dir.read(UPGRADED_FILE)?.is_some() })
    }

    /// Whether that agent has used this state directory, or a copy of it.
    pub(crate) fn is_that_of(&self, agent: &Node) -> bool {
        if agent.id.is_empty() { self.had_no_id } else { agent.id == self.id }
    }
}

//! Loads or creates the secret tokens with which HTTP callers authenticate to the agent. There is one token for each role.

use std::{
    fmt, fs,
    path::{Path, PathBuf},
};

use sha2::{Digest, Sha256};

use super::state_dir::StateDir;
use crate::web_session::Token;

/// Shorter tokens could be guessed, because attempts are not limited.
const TOKEN_BYTES_MIN: usize = 16;

/// The permissions that one of the agent's tokens gives to an HTTP caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Role {
    /// Shows everything, except backups, web sessions, and Consul's keys and sessions.
    Read,
    /// Registers and finds services, and reads configuration.
    App,
    /// Creates, lists and changes web sessions.
    Sessions,
    /// May do everything.
    Admin,
    /// Uses Consul's KV store and sessions, and reads configuration there.
    Kv,
}

impl Role {
    const ALL: [Role; 5] = [Role::Read, Role::App, Role::Sessions, Role::Admin, Role::Kv];
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(["read", "app", "sessions", "admin", "kv"][*self as usize])
    }
}

/// In the order of [`Role::ALL`], each with its hash.
pub(super) struct Tokens(Vec<(String, [u8; 32])>);

impl Tokens {
    /// The error is a sentence for the user.
    pub(super) fn load(dir: &StateDir, given: &[(Role, PathBuf)]) -> Result<Tokens, String> {
        let mut tokens = Tokens(Vec::new());
        for role in Role::ALL {
            let path = match given.iter().find(|(of, _)| *of == role) {
                Some((_, path)) => path.clone(),
                None => dir.create_once(&format!("tokens/{role}"), &format!("{}\n", Token::random()))?,
            };
            let text = read(&path).map_err(|why| format!("the {role} token in {}: {why}", path.display()))?;
            if let Some(other) = tokens.role(text.as_bytes()) {
                return Err(format!("the {other} token and the {role} token must differ"));
            }
            let hash = Sha256::digest(&text).into();
            tokens.0.push((text, hash));
        }
        Ok(tokens)
    }

    /// The role of a token. It compares hashes, so its duration reveals nothing about the tokens.
    pub(super) fn role(&self, token: &[u8]) -> Option<Role> {
        let hash: [u8; 32] = Sha256::digest(token).into();
        self.0.iter().position(|(_, known)| *known == hash).map(|place| Role::ALL[place])
    }

    pub(super) fn text(&self, role: Role) -> &str {
        &self.0[role as usize].0
    }
}

fn read(path: &Path) -> Result<String, String> {
    let text = tenure_text::decode(&fs::read(path).map_err(|error| error.to_string())?)?;
    let token = tenure_text::value(text.trim());
    if token.len() < TOKEN_BYTES_MIN || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(format!("it must be one word of at least {TOKEN_BYTES_MIN} ASCII characters"));
    }
    Ok(token.to_owned())
}

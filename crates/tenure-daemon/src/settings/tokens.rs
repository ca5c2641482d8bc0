//! Loads or creates the secret tokens with which HTTP callers authenticate to the agent. There is one token for each role. A caller
//! gets several roles by joining their tokens with commas.

use std::{
    collections::{HashMap, VecDeque},
    fmt, fs,
    path::{Path, PathBuf},
};

use sha2::{Digest, Sha256};
use tenure_agent::web_session::Token;

use super::state_dir::StateDir;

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

/// The roles of a caller.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Roles(u8);

impl Roles {
    pub(crate) fn with(self, role: Role) -> Roles {
        Roles(self.0 | 1 << role as u8)
    }

    pub(crate) fn contains(self, role: Role) -> bool {
        self.with(role) == self
    }

    /// `admin` comes first.
    pub(crate) fn names(self) -> Vec<String> {
        let mut roles = Role::ALL;
        roles.sort_by_key(|role| *role != Role::Admin);
        roles.iter().filter(|role| self.contains(**role)).map(Role::to_string).collect()
    }
}

pub(crate) struct Tokens {
    /// In the order of [`Role::ALL`].
    texts: Vec<String>,
    /// The hashes of the 325 ways to join distinct tokens. The caller's text cannot be split instead: a token may contain commas.
    accepted: HashMap<[u8; 32], Roles>,
}

impl Tokens {
    /// The error is a sentence for the user.
    pub(crate) fn load(dir: &StateDir, given: &[(Role, PathBuf)]) -> Result<Tokens, String> {
        let mut texts = Vec::new();
        for role in Role::ALL {
            let path = match given.iter().find(|(of, _)| *of == role) {
                Some((_, path)) => path.clone(),
                None => dir.create_once(&format!("tokens/{role}"), &format!("{}\n", Token::random()))?,
            };
            let text =
                read_token(&path).map_err(|why| format!("the {role} token in {}: {why}", path.display()))?;
            if let Some(other) = texts.iter().position(|other| *other == text) {
                return Err(format!("the {} token and the {role} token must differ", Role::ALL[other]));
            }
            texts.push(text);
        }
        Ok(Tokens { accepted: combinations(&texts), texts })
    }

    /// The roles of a token, or of joined tokens. It looks up one hash of the whole text, so its duration reveals nothing about the
    /// tokens, or about which part is wrong.
    pub(crate) fn roles(&self, token: &[u8]) -> Option<Roles> {
        let hash: [u8; 32] = Sha256::digest(token).into();
        self.accepted.get(&hash).copied()
    }

    pub(crate) fn text(&self, role: Role) -> &str {
        &self.texts[role as usize]
    }
}

/// If two combinations have the same text, the one with fewer tokens counts.
fn combinations(texts: &[String]) -> HashMap<[u8; 32], Roles> {
    let mut accepted = HashMap::new();
    let mut prefixes = VecDeque::from([(Sha256::new(), Roles::default())]);
    while let Some((prefix, roles)) = prefixes.pop_front() {
        for (role, text) in Role::ALL.into_iter().zip(texts).filter(|(role, _)| !roles.contains(*role)) {
            let joined = prefix.clone().chain_update(text);
            accepted.entry(joined.clone().finalize().into()).or_insert(roles.with(role));
            prefixes.push_back((joined.chain_update(","), roles.with(role)));
        }
    }
    accepted
}

/// Reads a file with one of the agent's tokens. The error says what is wrong, and does not quote the file.
pub fn read_token(path: &Path) -> Result<String, String> {
    let text = tenure_text::decode(&fs::read(path).map_err(|error| error.to_string())?)?;
    let token = tenure_text::value(text.trim());
    if token.len() < TOKEN_BYTES_MIN || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(format!("it must be one word of at least {TOKEN_BYTES_MIN} ASCII characters"));
    }
    Ok(token.to_owned())
}

//! The secured pass. With `TENURE_TEST_SECURED=1`, each `Server` and `Cluster` requires mutual TLS and a login.
//!
//! Commands and clients then act as a limited user, who has only what `tenure role allow` grants for the names below. A test asks for more
//! with `Endpoints::allow`.

use std::{env, time::Duration};

use super::{certificates::MEMBER, ports::free_address};

pub const SECURED: &str = "TENURE_TEST_SECURED";

/// A TLS handshake of unoptimized programs can take seconds on a busy machine.
pub const DIAL_TIMEOUT: Duration = Duration::from_secs(10);

/// The names that most tests use. Lists are missing on purpose, because they allow reading the keys of all names.
pub const ALLOWED: &str = "--service=web --service=db --config=shop --config=common --job=tick --job=job --lock=a --lock=b --lock=c --lock=locks --session-namespace=shop --consul";

/// The prefix of keys that belong to no feature.
pub const PLAIN_KEYS: &str = "k";

/// The commands that need the role `root` according to docs/reference/permissions.md.
const ROOT_COMMANDS: [&str; 15] = [
    "alarm disarm",
    "auth",
    "compact",
    "defrag",
    "endpoint hashkv",
    "member add",
    "member promote",
    "member remove",
    "member update",
    "move-leader",
    "role",
    "snapshot rotate",
    "snapshot save",
    "upgrade finish",
    "user",
];

pub fn is_secured() -> bool {
    env::var_os(SECURED).is_some()
}

pub fn needs_root(arguments: &[&str]) -> bool {
    ROOT_COMMANDS.iter().any(|command| arguments.starts_with(&command.split(' ').collect::<Vec<_>>()))
}

/// A URL for a server of this pass.
pub fn free_url() -> String {
    format!("{}://{}", if is_secured() { "https" } else { "http" }, free_address())
}

/// The flags that a server needs for a [`free_url`]. The prefix is `--` for clients and `--peer-` for members.
pub fn tls_flags(prefix: &str) -> Vec<String> {
    if is_secured() { MEMBER.flags(prefix) } else { Vec::new() }
}

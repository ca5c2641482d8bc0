//! The environment through which a command knows its locks, so that a nested `lock run` can re-enter them.
//!
//! The environment is only a hint: it can be stale, or come from another cluster. The keys of the lock decide.

use std::{
    env,
    ffi::{OsStr, OsString},
    os::unix::ffi::OsStrExt,
};

use bytes::Bytes;
use tenure_client::{Client, ClientError, LeaseId, Lock, claim_key, leases::ListRequest};

use crate::{cli::Protection, lease_secret, print};

const TOKEN: &str = "TENURE_TOKEN";
const LEASE: &str = "TENURE_LEASE";
/// `LEASE:TOKEN` for each lock further out, separated by commas.
const OUTER_LOCKS: &str = "TENURE_OUTER_LOCKS";

/// The variables for the command that runs under a lock.
pub fn environment(name: &[u8], lock: &Lock) -> Vec<(&'static str, OsString)> {
    let lease = lock.session().id();
    let token = lock.token();
    let mut outer = inherited();
    outer.retain(|claim| *claim != entry(lease, token));
    let mut variables = vec![
        ("TENURE_LOCK", OsStr::from_bytes(name).into()),
        ("TENURE_KEY", OsStr::from_bytes(&claim_key(name, lease)).into()),
        (TOKEN, token.to_string().into()),
        (LEASE, lease.to_string().into()),
        (OUTER_LOCKS, outer.join(",").into()),
    ];
    variables.extend(lock.session().secret().map(|secret| (lease_secret::VARIABLE, secret.into())));
    variables
}

/// A lock that is re-entered has the lease of the outer one, whatever this command asks for.
pub async fn warn_unless_protected(
    client: &Client,
    id: LeaseId,
    asked: Protection,
) -> Result<(), ClientError> {
    if !asked.holder_only && !asked.reserved {
        return Ok(());
    }
    for lease in client.list_leases(ListRequest { ids: vec![id.0], ..ListRequest::default() }).await?.leases {
        let missing = [
            ("--holder-only", asked.holder_only && !lease.holder_only),
            ("--reserved", asked.reserved && lease.reserved_for.is_empty()),
        ];
        for (flag, _) in missing.iter().filter(|(_, is_missing)| *is_missing) {
            print::warn(&format!(
                "{flag} has no effect, because the outer command holds the lock without it"
            ));
        }
    }
    Ok(())
}

/// The lease and token with which an outer `lock run` is in the queue of this lock. The re-entry checks that it holds the lock.
pub async fn outer_claim(client: &Client, name: &Bytes) -> Result<Option<(LeaseId, i64)>, ClientError> {
    let inherited = inherited();
    if inherited.is_empty() {
        return Ok(None);
    }
    let queue = client.lock_queue(name.clone()).await?;
    let mut claims = queue.places().iter().map(|key| (LeaseId(key.lease), key.create_revision));
    Ok(claims.find(|&(lease, token)| inherited.contains(&entry(lease, token))))
}

/// The entries of all locks that this process was started under.
fn inherited() -> Vec<String> {
    let outer = env::var(OUTER_LOCKS).unwrap_or_default();
    let mut entries: Vec<_> = outer.split_terminator(',').map(str::to_owned).collect();
    if let (Ok(lease), Ok(token)) = (env::var(LEASE), env::var(TOKEN)) {
        entries.push(format!("{lease}:{token}"));
    }
    entries
}

fn entry(lease: LeaseId, token: i64) -> String {
    format!("{lease}:{token}")
}

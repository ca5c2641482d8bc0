//! Reads the secret of holder-only leases from a flag or the environment. Only a client that knows the secret can renew such a lease.

use std::{env, ops::RangeInclusive};

use tenure_client::{
    Client, ClientError, LeaseId,
    leases::{LEASES_PER_REQUEST_MAX, ListRequest},
};

use crate::print;

pub const VARIABLE: &str = "TENURE_LEASE_SECRET";

/// The lengths of a secret that servers accept.
const BYTES: RangeInclusive<usize> = 16..=256;

pub fn parse(text: &str) -> Result<String, String> {
    if BYTES.contains(&text.len()) {
        Ok(text.to_owned())
    } else {
        Err(format!("must have {} to {} bytes", BYTES.start(), BYTES.end()))
    }
}

/// The value of the flag, or else of the variable. An invalid variable must not stop commands that need no secret.
pub fn or_variable(flag: Option<String>) -> Option<String> {
    flag.or_else(|| {
        let text = env::var(VARIABLE).ok().filter(|text| !text.is_empty())?;
        parse(&text).inspect_err(|why| print::warn(&format!("{VARIABLE} is ignored, because it {why}"))).ok()
    })
}

/// The client that uses the secret of the flag or the variable.
pub fn holder(client: &Client, flag: Option<String>) -> Client {
    client.with_lease_secret(&or_variable(flag).unwrap_or_default())
}

/// What to do if a renewal of these leases has failed because of the secret. The server refuses that like a missing permission.
pub async fn advice(client: &Client, ids: &[LeaseId], error: &ClientError) -> Option<String> {
    if !error.is_permission_denied() {
        return None;
    }
    let ids = ids.iter().take(LEASES_PER_REQUEST_MAX).map(|id| id.0).collect();
    let page = client.list_leases(ListRequest { ids, ..ListRequest::default() }).await.ok()?;
    let id = LeaseId(page.leases.iter().find(|lease| lease.holder_only)?.id);
    Some(format!("lease {id} is holder-only; set {VARIABLE} to its secret"))
}

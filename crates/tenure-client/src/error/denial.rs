//! Remembers which permission the last denied request lacked, so that commands can print a hint. This is a global variable, because
//! `ClientError` cannot carry the text: a new field or a changed message would break the programs that use it.

use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use tonic::Status;

use super::ClientError;

const TRAILER: &str = "tenure-missing-permission-bin";

pub(crate) const TO_RENEW: &str =
    "write permission for all keys of the lease, and its reservation or secret if it has one";

static LAST: Mutex<Option<String>> = Mutex::new(None);

/// What the last denied request of this process lacked, such as `write permission for /config/shop`. `None` if that is unknown, as with etcd.
///
/// The text is for people, and may change. All clients of the process share it, so it suits programs that act for one user.
pub fn last_missing_permission() -> Option<String> {
    LAST.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

/// Call it for each denial, so that none is explained with an earlier one.
pub(crate) fn remember(missing: Option<String>) {
    *LAST.lock().unwrap_or_else(PoisonError::into_inner) = missing;
}

/// The server names only the first key that it has refused. A key in a queue is of no use, because it differs for each lease.
pub(crate) fn remember_for_locks(names: &[Bytes]) {
    let prefixes = names.iter().map(|name| format!("{}/", String::from_utf8_lossy(name)));
    if last_missing_permission().is_some_and(|named| !prefixes.clone().any(|prefix| named.contains(&prefix)))
    {
        return;
    }
    let queues: Vec<_> = prefixes.map(|prefix| format!("{prefix} --prefix")).collect();
    remember(Some(format!("readwrite permission for {}", queues.join(" and "))));
}

/// Streams have no such trailer, but all renewals need the same.
pub(crate) fn remember_for_renewal(error: &ClientError) {
    if error.is_permission_denied() {
        remember(Some(TO_RENEW.to_owned()));
    }
}

pub(super) fn named_in(status: &Status) -> Option<String> {
    let text = status.metadata().get_bin(TRAILER)?.to_bytes().ok()?;
    Some(String::from_utf8_lossy(&text).into_owned())
}

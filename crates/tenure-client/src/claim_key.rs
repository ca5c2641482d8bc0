//! The key format of a *claim*: the key `NAME/LEASE_ID` with which a lease holds the lock `NAME`, or waits for it.

use bytes::Bytes;

use crate::{
    kv::{Compare, Delete, Txn},
    lease_id::LeaseId,
};

/// The key with which a lease holds a lock or waits for it: the name of the lock, a slash, and the lease ID in hex.
pub fn claim_key(lock: &[u8], id: LeaseId) -> Bytes {
    // etcd's clients and the server write negative IDs with a sign.
    let sign = if id.0 < 0 { "-" } else { "" };
    Bytes::from([lock, format!("/{sign}{:x}", id.0.unsigned_abs()).as_bytes()].concat())
}

/// Deletes only the claim with this token. So it does no harm if it is applied late.
pub(crate) fn deletion(key: Bytes, token: i64) -> Txn {
    Txn::new().when(Compare::create_revision(key.clone()).equal(token)).then(Delete::key(key))
}

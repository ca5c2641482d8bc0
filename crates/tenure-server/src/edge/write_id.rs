//! Parses the *write ID* in the metadata of a call. The cluster applies a write with an ID at most once, so the client can safely retry
//! it. See [`tenure_state::receipts`].

use std::borrow::Cow;

use prost::Message;
use sha2::{Digest, Sha256};
use tenure_state::ids::{WriteDigest, WriteId};
use tonic::codegen::http::{HeaderMap, HeaderName};
use tonic::{Request, Status};

use super::Context;
use crate::calls::caller::Caller;
use crate::driver::handle::Handle;
use crate::edge::capabilities;

/// A receipt count, a dash, and 32 random hex digits.
static WRITE_ID: HeaderName = HeaderName::from_static("tenure-write-id");
/// Asks for [`RECEIPT_COUNT`] in the response, as [`WRITE_ID`] does too.
static RECEIPTS: HeaderName = HeaderName::from_static("tenure-receipts");
pub(super) static RECEIPT_COUNT: HeaderName = HeaderName::from_static("tenure-receipt-count");

/// The methods that call [`Context::writer`].
const METHODS: [&str; 26] = [
    "/etcdserverpb.KV/Put",
    "/etcdserverpb.KV/DeleteRange",
    "/etcdserverpb.KV/Txn",
    "/etcdserverpb.KV/Compact",
    "/etcdserverpb.Maintenance/Alarm",
    "/etcdserverpb.Lease/LeaseGrant",
    "/etcdserverpb.Lease/LeaseRevoke",
    "/etcdserverpb.Auth/AuthEnable",
    "/etcdserverpb.Auth/AuthDisable",
    "/etcdserverpb.Auth/UserAdd",
    "/etcdserverpb.Auth/UserDelete",
    "/etcdserverpb.Auth/UserChangePassword",
    "/etcdserverpb.Auth/UserGrantRole",
    "/etcdserverpb.Auth/UserRevokeRole",
    "/etcdserverpb.Auth/RoleAdd",
    "/etcdserverpb.Auth/RoleDelete",
    "/etcdserverpb.Auth/RoleGrantPermission",
    "/etcdserverpb.Auth/RoleRevokePermission",
    "/tenure.v1.Leases/Grant",
    "/tenure.v1.Leases/GrantReserved",
    "/tenure.v1.Leases/GrantHolderOnly",
    "/tenure.v1.Leases/Revoke",
    "/tenure.v1.Leases/Break",
    "/tenure.v1.Caches/Allow",
    "/tenure.v1.Caches/Disallow",
    "/tenure.v1.Pools/Set",
];

pub(super) fn wants_count(headers: &HeaderMap) -> bool {
    headers.contains_key(&WRITE_ID) || headers.contains_key(&RECEIPTS)
}

/// The error for an ID that the method would ignore.
pub(super) fn misplaced(method: &str, headers: &HeaderMap) -> Option<Status> {
    (headers.contains_key(&WRITE_ID) && !METHODS.contains(&method))
        .then(|| Status::invalid_argument("tenure: this method does not support tenure-write-id"))
}

impl Context {
    /// The handle for the write of this request.
    pub(super) fn writer(&self, request: &Request<impl Message>) -> Result<Cow<'_, Handle>, Status> {
        let headers = request.metadata().as_ref();
        let mut handle = Cow::Borrowed(&self.handle);
        if handle.published_status().do_locks_wait() && capabilities::handles_lock_wait(headers) {
            handle = Cow::Owned(handle.without_lock_wait());
        }
        let Some(text) = headers.get(&WRITE_ID) else { return Ok(handle) };
        let (receipt_count, random) = text.to_str().ok().and_then(parse).ok_or_else(|| {
            Status::invalid_argument(
                "tenure: tenure-write-id must be a receipt count, a dash and 32 hex digits",
            )
        })?;
        // Another request with the same ID is another write. It must not get a reply that does not fit it.
        let hash = Sha256::new()
            .chain_update(random.to_be_bytes())
            .chain_update(Caller::of(request.extensions()).path)
            .chain_update([0])
            .chain_update(request.get_ref().encode_to_vec())
            .finalize();
        let digest = WriteDigest(*hash.first_chunk().expect("the hash has 32 bytes"));
        Ok(Cow::Owned(handle.once(WriteId { receipt_count, digest })))
    }
}

fn parse(text: &str) -> Option<(u64, u128)> {
    let (count, random) = text.split_once('-').filter(|(_, random)| random.len() == 32)?;
    Some((count.parse().ok()?, u128::from_str_radix(random, 16).ok()?))
}

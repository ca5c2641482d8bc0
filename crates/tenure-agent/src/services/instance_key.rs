//! Reads and replaces the key of a service instance, for `reconcile.rs` and `remote.rs`.

use tenure_client::{Client, ClientError, Compare, Get, Txn, etcdserverpb::RequestOp, mvccpb::KeyValue};

use super::instance::InstanceName;

/// Returns the key, and the revision of the store. A missing key has revision 0 and no lease.
pub(super) async fn read(client: &Client, name: &InstanceName) -> Result<(KeyValue, i64), ClientError> {
    let mut response = client.get(Get::key(name.instance_key())).await?;
    let missing = || KeyValue { key: name.instance_key().into(), ..KeyValue::default() };
    Ok((response.kvs.pop().unwrap_or_else(missing), response.header.unwrap_or_default().revision))
}

/// Changes the key and returns the revision, unless the key has changed since it was read.
pub(super) async fn swap(
    client: &Client,
    key: &KeyValue,
    change: impl Into<RequestOp>,
) -> Result<Option<i64>, ClientError> {
    let is_unchanged = Compare::mod_revision(key.key.clone()).equal(key.mod_revision);
    let response = client.txn(Txn::new().when(is_unchanged).then(change)).await?;
    Ok(response.succeeded.then(|| response.header.unwrap_or_default().revision))
}

//! Counts a call for its client, and refuses it if the client exceeds `--max-client-request-rate`.
//!
//! A call that releases an existing lease or *claim* (a key in the queue for a lock) is delayed instead. etcd's clients do not retry a
//! refused unlock and keep renewing the lease, so the lock would stay held. A client can also mark any call as a release, which at most
//! doubles its rate.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use tenure_proto::etcdserverpb::{self as pb, request_op};
use tenure_replica::effect::Failure;
use tenure_replica::input::{Consistency, LeaseQuery};
use tenure_state::command::Range;
use tenure_state::ids::LeaseId;
use tenure_state::key::KeyRange;
use tonic::Status;
use tonic::codegen::http::{Extensions, HeaderMap};

use super::Context;
use crate::calls::caller::Caller;
use crate::calls::over_limit;
use crate::driver::handle::Handle;
use crate::telemetry::clients::Client;

/// The methods that call [`Context::admit_release`].
const MAY_RELEASE: [&str; 6] = [
    "/etcdserverpb.KV/DeleteRange",
    "/etcdserverpb.KV/Txn",
    "/etcdserverpb.Lease/LeaseRevoke",
    "/tenure.v1.Leases/Revoke",
    "/v3lockpb.Lock/Unlock",
    "/v3electionpb.Election/Resign",
];
/// Slows a client that repeats a release without success.
const RELEASE_DELAY: Duration = Duration::from_millis(100);
/// Enough to leave as many queues as one transaction can enter by default.
const RELEASE_OPS_MAX: usize = 3 * 128;

/// What a request would give up.
pub(super) enum Release {
    Leases(Vec<LeaseId>),
    /// Each key on a lease counts as a claim, because etcd's clients name theirs in several ways.
    Keys(Vec<Bytes>),
}

pub(super) fn admit(
    ctx: &Context,
    user: Option<&Arc<str>>,
    headers: &HeaderMap,
    extensions: &Extensions,
) -> Result<(), Status> {
    let Some(caller) = extensions.get::<Arc<Caller>>() else { return Ok(()) };
    let client = caller.identify(&ctx.clients, user, headers);
    if !caller.class.is_limited() || ctx.clients.admits(client) {
        client.requests.add(1);
        return Ok(());
    }
    if MAY_RELEASE.contains(&caller.path) {
        caller.is_over_limit.store(true, Ordering::Relaxed);
        let is_marked = headers.get("tenure-release").is_some_and(|value| value == "true");
        caller.is_marked_as_release.store(is_marked, Ordering::Relaxed);
        return Ok(());
    }
    Err(refuse(ctx, caller, client))
}

impl Context {
    /// Completes [`admit`], now that the message is known.
    pub(super) async fn admit_release(
        &self,
        caller: &Caller,
        release: impl FnOnce() -> Option<Release>,
    ) -> Result<(), Status> {
        let Some(client) = caller.client().filter(|_| caller.is_over_limit.load(Ordering::Relaxed)) else {
            return Ok(());
        };
        if !caller.is_marked_as_release.load(Ordering::Relaxed) {
            let release = release().ok_or_else(|| refuse(self, caller, client))?;
            let exists = Box::pin(async {
                tokio::time::sleep(RELEASE_DELAY).await;
                release.exists(&self.handle).await
            });
            // After a failure, the write decides. For example, the user may be allowed to write the key, but not to read it.
            if exists.await == Ok(false) {
                return Err(refuse(self, caller, client));
            }
        }
        while !self.clients.admits_release(client) {
            Box::pin(tokio::time::sleep(RELEASE_DELAY)).await;
        }
        client.requests.add(1);
        Ok(())
    }
}

impl Release {
    pub(super) fn of_key(key: &Bytes) -> Option<Release> {
        (!key.is_empty()).then(|| Release::Keys(vec![key.clone()]))
    }

    pub(super) fn of_delete(delete: &pb::DeleteRangeRequest) -> Option<Release> {
        Release::of_key(&delete.key).filter(|_| delete.range_end.is_empty())
    }

    /// The transaction may only delete single keys, and read a few.
    pub(super) fn of_txn(txn: &pb::TxnRequest) -> Option<Release> {
        let mut keys = Vec::new();
        let mut unread = vec![txn];
        let mut op_count = 0;
        while let Some(txn) = unread.pop() {
            op_count += txn.compare.len() + txn.success.len() + txn.failure.len();
            if op_count > RELEASE_OPS_MAX {
                return None;
            }
            for op in txn.success.iter().chain(&txn.failure) {
                match op.request.as_ref()? {
                    request_op::Request::RequestDeleteRange(delete) if delete.range_end.is_empty() => {
                        keys.push(delete.key.clone())
                    }
                    request_op::Request::RequestRange(range)
                        if range.range_end.is_empty() || range.limit == 1 => {}
                    request_op::Request::RequestTxn(nested) => unread.push(nested),
                    _ => return None,
                }
            }
        }
        (!keys.is_empty()).then_some(Release::Keys(keys))
    }

    async fn exists(self, handle: &Handle) -> Result<bool, Failure> {
        match self {
            Release::Leases(ids) => {
                let query = LeaseQuery { limit: ids.len(), ids, is_brief: true, ..LeaseQuery::default() };
                Ok(!handle.lease_table(query, Consistency::Linearizable).await?.1.live.is_empty())
            }
            Release::Keys(keys) => {
                // After one linearizable read, this member is current enough for the others.
                let mut consistency = Consistency::Linearizable;
                for key in keys {
                    let mut pages = handle.range(Range::plain(KeyRange::One(key)), consistency);
                    consistency = Consistency::Serializable;
                    if pages.next().await?.1.records.iter().any(|record| !record.lease.is_none()) {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
        }
    }
}

fn refuse(ctx: &Context, caller: &Caller, client: &Client) -> Status {
    ctx.clients.count_limited(client);
    let origin = &client.origin;
    let program = client.program.as_str();
    if let Some(left_out) = ctx.refusal_log.should_log(&format!("{origin:?} {program}")) {
        let client = caller.address().map(tracing::field::display);
        let user = origin.user.as_deref();
        tracing::warn!(
            client,
            user,
            program,
            left_out,
            "refused a request, because the client exceeds --max-client-request-rate"
        );
    }
    over_limit()
}

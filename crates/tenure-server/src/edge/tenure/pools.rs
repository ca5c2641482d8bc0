//! The Pools service, with which workers join a pool and give up its slots. It writes plain keys with the caller's permissions.
//! [`balancer`] assigns the slots, and the crate `tenure-pool` describes the keys.

mod balancer;
mod txns;

use std::pin::pin;

use tenure_pool::{BATCH_LEN_MAX, Keys, RETURN_DELAY_MS_MAX, SLOTS_MAX, WORKERS_MAX};
use tenure_proto::leases::{self as pb, pools_server};
use tenure_proto::limits::TEXT_BYTES_MAX;
use tenure_replica::effect::Header;
use tenure_replica::input::Consistency;
use tenure_state::applied::{OpReply, TxnReply};
use tenure_state::command::{EXIT_FORMAT, Range, Txn};
use tenure_state::ids::LeaseId;
use tenure_state::key::KeyRange;
use tonic::{Request, Response, Status};

pub(crate) use self::balancer::balance_pools;
use crate::calls::caller::Caller;
use crate::driver::handle::Handle;
use crate::edge::{Context, errors};

pub(crate) struct Pools {
    ctx: Context,
}

impl Pools {
    pub(crate) fn new(ctx: Context) -> Pools {
        Pools { ctx }
    }

    async fn set_pool(
        &self,
        caller: &Caller,
        writer: &Handle,
        request: pb::SetPoolRequest,
    ) -> Result<Header, Status> {
        let keys = checked_keys(&request.pool, request.slots)?;
        if request.return_delay_ms > Some(RETURN_DELAY_MS_MAX) {
            return Err(invalid("the return delay of a pool must not be longer than a day"));
        }
        if self.slot_count(&request.pool).await?.is_none() && request.slots == 0 {
            return Err(missing(&request.pool));
        }
        Ok(write(caller, writer, txns::set(&keys, &request)).await?.0)
    }

    async fn join_pool(&self, caller: &Caller, request: pb::JoinPoolRequest) -> Result<Header, Status> {
        let pb::JoinPoolRequest { pool, lease, slots, rejoin, name, address, .. } = &request;
        let keys = checked_keys(pool, *slots)?;
        check_text("name", name)?;
        check_text("address", address)?;
        if *lease == 0 {
            return Err(invalid("a worker needs a lease"));
        }
        caller.subject().leases.push(LeaseId(*lease));
        loop {
            let stored = self.slot_count(pool).await?;
            match stored {
                None if *slots == 0 => return Err(missing(pool)),
                Some(stored) if ![0, stored].contains(slots) && !rejoin => {
                    return Err(Status::failed_precondition(format!(
                        "tenure: pool {pool} has {stored} slots, not {slots}; leave the number out, or change it with `tenure pool set`"
                    )));
                }
                _ => {}
            }
            let (header, reply) =
                write(caller, &self.ctx.handle, txns::join(&keys, &request, stored)).await?;
            match reply.responses.last() {
                // The number of slots has changed since it was read.
                _ if !reply.succeeded => {}
                Some(OpReply::Range(ready)) if ready.count > WORKERS_MAX as i64 => {
                    // The balancer ignores the workers beyond the limit, so this one has got no slot.
                    write(caller, &self.ctx.handle, txns::undo_join(&keys, *lease)).await?;
                    return Err(Status::failed_precondition(format!(
                        "tenure: pool {pool} has {WORKERS_MAX} workers already, which is the limit"
                    )));
                }
                _ => return Ok(header),
            }
        }
    }

    async fn release_slots(
        &self,
        caller: &Caller,
        request: pb::ReleaseSlotsRequest,
    ) -> Result<Header, Status> {
        let keys = checked_keys(&request.pool, 0)?;
        if request.slots.len() > BATCH_LEN_MAX {
            return Err(invalid(&format!("one request can release up to {BATCH_LEN_MAX} slots")));
        }
        Ok(write(caller, &self.ctx.handle, txns::release(&keys, &request)).await?.0)
    }

    /// `None` if the pool does not exist. Fails if a member would not balance it as the leader.
    async fn slot_count(&self, name: &str) -> Result<Option<u32>, Status> {
        let key = Keys::new(name).slot_count();
        let range = Range::plain(KeyRange::One(key.clone().into()));
        let (_, page) =
            self.ctx.handle.range(range, Consistency::Linearizable).next().await.map_err(errors::failure)?;
        if self.ctx.handle.published_status().entry_format() < EXIT_FORMAT {
            return Err(errors::needs_upgrade(
                "tenure: pools need a finished upgrade, but a member runs an older version, or holds the formats",
            ));
        }
        let Some(record) = page.records.first() else { return Ok(None) };
        record.value.small().and_then(tenure_pool::slot_count).map(Some).ok_or_else(|| {
            Status::failed_precondition(format!(
                "tenure: the key {key} has no number from 1 to {SLOTS_MAX}; delete it, or choose another name for the pool"
            ))
        })
    }
}

async fn write(caller: &Caller, handle: &Handle, txn: Txn) -> Result<(Header, TxnReply), Status> {
    caller.subject().add_txn(&txn, if caller.is_audited() { usize::MAX } else { 1 });
    let audited = caller.is_audited().then(|| txn.clone());
    let (header, reply) = handle.txn(txns::valid(txn)).await.map_err(errors::failure)?;
    if let Some(txn) = audited {
        caller.subject().applied(&txn, &reply);
    }
    Ok((header, reply))
}

fn checked_keys(pool: &str, slot_count: u32) -> Result<Keys, Status> {
    tenure_pool::check_name(pool).map_err(invalid)?;
    if slot_count > SLOTS_MAX {
        return Err(invalid(&format!("a pool can have up to {SLOTS_MAX} slots")));
    }
    Ok(Keys::new(pool))
}

/// Such a text is never evicted from memory, and is no reserved value of a claim.
fn check_text(field: &str, text: &str) -> Result<(), Status> {
    const { assert!(TEXT_BYTES_MAX <= tenure_state::value::SMALL_BYTES_MAX) };
    if text.len() > TEXT_BYTES_MAX || text.contains(char::is_control) {
        return Err(invalid(&format!(
            "the {field} of a worker can have up to {TEXT_BYTES_MAX} bytes, and no control characters"
        )));
    }
    Ok(())
}

fn invalid(why: &str) -> Status {
    Status::invalid_argument(format!("tenure: {why}"))
}

fn missing(pool: &str) -> Status {
    Status::not_found(format!("tenure: pool {pool} does not exist; to create it, give its number of slots"))
}

#[tonic::async_trait]
impl pools_server::Pools for Pools {
    async fn set(
        &self,
        request: Request<pb::SetPoolRequest>,
    ) -> Result<Response<pb::SetPoolResponse>, Status> {
        let writer = self.ctx.writer(&request)?;
        let (caller, request) = Caller::and_message(request);
        let work = pin!(async {
            let header = self.set_pool(&caller, &writer, request).await?;
            Ok(pb::SetPoolResponse { header: Some(self.ctx.header(header)) })
        });
        self.ctx.timed("Pools.Set", &caller, 0, work).await
    }

    async fn join(
        &self,
        request: Request<pb::JoinPoolRequest>,
    ) -> Result<Response<pb::JoinPoolResponse>, Status> {
        let (caller, request) = Caller::and_message(request);
        let work = pin!(async {
            let header = self.join_pool(&caller, request).await?;
            Ok(pb::JoinPoolResponse { header: Some(self.ctx.header(header)) })
        });
        self.ctx.timed("Pools.Join", &caller, 0, work).await
    }

    async fn release(
        &self,
        request: Request<pb::ReleaseSlotsRequest>,
    ) -> Result<Response<pb::ReleaseSlotsResponse>, Status> {
        let (caller, request) = Caller::and_message(request);
        let work = pin!(async {
            let header = self.release_slots(&caller, request).await?;
            Ok(pb::ReleaseSlotsResponse { header: Some(self.ctx.header(header)) })
        });
        self.ctx.timed("Pools.Release", &caller, 0, work).await
    }
}

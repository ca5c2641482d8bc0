//! Pools: numbered *slots*, such as partitions or worker IDs, that the cluster shares evenly among *workers*. Each slot is a lock.
//!
//! A worker starts with [`SessionOptions::pool`](crate::SessionOptions::pool). Programs that route requests to the holders of slots use
//! [`Client::follow_pool`].

mod assignments;
mod map;
mod worker;

use std::time::Duration;

use tenure_pool::{Keys, check_name};
use tenure_proto::leases::{JoinPoolResponse, ReleaseSlotsResponse, SetPoolRequest, SetPoolResponse};

#[doc(hidden)]
pub use self::assignments::{Assignment, Assignments, Update};
pub use self::{
    map::{PoolMap, SlotHolder},
    worker::{Slot, WorkerOptions},
};
use crate::{
    channel::{Client, Repeat, Rules},
    error::ClientError,
    kv::KeyRange,
};
#[doc(hidden)]
pub use tenure_proto::leases::{JoinPoolRequest, ReleaseSlotsRequest, SlotToken};

/// The keys of a pool, or of all pools. Workers need to read and write them, and [`Client::follow_pool`] to read them.
pub fn key_range(pool: Option<&str>) -> Result<KeyRange, ClientError> {
    Ok(KeyRange::prefix(match pool {
        Some(pool) => keys(pool)?.prefix(),
        None => tenure_pool::PREFIX.to_owned(),
    }))
}

fn keys(pool: &str) -> Result<Keys, ClientError> {
    check_name(pool).map(|()| Keys::new(pool)).map_err(|why| ClientError::Invalid { why })
}

/// 0 would mean that the request has no number.
fn checked(slot_count: Option<u32>) -> Result<u32, ClientError> {
    match slot_count {
        Some(0) => Err(ClientError::Invalid { why: "a pool needs at least one slot" }),
        count => Ok(count.unwrap_or(0)),
    }
}

impl Client {
    /// Creates a pool, or changes its settings. `None` keeps a setting. The running workers follow the change.
    ///
    /// `return_delay` is how long the slots of a [named](WorkerOptions::name) worker stay free after it has left. The default is zero.
    pub async fn set_pool(
        &self,
        pool: &str,
        slot_count: Option<u32>,
        return_delay: Option<Duration>,
    ) -> Result<(), ClientError> {
        let return_delay_ms = return_delay.map(|delay| u64::try_from(delay.as_millis()).unwrap_or(u64::MAX));
        let request = SetPoolRequest { pool: pool.to_owned(), slots: checked(slot_count)?, return_delay_ms };
        let set = self
            .unary(Repeat::Idempotent.with_id(), |channel| channel.unary("/tenure.v1.Pools/Set", &request));
        set.await.map(|SetPoolResponse { .. }| ())
    }

    /// Makes a lease a worker. [`Client::assignments`] then tells what it must do.
    #[doc(hidden)]
    pub async fn join_pool(&self, request: &JoinPoolRequest) -> Result<(), ClientError> {
        let joined =
            self.unary(Rules::HEDGED_WRITE, |channel| channel.unary("/tenure.v1.Pools/Join", request));
        joined.await.map(|JoinPoolResponse { .. }| ())
    }

    #[doc(hidden)]
    pub async fn release_slots(&self, request: &ReleaseSlotsRequest) -> Result<(), ClientError> {
        let released =
            self.unary(Rules::HEDGED_WRITE, |channel| channel.unary("/tenure.v1.Pools/Release", request));
        released.await.map(|ReleaseSlotsResponse { .. }| ())
    }
}

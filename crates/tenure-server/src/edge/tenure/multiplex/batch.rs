//! Collects the results of multiplexed calls for one message to the client, so that they share a frame and a write.

use std::sync::Arc;

use bytes::Bytes;
use tenure_proto::leases as pb;
use tonic::Status;

use crate::calls::caller::Slot;
use crate::calls::response_memory::{Delivery, carry};
use crate::edge::large;

/// A message takes no further responses once it has this many bytes of them. The client sees no result before the whole message has arrived.
const FULL_BYTES: usize = 32 << 10;

#[derive(Default)]
pub(super) struct Batch {
    pub(super) message: pb::MultiplexResponse,
    pub(super) held: Reservations,
    response_bytes: usize,
}

/// These are released only when the message was written. So unread results count towards the limits, on however many streams they wait.
#[derive(Default)]
pub(super) struct Reservations {
    pub(super) slots: Vec<Slot>,
    pub(super) deliveries: Vec<Arc<Delivery>>,
}

impl Batch {
    pub(super) fn add(&mut self, result: pb::CallResult) {
        self.response_bytes += result.response.len();
        self.message.results.push(result);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.message.results.is_empty() && self.message.ready.is_none() && self.message.closing.is_none()
    }

    pub(super) fn is_full(&self) -> bool {
        self.response_bytes >= FULL_BYTES
    }

    pub(super) fn encode(self) -> Result<Bytes, Status> {
        Ok(carry(large::encode(&self.message)?, self.held))
    }
}

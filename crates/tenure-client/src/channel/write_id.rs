//! Write IDs: idempotency keys that make it safe to retry a write. The cluster keeps a record (a *receipt*) of each recent write with an
//! ID, and does not apply that write again.
//!
//! An ID includes the number of receipts that the cluster had created before. From this number, the cluster can tell whether an ID is so
//! old that its receipt may have been dropped.

use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tenure_proto::etcdserverpb::StatusRequest;
use tonic::{
    Request,
    codegen::http::HeaderValue,
    metadata::{MetadataMap, MetadataValue},
};

use crate::clock::Moment;

/// A new ID needs a count that is at most this old.
const COUNT_AGE_MAX: Duration = Duration::from_secs(1);

/// An endpoint without receipts is asked again after this time, because it may have been upgraded.
const UNSUPPORTED_AGE_MAX: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct WriteId {
    value: HeaderValue,
    pub(super) created_at: Moment,
}

impl WriteId {
    pub(super) fn new(count: u64) -> WriteId {
        let value = format!("{count}-{:032x}", rand::random::<u128>());
        WriteId { value: value.try_into().expect("digits and letters"), created_at: Moment::now() }
    }

    pub(super) fn header(&self) -> (&'static str, &HeaderValue) {
        ("tenure-write-id", &self.value)
    }
}

/// Whether an endpoint passes write IDs on to a cluster that keeps receipts. etcd's gRPC proxy does not, whatever its cluster does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Support {
    Yes { count: u64 },
    No,
}

impl Support {
    pub(super) fn request() -> Request<StatusRequest> {
        let mut request = Request::new(StatusRequest {});
        request.metadata_mut().insert("tenure-receipts", MetadataValue::from_static("true"));
        request
    }

    /// Reads the response to [`Support::request`], or to a write with an ID.
    pub(super) fn of(headers: &MetadataMap) -> Support {
        let count = headers.get("tenure-receipt-count").and_then(|count| count.to_str().ok()?.parse().ok());
        count.map_or(Support::No, |count| Support::Yes { count })
    }
}

/// What an endpoint has said last, and when.
#[derive(Default)]
pub(super) struct KnownSupport(Mutex<Option<(Support, Moment)>>);

impl KnownSupport {
    /// `None` if the endpoint must be asked.
    pub(super) fn get(&self, needs_count: bool) -> Option<Support> {
        let (support, since) = (*self.lock())?;
        let age = since.until(Moment::now());
        let is_valid = match support {
            Support::Yes { .. } => !needs_count || age <= COUNT_AGE_MAX,
            Support::No => age <= UNSUPPORTED_AGE_MAX,
        };
        is_valid.then_some(support)
    }

    pub(super) fn set(&self, support: Support) {
        *self.lock() = Some((support, Moment::now()));
    }

    pub(super) fn forget(&self) {
        *self.lock() = None;
    }

    fn lock(&self) -> MutexGuard<'_, Option<(Support, Moment)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

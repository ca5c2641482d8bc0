//! Tells a client which permission its call lacks. etcd's clients match the message of the error, so the permission is in a trailer.
//!
//! A [`Need`] names only what the request has named. It never lists the keys of a lease.

use std::sync::{Arc, OnceLock};

use hyper::HeaderMap;
use tenure_state::Need;
use tonic::metadata::{MetadataMap, MetadataValue};

/// Binary, because keys need not be ASCII. Long keys are shortened.
const TRAILER: &str = "tenure-missing-permission-bin";

/// Belongs to one call. The main loop sets it before it answers.
#[derive(Clone, Default)]
pub(crate) struct MissingPermission(Arc<OnceLock<String>>);

impl MissingPermission {
    pub(crate) fn set(&self, need: &Need) {
        self.0.get_or_init(|| need.to_string());
    }

    pub(crate) fn add_to(&self, trailers: &mut HeaderMap) {
        let Some(text) = self.0.get() else { return };
        let mut metadata = MetadataMap::new();
        metadata.insert_bin(TRAILER, MetadataValue::from_bytes(text.as_bytes()));
        trailers.extend(metadata.into_headers());
    }
}

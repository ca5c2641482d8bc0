//! Selects keys by many prefixes at once. An agent names all services that it follows in one request.

use std::sync::Arc;

use bytes::Bytes;

/// A set of prefixes. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyPrefixes(Arc<[Bytes]>);

impl KeyPrefixes {
    pub fn new(mut prefixes: Vec<Bytes>) -> KeyPrefixes {
        prefixes.sort_unstable();
        prefixes.dedup_by(|longer, shorter| longer.starts_with(shorter));
        KeyPrefixes(prefixes.into())
    }

    /// In their order.
    pub fn as_slice(&self) -> &[Bytes] {
        &self.0
    }

    /// Whether the key has one of them.
    pub fn cover(&self, key: &[u8]) -> bool {
        // None is a prefix of another, so only the last one before the key can match.
        let before = &self.0[..self.0.partition_point(|prefix| **prefix <= *key)];
        before.last().is_some_and(|prefix| key.starts_with(prefix))
    }
}

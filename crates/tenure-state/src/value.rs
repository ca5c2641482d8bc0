//! The value of a record. An *inline* value is owned by its record, and is always in memory. A large value is usually *evictable*: the
//! member may drop it from memory once the checkpoint on disk has it.
//!
//! A record has only a weak reference to an evictable value. So a response that waits for a slow client does not keep the value in memory.

use alloc::sync::Weak;

use bytes::Bytes;

/// Values up to this size always stay in memory. Evicting them would save little, because the rest of a record is about as large.
pub const SMALL_BYTES_MAX: usize = 256;

#[derive(Clone, Debug)]
pub enum Value {
    Inline(Bytes),
    Evictable {
        len: usize,
        /// The hash of the whole record, so that a compaction can update the state's fingerprint without reading the value.
        fingerprint: u64,
        resident: Weak<Bytes>,
    },
}

impl Value {
    pub const EMPTY: Value = Value::Inline(Bytes::new());

    #[inline]
    pub fn len(&self) -> usize {
        match self {
            Value::Inline(bytes) => bytes.len(),
            Value::Evictable { len, .. } => *len,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The length if the value is evictable, or else 0.
    #[inline]
    pub fn evictable_len(&self) -> usize {
        if let Value::Evictable { len, .. } = self { *len } else { 0 }
    }

    /// `None` if the value is evicted. Outside the main loop, that can happen at any moment.
    #[inline]
    pub fn get(&self) -> Option<Bytes> {
        match self {
            Value::Inline(bytes) => Some(bytes.clone()),
            Value::Evictable { resident, .. } => resident.upgrade().as_deref().cloned(),
        }
    }

    pub fn is_evicted(&self) -> bool {
        matches!(self, Value::Evictable { resident, .. } if resident.strong_count() == 0)
    }

    /// The bytes, if there are at most [`SMALL_BYTES_MAX`]. The result does not depend on eviction, so it is the same on all members.
    pub fn small(&self) -> Option<&[u8]> {
        (self.len() <= SMALL_BYTES_MAX).then(|| &self.inline()[..])
    }

    /// # Panics
    ///
    /// If the value is evictable, even while it is in memory. Use [`Record::inlined`](crate::record::Record::inlined) first.
    #[inline]
    pub fn inline(&self) -> &Bytes {
        match self {
            Value::Inline(bytes) => bytes,
            Value::Evictable { .. } => panic!("an evictable value is fetched before it is used"),
        }
    }
}

impl<T: Into<Bytes>> From<T> for Value {
    fn from(bytes: T) -> Value {
        Value::Inline(bytes.into())
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Value) -> bool {
        match (self, other) {
            (Value::Evictable { fingerprint, .. }, Value::Evictable { fingerprint: other, .. }) => {
                fingerprint == other
            }
            _ => self.get() == other.get(),
        }
    }
}

impl Eq for Value {}

//! An *entry* of Consul's KV store: a key with its value, flags and lock. It is decoded from up to three keys of the cluster, its
//! *records*.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tenure_client::{LeaseId, mvccpb::KeyValue};

use super::{
    keys::{self, HOLDER, META, VALUES},
    session::SessionId,
};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) key: String,
    pub(crate) value: Bytes,
    pub(crate) flags: u64,
    pub(crate) lock_index: u64,
    pub(crate) session: Option<SessionId>,
    /// The key ends with its session.
    pub(crate) is_ephemeral: bool,
    /// It shows an item of a configuration set.
    pub(crate) is_item: bool,
    pub(crate) create_index: i64,
    pub(crate) modify_index: i64,
}

/// The content of the record [`META`].
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Meta {
    pub(super) flags: u64,
    pub(super) lock_index: u64,
    /// A session held the key when it was written.
    pub(super) locked: bool,
}

impl Meta {
    /// `None` if it needs no record.
    pub(super) fn encode(&self) -> Option<Vec<u8>> {
        (*self != Meta::default()).then(|| serde_json::to_vec(self).expect("all keys are texts"))
    }
}

impl Entry {
    /// The records must be in order. Those that belong to no value are skipped.
    pub(super) fn decode<'a>(records: impl IntoIterator<Item = &'a KeyValue>) -> impl Iterator<Item = Entry> {
        let mut records = records.into_iter().peekable();
        std::iter::from_fn(move || {
            let (value, key) = records.find_map(|record| Some((record, name(&record.key)?)))?;
            let mut meta = Meta::default();
            let mut session = None;
            let suffix = |record: &'a KeyValue| record.key.strip_prefix(&value.key[..]);
            while let Some(record) =
                records.next_if(|next| suffix(next).is_some_and(|rest| rest.starts_with(b"\0")))
            {
                if suffix(record) == Some(META.as_bytes()) {
                    meta = serde_json::from_slice(&record.value).unwrap_or_default();
                } else if suffix(record) == Some(HOLDER.as_bytes()) {
                    session = SessionId::decode(&record.value);
                }
            }
            Some(Entry {
                key,
                value: value.value.clone(),
                flags: meta.flags,
                lock_index: meta.lock_index,
                session,
                is_ephemeral: session.is_some_and(|session| session.lease() == LeaseId(value.lease)),
                is_item: false,
                create_index: value.create_revision,
                // The end of a session writes nothing. It has a revision of its own, so no later write gets this index.
                modify_index: value.mod_revision + i64::from(meta.locked && session.is_none()),
            })
        })
    }

    /// The records that a write of this entry leaves, in order. Only the value has its `create_revision`.
    pub(super) fn encode(&self) -> Vec<KeyValue> {
        let record = |suffix, value, lease| KeyValue {
            key: keys::beside(&self.key, suffix),
            value,
            lease,
            mod_revision: self.modify_index,
            ..KeyValue::default()
        };
        let lease = self.session.filter(|_| self.is_ephemeral).map_or(0, |id| id.lease().0);
        let value = KeyValue { create_revision: self.create_index, ..record("", self.value.clone(), lease) };
        let meta = Meta { flags: self.flags, lock_index: self.lock_index, locked: self.session.is_some() };
        let meta = meta.encode().map(|meta| record(META, meta.into(), lease));
        let holder = self.session.map(|id| record(HOLDER, id.to_string().into(), id.lease().0));
        [value].into_iter().chain(meta).chain(holder).collect()
    }
}

/// Consul's name for a key of the cluster, if it has the value of an entry.
pub(super) fn name(key: &[u8]) -> Option<String> {
    let name = key.strip_prefix(VALUES.as_bytes()).filter(|name| !name.is_empty() && !name.contains(&0))?;
    Some(String::from_utf8_lossy(name).into_owned())
}

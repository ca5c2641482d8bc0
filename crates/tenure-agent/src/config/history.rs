//! Reads the history of a configuration set, including the logged-in user who published each version.

use serde::{Deserialize, Serialize, Serializer, ser::SerializeMap};
use tenure_client::{ClientError, Get};

use super::{ConfigError, ConfigSet, Document, Order, Version, keys::history_key};

/// An entry of the history of a set.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct HistoryEntry {
    pub version: Version,
    /// The user who was logged in. Like the rest, the publishing program writes it, so only the audit log proves it.
    pub user: Option<String>,
    /// The order of the version's items.
    pub order: Order,
}

impl HistoryEntry {
    /// The items with their order. `None` if this is the deletion of the set.
    pub fn into_document(self) -> Option<Document> {
        Some(Document::new(self.version.items?, self.order))
    }
}

impl Serialize for HistoryEntry {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Version { version, published_at_unix_ms, by, items, forgotten } = &self.version;
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("version", version)?;
        map.serialize_entry("published_at_unix_ms", published_at_unix_ms)?;
        map.serialize_entry("author", &by.author)?;
        map.serialize_entry("note", &by.note)?;
        map.serialize_entry("items", &items.as_ref().map(|items| self.order.apply(items)))?;
        if !forgotten.is_empty() {
            map.serialize_entry("forgotten", forgotten)?;
        }
        if let Some(user) = &self.user {
            map.serialize_entry("user", user)?;
        }
        if self.order.is_kept() {
            map.serialize_entry("keeps_order", &true)?;
        }
        map.end()
    }
}

impl ConfigSet {
    /// Like [`ConfigSet::history`], with the users.
    pub async fn history_entries(&self) -> Result<Vec<HistoryEntry>, ConfigError> {
        let found = self.client.get(Get::prefix(history_key(&self.name))).await?;
        let mut entries =
            found.kvs.iter().map(|kv| self.entry(&kv.key, &kv.value)).collect::<Result<Vec<_>, _>>()?;
        entries.sort_by_key(|entry| entry.version.version);
        Ok(entries)
    }

    pub(super) fn entry(&self, key: &[u8], value: &[u8]) -> Result<HistoryEntry, ConfigError> {
        #[derive(Default, Deserialize)]
        #[serde(default)]
        struct Details {
            user: Option<String>,
            keeps_order: bool,
        }
        let damaged =
            |why: String| ConfigError::Damaged { set: String::from_utf8_lossy(key).into_owned(), why };
        let mut version: Version =
            serde_json::from_slice(value).map_err(|error| damaged(error.to_string()))?;
        let number = std::str::from_utf8(&key[history_key(&self.name).len()..])
            .ok()
            .and_then(|text| text.parse().ok());
        version.version = number.ok_or_else(|| damaged("the key must end with a number".to_owned()))?;
        let Details { user, keeps_order } = serde_json::from_slice(value).unwrap_or_default();
        let order =
            keeps_order.then(|| Order::of_json(&String::from_utf8_lossy(value)).within("items").clone());
        Ok(HistoryEntry { version, user, order: order.unwrap_or_default() })
    }

    /// The user for a new entry. The name in a token or a certificate is known only to the server, and etcd does not tell it.
    pub(super) async fn user(&self) -> Result<Option<String>, ConfigError> {
        if !self.client.has_credentials() {
            return Ok(None);
        }
        match self.client.identify().await {
            Err(ClientError::Unsupported { .. }) => Ok(None),
            name => Ok(Some(name?.user).filter(|user| !user.is_empty())),
        }
    }
}

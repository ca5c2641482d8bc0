//! Reads the history of a configuration set, including the logged-in user who published each version.

use serde::{Deserialize, Serialize};
use tenure_client::{ClientError, Get};

use super::{ConfigError, ConfigSet, Version, keys::history_key};

/// An entry of the history of a set.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct HistoryEntry {
    #[serde(flatten)]
    pub version: Version,
    /// The user who was logged in. Like the rest, the publishing program writes it, so only the audit log proves it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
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
        #[derive(Deserialize)]
        struct Login {
            user: String,
        }
        let damaged =
            |why: String| ConfigError::Damaged { set: String::from_utf8_lossy(key).into_owned(), why };
        let mut version: Version =
            serde_json::from_slice(value).map_err(|error| damaged(error.to_string()))?;
        let number = std::str::from_utf8(&key[history_key(&self.name).len()..])
            .ok()
            .and_then(|text| text.parse().ok());
        version.version = number.ok_or_else(|| damaged("the key must end with a number".to_owned()))?;
        Ok(HistoryEntry { version, user: serde_json::from_slice(value).ok().map(|Login { user }| user) })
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

//! Detects direct edits: writes to the key of a configuration set that added no version to its history, such as an `etcdctl put`.

use super::{
    ConfigError, ConfigSet, Stored,
    items::{Items, find, remove},
};

/// The key of a set differs from its newest version.
#[derive(Debug)]
#[non_exhaustive]
pub struct DirectEdit {
    /// The newest version.
    pub after_version: u64,
    /// The content of the key, without the items that this version has forgotten. `None` if the key was deleted, and an error if it is not a
    /// JSON object.
    pub items: Result<Option<Items>, ConfigError>,
}

impl ConfigSet {
    /// `None` if the key has the content of the newest version, or if there is no readable version to compare it with.
    pub async fn direct_edit(&self) -> Result<Option<DirectEdit>, ConfigError> {
        let Stored { mut items, versions, .. } = self.stored().await?;
        let Some(&after_version) = versions.last() else { return Ok(None) };
        let newest = match self.at(after_version).await {
            Err(ConfigError::Damaged { .. } | ConfigError::NoVersion { .. }) => return Ok(None),
            newest => newest?,
        };
        if let Ok(Some(items)) = &mut items {
            for item in &newest.forgotten {
                if let Some(path) = find(items, item) {
                    remove(items, &path);
                }
            }
        }
        let is_same = items.as_ref().is_ok_and(|items| *items == newest.items);
        Ok((!is_same).then_some(DirectEdit { after_version, items }))
    }
}

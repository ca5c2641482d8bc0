//! Detects direct edits: writes to the key of a configuration set that added no version to its history, such as an `etcdctl put`.

use super::{
    ConfigError, ConfigSet, Document, Stored,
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
        let Stored { mut document, versions, .. } = self.stored().await?;
        let Some(&after_version) = versions.last() else { return Ok(None) };
        let newest = match self.entry_at(after_version).await {
            Err(ConfigError::Damaged { .. } | ConfigError::NoVersion { .. }) => return Ok(None),
            newest => newest?,
        };
        if let Ok(Some(Document { items, .. })) = &mut document {
            for item in &newest.version.forgotten {
                if let Some(path) = find(items, item) {
                    remove(items, &path);
                }
            }
        }
        let published = newest.into_document().as_ref().map(Document::encode);
        let is_same =
            document.as_ref().is_ok_and(|stored| stored.as_ref().map(Document::encode) == published);
        let items = document.map(|stored| stored.map(|stored| stored.items));
        Ok((!is_same).then_some(DirectEdit { after_version, items }))
    }
}

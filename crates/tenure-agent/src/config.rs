//! Configuration sets. A set is a JSON object in one key. It is published as a whole, so readers never see half of a change.
//!
//! | key | content |
//! |---|---|
//! | `/config/<set>` | the items. `extends` names a set with further items |
//! | `/config-overrides/<set>/<item>` | a value that replaces an item until the lease of the key ends |
//! | `/config-overrides/<set>/.new/<item>` | empty, with the same lease: the override also creates the item |
//! | `/config-history/<set>/<n>` | the last 100 versions, each with its author, note and user |
//!
//! To publish with an etcd client, write the set and its next version in one transaction. Check in it that the set still has the revision
//! that you read. A write to the set alone takes effect too, but is missing from the history. A version looks like this:
//!
//! `{"author": "ann", "note": "", "published_at_unix_ms": 1766510369481, "items": {"workers": 9}}`
//!
//! If you are logged in, add your name as `"user"`.
//!
//! A tab after the JSON of a set says that the set keeps the [order](Order) of its names. Its versions have `"keeps_order": true`.
//!
//! To see all changes, watch the set, the prefix of its overrides, and the keys of the sets that it extends.
//!
//! ```no_run
//! # async fn demo() -> Result<(), Box<dyn std::error::Error>> {
//! use tenure_agent::config::ConfigSet;
//! use tenure_client::{Client, Options};
//!
//! let client = Client::new(["127.0.0.1:2379"], Options::default())?;
//! let mut reader = ConfigSet::new(&client, "shop")?.follow(Some("/var/lib/shop/config.json".as_ref())).await?;
//! loop {
//!     let config = reader.latest();
//!     println!("{} workers", config.get::<u32>("workers")?.unwrap_or(4));
//!     reader.changed().await;
//! }
//! # }
//! ```

mod changes;
mod complete;
mod copy_file;
mod direct_edit;
mod document;
mod error;
mod expiry;
pub mod files;
mod history;
pub mod items;
#[doc(hidden)]
pub mod keys;
mod last_change;
mod list;
mod order;
mod overrides;
mod permissions;
mod reader;
pub mod secrets;
pub(crate) mod tree;

use std::time::{SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use tenure_client::{Client, Compare, Delete, Get, KeyRange, Put, Txn, kv::records};

pub use complete::{Complete, EXTENDS, Layer, Origins, Override};
pub use direct_edit::DirectEdit;
pub use document::Document;
pub use error::ConfigError;
pub use history::HistoryEntry;
pub use list::{Deleted, Listed};
pub use order::{Order, Ordered};
pub use overrides::Expired;
pub use permissions::key_ranges;
pub use reader::{Latest, Reader};

#[doc(hidden)]
pub use self::{complete::Created, expiry::Expiry};
use self::{
    complete::parse,
    document::stored_order,
    items::{Items, assign, find, get, remove},
    keys::{forget_key, history_key, overrides_key, set_key, version_key},
};
use crate::names;

const VERSION_COUNT_MAX: u64 = 100;

/// A publish contains the set twice, and a request can have 1.5 MiB.
const SET_BYTES_MAX: usize = 512 * 1024;

/// A configuration set, which may not exist yet.
#[derive(Debug, Clone)]
pub struct ConfigSet {
    client: Client,
    name: String,
    /// See [`ConfigSet::if_unchanged`].
    expected_revision: Option<i64>,
}

/// Who changes something, and why.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Author {
    /// The name of the person or program. The cluster does not verify it.
    pub author: String,
    /// The reason for the change. It can be empty.
    #[serde(default)]
    pub note: String,
}

impl Author {
    /// Returns the author for a rollback to `version`. An empty note becomes `rollback to version N`.
    #[must_use]
    pub fn of_rollback(self, version: u64) -> Author {
        if self.note.is_empty() {
            Author { note: format!("rollback to version {version}"), ..self }
        } else {
            self
        }
    }
}

/// A version in the history of a set.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Version {
    /// The number of the version. Each publish increments it.
    #[serde(default)]
    pub version: u64,
    /// The time of the publish, by the clock of the publishing program.
    pub published_at_unix_ms: i64,
    /// Who published the version, and why.
    #[serde(flatten)]
    pub by: Author,
    /// `None` if this is the deletion of the set.
    pub items: Option<Items>,
    /// Items that were removed from the history later.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub forgotten: Vec<String>,
}

/// The stored state of a set, which is read before each change.
struct Stored {
    /// An error if another program has damaged the set.
    document: Result<Option<Document>, ConfigError>,
    mod_revision: i64,
    /// Whether one transaction has written the key and a version. That rules out a [`DirectEdit`].
    is_published: bool,
    /// The numbers of the versions in the history, in ascending order.
    versions: Vec<u64>,
}

impl ConfigSet {
    /// Creates a handle for the set `name`, without sending a request. Fails if the name is invalid.
    pub fn new(client: &Client, name: impl Into<String>) -> Result<ConfigSet, ConfigError> {
        let name = name.into();
        names::check(&name).map_err(|why| invalid("set", &name, why))?;
        Ok(ConfigSet { client: client.clone(), name, expected_revision: None })
    }

    /// Lets changes fail with [`ConfigError::Changed`] unless the set was last published at this revision. 0 means that it must not exist.
    #[must_use]
    pub fn if_unchanged(self, revision: i64) -> ConfigSet {
        ConfigSet { expected_revision: Some(revision), ..self }
    }

    /// The name of the set.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The set with everything that it extends, and with its overrides.
    pub async fn read(&self) -> Result<Complete, ConfigError> {
        Complete::read(&self.client, vec![self.name.clone()]).await
    }

    /// Like [`ConfigSet::read`], but also returns the order of [`Complete::items`].
    pub async fn read_ordered(&self) -> Result<(Complete, Order), ConfigError> {
        Complete::read_ordered(&self.client, vec![self.name.clone()]).await
    }

    /// Reads only the items that are stored in this set, including the item `extends`.
    pub async fn own(&self) -> Result<Items, ConfigError> {
        Ok(self.own_with_revision().await?.0)
    }

    /// Like [`ConfigSet::own`], but also returns the revision for [`ConfigSet::if_unchanged`].
    pub async fn own_with_revision(&self) -> Result<(Items, i64), ConfigError> {
        self.own_document().await.map(|(document, revision)| (document.items, revision))
    }

    /// Like [`ConfigSet::own_with_revision`], with the order of the items.
    pub async fn own_document(&self) -> Result<(Document, i64), ConfigError> {
        let Stored { document, mod_revision, .. } = self.stored().await?;
        Ok((document?.ok_or_else(|| ConfigError::NoSet(self.name.clone()))?, mod_revision))
    }

    /// Changes the items, and publishes the result. Returns the new version, or `None` if nothing changed. If somebody else publishes at the same
    /// time, `change` is called again with the new items, so no change is lost.
    pub async fn publish(
        &self,
        by: &Author,
        change: impl Fn(&mut Items) -> Result<(), ConfigError>,
    ) -> Result<Option<u64>, ConfigError> {
        self.replace(by, |old| {
            let mut items = old?;
            change(&mut items)?;
            Ok(items)
        })
        .await
    }

    /// Like [`ConfigSet::publish`], but also works if another program has damaged the set. After a [`DirectEdit`], both publish a
    /// version even if the items stay the same.
    pub async fn replace(
        &self,
        by: &Author,
        new: impl Fn(Result<Items, ConfigError>) -> Result<Items, ConfigError>,
    ) -> Result<Option<u64>, ConfigError> {
        self.replace_document(by, move |old| {
            let order = old.as_ref().map(|old| old.order.clone()).unwrap_or_default();
            Ok(Document::new(new(old.map(|old| old.items))?, order))
        })
        .await
    }

    /// Like [`ConfigSet::replace`], but also replaces the order. A change of only the order is a new version.
    pub async fn replace_document(
        &self,
        by: &Author,
        new: impl Fn(Result<Document, ConfigError>) -> Result<Document, ConfigError>,
    ) -> Result<Option<u64>, ConfigError> {
        let user = self.user().await?;
        loop {
            let mut stored = self.stored().await?;
            let old = stored.document.as_ref().ok().and_then(Option::as_ref).map(Document::encode);
            let document =
                new(std::mem::replace(&mut stored.document, Ok(None)).map(Option::unwrap_or_default))?;
            if old == Some(document.encode()) && (stored.is_published || self.direct_edit().await?.is_none())
            {
                return Ok(None);
            }
            let (txn, version) = self.checked_change(&stored, document, by, user.clone()).await?;
            if self.client.txn(txn).await?.succeeded {
                return Ok(Some(version));
            }
        }
    }

    /// Fails if these items cannot be published, for example because they are too large. It does not check the write permission.
    pub async fn check(&self, items: Items) -> Result<(), ConfigError> {
        let document = Document::new(items, Order::default());
        self.checked_change(&self.stored().await?, document, &Author::default(), None).await.map(drop)
    }

    /// Deletes the set and its overrides, but not its history. If the user [may read all sets](ConfigSet::may_read_all), this fails while
    /// another set extends it.
    pub async fn delete(&self, by: &Author) -> Result<u64, ConfigError> {
        let sees_children = ConfigSet::may_read_all(&self.client).await?;
        let user = self.user().await?;
        loop {
            let unchanged = if sees_children { self.while_not_extended().await? } else { Txn::new() };
            let stored = self.stored().await?;
            if stored.mod_revision == 0 {
                return Err(ConfigError::NoSet(self.name.clone()));
            }
            let (txn, version) = self.change(unchanged, &stored, None, by, user.clone())?;
            if self.client.txn(txn).await?.succeeded {
                return Ok(version);
            }
        }
    }

    /// Fails if another set extends this one. Otherwise, returns a transaction that fails if another set may have started to extend it
    /// since.
    async fn while_not_extended(&self) -> Result<Txn, ConfigError> {
        let sets = self.client.get(Get::prefix(set_key(""))).await?;
        for kv in &sets.kvs {
            let child = String::from_utf8_lossy(&kv.key[set_key("").len()..]).into_owned();
            if parse(&child, &kv.value)
                .is_ok_and(|items| items.get(EXTENDS) == Some(&self.name.clone().into()))
            {
                return Err(ConfigError::Extended { set: self.name.clone(), child });
            }
        }
        let revision = sets.header.map_or(0, |header| header.revision);
        let KeyRange { key, range_end } = KeyRange::prefix(set_key(""));
        Ok(Txn::new().when(Compare::mod_revision(key).less(revision + 1).up_to(range_end)))
    }

    /// All versions, the oldest first.
    pub async fn history(&self) -> Result<Vec<Version>, ConfigError> {
        Ok(self.history_entries().await?.into_iter().map(|entry| entry.version).collect())
    }

    /// The number of the newest version in the history, without reading the versions.
    pub async fn last_version(&self) -> Result<Option<u64>, ConfigError> {
        Ok(self.stored().await?.versions.pop())
    }

    /// One version of the history.
    pub async fn at(&self, version: u64) -> Result<Version, ConfigError> {
        Ok(self.entry_at(version).await?.version)
    }

    /// The items of a version with their order. Fails if the version is a deletion.
    pub async fn document_at(&self, version: u64) -> Result<Document, ConfigError> {
        let document = self.entry_at(version).await?.into_document();
        document.ok_or_else(|| ConfigError::Deletion { set: self.name.clone(), version })
    }

    /// Like [`ConfigSet::at`], with the user and the order.
    pub async fn entry_at(&self, version: u64) -> Result<HistoryEntry, ConfigError> {
        let found = self.client.get(Get::key(version_key(&self.name, version))).await?;
        match found.kvs.first() {
            Some(kv) => self.entry(&kv.key, &kv.value),
            None => {
                let versions = self.stored().await?.versions;
                Err(ConfigError::NoVersion { set: self.name.clone(), version, versions })
            }
        }
    }

    /// Publishes the content of an old version again. Items that were removed from the history keep their current value.
    pub async fn roll_back(&self, version: u64, by: &Author) -> Result<Option<u64>, ConfigError> {
        let HistoryEntry { version: Version { items, forgotten, .. }, order, .. } =
            self.entry_at(version).await?;
        let Some(old) = items else { return Err(ConfigError::Deletion { set: self.name.clone(), version }) };
        self.replace_document(by, |current| {
            let mut new = Document::new(old.clone(), order.clone());
            let current = current.unwrap_or_default();
            for item in &forgotten {
                if let (Some(path), Some(value)) = (find(&current.items, item), get(&current.items, item)) {
                    assign(&mut new.items, &path, value.clone());
                }
            }
            if order.is_kept() && !forgotten.is_empty() {
                new.order = Order::merged(&new.items, &[(&current.items, &current.order), (&old, &order)]);
            }
            Ok(new)
        })
        .await
    }

    /// Removes an item, such as a password, from all versions of the history. Returns how many contained it, and the revision after that. Until
    /// the history before this revision is compacted, the server still returns the old values to requests for old revisions.
    ///
    /// It combines [`ConfigSet::forget_in_versions`] and [`ConfigSet::forget_overrides`].
    pub async fn forget(&self, item: &str) -> Result<(usize, i64), ConfigError> {
        let forgotten = self.forget_in_versions(item).await?;
        self.forget_overrides(item).await?;
        Ok(forgotten)
    }

    /// Like [`ConfigSet::forget`], but past overrides keep their values.
    pub async fn forget_in_versions(&self, item: &str) -> Result<(usize, i64), ConfigError> {
        let mut count = 0;
        let mut revision = 0;
        for version in self.stored().await?.versions {
            let key = version_key(&self.name, version);
            while let Some(kv) = self.client.get(Get::key(key.clone())).await?.kvs.into_iter().next() {
                let mut entry = self.entry(&kv.key, &kv.value)?;
                let Some(items) = &mut entry.version.items else { break };
                let Some(path) = find(items, item) else { break };
                remove(items, &path);
                entry.version.forgotten.push(item.to_owned());
                let unchanged = Txn::new().when(Compare::mod_revision(key.clone()).equal(kv.mod_revision));
                let done = self.client.txn(unchanged.then(Put::new(key.clone(), encode(&entry)))).await?;
                if done.succeeded {
                    count += 1;
                    revision = done.header.map_or(0, |header| header.revision);
                }
            }
        }
        Ok((count, revision))
    }

    /// Erases the values of the item's past overrides from the timeline. Returns the current revision, or `None` if the user may not
    /// write overrides.
    pub async fn forget_overrides(&self, item: &str) -> Result<Option<i64>, ConfigError> {
        match self.client.delete(Delete::key(forget_key(&self.name, item))).await {
            Ok(done) => Ok(Some(done.header.map_or(0, |header| header.revision))),
            Err(error) if error.is_permission_denied() => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    fn too_large(&self, bytes: usize) -> ConfigError {
        ConfigError::TooLarge { what: format!("the set {}", self.name), bytes, max: SET_BYTES_MAX }
    }

    fn no_item(&self, item: &str) -> ConfigError {
        ConfigError::NoItem { set: self.name.clone(), item: item.to_owned() }
    }

    async fn stored(&self) -> Result<Stored, ConfigError> {
        let prefix = history_key(&self.name);
        let read =
            Txn::new().then(Get::key(set_key(&self.name))).then(Get::prefix(prefix.clone()).keys_only());
        let response = self.client.txn(read).await?;
        let set = records(&response, 0).first();
        let number = |key: &[u8]| std::str::from_utf8(&key[prefix.len()..]).ok()?.parse().ok();
        let mut versions: Vec<u64> = records(&response, 1).iter().filter_map(|kv| number(&kv.key)).collect();
        versions.sort_unstable();
        let mod_revision = set.map_or(0, |kv| kv.mod_revision);
        self.check_revision(mod_revision)?;
        let is_published = records(&response, 1).iter().any(|kv| kv.create_revision == mod_revision);
        let document =
            set.map(|kv| Ok(Document::new(parse(&self.name, &kv.value)?, stored_order(&kv.value))));
        Ok(Stored { document: document.transpose(), mod_revision, is_published, versions })
    }

    fn check_revision(&self, mod_revision: i64) -> Result<(), ConfigError> {
        match self.expected_revision {
            Some(expected) if expected != mod_revision => Err(ConfigError::Changed(self.name.clone())),
            _ => Ok(()),
        }
    }

    /// Reads the set `parent` and all sets that it extends.
    async fn parents(&self, parent: &str) -> Result<Complete, ConfigError> {
        let set = self.name.clone();
        if parent == set {
            return Err(ConfigError::Cycle(vec![set.clone(), set]));
        }
        names::check(parent).map_err(|why| invalid("set", parent, why))?;
        let parents = match Complete::read(&self.client, vec![parent.to_owned()]).await {
            Err(ConfigError::NoSet(parent)) => return Err(ConfigError::NoParent { set, parent }),
            Err(ConfigError::Client(error)) if error.is_permission_denied() => {
                return Err(ConfigError::ParentDenied { set, parent: parent.to_owned() });
            }
            parents => parents?,
        };
        let names = parents.names();
        match names.iter().position(|name| *name == set) {
            Some(end) => Err(ConfigError::Cycle([&[set][..], &names[..=end]].concat())),
            None => Ok(parents),
        }
    }

    /// Like [`ConfigSet::change`], but also checks the sets that the items extend.
    async fn checked_change(
        &self,
        stored: &Stored,
        document: Document,
        by: &Author,
        user: Option<String>,
    ) -> Result<(Txn, u64), ConfigError> {
        // Parsed items are large, so they are gone before the next wait.
        let extends = document.items.get(EXTENDS).map(|parent| parent.as_str().map(str::to_owned));
        let (mut txn, version) = self.change(Txn::new(), stored, Some(document), by, user)?;
        if let Some(parent) = extends {
            let parent = parent.ok_or_else(|| ConfigError::Extends(self.name.clone()))?;
            txn = self.parents(&parent).await?.unchanged(txn);
        }
        Ok((txn, version))
    }

    /// The transaction that writes the set and its history, and the number of the new version. It fails if something has changed meanwhile.
    fn change(
        &self,
        unchanged: Txn,
        stored: &Stored,
        document: Option<Document>,
        by: &Author,
        user: Option<String>,
    ) -> Result<(Txn, u64), ConfigError> {
        let key = set_key(&self.name);
        let number = stored.versions.last().map_or(1, |last| last + 1);
        let version_key = |version| version_key(&self.name, version);
        let value = document.as_ref().map(Document::encode);
        let (items, order) = document.map(|document| (document.items, document.order)).unzip();
        let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_millis() as i64);
        let version = Version {
            version: number,
            published_at_unix_ms: now,
            by: by.clone(),
            items,
            forgotten: Vec::new(),
        };
        let version = encode(&HistoryEntry { version, user, order: order.unwrap_or_default() });
        let change = match value {
            // The tab that marks an order does not count.
            Some(value) if value.trim_ascii_end().len() > SET_BYTES_MAX => {
                return Err(self.too_large(value.trim_ascii_end().len()));
            }
            // serde_json reserves some names, and limits nesting.
            Some(value) if !Document::decode(&value).is_ok_and(|read| read.encode() == value) => {
                return Err(ConfigError::Unreadable(self.name.clone()));
            }
            Some(value) => Txn::new().then(Put::new(key.clone(), value)),
            None => {
                let overrides = KeyRange::prefix(overrides_key(&self.name, ""));
                Txn::new().then(Delete::key(key.clone())).then(Delete::new(overrides))
            }
        };
        let mut txn = unchanged
            .when(Compare::mod_revision(key).equal(stored.mod_revision))
            .when(Compare::create_revision(version_key(number)).equal(0))
            .then(change)
            .then(Put::new(version_key(number), version));
        for old in stored.versions.iter().filter(|old| **old + VERSION_COUNT_MAX <= number) {
            txn = txn.then(Delete::key(version_key(*old)));
        }
        Ok((txn, number))
    }
}

fn invalid(kind: &'static str, name: &str, why: &'static str) -> ConfigError {
    ConfigError::Name { kind, name: name.to_owned(), why }
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("all names are texts")
}

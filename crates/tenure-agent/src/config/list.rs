//! Lists the configuration sets that exist, and the deleted ones whose history remains.

use std::collections::{BTreeMap, HashMap};

use serde::Serialize;
use tenure_client::{Client, Get, KeyRange, Txn, kv::records, mvccpb::KeyValue};

use super::{
    Author, Complete, ConfigError, ConfigSet, Version,
    keys::{NEW, PREFIXES, set_key},
};

const NAMES_PER_READ: i64 = 10_000;

/// A set in the list of all sets.
#[derive(Debug, Clone, Serialize)]
pub struct Listed {
    /// The name of the set.
    pub set: String,
    /// The newest version in the history. 0 if there is none, because the set was written by another program.
    pub version: u64,
    /// The number of overrides that apply. Overrides of removed items do not count.
    pub overrides: usize,
}

/// A set that has a history, but no longer exists.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct Deleted {
    /// The name of the set.
    pub set: String,
    /// The version that a rollback restores it from. `None` if that version is missing or damaged.
    pub version: Option<u64>,
    /// `None` if its key was deleted directly.
    pub deleted_at_unix_ms: Option<i64>,
    /// Who deleted it, and why. `None` if its key was deleted directly.
    #[serde(flatten)]
    pub by: Option<Author>,
}

impl ConfigSet {
    /// Lists all sets, each with its newest version and its number of overrides.
    pub async fn list(client: &Client) -> Result<Vec<Listed>, ConfigError> {
        ConfigSet::list_from(client, "", "", 0).await
    }

    /// Up to `limit` sets (0: all) whose names have this prefix, starting with the name `first`.
    #[doc(hidden)]
    pub async fn list_from(
        client: &Client,
        prefix: &str,
        first: &str,
        limit: usize,
    ) -> Result<Vec<Listed>, ConfigError> {
        let names = |keys: &[KeyValue], place: usize| -> Vec<String> {
            keys.iter()
                .map(|kv| String::from_utf8_lossy(&kv.key[PREFIXES[place].len()..]).into_owned())
                .collect()
        };
        let keys = KeyRange::between(set_key(first.max(prefix)), KeyRange::prefix(set_key(prefix)).range_end);
        let found = client.get(Get::new(keys).keys_only().limit(limit as i64)).await?;
        let sets = names(&found.kvs, 0);
        // Keys are not in the order of their sets: `a-b/` comes before `a/`.
        let folders = sets.iter().map(|set| format!("{set}/"));
        let (Some(low), Some(high)) = (folders.clone().min(), folders.max()) else { return Ok(Vec::new()) };
        let read = PREFIXES[1..].iter().fold(Txn::new(), |txn, prefix| {
            let end = KeyRange::prefix(format!("{prefix}{high}")).range_end;
            txn.then(Get::new(KeyRange::between(format!("{prefix}{low}"), end)).keys_only())
        });
        let response = client.txn(read).await?;
        let versions = names(records(&response, 0), 1);
        let overrides = names(records(&response, 1), 2);
        let (mut newest, mut counts) = (HashMap::<_, u64>::new(), HashMap::<_, usize>::new());
        for (set, version) in versions.iter().filter_map(|name| name.split_once('/')) {
            let newest = newest.entry(set).or_default();
            *newest = version.parse().unwrap_or(0).max(*newest);
        }
        for (set, item) in overrides.iter().filter_map(|name| name.split_once('/')) {
            *counts.entry(set).or_default() += usize::from(!item.starts_with(NEW));
        }
        let sets = sets.into_iter().map(|set| Listed {
            version: newest.get(set.as_str()).copied().unwrap_or(0),
            overrides: counts.get(set.as_str()).copied().unwrap_or(0),
            set,
        });
        let mut sets: Vec<_> = sets.collect();
        for listed in sets.iter_mut().filter(|listed| listed.overrides > 0) {
            match Complete::read(client, vec![listed.set.clone()]).await {
                Ok(complete) => listed.overrides = complete.own_override_count(),
                Err(ConfigError::Client(error)) => return Err(error.into()),
                // Its items are unknown, so all overrides count.
                Err(_) => {}
            }
        }
        Ok(sets)
    }

    /// Lists the deleted sets by name.
    pub async fn list_deleted(client: &Client) -> Result<Vec<Deleted>, ConfigError> {
        ConfigSet::list_deleted_from(client, "", "", usize::MAX).await
    }

    /// Up to `limit` deleted sets whose names have this prefix, starting with the name `first`.
    #[doc(hidden)]
    pub async fn list_deleted_from(
        client: &Client,
        prefix: &str,
        first: &str,
        limit: usize,
    ) -> Result<Vec<Deleted>, ConfigError> {
        let [sets, versions, _] = PREFIXES;
        let mut newest = BTreeMap::<String, u64>::new();
        each_name(client, versions, prefix, |name| {
            if let Some((set, version)) = name.split_once('/')
                && let Ok(version) = version.parse::<u64>()
            {
                let newest = newest.entry(set.to_owned()).or_default();
                *newest = version.max(*newest);
            }
        })
        .await?;
        each_name(client, sets, prefix, |set| _ = newest.remove(set)).await?;
        let mut deleted = Vec::new();
        for (name, version) in newest.split_off(first) {
            if deleted.len() < limit
                && let Ok(set) = ConfigSet::new(client, name)
            {
                deleted.push(set.deleted(version).await?);
            }
        }
        Ok(deleted)
    }

    async fn deleted(&self, newest: u64) -> Result<Deleted, ConfigError> {
        let mut last = self.readable_version(newest).await?;
        let deletion = last.take_if(|version| version.items.is_none());
        if last.is_none() {
            last = self.readable_version(newest.saturating_sub(1)).await?;
        }
        let (deleted_at_unix_ms, by) = deletion.map(|one| (one.published_at_unix_ms, one.by)).unzip();
        let version = last.filter(|last| last.items.is_some()).map(|last| last.version);
        Ok(Deleted { set: self.name.clone(), version, deleted_at_unix_ms, by })
    }

    async fn readable_version(&self, version: u64) -> Result<Option<Version>, ConfigError> {
        match self.at(version).await {
            Err(ConfigError::Damaged { .. } | ConfigError::NoVersion { .. }) => Ok(None),
            found => found.map(Some),
        }
    }
}

/// Visits the names in a folder of keys that have this prefix.
async fn each_name(
    client: &Client,
    folder: &str,
    prefix: &str,
    mut visit: impl FnMut(&str),
) -> Result<(), ConfigError> {
    let mut rest = KeyRange::prefix(format!("{folder}{prefix}"));
    loop {
        let page = client.get(Get::new(rest.clone()).keys_only().limit(NAMES_PER_READ)).await?;
        page.kvs.iter().for_each(|kv| visit(&String::from_utf8_lossy(&kv.key[folder.len()..])));
        let Some(last) = page.kvs.last().filter(|_| page.more) else { return Ok(()) };
        rest.key = [&last.key[..], b"\0"].concat().into();
    }
}

//! Lists the key ranges that a role needs in order to use a configuration set.

use serde_json::Value;
use tenure_client::{Client, ClientError, Get, KeyRange};

use super::{
    ConfigSet,
    complete::{CHAIN_LEN_MAX, EXTENDS, parse},
    error::ConfigError,
    invalid,
    keys::{PREFIXES, history_key, overrides_key, set_key},
};
use crate::names;

/// The keys of one set, or of all. Its users also need to read the [inherited keys](ConfigSet::inherited_key_ranges).
pub fn key_ranges(set: Option<&str>) -> Result<Vec<KeyRange>, ConfigError> {
    let Some(set) = set else { return Ok(PREFIXES.map(KeyRange::prefix).into()) };
    names::check(set).map_err(|why| invalid("set", set, why))?;
    Ok(content(set).into_iter().chain([KeyRange::prefix(history_key(set))]).collect())
}

fn content(set: &str) -> [KeyRange; 2] {
    [KeyRange::one(set_key(set)), KeyRange::prefix(overrides_key(set, ""))]
}

impl ConfigSet {
    /// The items and overrides of the sets that this one extends now, directly or not. The chain ends at a set that is missing or damaged.
    pub async fn inherited_key_ranges(&self) -> Result<Vec<KeyRange>, ClientError> {
        let mut chain = vec![self.name.clone()];
        while chain.len() < CHAIN_LEN_MAX
            && let Some(parent) = parent_of(&self.client, &chain[chain.len() - 1]).await?
            && !chain.contains(&parent)
        {
            chain.push(parent);
        }
        Ok(chain[1..].iter().flat_map(|set| content(set)).collect())
    }

    /// Whether the user may read all sets. Only then can [`ConfigSet::delete`] check that no other set extends this one.
    pub async fn may_read_all(client: &Client) -> Result<bool, ClientError> {
        match client.get(Get::prefix(set_key("")).count_only()).await {
            Err(error) if error.is_permission_denied() => Ok(false),
            counted => counted.map(|_| true),
        }
    }
}

async fn parent_of(client: &Client, set: &str) -> Result<Option<String>, ClientError> {
    let stored = client.get(Get::key(set_key(set))).await?.kvs.pop();
    Ok(match stored.and_then(|kv| parse(set, &kv.value).ok()?.remove(EXTENDS)) {
        Some(Value::String(parent)) if names::check(&parent).is_ok() => Some(parent),
        _ => None,
    })
}

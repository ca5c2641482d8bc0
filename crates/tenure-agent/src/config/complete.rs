//! Reads a *complete* configuration set: its own items, the items that it inherits through `extends`, and all overrides. Everything is
//! read at one revision.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use serde_json::Value;
use tenure_client::{
    Client, Compare, Get, LeaseId, Txn, etcdserverpb::TxnResponse, kv::records, mvccpb::KeyValue,
};

use super::{
    document::stored_order,
    error::ConfigError,
    items::{Items, assign, find, get, merge, typed},
    keys::{NEW, overrides_key, set_key},
    order::Order,
};

/// The item with the name of the set that this one extends.
pub const EXTENDS: &str = "extends";

/// A longer chain is a mistake. Its keys must also fit into one transaction.
pub const CHAIN_LEN_MAX: usize = 32;

/// A configuration set with its inherited items and its overrides. [`Complete::items`] returns the values that apply.
#[derive(Debug, Clone)]
pub struct Complete {
    /// The revision of the cluster at which all layers were read.
    pub revision: i64,
    /// The set itself, the set that it extends, and so on.
    pub layers: Vec<Layer>,
}

/// The items and overrides of one set in a chain of `extends`.
#[derive(Debug, Clone)]
pub struct Layer {
    /// The name of the set.
    pub set: String,
    /// The published items, and those that exist only as long as their overrides.
    pub items: Items,
    pub overrides: Vec<Override>,
    /// The revision at which the set was last published.
    pub mod_revision: i64,
}

/// A value that replaces that of an item until its lease ends.
#[derive(Debug, Clone, PartialEq)]
pub struct Override {
    /// The dotted name of the item, such as `log.level`.
    pub item: String,
    pub value: Value,
    /// The override ends with this lease.
    pub lease: LeaseId,
}

/// The items that exist only as long as their overrides, each after the name of its set.
pub type Created = HashSet<(String, String)>;

/// Finds where items come from, without searching all overrides for each; see [`Complete::origins`].
#[derive(Debug)]
pub struct Origins<'a>(Vec<(&'a Layer, HashMap<&'a str, &'a Override>)>);

impl<'a> Origins<'a> {
    /// The same as [`Complete::origin`].
    pub fn of(&self, item: &str) -> Option<(&'a Layer, Option<&'a Override>)> {
        self.0.iter().find_map(|(layer, overrides)| {
            let mut above = item.match_indices('.').filter_map(|(dot, _)| overrides.get(&item[..dot]));
            let found = above.find(|found| found.value.is_object()).or(overrides.get(item)).copied();
            let is_own =
                || get(&layer.items, item).is_some_and(|value| value.as_object().is_none_or(Items::is_empty));
            (found.is_some() || is_own()).then_some((*layer, found))
        })
    }
}

impl Complete {
    /// Reads the set `names[0]`. The other names are the sets that it extended at the last read; see [`Complete::names`]. If this chain
    /// is unchanged, one request is enough.
    pub async fn read(client: &Client, names: Vec<String>) -> Result<Complete, ConfigError> {
        Ok(Complete::read_ordered(client, names).await?.0)
    }

    /// Also returns the order of [`Complete::items`]. It is no field, because programs may construct this type.
    pub(super) async fn read_ordered(
        client: &Client,
        names: Vec<String>,
    ) -> Result<(Complete, Order), ConfigError> {
        Complete::read_with_created(client, names).await.map(|(complete, order, _)| (complete, order))
    }

    pub(super) async fn read_with_created(
        client: &Client,
        names: Vec<String>,
    ) -> Result<(Complete, Order, Created), ConfigError> {
        Complete::read_with(client, names, |set| Get::prefix(overrides_key(set, ""))).await
    }

    /// Reads a set as if there were no overrides.
    pub(super) async fn read_published(client: &Client, set: &str) -> Result<Complete, ConfigError> {
        Complete::read_with(client, vec![set.to_owned()], |set| {
            Get::prefix(overrides_key(set, "")).count_only()
        })
        .await
        .map(|(complete, ..)| complete)
    }

    async fn read_with(
        client: &Client,
        mut names: Vec<String>,
        overrides: fn(&str) -> Get,
    ) -> Result<(Complete, Order, Created), ConfigError> {
        let mut is_remembered = names.len() > 1;
        loop {
            let read = names
                .iter()
                .fold(Txn::new(), |txn, name| txn.then(Get::key(set_key(name))).then(overrides(name)));
            let response = match (client.txn(read).await, &names[..]) {
                // The set may no longer extend the forbidden one. Otherwise, reading one more set at a time finds it.
                (Err(error), _) if error.is_permission_denied() && is_remembered => {
                    is_remembered = false;
                    names.truncate(1);
                    continue;
                }
                (Err(error), [.., set, parent]) if error.is_permission_denied() => {
                    return Err(ConfigError::ParentDenied { set: set.clone(), parent: parent.clone() });
                }
                (response, _) => response?,
            };
            let revision = response.header.as_ref().map_or(0, |header| header.revision);
            let mut layers = Vec::<Layer>::new();
            let mut orders = Vec::new();
            let mut created = Created::new();
            let mut next = Some(names[0].clone());
            while let Some(name) = next.take() {
                if layers.iter().any(|layer| layer.set == name) {
                    let chain = layers.into_iter().map(|layer| layer.set).chain([name]).collect();
                    return Err(ConfigError::Cycle(chain));
                }
                if layers.len() == CHAIN_LEN_MAX {
                    return Err(ConfigError::LongChain(names.swap_remove(0)));
                }
                if names.get(layers.len()) != Some(&name) {
                    names.truncate(layers.len());
                    names.push(name);
                    break;
                }
                let place = 2 * layers.len();
                let (layer, extends) = layer(&name, layers.last(), &response, place, &mut created)?;
                layers.push(layer);
                orders.extend(records(&response, place).first().map(|kv| stored_order(&kv.value)));
                next = extends;
                if next.is_none() {
                    let complete = Complete { revision, layers };
                    let order = complete.order(&orders);
                    return Ok((complete, order, created));
                }
            }
        }
    }

    /// Merges the orders of the layers.
    pub(super) fn order(&self, orders: &[Order]) -> Order {
        if !orders.iter().any(Order::is_kept) {
            return Order::default();
        }
        let layers: Vec<_> = self.layers.iter().map(|layer| &layer.items).zip(orders).rev().collect();
        Order::merged(&self.items(), &layers)
    }

    /// Whether the cluster still has this content. It does not send the items again.
    pub(super) async fn is_current(&self, client: &Client) -> Result<bool, ConfigError> {
        let read = self.layers.iter().fold(self.unchanged(Txn::new()), |txn, layer| {
            txn.then(Get::prefix(overrides_key(&layer.set, "")))
        });
        let response = client.txn(read).await?;
        let has_same_overrides = |(place, layer): (usize, &Layer)| {
            overrides(&layer.set, records(&response, place)).0 == layer.overrides
        };
        Ok(response.succeeded && self.layers.iter().enumerate().all(has_same_overrides))
    }

    /// Applies a changed key from a watch, so that the set need not be read again. This works only for new items of a set that extends
    /// no other. Returns `false` if the caller must read the set again.
    pub fn take_in(&mut self, changed: &KeyValue) -> bool {
        let [layer] = &mut self.layers[..] else { return false };
        // The value of a deleted key is empty, and no JSON.
        let Ok(items) = parse(&layer.set, &changed.value) else { return false };
        // Only a read shows whether the override of an unpublished item creates it.
        let lacks_item = layer.overrides.iter().any(|found| find(&items, &found.item).is_none());
        if changed.key != set_key(&layer.set) || items.contains_key(EXTENDS) || lacks_item {
            return false;
        }
        layer.items = items;
        layer.mod_revision = changed.mod_revision;
        self.revision = changed.mod_revision;
        true
    }

    /// Merges all layers and overrides into the items that apply. A set takes precedence over the sets that it extends.
    pub fn items(&self) -> Items {
        let mut items = Items::new();
        for layer in self.layers.iter().rev() {
            merge(&mut items, &layer.items);
            for Override { item, value, .. } in &layer.overrides {
                // An item that was removed does not come back.
                if let Some(path) = find(&items, item) {
                    assign(&mut items, &path, value.clone());
                }
            }
        }
        items
    }

    /// How many overrides of the set itself apply.
    pub(super) fn own_override_count(&self) -> usize {
        let items = self.items();
        self.layers[0].overrides.iter().filter(|found| find(&items, &found.item).is_some()).count()
    }

    /// The set that the value of an item comes from, and the override if there is one. For many items, use [`Complete::origins`].
    pub fn origin(&self, item: &str) -> Option<(&Layer, Option<&Override>)> {
        self.origins().of(item)
    }

    /// Builds an index to look up the [origin](Complete::origin) of many items.
    pub fn origins(&self) -> Origins<'_> {
        let layers = self
            .layers
            .iter()
            .map(|layer| (layer, layer.overrides.iter().map(|found| (found.item.as_str(), found)).collect()));
        Origins(layers.collect())
    }

    /// The name of the set, followed by the names of the sets that it extends.
    pub fn names(&self) -> Vec<String> {
        self.layers.iter().map(|layer| layer.set.clone()).collect()
    }

    /// Lets a transaction fail if one of the sets has changed.
    pub fn unchanged(&self, txn: Txn) -> Txn {
        self.layers.iter().fold(txn, |txn, layer| {
            txn.when(Compare::mod_revision(set_key(&layer.set)).equal(layer.mod_revision))
        })
    }
}

/// Returns the layer of a set, and the name of the set that it extends.
fn layer(
    name: &str,
    child: Option<&Layer>,
    response: &TxnResponse,
    place: usize,
    created: &mut Created,
) -> Result<(Layer, Option<String>), ConfigError> {
    let Some(stored) = records(response, place).first() else {
        let set = name.to_owned();
        return Err(match child {
            Some(child) => ConfigError::NoParent { set: child.set.clone(), parent: set },
            None => ConfigError::NoSet(set),
        });
    };
    let mut items = parse(name, &stored.value)?;
    let extends = match items.remove(EXTENDS) {
        None => None,
        Some(Value::String(parent)) => Some(parent),
        Some(_) => return Err(ConfigError::Extends(name.to_owned())),
    };
    let (overrides, new) = overrides(name, records(response, place + 1));
    for Override { item, value, lease } in &overrides {
        if new.contains(&(item.clone(), *lease)) && find(&items, item).is_none() {
            items.insert(item.clone(), value.clone());
            created.insert((name.to_owned(), item.clone()));
        }
    }
    Ok((Layer { set: name.to_owned(), items, overrides, mod_revision: stored.mod_revision }, extends))
}

/// Returns the overrides of a set, and the items and leases of those that create their items.
fn overrides(set: &str, kvs: &[KeyValue]) -> (Vec<Override>, HashSet<(String, LeaseId)>) {
    let prefix = overrides_key(set, "");
    let mut overrides = Vec::new();
    let mut new = HashSet::new();
    for kv in kvs {
        let item = String::from_utf8_lossy(&kv.key[prefix.len()..]).into_owned();
        let lease = LeaseId(kv.lease);
        if let Some(item) = item.strip_prefix(NEW).filter(|_| kv.value.is_empty()) {
            new.insert((item.to_owned(), lease));
        } else {
            overrides.push(Override { item, value: typed(&String::from_utf8_lossy(&kv.value), None), lease });
        }
    }
    (overrides, new)
}

pub fn parse(set: &str, value: &Bytes) -> Result<Items, ConfigError> {
    serde_json::from_slice(value)
        .map_err(|error| ConfigError::Damaged { set: set.to_owned(), why: error.to_string() })
}

//! Configuration sets as Consul's keys. The item `log.level` of the set `shop` is `config/shop/log.level`. A request that
//! names the folder `config/shop/log/` finds it as `config/shop/log/level`.
//!
//! While a set exists, it hides the ordinary keys in its folder, and nobody can write there.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use hyper::StatusCode;
use serde_json::Value;
use tenure_agent::{
    config::{
        ConfigError, ConfigSet, Latest, Order,
        items::{Items, get},
        keys::set_key,
    },
    names,
};
use tenure_client::{Get, KeyRange};

use crate::{
    consul_store::{Entry, Operation, Selection},
    context::Context,
    copies::sets::{Followed, exists},
    problem::{Problem, Result},
};

pub(super) const PREFIX: &str = "config/";

/// A set at one moment.
pub(super) struct Shown {
    name: String,
    items: Arc<Items>,
    order: Order,
    pub(super) exists: bool,
    pub(super) index: i64,
    pub(super) age: Duration,
}

/// The name after `config/`, if a set can have it, and whether the path goes on into its folder.
pub(super) fn name(path: &str) -> Option<(&str, bool)> {
    let rest = path.strip_prefix(PREFIX)?;
    let (name, is_inside) = rest.split_once('/').map_or((rest, false), |(name, _)| (name, true));
    names::check(name).is_ok().then_some((name, is_inside))
}

/// The name of the set in whose folder the key is.
pub(super) fn folder(key: &str) -> Option<&str> {
    name(key).filter(|(_, is_inside)| *is_inside).map(|(name, _)| name)
}

/// The cluster's keys of the sets whose whole folder has this prefix.
pub(super) fn range(prefix: &str) -> Option<KeyRange> {
    let start = if PREFIX.starts_with(prefix) { "" } else { prefix.strip_prefix(PREFIX)? };
    (!start.contains('/')).then(|| KeyRange::prefix(set_key(start)))
}

/// Refuses operations in the folder of a set.
pub(in crate::consul) async fn protect(agent: &Context, operations: &[Operation]) -> Result<()> {
    let names: BTreeSet<_> = operations.iter().filter_map(|operation| folder(&operation.key)).collect();
    for name in names {
        if Box::pin(agent.client.get(Get::key(set_key(name)).count_only())).await?.count > 0 {
            let text = format!(
                "{PREFIX}{name}/ shows a configuration set; change it with `tenure config set`, or at /api/v1/config/{name}"
            );
            return Err(Problem::new(StatusCode::METHOD_NOT_ALLOWED, text));
        }
    }
    Ok(())
}

impl Shown {
    /// A missing set has the index of all sets. Spring then stops waiting for it once any has changed.
    pub(super) fn copy(agent: &Context, name: &str, followed: &Followed) -> Shown {
        let index = followed.shared_index();
        let latest = followed.latest.borrow();
        let index = if exists(&latest) { index } else { *agent.sets.any.borrow() };
        Shown {
            name: name.to_owned(),
            items: latest.items.clone(),
            order: latest.order.clone(),
            exists: exists(&latest),
            index,
            age: latest.age(),
        }
    }

    /// Reads the set from the cluster. If it has not changed, it keeps the index of the copy.
    pub(super) async fn read(agent: &Context, name: &str, copy: Option<Shown>) -> Result<Shown> {
        let (items, order, exists, index) = match ConfigSet::new(&agent.client, name)?.read_ordered().await {
            Err(ConfigError::NoSet(_)) => (Arc::default(), Order::default(), false, *agent.sets.any.borrow()),
            read => {
                let (complete, order) = read?;
                let Latest { items, changed_at, .. } = Latest::from(&complete);
                (items, order, true, changed_at)
            }
        };
        let read = Shown { name: name.to_owned(), items, order, exists, index, age: Duration::ZERO };
        let same = copy.filter(|copy| copy.has_same_content(&read));
        Ok(Shown { index: same.map_or(index, |copy| copy.index), ..read })
    }

    pub(super) fn has_same_content(&self, other: &Shown) -> bool {
        (self.exists, &self.items, &self.order) == (other.exists, &other.items, &other.order)
    }

    /// In the order of their keys. But if the set keeps its order, a list with values has that.
    pub(super) fn entries(&self, selection: Selection) -> Vec<Entry> {
        let folder = format!("{PREFIX}{}/", self.name);
        let entry = |key: String, value: &Value, order: &Order| Entry {
            key,
            value: if value.is_null() { String::new() } else { order.plain(value) }.into(),
            is_item: true,
            create_index: self.index,
            modify_index: self.index,
            ..Entry::default()
        };
        let path = selection.path();
        if let Selection::Key(key) = selection {
            let Some(item) = key.strip_prefix(&folder) else { return Vec::new() };
            let dotted = item.replace('/', ".");
            let element = || {
                let all = properties(&self.items, &self.order).into_iter();
                let matching = all.filter(|(name, _)| name.replace('/', ".") == dotted);
                matching.min_by_key(|(name, _)| *name != dotted).map(|(_, value)| (value, &self.order))
            };
            let named = |name: &str| Some((get(&self.items, name)?, self.order.of_item(&self.items, name)));
            let found =
                named(item).or_else(|| named(&dotted)).or_else(|| item.contains(['[', '/']).then(element)?);
            return found.map(|(value, order)| entry(key.to_owned(), value, order)).into_iter().collect();
        }
        let all = self.with_prefix(&folder, path).into_iter();
        let mut entries: Vec<_> = all.map(|(key, value)| entry(key, value, &Order::default())).collect();
        if self.order.is_kept() && matches!(selection, Selection::Tree(_)) {
            entries.reverse();
        } else {
            entries.sort_by(|one, other| one.key.cmp(&other.key));
        }
        entries
    }

    /// The keys that start with the prefix, and their values, the last one first. Slashes stand for dots, unless some names match as
    /// they are.
    fn with_prefix(&self, folder: &str, prefix: &str) -> Vec<(String, &Value)> {
        let all = properties(&self.items, &self.order);
        let keys = all.iter().map(|(name, value)| (format!("{folder}{name}"), *value));
        let mut found: Vec<_> = keys.filter(|(key, _)| key.starts_with(prefix)).collect();
        let Some(start) = prefix.strip_prefix(folder).filter(|start| found.is_empty() && start.contains('/'))
        else {
            return found;
        };
        let start = start.replace('/', ".");
        for (name, value) in all {
            let dotted = name.replace('/', ".");
            // `a.b/c` and `a.b.c` have the same key, which returns the latter.
            let is_hidden = dotted != name && get(&self.items, &dotted).is_some();
            if let Some(rest) = dotted.strip_prefix(&start).filter(|_| !is_hidden) {
                found.push((format!("{prefix}{}", rest.replace('.', "/")), value));
            }
        }
        found
    }
}

/// What a list is sorted by. All items of a set have its folder, so that a stable sort keeps their order.
pub(super) fn sort_key(entry: &Entry) -> &str {
    let set = folder(&entry.key).filter(|_| entry.is_item);
    set.map_or(&entry.key, |name| &entry.key[..=PREFIX.len() + name.len()])
}

/// The values, the last one first, with their names as properties: `log.level`, `hosts[0]`, `servers[0].port`.
/// Empty lists and objects have none.
fn properties<'a>(items: &'a Items, order: &'a Order) -> Vec<(String, &'a Value)> {
    let mut rest = order.leaves(items);
    let mut properties = Vec::new();
    while let Some((name, value, order)) = rest.pop() {
        match value {
            Value::Array(elements) => {
                rest.extend(
                    elements
                        .iter()
                        .enumerate()
                        .map(|(at, element)| (format!("{name}[{at}]"), element, order.of_element(at))),
                );
            }
            Value::Object(fields) => {
                let fields = order.fields(fields).into_iter();
                rest.extend(fields.map(|(field, value, order)| (format!("{name}.{field}"), value, order)));
            }
            _ => properties.push((name, value)),
        }
    }
    properties
}

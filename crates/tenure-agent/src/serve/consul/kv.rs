//! `/v1/kv/`: configuration sets as Consul's keys. The item `log.level` of the set `shop` is `config/shop/log.level`.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use hyper::StatusCode;
use serde::Serialize;

use super::query::{Read, with_index};
use crate::{
    config::{
        ConfigError, ConfigSet,
        items::{Items, get, leaves, plain},
    },
    serve::{
        copies::sets::exists,
        http::call::{Builder, Call, Response, content, json},
        problem::{Problem, Result},
    },
};

const PREFIX: &str = "config/";

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Pair {
    key: String,
    /// `null` if it is empty.
    value: Option<String>,
    flags: u64,
    lock_index: u64,
    create_index: u64,
    modify_index: u64,
}

pub(in crate::serve) async fn read(call: Call) -> Result<Response> {
    let (read, sets) = (Read::of(&call)?, &call.agent.sets);
    let key = call.path.first().map_or("", |key| key.trim_start_matches('/'));
    let is_list = call.query.switch("recurse")? || call.query.switch("keys")?;
    if is_list && PREFIX.starts_with(key) {
        return Err(Problem::invalid(
            "listing all keys is not supported; name a configuration set, as in /v1/kv/config/APP/",
        ));
    }
    let place = key.strip_prefix(PREFIX).map(|rest| rest.split_once('/').unwrap_or((rest, "")));
    let set = place.and_then(|(name, _)| ConfigSet::new(&call.agent.client, name).ok());
    let followed = match &set {
        Some(set) => Some(sets.follow(set.name()).await?),
        None => None,
    };
    // A missing set has the index of all sets. Spring then stops waiting for it once any has changed.
    let index = || match followed.as_ref().filter(|followed| exists(&followed.latest.borrow())) {
        Some(followed) => followed.index.clone(),
        None => sets.any.subscribe(),
    };
    let (mut any, mut own) = (sets.any.subscribe(), index());
    if read.blocks(*own.borrow_and_update()) {
        // Spring waits for one of its sets at a time.
        read.wait(&call.agent, if is_list { &mut any } else { &mut own }).await?;
    }
    let index = *index().borrow();
    let (Some(set), Some(followed), Some((_, item))) = (set, followed, place) else {
        return Ok(with_index(
            missing("the only keys are the items of configuration sets, as config/APP/ITEM"),
            index,
            Duration::ZERO,
        ));
    };
    let latest = followed.latest.borrow().clone();
    let (items, age) = match read.is_consistent {
        false => (latest.items.clone(), latest.age()),
        true => match set.read().await {
            Err(ConfigError::NoSet(_)) => Default::default(),
            complete => (complete?.items().into(), Duration::ZERO),
        },
    };
    let prefix = format!("{PREFIX}{}/", set.name());
    let response = if is_list {
        list(&call, &prefix, item, &items, index)?
    } else {
        one(&call, key, item, &items, index)?
    };
    Ok(with_index(response.unwrap_or_else(|| missing("")), index, age))
}

fn one(call: &Call, key: &str, item: &str, items: &Items, index: u64) -> Result<Option<Response>> {
    let Some(value) = get(items, item).or_else(|| get(items, &item.replace('/', "."))) else {
        return Ok(None);
    };
    Ok(Some(match call.query.switch("raw")? {
        true => content("text/plain; charset=utf-8", plain(value)),
        false => json(&[pair(key.to_owned(), &plain(value), index)]),
    }))
}

/// The items whose names begin with `start`.
fn list(call: &Call, prefix: &str, start: &str, items: &Items, index: u64) -> Result<Option<Response>> {
    let mut found: Vec<_> = leaves(items).into_iter().map(|(path, value)| (path.join("."), value)).collect();
    found.retain(|(item, _)| item.starts_with(start));
    found.sort_by(|(one, _), (other, _)| one.cmp(other));
    if found.is_empty() {
        return Ok(None);
    }
    if !call.query.switch("keys")? {
        let pairs = found.iter().map(|(item, value)| pair(format!("{prefix}{item}"), &plain(value), index));
        return Ok(Some(json(&pairs.collect::<Vec<_>>())));
    }
    let end = |item: &str| {
        let separator = call.query.text("separator")?;
        Some(start.len() + item[start.len()..].find(separator)? + separator.len())
    };
    let mut keys: Vec<_> = found
        .iter()
        .map(|(item, _)| format!("{prefix}{}", &item[..end(item).unwrap_or(item.len())]))
        .collect();
    keys.dedup();
    Ok(Some(json(&keys)))
}

fn pair(key: String, value: &str, index: u64) -> Pair {
    let value = (!value.is_empty()).then(|| BASE64_STANDARD.encode(value));
    Pair { key, value, flags: 0, lock_index: 0, create_index: index, modify_index: index }
}

/// The response for a missing key. It is no [`Problem`], because clients need its headers to wait for the key.
fn missing(why: &'static str) -> Response {
    content("text/plain; charset=utf-8", why).with_status(StatusCode::NOT_FOUND)
}

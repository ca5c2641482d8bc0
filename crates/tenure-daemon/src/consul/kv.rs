//! `/v1/kv/`: writes and deletions. `read` has the queries, and `sets` the configuration sets that appear among the keys.

mod read;
mod set_query;
pub(super) mod sets;

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use hyper::{StatusCode, header::CONTENT_LENGTH};
use serde::Serialize;
use tokio::task::spawn_blocking;

pub(crate) use self::read::read;
use super::query::{check_parameters, retryable, with_index};
use crate::{
    consul_store::{Entry, Operation, Refusal, SessionId, Verb},
    http::call::{Call, Response, encoded, invalid_parameter, json},
    problem::{Problem, Result},
};

/// Consul's limit for a value, and for the body of a transaction.
pub(super) const BODY_BYTES_MAX: usize = 512 << 10;

/// Consul has no limit. With percent-encoding, a key of this size still fits into the head of a request.
const KEY_BYTES_MAX: usize = 16 << 10;

/// Larger results are encoded on another thread, so that they delay no renewal.
const INLINE_BYTES_MAX: usize = 1 << 20;

/// An entry as Consul's JSON.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Pair<'a> {
    key: &'a str,
    /// `null` if it is empty, except for items: Spring would ignore them, and Micronaut would not start.
    value: Option<String>,
    flags: u64,
    lock_index: u64,
    create_index: i64,
    modify_index: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    session: Option<SessionId>,
}

impl<'a> From<&'a Entry> for Pair<'a> {
    fn from(entry: &'a Entry) -> Pair<'a> {
        let Entry { flags, lock_index, session, create_index, modify_index, .. } = *entry;
        let value = (entry.is_item || !entry.value.is_empty()).then(|| BASE64_STANDARD.encode(&entry.value));
        Pair { key: &entry.key, value, flags, lock_index, create_index, modify_index, session }
    }
}

pub(crate) async fn write(mut call: Call) -> Result<Response> {
    let verb = verb(&call, &[("cas", Verb::Cas), ("acquire", Verb::Lock), ("release", Verb::Unlock)])?;
    let operation = operation(&call, verb.unwrap_or(Verb::Set))?;
    let value = call.bytes(BODY_BYTES_MAX).await.map_err(|problem| too_large(&call, problem))?.into();
    apply(&call, Operation { value, ..operation }).await.map_err(retryable)
}

pub(crate) async fn delete(call: Call) -> Result<Response> {
    let verb = match verb(&call, &[("cas", Verb::DeleteCas), ("recurse", Verb::DeleteTree)])? {
        Some(Verb::DeleteTree) if !call.query.switch("recurse")? => None,
        verb => verb,
    };
    let operation = operation(&call, verb.unwrap_or(Verb::Delete))?;
    // A script sends this for `kv/$EMPTY/?recurse`.
    if operation.key.is_empty() && call.path.first().is_some_and(|path| !path.is_empty()) {
        return Err(Problem::invalid("the prefix has only slashes; to delete all keys, use /v1/kv/?recurse"));
    }
    apply(&call, operation).await.map_err(retryable)
}

/// The verb that a parameter selects.
fn verb(call: &Call, verbs: &[(&str, Verb)]) -> Result<Option<Verb>> {
    match verbs.iter().filter(|(name, _)| call.query.has(name)).collect::<Vec<_>>()[..] {
        [] => Ok(None),
        [(_, verb)] => Ok(Some(*verb)),
        [(one, _), (other, _), ..] => Err(Problem::invalid(format!("Conflicting flags: {one} and {other}"))),
    }
}

fn operation(call: &Call, verb: Verb) -> Result<Operation> {
    check_parameters(call)?;
    let query = &call.query;
    let number = |name| match query.parsed(name)? {
        None if query.has(name) => Err(invalid_parameter(name, "needs a number")),
        number => Ok(number.unwrap_or(0)),
    };
    Ok(Operation {
        verb,
        key: key(call, verb.is_for_tree())?.to_owned(),
        value: Bytes::new(),
        flags: number("flags")?,
        index: number("cas")?,
        session: query.text("acquire").or(query.text("release")).unwrap_or_default().to_owned(),
    })
}

async fn apply(call: &Call, operation: Operation) -> Result<Response> {
    let agent = &call.agent;
    let operations = [operation];
    sets::protect(agent, &operations).await?;
    if let [Operation { verb: Verb::Set, .. }] = operations {
        let [operation] = operations;
        return agent.consul_store.set(operation).await.map(|()| json(&true));
    }
    match Box::pin(agent.consul_store.apply(&operations)).await?.err().and_then(|mut failures| failures.pop())
    {
        None => Ok(json(&true)),
        Some((_, Refusal::Unmet(_))) => Ok(json(&false)),
        Some((_, Refusal::Session(why))) => Err(Problem::refused(why)),
    }
}

/// The key or the prefix in the path.
fn key(call: &Call, is_prefix: bool) -> Result<&str> {
    let key = call.path.first().map_or("", |key| key.trim_start_matches('/'));
    if key.is_empty() && !is_prefix {
        return Err(Problem::invalid("Missing key name"));
    }
    check_key(key).map(|()| key)
}

pub(super) fn check_key(key: &str) -> Result<()> {
    if key.len() > KEY_BYTES_MAX {
        return Err(Problem::invalid(format!("a key must not be longer than {KEY_BYTES_MAX} bytes")));
    }
    if key.contains('\0') { Err(Problem::invalid("a key must not contain a zero byte")) } else { Ok(()) }
}

/// Rewords the refusal of a large body. Vault looks for `is too large`, and other clients for the words before it.
pub(super) fn too_large(call: &Call, problem: Problem) -> Problem {
    if problem.status != StatusCode::PAYLOAD_TOO_LARGE {
        return problem;
    }
    let size = call.headers.get(CONTENT_LENGTH).and_then(|size| size.to_str().ok()).unwrap_or("more");
    let text = format!("Request body({size} bytes) too large, max size: {BODY_BYTES_MAX} bytes");
    Problem::new(problem.status, text + ". The value is too large for the KV store")
}

pub(super) async fn encode_without_blocking(
    entries: Vec<Entry>,
    encode: fn(&[Entry]) -> Bytes,
) -> Result<Response> {
    let size: usize =
        entries.iter().map(|entry| size_of::<Entry>() + entry.key.len() + entry.value.len()).sum();
    if size <= INLINE_BYTES_MAX {
        return Ok(encoded(encode(&entries)));
    }
    spawn_blocking(move || encode(&entries)).await.map(encoded).map_err(Problem::unavailable)
}

/// Adds the headers of an answer that comes from the cluster.
pub(super) fn with_revision(response: Response, revision: i64) -> Response {
    with_index(response, revision.cast_unsigned(), Duration::ZERO)
}

//! `/v1/txn`: several operations on keys, which take effect together or not at all. It also has the few operations on the catalog that
//! consul-esm sends.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use hyper::StatusCode;
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::{
    kv::{BODY_BYTES_MAX, Pair, check_key, encode_without_blocking, sets, too_large},
    query::{check_parameters, check_tenancy, retryable},
};
use crate::{
    consul::external_nodes::{self as external, CatalogOperation},
    consul_store::{Entry, Operation, Refusal, Verb},
    fields::{Fields, is_empty, is_same_name},
    http::{
        access::Need,
        call::{Builder, Call, Response, encode, json},
    },
    problem::{Problem, Result},
};

/// Consul's limit.
const OPERATIONS_MAX: usize = 128;

const VERBS: [(&str, Verb); 13] = [
    ("set", Verb::Set),
    ("cas", Verb::Cas),
    ("lock", Verb::Lock),
    ("unlock", Verb::Unlock),
    ("delete", Verb::Delete),
    ("delete-cas", Verb::DeleteCas),
    ("delete-tree", Verb::DeleteTree),
    ("get", Verb::Get),
    ("get-or-empty", Verb::GetOrEmpty),
    ("get-tree", Verb::GetTree),
    ("check-index", Verb::CheckIndex),
    ("check-session", Verb::CheckSession),
    ("check-not-exists", Verb::CheckNotExists),
];

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Results<'a> {
    results: Vec<BTreeMap<&'static str, Pair<'a>>>,
    errors: (),
}

pub(crate) async fn run(mut call: Call) -> Result<Response> {
    check_parameters(&call)?;
    let body = call.json_bytes(BODY_BYTES_MAX).await.map_err(|problem| too_large(&call, problem))?;
    let unreadable = |why: String| Problem::invalid(format!("Failed to parse body: {why}"));
    let objects: Option<Vec<Map<String, Value>>> =
        serde_json::from_str(&tenure_text::decode(&body).map_err(unreadable)?)
            .map_err(|error| unreadable(error.to_string()))?;
    let mut objects = objects.unwrap_or_default();
    if objects.len() > OPERATIONS_MAX {
        let text = format!("Transaction contains too many operations ({} > {OPERATIONS_MAX})", objects.len());
        return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, text));
    }
    let is_short = objects.len() <= 2;
    let on_catalog = objects.pop_if(|last| is_short && is_on_catalog(last));
    let mut operations = Vec::new();
    let mut mistakes = Vec::new();
    for (place, object) in objects.into_iter().enumerate() {
        match operation(object).map_err(|problem| unreadable(format!("operation {place}: {problem}")))? {
            Ok(operation) => operations.push(operation),
            Err(why) => mistakes.push((place, why)),
        }
    }
    if !mistakes.is_empty() {
        return Ok(failed(mistakes));
    }
    sets::protect(&call.agent, &operations).await.map_err(retryable)?;
    if let Some(object) = on_catalog {
        return run_on_catalog(&call, object, operations.first()).await;
    }
    Ok(match call.agent.consul_store.apply(&operations).await.map_err(retryable)? {
        Ok(entries) => {
            let results = |entries: &[Entry]| {
                let results = entries.iter().map(|entry| BTreeMap::from([("KV", Pair::from(entry))]));
                encode(&Results { results: results.collect(), errors: () })
            };
            encode_without_blocking(entries, results).await?
        }
        Err(failures) => failed(
            failures.into_iter().map(|(place, Refusal::Unmet(why) | Refusal::Session(why))| (place, why)),
        ),
    })
}

fn is_on_catalog(operation: &Map<String, Value>) -> bool {
    operation.iter().any(|(name, value)| {
        !is_empty(value) && ["Check", "Node"].iter().any(|kind| is_same_name(name, kind))
    })
}

async fn run_on_catalog(
    call: &Call,
    object: Map<String, Value>,
    on_key: Option<&Operation>,
) -> Result<Response> {
    let (operation, check) = CatalogOperation::read(Fields::new(object))?;
    call.caller.require(Need::App)?;
    if on_key.is_some_and(|one| !matches!(one.verb, Verb::Set | Verb::Cas | Verb::Delete | Verb::DeleteCas)) {
        return Err(Problem::invalid(
            "before a Check or a Node, a key can only have set, cas, delete or delete-cas",
        ));
    }
    let (revision, entries) = match external::apply(&call.agent, &operation, on_key).await {
        Ok(Ok(applied)) => applied,
        Ok(Err(Refusal::Unmet(why) | Refusal::Session(why))) => return Ok(failed([(0, why)])),
        Err(problem) if problem.status == StatusCode::CONFLICT => {
            return Ok(failed([(usize::from(on_key.is_some()), problem.message)]));
        }
        Err(problem) => return Err(retryable(problem)),
    };
    super::external_sessions::end_after_write(&call.agent, operation.node()).await;
    let mut results: Vec<_> = entries.iter().map(|entry| json!({"KV": Pair::from(entry)})).collect();
    if let Some(mut check) = check {
        check.retain(|name, _| !is_same_name(name, "ModifyIndex"));
        check.insert("ModifyIndex".to_owned(), revision.into());
        results.push(json!({"Check": check}));
    }
    Ok(json(&json!({"Results": results, "Errors": null})))
}

/// The inner error is one that Consul reports as a failed operation.
fn operation(object: Map<String, Value>) -> Result<Result<Operation, String>> {
    let mut outer = Fields::new(object);
    if let Some(name) = ["Node", "Service", "Check", "Session"].into_iter().find(|name| outer.is_set(name)) {
        return Err(outer.invalid(
            name,
            "is not supported; a transaction can only have operations on keys, or one on a check or a node after at most one on a key",
        ));
    }
    let kv = outer.required("KV")?;
    let mut fields = outer.inner("KV", kv)?;
    outer.finish()?;
    let (verb, key): (String, String) = (fields.or_default("Verb")?, fields.or_default("Key")?);
    check_key(&key)?;
    let value = BASE64_STANDARD.decode(fields.or_default::<String>("Value")?.replace(['\r', '\n'], ""));
    let value = value.map_err(|error| fields.invalid("Value", format!("is not base64: {error}")))?.into();
    let flags = fields.or_default("Flags")?;
    let index = fields.or_default("Index")?;
    let session = fields.or_default("Session")?;
    check_tenancy(&mut fields)?;
    fields.finish()?;
    Ok(match VERBS.iter().find(|(name, _)| *name == verb) {
        None => Err(format!("unknown KV verb {verb:?}")),
        Some((_, verb)) if key.is_empty() && *verb != Verb::DeleteTree => Err("Must provide key".to_owned()),
        Some(&(_, verb)) => Ok(Operation { verb, key, value, flags, index, session }),
    })
}

fn failed(failures: impl IntoIterator<Item = (usize, String)>) -> Response {
    let errors: Vec<_> =
        failures.into_iter().map(|(place, why)| json!({"OpIndex": place, "What": why})).collect();
    json(&json!({"Results": null, "Errors": errors})).with_status(StatusCode::CONFLICT)
}

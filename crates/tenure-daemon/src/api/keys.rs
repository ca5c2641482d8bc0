//! The HTTP routes that list, read, write, delete and explain keys. A key can contain any bytes, so it is a query parameter and not part
//! of the path. Its `ETag` is its revision.

use bytes::Bytes;
use hyper::StatusCode;
use serde::Serialize;
use tenure_client::{Client, Compare, Delete, Get, KeyRange, Put, Txn, etcdserverpb::RequestOp};
use tenure_reports::{
    explain::explain_key,
    view::{self, Text},
};

use super::{expected_revision, secrets::Secrets, with_tag};
use crate::{
    http::{
        call::{BODY_BYTES_MAX, Call, Response, json},
        live,
        pages::{Page, Paging},
    },
    problem::{Problem, Result},
};

#[derive(Serialize)]
#[serde(untagged)]
enum Row {
    Key(view::KeyValue),
    /// All keys that begin with this prefix, which ends with the separator.
    Folder {
        prefix: Text,
        count: i64,
    },
}

#[derive(Clone)]
struct Listing {
    prefix: Bytes,
    separator: Bytes,
    paging: Paging,
    secrets: Secrets,
}

pub(crate) async fn list(call: Call) -> Result<Response> {
    let prefix = call.query.bytes("prefix");
    let separator = call.query.bytes("separator");
    let listing =
        Listing { prefix, separator, paging: Paging::of(&call.query)?, secrets: Secrets::of(&call) };
    listing.secrets.check(&listing.prefix)?;
    live::respond(&call, move |agent| {
        let listing = listing.clone();
        async move { listing.read(&agent.client).await }
    })
    .await
}

impl Listing {
    /// Reads a page. It skips each folder with a new read, so its cost does not depend on the number of keys below.
    async fn read(&self, client: &Client) -> Result<Page<Row>> {
        let KeyRange { key, range_end } = KeyRange::prefix(self.prefix.clone());
        let mut start = key.max(self.paging.start.clone().into());
        let mut rows = Vec::new();
        let mut revision = 0;
        let mut limit = self.paging.limit + 1;
        loop {
            let read = Get::new(KeyRange::between(start, range_end.clone())).keys_only().limit(limit as i64);
            let found = client.get(read.revision(revision)).await?;
            if revision == 0 {
                revision = found.header.unwrap_or_default().revision;
            }
            // Until now, it also counted the keys after it.
            if let Some(Row::Folder { count, .. }) = rows.last_mut().filter(|_| limit == 1) {
                *count -= found.count;
            }
            let mut next =
                found.kvs.last().filter(|_| found.more).map(|last| [&last.key, &b"\0"[..]].concat().into());
            limit = self.paging.limit + 1;
            for (kv, rest_count) in found.kvs.into_iter().zip((0..=found.count).rev()) {
                let folder = self.folder(&kv.key);
                if let Some(hidden) = self.secrets.around(folder.as_ref().unwrap_or(&kv.key)) {
                    next = Some(hidden.range_end);
                    break;
                }
                if rows.len() == self.paging.limit {
                    return Ok(Page::new(rows, folder.as_ref().unwrap_or(&kv.key)));
                }
                let Some(prefix) = folder else {
                    rows.push(Row::Key(view::KeyValue { value: None, ..kv.into() }));
                    continue;
                };
                // A prefix of bytes 0xff has no end.
                next = Some(KeyRange::prefix(prefix.clone()).range_end).filter(|end| *end > prefix);
                rows.push(Row::Folder { prefix: Text(prefix), count: rest_count });
                // Folders usually follow each other.
                limit = 1;
                break;
            }
            let Some(next) = next else { return Ok(Page::new(rows, b"")) };
            start = next;
        }
    }

    fn folder(&self, key: &Bytes) -> Option<Bytes> {
        let length = Some(self.separator.len()).filter(|length| *length > 0)?;
        let at = key[self.prefix.len()..].windows(length).position(|part| part == self.separator)?;
        Some(key.slice(..self.prefix.len() + at + length))
    }
}

pub(crate) async fn read(call: Call) -> Result<Response> {
    let get = Get::key(key(&call)?).revision(call.query.parsed("revision")?.unwrap_or(0));
    let kv = call.agent.client.get(get).await?.kvs.pop().ok_or_else(missing)?;
    let revision = kv.mod_revision;
    Ok(with_tag(json(&view::KeyValue::from(kv)), revision))
}

/// The body is the value, byte for byte. The key keeps its lease.
pub(crate) async fn write(mut call: Call) -> Result<Response> {
    let key = key(&call)?;
    let value = Bytes::from(call.bytes(BODY_BYTES_MAX).await?);
    let expected = expected_revision(&call)?;
    loop {
        let revision = match expected {
            Some(revision) => revision,
            None => call
                .agent
                .client
                .get(Get::key(key.clone()).keys_only())
                .await?
                .kvs
                .first()
                .map_or(0, |kv| kv.mod_revision),
        };
        let put = Put::new(key.clone(), value.clone());
        match swap(&call, &key, revision, if revision == 0 { put } else { put.ignore_lease() }).await {
            Err(problem) if problem.status == StatusCode::PRECONDITION_FAILED && expected.is_none() => {}
            header => {
                let header = header?;
                let revision = header.revision;
                let put = view::Put { header, lease: None, ttl: None, detached_from: None, prev_kv: None };
                return Ok(with_tag(json(&put), revision));
            }
        }
    }
}

pub(crate) async fn delete(call: Call) -> Result<Response> {
    let key = key(&call)?;
    let deleted = match expected_revision(&call)? {
        Some(revision) => {
            let header = swap(&call, &key, revision, Delete::key(key.clone())).await?;
            view::Delete { header, deleted: i64::from(revision != 0), prev_kvs: Vec::new() }
        }
        None => call.agent.client.delete(Delete::key(key)).await?.into(),
    };
    if deleted.deleted == 0 { Err(missing()) } else { Ok(json(&deleted)) }
}

/// Changes a key if it has this revision.
async fn swap(call: &Call, key: &Bytes, revision: i64, change: impl Into<RequestOp>) -> Result<view::Header> {
    let txn = Txn::new().when(Compare::mod_revision(key.clone()).equal(revision)).then(change);
    let response = call.agent.client.txn(txn).await?;
    if !response.succeeded {
        return Err(Problem::new(
            StatusCode::PRECONDITION_FAILED,
            "the key has changed since it was read; read it again",
        ));
    }
    Ok(response.header.into())
}

pub(crate) async fn explain(call: Call) -> Result<Response> {
    let mut explanation = explain_key(&call.agent.client, &key(&call)?).await?;
    if let Some(of_lease) = &mut explanation.lease {
        Secrets::of(&call).hide_keys(&mut of_lease.lease);
    }
    Ok(json(&explanation))
}

fn key(call: &Call) -> Result<Bytes> {
    call.query.required("key")?;
    let key = call.query.bytes("key");
    Secrets::of(call).check(&key)?;
    Ok(key)
}

fn missing() -> Problem {
    Problem::not_found("the key does not exist")
}

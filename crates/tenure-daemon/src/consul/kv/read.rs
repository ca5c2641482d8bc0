//! Queries of `/v1/kv/`. Ordinary keys come from the cluster, and the folder of a configuration set from the agent's copy.
//!
//! Each response has an *index* (`X-Consul-Index`), which a blocking query sends back to wait for a change. The index of a key is the
//! revision of its last change. Deleted keys leave no record, so a list or a missing key gets a revision at which the response was
//! valid: the caller's own index if nothing has changed since, and otherwise the current revision.

use std::{
    collections::HashSet,
    future::pending,
    sync::{Arc, atomic::Ordering},
};

use futures_util::{StreamExt, TryStreamExt, future::try_join_all, stream};
use hyper::StatusCode;
use tenure_agent::{config::keys::set_key, names};
use tenure_client::{Get, KeyRange};

use super::{
    Pair, encode_without_blocking, key,
    set_query::SetQuery,
    sets::{self, PREFIX, Shown},
    with_revision,
};
use crate::{
    consul::query::{Read, retryable, with_index},
    consul_store::{Entry, Found, Selection, keys},
    context::Context,
    copies::sets::{Followed, exists},
    http::{
        access::{Caller, Need},
        call::{Builder, Call, Response, content, encode, json},
    },
    problem::{Problem, Result},
};

/// How many sets a list reads at a time.
const SET_READS_MAX: usize = 16;

struct Query<'a> {
    agent: &'a Context,
    caller: Caller,
    read: Read,
    selection: Selection<'a>,
    is_raw: bool,
    /// Whether the caller may see ordinary keys.
    sees_keys: bool,
    /// The set whose name is in the path. It may not exist.
    near: Option<(&'a str, Arc<Followed>)>,
}

/// The sets whose whole folder is in a list.
#[derive(Default)]
struct ListedSets {
    names: Vec<String>,
    /// Their keys in the cluster, and the current revision. `None` if the agent's user may not list them.
    source: Option<(KeyRange, i64)>,
}

pub(crate) async fn read(call: Call) -> Result<Response> {
    let selection = match (call.query.mark("keys"), call.query.mark("recurse")) {
        (true, _) => {
            let separator = call.query.text("separator").or(call.query.text("seperator"));
            Selection::Names { prefix: key(&call, true)?, separator }
        }
        (false, true) => Selection::Tree(key(&call, true)?),
        (false, false) => Selection::Key(key(&call, false)?),
    };
    let read = Read::of(&call)?;
    let is_raw = call.query.mark("raw");
    let sees_keys = call.caller.may(Need::Kv);
    if !sees_keys && !selection.path().starts_with(PREFIX) {
        return Err(Problem::forbidden(
            "permission denied: keys outside of configuration sets need the agent's kv or admin token",
        ));
    }
    let mut query =
        Query { agent: &call.agent, caller: call.caller, read, selection, is_raw, sees_keys, near: None };
    if let Some((name, is_inside)) = sets::name(selection.path()) {
        match Box::pin(call.agent.sets.follow(name)).await {
            Err(problem) if problem.is_forbidden() && !is_inside => {}
            followed => {
                let followed = followed?;
                query.near = Some((name, Arc::clone(&followed)));
                return Box::pin(query.near_set(name, &followed, is_inside)).await;
            }
        }
    }
    call.caller.require(Need::Kv)?;
    query.in_cluster().await.map_err(retryable)
}

impl Query<'_> {
    async fn near_set(&self, name: &str, followed: &Followed, is_inside: bool) -> Result<Response> {
        let is_set = || is_inside && exists(&followed.latest.borrow());
        // Only the folder of a set has no ordinary keys. A consistent read may find a set that the copy still lacks.
        if !(is_set() || is_inside && self.read.is_consistent) {
            self.caller.require(Need::Kv)?;
        }
        let needs_cluster = self.sees_keys || !is_inside && self.selection.is_list();
        // During an outage, the copy answers unless it is known to be incomplete.
        let copy_suffices = || !self.read.is_consistent && !followed.has_keys.load(Ordering::Relaxed);
        let is_cut_off = || self.agent.leader_poll.failure().is_some() || followed.latest.borrow().is_saved;
        if needs_cluster && !is_set() && !(copy_suffices() && is_cut_off()) {
            match self.in_cluster().await {
                Err(problem) if problem.is_forbidden() || problem.is_unavailable() && copy_suffices() => {}
                Ok(_) if is_set() => {}
                answer => return answer.map_err(retryable),
            }
        }
        let query = SetQuery { agent: self.agent, name, followed };
        let mut shown = query.answer(&self.read, self.selection.is_list()).await?;
        if self.read.is_consistent {
            shown = Shown::read(self.agent, name, Some(shown)).await?;
        }
        if !shown.exists {
            self.caller.require(Need::Kv)?;
        }
        Ok(with_index(
            self.respond(shown.entries(self.selection)).await?,
            shown.index.cast_unsigned(),
            shown.age,
        ))
    }

    async fn in_cluster(&self) -> Result<Response> {
        let query = async {
            match self.read.revision() {
                Some(seen) => Box::pin(self.after(seen)).await,
                None => Ok((self.gather().await?, None)),
            }
        };
        let (found, index) = self.read.unless_cut_off(self.agent, query).await?;
        let own = found.entries.first().filter(|_| !self.selection.is_list()).map(|entry| entry.modify_index);
        Ok(with_revision(self.respond(found.entries).await?, own.or(index).unwrap_or(found.revision)))
    }

    /// Waits for a change. Returns `seen` too, if there was none.
    async fn after(&self, seen: i64) -> Result<(Found, Option<i64>)> {
        let own_write = self.agent.consul_store.own_writes.next(self.selection.path(), seen);
        let is_ordinary_key = self.sees_keys && self.near.is_none() && !self.selection.is_list();
        tokio::select! {
            biased;
            entry = own_write, if is_ordinary_key => {
                Ok((Found { revision: entry.modify_index, entries: vec![entry] }, None))
            }
            found = self.read_after_change(seen) => found,
        }
    }

    async fn read_after_change(&self, seen: i64) -> Result<(Found, Option<i64>)> {
        let mut known = seen;
        loop {
            let has_changed = self.read.until_change(self.agent, self.change(known)).await?;
            let found = self.gather().await?;
            let is_known = |entry: &Entry| entry.modify_index == seen;
            if !has_changed || self.selection.is_list() || !found.entries.first().is_some_and(is_known) {
                return Ok((found, (!has_changed).then_some(seen)));
            }
            known = found.revision;
        }
    }

    /// Returns whether the answer may have changed after this revision. If not, another answer has, which the caller may wait for next.
    async fn change(&self, seen: i64) -> Result<bool> {
        let watches = &self.agent.consul_store.watches;
        let mut any = self.agent.sets.any.subscribe();
        let ListedSets { names, source } = self.listed_sets().await?;
        let copies = try_join_all(names.iter().map(|name| self.agent.sets.follow(name))).await?;
        let mut ranges = Vec::from_iter(source.map(|(range, _)| range));
        ranges.extend(self.sees_keys.then(|| self.selection.range()));
        // Spring never changes its index for an empty list. Unless any change ends the wait, it delays the prefixes after it.
        let is_for_spring =
            self.near.is_some() && self.selection.is_list() && self.gather().await?.entries.is_empty();
        if is_for_spring && self.sees_keys {
            ranges.push(keys::tree(PREFIX));
        }
        let copy_is_newer = || copies.iter().any(|copy| copy.shared_index() > seen);
        if copy_is_newer() || is_for_spring && *any.borrow() > seen {
            return Ok(true);
        }
        let mut changes: stream::FuturesUnordered<_> =
            ranges.iter().map(|range| watches.changed(range, seen)).collect();
        tokio::select! {
            Some(changed) = changes.next() => changed.map(|()| true),
            _ = any.changed(), if self.near.is_some() || !copies.is_empty() => Ok(is_for_spring || copy_is_newer()),
            else => pending().await,
        }
    }

    /// The ordinary keys, and the sets whose whole folder is in the list.
    async fn gather(&self) -> Result<Found> {
        let mut found = match self.sees_keys {
            true => self.agent.consul_store.read(self.selection, self.read.is_stale).await?,
            false => Found { entries: Vec::new(), revision: 1 },
        };
        if let Some((_, followed)) = self.near.as_ref().filter(|_| !found.entries.is_empty()) {
            followed.has_keys.store(true, Ordering::Relaxed);
        }
        if !self.selection.is_list() {
            return Ok(found);
        }
        let ListedSets { names, source } = self.listed_sets().await?;
        match source {
            _ if self.sees_keys => {}
            Some((_, revision)) => found.revision = self.agent.consul_store.watches.note(revision),
            None if sets::range(self.selection.path()).is_none() => {}
            None => {
                let text =
                    "the agent's user may not list configuration sets; use `tenure role allow --list config`";
                return Err(Problem::forbidden(text));
            }
        }
        let hidden: HashSet<_> = names.iter().map(String::as_str).collect();
        found.entries.retain(|entry| sets::folder(&entry.key).is_none_or(|name| !hidden.contains(name)));
        let reads = names.iter().map(|name| Shown::read(self.agent, name, None)).collect::<Vec<_>>();
        let mut reads = stream::iter(reads).buffered(SET_READS_MAX);
        while let Some(shown) = reads.try_next().await? {
            found.entries.extend(shown.entries(self.selection));
        }
        found.entries.sort_by(|one, other| sets::sort_key(one).cmp(sets::sort_key(other)));
        Ok(found)
    }

    async fn listed_sets(&self) -> Result<ListedSets> {
        let Some(range) = sets::range(self.selection.path()).filter(|_| self.selection.is_list()) else {
            return Ok(ListedSets::default());
        };
        let get = Get::new(range.clone()).keys_only();
        match Box::pin(self.agent.client.get(if self.read.is_stale { get.serializable() } else { get })).await
        {
            Err(error) if error.is_permission_denied() => {
                let named = self.near.iter().filter(|(_, followed)| exists(&followed.latest.borrow()));
                Ok(ListedSets { names: named.map(|(name, _)| (*name).to_owned()).collect(), source: None })
            }
            listed => {
                let listed = listed?;
                let start = set_key("").len();
                let names = listed.kvs.iter().filter_map(|set| str::from_utf8(&set.key[start..]).ok());
                let names = names.filter(|name| names::check(name).is_ok()).map(str::to_owned).collect();
                Ok(ListedSets { names, source: Some((range, listed.header.unwrap_or_default().revision)) })
            }
        }
    }

    async fn respond(&self, mut entries: Vec<Entry>) -> Result<Response> {
        if entries.is_empty() {
            // It is no `Problem`, because clients need its headers to wait for the key.
            let hint = if self.sees_keys {
                ""
            } else {
                "this token shows only configuration sets; other keys need the kv token"
            };
            return Ok(content("text/plain; charset=utf-8", hint).with_status(StatusCode::NOT_FOUND));
        }
        let pairs = |entries: &[Entry]| encode(&entries.iter().map(Pair::from).collect::<Vec<_>>());
        Ok(match self.selection {
            Selection::Key(_) if self.is_raw => content("text/plain; charset=utf-8", entries.remove(0).value),
            Selection::Names { .. } => {
                let mut names: Vec<_> = entries
                    .iter()
                    .map(|entry| self.selection.folder(&entry.key).unwrap_or(&entry.key))
                    .collect();
                names.dedup();
                json(&names)
            }
            _ => encode_without_blocking(entries, pairs).await?,
        })
    }
}

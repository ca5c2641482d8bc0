//! A *partial* copy of the nodes, for an agent that follows only some services. It has the agent's own node, the first agents, and the nodes
//! that callers have needed. The agent watches the keys of all nodes, and ignores the others. The watch is paced, because every
//! agent gets every change.
//!
//! The first agent that can work for the whole cluster needs all nodes for that, and so keeps a whole copy.

use std::{collections::BTreeSet, time::Duration};

use tenure_agent::services::{
    KeyChanges,
    node::{NODES, key, record_key},
};
use tenure_client::{
    Get, SharedWatcher, Txn, Update, Watch,
    etcdserverpb::range_request::{SortOrder, SortTarget},
    kv::records,
    mvccpb::{Event, KeyValue, event::EventType},
};
use tokio::time::{Instant, sleep_until, timeout};

use super::{
    Nodes, VISIBLE_WAIT_MAX,
    roster::{FIRST_COUNT, name_of},
};
use crate::{
    copies::{
        catalog::Scope,
        history::{self, KeyHistory},
        index::Source,
    },
    local::split_id,
    problem::Result,
};

/// A node has two keys, and a transaction has at most 128 operations by default.
const NAMES_PER_READ: usize = 64;

/// How often the nodes without a listed instance are dropped.
const DROP_EVERY: Duration = Duration::from_secs(600);

/// Callers can ask for any name. So nodes are also dropped after this many were added.
const ADDED_MAX: usize = 10_000;

pub(super) struct PartialCopy {
    watcher: SharedWatcher,
    history: KeyHistory,
    /// All selected nodes are as of this revision.
    revision: i64,
    /// On how many streams the watch has started.
    start_count: u64,
}

impl Nodes {
    /// Waits briefly until the copy has these nodes, if they exist. Returns whether it has.
    pub(crate) async fn read_named(&self, names: impl Fn() -> Vec<String>) -> bool {
        let mut wanted = self.wanted.subscribe();
        let read = async {
            loop {
                let mut missing = names();
                missing.retain(|name| !self.roster().is_selected(name));
                if missing.is_empty() {
                    return;
                }
                self.wanted.send_if_modified(|wanted| {
                    missing.into_iter().filter(|name| wanted.insert(name.clone())).count() > 0
                });
                wanted.mark_unchanged();
                let _ = wanted.changed().await;
            }
        };
        Box::pin(timeout(VISIBLE_WAIT_MAX, read)).await.is_ok()
    }

    /// Like [`Nodes::read_named`], for the nodes of a service's instances. For `None`, it waits for the whole copy that follows a whole
    /// copy of the services.
    pub(crate) async fn read_for(&self, service: Option<&str>) -> bool {
        if self.roster().is_whole() {
            return true;
        }
        let Some(service) = service.map(str::to_ascii_lowercase) else {
            let mut wanted = self.wanted.subscribe();
            let is_whole = async { while !self.roster().is_whole() && wanted.changed().await.is_ok() {} };
            return Box::pin(timeout(self.client.options().request_timeout, is_whole)).await.is_ok();
        };
        let index = || self.catalog.list().index(&Scope::service(&service));
        let completed_at = self.roster().complete_services.get(&service).copied();
        if completed_at != Some(index()) {
            if self.catalog.is_outdated() || !self.read_named(|| self.hosts(Some(&service))).await {
                return false;
            }
            if self.catalog.list().of_service(&service).next().is_some() {
                let index = index();
                self.roster().complete_services.insert(service, index);
            }
        }
        true
    }

    /// The nodes of the instances of a service, or of all in the list.
    fn hosts(&self, service: Option<&str>) -> Vec<String> {
        let instances = self.catalog.list().shared(service);
        instances
            .iter()
            .map(|one| split_id(&one.id).1.unwrap_or(&one.record.address).to_lowercase())
            .collect()
    }

    pub(super) fn may_be_partial(&self) -> bool {
        let has_records = !*self.lacks_records.borrow();
        self.catalog.is_partial() && self.roster().has_worker_before(&self.local.node.name, has_records)
    }

    pub(super) async fn read_partial(&self, prefix: &'static str) -> Result<PartialCopy> {
        let newest = Get::prefix(prefix).sort(SortTarget::Mod, SortOrder::Descend).limit(1).keys_only();
        let newest = self.client.get(newest).await?;
        self.lacks_records.send_replace(prefix == NODES);
        let revision = newest.header.unwrap_or_default().revision;
        let watcher = self.stream.watch(Watch::prefix(prefix).start_revision(revision + 1).paced()).await?;
        let mut names = self.first_names(revision).await?;
        names.insert(self.local.node.name.to_lowercase());
        let keys = self.read_keys(&names, revision).await?;
        let copy = PartialCopy {
            watcher,
            history: KeyHistory::start(&self.client, prefix, Source::Nodes),
            revision,
            start_count: 1,
        };
        let written = newest.kvs.into_iter().map(|one| (one.key, one.mod_revision)).collect();
        copy.look_up(KeyChanges { written, may_have_deletions: true, revision }).await;

        self.roster().keep_only(&BTreeSet::new());
        self.roster().select(names);
        self.roster().update(true, &keys, &[]);
        // Any node may have changed since the last copy.
        self.show(self.hosts(None).into_iter().collect(), &copy);
        Ok(copy)
    }

    /// Returns when another copy is needed.
    pub(super) async fn follow_partial(&self, mut copy: PartialCopy) {
        let mut wanted = self.wanted.subscribe();
        let mut drop_at = Instant::now() + DROP_EVERY;
        let mut added_count = 0;
        while self.may_be_partial() {
            let result = tokio::select! {
                biased;
                update = copy.watcher.next_update() => match update {
                    Ok(update) => self.take_in(update, &mut copy).await,
                    Err(error) => Err(error.into()),
                },
                () = async { _ = wanted.wait_for(|wanted| !wanted.is_empty()).await } => {
                    let names = self.wanted.borrow().clone();
                    if added_count > ADDED_MAX {
                        added_count = 0;
                        self.drop_unused();
                    }
                    added_count += names.len();
                    self.add(names, &mut copy).await
                }
                () = copy.history.until_complete(), if !copy.history.is_complete() => {
                    self.show(BTreeSet::new(), &copy);
                    Ok(())
                }
                () = self.is_awaited.notified() => {
                    copy.watcher.demand_answer();
                    Ok(())
                }
                () = self.catalog.until_partial_is(false) => Ok(()),
                () = sleep_until(drop_at) => {
                    drop_at += DROP_EVERY;
                    added_count = 0;
                    self.drop_unused();
                    Ok(())
                }
            };
            if let Err(error) = result {
                tracing::debug!(%error, "the nodes are read again");
                return;
            }
        }
    }

    async fn take_in(&self, update: Update, copy: &mut PartialCopy) -> Result<()> {
        if update.start_count <= copy.start_count {
            return self.apply(update.events, update.next_revision - 1, copy).await;
        }
        copy.start_count = update.start_count;
        // This fails if the cluster's data was replaced, and its revision has gone back.
        let own = [self.local.node.name.clone()].into();
        retried(|| self.read_keys(&own, copy.revision)).await.map(drop)
    }

    async fn apply(&self, events: Vec<Event>, revision: i64, copy: &mut PartialCopy) -> Result<()> {
        copy.revision = revision;
        if events.is_empty() {
            return Ok(());
        }
        // The positions of deletions are known here, so they count as writes.
        let keys = events.iter().filter_map(|event| event.kv.as_ref());
        let written = keys.clone().map(|one| (one.key.clone(), one.mod_revision)).collect();
        copy.look_up(KeyChanges { written, may_have_deletions: false, revision }).await;

        let names = BTreeSet::from_iter(keys.filter_map(|one| name_of(&one.key)).map(str::to_owned));
        let has_other_first = names.first().is_some_and(|name| self.roster().is_among_first(name));
        let first =
            if has_other_first { retried(|| self.first_names(revision)).await? } else { BTreeSet::new() };
        let new = BTreeSet::from_iter(first.into_iter().filter(|name| !self.roster().is_selected(name)));
        let new_keys = retried(|| self.read_keys(&new, revision)).await?;
        for event in &events {
            if let Some(stored) = &event.kv {
                self.roster().set(&stored.key, (event.r#type() == EventType::Put).then_some(stored));
            }
        }
        self.roster().select(new);
        self.roster().update(false, &new_keys, &[]);
        self.show(names, copy);
        Ok(())
    }

    /// Publishes the roster after these nodes have changed. They need not be selected, because answers may have been built from them.
    fn show(&self, names: BTreeSet<String>, copy: &PartialCopy) {
        self.publish_silently();
        if !names.is_empty() {
            self.catalog.list().note_change_of_nodes(&names);
        }
        self.catalog.list().advance(copy.history.is_complete().then(|| copy.history.take()));
        self.revision.send_replace(copy.revision);
    }

    /// Wakes no query.
    fn publish_silently(&self) {
        let members = self.roster().members();
        let members = members.into_iter().map(|member| self.pinned(member)).collect();
        if self.members() != members {
            self.members.send_replace(members);
            self.catalog.list().drop_responses();
        }
    }

    /// Selects these nodes. Nothing has changed in the cluster.
    async fn add(&self, names: BTreeSet<String>, copy: &mut PartialCopy) -> Result<()> {
        let mut keys = retried(|| self.read_keys(&names, copy.revision)).await?;
        let found = BTreeSet::from_iter(keys.iter().filter_map(|one| name_of(&one.key)));
        // A node can be newer than the copy, because the watch is paced.
        if found.len() < names.len() && self.catch_up(copy).await? {
            keys = retried(|| self.read_keys(&names, copy.revision)).await?;
        }
        self.roster().select(names.iter().cloned());
        self.roster().update(false, &keys, &[]);
        self.publish_silently();
        self.wanted.send_modify(|wanted| wanted.retain(|name| !names.contains(name)));
        Ok(())
    }

    /// Takes in the events that the member holds back. Returns whether the copy has moved on.
    async fn catch_up(&self, copy: &mut PartialCopy) -> Result<bool> {
        let before = copy.revision;
        copy.watcher.demand_answer();
        while let Ok(update) = timeout(history::WAIT_MAX, copy.watcher.next_update()).await {
            let update = update?;
            let is_answer = update.events.is_empty();
            self.take_in(update, copy).await?;
            if is_answer {
                break;
            }
        }
        Ok(copy.revision > before)
    }

    fn drop_unused(&self) {
        let mut used = BTreeSet::from_iter(self.hosts(None));
        used.insert(self.local.node.name.to_lowercase());
        used.extend(self.roster().first().map(|(name, _)| name.clone()));
        self.roster().keep_only(&used);
        self.publish_silently();
    }

    async fn first_names(&self, revision: i64) -> Result<BTreeSet<String>> {
        let first = Get::prefix(NODES).limit(FIRST_COUNT as i64).keys_only().revision(revision);
        let first = self.client.in_background().get(first).await?.kvs;
        Ok(first.iter().filter_map(|one| name_of(&one.key)).map(str::to_owned).collect())
    }

    async fn read_keys(&self, names: &BTreeSet<String>, revision: i64) -> Result<Vec<KeyValue>> {
        let has_records = !*self.lacks_records.borrow();
        let mut found = Vec::new();
        for names in Vec::from_iter(names).chunks(NAMES_PER_READ) {
            let of_records = names.iter().filter(|_| has_records).map(|name| record_key(name));
            let keys = Vec::from_iter(names.iter().map(|name| key(name)).chain(of_records));
            let reads = keys.iter().map(|key| Get::key(key.clone()).revision(revision));
            let response = self.client.in_background().txn(reads.fold(Txn::new(), Txn::then)).await?;
            found.extend((0..keys.len()).flat_map(|at| records(&response, at)).cloned());
        }
        Ok(found)
    }
}

/// Repeats a read until a member answers. A slow member is no reason to read a new copy.
async fn retried<T, F: Future<Output = Result<T>>>(read: impl Fn() -> F) -> Result<T> {
    let mut pause = history::RETRY_PAUSE;
    loop {
        match read().await {
            Err(problem) if problem.is_unavailable() => pause.wait().await,
            result => return result,
        }
    }
}

impl PartialCopy {
    async fn look_up(&self, changes: KeyChanges) {
        let _ = timeout(history::WAIT_MAX, self.history.look_up(changes)).await;
    }
}

//! Assigns the slots of all pools while this member leads. It keeps a copy of their keys, and writes what [`Pool::plan`] decides.
//!
//! The copy has nothing that the keys lack, except since when each worker has been absent. So a new leader starts the return delays again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::OptionFuture;
use futures_util::stream::FuturesUnordered;
use tenure_pool::{BATCH_LEN_MAX, Entry, Key, Keys, PREFIX, Pool, Step};
use tenure_replica::effect::{Failure, WatchOutput};
use tenure_replica::input::{Consistency, WatchCreate, WatchInput};
use tenure_state::applied::{OpReply, TxnReply};
use tenure_state::auth::ROOT;
use tenure_state::command::Range;
use tenure_state::ids::Revision;
use tenure_state::key::KeyRange;
use tenure_state::record::Record;
use tokio::time::{Instant, sleep, sleep_until};

use super::txns;
use crate::driver::handle::Handle;

/// After a failure, such as a full store. A change of the pool ends the pause.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Runs on each member, but acts only on the leader.
pub(crate) async fn balance_pools(handle: Handle) {
    let root = handle.of(Arc::from(ROOT));
    let mut leadership = handle.published_status().leadership();
    while leadership.wait_for(|is_leader| *is_leader).await.is_ok() {
        let outcome = tokio::select! {
            outcome = Balancer::default().run(&root) => outcome,
            _ = leadership.wait_for(|is_leader| !is_leader) => continue,
        };
        match outcome {
            Err(Failure::Stopped) => return,
            Err(failure) => tracing::debug!(%failure, "cannot read the pools now"),
            Ok(()) => {}
        }
        sleep(RETRY_PAUSE).await;
    }
}

#[derive(Default)]
struct Balancer {
    pools: BTreeMap<Arc<str>, Tracked>,
    /// The copy has all changes up to here.
    revision: Revision,
    /// The pools that need a new plan.
    changed: BTreeSet<Arc<str>>,
    /// When pools need one even without a change.
    timers: BTreeSet<(Instant, Arc<str>)>,
}

#[derive(Default)]
struct Tracked {
    pool: Pool,
    absent_since: BTreeMap<String, Instant>,
    /// Since the last plan.
    is_changed: bool,
    is_writing: bool,
    /// The next plan must wait until the copy has the result of the last one.
    written: Revision,
    timer: Option<Instant>,
    /// Only the first of several failures is logged.
    has_failed: bool,
}

impl Balancer {
    /// Returns if the copy must be read again.
    async fn run(mut self, root: &Handle) -> Result<(), Failure> {
        let range = KeyRange::prefix(PREFIX.into());
        self.load(root, range.clone()).await?;
        let (stream, mut outputs) = root.internal_watch();
        let start = self.revision.next().0;
        stream.send(WatchInput::Create(WatchCreate {
            id: 0,
            range,
            start,
            puts: true,
            deletes: true,
            prev: false,
            progress: false,
        }));
        // Each pool has at most one plan in progress. A pool whose writes wait for a strict cache does not delay the others.
        let mut writes = FuturesUnordered::new();
        let mut read = BTreeMap::new();
        loop {
            // Plans cover all events that have arrived. These are limited by the watch's credit, which is returned only afterwards.
            if outputs.is_empty() {
                for name in std::mem::take(&mut self.changed) {
                    writes.extend(
                        self.plan(&name).map(|(slot_count, steps)| write(root, name, slot_count, steps)),
                    );
                }
                if !read.is_empty() {
                    stream.credit(std::mem::take(&mut read));
                }
            }
            let timer = OptionFuture::from(self.timers.first().map(|(at, _)| sleep_until(*at)));
            tokio::select! {
                biased;
                Some((name, written)) = writes.next() => self.finish(name, written),
                output = outputs.recv() => match output.ok_or(Failure::Stopped)? {
                    WatchOutput::Events { id, batch, bytes, .. } => {
                        batch.events.iter().for_each(|event| self.apply(&event.record));
                        self.revision = batch.events.last().map_or(self.revision, |event| event.record.at.main);
                        *read.entry(id).or_default() += bytes;
                    }
                    WatchOutput::Created { .. } | WatchOutput::Progress { .. } => {}
                    _ => return Ok(()),
                },
                Some(()) = timer => self.changed.extend(self.timers.pop_first().map(|(_, name)| name)),
            }
        }
    }

    async fn load(&mut self, root: &Handle, range: KeyRange) -> Result<(), Failure> {
        // An active leader has applied all entries of earlier leaders.
        let mut pages = root.range(Range::plain(range), Consistency::Serializable);
        loop {
            let (_, page) = pages.next().await?;
            page.records.iter().for_each(|record| self.apply(record));
            if page.count.is_some() {
                self.revision = page.at;
                return Ok(());
            }
        }
    }

    fn apply(&mut self, record: &Record) {
        let Some((name, key)) = Key::parse(&record.key) else { return };
        let value = record.value.small().unwrap_or_default();
        let entry = Entry {
            value,
            lease: record.lease.0,
            create_revision: record.create.0,
            mod_revision: record.at.main.0,
        };
        let name = self.pools.get_key_value(name).map_or_else(|| name.into(), |(name, _)| Arc::clone(name));
        let tracked = self.pools.entry(Arc::clone(&name)).or_default();
        tracked.pool.apply(key, (!record.is_tombstone()).then_some(entry));
        tracked.is_changed = true;
        self.changed.insert(name);
    }

    /// `None` if there is nothing to write now.
    fn plan(&mut self, name: &Arc<str>) -> Option<(u32, Vec<Step>)> {
        let tracked = self
            .pools
            .get_mut(name)
            .filter(|tracked| !tracked.is_writing && tracked.written <= self.revision)?;
        let Tracked { pool, absent_since, .. } = tracked;
        let now = Instant::now();
        let since = |worker: &str| (worker.to_owned(), absent_since.get(worker).copied().unwrap_or(now));
        *absent_since = pool.absent_names().into_iter().map(since).collect();
        let awaited =
            absent_since.iter().map(|(worker, since)| (worker.as_str(), *since + pool.return_delay));
        let (awaited, deadlines): (Vec<_>, Vec<_>) = awaited.filter(|(_, deadline)| *deadline > now).unzip();
        let plan = pool.slot_count.zip(Some(pool.plan(&awaited))).filter(|(_, steps)| !steps.is_empty());
        tracked.is_changed = false;
        tracked.is_writing = plan.is_some();
        let is_gone = tracked.pool == Pool::default();
        self.set_timer(name, deadlines.into_iter().min());
        if is_gone {
            self.pools.remove(name);
        }
        plan
    }

    fn finish(&mut self, name: Arc<str>, Written { revision, failure }: Written) {
        let tracked = self.pools.get_mut(&name).expect("a pool stays while its plan is written");
        tracked.is_writing = false;
        tracked.written = revision;
        if let Some(failure) = failure.filter(|_| !tracked.has_failed) {
            tracing::warn!(pool = ?name, %failure, "cannot assign the slots of a pool now");
        }
        tracked.has_failed = failure.is_some();
        // Without a change, the next plan would be the same.
        if tracked.is_changed {
            self.changed.insert(name);
        } else {
            self.set_timer(&name, Some(Instant::now() + RETRY_PAUSE));
        }
    }

    fn set_timer(&mut self, name: &Arc<str>, at: Option<Instant>) {
        let tracked = self.pools.get_mut(name).expect("the caller has found it");
        if let Some(old) = std::mem::replace(&mut tracked.timer, at) {
            self.timers.remove(&(old, Arc::clone(name)));
        }
        self.timers.extend(at.map(|at| (at, Arc::clone(name))));
    }
}

/// The outcome of a plan.
struct Written {
    /// The last revision that it has written. 0 if the conditions of all steps have failed.
    revision: Revision,
    failure: Option<Failure>,
}

async fn write(root: &Handle, name: Arc<str>, slot_count: u32, steps: Vec<Step>) -> (Arc<str>, Written) {
    let keys = Keys::new(&name);
    let mut written = Written { revision: Revision::ZERO, failure: None };
    for steps in steps.chunks(BATCH_LEN_MAX) {
        match root.txn(txns::valid(txns::steps(&keys, slot_count, steps))).await {
            Ok((_, reply)) if has_written(&reply) => written.revision = reply.revision,
            Ok(_) => {}
            Err(failure) => {
                written.failure = Some(failure);
                break;
            }
        }
    }
    (name, written)
}

fn has_written(reply: &TxnReply) -> bool {
    reply.responses.iter().any(|response| match response {
        OpReply::Put(_) => true,
        OpReply::DeleteRange(deletion) => deletion.deleted > 0,
        OpReply::Txn(nested) => has_written(nested),
        OpReply::Range(_) => false,
    })
}

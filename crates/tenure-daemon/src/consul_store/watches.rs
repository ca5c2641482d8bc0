//! Tells blocking queries when a range of keys changes. Queries for one range share a watch, which stays for their next query.

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicI64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use tenure_client::{
    Client, Compare, Get, KeyRange, Notice, Txn, Watch, etcdserverpb::response_op::Response,
};
use tokio::{sync::watch, task::JoinSet, time::sleep};
use tonic::Code;

use super::batches::revision;
use crate::problem::{Problem, Result};

/// A watch without queries ends after one to two such periods. Spring waits up to a minute for each of its prefixes in turn.
const IDLE_TIME: Duration = Duration::from_secs(5 * 60);

/// If this many watches were started since the last cleanup, those without queries end at once.
const STARTED_MAX: usize = 1000;

pub(crate) struct Watches {
    client: Client,
    table: Mutex<Table>,
    /// The highest revision that the agent has told a caller.
    latest: AtomicI64,
}

#[derive(Default)]
struct Table {
    watched: HashMap<(Bytes, Bytes), Watched>,
    started_count: usize,
}

struct Watched {
    state: watch::Sender<State>,
    was_used: bool,
    _task: JoinSet<()>,
}

#[derive(Clone)]
enum State {
    Starting,
    /// It knows all changes after `since`. The last one was at `changed`.
    Running {
        since: i64,
        changed: i64,
    },
    /// The watch has lost its stream, and has got another. The data may have been replaced meanwhile.
    Interrupted,
    Failed(Problem),
}

impl Watches {
    pub(super) fn new(client: Client) -> Arc<Watches> {
        Arc::new(Watches { client, table: Mutex::default(), latest: AtomicI64::new(0) })
    }

    /// Remembers that the cluster has reached a revision, and returns it.
    pub(crate) fn note(&self, revision: i64) -> i64 {
        self.latest.fetch_max(revision, Ordering::Relaxed);
        revision
    }

    pub(super) fn latest(&self) -> i64 {
        self.latest.load(Ordering::Relaxed)
    }

    /// For a new cluster at the same address: the watches would wait for revisions of the old one.
    pub(super) fn start_again(&self) {
        self.latest.store(0, Ordering::Relaxed);
        for (_, watched) in self.table().watched.drain() {
            watched.state.send_replace(State::Failed(Problem::unavailable("the cluster was replaced")));
        }
    }

    /// Returns once the range may have changed after the revision `seen`.
    pub(crate) async fn changed(&self, range: &KeyRange, seen: i64) -> Result<()> {
        let sender = self.start(range);
        let mut state = sender.subscribe();
        let is_new = matches!(*state.borrow(), State::Starting);
        let started =
            state.wait_for(|state| !matches!(state, State::Starting)).await.map(|state| state.clone());
        let since = match started.expect("this function has a sender") {
            State::Failed(problem) => return Err(problem),
            State::Interrupted => return Ok(()),
            State::Running { since, .. } => since,
            State::Starting => unreachable!("it was waited for"),
        };
        // A new watch may have started on data that has replaced what the agent has seen.
        let reached = if is_new { since } else { self.latest().max(since) };
        let is_covered = (since..=reached).contains(&seen);
        if !is_covered && self.differs(range, seen).await? {
            return Ok(());
        }
        let _ = state
            .wait_for(|state| !matches!(state, State::Running { changed, .. } if *changed <= seen))
            .await;
        Ok(())
    }

    /// Whether the range has other records now than at this revision. That is assumed if the cluster does not have the revision.
    async fn differs(&self, range: &KeyRange, seen: i64) -> Result<bool> {
        let count = Get::new(range.clone()).count_only();
        let no_puts = Compare::mod_revision(range.key.clone()).less(seen.saturating_add(1));
        let txn = Txn::new().when(no_puts.up_to(range.range_end.clone()));
        let response = match self.client.txn(txn.then(count.clone()).then(count.revision(seen))).await {
            Err(error) if error.code() == Some(Code::OutOfRange) => return Ok(true),
            response => response?,
        };
        self.note(revision(&response));
        let counts = response.responses.iter().map(|part| match &part.response {
            Some(Response::ResponseRange(range)) => range.count,
            _ => 0,
        });
        Ok(!matches!(counts.collect::<Vec<_>>()[..], [now, then] if now == then))
    }

    fn start(&self, range: &KeyRange) -> watch::Sender<State> {
        let mut table = self.table();
        let name = (range.key.clone(), range.range_end.clone());
        if let Some(watched) = table.watched.get_mut(&name)
            && !matches!(*watched.state.borrow(), State::Interrupted | State::Failed(_))
        {
            watched.was_used = true;
            return watched.state.clone();
        }
        table.started_count += 1;
        if table.started_count > STARTED_MAX {
            table.clean(|_| false);
        }
        let state = watch::Sender::new(State::Starting);
        let mut task = JoinSet::new();
        let client = self.client.clone();
        let watch = Watch::new(range.clone());
        let sender = state.clone();
        task.spawn(async move {
            let end = follow(&client, watch, &sender).await;
            sender.send_replace(end.map_or_else(State::Failed, |()| State::Interrupted));
        });
        table.watched.insert(name, Watched { state: state.clone(), was_used: true, _task: task });
        state
    }

    pub(crate) async fn end_idle(self: Arc<Self>) {
        loop {
            sleep(IDLE_TIME).await;
            self.table().clean(|watched| std::mem::take(&mut watched.was_used));
        }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().expect("nothing panics while it is locked")
    }
}

impl Table {
    fn clean(&mut self, mut keeps: impl FnMut(&mut Watched) -> bool) {
        self.started_count = 0;
        self.watched.retain(|_, watched| keeps(watched) || watched.state.receiver_count() > 0);
    }
}

/// Returns when an outage has ended.
async fn follow(client: &Client, watch: Watch, state: &watch::Sender<State>) -> Result<()> {
    let mut watcher = client.watch(watch).await?;
    let mut outage = watcher.outage();
    loop {
        let notice = tokio::select! {
            notice = watcher.next() => notice?,
            Ok(()) = outage.changed() => match *outage.borrow() {
                Some(_) => continue,
                None => return Ok(()),
            },
        };
        match notice {
            Notice::Created { revision } => {
                drop(state.send_replace(State::Running { since: revision, changed: 0 }))
            }
            Notice::Events { mut events, .. } => state.send_modify(|state| {
                if let (State::Running { changed, .. }, Some(last)) =
                    (state, events.pop().and_then(|event| event.kv))
                {
                    *changed = last.mod_revision;
                }
            }),
            Notice::Progress { .. } => {}
        }
    }
}

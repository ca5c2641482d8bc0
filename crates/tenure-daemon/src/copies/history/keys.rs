//! Finds the revisions at which the keys of a copy have changed. The copy does not know those of deletions, so a short-lived watch
//! replays them.

use std::{mem, time::Duration};

use tenure_agent::services::KeyChanges;
use tenure_client::{Client, ClientError, Filter, Get, Notice, Reason, Watch};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{sleep, timeout},
};

use super::{POLL_EVERY, RETRY_PAUSE, service_of};
use crate::copies::index::{Positions, Source};

/// A starting agent replays between one and two times this many revisions. All agents must use the same number.
const WINDOW: i64 = 25_000;

/// A watch that lags behind does not report its progress, so the request is repeated. etcd 3.4 reports it too early instead. It replays
/// events every 100 ms, so it gets this time before the first request.
const PROGRESS_PAUSE: Duration = Duration::from_millis(200);

/// A member answers the first request once the watch has caught up. So frequent repeats would only add to its load.
const MEMBER_PROGRESS_PAUSE_MAX: Duration = Duration::from_secs(4);

pub(crate) struct KeyHistory {
    client: Client,
    state: watch::Sender<State>,
    _task: JoinSet<()>,
}

struct State {
    source: Source,
    /// The revision of the copy.
    revision: i64,
    /// The deletions up to this revision are known, or are below the floor.
    known_until: i64,
    floor: i64,
    found: Positions,
}

struct Reader {
    client: Client,
    prefix: String,
    state: watch::Sender<State>,
    /// `None` until the server was asked.
    may_be_etcd: Option<bool>,
}

impl KeyHistory {
    pub(crate) fn start(client: &Client, prefix: &str, source: Source) -> KeyHistory {
        // The first write has the revision 2.
        let state = State { source, revision: 1, known_until: 1, floor: 1, found: Positions::default() };
        let state = watch::Sender::new(state);
        let reader = Reader {
            client: client.in_background(),
            prefix: prefix.to_owned(),
            state: state.clone(),
            may_be_etcd: None,
        };
        let mut task = JoinSet::new();
        task.spawn(reader.run());
        KeyHistory { client: client.clone(), state, _task: task }
    }

    /// Waits until the revisions of these changes are known. The search continues if the future is dropped.
    pub(crate) async fn look_up(&self, KeyChanges { written, may_have_deletions, revision }: KeyChanges) {
        self.state.send_if_modified(|state| {
            written.iter().for_each(|(key, revision)| state.add(key, *revision));
            if state.is_complete() && !may_have_deletions {
                state.known_until = revision;
            }
            state.revision = revision;
            state.raise_floor((revision / WINDOW - 1) * WINDOW);
            if let Some(heartbeat) = self.client.recent_heartbeat().filter(|_| state.has_common_floor()) {
                state.raise_floor(heartbeat.compact_revision);
            }
            may_have_deletions
        });
        if may_have_deletions {
            self.until_complete().await;
        }
    }

    pub(crate) async fn until_complete(&self) {
        let _ = self.state.subscribe().wait_for(State::is_complete).await;
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.state.borrow().is_complete()
    }

    /// What was found since the last call.
    pub(crate) fn take(&self) -> (Source, Positions) {
        let mut found = Positions::default();
        self.state.send_if_modified(|state| {
            found = mem::take(&mut state.found);
            found.floor = state.floor.cast_unsigned();
            false
        });
        (self.state.borrow().source, found)
    }
}

impl State {
    fn is_complete(&self) -> bool {
        self.known_until >= self.revision
    }

    /// All sources use the floor of this one.
    fn has_common_floor(&self) -> bool {
        self.source == Source::Instances
    }

    fn add(&mut self, key: &[u8], revision: i64) {
        let has_services = self.source != Source::Nodes;
        self.found.add(service_of(key).filter(|_| has_services), revision.cast_unsigned());
    }

    /// The floor never passes the copy, so each later change is above it.
    fn raise_floor(&mut self, floor: i64) {
        self.floor = self.floor.max(floor).min(self.revision);
        self.known_until = self.known_until.max(self.floor).min(self.revision);
    }
}

impl Reader {
    async fn run(mut self) {
        let mut state = self.state.subscribe();
        let polls = state.borrow().has_common_floor();
        let mut pause = RETRY_PAUSE;
        let mut poll = Box::pin(self.until_compacted());
        loop {
            let result = tokio::select! {
                () = async { _ = state.wait_for(|state| !state.is_complete()).await } => Box::pin(self.replay()).await,
                error = &mut poll, if polls => {
                    poll.set(self.until_compacted());
                    Err(error)
                }
            };
            match result {
                Ok(()) => pause.reset(),
                Err(ClientError::Compacted { compact_revision }) => {
                    self.state.send_modify(|state| state.raise_floor(compact_revision));
                }
                Err(error) => {
                    tracing::debug!(%error, prefix = self.prefix, "cannot read the history of deletions");
                    pause.wait().await;
                }
            }
        }
    }

    async fn replay(&mut self) -> Result<(), ClientError> {
        let may_be_etcd = self.may_be_etcd().await?;
        let from = self.state.borrow().known_until + 1;
        let until = self.state.borrow().revision;
        let deletions = Watch::prefix(self.prefix.clone()).without(Filter::Noput).start_revision(from);
        let mut watcher = self.client.watch(deletions).await?;
        let mut pause = if may_be_etcd { PROGRESS_PAUSE } else { Duration::from_millis(1) };
        let mut reached = from - 1;
        // The copy goes back if the cluster's data is replaced.
        while reached < until.min(self.state.borrow().revision) {
            match timeout(pause, watcher.next()).await.ok().transpose()? {
                Some(Notice::Created { .. }) => {}
                Some(Notice::Progress { revision }) => reached = revision,
                Some(Notice::Events { events, .. }) => self.state.send_modify(|state| {
                    for deleted in events.into_iter().filter_map(|event| event.kv) {
                        reached = deleted.mod_revision;
                        if reached <= until {
                            state.add(&deleted.key, reached);
                        }
                    }
                }),
                None => {
                    watcher.request_progress();
                    pause = if may_be_etcd { pause } else { MEMBER_PROGRESS_PAUSE_MAX.min(8 * pause) };
                }
            }
        }
        self.state.send_modify(|state| state.known_until = state.known_until.max(until));
        Ok(())
    }

    async fn may_be_etcd(&mut self) -> Result<bool, ClientError> {
        if let Some(known) = self.may_be_etcd {
            return Ok(known);
        }
        if self.client.heartbeat().is_some() {
            return Ok(false);
        }
        match self.client.last_change(self.prefix.clone()).await {
            Err(error) if error.is_transient() => Err(error),
            answer => Ok(*self.may_be_etcd.insert(answer.is_err())),
        }
    }

    /// An agent that starts now cannot see behind a compaction, so running agents must raise their floor too. This asks a server that
    /// sends no heartbeats.
    fn until_compacted(&self) -> impl Future<Output = ClientError> + use<> {
        let client = self.client.clone();
        let key = self.prefix.clone();
        let state = self.state.subscribe();
        async move {
            loop {
                sleep(POLL_EVERY).await;
                client.while_heartbeats_are_recent().await;
                let floor = state.borrow().floor;
                if let Ok(Err(error)) = Box::pin(timeout(POLL_EVERY, check_kept(&client, &key, floor))).await
                {
                    return error;
                }
            }
        }
    }
}

/// Fails if the revision is compacted. A read is cheaper, but only the error of a watch has the revision of the compaction.
async fn check_kept(client: &Client, key: &str, revision: i64) -> Result<(), ClientError> {
    let read = client.get(Get::key(key.to_owned()).revision(revision).count_only().serializable()).await;
    if read.is_err_and(|error| error.reason() == Some(Reason::Compacted)) {
        let mut watcher = client.watch(Watch::key(key.to_owned()).start_revision(revision)).await?;
        loop {
            watcher.next().await?;
        }
    }
    Ok(())
}

//! Keeps the copy of a [`Cache`](super::Cache) up to date: loads it, applies the changes of its watch, and finds out how current it is.

use std::{pin::pin, sync::Arc, time::Duration};

use bytes::Bytes;
use tenure_proto::etcdserverpb::{
    ResponseHeader,
    range_request::{SortOrder, SortTarget},
};
use tokio::time;

use super::{Answer, Copy, Mirror};
use crate::{
    channel::heartbeat,
    clock::{Deadline, Moment},
    cluster::MemberHistory,
    error::ClientError,
    kv::{Get, KeyRange},
    panics::log,
    retry_pause::RetryPause,
    watch::{Update, Watch, Watcher, shared_stream::SharedWatcher},
};

/// Without heartbeats, the server is asked this often within `max_stale`, so that two successive attempts may fail.
const ASKS_PER_MAX_STALE: u32 = 3;

/// Limits for the pause between these requests. The upper one keeps the age of answers low if `max_stale` is long.
const ASK_PAUSE_MIN: Duration = Duration::from_millis(50);
const ASK_PAUSE_MAX: Duration = Duration::from_secs(5);

/// The pause before the progress of the watch is requested again.
const PROGRESS_PAUSE: Duration = Duration::from_millis(100);

/// The pause before another attempt to read all keys.
const LOAD_PAUSE: RetryPause = RetryPause::new(Duration::from_secs(1), Duration::from_secs(4));

/// A member that tells its uptime also sends heartbeats. If the first one is late, the member is probably busy with clients that have just
/// reconnected. But behind a proxy, the stream can lead to another member.
const FIRST_HEARTBEAT_WAIT_MAX: Duration = Duration::from_secs(20);

/// The watch of a cache.
pub(super) enum Feed {
    Own(Box<Watcher>),
    Shared(SharedWatcher),
}

impl Feed {
    async fn next_update(&mut self) -> Result<Update, ClientError> {
        match self {
            Feed::Own(watcher) => watcher.next_update().await,
            Feed::Shared(watcher) => watcher.next_update().await,
        }
    }

    fn demand_answer(&mut self) {
        match self {
            Feed::Own(watcher) => watcher.demand_answer(),
            Feed::Shared(watcher) => watcher.demand_answer(),
        }
    }

    async fn is_receiving(&mut self) -> bool {
        match self {
            Feed::Own(watcher) => watcher.is_receiving(),
            Feed::Shared(watcher) => watcher.is_receiving().await,
        }
    }
}

/// The cheapest read that a user of the prefix is allowed.
fn only_revision(prefix: &Bytes) -> Get {
    Get::new(KeyRange::one(KeyRange::prefix(prefix.clone()).key)).count_only()
}

impl Copy {
    /// `first_heartbeat_wait` is set for the first update on a new stream.
    fn take_in(&mut self, update: Update, first_heartbeat_wait: Option<Duration>) {
        update.events.into_iter().for_each(|event| self.apply(event));
        self.revision = update.next_revision - 1;
        self.heard_at = Moment::now();
        if let Some(confirmed_at) = update.confirmed_at {
            self.asked_at = self.asked_at.max(confirmed_at);
            self.expects_heartbeats_until = self.heard_at.plus(Duration::MAX);
        } else if let Some(wait) = first_heartbeat_wait {
            // The new stream may lead to a server without heartbeats.
            let overdue_at = self.heard_at.plus(wait);
            self.expects_heartbeats_until = self.expects_heartbeats_until.min(overdue_at);
        }
        self.settle();
    }
}

impl Mirror {
    /// Answers from the copy. If the copy may be too old, asks the server first. `needed` has the keys that `read` looks at.
    pub(super) async fn read<T>(
        &self,
        needed: impl Fn() -> Get,
        read: impl Fn(&Copy) -> T,
    ) -> Result<Answer<T>, ClientError> {
        {
            let copy = self.copy.borrow();
            let (deadline, age) = self.freshness(&copy);
            if !deadline.has_passed() {
                return Ok(Answer { value: read(&copy), revision: copy.revision, age });
            }
        }
        // Boxed, because the large futures would slow down every read.
        if self.is_strict {
            // Without a lease, nothing shows that the copy is still of the same data.
            let response = Box::pin(self.client.get(needed())).await?;
            let keys = response.kvs.into_iter().map(|kv| (kv.key.clone(), kv)).collect();
            let revision = response.header.unwrap_or_default().revision;
            return Ok(Answer {
                value: read(&Copy { keys, ..Copy::empty(false) }),
                revision,
                age: Duration::ZERO,
            });
        }
        let (sent_at, newest) = Box::pin(self.ask()).await?;
        Box::pin(self.catch_up(sent_at, &newest)).await?;
        let copy = self.copy.borrow();
        Ok(Answer { value: read(&copy), revision: copy.revision, age: self.freshness(&copy).1 })
    }

    /// Until when the copy may answer, and its age.
    fn freshness(&self, copy: &Copy) -> (Deadline, Duration) {
        if self.is_strict {
            return (copy.lease_state.until(), Duration::ZERO);
        }
        (Deadline::new(copy.asked_at, self.max_stale), copy.asked_at.until(Moment::now()))
    }

    /// Replaces the copy, and starts a watch from its revision.
    pub(super) async fn load(&self) -> Result<Feed, ClientError> {
        let Mirror { client, prefix, .. } = self;
        let asked_at = Moment::now();
        let is_partial = self.copy.borrow().is_partial;
        let read = if is_partial { only_revision(prefix) } else { Get::prefix(prefix.clone()) };
        // It is read first, so that it cannot belong to newer data than the keys.
        let history_id = if is_partial { None } else { self.member_history().await?.map(|member| member.id) };
        let response = client.get(read).await?;
        let ResponseHeader { cluster_id, revision, .. } = response.header.unwrap_or_default();
        let keys = response.kvs.into_iter().map(|kv| (kv.key.clone(), kv)).collect();
        let watch = Watch::prefix(prefix.clone()).start_revision(revision + 1);
        let watcher = match &self.stream {
            Some(stream) => Feed::Shared(stream.watch(watch).await?),
            None => Feed::Own(Box::new(client.watch(watch).await?)),
        };
        self.copy.send_modify(|copy| {
            let journal = copy.journal.after_gap();
            let lease_state = copy.lease_state.for_new_copy();
            let changed = revision;
            let loaded_at = asked_at;
            *copy = Copy {
                keys,
                cluster_id,
                history_id,
                revision,
                changed,
                asked_at,
                loaded_at,
                heard_at: asked_at,
                expects_heartbeats_until: Moment::FIRST,
                failure: None,
                lease_state,
                journal,
                is_partial,
                partial_bytes: 0,
            };
            copy.settle();
        });
        self.needs_confirmation.notify_one();
        Ok(watcher)
    }

    /// A linearizable read of the current revision, and when it was sent.
    pub(super) async fn ask(&self) -> Result<(Moment, ResponseHeader), ClientError> {
        let sent_at = Moment::now();
        let response = self.client.get(only_revision(&self.prefix)).await?;
        Ok((sent_at, response.header.unwrap_or_default()))
    }

    /// Like [`Mirror::reach`], but after a timeout it also waits for the new copy. Behind a proxy, several streams in a row can be silent
    /// while the cluster works.
    pub(super) async fn catch_up(&self, sent_at: Moment, newest: &ResponseHeader) -> Result<(), ClientError> {
        if self.reach(sent_at, newest).await.is_ok() {
            return Ok(());
        }
        self.reach(sent_at, newest).await
    }

    /// Waits until the copy has reached the revision of a response. The watch must also have answered since the request: while it is
    /// silent, the revision may belong to data that has replaced ours. A strict cache would lose its lease then.
    ///
    /// After a timeout, the copy is loaded again, unless the watch is receiving a large message.
    async fn reach(&self, sent_at: Moment, newest: &ResponseHeader) -> Result<(), ClientError> {
        let after = self.client.options().request_timeout;
        let is_proven =
            |copy: &Copy| copy.has_reached(newest) && (self.is_strict || copy.heard_at >= sent_at);
        let reached = async {
            let mut copy = self.copy.subscribe();
            while !is_proven(&copy.borrow()) {
                // There is no answer while the watch lags behind, so this is repeated.
                self.needs_progress.notify_one();
                let _ = time::timeout(PROGRESS_PAUSE, copy.wait_for(is_proven)).await;
            }
        };
        if time::timeout(after, reached).await.is_err() {
            // Callers that time out during the load must not cause another one.
            self.is_lagging.notify_waiters();
            return Err(self.client.connect_timeout_error(after));
        }
        self.copy.send_if_modified(|copy| {
            copy.asked_at = copy.asked_at.max(sent_at);
            false
        });
        Ok(())
    }

    pub(super) async fn run(self: Arc<Self>, mut watcher: Feed) {
        loop {
            let why = tokio::select! {
                error = self.follow(watcher) => error.to_string(),
                error = self.keep_fresh() => error.to_string(),
                () = self.is_outdated.notified() => "the copy may be outdated".to_owned(),
            };
            log!(debug, prefix = ?self.prefix, %why, "the cache reads all keys again");
            let mut pause = LOAD_PAUSE;
            watcher = loop {
                // Boxed, because a process can have thousands of caches, and this future is large.
                match self.note_outcome(Box::pin(self.load()).await) {
                    Some(watcher) => break watcher,
                    None => pause.wait().await,
                }
            };
        }
    }

    fn note_outcome<T>(&self, outcome: Result<T, ClientError>) -> Option<T> {
        self.copy.send_if_modified(|copy| {
            copy.failure = outcome.as_ref().err().cloned().map(Box::new);
            false
        });
        outcome.ok()
    }

    /// Applies all changes to the copy. Returns why the watch ended: for example, because the revisions that it needs were compacted.
    async fn follow(&self, mut watcher: Feed) -> ClientError {
        if let Feed::Shared(watcher) = &watcher {
            let copy = self.copy.clone();
            // Nobody waits for a heartbeat.
            watcher.on_heartbeat(move |update| {
                copy.send_if_modified(|copy| {
                    copy.take_in(update, None);
                    false
                });
            });
        }
        let mut start_count = 0;
        let mut is_lagging = pin!(self.is_lagging.notified());
        loop {
            let update = tokio::select! {
                update = watcher.next_update() => match update {
                    Ok(update) => update,
                    Err(error) => return error,
                },
                () = self.needs_progress.notified() => {
                    watcher.demand_answer();
                    continue;
                }
                () = &mut is_lagging => {
                    // A new copy would have to cross the same slow link, and within the request timeout.
                    if !watcher.is_receiving().await {
                        return ClientError::WatchEnded { reason: "it does not catch up".into() };
                    }
                    is_lagging.set(self.is_lagging.notified());
                    continue;
                }
            };
            let is_start = update.start_count > start_count;
            start_count = update.start_count;
            let mut first_heartbeat_wait = None;
            if is_start {
                first_heartbeat_wait = match Box::pin(self.keep_checking_history(start_count > 1)).await {
                    Ok(Some(member)) if !member.uptime.is_zero() => {
                        Some(FIRST_HEARTBEAT_WAIT_MAX * self.client.backoff_factor())
                    }
                    Ok(_) => Some(heartbeat::SILENCE_MAX),
                    Err(error) => return error,
                };
            }
            let has_events = !update.events.is_empty();
            self.copy.send_modify(|copy| copy.take_in(update, first_heartbeat_wait));
            if is_start {
                self.may_lack_heartbeats.notify_one();
            }
            if has_events {
                self.needs_confirmation.notify_one();
            }
        }
    }

    /// A slow or failed check is no reason to read all keys.
    async fn keep_checking_history(&self, has_resumed: bool) -> Result<Option<MemberHistory>, ClientError> {
        let mut pause = LOAD_PAUSE;
        loop {
            match self.check_history(has_resumed).await {
                Err(error) if error.is_transient() => pause.wait().await,
                result => return result,
            }
        }
    }

    async fn member_history(&self) -> Result<Option<MemberHistory>, ClientError> {
        match &self.stream {
            Some(stream) => stream.checks().member_history().await,
            None => self.client.member_history().await,
        }
    }

    /// Fails if the cluster's data was replaced while the watch was disconnected. A server that restarts without its data has a new
    /// history ID. One that runs on an old copy of its directory has not, so this also compares keys.
    ///
    /// A strict cache then loses its lease, but its followers still need the new data. Without a history ID, the cache starts again.
    ///
    /// Returns what the member has said about itself, if it was asked.
    async fn check_history(&self, has_resumed: bool) -> Result<Option<MemberHistory>, ClientError> {
        let is_partial = self.copy.borrow().is_partial;
        let needs_check = match (self.is_strict, is_partial) {
            (false, false) => true,
            (true, true) => false,
            _ => has_resumed,
        };
        if !needs_check {
            return Ok(None);
        }
        let replaced = || ClientError::WatchEnded { reason: "the data may have been replaced".into() };
        let history_id = self.copy.borrow().history_id.clone();
        let member = match history_id {
            Some(id) => {
                Some(self.member_history().await?.filter(|member| member.id == id).ok_or_else(replaced)?)
            }
            None if has_resumed => return Err(replaced()),
            None => None,
        };
        let (revision, limit) = {
            let copy = self.copy.borrow();
            // Such a member has not started from an old directory since. Only its whole machine can have been reset.
            let was_running =
                member.as_ref().is_some_and(|member| member.uptime > copy.asked_at.until(Moment::now()));
            (copy.revision, if copy.is_small() && !was_running { copy.keys.len() as i64 + 1 } else { 1 })
        };
        let newest = Get::prefix(self.prefix.clone()).revision(revision).limit(limit);
        let newest = newest.sort(SortTarget::Mod, SortOrder::Descend);
        let found = match &self.stream {
            Some(stream) => stream.checks().get(newest).await?,
            None => self.client.get(newest).await?,
        };
        let keys = &self.copy.borrow().keys;
        let is_same = usize::try_from(found.count) == Ok(keys.len())
            && found.kvs.iter().all(|kv| keys.get(&kv.key) == Some(kv));
        if is_same {
            Ok(member)
        } else {
            Err(ClientError::WatchEnded { reason: "the data was replaced".into() })
        }
    }

    /// Asks the server regularly unless it sends heartbeats, so that readers need not wait. Returns if the data was replaced.
    async fn keep_fresh(&self) -> ClientError {
        let pause = (self.max_stale / ASKS_PER_MAX_STALE).clamp(ASK_PAUSE_MIN, ASK_PAUSE_MAX);
        loop {
            time::sleep(pause).await;
            // Even if they are late: requests would only add to the load of the member.
            let heartbeat_wait = Moment::now().until(self.copy.borrow().expects_heartbeats_until);
            if pause >= heartbeat::SILENCE_MAX && !heartbeat_wait.is_zero() {
                let _ =
                    time::timeout(heartbeat_wait.saturating_sub(pause), self.may_lack_heartbeats.notified())
                        .await;
                continue;
            }
            let reached = self.copy.borrow().revision;
            let Some((sent_at, newest)) = self.note_outcome(Box::pin(self.ask()).await) else { continue };
            // A new cluster with the same members has the same ID.
            if newest.revision < reached {
                return ClientError::Protocol { what: "the revision went back, so the data was replaced" };
            }
            // If this fails, `follow` decides whether to give up the watch.
            let _ = Box::pin(self.reach(sent_at, &newest)).await;
        }
    }
}

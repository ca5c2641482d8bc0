//! Reads the events `late` and `recovered` from the cluster's timeline, for all copies of an agent together. When many leases become late,
//! a member then scans its timeline once for each agent, and not once for each service of each agent.

use std::sync::Arc;

use tenure_agent::services::INSTANCES;
use tenure_client::{
    Client, ClientError,
    events::{ListEventsRequest, ListEventsResponse},
};
use tokio::{
    sync::{Notify, mpsc, watch},
    task::JoinSet,
    time::{Instant, sleep, sleep_until},
};

use super::{
    POLL_EVERY, RETRY_PAUSE,
    lateness::{Lateness, State},
};

const KINDS: [&str; 2] = ["late", "recovered"];

/// A search for the newest event passes all events of other kinds. With these frequent ones, it ends early.
const OTHER_KINDS: [&str; 5] =
    ["override_set", "override_ended", "job_failed", "lock_broken", "leader_changed"];

pub(crate) struct Timeline {
    /// It has at most one entry for each copy that starts, and the agent limits the number of its copies.
    newcomers: mpsc::UnboundedSender<Subscriber>,
    must_read: Arc<Notify>,
    _task: JoinSet<()>,
}

struct Subscriber {
    prefix: String,
    state: watch::Sender<State>,
    news: watch::Receiver<()>,
}

struct Reader {
    client: Client,
    /// They have all events up to `position`.
    subscribers: Vec<Subscriber>,
    /// They have no events yet.
    newcomers: Vec<Subscriber>,
    position: String,
    has_timeline: bool,
    /// Events may be missing up to this date.
    floor: u64,
}

impl Timeline {
    pub(crate) fn start(client: &Client) -> Timeline {
        let (newcomers, queue) = mpsc::unbounded_channel();
        let must_read = Arc::default();
        let reader = Reader {
            client: client.in_background(),
            subscribers: Vec::new(),
            newcomers: Vec::new(),
            position: String::new(),
            has_timeline: false,
            floor: 0,
        };
        let _task = JoinSet::from_iter([reader.run(queue, Arc::clone(&must_read))]);
        Timeline { newcomers, must_read, _task }
    }

    /// `news` changes whenever the timeline may have new events for this prefix.
    pub(super) fn subscribe(&self, prefix: &str, news: watch::Receiver<()>) -> Lateness {
        let state = watch::Sender::default();
        let lateness = Lateness::new(state.clone(), Arc::clone(&self.must_read));
        // This fails only if the runtime has shut down.
        let _ = self.newcomers.send(Subscriber { prefix: prefix.to_owned(), state, news });
        lateness
    }
}

impl Reader {
    async fn run(mut self, mut queue: mpsc::UnboundedReceiver<Subscriber>, must_read: Arc<Notify>) {
        let mut poll_at = Instant::now() + POLL_EVERY;
        loop {
            let (must_read, is_poll) = tokio::select! {
                biased;
                1.. = queue.recv_many(&mut self.newcomers, usize::MAX) => (true, true),
                () = sleep_until(poll_at) => {
                    poll_at = Instant::now() + POLL_EVERY;
                    (self.may_have_news(), true)
                }
                () = must_read.notified() => (true, false),
            };
            self.subscribers.retain(|one| !one.state.is_closed());
            let began = Instant::now();
            if must_read && !(self.subscribers.is_empty() && self.newcomers.is_empty()) {
                self.has_timeline = Box::pin(self.keep_reading(is_poll)).await.is_ok();
                self.subscribers.append(&mut self.newcomers);
            }
            if let Some(heartbeat) = self.client.heartbeat() {
                self.floor = heartbeat.lateness_lost_until_unix_ms;
            }
            for one in &self.subscribers {
                one.state.send_if_modified(|state| state.set_extent(self.has_timeline, self.floor));
            }
            // A busy member gets fewer requests.
            if !is_poll {
                sleep(began.elapsed()).await;
            }
        }
    }

    /// While a heartbeat is overdue, the cluster is down or busy, so the news wait.
    fn may_have_news(&mut self) -> bool {
        if self.client.heartbeat().is_none() {
            return self.client.recent_heartbeat().is_none();
        }
        let news = self.subscribers.iter_mut().map(|one| one.news.borrow_and_update().has_changed());
        news.filter(|has_news| *has_news).count() > 0
    }

    async fn keep_reading(&mut self, is_poll: bool) -> Result<(), ClientError> {
        let mut pause = RETRY_PAUSE;
        loop {
            match self.read(is_poll).await {
                Err(error) if error.is_transient() => {
                    tracing::debug!(%error, "cannot read the timeline of late leases");
                    pause.wait().await;
                }
                result => return result,
            }
        }
    }

    /// Moves `position` to the end of the timeline. Without heartbeats, a poll also reads the floor.
    async fn read(&mut self, is_poll: bool) -> Result<(), ClientError> {
        let has_news = !is_poll || self.client.heartbeat().is_some() || self.read_head().await?;
        let mut has_more = !self.subscribers.is_empty() && (has_news || !self.newcomers.is_empty());
        while has_more {
            let page = self.client.list_events(request(&self.subscribers, &self.position, "")).await?;
            has_more = !page.next_page.is_empty();
            deliver(&self.subscribers, &page);
            self.position = page.position;
        }
        if !self.newcomers.is_empty() {
            self.read_for_newcomers().await?;
        }
        Ok(())
    }

    /// Returns whether the timeline has grown. Only a request without a position reports all gaps.
    async fn read_head(&mut self) -> Result<bool, ClientError> {
        let kinds = KINDS.into_iter().chain(OTHER_KINDS).map(str::to_owned).collect();
        let newest = ListEventsRequest { kinds, ungrouped: true, limit: 1, ..ListEventsRequest::default() };
        let head = self.client.list_events(newest).await?;
        let gaps = head.gaps.iter().filter(|gap| gap.kinds.iter().any(|kind| KINDS.contains(&kind.as_str())));
        let lost = gaps.filter(|gap| matches!(&*gap.cause, "dropped" | "restored"));
        self.floor = lost.map(|gap| gap.until_unix_ms.cast_unsigned()).max().unwrap_or(0);
        Ok(!head.entries.is_empty() && head.position != self.position)
    }

    /// They get all pages or none, so that a retry repeats no event.
    async fn read_for_newcomers(&mut self) -> Result<(), ClientError> {
        let before = if self.subscribers.is_empty() { "" } else { &self.position };
        let mut pages = vec![self.client.list_events(request(&self.newcomers, "", before)).await?];
        while let Some(last) = pages.last().filter(|last| !last.next_page.is_empty()) {
            pages.push(self.client.list_events(request(&self.newcomers, &last.next_page, before)).await?);
        }
        pages.iter().for_each(|page| deliver(&self.newcomers, page));
        if let Some(last) = pages.pop().filter(|_| self.subscribers.is_empty()) {
            self.position = last.position;
        }
        Ok(())
    }
}

fn request(subscribers: &[Subscriber], after: &str, before: &str) -> ListEventsRequest {
    // A member of `a24bf995` knows only this field.
    let common = if let [only] = subscribers { &only.prefix } else { INSTANCES };
    ListEventsRequest {
        kinds: KINDS.map(str::to_owned).into(),
        key_prefix: common.to_owned().into(),
        key_prefixes: subscribers.iter().map(|one| one.prefix.clone().into()).collect(),
        after: after.to_owned(),
        before: before.to_owned(),
        oldest_first: true,
        ungrouped: true,
        limit: 1000,
        ..ListEventsRequest::default()
    }
}

fn deliver(subscribers: &[Subscriber], page: &ListEventsResponse) {
    for one in subscribers {
        one.state.send_if_modified(|state| state.add_all(&page.entries, &one.prefix));
    }
}

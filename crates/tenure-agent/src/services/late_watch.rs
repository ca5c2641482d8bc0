//! One watch of leases for all lists of a process. It asks only for the leases that become late or recover, in the services that are
//! followed. `late.rs` turns its notices into the state of one list.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use tenure_client::{
    Client, ClientError, RetryPause,
    leases::{Lease, ListRequest, State, WatchRequest},
};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep, sleep_until},
};

use super::instance::INSTANCES;

const RETRY_PAUSE: RetryPause = RetryPause::new(Duration::from_secs(1), Duration::from_secs(4));

/// How often to ask a cluster without a lease table again. Tenure can take the place of etcd while this process runs.
const RETRY_PAUSE_ON_ETCD: Duration = Duration::from_secs(10);

/// A new prefix needs a new stream, and a new list of the late leases. So a stream lasts this long for each prefix.
const LIFE_MIN_PER_PREFIX: Duration = Duration::from_millis(20);

#[derive(Clone)]
pub(super) struct LateWatch {
    client: Client,
    subscribers: watch::Sender<Subscribers>,
    next_number: Arc<AtomicU64>,
}

/// By a number that grows.
type Subscribers = BTreeMap<u64, Subscriber>;

struct Subscriber {
    prefix: String,
    /// Its reader pauses only for the leases that are missing in [`Notice::Started`].
    queue: mpsc::UnboundedSender<Notice>,
}

pub(super) enum Notice {
    /// All leases that are late. From now on, no change is missed. Earlier ones may be.
    Started(Vec<Lease>),
    Changed(Vec<Lease>),
    /// The cluster has no lease table.
    Unsupported(ClientError),
}

/// The notices for the leases that have a key with a prefix.
pub(super) struct Subscription {
    number: u64,
    subscribers: watch::Sender<Subscribers>,
    queue: mpsc::UnboundedReceiver<Notice>,
}

impl LateWatch {
    pub(super) fn new(client: Client) -> LateWatch {
        LateWatch {
            client: client.in_background(),
            subscribers: watch::Sender::default(),
            next_number: Arc::default(),
        }
    }

    pub(super) fn subscribe(&self, prefix: String) -> Subscription {
        let (sender, queue) = mpsc::unbounded_channel();
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        if number == 0 {
            // It ends with the last sender.
            tokio::spawn(run(self.client.clone(), self.subscribers.subscribe()));
        }
        let subscriber = Subscriber { prefix, queue: sender };
        self.subscribers.send_modify(|all| drop(all.insert(number, subscriber)));
        Subscription { number, subscribers: self.subscribers.clone(), queue }
    }
}

impl Subscription {
    pub(super) async fn next(&mut self) -> Option<Notice> {
        self.queue.recv().await
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.subscribers.send_modify(|all| drop(all.remove(&self.number)));
    }
}

impl Subscriber {
    fn send(&self, notice: Notice) {
        let _ = self.queue.send(notice);
    }

    fn own(&self, leases: &[Lease]) -> Vec<Lease> {
        let has_all_keys = |lease: &Lease| lease.keys.len() as u64 >= lease.key_count.into();
        let concerns = |lease: &&Lease| {
            !has_all_keys(lease) || lease.keys.iter().any(|key| key.starts_with(self.prefix.as_bytes()))
        };
        leases.iter().filter(concerns).cloned().collect()
    }
}

async fn run(client: Client, mut subscribers: watch::Receiver<Subscribers>) {
    let mut pause = RETRY_PAUSE;
    while subscribers.wait_for(|all| !all.is_empty()).await.is_ok() {
        let Err(mut error) = serve(&client, &mut subscribers, &mut pause).await else { continue };
        while error.needs_upgrade() && !subscribers.borrow().is_empty() {
            subscribers.borrow().values().for_each(|one| one.send(Notice::Unsupported(error.clone())));
            sleep(RETRY_PAUSE_ON_ETCD).await;
            // A refused watch makes the client reconnect, which a refused list does not.
            let probe = ListRequest { ids: vec![i64::MAX], ..ListRequest::default() };
            let Err(next) = client.list_leases(probe).await else { break };
            error = next;
        }
        tracing::debug!(%error, "the late leases are watched again");
        pause.wait().await;
    }
}

/// Returns when another stream is needed, or none.
async fn serve(
    client: &Client,
    subscribers: &mut watch::Receiver<Subscribers>,
    pause: &mut RetryPause,
) -> Result<(), ClientError> {
    let mut served = BTreeSet::from_iter(subscribers.borrow().keys().copied());
    let prefixes = BTreeSet::from_iter(subscribers.borrow().values().map(|one| one.prefix.clone()));
    // A member of `a24bf995` knows only this field, and sends all changes.
    let common = prefixes.first().filter(|_| prefixes.len() == 1).map_or(INSTANCES, String::as_str);
    let request = WatchRequest {
        key_prefix: common.to_owned().into(),
        late_key_prefixes: prefixes.iter().map(|prefix| prefix.clone().into()).collect(),
        ..WatchRequest::default()
    };
    let all_late = ListRequest {
        key_prefix: request.key_prefix.clone(),
        key_prefixes: request.late_key_prefixes.clone(),
        state: State::Late.into(),
        keys: true,
        ..ListRequest::default()
    };
    let mut watcher = client.watch_leases(request).await?;
    let reopen_at = Instant::now() + LIFE_MIN_PER_PREFIX * prefixes.len() as u32;
    let mut is_first = true;
    loop {
        let needs_other_stream = async {
            let _ = subscribers
                .wait_for(|all| all.is_empty() || all.keys().any(|one| !served.contains(one)))
                .await;
            sleep_until(reopen_at).await;
        };
        let changes = tokio::select! {
            biased;
            () = needs_other_stream, if !is_first => return Ok(()),
            changes = watcher.next() => changes?,
        };
        let has_gap = std::mem::take(&mut is_first) || changes.history_lost || changes.reconnected;
        let leases = if has_gap {
            Box::pin(client.lease_pages(all_late.clone()).collect()).await?
        } else {
            changes.leases
        };
        pause.reset();
        let all = subscribers.borrow();
        served.retain(|number| all.contains_key(number));
        for one in served.iter().map(|number| &all[number]) {
            match one.own(&leases) {
                own if has_gap => one.send(Notice::Started(own)),
                own if own.is_empty() => {}
                own => one.send(Notice::Changed(own)),
            }
        }
    }
}

//! Clients that write, read and hold leases while a cluster has faults. They record all responses, and run on their own
//! thread.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicI64, Ordering},
    },
    thread::JoinHandle,
    time::{Duration, Instant},
};

use tenure_client::{
    Client, ClientError, Compare, Delete, Get, KeyRange, LeaseId, Notice, Put, Txn, Watch,
    etcdserverpb as pb,
    mvccpb::{Event, KeyValue, event::EventType},
};
use tokio::{task::JoinSet, time::sleep};

use super::history::{Call, Change, Held, History, Keys, Operation, Outcome, Recorder, Timestamp, now};
use crate::harness::{Cluster, Endpoints, Random, WAIT_TIMEOUT, block_on, eventually, wait_for};

#[derive(Clone, Copy)]
pub struct LoadOptions {
    pub writers: u64,
    /// Number of leases that are renewed all the time and must not expire.
    pub kept: u64,
    pub kept_ttl: Duration,
    /// Number of clients that each create one lease after another and let most of them expire.
    pub leavers: u64,
}

impl Default for LoadOptions {
    fn default() -> LoadOptions {
        LoadOptions { writers: 4, kept: 8, kept_ttl: Duration::from_secs(4), leavers: 4 }
    }
}

const KEYS: u64 = 6;
const REQUEST: Duration = Duration::from_millis(800);
const TRY_AGAIN: Duration = Duration::from_millis(20);

pub struct Load {
    shared: Shared,
    watched: Vec<Watched>,
    thread: JoinHandle<()>,
}

type Watched = Arc<Mutex<Vec<(Timestamp, Change)>>>;

#[derive(Clone)]
struct Shared {
    recorder: Recorder,
    /// One client for each member.
    clients: Vec<Client>,
    kept: Arc<Mutex<Vec<i64>>>,
    /// The source of unique values and lease IDs.
    next: Arc<AtomicI64>,
    /// Set when clients must not start anything new.
    stop: Arc<AtomicBool>,
    /// Set when probes must stop too.
    end: Arc<AtomicBool>,
}

impl Load {
    /// Starts the load. Returns when there are enough requests for a fault to affect.
    pub fn start(cluster: &Cluster, wanted: LoadOptions) -> Load {
        now();
        let shared = Shared {
            recorder: Recorder::default(),
            clients: clients(cluster),
            kept: Arc::default(),
            next: Arc::new(AtomicI64::new(1)),
            stop: Arc::default(),
            end: Arc::default(),
        };
        let watched: Vec<Watched> = shared.clients.iter().map(|_| Watched::default()).collect();
        let thread = {
            let (shared, watched) = (shared.clone(), watched.clone());
            std::thread::spawn(move || block_on(shared.work(wanted, watched)))
        };
        let load = Load { shared, watched, thread };
        wait_for("the clients work", || {
            let recorder = &load.shared.recorder;
            assert!(!load.thread.is_finished(), "the clients have stopped: {:#?}", recorder.all());
            recorder.len() >= 100 && load.kept().len() >= wanted.kept as usize
        });
        load
    }

    /// Writes so many keys at once that the leader's log no longer holds what an unreachable member misses.
    pub fn fill(&self, cluster: &Cluster, writes: i64) {
        const AT_ONCE: i64 = 64;
        block_on(async {
            let mut writing = JoinSet::new();
            for part in 0..AT_ONCE {
                let mut caller = Caller { shared: self.shared.clone(), at: part as usize };
                // Connections belong to the thread that opened them.
                caller.shared.clients = clients(cluster);
                writing.spawn(async move {
                    for nth in (part..writes).step_by(AT_ONCE as usize) {
                        caller.put(format!("fill/{}", nth % 100), 0).await;
                    }
                });
            }
            writing.join_all().await;
        });
    }

    fn kept(&self) -> Vec<i64> {
        self.shared.kept.lock().expect("no panics").clone()
    }

    /// Waits until every member accepts writes, answers reads and has sent its events, and until all abandoned leases
    /// have expired. Then it stops everything.
    pub fn finish(self, cluster: &Cluster) -> History {
        let recorder = &self.shared.recorder;
        for member in &cluster.members {
            let mut caller = Caller { shared: self.shared.clone(), at: 0 };
            caller.shared.clients = vec![member.client_with_timeout(Duration::from_secs(2))];
            block_on(eventually(&format!("{} accepts a write", member.name), async || {
                matches!(caller.put(format!("live/{}", member.name), 0).await, Outcome::Done { .. })
            }));
        }
        self.shared.stop.store(true, Ordering::Relaxed);
        let client = cluster.members[0].client();
        block_on(eventually("all leases have ended", async || {
            let read = client.get(Get::new(KeyRange::all())).await.expect("it is live");
            read.kvs.iter().find(|kv| kv.lease != 0).map_or(Ok(()), |kv| Err(format!("{kv:?}")))
        }));
        self.shared.end.store(true, Ordering::Relaxed);
        let kept = self.kept();
        self.thread.join().expect("no client panics");
        let mut history = History { kept, ..History::default() };
        block_on(async {
            for member in &cluster.members {
                let client = member.client();
                let read = client.get(Get::key("nothing")).await.expect("it is live");
                let last = read.header.expect("a header").revision;
                history.logs.push(whole_log(&client, last).await);
                let mut maintenance = pb::maintenance_client::MaintenanceClient::new(member.channel());
                let asked = pb::HashKvRequest { revision: last };
                history.hashes.push(maintenance.hash_kv(asked).await.expect("it is live").into_inner().hash);
            }
        });
        history.calls = recorder.all();
        let take = |watched: &Watched| std::mem::take(&mut *watched.lock().expect("no panics"));
        history.watched = self.watched.iter().map(take).collect();
        history
    }
}

fn clients(cluster: &Cluster) -> Vec<Client> {
    cluster.members.iter().map(|member| member.client_with_timeout(REQUEST)).collect()
}

/// Returns all changes since the first revision.
async fn whole_log(client: &Client, last: i64) -> Vec<Change> {
    let mut watcher = client.watch(Watch::new(KeyRange::all()).start_revision(1)).await.expect("it is live");
    let mut log: Vec<Change> = Vec::new();
    while log.last().map_or(1, |change| change.revision) < last {
        let next = tokio::time::timeout(WAIT_TIMEOUT, watcher.next()).await.expect("all of it is there");
        if let Notice::Events { events, .. } = next.expect("nothing was compacted") {
            log.extend(changes(events));
        }
    }
    log
}

/// Groups events by revision. One message may contain several revisions. If a revision were split across messages, it
/// would appear twice, and the checker would complain.
fn changes(events: Vec<Event>) -> Vec<Change> {
    let revision = |event: &Event| event.kv.as_ref().expect("an event has a key").mod_revision;
    let key = |event: &Event| {
        let is_put = event.r#type() == EventType::Put;
        let (key, held) = held(event.kv.clone().expect("an event has a key"));
        (key, is_put.then_some(held))
    };
    let change =
        |of_one: &[Event]| Change { revision: revision(&of_one[0]), keys: of_one.iter().map(key).collect() };
    events.chunk_by(|a, b| revision(a) == revision(b)).map(change).collect()
}

fn held(kv: KeyValue) -> (String, Held) {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).expect("text");
    let held = Held {
        value: text(&kv.value),
        created: kv.create_revision,
        modified: kv.mod_revision,
        version: kv.version,
        lease: kv.lease,
    };
    (text(&kv.key), held)
}

impl Shared {
    async fn work(self, wanted: LoadOptions, watched: Vec<Watched>) {
        let mut tasks = Vec::new();
        for (client, seen) in self.clients.iter().zip(watched) {
            tasks.push(tokio::spawn(watch(client.clone(), seen, Arc::clone(&self.end))));
        }
        let caller = |at: u64| Caller { shared: self.clone(), at: at as usize };
        tasks.push(tokio::spawn(caller(0).probe()));
        tasks.extend((0..wanted.writers).map(|at| tokio::spawn(caller(at).write(Random(at)))));
        tasks.extend((0..wanted.kept).map(|at| tokio::spawn(caller(at).keep(wanted.kept_ttl))));
        tasks.extend((0..wanted.leavers).map(|at| tokio::spawn(caller(at).leave(Random(100 + at)))));
        for task in tasks {
            task.await.expect("no client panics");
        }
    }

    fn is_over(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }
}

async fn watch(client: Client, seen: Watched, end: Arc<AtomicBool>) {
    let mut watcher = None;
    while !end.load(Ordering::Relaxed) {
        let Some(watcher) = &mut watcher else {
            watcher = client.watch(Watch::new(KeyRange::all()).start_revision(1)).await.ok();
            continue;
        };
        if let Ok(notice) = tokio::time::timeout(5 * TRY_AGAIN, watcher.next()).await
            && let Notice::Events { events, .. } = notice.expect("nothing was compacted")
        {
            let at = now();
            seen.lock().expect("no panics").extend(changes(events).into_iter().map(|change| (at, change)));
        }
    }
}

/// A client that sends one request at a time. It stays with one member as long as that member answers.
struct Caller {
    shared: Shared,
    at: usize,
}

impl Caller {
    fn move_on(&mut self) {
        self.at = (self.at + 1) % self.shared.clients.len();
    }

    fn unique(&self) -> i64 {
        self.shared.next.fetch_add(1, Ordering::Relaxed)
    }

    async fn call(&mut self, operation: Operation) -> Outcome {
        let client = &self.shared.clients[self.at % self.shared.clients.len()];
        let sent = now();
        let answer = perform(client, &operation).await;
        let received = now();
        let (term, outcome) = answer.unwrap_or_else(|error| {
            (0, if error.is_lease_not_found() { Outcome::Gone } else { Outcome::Unknown })
        });
        if matches!(outcome, Outcome::Unknown) {
            self.move_on();
        }
        self.shared.recorder.add(Call { sent, received, term, operation, outcome: outcome.clone() });
        outcome
    }

    async fn put(&mut self, key: String, lease: i64) -> Outcome {
        let value = self.unique().to_string();
        self.call(Operation::Put { key, value, lease }).await
    }

    /// Puts, deletes, swaps and reads a few keys, which other clients change too.
    async fn write(mut self, mut random: Random) {
        while !self.shared.is_over() {
            let key = format!("key/{}", random.below(KEYS));
            match random.below(10) {
                0..4 => drop(self.put(key, 0).await),
                4 => drop(self.call(Operation::Delete { key }).await),
                5 | 6 => {
                    let keys = Keys::One(key.clone());
                    let read = self.call(Operation::Read { keys, serializable: false }).await;
                    let Outcome::Read { found, .. } = read else { continue };
                    let seen = found.get(&key).map_or(0, |held| held.modified);
                    let value = self.unique().to_string();
                    self.call(Operation::Swap { key, seen, value }).await;
                }
                nth => {
                    let keys = if nth == 7 { Keys::Prefix("key/".to_owned()) } else { Keys::One(key) };
                    self.call(Operation::Read { keys, serializable: nth == 9 }).await;
                }
            }
            if random.below(8) == 0 {
                self.move_on();
            }
            sleep(Duration::from_millis(5 + random.below(20))).await;
        }
    }

    /// Renews one lease with one key until the end of the run, and then revokes it.
    async fn keep(mut self, ttl: Duration) {
        let (mut lease, mut renewed) = (self.unique(), Instant::now());
        while !matches!(self.call(Operation::Grant { lease, ttl }).await, Outcome::Lives { .. }) {
            // The failed attempt may still create its lease, and the checker expects one life per ID.
            lease = self.unique();
            sleep(TRY_AGAIN).await;
        }
        while !matches!(self.put(format!("lease/kept/{lease}"), lease).await, Outcome::Done { .. }) {
            self.call(Operation::Renew { lease }).await;
            sleep(TRY_AGAIN).await;
        }
        self.shared.kept.lock().expect("no panics").push(lease);
        while !self.shared.is_over() {
            if renewed.elapsed() < ttl / 3 {
                sleep(TRY_AGAIN).await;
                continue;
            }
            let sent = Instant::now();
            match self.call(Operation::Renew { lease }).await {
                Outcome::Lives { .. } => renewed = sent,
                Outcome::Gone => return,
                _ => sleep(TRY_AGAIN).await,
            }
        }
        while matches!(self.call(Operation::Revoke { lease }).await, Outcome::Unknown) {
            sleep(TRY_AGAIN).await;
        }
    }

    /// Creates leases and abandons them. Some are renewed a few times, and some are revoked.
    async fn leave(mut self, mut random: Random) {
        while !self.shared.is_over() {
            let lease = self.unique();
            let ttl = Duration::from_secs(1 + random.below(2));
            if let Outcome::Lives { .. } = self.call(Operation::Grant { lease, ttl }).await {
                for nth in 0..=random.below(2) {
                    self.put(format!("lease/left/{lease}/{nth}"), lease).await;
                }
                // Several leases take turns with these keys. A key is deleted with the last lease that it was attached
                // to.
                self.put(format!("shared/{}", random.below(3)), lease).await;
                // Some renewals come so late that the lease depends on them.
                for _ in 0..random.below(3) {
                    sleep(ttl * random.below(80) as u32 / 100).await;
                    self.call(Operation::Renew { lease }).await;
                }
                if random.below(4) == 0 {
                    self.call(Operation::Revoke { lease }).await;
                }
            }
            sleep(Duration::from_millis(100 + random.below(200))).await;
        }
    }

    /// Reads the keys of all leases, and writes a key. The writes show when the cluster could not commit.
    async fn probe(mut self) {
        for round in 1.. {
            if self.shared.end.load(Ordering::Relaxed) {
                return;
            }
            self.put("probe".to_owned(), 0).await;
            let keys = Keys::Prefix("lease/".to_owned());
            self.call(Operation::Read { keys, serializable: false }).await;
            if round % 16 == 0 {
                self.move_on();
            }
            sleep(Duration::from_millis(40)).await;
        }
    }
}

/// Sends the request once. Also returns the term in the response.
async fn perform(client: &Client, operation: &Operation) -> Result<(u64, Outcome), ClientError> {
    let (header, outcome): (_, Box<dyn FnOnce(i64) -> Outcome + Send>) = match operation {
        Operation::Put { key, value, lease } => {
            let mut put = Put::new(key.clone(), value.clone());
            if *lease != 0 {
                put = put.lease(LeaseId(*lease));
            }
            (client.put(put).await?.header, Box::new(|revision| Outcome::Done { revision, done: true }))
        }
        Operation::Swap { key, seen, value } => {
            let condition = Compare::mod_revision(key.clone()).equal(*seen);
            let txn = Txn::new().when(condition).then(Put::new(key.clone(), value.clone()));
            let answer = client.txn(txn).await?;
            let done = answer.succeeded;
            (answer.header, Box::new(move |revision| Outcome::Done { revision, done }))
        }
        Operation::Delete { key } => {
            let answer = client.delete(Delete::key(key.clone())).await?;
            let done = answer.deleted > 0;
            (answer.header, Box::new(move |revision| Outcome::Done { revision, done }))
        }
        Operation::Read { keys, serializable } => {
            let mut get = match keys {
                Keys::One(key) => Get::key(key.clone()),
                Keys::Prefix(prefix) => Get::prefix(prefix.clone()),
            };
            if *serializable {
                get = get.serializable();
            }
            let answer = client.get(get).await?;
            let found: BTreeMap<_, _> = answer.kvs.into_iter().map(held).collect();
            (answer.header, Box::new(move |revision| Outcome::Read { revision, found }))
        }
        Operation::Grant { lease, ttl } => {
            let grant = client.grant_as(LeaseId(*lease), *ttl).await?;
            (Some(grant.header), Box::new(move |_| Outcome::Lives { ttl: grant.ttl }))
        }
        Operation::Renew { lease } => {
            let renewed = client.keep_alive_once(LeaseId(*lease)).await?;
            (Some(renewed.header), Box::new(move |_| Outcome::Lives { ttl: renewed.ttl }))
        }
        Operation::Revoke { lease } => {
            let answer = client.revoke(LeaseId(*lease)).await?;
            (answer.header, Box::new(|revision| Outcome::Done { revision, done: true }))
        }
    };
    let header = header.expect("every answer has one");
    Ok((header.raft_term, outcome(header.revision)))
}

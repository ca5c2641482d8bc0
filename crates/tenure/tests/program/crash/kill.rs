//! Sends SIGKILL to a server under load, again and again. No acknowledged write is lost, no deleted key or ended lease
//! comes back, and no lease expires early.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use tenure_client::{Client, ClientError, Delete, Get, LeaseId, Put};
use tokio::sync::watch;

use super::in_full;
use crate::harness::{Random, ServerProcess, Weight, block_on, eventually, reserve};

const WRITERS: usize = 6;
const KEYS: usize = 8;
/// Number of leases that are renewed all the time.
const KEPT: usize = 8;
/// Much longer than a round, so that these leases survive the restarts.
const KEPT_TTL: Duration = Duration::from_secs(20);
const ABANDONED_TTL: Duration = Duration::from_secs(1);

/// The only client that writes its keys.
struct Writer {
    keys: Vec<Key>,
    random: Random,
    next: u64,
}

struct Key {
    name: String,
    /// The last acknowledged value. `None` if the key was deleted or never written.
    known: Option<u64>,
    /// The state after a write without a response, if that write was applied.
    perhaps: Option<Option<u64>>,
}

impl Writer {
    fn new(number: usize) -> Writer {
        let key = |key| Key { name: format!("key/{number}/{key}"), known: None, perhaps: None };
        Writer { keys: (0..KEYS).map(key).collect(), random: Random(number as u64), next: 1 }
    }

    /// Puts and deletes keys until a request fails.
    async fn work(&mut self, client: &Client) {
        loop {
            let key = &mut self.keys[self.random.below(KEYS as u64) as usize];
            let wanted = (self.random.below(3) > 0).then_some(self.next);
            key.perhaps = Some(wanted);
            let done = match wanted {
                None => client.delete(Delete::key(key.name.clone())).await.map(drop),
                Some(number) => {
                    self.next += 1;
                    let value = format!("{number} {}", "x".repeat(self.random.below(4_000) as usize));
                    client.put(Put::new(key.name.clone(), value)).await.map(drop)
                }
            };
            if done.is_err() {
                return;
            }
            (key.known, key.perhaps) = (wanted, None);
        }
    }

    fn check(&mut self, found: &HashMap<String, u64>) {
        for key in &mut self.keys {
            let found = found.get(&key.name).copied();
            let Key { name, known, perhaps } = &*key;
            assert!(
                found == *known || *perhaps == Some(found),
                "{name} is {found:?}, was acknowledged as {known:?}, and may have become {perhaps:?}"
            );
            (key.known, key.perhaps) = (found, None);
        }
    }
}

struct Lease {
    id: LeaseId,
    /// The only key of this lease. It is never attached to another lease.
    key: String,
    is_kept: bool,
    /// The lease must not expire earlier, according to the last response.
    lasts_until: Instant,
    revoke: Revoke,
    /// The lease is known to be gone.
    is_over: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Revoke {
    No,
    Perhaps,
    Acknowledged,
}

#[derive(Default)]
struct Holder {
    leases: Vec<Lease>,
    next: u64,
    /// How often a renewed lease still existed after a restart.
    survivals: u64,
}

impl Holder {
    /// Grants, renews, abandons and revokes leases until a request fails.
    async fn work(&mut self, client: &Client) {
        while self.renew(client).await && self.grant(client).await && self.revoke(client).await {}
    }

    async fn renew(&mut self, client: &Client) -> bool {
        for lease in self.leases.iter_mut().filter(|lease| lease.is_kept && !lease.is_over) {
            let sent = Instant::now();
            match client.keep_alive_once(lease.id).await {
                Ok(renewed) => lease.lasts_until = lease.lasts_until.max(sent + renewed.ttl),
                Err(ClientError::LeaseNotFound { .. }) => lease.ended("its renewal found it gone"),
                Err(_) => return false,
            }
        }
        true
    }

    async fn grant(&mut self, client: &Client) -> bool {
        let kept = self.leases.iter().filter(|lease| lease.is_kept && !lease.is_over).count();
        let is_kept = kept < KEPT;
        let sent = Instant::now();
        let Ok(grant) = client.grant(if is_kept { KEPT_TTL } else { ABANDONED_TTL }).await else {
            return false;
        };
        self.next += 1;
        let key = format!("lease/{}", self.next);
        match client.put(Put::new(key.clone(), self.next.to_string()).lease(grant.id)).await {
            Ok(_) => {}
            Err(ClientError::Server { .. }) if !is_kept => return true,
            Err(_) => return false,
        }
        let lasts_until = sent + grant.ttl;
        let lease = Lease { id: grant.id, key, is_kept, lasts_until, revoke: Revoke::No, is_over: false };
        self.leases.push(lease);
        true
    }

    /// Revokes one of the renewed leases from time to time.
    async fn revoke(&mut self, client: &Client) -> bool {
        let Some(lease) = self.leases.iter_mut().find(|lease| lease.is_kept && !lease.is_over) else {
            return true;
        };
        if !self.next.is_multiple_of(7) {
            return true;
        }
        lease.revoke = Revoke::Perhaps;
        let done = client.revoke(lease.id).await;
        if done.is_ok() {
            (lease.revoke, lease.is_over) = (Revoke::Acknowledged, true);
        }
        done.is_ok()
    }

    /// Call this after `found` was read, because it compares with the current time.
    fn check(&mut self, found: &HashMap<String, u64>) {
        for lease in &mut self.leases {
            let is_there = found.contains_key(&lease.key);
            assert!(!is_there || !lease.is_over, "{} came back (revoke: {:?})", lease.key, lease.revoke);
            if !is_there && !lease.is_over {
                lease.ended("its key is gone");
            }
            if is_there && lease.revoke == Revoke::Perhaps {
                // The revoke was not applied. It cannot be applied later, because its connection is closed.
                lease.revoke = Revoke::No;
            }
            self.survivals += u64::from(is_there && lease.is_kept);
        }
    }
}

impl Lease {
    fn ended(&mut self, how: &str) {
        let left = self.lasts_until.saturating_duration_since(Instant::now());
        assert!(self.revoke != Revoke::No || left.is_zero(), "{}: {how} {left:?} too early", self.key);
        self.is_over = true;
    }
}

/// Returns all keys with the prefix, each with the number at the start of its value.
async fn read(client: &Client, prefix: &str) -> (HashMap<String, u64>, i64) {
    let answer = client.get(Get::prefix(prefix.to_owned())).await.expect("it serves");
    let number = |value: &[u8]| {
        let text = String::from_utf8(value.to_vec()).expect("text");
        text.split(' ').next().and_then(|number| number.parse().ok()).expect("a number")
    };
    let name = |key: &[u8]| String::from_utf8(key.to_vec()).expect("text");
    let found = answer.kvs.iter().map(|kv| (name(&kv.key), number(&kv.value))).collect();
    (found, answer.header.expect("a header").revision)
}

#[test]
fn repeated_kills_lose_no_write_and_expire_no_lease_early() {
    reserve(Weight::Heavy);
    let rounds = if in_full() { 200 } else { 12 };
    let dir = tempfile::tempdir().expect("a directory");
    let mut random = Random(7);
    let mut writers: Vec<Writer> = (0..WRITERS).map(Writer::new).collect();
    let mut holder = Holder::default();
    let mut written = 0;
    block_on(async {
        for round in 0_u64.. {
            if random.below(4) == 0 {
                // Kill the server during its start, if possible before it serves.
                let server = ServerProcess::spawn(dir.path(), &[]);
                tokio::time::sleep(Duration::from_millis(random.below(120))).await;
                server.kill();
            }
            let mut server = ServerProcess::spawn(dir.path(), &[]);
            let client = server.must_serve();
            let (found, revision) = read(&client, "key/").await;
            writers.iter_mut().for_each(|writer| writer.check(&found));
            holder.check(&read(&client, "lease/").await.0);
            // A slow machine does less per round, so it may need more and longer rounds.
            if round >= rounds && has_done_enough(&writers, &holder, rounds) {
                all_abandoned_end(&client, &mut holder).await;
                break;
            }
            assert!(round < 10 * rounds, "too little happened");
            if revision > written + 300 {
                written = revision;
                client.compact(revision - 20, false).await.expect("it serves");
            }
            let (stop, stopped) = watch::channel(());
            let at_work: Vec<_> = std::mem::take(&mut writers)
                .into_iter()
                .map(|writer| tokio::spawn(until(stopped.clone(), writer, client.clone(), Writer::work)))
                .collect();
            let holding = tokio::spawn(until(stopped, std::mem::take(&mut holder), client, Holder::work));
            tokio::time::sleep(Duration::from_millis(random.below(200) + 100 * round.saturating_sub(rounds)))
                .await;
            assert!(server.is_running(), "round {round}: it ended by itself: {}", server.log());
            server.kill();
            // The last responses still arrive. The client would repeat the other writes until its timeout.
            tokio::time::sleep(Duration::from_millis(100)).await;
            drop(stop);
            for writer in at_work {
                writers.push(writer.await.expect("it works until the server is gone"));
            }
            holder = holding.await.expect("it works until the server is gone");
        }
    });
    let Holder { leases, survivals, .. } = holder;
    println!("{} puts, {} leases, {survivals} kept ones found again", put_count(&writers), leases.len());
}

async fn until<T>(
    mut stopped: watch::Receiver<()>,
    mut worker: T,
    client: Client,
    work: impl AsyncFnOnce(&mut T, &Client),
) -> T {
    tokio::select! {
        () = work(&mut worker, &client) => {}
        _ = stopped.changed() => {}
    }
    worker
}

fn has_done_enough(writers: &[Writer], holder: &Holder, rounds: u64) -> bool {
    put_count(writers) > rounds && holder.survivals > 0 && holder.leases.len() > 3
}

fn put_count(writers: &[Writer]) -> u64 {
    writers.iter().map(|writer| writer.next - 1).sum()
}

async fn all_abandoned_end(client: &Client, holder: &mut Holder) {
    eventually("the leases that nobody renews have ended", async || {
        holder.check(&read(client, "lease/").await.0);
        holder.leases.iter().all(|lease| lease.is_kept || lease.is_over)
    })
    .await;
}

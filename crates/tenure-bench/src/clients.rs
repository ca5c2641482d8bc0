//! `bench clients`: the everyday load of a cluster. Many clients each renew their own lease after a third of its TTL, and wait for the
//! response. If the load is light, both servers are measured at the same time.

use std::{
    cell::{Cell, RefCell},
    ops::Range,
    rc::Rc,
    time::Duration,
};

use anyhow::{Context, Result, anyhow, ensure};
use tenure_client::{ClientChannel, Hold, KeepAlive, leases::NewLease, whole_seconds};
use tenure_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest, lease_client::LeaseClient,
};
use tokio::{sync::Semaphore, task::JoinSet};

use crate::{
    args, clock,
    gateway::Gateway,
    keepalive::Stream,
    progress::Progress,
    report::Figures,
    rounds::{Tally, together},
    target::Target,
    unary::scattered,
};

/// For the runtime, the standard streams and the files that show what servers use.
const DESCRIPTORS_RESERVED: u64 = 64;

/// With more clients, the servers are measured one after the other. They would compete for the CPU, and this process would need a file
/// descriptor for each client of both.
const CLIENTS_TOGETHER_MAX: u32 = 5_000;

/// A server that is thousands of writes behind refuses further ones.
const GRANTS_IN_FLIGHT_MAX: usize = 1_000;

const POLL_PAUSE: Duration = Duration::from_millis(10);

/// What the clients of one server have seen.
struct Seen {
    tally: RefCell<Tally>,
    lost: Cell<u64>,
    /// The clients that do not have all their leases yet.
    starting_count: Cell<u32>,
    progress: Rc<Progress>,
}

struct Client {
    lease: LeaseClient<ClientChannel>,
    ids: Range<i64>,
    ttl: Duration,
    stream: Option<Stream>,
    stream_per_renewal: bool,
    /// It takes the place of the stream.
    gateway: Option<Gateway>,
    /// With `--library`, it grants and renews the leases.
    rust_client: Option<tenure_client::Client>,
    in_flight_max: usize,
    seen: Rc<Seen>,
}

pub async fn run(
    bench: &args::Clients,
    targets: &[Rc<Target>],
    progress: &Rc<Progress>,
) -> Result<Vec<Figures>> {
    let mut all = Vec::new();
    for group in groups(targets, bench.clients) {
        all.extend(run_together(bench, group, progress).await?);
    }
    Ok(all)
}

/// The servers of each group are measured at the same time.
fn groups<T>(servers: &[T], client_count: u32) -> impl Iterator<Item = &[T]> {
    servers.chunks(if client_count > CLIENTS_TOGETHER_MAX { 1 } else { servers.len() })
}

async fn run_together(
    bench: &args::Clients,
    targets: &[Rc<Target>],
    progress: &Rc<Progress>,
) -> Result<Vec<Figures>> {
    if !bench.share_connections {
        allow_connections(
            (u64::from(bench.clients) + u64::from(bench.shared.connections)) * targets.len() as u64,
        )?;
    }
    let usages = || targets.iter().map(|target| target.usage()).collect::<Result<Vec<_>>>();
    let without_clients = usages()?;
    let mut clients = Vec::new();
    let mut seen = Vec::new();
    for target in targets {
        progress.say(format!("connecting {} clients to {}", bench.clients, target.name));
        let tally = RefCell::new(Tally::new());
        let progress = Rc::clone(progress);
        let of_target =
            Rc::new(Seen { tally, lost: Cell::new(0), starting_count: Cell::new(bench.clients), progress });
        for number in 0..bench.clients {
            clients.push(Client::connect(bench, target, number, &of_target).await?);
        }
        seen.push(of_target);
    }
    let granted: Vec<_> = clients.iter().map(|client| (client.lease.clone(), client.ids.clone())).collect();

    let begun = clock::now_ns();
    let period_ns = clock::nanos(bench.ttl / 3).max(1);
    let mut running = JoinSet::new();
    let mut dues_ns = Vec::new();
    let grants = Rc::new(Semaphore::new(GRANTS_IN_FLIGHT_MAX));
    for (number, client) in clients.into_iter().enumerate() {
        let due_ns = Rc::new(Cell::new(begun + scattered(number as u64) % period_ns));
        dues_ns.push(Rc::clone(&due_ns));
        running.spawn_local(client.hold(due_ns, period_ns, Rc::clone(&grants)));
    }
    progress.say("granting the leases".to_owned());
    while seen.iter().any(|seen| seen.starting_count.get() > 0) {
        if let Some(ended) = running.try_join_next() {
            ended??;
        }
        tokio::time::sleep(POLL_PAUSE).await;
    }
    let mut observe = async |duration: Duration| {
        let end = period(duration, &dues_ns, bench.ttl);
        tokio::pin!(end);
        loop {
            tokio::select! {
                () = &mut end => break,
                Some(ended) = running.join_next() => ended??,
            }
        }
        anyhow::Ok(seen.iter().map(|seen| seen.tally.replace(Tally::new())).collect::<Vec<Tally>>())
    };
    progress.say("warming up".to_owned());
    let warm_up = observe(bench.ttl * 2 / 3).await?;
    targets.iter().zip(&warm_up).try_for_each(|(target, tally)| tally.ensure_answered(target))?;
    progress.say(format!("renewing for {} s", bench.duration.as_secs()));
    let measured = together(targets, observe(bench.duration)).await?;
    let with_clients = usages()?;
    running.shutdown().await;

    let mut all = Vec::new();
    for (side, (target, measured)) in targets.iter().zip(&measured).enumerate() {
        measured.tally.warn_of_errors(target);
        let mut figures = measured.figures(target)?;
        figures.set("leases", f64::from(bench.clients) * f64::from(bench.leases_per_client));
        figures.set("lost", seen[side].lost.get() as f64);
        if target.has_processes() {
            let grown_bytes = with_clients[side].rss_bytes.saturating_sub(without_clients[side].rss_bytes);
            figures.set("kib_per_client", grown_bytes as f64 / 1024.0 / f64::from(bench.clients));
        }
        all.push(figures);
    }
    if !bench.shared.keep {
        progress.say("revoking the leases".to_owned());
        revoke(granted).await;
    }
    Ok(all)
}

/// Lasts until the renewals that are due within `duration` have ended, but at most `ttl` longer. Otherwise, the figures would not show a
/// stall at the end.
async fn period(duration: Duration, dues_ns: &[Rc<Cell<u64>>], ttl: Duration) {
    let end_ns = clock::now_ns().saturating_add(clock::nanos(duration));
    tokio::time::sleep(duration).await;
    let caught_up = async {
        while dues_ns.iter().any(|due_ns| due_ns.get() < end_ns) {
            tokio::time::sleep(POLL_PAUSE).await;
        }
    };
    let _ = tokio::time::timeout(ttl, caught_up).await;
}

/// Raises the limit of open files, which is often 1,024.
pub fn allow_connections(count: u64) -> Result<()> {
    let allowed = rlimit::increase_nofile_limit(u64::MAX)
        .or_else(|_| rlimit::Resource::NOFILE.get_soft())
        .unwrap_or(u64::MAX);
    let needed = count + DESCRIPTORS_RESERVED;
    ensure!(
        allowed >= needed,
        "this process may open only {allowed} files, but needs {needed}; raise the limit with `ulimit -n`, or use \
         --share-connections"
    );
    Ok(())
}

async fn revoke(granted: Vec<(LeaseClient<ClientChannel>, Range<i64>)>) {
    let mut revoking = JoinSet::new();
    for (mut lease, ids) in granted {
        revoking.spawn_local(async move {
            for id in ids {
                // If this fails, the lease has expired, or will expire within its TTL.
                let _ = lease.lease_revoke(LeaseRevokeRequest { id }).await;
            }
        });
    }
    revoking.join_all().await;
}

impl Client {
    async fn connect(bench: &args::Clients, target: &Target, number: u32, seen: &Rc<Seen>) -> Result<Client> {
        let library = match target.pick_library(number as usize) {
            Some(shared) if bench.share_connections => Some(shared.client.clone()),
            Some(_) => Some(target.cluster_client(number as usize)?),
            None => None,
        };
        let lease = if bench.share_connections || bench.http || library.is_some() {
            target.lease(number as usize)
        } else {
            target.connect_lease(number as usize).await?
        };
        let server = bench.http.then(|| target.gateway(number as usize)).transpose()?;
        let first = target.first_lease + i64::from(number) * i64::from(bench.leases_per_client);
        Ok(Client {
            lease,
            ids: first..first + i64::from(bench.leases_per_client),
            ttl: bench.ttl,
            stream: None,
            stream_per_renewal: bench.stream_per_renewal,
            gateway: server.map(|server| Gateway::new(server, number, !bench.connection_per_renewal)),
            rust_client: library,
            in_flight_max: if bench.pipeline { bench.leases_per_client as usize } else { 1 },
            seen: Rc::clone(seen),
        })
    }

    /// Grants the leases at `due_ns`, and renews them until all are lost. Like etcd's client, it sends the first renewal at once.
    async fn hold(mut self, due_ns: Rc<Cell<u64>>, period_ns: u64, grants: Rc<Semaphore>) -> Result<()> {
        clock::sleep_until(due_ns.get()).await;
        if let Some(library) = &self.rust_client {
            // Only the library knows when a renewal is due.
            due_ns.set(u64::MAX);
            return Box::pin(self.hold_with(library, &grants)).await;
        }
        let mut held: Vec<i64> = self.ids.clone().collect();
        // With a permit for each grant, the first lease could expire while the client waits for the other permits.
        let permit = grants.acquire().await?;
        for &id in &held {
            let request = LeaseGrantRequest { ttl: whole_seconds(self.ttl), id };
            self.lease.lease_grant(request).await.context("cannot grant a lease")?;
        }
        drop(permit);
        self.seen.starting_count.update(|count| count - 1);
        // No renewals were due before the grants.
        due_ns.update(|due_ns| due_ns + clock::now_ns().saturating_sub(due_ns) / period_ns * period_ns);
        while !held.is_empty() {
            for ids in std::mem::take(&mut held).chunks(self.in_flight_max) {
                held.extend(self.keep(ids).await);
            }
            // The times do not depend on the responses. Otherwise, clients that are answered together would stay together.
            due_ns.set(due_ns.get() + period_ns);
            clock::sleep_until(due_ns.get()).await;
        }
        due_ns.set(u64::MAX);
        Ok(())
    }

    /// Renews leases and counts the results. Returns the leases that may still exist.
    async fn keep(&mut self, ids: &[i64]) -> Vec<i64> {
        let sent = clock::now_ns();
        let renewed = tokio::time::timeout(self.ttl, self.renew(ids)).await;
        let took_ns = clock::now_ns() - sent;
        let mut tally = self.seen.tally.borrow_mut();
        self.seen.progress.add(ids.len() as u64);
        match renewed.unwrap_or_else(|_| Err(anyhow!("a renewal was not answered within the TTL"))) {
            Ok(live) => {
                live.iter().for_each(|_| tally.done(took_ns));
                self.seen.lost.update(|lost| lost + (ids.len() - live.len()) as u64);
                live
            }
            Err(error) => {
                ids.iter().for_each(|_| tally.failed(format!("{error:#}")));
                ids.to_vec()
            }
        }
    }

    /// Returns the leases that exist. After an error, the next renewal opens a new stream.
    async fn renew(&mut self, ids: &[i64]) -> Result<Vec<i64>> {
        if let (Some(gateway), &[id]) = (&mut self.gateway, ids) {
            return Ok(Vec::from_iter(gateway.renew(id).await?.then_some(id)));
        }
        let (mut stream, unsent) = match self.stream.take() {
            Some(stream) => (stream, ids),
            None => (Stream::open(&mut self.lease, ids[0], ids.len()).await?, &ids[1..]),
        };
        for &id in unsent {
            stream.requests.send(LeaseKeepAliveRequest { id }).await?;
        }
        let mut live = Vec::new();
        for &id in ids {
            let answer = stream.answers.message().await?.context("the server ended a stream")?;
            ensure!(answer.id == id, "unexpected answer for lease {:x}", answer.id);
            live.extend((answer.ttl > 0).then_some(id));
        }
        self.stream = (!self.stream_per_renewal).then_some(stream);
        Ok(live)
    }

    /// Grants the leases, and lets the library renew them until all are lost.
    async fn hold_with(&self, library: &tenure_client::Client, grants: &Semaphore) -> Result<()> {
        let mut counting = JoinSet::new();
        for id in self.ids.clone() {
            let _permit = grants.acquire().await?;
            let lease = NewLease { id, ttl_ms: self.ttl.as_millis() as u64, ..NewLease::default() };
            let granted = library.grant_lease(lease).await.context("cannot grant a lease")?;
            counting.spawn_local(count_renewals(library.hold(&granted, None), Rc::clone(&self.seen)));
        }
        self.seen.starting_count.update(|count| count - 1);
        counting.join_all().await;
        Ok(())
    }
}

async fn count_renewals(alive: KeepAlive, seen: Rc<Seen>) {
    let mut changes = alive.subscribe();
    let mut counted = 0;
    while changes.changed().await.is_ok() {
        let Hold::Held { renewals, .. } = alive.hold() else { break };
        seen.tally.borrow_mut().ops += renewals - counted;
        seen.progress.add(renewals - counted);
        counted = renewals;
    }
    seen.lost.update(|lost| lost + 1);
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    #[test]
    fn servers_with_many_clients_are_measured_one_after_the_other() {
        assert_eq!(groups(&["tenure", "etcd"], 1_000).count(), 1);
        assert_eq!(groups(&["tenure", "etcd"], 15_000).count(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn a_period_waits_up_to_one_ttl_for_renewals_that_are_due() {
        for (answered_s, expected_s) in [(1, 2), (4, 4), (60, 12)] {
            let dues_ns = [Rc::new(Cell::new(0))];
            let begun = Instant::now();
            let client = async {
                sleep(Duration::from_secs(answered_s)).await;
                dues_ns[0].set(u64::MAX);
            };
            let measured = async {
                period(Duration::from_secs(2), &dues_ns, Duration::from_secs(10)).await;
                begun.elapsed().as_secs()
            };
            assert_eq!(tokio::join!(client, measured).1, expected_s);
        }
    }
}

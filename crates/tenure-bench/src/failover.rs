//! `bench failover`: holds many leases while someone else stops and restarts members, and then lets all leases expire. It checks each
//! lease. `scripts/sizing.py million` runs it and kills the leader.
//!
//! A *batch* is a list of leases that one message renews. Each batch has its own stream, which `tenure-client` moves to another member
//! after a failure.

mod ledger;

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
    time::Duration,
};

use anyhow::{Context, Result, anyhow};
use tenure_client::{
    Client, LeaseId, LeaseWatcher, Put,
    leases::{ListRequest, NewLease, State, WatchRequest},
};
use tokio::{task::JoinSet, time};

use self::ledger::{Ledger, Renewal};
use crate::{
    args,
    bystander::{self, Bystander},
    clock,
    progress::Progress,
    report::Figures,
    rounds::Tally,
    target::Target,
};

const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The rate of the bystanders' puts, and of their renewals.
const BYSTANDER_PER_S: u32 = 50;

/// What the tasks of all batches share.
struct Holder {
    ttl: Duration,
    ledger: RefCell<Ledger>,
    /// The latency of a batch's renewal counts from when it was due, so it includes retries. Errors are failed attempts.
    tally: RefCell<Tally>,
    /// The next renewal of each batch is its last one.
    is_stopping: Cell<bool>,
    progress: Rc<Progress>,
}

pub async fn run(
    bench: &args::Failover,
    targets: &[Rc<Target>],
    progress: &Rc<Progress>,
) -> Result<Vec<Figures>> {
    let mut all = Vec::new();
    for target in targets {
        let measured = measure(bench, target, progress).await;
        all.push(measured.with_context(|| format!("{} at {}", target.name, target.endpoint))?);
    }
    Ok(all)
}

async fn measure(bench: &args::Failover, target: &Target, progress: &Rc<Progress>) -> Result<Figures> {
    let mut figures = Figures::new();
    let client = target.cluster_client(0)?;
    let holder = Rc::new(Holder {
        ttl: bench.ttl,
        ledger: RefCell::new(Ledger::new(bench.ttl, bench.leases as usize)),
        tally: RefCell::new(Tally::new()),
        is_stopping: Cell::new(false),
        progress: Rc::clone(progress),
    });
    progress.say(format!("granting {} leases", bench.leases));
    let renewing = holder.grant_all(bench, target).await?;

    progress.say(format!("holding the leases for {} s; you can stop a member now", bench.duration.as_secs()));
    let bystanders = Bystanders::start(target, bench.ttl, clock::now_ns()).await?;
    time::sleep(bench.duration).await;
    let mut errors = bystanders.stop(target, "hold_", &mut figures).await?;

    progress.say("waiting for the leases to expire".to_owned());
    // The watch begins before the last renewals. So either a renewal or the watch notices each end.
    let watcher = client.watch_leases(WatchRequest::default()).await?;
    holder.is_stopping.set(true);
    let stopped = async {
        let batches = time::timeout(bench.ttl + bench.wait, renewing.join_all()).await;
        let first_due_ns = holder.ledger.borrow().first_due_ns();
        let batches = batches.context("the last renewals were not answered")?;
        Ok((batches, Bystanders::start(target, bench.ttl, first_due_ns).await?))
    };
    let ((batches, bystanders), ()) = tokio::try_join!(stopped, holder.see_ends(watcher, bench.wait))?;
    errors += bystanders.stop(target, "", &mut figures).await?;

    figures.set("not_ended", count_live(&client, batches).await? as f64);
    figures.set("errors", errors as f64);
    holder.ledger.borrow().set_figures(&mut figures);
    let tally = holder.tally.borrow();
    figures.set("retries", tally.errors as f64);
    figures.set_latency(&tally.latency);
    Ok(figures)
}

impl Holder {
    /// Starts a task for each batch, which returns its IDs after the last renewal.
    async fn grant_all(
        self: &Rc<Holder>,
        bench: &args::Failover,
        target: &Target,
    ) -> Result<JoinSet<Vec<LeaseId>>> {
        let clients = (0..bench.shared.connections).map(|number| target.cluster_client(number.into()));
        let clients: Vec<Client> = clients.collect::<Result<_>>()?;
        let begun_ns = clock::now_ns();
        let mut renewing = JoinSet::new();
        for (first, client) in (0..bench.leases).step_by(bench.batch as usize).zip(clients.iter().cycle()) {
            let count = bench.batch.min(bench.leases - first) as usize;
            let sent_ns = clock::now_ns();
            let mut ids = Vec::with_capacity(count);
            for granted in client.grant_all(vec![new_lease(self.ttl); count]).await? {
                ids.push(granted.map_err(|refusal| anyhow!("cannot grant a lease: {}", refusal.message))?.id);
            }
            ids.sort_unstable();
            let batch =
                self.ledger.borrow_mut().granted(&ids, Renewal { sent_ns, answered_ns: clock::now_ns() });
            // The renewals are spread evenly, however long the grants take.
            let phase_ns = begun_ns + self.period_ns() / u64::from(bench.leases) * u64::from(first);
            renewing.spawn_local(Rc::clone(self).hold(client.clone(), batch, ids, phase_ns));
        }
        Ok(renewing)
    }

    fn period_ns(&self) -> u64 {
        clock::nanos(self.ttl / 3)
    }

    async fn hold(
        self: Rc<Holder>,
        client: Client,
        batch: usize,
        ids: Vec<LeaseId>,
        phase_ns: u64,
    ) -> Vec<LeaseId> {
        let mut renewals = client.renewals().in_background(self.ttl).needed_within(self.ttl / 3);
        loop {
            let due_ns =
                phase_ns + clock::now_ns().saturating_sub(phase_ns).next_multiple_of(self.period_ns());
            clock::sleep_until(due_ns).await;
            let is_last = self.is_stopping.get();
            let (sent_ns, renewed) = loop {
                let sent_ns = clock::now_ns();
                match renewals.renew(&ids, None).await {
                    Ok(renewed) => break (sent_ns, renewed),
                    Err(error) => self.tally.borrow_mut().failed(error),
                }
                time::sleep(RETRY_PAUSE).await;
            };
            let answered_ns = clock::now_ns();
            let missing = renewed.exceptions.iter().filter(|lease| lease.state() == State::Unspecified);
            let missing = missing.map(|lease| LeaseId(lease.id));
            self.ledger.borrow_mut().renewed(batch, Renewal { sent_ns, answered_ns }, missing);
            self.tally.borrow_mut().done(answered_ns - due_ns);
            self.progress.add(ids.len() as u64);
            if is_last {
                return ids;
            }
        }
    }

    /// Returns when all leases have ended, or `wait` after they should have.
    async fn see_ends(&self, mut watcher: LeaseWatcher, wait: Duration) -> Result<()> {
        let watching = async {
            while self.ledger.borrow().held_count() > 0 {
                let changes = watcher.next().await?;
                let seen_ns = clock::now_ns();
                for lease in changes.leases.iter().filter(|lease| lease.end.is_some()) {
                    self.ledger.borrow_mut().ended(LeaseId(lease.id), seen_ns);
                    self.progress.add(1);
                }
            }
            Ok(())
        };
        time::timeout(self.ttl / 3 + self.ttl + wait, watching).await.unwrap_or(Ok(()))
    }
}

fn new_lease(ttl: Duration) -> NewLease {
    NewLease { ttl_ms: ttl.as_nanos().div_ceil(1_000_000) as u64, ..NewLease::default() }
}

async fn count_live(client: &Client, batches: Vec<Vec<LeaseId>>) -> Result<usize> {
    let mut count = 0;
    for ids in batches {
        let request = ListRequest { ids: ids.iter().map(|id| id.0).collect(), ..ListRequest::default() };
        count += client.first_leases(request).await?.leases.len();
    }
    Ok(count)
}

/// One client that writes a key, and one that renews a lease. Both fail over.
struct Bystanders {
    puts: Bystander,
    renewals: Bystander,
    lease: LeaseId,
}

impl Bystanders {
    /// `begin_ns` is at most `ttl` from now.
    async fn start(target: &Target, ttl: Duration, begin_ns: u64) -> Result<Bystanders> {
        let lease = target.cluster_client(0)?.grant_lease(new_lease(2 * ttl)).await?.id;
        let key = target.key("other", 0);
        let writer = target.cluster_client(1)?;
        let put = async move |_| Ok(writer.put(Put::new(key.clone(), "x")).await.map(drop)?);
        let renewer = target.cluster_client(2)?;
        let renew = async move |_| Ok(renewer.keep_alive_once(lease).await.map(drop)?);
        Ok(Bystanders {
            puts: Bystander::start(BYSTANDER_PER_S, begin_ns, async move || Ok(put))?,
            renewals: Bystander::start(BYSTANDER_PER_S, begin_ns, async move || Ok(renew))?,
            lease,
        })
    }

    /// Sets the figures whose names have this prefix, and returns the number of failed requests.
    async fn stop(self, target: &Target, prefix: &str, figures: &mut Figures) -> Result<u64> {
        let mut errors = 0;
        for (name, bystander) in [("put", self.puts), ("renewal", self.renewals)] {
            let tally = bystander.stop().await?;
            tally.warn_of_errors(target);
            bystander::set_latency(figures, &format!("{prefix}{name}"), &tally);
            errors += tally.errors;
        }
        target.cluster_client(0)?.release_all(&[self.lease], "").await?;
        Ok(errors)
    }
}

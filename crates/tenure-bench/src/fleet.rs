//! `bench fleet`: runs many real agents in this process. It measures what an idle agent costs, and how soon agents show changes.

mod deliveries;

use std::{
    path::Path,
    process,
    rc::Rc,
    sync::{Arc, Mutex, MutexGuard},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use futures_util::{StreamExt, TryStreamExt, future::try_join_all, stream};
use serde_json::json;
use tenure_client::{Client, Get, Options, Put, Txn, clients::ListClientsRequest};
use tenure_daemon::{Agent, Settings};
use tokio::{
    runtime::{Builder, Handle, Runtime},
    task::JoinSet,
    time::sleep,
};

use self::deliveries::Deliveries;
use crate::{
    args, clients::allow_connections, clock, process::Usage, progress::Progress, report::Figures,
    stats::each, target::Target,
};

/// So many agents start or stop at the same time.
const CONCURRENT_AGENTS: usize = 32;

/// So many agents read their services at the same time. More would only delay the renewals of the others.
const READING_AGENTS: usize = 6;

const NICENESS: i32 = 10;

/// The default of `--max-txn-ops`.
const PUTS_PER_TXN: usize = 128;

/// Two connections, the lock of its directory, and connections to other members during a failover.
const FILES_PER_AGENT: u64 = 6;

/// For a step of the start.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// For the last changes to arrive. An overloaded machine can take minutes.
const CATCH_UP_MAX: Duration = Duration::from_secs(300);
const COUNT_PAUSE: Duration = Duration::from_millis(500);
const WAIT_PAUSE: Duration = Duration::from_millis(20);

/// Work that follows the start, such as the first check of the members, ends in this time.
const SETTLE_TIME_MAX: Duration = Duration::from_secs(15);

/// The longest time for which a member counts requests in one call.
const WINDOW_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Default)]
struct SharedDeliveries(Arc<Mutex<Deliveries>>);

impl SharedDeliveries {
    fn lock(&self) -> MutexGuard<'_, Deliveries> {
        self.0.lock().expect("nothing panics while it is locked")
    }
}

/// Threads for the agents. Unlike a plain runtime, it can be dropped in a task.
///
/// Real agents have their own machines. So here, the work of one agent must delay neither the members nor the renewals of another. The
/// renewals get their own thread, and all other work gets a low priority.
struct Threads(Option<Runtime>);

impl Threads {
    fn for_renewals() -> Result<Threads> {
        Ok(Threads(Some(Builder::new_multi_thread().worker_threads(1).enable_all().build()?)))
    }

    fn for_other_work() -> Result<Threads> {
        // On Linux, this affects only the calling thread.
        let lower_priority = || _ = rustix::process::setpriority_process(None, NICENESS);
        Ok(Threads(Some(Builder::new_multi_thread().on_thread_start(lower_priority).enable_all().build()?)))
    }

    fn handle(&self) -> Handle {
        self.0.as_ref().expect("it is taken only at the end").handle().clone()
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

/// The names and keys of one run.
struct Layout<'a> {
    bench: &'a args::Fleet,
    prefix: String,
    /// Where the agents run.
    runtime: Handle,
    renewal_runtime: Handle,
}

impl Layout<'_> {
    fn service(&self, number: u32) -> String {
        format!("{}{}", self.prefix, number % self.bench.services)
    }

    fn node(&self, number: u32) -> String {
        format!("{}{:06}", self.prefix, number % self.bench.agents)
    }

    /// The instances below this number are keys without a lease.
    fn plain_count(&self) -> u32 {
        let args::Fleet { agents, own_instances, instances, services, .. } = *self.bench;
        instances.saturating_sub(agents * own_instances).max(services)
    }

    fn put(&self, instance: u32, version: u64) -> Put {
        // The instances of a service are on different nodes.
        let node = self.node(instance + instance / self.bench.services);
        let value = json!({
            "address": "10.0.0.1", "port": 8080, "tags": ["v1", "prod"], "meta": {"version": version.to_string()}, "health": "healthy",
        });
        Put::new(format!("/services/{}/plain-{instance}@{node}", self.service(instance)), value.to_string())
    }

    /// The numbers of the services that an agent follows. All services have about the same number of followers.
    fn used_by(&self, agent: u32) -> impl Iterator<Item = u32> + use<> {
        let args::Fleet { used_services, services, .. } = *self.bench;
        (0..used_services.min(services)).map(move |at| (agent * used_services + at) % services)
    }
}

pub async fn run(bench: &args::Fleet, targets: &[Rc<Target>], progress: &Progress) -> Result<Vec<Figures>> {
    allow_connections(FILES_PER_AGENT * u64::from(bench.agents))?;
    let mut all = Vec::new();
    for target in targets {
        let measured = measure(bench, target, progress).await;
        all.push(measured.with_context(|| format!("{} at {}", target.name, target.endpoint))?);
    }
    Ok(all)
}

async fn measure(bench: &args::Fleet, target: &Target, progress: &Progress) -> Result<Figures> {
    let threads = (Threads::for_other_work()?, Threads::for_renewals()?);
    let layout = Layout {
        bench,
        prefix: target.name_prefix(),
        runtime: threads.0.handle(),
        renewal_runtime: threads.1.handle(),
    };
    let client = target.cluster_client(0)?;
    progress.say(format!("writing {} instances", layout.plain_count()));
    for instances in Vec::from_iter(0..layout.plain_count()).chunks(PUTS_PER_TXN) {
        client.txn(instances.iter().map(|one| layout.put(*one, 0)).fold(Txn::new(), Txn::then)).await?;
    }

    progress.say(format!("starting {} agents", bench.agents));
    let before = (Instant::now(), target.usage()?, Usage::of(&[process::id()])?);
    let folder = tempfile::Builder::new().prefix("tenure-bench-").tempdir()?;
    let starts = (0..bench.agents).map(|number| start(&layout, number, &client, folder.path()));
    let agents: Vec<_> =
        stream::iter(starts).buffered(CONCURRENT_AGENTS).inspect(|_| progress.add(1)).try_collect().await?;
    progress.say("reading the services".to_owned());
    let deliveries = SharedDeliveries::default();
    let mut queries = JoinSet::new();
    for (first, some) in (0..).step_by(READING_AGENTS).zip(agents.chunks(READING_AGENTS)) {
        for (number, agent) in (first..).zip(some) {
            follow(&layout, number, agent, &deliveries, &mut queries);
        }
        wait_until("the agents have read their services", || deliveries.lock().are_all_followed()).await?;
        progress.add(some.len() as u64);
    }
    let mut figures = Figures::new();
    figures.set("agents", f64::from(bench.agents));
    figures.set("start_s", before.0.elapsed().as_secs_f64());

    progress.say("the agents are idle".to_owned());
    sleep(SETTLE_TIME_MAX.min(bench.duration)).await;
    measure_idle(bench, target, &mut figures).await?;
    let kib_per_agent = |now: Usage, before: &Usage| {
        each(now.rss_bytes.saturating_sub(before.rss_bytes) as f64 / 1024.0, bench.agents.into())
    };
    figures.set("agent_kib", kib_per_agent(Usage::of(&[process::id()])?, &before.2));
    if target.has_processes() {
        figures.set("kib_per_client", kib_per_agent(target.usage()?, &before.1));
    }

    progress.say("changing instances".to_owned());
    let started_at = client.get(Get::prefix(format!("/services/{}", layout.prefix)).count_only()).await?;
    change(&layout, &client, &deliveries, progress).await;
    deliveries.lock().report(&mut figures);
    let mut missed_count = deliveries.lock().missing_count();
    let faults = [("failover_s", "stop one member now"), ("restart_s", "restart all members now")];
    for (metric, request) in faults.into_iter().filter(|_| bench.faults) {
        deliveries.lock().forget_changes();
        progress.say(request.to_owned());
        change(&layout, &client, &deliveries, progress).await;
        figures.set(metric, deliveries.lock().time_behind().as_secs_f64());
        missed_count += deliveries.lock().missing_count();
    }
    figures.set("missed", missed_count as f64);
    figures.set(
        "lost",
        lost_count(&layout, &client, started_at.header.unwrap_or_default().revision).await? as f64,
    );

    progress.say("stopping the agents".to_owned());
    drop(queries);
    let leave = async |agent: Agent| {
        // If this fails, its leases expire.
        let _ = agent.leave().await;
        agent.stop().await;
    };
    if !bench.shared.keep {
        // The first agent comes last. Otherwise, each would take over its work, and read all services for that.
        stream::iter(agents.into_iter().rev()).for_each_concurrent(CONCURRENT_AGENTS, leave).await;
    }
    Ok(figures)
}

/// Returns when the agent has registered its instances.
async fn start(layout: &Layout<'_>, number: u32, client: &Client, folder: &Path) -> Result<Agent> {
    let own_count = layout.bench.own_instances;
    let own = |at| json!({"name": layout.service(number * own_count + at), "id": format!("own-{at}"), "port": 8080});
    let file = folder.join(format!("{number}.json"));
    std::fs::write(&file, json!({"services": Vec::from_iter((0..own_count).map(own))}).to_string())?;
    let mut settings = Settings::new(folder.join(number.to_string()));
    settings.listen.clear();
    settings.dns = None;
    settings.node = Some(layout.node(number));
    settings.address = Some("10.0.0.1".to_owned());
    settings.service_files = vec![file];
    settings.saves_copy = false;
    settings.renewal_runtime = Some(layout.renewal_runtime.clone());
    // The leases must not outlast the run for days.
    settings.grace = WAIT_MAX;
    let client = client.with_request_timeout(Options::default().request_timeout);
    let agent = layout.runtime.spawn(Agent::start(client, settings)).await??;
    wait_until("an agent has registered its instances", || agent.has_registered_all()).await?;
    Ok(agent)
}

fn follow(
    layout: &Layout<'_>,
    number: u32,
    agent: &Agent,
    deliveries: &SharedDeliveries,
    queries: &mut JoinSet<()>,
) {
    for service in layout.used_by(number) {
        let follower = deliveries.lock().add_follower(service);
        let deliveries = deliveries.clone();
        let note = move |revision| deliveries.lock().note_answer(follower, revision, clock::now_ns());
        queries.spawn_on(agent.follow_service(layout.service(service), note), &layout.runtime);
    }
}

async fn wait_until(what: &str, is_done: impl Fn() -> bool) -> Result<()> {
    let began = Instant::now();
    while !is_done() {
        ensure!(began.elapsed() < WAIT_MAX, "timed out while waiting until {what}");
        sleep(WAIT_PAUSE).await;
    }
    Ok(())
}

async fn measure_idle(bench: &args::Fleet, target: &Target, figures: &mut Figures) -> Result<()> {
    let window = WINDOW_MAX.min(bench.duration);
    let request =
        ListClientsRequest { window_ms: window.as_millis() as u32, ..ListClientsRequest::default() };
    let (began, before) = (Instant::now(), target.usage()?);
    let loads = try_join_all(target.members().iter().map(|member| member.list_clients(request)));
    let (loads, ()) = tokio::join!(loads, sleep(bench.duration));
    let agent_seconds = f64::from(bench.agents) * began.elapsed().as_secs_f64();
    if target.has_processes() {
        figures.set("idle_cpu_us_per_s", (target.usage()? - before).as_secs_f64() * 1e6 / agent_seconds);
    }
    // etcd does not report its clients.
    let loads = match loads {
        Err(error) if error.needs_upgrade() => return Ok(()),
        loads => loads?,
    };
    let requests: u64 = loads.iter().flat_map(|load| &load.clients).map(|one| one.requests).sum();
    figures.set("idle_requests_per_s", each(requests as f64 / window.as_secs_f64(), bench.agents.into()));
    let connections = loads.iter().map(|load| load.clients.iter().map(|one| one.connections).sum::<u64>());
    figures
        .set("connections_max_share", each(connections.clone().max().unwrap_or(0) as f64, connections.sum()));
    Ok(())
}

/// Changes one service after the other, at a constant rate. Then waits until the agents have shown all changes, for at most [`CATCH_UP_MAX`].
async fn change(layout: &Layout<'_>, client: &Client, deliveries: &SharedDeliveries, progress: &Progress) {
    let args::Fleet { rate, duration, services, .. } = *layout.bench;
    let began_ns = clock::now_ns();
    let count = (duration.as_secs_f64() * f64::from(rate)).ceil() as u64;
    let due = stream::iter(0..count).then(async |number| {
        clock::sleep_until(began_ns + number * 1_000_000_000 / u64::from(rate)).await;
        number
    });
    let write = async |number: u64| {
        let service = (number % u64::from(services)) as u32;
        let sent_ns = clock::now_ns();
        match client.put(layout.put(service, sent_ns)).await {
            Ok(written) => {
                deliveries.lock().note_change(service, written.header.unwrap_or_default().revision, sent_ns)
            }
            Err(_) => deliveries.lock().note_failure(sent_ns),
        }
        progress.add(1);
    };
    due.for_each_concurrent(rate as usize, write).await;
    // Counting holds the lock that the agents need, so it is done rarely.
    let ends_at = Instant::now() + CATCH_UP_MAX;
    while deliveries.lock().missing_count() > 0 && Instant::now() < ends_at {
        sleep(COUNT_PAUSE).await;
    }
}

/// How many of the agents' instances are missing, or were registered again after this revision.
async fn lost_count(layout: &Layout<'_>, client: &Client, revision: i64) -> Result<u64> {
    let kept = Get::prefix(format!("/services/{}", layout.prefix)).created_until(revision).keys_only();
    let expected = layout.plain_count() + layout.bench.agents * layout.bench.own_instances;
    Ok(u64::from(expected).saturating_sub(client.get(kept).await?.kvs.len() as u64))
}

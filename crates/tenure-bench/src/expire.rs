//! `bench expire`: leases that expire all at once, or one at a time. Meanwhile another client writes keys, which should not become slower.

use std::{
    io,
    rc::Rc,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use anyhow::Result;
use bytes::Bytes;
use tenure_client::ClientChannel;
use tenure_proto::etcdserverpb::{PutRequest, kv_client::KvClient};
use tokio::task::{JoinError, JoinSet, LocalSet};

use crate::{
    args, clock,
    lease_holder::LeaseHolder,
    progress::Progress,
    report::{Figures, ms},
    stats::Histogram,
    target::Target,
};

/// Time between the first put and the first lease that expires.
pub const LEAD: Duration = Duration::from_millis(200);

pub async fn run(
    bench: &args::Expire,
    targets: &[Rc<Target>],
    progress: &Rc<Progress>,
) -> Result<Vec<Figures>> {
    let mut all = Vec::new();
    for target in targets {
        all.push(expire(bench, target, progress).await?);
    }
    Ok(all)
}

async fn expire(bench: &args::Expire, target: &Rc<Target>, progress: &Rc<Progress>) -> Result<Figures> {
    let name = &target.name;
    let leases = bench.leases;
    let holder = LeaseHolder::start(target, progress, leases).await?;
    progress.say(format!("{name}: granting {leases} leases with one key each"));
    let (puts, before);
    if let Some(apart) = bench.apart {
        puts = Puts::start(target, bench.puts, clock::now_ns())?;
        before = target.usage()?;
        holder.let_go();
        grant_apart(&holder, bench, apart).await?;
    } else {
        holder.grant_all(bench.ttl, bench.streams).await?;
        holder.stop().await?;
        holder.renew_all().await?;
        let (first_due, _) = holder.due_ns();
        let begin = first_due.saturating_sub(clock::nanos(LEAD));
        puts = Puts::start(target, bench.puts, begin)?;
        clock::sleep_until(begin).await;
        before = target.usage()?;
    }
    let (first_due, last_due) = holder.due_ns();
    progress.say(format!("{name}: waiting for {leases} leases to expire"));
    holder.wait_for_ends(holder.ttl() + bench.wait).await?;
    let puts = puts.stop()?;
    let cpu = target.usage()? - before;

    let mut figures = Figures::new();
    holder.ending_figures(&mut figures);
    if bench.apart.is_none() {
        figures.set("due_spread_ms", ms(last_due - first_due));
        figures.set("last_late_ms", ms(holder.last_end_ns().saturating_sub(last_due)));
    }
    if target.has_processes() {
        figures.set_cpu("cpu_us_per_end", cpu, u64::from(holder.ended()));
    }
    puts.figures(&mut figures);
    Ok(figures)
}

/// Grants one lease after another. The intervals vary, so that they do not match the rhythm of the server.
async fn grant_apart(holder: &Rc<LeaseHolder>, bench: &args::Expire, apart: Duration) -> Result<()> {
    let begun = clock::now_ns();
    let mut grants = JoinSet::new();
    for number in 0..bench.leases {
        // Multiples of the golden ratio spread the grants evenly over the phases of any period.
        let jitter = (f64::from(number) * 0.618_033_988_75).fract() - 0.5;
        let at = (f64::from(number) + 1.0 + jitter) * clock::nanos(apart) as f64;
        clock::sleep_until(begun + at as u64).await;
        let holder = Rc::clone(holder);
        let ttl = bench.ttl;
        grants.spawn_local(async move { holder.grant(number, ttl).await });
        while let Some(ended) = grants.try_join_next() {
            ended??;
        }
    }
    while let Some(ended) = grants.join_next().await {
        ended??;
    }
    Ok(())
}

/// Puts at a constant rate. Each put is sent when it is due, even if earlier ones were not answered yet. So all puts
/// during a stall show it, not only the first one.
///
/// The puts have their own thread and connection. Otherwise, the latency would include the time for reading up to
/// 100,000 events.
pub struct Puts {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Result<Answered>>,
}

#[derive(Default)]
pub struct Answered {
    latency: Option<Histogram>,
    errors: u64,
}

impl Puts {
    /// The first put is sent at `begin_ns`.
    pub fn start(target: &Target, per_s: u32, begin_ns: u64) -> io::Result<Puts> {
        let keys = (0..100).map(|number| target.key("other", number)).collect();
        let stop = Arc::new(AtomicBool::new(false));
        let client = target.client();
        let stopped = Arc::clone(&stop);
        let thread = thread::Builder::new().name("puts".to_owned()).spawn(move || {
            if per_s == 0 {
                return Ok(Answered::default());
            }
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            LocalSet::new().block_on(&runtime, async {
                let kv = KvClient::new(client.open_channel_with_login().await?);
                put_steadily(&kv, keys, 1_000_000_000 / u64::from(per_s), begin_ns, &stopped).await
            })
        })?;
        Ok(Puts { stop, thread })
    }

    /// Returns when all puts were answered.
    pub fn stop(self) -> Result<Answered> {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

async fn put_steadily(
    kv: &KvClient<ClientChannel>,
    keys: Vec<Bytes>,
    interval_ns: u64,
    begin_ns: u64,
    stop: &AtomicBool,
) -> Result<Answered> {
    let mut latency = Histogram::new();
    let mut errors = 0;
    let mut record = |answered: Result<Option<u64>, JoinError>| match answered {
        Ok(Some(nanos)) => latency.record(nanos),
        _ => errors += 1,
    };
    let mut puts = JoinSet::new();
    let mut due = begin_ns;
    for key in keys.iter().cycle() {
        clock::sleep_until(due).await;
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let mut kv = kv.clone();
        let key = key.clone();
        puts.spawn_local(async move {
            let put = PutRequest { key, value: Bytes::from_static(b"x"), ..PutRequest::default() };
            kv.put(put).await.ok().map(|_| clock::now_ns() - due)
        });
        while let Some(answered) = puts.try_join_next() {
            record(answered);
        }
        due += interval_ns;
    }
    while let Some(answered) = puts.join_next().await {
        record(answered);
    }
    Ok(Answered { latency: Some(latency), errors })
}

impl Answered {
    pub fn figures(&self, figures: &mut Figures) {
        if let Some(latency) = &self.latency {
            figures.set("puts", latency.count() as f64);
            figures.set("put_p99_ms", ms(latency.percentile(0.99)));
            figures.set("put_max_ms", ms(latency.max()));
            figures.set("errors", self.errors as f64);
        }
    }
}

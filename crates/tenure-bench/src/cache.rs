//! `bench cache`: measures how much strict caches delay a put. The server answers a put only after each strict cache of the key has
//! confirmed it. For comparison, this also measures how long ordinary watchers wait for a put.

use std::{hint::black_box, rc::Rc};

use anyhow::{Result, ensure};
use bytes::Bytes;
use tenure_client::{Cache, Client, Notice, Put, Watch, Watcher};

use crate::{
    args,
    clients::allow_connections,
    clock,
    progress::Progress,
    report::{Figures, ms},
    stats::{Histogram, each, ratio},
    target::Target,
};

const CACHED: &str = "cached";
const WATCHED: &str = "watched";
const OTHER: &str = "other";

/// How many keys each family has. A family is a group of keys with a common prefix.
const KEY_COUNT: u64 = 1000;

/// How many reads are timed at most.
const READ_COUNT: u64 = 1_000_000;

pub async fn run(bench: &args::Cache, targets: &[Rc<Target>], progress: &Progress) -> Result<Vec<Figures>> {
    allow_connections(
        2 * u64::from(bench.caches) + u64::from(bench.shared.connections) * targets.len() as u64,
    )?;
    let mut all = Vec::new();
    for target in targets {
        progress.say(format!("{}: writing below {} caches and watchers", target.name, bench.caches));
        let writer = target.client();
        let prefix = target.family(CACHED).0;
        let has_caches = match writer.allow_caches(prefix.clone()).await {
            Err(error) if error.needs_upgrade() && !all.is_empty() => false,
            allowed => allowed.map(|()| true)?,
        };
        let figures = measure(bench, target, has_caches, progress).await;
        if has_caches {
            writer.disallow_caches(prefix).await?;
        }
        all.push(figures?);
    }
    Ok(all)
}

async fn measure(
    bench: &args::Cache,
    target: &Target,
    has_caches: bool,
    progress: &Progress,
) -> Result<Figures> {
    let writer = target.client();
    for number in 0..KEY_COUNT {
        writer.put(Put::new(target.key(CACHED, number), "")).await?;
    }
    // No cache is open yet, so a server with caches does the same work as one without.
    let watched = time_watchers(bench, target, progress).await?;
    let mut caches = Vec::new();
    if has_caches {
        for number in 0..usize::from(bench.caches) {
            let client = target.new_client(number);
            caches.push(client.cache(target.family(CACHED).0).strict("tenure bench").open().await?);
        }
    }
    let mut cached = Histogram::new();
    let mut other = Histogram::new();
    let end = clock::now_ns() + clock::nanos(bench.duration / 2);
    let mut stale = 0_u32;
    while clock::now_ns() < end {
        let number = other.count() % KEY_COUNT;
        if has_caches {
            let key = target.key(CACHED, number);
            let revision = put(&writer, &key, &mut cached).await?;
            for cache in &caches {
                stale += u32::from(cache.get(&key).await?.value.is_none_or(|kv| kv.mod_revision < revision));
            }
        }
        put(&writer, &target.key(OTHER, number), &mut other).await?;
        progress.add(1);
    }
    let median = |latency: &Histogram| ms(latency.percentile(0.5));
    let mut figures = Figures::new();
    figures.set("ops", watched.count() as f64);
    figures.set("last_watcher_p50_ms", median(&watched));
    figures.set("uncached_p50_ms", median(&other));
    if let Some(cache) = caches.first() {
        figures.set_latency(&cached);
        figures.set("write_per_watch", ratio(median(&cached), median(&watched)).unwrap_or_default());
        figures.set("stale", f64::from(stale));
        figures.set("read_ns", read_ns(target, cache, clock::nanos(bench.duration)).await?);
    }
    for cache in caches {
        cache.close().await?;
    }
    Ok(figures)
}

/// The times from a put until its last watcher has the event. This takes half of the duration.
async fn time_watchers(bench: &args::Cache, target: &Target, progress: &Progress) -> Result<Histogram> {
    let writer = target.client();
    let mut watchers = Vec::new();
    for number in 0..usize::from(bench.caches) {
        watchers.push(target.new_client(number).watch(Watch::prefix(target.family(WATCHED).0)).await?);
    }
    let mut latency = Histogram::new();
    let end = clock::now_ns() + clock::nanos(bench.duration / 2);
    while clock::now_ns() < end {
        let key = target.key(WATCHED, latency.count() % KEY_COUNT);
        let begun = clock::now_ns();
        let (_, last) = tokio::try_join!(writer.put(Put::new(key, "value")), last_event(&mut watchers))?;
        latency.record(last - begun);
        progress.add(1);
    }
    Ok(latency)
}

/// Returns the revision.
async fn put(writer: &Client, key: &Bytes, latency: &mut Histogram) -> Result<i64> {
    let begun = clock::now_ns();
    let response = writer.put(Put::new(key.clone(), "value")).await?;
    latency.record(clock::now_ns() - begun);
    Ok(response.header.unwrap_or_default().revision)
}

/// Waits until each watcher has received one more event, and returns that time.
async fn last_event(watchers: &mut [Watcher]) -> Result<u64, tenure_client::ClientError> {
    for watcher in watchers {
        while !matches!(watcher.next().await?, Notice::Events { .. }) {}
    }
    Ok(clock::now_ns())
}

/// The mean time of a read.
async fn read_ns(target: &Target, cache: &Cache, total_ns_max: u64) -> Result<f64> {
    let keys: Vec<_> = (0..KEY_COUNT).map(|number| target.key(CACHED, number)).collect();
    let mut total_ns = 0;
    let mut count = 0;
    while count < READ_COUNT && total_ns < total_ns_max {
        let begun = clock::now_ns();
        for key in &keys {
            ensure!(black_box(cache.get(key).await?).value.is_some(), "a key is missing from the cache");
        }
        total_ns += clock::now_ns() - begun;
        count += KEY_COUNT;
        // The renewals run on this thread.
        tokio::task::yield_now().await;
    }
    Ok(each(total_ns as f64, count))
}

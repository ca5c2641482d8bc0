//! `bench hold`: many leases held at once. The servers are measured one after the other. Each has to keep up with a given rate, and two at
//! a time would compete for the machine.

use std::{rc::Rc, time::Duration};

use anyhow::Result;

use crate::{
    args, clock,
    lease_holder::LeaseHolder,
    process::Usage,
    progress::Progress,
    report::Figures,
    rounds::{COOL_DOWN, Measured, Tally},
    stats::each,
    target::Target,
    unary::{Call, fill},
};

const IN_FLIGHT: u32 = 64;

/// Minimum number of keys before the first measurement. If more leases are held, there are as many keys as leases.
/// These writes make the server allocate the memory that it needs only once, such as connection buffers, the log's
/// memory and the first heap pages.
const FIRST_KEYS_MIN: u64 = 1_000;

/// Memory use varies, because servers collect changes and write them periodically. Tenure does so every 5 s. So the
/// mean over a longer time is used.
pub const MEMORY_SAMPLING_TIME: Duration = Duration::from_secs(10);
const MEMORY_SAMPLE_COUNT: u32 = 50;

pub async fn run(
    bench: &args::Hold,
    targets: &[Rc<Target>],
    progress: &Rc<Progress>,
) -> Result<Vec<Figures>> {
    let mut all = Vec::new();
    for target in targets {
        all.push(hold(bench, target, progress).await?);
    }
    Ok(all)
}

/// Memory in bytes.
pub struct MemoryUsage {
    pub rss: f64,
    pub anon: f64,
}

pub async fn sample_memory(target: &Target) -> Result<MemoryUsage> {
    let mut memory = MemoryUsage { rss: 0.0, anon: 0.0 };
    for _ in 0..MEMORY_SAMPLE_COUNT {
        tokio::time::sleep(MEMORY_SAMPLING_TIME / MEMORY_SAMPLE_COUNT).await;
        let Usage { rss_bytes, anon_bytes, .. } = target.usage()?;
        memory.rss += rss_bytes as f64 / f64::from(MEMORY_SAMPLE_COUNT);
        memory.anon += anon_bytes as f64 / f64::from(MEMORY_SAMPLE_COUNT);
    }
    Ok(memory)
}

async fn hold(bench: &args::Hold, target: &Rc<Target>, progress: &Rc<Progress>) -> Result<Figures> {
    let name = &target.name;
    let leases = u64::from(bench.leases);
    let sampling_s = (COOL_DOWN + MEMORY_SAMPLING_TIME).as_secs();
    progress.say(format!("{name}: writing {leases} keys without leases"));
    fill(target, progress, &Call::PutPlain { from: leases }, 0, leases.max(FIRST_KEYS_MIN), IN_FLIGHT)
        .await?;
    progress.say(format!("{name}: measuring memory, {sampling_s} s"));
    tokio::time::sleep(COOL_DOWN).await;
    let empty = sample_memory(target).await?;
    progress.say(format!("{name}: writing {leases} more keys"));
    fill(target, progress, &Call::PutPlain { from: 0 }, 0, leases, IN_FLIGHT).await?;
    progress.say(format!("{name}: measuring memory, {sampling_s} s"));
    tokio::time::sleep(COOL_DOWN).await;
    let keys_alone = sample_memory(target).await?;

    let holder = LeaseHolder::start(target, progress, bench.leases).await?;
    progress.say(format!("{name}: granting {leases} leases with one key each"));
    holder.grant_all(bench.ttl, bench.streams).await?;
    holder.spread_evenly();
    // Wait for one round of renewals with the new intervals.
    tokio::time::sleep(holder.ttl() / 3).await;
    let duration = bench.duration.max(holder.ttl() * 3);
    progress.say(format!("{name}: holding {leases} leases for {} s", duration.as_secs()));
    let mut measured = Measured::new();
    let mut with_leases = None;
    measured
        .run_round(target, async {
            let before = holder.renewals();
            tokio::time::sleep(duration.saturating_sub(MEMORY_SAMPLING_TIME)).await;
            with_leases = Some(sample_memory(target).await?);
            holder.check()?;
            let mut tally = Tally::new();
            tally.ops = holder.renewals() - before;
            Ok(tally)
        })
        .await?;

    let mut figures = Figures::new();
    figures.set("renewals", measured.tally.ops as f64);
    figures.set("throughput_per_s", measured.tally.ops as f64 / measured.seconds);
    holder.holding_figures(&mut figures);
    measured.costs(target, &mut figures)?;
    if let Some(with_leases) = with_leases.filter(|_| target.has_processes()) {
        let rss = (with_leases.rss - keys_alone.rss) - (keys_alone.rss - empty.rss);
        let anon = (with_leases.anon - keys_alone.anon) - (keys_alone.anon - empty.anon);
        figures.set("bytes_per_lease", each(rss, leases));
        figures.set("anon_bytes_per_lease", each(anon, leases));
        figures.set("bytes_per_key", each(keys_alone.rss - empty.rss, leases));
    }

    holder.stop().await?;
    progress.say(format!("{name}: waiting for {leases} leases to expire"));
    let before = target.usage()?;
    let begun = clock::now_ns();
    let ended = holder.ended();
    holder.wait_for_ends(holder.ttl() + bench.wait).await?;
    let cpu = target.usage()? - before;
    let seconds = (clock::now_ns() - begun) as f64 / 1e9;
    figures.set("seconds_to_end", seconds);
    holder.ending_figures(&mut figures);
    if target.has_processes() {
        figures.set_cpu("cpu_us_per_end", cpu, u64::from(holder.ended() - ended));
    }
    Ok(figures)
}

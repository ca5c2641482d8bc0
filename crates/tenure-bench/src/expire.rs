//! `bench expire`: leases that expire all at once, or one at a time. Meanwhile another client writes keys, which should not become slower.

use std::{rc::Rc, time::Duration};

use anyhow::Result;
use tokio::task::JoinSet;

use crate::{
    args,
    bystander::{self, Bystander},
    clock,
    lease_holder::LeaseHolder,
    progress::Progress,
    report::{Figures, ms},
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
        puts = Bystander::start_puts(target, bench.puts, clock::now_ns())?;
        before = target.usage()?;
        holder.let_go();
        grant_apart(&holder, bench, apart).await?;
    } else {
        holder.grant_all(bench.ttl, bench.streams).await?;
        holder.stop().await?;
        holder.renew_all().await?;
        let (first_due, _) = holder.due_ns();
        let begin = first_due.saturating_sub(clock::nanos(LEAD));
        puts = Bystander::start_puts(target, bench.puts, begin)?;
        clock::sleep_until(begin).await;
        before = target.usage()?;
    }
    let (first_due, last_due) = holder.due_ns();
    progress.say(format!("{name}: waiting for {leases} leases to expire"));
    holder.wait_for_ends(holder.ttl() + bench.wait).await?;
    let puts = puts.stop().await?;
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
    if bench.puts > 0 {
        bystander::set_puts(&mut figures, &puts);
    }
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

//! `bench leases`: checks the performance goals of `tenure.v1`, Tenure's own lease API. Its parts, which `--only` selects, run one after
//! the other. The load generator shares the cores with the server, so it uses one stream, with up to 10,000 leases in a message.

mod calls;
mod short;

use std::{collections::VecDeque, rc::Rc, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use tenure_client::leases::LEASES_PER_REQUEST_MAX;
use tenure_proto::leases::KeepAliveRequest;

use self::calls::Calls;
use crate::{
    args::{self, Part},
    bystander::{self, Bystander},
    clock,
    expire::LEAD,
    hold::{MEMORY_SAMPLING_TIME, MemoryUsage, sample_memory},
    progress::Progress,
    report::{Figures, ms},
    rounds::COOL_DOWN,
    stats::each,
    target::Target,
};

/// The TTL of the leases in `hold` and `expire`.
const TTL: Duration = Duration::from_secs(20);

const HOLDING: Duration = Duration::from_secs(60);

/// The leases of `renew`, and how many of them each message renews.
const RENEWED: u32 = 10_000;
const RENEWED_PER_MESSAGE: usize = 1_000;
const RENEWING: Duration = Duration::from_secs(10);
const WARM_UP: Duration = Duration::from_secs(1);

const CHILDREN: u32 = 10_000;
const PARENT_TTL: Duration = Duration::from_secs(5);
const PARENT_TTLS: u32 = 4;

/// Puts per second while leases expire.
const PUTS_PER_S: u32 = 200;
/// Maximum time to wait for the last lease to expire.
const EXPIRY_TIMEOUT: Duration = Duration::from_secs(180);

pub async fn run(
    bench: &args::Leases,
    targets: &[Rc<Target>],
    progress: &Rc<Progress>,
) -> Result<Vec<Figures>> {
    let mut all = Vec::new();
    for target in targets {
        let mut figures = Figures::new();
        for part in bench.parts() {
            let measured = measure(part, bench, target, progress, &mut figures).await;
            measured.with_context(|| format!("{} at {}", target.name, target.endpoint))?;
        }
        all.push(figures);
    }
    Ok(all)
}

async fn measure(
    part: Part,
    bench: &args::Leases,
    target: &Target,
    progress: &Progress,
    figures: &mut Figures,
) -> Result<()> {
    // Each part has its own stream, because the server remembers which leases a stream renews.
    let mut calls = Calls::open(target.leases()).await?;
    match part {
        Part::Hold => hold(bench.leases, target, progress, &mut calls, figures).await,
        Part::Renew => renew(target, progress, &mut calls, figures).await,
        Part::Tree => tree(target, progress, &mut calls, figures).await,
        Part::Expire => expire(bench.leases, target, progress, &mut calls, figures).await,
        Part::Short => {
            progress.say(format!("{}: renewing a lease with a short TTL", target.name));
            short::hold(&mut calls, bench.duration, figures).await
        }
    }
}

async fn hold(
    count: u32,
    target: &Target,
    progress: &Progress,
    calls: &mut Calls,
    figures: &mut Figures,
) -> Result<()> {
    let name = &target.name;
    progress.say(format!(
        "{name}: measuring memory without leases, {} s",
        (COOL_DOWN + MEMORY_SAMPLING_TIME).as_secs()
    ));
    // The server allocates memory for connections, messages and the log only once.
    let first = calls.grant(LEASES_PER_REQUEST_MAX as u32, TTL, 0).await?;
    calls.renew(first.clone(), Duration::ZERO).await?;
    calls.revoke(first).await?;
    tokio::time::sleep(COOL_DOWN).await;
    let empty = sample_memory(target).await?;

    progress.say(format!("{name}: granting {count} leases"));
    let mut held = Held::grant(calls, progress, count, TTL).await?;
    progress.say(format!("{name}: holding {count} leases for {} s", HOLDING.as_secs()));
    // The first round is not measured, because the server is still busy with the grants.
    held.renew_until(clock::now_ns() + held.period_ns()).await?;
    held.renewals = 0;
    held.behind_max_ns = 0;
    let begun = clock::now_ns();
    let before = target.usage()?;
    let end = begun + clock::nanos(HOLDING);
    held.renew_until(end - clock::nanos(MEMORY_SAMPLING_TIME)).await?;
    let (full, renewed) = tokio::join!(sample_memory(target), held.renew_until(end));
    let full = renewed.and(full)?;
    let seconds = (clock::now_ns() - begun) as f64 / 1e9;
    let cpu = target.usage()? - before;

    figures.set("leases", f64::from(count));
    figures.set("renewals", held.renewals as f64);
    figures.set("lost", held.lists.iter().map(|list| list.lost).sum::<usize>() as f64);
    figures.set("behind_max_ms", ms(held.behind_max_ns));
    if target.has_processes() {
        let per_lease =
            |memory: fn(&MemoryUsage) -> f64| each(memory(&full) - memory(&empty), u64::from(count));
        figures.set("cores", cpu.as_secs_f64() / seconds);
        figures.set("bytes_per_lease", per_lease(|memory| memory.rss));
        figures.set("anon_bytes_per_lease", per_lease(|memory| memory.anon));
    }
    progress.say(format!("{name}: revoking {count} leases"));
    held.revoke().await?;
    Ok(())
}

async fn renew(target: &Target, progress: &Progress, calls: &mut Calls, figures: &mut Figures) -> Result<()> {
    progress.say(format!("{}: renewing {RENEWED} leases in lists of {RENEWED_PER_MESSAGE}", target.name));
    let ids = calls.grant(RENEWED, 6 * RENEWING, 0).await?;
    let messages: Vec<KeepAliveRequest> = ids
        .chunks(RENEWED_PER_MESSAGE)
        .map(|ids| KeepAliveRequest { ids: ids.to_vec(), ..KeepAliveRequest::default() })
        .collect();
    // All lists are always in flight. Answers come in the order of the messages, so each replaces its own list.
    for message in &messages {
        calls.send(message.clone()).await?;
    }
    let mut next = messages.iter().cycle();
    let mut renew_for = async |duration| {
        let begun = clock::now_ns();
        let mut renewals = 0;
        while clock::now_ns() < begun + clock::nanos(duration) {
            ensure!(calls.answer().await? == 0, "leases were lost although they were renewed all the time");
            let message = next.next().expect("there are messages, and they are repeated");
            renewals += message.ids.len() as u64;
            progress.add(message.ids.len() as u64);
            calls.send(message.clone()).await?;
        }
        anyhow::Ok((renewals, (clock::now_ns() - begun) as f64 / 1e9))
    };
    renew_for(WARM_UP).await?;
    let before = target.usage()?;
    let (renewals, seconds) = renew_for(RENEWING).await?;
    let cpu = target.usage()? - before;
    for _ in &messages {
        calls.answer().await?;
    }
    figures.set("throughput_per_s", renewals as f64 / seconds);
    if target.has_processes() {
        figures.set_cpu("cpu_us_per_op", cpu, renewals);
    }
    calls.revoke(ids).await?;
    Ok(())
}

async fn tree(target: &Target, progress: &Progress, calls: &mut Calls, figures: &mut Figures) -> Result<()> {
    progress.say(format!("{}: renewing only the parent of {CHILDREN} leases", target.name));
    let mut parent = Held::grant(calls, progress, 1, PARENT_TTL).await?;
    let children = parent.calls.grant(CHILDREN, Duration::ZERO, parent.lists[0].ids[0]).await?;
    parent.renew_until(clock::now_ns() + clock::nanos(PARENT_TTL * PARENT_TTLS)).await?;
    figures.set("children", children.len() as f64);
    figures.set("children_lost", parent.calls.revoke(children).await? as f64);
    parent.revoke().await?;
    Ok(())
}

async fn expire(
    count: u32,
    target: &Target,
    progress: &Progress,
    calls: &mut Calls,
    figures: &mut Figures,
) -> Result<()> {
    let name = &target.name;
    progress.say(format!("{name}: granting {count} leases"));
    let mut held = Held::grant(calls, progress, count, TTL).await?;
    progress.say(format!("{name}: waiting for {count} leases to expire"));
    let due = held.renew_together().await?;
    let begin = due - clock::nanos(LEAD);
    let puts = Bystander::start_puts(target, PUTS_PER_S, begin)?;
    clock::sleep_until(begin).await;
    let before = target.usage()?;
    held.wait_for_ends(EXPIRY_TIMEOUT).await?;
    let ended = clock::now_ns();
    let cpu = target.usage()? - before;
    bystander::set_puts(figures, &puts.stop().await?);
    if ended < due {
        bail!("leases expired before their TTL was over");
    }
    figures.set("seconds_to_end", (ended - due) as f64 / 1e9);
    figures.set("not_ended", f64::from(count) - held.revoke().await? as f64);
    if target.has_processes() {
        figures.set_cpu("cpu_us_per_end", cpu, u64::from(count));
    }
    Ok(())
}

/// Leases that are renewed in lists, each after a third of its TTL.
struct Held<'a> {
    calls: &'a mut Calls,
    progress: &'a Progress,
    ttl: Duration,
    lists: Vec<List>,
    /// Due times and numbers of lists, soonest first.
    due: VecDeque<(u64, usize)>,
    renewals: u64,
    behind_max_ns: u64,
}

struct List {
    ids: Vec<i64>,
    /// How many of them the last renewal did not find.
    lost: usize,
}

impl<'a> Held<'a> {
    async fn grant(
        calls: &'a mut Calls,
        progress: &'a Progress,
        count: u32,
        ttl: Duration,
    ) -> Result<Held<'a>> {
        let lists = Vec::new();
        let due = VecDeque::new();
        let mut held = Held { calls, progress, ttl, lists, due, renewals: 0, behind_max_ns: 0 };
        for first in (0..count).step_by(LEASES_PER_REQUEST_MAX) {
            let ids = held.calls.grant((count - first).min(LEASES_PER_REQUEST_MAX as u32), ttl, 0).await?;
            progress.add(ids.len() as u64);
            held.due.push_back((clock::now_ns() + held.period_ns(), held.lists.len()));
            held.lists.push(List { ids, lost: 0 });
            held.renew_until(clock::now_ns()).await?;
        }
        Ok(held)
    }

    fn period_ns(&self) -> u64 {
        clock::nanos(self.ttl) / 3
    }

    /// Renews the lists that are due until then.
    async fn renew_until(&mut self, until_ns: u64) -> Result<()> {
        while let Some(&(due_ns, number)) = self.due.front().filter(|(due_ns, _)| *due_ns <= until_ns) {
            clock::sleep_until(due_ns).await;
            self.due.pop_front();
            self.behind_max_ns = self.behind_max_ns.max(clock::now_ns() - due_ns);
            let list = &mut self.lists[number];
            list.lost = self.calls.renew(list.ids.clone(), Duration::ZERO).await?;
            self.renewals += list.ids.len() as u64;
            self.progress.add(list.ids.len() as u64);
            self.due.push_back((due_ns + self.period_ns(), number));
        }
        clock::sleep_until(until_ns).await;
        Ok(())
    }

    /// Renews all leases for the last time, so that all are due at the same time, which this returns.
    async fn renew_together(&mut self) -> Result<u64> {
        // Later than any lease is due now, because a renewal never shortens the time that is left.
        let due_ns = clock::now_ns() + clock::nanos(self.ttl * 5 / 4);
        for list in &self.lists {
            // TTLs are whole milliseconds. Rounded up, none ends early.
            let left_ms = due_ns.saturating_sub(clock::now_ns()).div_ceil(1_000_000);
            let lost = self.calls.renew(list.ids.clone(), Duration::from_millis(left_ms)).await?;
            ensure!(lost == 0, "{lost} leases were lost before all were renewed");
        }
        Ok(due_ns)
    }

    /// Waits until leases that are due at the same time have expired, but at most for `wait`.
    async fn wait_for_ends(&mut self, wait: Duration) -> Result<()> {
        // They end in the order of their IDs, so the last of each list is enough. Reading all would take CPU time from the server.
        let last: Vec<i64> = self.lists.iter().filter_map(|list| list.ids.iter().copied().max()).collect();
        let give_up = clock::now_ns() + clock::nanos(wait);
        while self.calls.is_any_left(last.clone()).await? && clock::now_ns() < give_up {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }

    /// Returns how many leases had ended before.
    async fn revoke(self) -> Result<usize> {
        let mut ended = 0;
        for list in self.lists {
            ended += self.calls.revoke(list.ids).await?;
        }
        Ok(ended)
    }
}

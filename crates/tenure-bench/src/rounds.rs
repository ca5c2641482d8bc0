//! Measures two servers in alternating rounds, so that other load on the machine and its temperature affect both equally. CPU time
//! is read from the server's process before and after each round. Light loads run on both servers at the same time instead.

use std::{rc::Rc, time::Duration};

use anyhow::{Result, bail};

use crate::{clock, process::Usage, progress::Progress, report::Figures, stats::Histogram, target::Target};

/// Servers postpone some work. etcd, for example, commits to disk up to 100 ms later. CPU time in this period after a
/// round still counts.
const SETTLE: Duration = Duration::from_millis(150);

/// Time for a server to finish the background work that earlier requests have caused.
pub const COOL_DOWN: Duration = Duration::from_secs(6);

/// Length of the first round, which only warms up connections, caches and heaps, and does not count.
const WARM_UP: Duration = Duration::from_millis(500);
const WARM_UP_COUNT: u64 = 2_000;

/// The limits of one round. The first limit that is reached ends it.
#[derive(Debug, Clone, Copy)]
pub struct Round {
    pub duration: Duration,
    pub count: u64,
}

/// The results of operations.
#[derive(Debug)]
pub struct Tally {
    pub ops: u64,
    pub errors: u64,
    pub first_error: Option<String>,
    pub latency: Histogram,
}

impl Tally {
    pub fn new() -> Tally {
        Tally { ops: 0, errors: 0, first_error: None, latency: Histogram::new() }
    }

    pub fn done(&mut self, took_ns: u64) {
        self.ops += 1;
        self.latency.record(took_ns);
    }

    pub fn failed(&mut self, why: impl ToString) {
        self.errors += 1;
        self.first_error.get_or_insert_with(|| why.to_string());
    }

    pub fn add(&mut self, other: Tally) {
        self.ops += other.ops;
        self.errors += other.errors;
        self.latency.add(&other.latency);
        if self.first_error.is_none() {
            self.first_error = other.first_error;
        }
    }

    /// Fails if no operation succeeded.
    pub fn ensure_answered(&self, target: &Target) -> Result<()> {
        if self.ops == 0 {
            let why = self.first_error.as_deref().unwrap_or("nothing was answered in time");
            bail!("{} at {} completed no request of this workload: {why}", target.name, target.endpoint);
        }
        Ok(())
    }

    pub fn warn_of_errors(&self, target: &Target) {
        if let Some(why) = &self.first_error {
            (target.warn)(&format!("{}: {} errors, the first: {why}", target.name, self.errors));
        }
    }
}

/// The sum of all rounds of one server.
#[derive(Debug)]
pub struct Measured {
    pub tally: Tally,
    pub seconds: f64,
    cpu: Duration,
    own_cpu: Duration,
    started: Option<Usage>,
    /// The usage at the end of one uninterrupted measurement. After rounds, postponed work counts until the figures are read.
    ended: Option<Usage>,
}

impl Measured {
    pub fn new() -> Measured {
        Measured {
            tally: Tally::new(),
            seconds: 0.0,
            cpu: Duration::ZERO,
            own_cpu: Duration::ZERO,
            started: None,
            ended: None,
        }
    }

    /// Runs `work` and adds its results and the CPU time of the server.
    pub async fn run_round(
        &mut self,
        target: &Target,
        work: impl Future<Output = Result<Tally>>,
    ) -> Result<()> {
        let own_pid = [std::process::id()];
        let before = target.usage()?;
        let own_before = Usage::of(&own_pid)?;
        self.started.get_or_insert_with(|| before.clone());
        let begun = clock::now_ns();
        let tally = work.await?;
        self.seconds += (clock::now_ns() - begun) as f64 / 1e9;
        self.own_cpu += Usage::of(&own_pid)? - own_before;
        tokio::time::sleep(SETTLE).await;
        self.cpu += target.usage()? - before;
        self.tally.add(tally);
        Ok(())
    }

    /// Throughput, latency, CPU time, memory and disk writes.
    pub fn figures(&self, target: &Target) -> Result<Figures> {
        let mut figures = Figures::new();
        let tally = &self.tally;
        figures.set("ops", tally.ops as f64);
        figures.set("errors", tally.errors as f64);
        figures.set("throughput_per_s", tally.ops as f64 / self.seconds.max(1e-9));
        figures.set_latency(&tally.latency);
        self.costs(target, &mut figures)?;
        Ok(figures)
    }

    /// Sets the figures for CPU time, memory and disk writes.
    pub fn costs(&self, target: &Target, figures: &mut Figures) -> Result<()> {
        let ops = self.tally.ops;
        if target.has_processes() {
            let now = self.ended.clone().map_or_else(|| target.usage(), Ok)?;
            let started = self.started.as_ref().unwrap_or(&now);
            figures.set_cpu("cpu_us_per_op", self.cpu, ops);
            if self.ended.is_none() {
                figures.set_cpu("cpu_us_per_op_with_idle", now.cpu_since(started), ops);
            }
            if let Some(written) = now.written_bytes_since(started).filter(|_| ops > 0) {
                figures.set("disk_bytes_per_op", written as f64 / ops as f64);
                if self.ended.is_some() {
                    let per_member = written as f64 / target.pids.len() as f64;
                    figures.set("disk_gb_per_day", per_member / 1e9 / self.seconds * 86_400.0);
                }
            }
            figures.set("cores", self.cpu.as_secs_f64() / self.seconds.max(1e-9));
            figures.set("rss_mib", now.rss_bytes as f64 / f64::from(1 << 20));
            figures.set("anon_mib", now.anon_bytes as f64 / f64::from(1 << 20));
        }
        figures.set_cpu("client_cpu_us_per_op", self.own_cpu, ops);
        Ok(())
    }
}

/// Gives each server `rounds` rounds, after a warm-up that does not count. Only `work` is measured, not `prepare`.
pub async fn in_rounds(
    targets: &[Rc<Target>],
    progress: &Progress,
    rounds: u32,
    round: Round,
    mut prepare: impl AsyncFnMut(usize, Round) -> Result<()>,
    mut work: impl AsyncFnMut(usize, Round) -> Result<Tally>,
) -> Result<Vec<Measured>> {
    let warm_up = Round { duration: round.duration.min(WARM_UP), count: round.count.min(WARM_UP_COUNT) };
    for (side, target) in targets.iter().enumerate() {
        progress.say(format!("warming up {}", target.name));
        prepare(side, warm_up).await?;
        work(side, warm_up).await?.ensure_answered(target)?;
        tokio::time::sleep(SETTLE).await;
    }
    let mut measured: Vec<Measured> = targets.iter().map(|_| Measured::new()).collect();
    for index in 0..rounds {
        for step in 0..targets.len() {
            // The order alternates, so that no server always runs after the other one's remaining work.
            let side = if index % 2 == 0 { step } else { targets.len() - 1 - step };
            let target = &targets[side];
            progress.say(format!("turn {} of {rounds}, {}", index + 1, target.name));
            prepare(side, round).await?;
            measured[side].run_round(target, work(side, round)).await?;
        }
    }
    Ok(measured)
}

/// Measures all servers at the same time, without a pause. `work` returns a tally for each. This is for light loads at a constant
/// rate, where periodic work is a large part of the cost. Rounds would miss some of it.
pub async fn together(
    targets: &[Rc<Target>],
    work: impl Future<Output = Result<Vec<Tally>>>,
) -> Result<Vec<Measured>> {
    let usages = || targets.iter().map(|target| target.usage()).collect::<Result<Vec<Usage>>>();
    let own_pid = [std::process::id()];
    let before = usages()?;
    let own_before = Usage::of(&own_pid)?;
    let begun = clock::now_ns();
    let tallies = work.await?;
    let seconds = (clock::now_ns() - begun) as f64 / 1e9;
    let after = usages()?;
    let own_cpu = (Usage::of(&own_pid)? - own_before) / targets.len() as u32;
    let measured = |(tally, (before, after)): (Tally, (Usage, Usage))| Measured {
        tally,
        seconds,
        cpu: after.cpu_since(&before),
        own_cpu,
        started: Some(before),
        ended: Some(after),
    };
    Ok(tallies.into_iter().zip(before.into_iter().zip(after)).map(measured).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tallies_add_up_and_keep_the_first_error() {
        let mut all = Tally::new();
        let mut one = Tally::new();
        all.done(1_000);
        one.done(3_000);
        one.failed("first");
        one.failed("second");
        all.add(one);
        assert_eq!((all.ops, all.errors, all.first_error.as_deref()), (2, 2, Some("first")));
        assert_eq!(all.latency.max(), 3_000);
    }
}

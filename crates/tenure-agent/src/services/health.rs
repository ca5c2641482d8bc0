//! Runs the health checks of a service instance periodically, and decides from consecutive results whether the instance is healthy.

#[cfg(test)]
mod tests;

use std::{
    future::pending,
    mem,
    sync::{Arc, LazyLock, Mutex, MutexGuard},
    time::Duration,
};

use tokio::{
    sync::watch,
    task::AbortHandle,
    time::{self, Instant},
};

use super::{
    check::Schedule,
    outcome::{Level, Outcome},
    probe::Probe,
};

/// The output of a critical instance that is shutting down.
pub const STOPPING: &str = "stopping";

/// The status of a check after its thresholds are applied. An instance has the worst phase of its checks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    Passing,
    Warning,
    Unchecked,
    Critical,
    /// The check has failed for so long that the instance leaves the list.
    Dropped,
}

impl Phase {
    pub(super) fn of(level: Level) -> Phase {
        match level {
            Level::Passing => Phase::Passing,
            Level::Warning => Phase::Warning,
            Level::Critical => Phase::Critical,
        }
    }

    pub(super) fn is_healthy(self) -> bool {
        matches!(self, Phase::Passing | Phase::Warning)
    }
}

/// What a check has found, with the output that has changed its phase.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verdict {
    #[doc(hidden)]
    pub phase: Phase,
    pub(super) output: String,
}

impl Verdict {
    #[doc(hidden)]
    pub fn of(Outcome { level, output }: Outcome) -> Verdict {
        Verdict { phase: Phase::of(level), output }
    }

    /// A check without a result is critical.
    #[doc(hidden)]
    pub fn into_outcome(self) -> Outcome {
        let level = match self.phase {
            Phase::Passing => Level::Passing,
            Phase::Warning => Level::Warning,
            Phase::Unchecked | Phase::Critical | Phase::Dropped => Level::Critical,
        };
        Outcome { level, output: self.output }
    }
}

const UNCHECKED: Verdict = Verdict { phase: Phase::Unchecked, output: String::new() };

/// The running checks of an instance. They end when this is dropped.
pub(super) struct Checks {
    pub(super) verdicts: watch::Receiver<Vec<Verdict>>,
    pub(super) is_stopping: watch::Receiver<bool>,
    pub(super) tasks: Box<[Arc<CheckTask>]>,
}

/// The task of one check. It ends when this is dropped, so the next registration of an instance can take it over.
#[derive(Debug)]
pub struct CheckTask {
    sink: Arc<Mutex<VerdictSink>>,
    task: AbortHandle,
}

/// Where a check sends its verdicts. It is replaced when a new registration takes the check over.
#[derive(Debug)]
struct VerdictSink {
    verdicts: watch::Sender<Vec<Verdict>>,
    /// The position of the check in `verdicts`.
    index: usize,
    /// When the registration began.
    since: Instant,
}

impl Checks {
    /// A check without a probe waits for reports. Checks pause while the service is stopping, and then start anew. `earlier` has the
    /// results that they continue with. `kept` has the checks that are running already, and keep their timing and their counts.
    pub(super) fn start(
        checks: Vec<(Schedule, Option<Probe>)>,
        earlier: &[Option<Outcome>],
        kept: &[Option<Arc<CheckTask>>],
        reports: &[watch::Sender<Option<Outcome>>],
        is_stopping: watch::Receiver<bool>,
    ) -> Checks {
        if checks.is_empty() {
            // A channel takes more memory than most instances.
            static NONE: LazyLock<watch::Receiver<Vec<Verdict>>> =
                LazyLock::new(|| watch::channel(Vec::new()).1);
            return Checks { verdicts: NONE.clone(), is_stopping, tasks: Box::default() };
        }
        let first = checks.iter().enumerate().map(|(index, (schedule, _))| {
            let has_expired = schedule.report_age >= schedule.timeout;
            match earlier.get(index).cloned().flatten() {
                Some(outcome) if has_expired && outcome.level != Level::Critical => {
                    Verdict::of(no_result(schedule.timeout))
                }
                outcome => outcome.map_or(UNCHECKED, Verdict::of),
            }
        });
        let (sender, verdicts) = watch::channel(first.collect());
        let tasks = checks.into_iter().enumerate().map(|(index, (schedule, probe))| {
            let sink = VerdictSink { verdicts: sender.clone(), index, since: Instant::now() };
            // A registration gives an instance that was dropped a new start.
            if let Some(Some(kept)) = kept.get(index)
                && let mut old = lock(&kept.sink)
                && old.phase() != Phase::Dropped
            {
                let verdict = old.verdicts.borrow()[old.index].clone();
                sender.send_modify(|verdicts| verdicts[index] = verdict);
                *old = sink;
                return Arc::clone(kept);
            }
            let sink = Arc::new(Mutex::new(sink));
            let reports = reports[index].subscribe();
            let checker = Checker { schedule, probe, reports, sink: Arc::clone(&sink) };
            Arc::new(CheckTask { sink, task: tokio::spawn(checker.run(is_stopping.clone())).abort_handle() })
        });
        Checks { verdicts, tasks: tasks.collect(), is_stopping }
    }

    /// The verdict about the instance: the worst of all.
    pub(super) fn verdict(&mut self) -> Verdict {
        let verdicts = self.verdicts.borrow_and_update();
        if *self.is_stopping.borrow_and_update() {
            return Verdict { phase: Phase::Critical, output: STOPPING.to_owned() };
        }
        // Of several equally bad ones, this takes the first.
        let worst = verdicts.iter().rev().max_by_key(|verdict| verdict.phase);
        worst.cloned().unwrap_or(Verdict { phase: Phase::Passing, output: String::new() })
    }

    /// Waits until the last verdict may be out of date.
    pub(super) async fn changed(&mut self) {
        // The box is freed at once if both channels are closed, as for an agent's instance without checks.
        let has_changed = Box::pin(async {
            tokio::select! {
                Ok(()) = self.verdicts.changed() => true,
                Ok(()) = self.is_stopping.changed() => true,
                else => false,
            }
        });
        if !has_changed.await {
            pending().await
        }
    }
}

impl Drop for CheckTask {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl VerdictSink {
    fn phase(&self) -> Phase {
        self.verdicts.borrow()[self.index].phase
    }

    /// Only a change of the phase is published, because each one is a write to the cluster.
    fn publish(&self, verdict: Verdict) {
        if self.phase() != verdict.phase {
            self.verdicts.send_modify(|verdicts| verdicts[self.index] = verdict);
        }
    }
}

fn lock(sink: &Mutex<VerdictSink>) -> MutexGuard<'_, VerdictSink> {
    sink.lock().expect("nothing panics while it is locked")
}

/// What a [`CheckTask`] runs.
struct Checker {
    schedule: Schedule,
    probe: Option<Probe>,
    reports: watch::Receiver<Option<Outcome>>,
    sink: Arc<Mutex<VerdictSink>>,
}

impl Checker {
    async fn run(mut self, mut is_stopping: watch::Receiver<bool>) {
        while is_stopping.wait_for(|is_stopping| !is_stopping).await.is_ok() {
            tokio::select! {
                () = self.repeat() => {}
                Ok(()) = is_stopping.changed() => lock(&self.sink).publish(UNCHECKED),
            }
        }
    }

    async fn repeat(&mut self) {
        let Schedule { every, timeout, .. } = self.schedule;
        let phase = lock(&self.sink).phase();
        let mut counter = ThresholdCounter { phase, ..ThresholdCounter::new(&self.schedule, Instant::now()) };
        let mut pause = every.mul_f64(rand::random());
        loop {
            let outcome = match &self.probe {
                // The box keeps the task small between two checks.
                Some(probe) => time::timeout(timeout, Box::pin(probe.run())).await,
                None => {
                    let left = timeout.saturating_sub(mem::take(&mut self.schedule.report_age));
                    time::timeout(left.min(counter.until_dropped(Instant::now())), next(&mut self.reports))
                        .await
                }
            };
            counter.skips_thresholds |=
                outcome.is_err() && self.probe.as_ref().is_some_and(Probe::fails_at_first_timeout);
            self.count(&mut counter, outcome.unwrap_or_else(|_| no_result(timeout)));
            if self.probe.is_some() {
                time::sleep(pause).await;
                pause = every;
            }
        }
    }

    fn count(&self, counter: &mut ThresholdCounter, outcome: Outcome) {
        let Outcome { level, output } = outcome.cut_to(self.schedule.output_bytes_max);
        let sink = lock(&self.sink);
        // A service that has restarted and registered again gets the full time before it is dropped.
        counter.unhealthy_since = counter.unhealthy_since.max(sink.since);
        sink.publish(Verdict { phase: counter.record(level, Instant::now()), output });
    }
}

fn no_result(timeout: Duration) -> Outcome {
    Outcome::new(Level::Critical, &format!("no result within {timeout:?}"))
}

async fn next(reports: &mut watch::Receiver<Option<Outcome>>) -> Outcome {
    while reports.changed().await.is_ok() {
        if let Some(report) = reports.borrow_and_update().clone() {
            return report;
        }
    }
    pending().await
}

/// Counts consecutive results of a check, and changes its phase when they reach the threshold `warn`, `fail` or `pass`.
struct ThresholdCounter {
    warn: u32,
    fail: u32,
    pass: u32,
    drop_after: Option<Duration>,
    phase: Phase,
    /// The number of results in a row that are critical, or are not. One of the two is 0.
    failure_count: u32,
    success_count: u32,
    /// Whether failures have caused the current warning. It then ends only after `pass` successes.
    warns_of_failures: bool,
    /// Whether the next result decides alone.
    skips_thresholds: bool,
    unhealthy_since: Instant,
}

impl ThresholdCounter {
    fn new(schedule: &Schedule, now: Instant) -> ThresholdCounter {
        let Schedule { warn, fail, pass, drop_after, has_consul_rules, .. } = *schedule;
        ThresholdCounter {
            warn,
            fail,
            pass,
            drop_after,
            phase: Phase::Unchecked,
            failure_count: 0,
            success_count: 0,
            warns_of_failures: false,
            skips_thresholds: has_consul_rules,
            unhealthy_since: now,
        }
    }

    fn until_dropped(&self, now: Instant) -> Duration {
        let after = self.drop_after.filter(|_| matches!(self.phase, Phase::Critical | Phase::Unchecked));
        after.map_or(Duration::MAX, |after| after.saturating_sub(now.duration_since(self.unhealthy_since)))
    }

    fn record(&mut self, level: Level, now: Instant) -> Phase {
        let weight = if mem::take(&mut self.skips_thresholds) { u32::MAX } else { 1 };
        match level {
            Level::Critical => self.record_failure(weight, now),
            Level::Passing | Level::Warning => self.record_success(weight, level),
        }
        let is_over = |after| now.duration_since(self.unhealthy_since) >= after;
        if self.phase == Phase::Critical && self.drop_after.is_some_and(is_over) {
            self.phase = Phase::Dropped;
        }
        self.phase
    }

    fn record_success(&mut self, weight: u32, level: Level) {
        self.failure_count = 0;
        self.success_count = self.success_count.saturating_add(weight);
        if self.success_count >= self.pass || (self.phase.is_healthy() && !self.warns_of_failures) {
            self.phase = Phase::of(level);
            self.warns_of_failures = false;
        }
    }

    fn record_failure(&mut self, weight: u32, now: Instant) {
        self.success_count = 0;
        self.failure_count = self.failure_count.saturating_add(weight);
        if !self.phase.is_healthy() {
            // A failure never leads back to a warning, which counts as healthy.
            self.phase = self.phase.max(Phase::Critical);
        } else if self.failure_count >= self.fail {
            self.phase = Phase::Critical;
            self.unhealthy_since = now;
        } else if self.failure_count >= self.warn {
            self.phase = Phase::Warning;
            self.warns_of_failures = true;
        }
    }
}

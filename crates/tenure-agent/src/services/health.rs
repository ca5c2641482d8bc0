//! Runs the checks of an instance again and again, and decides whether it is healthy.

use std::{future::pending, sync::LazyLock, time::Duration};

use tokio::{
    sync::watch,
    task::JoinSet,
    time::{self, Instant},
};

use super::{
    check::Check,
    instance::{Health, cut},
    probe::Probe,
};

/// The output of a check or the text of a report; an error if it has failed.
pub(crate) type Outcome = Result<String, String>;

/// The output of a report begins with this if the instance is healthy, but has a problem.
pub(crate) const WARNING: &str = "[warning] ";

/// The worst phase of all checks is that of the instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Healthy,
    Unchecked,
    Critical,
    /// It has failed for so long that the instance leaves the list.
    Dropped,
}

impl Phase {
    pub(super) fn health(self) -> Health {
        if self == Phase::Healthy { Health::Healthy } else { Health::Critical }
    }
}

/// What a check has found, with the output that has changed its phase.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Verdict {
    pub(super) phase: Phase,
    pub(super) output: String,
}

impl Verdict {
    pub(super) fn of(outcome: Option<&Outcome>) -> Verdict {
        match outcome {
            Some(Ok(output)) => Verdict { phase: Phase::Healthy, output: cut(output) },
            Some(Err(output)) => Verdict { phase: Phase::Critical, output: cut(output) },
            None => UNCHECKED,
        }
    }

    pub(super) fn outcome(&self) -> Option<Outcome> {
        match self.phase {
            Phase::Healthy => Some(Ok(self.output.clone())),
            Phase::Critical | Phase::Dropped => Some(Err(self.output.clone())),
            Phase::Unchecked => None,
        }
    }

    /// Only a change of this is published.
    pub(super) fn severity(&self) -> (Phase, bool) {
        (self.phase, self.output.starts_with(WARNING.trim_end()))
    }
}

const UNCHECKED: Verdict = Verdict { phase: Phase::Unchecked, output: String::new() };

/// The running checks of an instance. They end when this is dropped.
pub(super) struct Checks {
    pub(super) verdicts: watch::Receiver<Vec<Verdict>>,
    is_stopping: watch::Receiver<bool>,
    _tasks: Option<JoinSet<()>>,
}

impl Checks {
    /// A check without a probe waits for reports. Checks pause while the service is stopping, and then start anew. `earlier` has the
    /// results that they continue with.
    pub(super) fn start(
        checks: Vec<(Check, Option<Probe>)>,
        earlier: &[Option<Outcome>],
        reports: &[watch::Sender<Option<Outcome>>],
        is_stopping: watch::Receiver<bool>,
    ) -> Checks {
        if checks.is_empty() {
            // A channel takes more memory than most instances.
            static NONE: LazyLock<watch::Receiver<Vec<Verdict>>> =
                LazyLock::new(|| watch::channel(Vec::new()).1);
            return Checks { verdicts: NONE.clone(), is_stopping, _tasks: None };
        }
        let first = (0..checks.len()).map(|index| Verdict::of(earlier.get(index).and_then(Option::as_ref)));
        let (sender, verdicts) = watch::channel(first.collect());
        let mut tasks = JoinSet::new();
        for (index, (check, probe)) in checks.into_iter().enumerate() {
            let checker = Checker {
                check,
                probe,
                reports: reports[index].subscribe(),
                verdicts: sender.clone(),
                index,
            };
            tasks.spawn(checker.run(is_stopping.clone()));
        }
        Checks { verdicts, is_stopping, _tasks: Some(tasks) }
    }

    /// The verdict about the instance: the worst of all.
    pub(super) fn verdict(&mut self) -> Verdict {
        let verdicts = self.verdicts.borrow_and_update();
        if *self.is_stopping.borrow_and_update() {
            return Verdict { phase: Phase::Critical, output: "stopping".to_owned() };
        }
        // The first of several.
        let worst = verdicts.iter().rev().max_by_key(|verdict| verdict.severity());
        worst.cloned().unwrap_or(Verdict { phase: Phase::Healthy, output: String::new() })
    }

    /// Waits until the last verdict may be out of date.
    pub(super) async fn changed(&mut self) {
        tokio::select! {
            Ok(()) = self.verdicts.changed() => {}
            Ok(()) = self.is_stopping.changed() => {}
            else => pending().await,
        }
    }
}

/// The task of one check.
struct Checker {
    check: Check,
    probe: Option<Probe>,
    reports: watch::Receiver<Option<Outcome>>,
    verdicts: watch::Sender<Vec<Verdict>>,
    /// Its place in `verdicts`.
    index: usize,
}

impl Checker {
    async fn run(mut self, mut is_stopping: watch::Receiver<bool>) {
        while is_stopping.wait_for(|is_stopping| !is_stopping).await.is_ok() {
            tokio::select! {
                () = self.repeat() => {}
                Ok(()) = is_stopping.changed() => self.publish(UNCHECKED),
            }
        }
    }

    async fn repeat(&mut self) {
        let Check { every, timeout, .. } = self.check;
        let phase = self.verdicts.borrow()[self.index].phase;
        let mut judge = Judge { phase, ..Judge::new(&self.check, Instant::now()) };
        let mut pause = every.mul_f64(rand::random());
        loop {
            let outcome = match &self.probe {
                // The box keeps the task small between two checks.
                Some(probe) => time::timeout(timeout, Box::pin(probe.run())).await,
                None => {
                    time::timeout(timeout.min(judge.until_dropped(Instant::now())), next(&mut self.reports))
                        .await
                }
            };
            let outcome = outcome.unwrap_or_else(|_| Err(format!("no result within {timeout:?}")));
            let phase = judge.judge(outcome.is_ok(), Instant::now());
            self.publish(Verdict { phase, output: cut(&outcome.unwrap_or_else(|output| output)) });
            if self.probe.is_some() {
                time::sleep(pause).await;
                pause = every;
            }
        }
    }

    fn publish(&self, verdict: Verdict) {
        if self.verdicts.borrow()[self.index].severity() != verdict.severity() {
            self.verdicts.send_modify(|verdicts| verdicts[self.index] = verdict);
        }
    }
}

async fn next(reports: &mut watch::Receiver<Option<Outcome>>) -> Outcome {
    while reports.changed().await.is_ok() {
        if let Some(report) = reports.borrow_and_update().clone() {
            return report;
        }
    }
    pending().await
}

/// Counts results in a row.
struct Judge {
    fail: u32,
    pass: u32,
    drop_after: Option<Duration>,
    phase: Phase,
    /// The number of results in a row that contradict the phase.
    against_count: u32,
    unhealthy_since: Instant,
}

impl Judge {
    fn new(check: &Check, now: Instant) -> Judge {
        let Check { fail, pass, drop_after, .. } = *check;
        Judge { fail, pass, drop_after, phase: Phase::Unchecked, against_count: 0, unhealthy_since: now }
    }

    fn until_dropped(&self, now: Instant) -> Duration {
        let after = self.drop_after.filter(|_| matches!(self.phase, Phase::Critical | Phase::Unchecked));
        after.map_or(Duration::MAX, |after| after.saturating_sub(now.duration_since(self.unhealthy_since)))
    }

    fn judge(&mut self, has_passed: bool, now: Instant) -> Phase {
        let was_healthy = self.phase == Phase::Healthy;
        self.against_count = if has_passed == was_healthy { 0 } else { self.against_count + 1 };
        let needed = if was_healthy { self.fail } else { self.pass };
        if self.against_count >= needed {
            self.against_count = 0;
            self.phase = if has_passed { Phase::Healthy } else { Phase::Critical };
            self.unhealthy_since = now;
        } else if !has_passed && self.phase == Phase::Unchecked {
            self.phase = Phase::Critical;
        }
        let is_over = |after| now.duration_since(self.unhealthy_since) >= after;
        if self.phase == Phase::Critical && self.drop_after.is_some_and(is_over) {
            self.phase = Phase::Dropped;
        }
        self.phase
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judge(fail: u32, pass: u32, results: &str) -> Vec<Phase> {
        let check = Check { fail, pass, ..Check::command("true") };
        let now = Instant::now();
        let mut judge = Judge::new(&check, now);
        results.chars().map(|result| judge.judge(result == '+', now)).collect()
    }

    #[test]
    fn health_changes_after_enough_results_in_a_row() {
        use Phase::{Critical as C, Healthy as H, Unchecked as U};
        assert_eq!(judge(1, 1, "-+-+"), [C, H, C, H]);
        assert_eq!(judge(3, 2, "+-++--+---+++"), [U, C, C, H, H, H, H, H, H, C, C, H, H]);
    }

    #[test]
    fn an_instance_that_fails_for_too_long_is_dropped_until_it_passes() {
        let check = Check { fail: 1, drop_after: Some(Duration::from_secs(60)), ..Check::command("true") };
        let began = Instant::now();
        let mut judge = Judge::new(&check, began);
        for (second, has_passed, phase) in [
            (0, true, Phase::Healthy),
            (100, false, Phase::Critical),
            (159, false, Phase::Critical),
            (160, false, Phase::Dropped),
            (161, false, Phase::Dropped),
            (162, true, Phase::Healthy),
        ] {
            assert_eq!(judge.judge(has_passed, began + Duration::from_secs(second)), phase, "{second}");
        }
    }
}

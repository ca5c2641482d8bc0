//! The thresholds and timers of checks.

use tenure_testenv::timeline::Timeline;

use super::{Phase::*, *};
use crate::services::{Check, probe::script::Script};

const SECOND: Duration = Duration::from_secs(1);

/// Runs every 10 s, with a timeout of 5 s.
fn probed() -> Check {
    Check::command("true")
}

fn level(result: char) -> Level {
    match result {
        '+' => Level::Passing,
        '!' => Level::Warning,
        _ => Level::Critical,
    }
}

fn phases_after(fail: u32, pass: u32, results: &str) -> Vec<Phase> {
    phases_with(&probed().fail(fail).pass(pass).schedule, results)
}

fn phases_with(schedule: &Schedule, results: &str) -> Vec<Phase> {
    let now = Instant::now();
    let mut counter = ThresholdCounter::new(schedule, now);
    results.chars().map(|result| counter.record(level(result), now)).collect()
}

#[test]
fn health_changes_after_enough_results_in_a_row() {
    use Phase::{Critical as C, Passing as H, Unchecked as U, Warning as W};
    assert_eq!(phases_after(1, 1, "-+-+"), [C, H, C, H]);
    assert_eq!(phases_after(3, 2, "+-++--+---+++"), [U, C, C, H, H, H, H, H, H, C, C, H, H]);
    assert_eq!(phases_after(2, 2, "+!+!-!--!+"), [U, W, H, W, W, W, W, C, C, H]);
}

#[test]
fn failures_warn_before_they_are_critical_but_never_after() {
    use Phase::{Critical as C, Passing as H, Unchecked as U, Warning as W};
    let schedule = Schedule { warn: 2, ..probed().fail(3).pass(2).schedule };
    assert_eq!(phases_with(&schedule, "++--++---+--"), [U, H, H, W, W, H, H, W, C, C, C, C]);
}

#[test]
fn with_consul_rules_only_the_first_result_skips_the_thresholds() {
    let schedule = Schedule { has_consul_rules: true, ..probed().fail(2).pass(2).schedule };
    assert_eq!(phases_with(&schedule, "+--++"), [Passing, Passing, Critical, Critical, Passing]);
}

#[test]
fn an_instance_that_fails_for_too_long_is_dropped_until_it_passes() {
    let began = Instant::now();
    let mut counter = ThresholdCounter::new(&probed().fail(1).drop_after(60 * SECOND).schedule, began);
    for (second, result, phase) in [
        (0, '+', Passing),
        (100, '-', Critical),
        (159, '-', Critical),
        (160, '-', Dropped),
        (161, '-', Dropped),
        (162, '+', Passing),
    ] {
        assert_eq!(counter.record(level(result), began + second * SECOND), phase, "{second}");
    }
}

/// The running checks of one instance.
struct Running {
    checks: Checks,
    reports: Vec<watch::Sender<Option<Outcome>>>,
    is_stopping: watch::Sender<bool>,
    /// When the probes ran.
    runs: Timeline,
}

impl Running {
    /// Each check has the results of its [`Script`], unless it waits for reports.
    fn start(checks: &[(Check, &'static str)], earlier: &[Option<Outcome>]) -> Running {
        let runs = Timeline::new();
        let is_stopping = watch::Sender::new(false);
        let reports: Vec<_> = checks.iter().map(|_| watch::Sender::new(None)).collect();
        let checks = checks.iter().map(|(spec, results)| {
            let probe = Probe::Scripted(Script { results, runs: runs.clone() });
            (spec.schedule, (!spec.waits_for_reports()).then_some(probe))
        });
        let checks = Checks::start(checks.collect(), earlier, &[], &reports, is_stopping.subscribe());
        Running { checks, reports, is_stopping, runs }
    }

    fn report(&self, check: usize, level: Level, output: &str) {
        self.reports[check].send_replace(Some(Outcome::new(level, output)));
    }

    /// Waits for the next change, which must have this phase and output. Returns its time.
    async fn becomes(&mut self, phase: Phase, output: &str) -> u64 {
        time::timeout(3600 * SECOND, self.checks.changed()).await.expect("a change");
        assert_eq!(self.checks.verdict(), Verdict { phase, output: output.to_owned() });
        self.runs.now_ms()
    }
}

#[tokio::test(start_paused = true)]
async fn a_check_runs_at_once_then_after_a_random_pause_and_then_regularly() {
    let running = Running::start(&[(probed(), "+")], &[]);
    running.runs.advance_to(30_001).await;
    let runs = running.runs.marks_ms();
    assert!(runs[1] <= 10_000, "{runs:?}");
    assert_eq!(runs[..4], [0, runs[1], runs[1] + 10_000, runs[1] + 20_000]);

    let Running { checks, runs: later, .. } = running;
    drop(checks);
    later.advance_to(100_000).await;
    assert_eq!(later.marks_ms(), runs);
}

#[tokio::test(start_paused = true)]
async fn only_the_results_that_change_the_phase_are_published() {
    let mut running = Running::start(&[(probed().pass(2), "++--+---++")], &[]);
    running.becomes(Passing, "[warning] run 1").await;
    running.becomes(Critical, "[warning] run 7").await;
    running.becomes(Passing, "[warning] run 9").await;
}

#[tokio::test(start_paused = true)]
async fn a_check_that_hangs_fails_at_its_timeout_and_the_pause_follows() {
    let mut running = Running::start(&[(probed(), "??+")], &[]);
    assert_eq!(running.becomes(Critical, "no result within 5s").await, 5000);
    let passed = running.becomes(Passing, "[warning] run 2").await;
    assert_eq!(passed, running.runs.marks_ms()[1] + 15_000);
}

#[tokio::test(start_paused = true)]
async fn a_check_that_is_taken_over_keeps_its_running_probe_and_its_count() {
    let mut running =
        Running::start(&[(probed().every(SECOND), "?")], &[Some(Outcome::new(Level::Passing, ""))]);
    for second in 1..=18 {
        running.runs.advance_to(second * 1000 + 1).await;
        let same = vec![(probed().schedule, None)];
        let kept = [Some(Arc::clone(&running.checks.tasks[0]))];
        running.checks = Checks::start(same, &[], &kept, &running.reports, running.is_stopping.subscribe());
        assert!(second > 15 || running.checks.verdict().phase == Passing);
    }
    assert_eq!(running.checks.verdict().phase, Critical);
}

#[tokio::test(start_paused = true)]
async fn each_report_restarts_the_ttl_and_a_drop_does_not_wait_for_it() {
    let mut running = Running::start(&[(Check::reports(30 * SECOND).drop_after(7 * SECOND), "")], &[]);
    running.report(0, Level::Passing, "warm");
    assert_eq!(running.becomes(Passing, "warm").await, 0);
    running.runs.advance_to(29_000).await;
    running.report(0, Level::Warning, "slow");
    assert_eq!(running.becomes(Warning, "slow").await, 29_000);
    assert_eq!(running.becomes(Critical, "no result within 30s").await, 59_000);
    assert_eq!(running.becomes(Dropped, "no result within 30s").await, 66_000);
    running.report(0, Level::Passing, "back");
    assert_eq!(running.becomes(Passing, "back").await, 66_000);
}

#[tokio::test(start_paused = true)]
async fn the_worst_check_decides_and_earlier_results_last_for_one_ttl() {
    let checks = [(Check::reports(60 * SECOND), ""), (Check::reports(30 * SECOND), "")];
    let earlier = [Some(Outcome::new(Level::Passing, "a")), Some(Outcome::new(Level::Warning, "b"))];
    let mut running = Running::start(&checks, &earlier);
    assert_eq!(running.checks.verdict(), Verdict { phase: Warning, output: "b".into() });
    assert_eq!(running.becomes(Critical, "no result within 30s").await, 30_000);
}

#[tokio::test(start_paused = true)]
async fn the_age_of_an_earlier_report_counts_toward_the_first_ttl() {
    let start = |age| {
        let mut check = Check::reports(30 * SECOND);
        check.schedule.report_age = age * SECOND;
        Running::start(&[(check, "")], &[Some(Outcome::new(Level::Passing, "a"))])
    };
    assert_eq!(start(30).checks.verdict().phase, Critical);
    let mut running = start(20);
    assert_eq!(running.checks.verdict().phase, Passing);
    assert_eq!(running.becomes(Critical, "no result within 30s").await, 10_000);
    running.report(0, Level::Passing, "b");
    running.becomes(Passing, "b").await;
    assert_eq!(running.becomes(Critical, "no result within 30s").await, 40_000);
}

#[tokio::test(start_paused = true)]
async fn checks_pause_while_the_service_is_stopping_and_must_then_pass_again() {
    let mut running = Running::start(&[(probed(), "+?")], &[]);
    running.becomes(Passing, "[warning] run 0").await;
    running.is_stopping.send_replace(true);
    running.runs.advance_to(100_000).await;
    assert_eq!(running.checks.verdict(), Verdict { phase: Critical, output: "stopping".into() });
    running.is_stopping.send_replace(false);
    running.becomes(Unchecked, "").await;
    assert_eq!(running.becomes(Critical, "no result within 5s").await, 105_000);
    assert_eq!(running.runs.marks_ms(), [0, 100_000]);
}

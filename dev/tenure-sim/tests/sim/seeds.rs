//! Runs the seeds of `seeds.txt`, which failed once, and the first ones of each workload.

use std::{sync::Mutex, thread};

use tenure_replica::effect::Answer;
use tenure_sim::{Workload, command, failed_seeds, history::Op, run};
use tenure_state::applied::Reply;

#[test]
fn fixed_seeds_violate_no_guarantee() {
    let first = |workload, count| (1..=count).map(move |seed| (workload, seed));
    let seeds = failed_seeds().chain(first(Workload::Mixed, 12)).chain(first(Workload::Locks, 6));
    let seeds = seeds
        .chain(first(Workload::Users, 6))
        .chain(first(Workload::Full, 6))
        .chain(first(Workload::Values, 6))
        .chain(first(Workload::Caches, 6))
        .chain(first(Workload::Upgrades, 6))
        .chain(first(Workload::EmptyDisks, 6));
    let seeds = Mutex::new(seeds);
    let next = || seeds.lock().expect("it does not panic").next();
    let run_some = || {
        while let Some((workload, seed)) = next() {
            let run = run(workload, seed, None, false);
            assert_eq!(run.violations, [], "{}", command(workload, seed, None));
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(run_some);
        }
    });
}

#[test]
fn some_entries_and_reads_wait_for_evicted_values() {
    assert!((1..=6).any(|seed| run(Workload::Values, seed, None, false).history.fetch_count > 10));
}

/// Otherwise the checks for locks would prove nothing.
#[test]
fn some_holders_write_after_they_lost_the_lock() {
    let is_late = |op: &Op| {
        let answer = op.ok().map(|(_, answer)| answer);
        op.writes_counter() && matches!(answer, Some(Answer::Applied(Reply::Txn(reply))) if !reply.succeeded)
    };
    assert!((1..=10).any(|seed| run(Workload::Locks, seed, None, false).history.ops.iter().any(is_late)));
}

//! The random search repeats its runs, and its checks find violations. A seed's remainder by 7 is its recipe.

use std::process::Command;

/// Returns whether the run has passed, and its log.
fn run(arguments: &[&str], log_filter: &str) -> (bool, String) {
    let mut search = Command::new(env!("CARGO_BIN_EXE_tenure-testkit"));
    let output = search.args(arguments).env("TENURE_LOG", log_filter).output().expect("it starts");
    (output.status.success(), String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
fn a_seed_of_each_recipe_passes() {
    let (has_passed, log) = run(&["--from=0", "--seeds=7"], "off");
    assert!(has_passed && log.contains("7 passed"), "{log}");
}

#[test]
fn a_seed_repeats_whatever_is_logged() {
    let [first, second] = ["info,tenure_client=debug", "off"].map(|filter| {
        let (_, log) = run(&["--seed=3"], filter);
        log.rsplit_once("with the trace").expect("a trace").1.to_owned()
    });
    assert_eq!(first, second);
}

#[test]
fn the_checks_find_a_client_that_relies_on_an_expired_lease() {
    // In an election, the new leader or an observer may notice it first.
    let election: &[&str] = &["both hold the lock", "still leads"];
    let overlap: &[&str] = &["both hold the lock"];
    for (seed, findings) in [("0", overlap), ("1", election), ("2", &["is stale"]), ("6", overlap)] {
        let (has_passed, log) = run(&["--seed", seed, "--sabotage=slow-clock"], "off");
        assert!(!has_passed && findings.iter().any(|finding| log.contains(finding)), "{log}");
    }
}

#[test]
fn the_checks_find_a_semaphore_with_too_many_holders() {
    let (has_passed, log) = run(&["--seed=0", "--sabotage=extra-permit"], "off");
    assert!(!has_passed && log.contains("more holders than permits"), "{log}");
}

#[test]
fn the_checks_find_a_write_that_is_applied_twice() {
    let (has_passed, log) = run(&["--seed=5", "--sabotage=dropped-ids"], "off");
    assert!(!has_passed && log.contains("was written more than once"), "{log}");
}

#[test]
fn the_checks_of_each_recipe_find_a_host_that_makes_no_progress() {
    let (has_passed, log) = run(&["--from=0", "--seeds=7", "--jobs=1", "--sabotage=hidden-partition"], "off");
    assert!(!has_passed && log.contains("0 passed, 7 failed"), "{log}");
    assert_eq!(log.matches("timed out after 19s").count(), 6, "{log}");
    assert_eq!(log.matches("timed out after 34s").count(), 1, "{log}");
    assert!(log.contains("repeat it: cargo run -p tenure-testkit -- --seed=4 --sabotage=hidden-partition"));
}

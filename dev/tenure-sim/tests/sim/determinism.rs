//! Tests that a seed gives the same run in every process. Otherwise failures could not be repeated.

use std::process::Command;

use tenure_sim::{Workload, run};

fn hashes(seeds: u64, options: &[&str]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_tenure-sim"))
        .args(["--seeds", &seeds.to_string(), "--from", "11", "--hash"])
        .args(options)
        .output()
        .expect("the simulator was built for this test");
    let text = String::from_utf8(output.stdout).expect("it prints text");
    let hashes: Vec<&str> = text.lines().filter(|line| line.contains("hash")).collect();
    assert_eq!(hashes.len(), seeds as usize, "{text}{}", String::from_utf8_lossy(&output.stderr));
    hashes.join("\n")
}

#[test]
fn the_same_seed_is_the_same_run_in_two_processes() {
    assert_eq!(hashes(3, &[]), hashes(3, &[]));
    assert_eq!(hashes(2, &["--locks"]), hashes(2, &["--locks"]));
}

#[test]
fn the_same_seed_is_the_same_run_twice_in_one_process() {
    let mixed = |seed| run(Workload::Mixed, seed, None, false);
    let first = mixed(10);
    let second = mixed(10);
    assert_eq!(first.hash, second.hash);
    assert_ne!(first.hash, mixed(4).hash);
}

//! The README's first command shares its build with the tests, and release builds have no features for tests.

use std::collections::BTreeSet;
use std::process::Command;

/// One line for each package that Cargo builds with these arguments, with its features.
fn packages(arguments: &str) -> BTreeSet<String> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["tree", "--locked", "--prefix=none", "--format={p} {f}"]).args(arguments.split(' '));
    let output = cargo.output().expect("cargo starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout)
        .lines()
        .map(|line| line.trim_end_matches(" (*)").to_owned())
        .collect()
}

#[test]
fn the_demo_and_the_test_cluster_share_the_build_of_the_tests() {
    // As a member, protobuf-build would hide the copy of itself that build scripts use.
    let of_tests = packages("--workspace --exclude=protobuf-build");
    for build in ["-p tenure --features=test-build --edges=no-dev", "-p tenure-testkit"] {
        let different = &packages(build) - &of_tests;
        assert!(different.is_empty(), "{build}: add the tests' features to workspace-hack: {different:#?}");
    }
}

#[test]
fn release_builds_have_no_features_for_tests() {
    let has = |build, feature| {
        packages(build).iter().any(|line| line.rsplit(' ').next().is_some_and(|all| all.contains(feature)))
    };
    for feature in ["simulation", "planted-bugs", "test-util"] {
        assert!(has("-p tenure --features=test-build --edges=no-dev", feature), "{feature}");
        assert!(!has("-p tenure --edges=no-dev", feature), "{feature}");
    }
}

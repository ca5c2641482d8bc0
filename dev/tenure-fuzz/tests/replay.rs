//! Runs each target with all inputs of its corpus, so that old bugs do not return.

use std::collections::BTreeSet;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

use tenure_fuzz::{TARGETS, Target};

fn corpus() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../fuzz/corpus")
}

fn listed(folder: &Path) -> BTreeSet<PathBuf> {
    let entries = fs::read_dir(folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
    entries.map(|entry| entry.expect("an entry can be read").path()).collect()
}

/// Returns the inputs that make the target panic, and the number of all inputs.
fn replay((name, target): Target, folder: &Path) -> (Vec<PathBuf>, usize) {
    let files = listed(&folder.join(name));
    let count = files.len();
    let bad = files.into_iter().filter(|file| {
        let data = fs::read(file).expect("an input can be read");
        catch_unwind(AssertUnwindSafe(|| target(&data))).is_err()
    });
    (bad.collect(), count)
}

#[test]
fn no_input_of_a_corpus_makes_its_target_panic() {
    let mut bad = Vec::new();
    for target in TARGETS {
        let (found, count) = replay(*target, &corpus());
        assert!(count > 0, "{} has no corpus", target.0);
        bad.extend(found);
    }
    assert!(bad.is_empty(), "these inputs find something: {bad:#?}");
}

#[test]
fn every_target_accepts_empty_and_one_byte_inputs() {
    for (_, target) in TARGETS {
        target(&[]);
        (0..=u8::MAX).for_each(|byte| target(&[byte]));
    }
}

#[test]
fn every_corpus_has_a_target() {
    let known: BTreeSet<PathBuf> = TARGETS.iter().map(|(name, _)| corpus().join(name)).collect();
    assert_eq!(listed(&corpus()), known);
}

#[test]
fn a_replay_reports_inputs_that_panic() {
    let folder = tempfile::tempdir().expect("a scratch directory can be made");
    fs::create_dir(folder.path().join("picky")).expect("it can be written");
    for (name, data) in [("good", "fine"), ("bad", "boom")] {
        fs::write(folder.path().join("picky").join(name), data).expect("it can be written");
    }
    let picky: Target = ("picky", |data| assert!(data != b"boom"));
    assert_eq!(replay(picky, folder.path()), (vec![folder.path().join("picky/bad")], 2));
}

//! Tests for the rules of STYLE.md, which gives the reasons.
//!
//! A rule checks a [`Repository`], which holds only file names and contents, and returns complaints. Samples for rules
//! are small repositories too. [`judge`] first checks that the rule rejects bad samples and accepts a good one, because
//! a rule that never fails is useless.

mod banned_calls;
mod features;
mod manifests;
mod messages;
mod modules;
mod pages;
mod repository;
mod rust;
mod sources;
mod tree;

use crate::repository::Repository;

/// Violations of a rule, each with the file.
type Complaints = Vec<String>;

/// The files of a sample: names and contents.
type Sample<'a> = &'a [(&'a str, &'a str)];

/// Checks that the rule rejects each bad sample and accepts the good one. Then applies it to this repository.
fn judge(rule: fn(&Repository) -> Complaints, bad: &[Sample], good: Sample) {
    assert!(!bad.is_empty(), "a rule needs a sample that it refuses");
    for sample in bad {
        let complaints = rule(&Repository::of(sample));
        assert!(!complaints.is_empty(), "the rule accepts a bad sample: {sample:?}");
    }
    let complaints = rule(&Repository::of(good));
    assert!(complaints.is_empty(), "the rule refuses a good sample: {complaints:?}");

    let complaints = rule(Repository::here());
    assert!(complaints.is_empty(), "see STYLE.md:\n  {}", complaints.join("\n  "));
}

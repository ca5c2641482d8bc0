//! The output and the exit codes of `tenure problems`. The test cluster tests the rules.

use serde_json::Value;

use crate::harness::{Endpoints, Server};

#[test]
fn the_exit_code_says_whether_something_is_wrong_or_unchecked() {
    let server = Server::start_any();
    server.allow_keys("/cron");
    let (code, out, said) = server.run(&["problems", "-o", "json"]);
    let report: Value = serde_json::from_str(&out).expect("a report");
    // With etcd or a limited user, the check is incomplete.
    let unchecked_count = report["unchecked"].as_array().expect("a list").len();
    assert_eq!(code, Some(if unchecked_count == 0 { 0 } else { 5 }), "{out}");
    assert_eq!(said.matches("warning: ").count(), unchecked_count);

    server.done(&["put", "/cron-jobs/a\u{1b}[2J", "damaged"]);
    let (code, out, _) = server.run(&["problems"]);
    assert_eq!(code, Some(1));
    assert!(out.contains("critical  job_unreadable  job a") && !out.contains('\u{1b}'), "{out:?}");
}

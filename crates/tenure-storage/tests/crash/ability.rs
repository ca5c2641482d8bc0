//! Which tests can run on this machine, and whether they run in full.

use std::io::Write;
use std::process::{Command, Stdio};

/// Whether to test all cases, as `just long` does. Plain `cargo test` has time for a sample.
pub fn in_full() -> bool {
    std::env::var("TENURE_CRASH").is_ok_and(|value| value == "full")
}

/// Reports that a test was skipped and why. In CI, where every test can run, the test fails.
pub fn left_out(test: &str, why: &str) {
    assert!(std::env::var_os("CI").is_none(), "{test} must run in CI: {why}");
    // Written directly, because the test harness hides the output of tests that pass.
    let _ = writeln!(std::io::stderr(), "left out: {test}: {why}");
}

/// Why processes cannot be traced here, or `None` if they can.
pub fn no_strace() -> Option<&'static str> {
    let mut strace = Command::new("strace");
    strace.args(["-D", "-f", "-o", "/dev/null", "true"]).stdout(Stdio::null()).stderr(Stdio::null());
    match strace.status() {
        Err(_) => Some("strace is not installed"),
        Ok(status) if !status.success() => Some("strace may not trace a process here"),
        Ok(_) => None,
    }
}

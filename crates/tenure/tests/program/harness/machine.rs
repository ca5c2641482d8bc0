//! Which tests can run on this machine, and whether they run in full.

use std::env;

use tenure_testenv::{skip, succeeds};

/// Whether this variable asks for all cases, as in `just long`. Plain `cargo test` has time for a sample.
pub fn in_full(variable: &str) -> bool {
    env::var(variable).is_ok_and(|value| value == "full")
}

/// Returns whether to skip what attaches strace to a running process, and reports the skip. Many distributions allow that only for root.
pub fn without_strace_attach() -> bool {
    let script =
        "sleep 60 & strace -p $! 2>&1 | { read -r line; kill $!; echo \"$line\" | grep -q attached; }";
    let can_attach = succeeds(&["sh", "-c", script]);
    if !can_attach {
        skip("strace is missing or may not attach to a process");
    }
    !can_attach
}

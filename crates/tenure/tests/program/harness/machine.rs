//! Which tests can run on this machine, and whether they run in full.

use std::{env, io::Write, thread};

use super::program::{program, run};

/// Whether this variable asks for all cases, as in `just long`. Plain `cargo test` has time for a sample.
pub fn in_full(variable: &str) -> bool {
    env::var(variable).is_ok_and(|value| value == "full")
}

/// Prints a line with the name of the test, also if the test passes.
pub fn say(text: &str) {
    let test = thread::current();
    let _ = writeln!(std::io::stderr(), "{}: {text}", test.name().unwrap_or_default());
}

/// Reports why the test is skipped. In CI, where every test can run, the test fails.
pub fn left_out(why: &str) {
    assert!(env::var_os("CI").is_none(), "this test must run in CI: {why}");
    say(&format!("left out: {why}"));
}

/// Returns whether to skip what needs strace, and reports it with [`left_out`].
pub fn without_strace() -> bool {
    let can_trace = succeeds(&["strace", "-D", "-f", "-o", "/dev/null", "true"]);
    if !can_trace {
        left_out("strace is missing or may not trace");
    }
    !can_trace
}

/// Whether this command exists and exits with 0.
pub fn succeeds(command: &[&str]) -> bool {
    run(program(command[0], &command[1..])).0 == Some(0)
}

//! Finds out what this machine offers to tests, and reports the tests that it cannot run.
//!
//! Tests may rely on Linux, `sh` and the basic POSIX utilities. They must check for everything else.

mod checked;
pub mod timeline;

use std::{
    env,
    io::{self, Write},
    net::{Ipv6Addr, UdpSocket},
    process::{Command, Stdio},
    thread,
};

pub use checked::Checked;

/// If this variable is 1, a test fails instead of skipping anything.
pub const NO_SKIP: &str = "TENURE_TEST_NO_SKIP";

/// Skips the rest of the test unless all these programs are installed.
#[macro_export]
macro_rules! require_programs {
    ($($program:expr),+) => {$(
        if !$crate::is_installed($program) {
            return $crate::skip(&format!("{} is not installed", $program));
        }
    )+};
}

/// Reports why the current test, or a part of it, is skipped. Panics if [`NO_SKIP`] forbids that.
#[track_caller]
pub fn skip(reason: &str) {
    let may_skip = env::var_os(NO_SKIP).is_none_or(|value| value != "1");
    assert!(may_skip, "{NO_SKIP} is set, but this test cannot run: {reason}");
    say(&format!("skipped: {reason}"));
}

/// Prints a line with the name of the test. Unlike the output of `eprintln!`, it also appears if the test passes.
pub fn say(text: &str) {
    let line = format!("{}: {text}\n", thread::current().name().unwrap_or_default());
    let _ = io::stderr().write_all(line.as_bytes());
}

/// Returns whether to skip what needs strace, and reports the skip.
#[track_caller]
pub fn without_strace() -> bool {
    let can_trace = succeeds(&["strace", "-D", "-f", "-o", "/dev/null", "true"]);
    if !can_trace {
        skip("strace is missing or may not trace");
    }
    !can_trace
}

/// Returns whether to skip what needs IPv6, and reports the skip.
#[track_caller]
pub fn without_ipv6() -> bool {
    let has_ipv6 = UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)).is_ok();
    if !has_ipv6 {
        skip("the loopback interface has no IPv6 address");
    }
    !has_ipv6
}

/// Whether `PATH` has this program.
pub fn is_installed(program: &str) -> bool {
    let path = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&path).any(|dir| dir.join(program).is_file())
}

/// Whether this command exists and exits with 0.
pub fn succeeds(command: &[&str]) -> bool {
    Command::new(command[0])
        .args(&command[1..])
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .is_ok_and(|status| status.success())
}

#[cfg(test)]
mod tests {
    use std::process::Output;

    use super::*;

    #[test]
    #[ignore = "the child of the tests below"]
    fn child() {
        require_programs!("sh", "no-such-program");
        unreachable!("the test is skipped");
    }

    fn run_child_with(variable: &str, value: &str) -> Output {
        let mut child = Command::new(env::current_exe().unwrap());
        child.args(["--ignored", "tests::child"]).env_remove(NO_SKIP).env(variable, value);
        child.output().unwrap()
    }

    #[test]
    fn a_skipped_test_passes_on_a_hosted_runner_and_gives_the_reason() {
        let output = run_child_with("CI", "true");
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{output:?}");
        assert!(stderr.ends_with(": skipped: no-such-program is not installed\n"), "{stderr}");
    }

    #[test]
    fn a_skipped_test_fails_if_skips_are_forbidden() {
        assert!(!run_child_with(NO_SKIP, "1").status.success());
    }
}

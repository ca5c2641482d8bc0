//! Runs the real recipes under random faults. `--help` lists the options.

use std::process::ExitCode;

#[cfg(target_os = "linux")]
fn main() -> ExitCode {
    tenure_testkit::search::main()
}

#[cfg(not(target_os = "linux"))]
fn main() -> ExitCode {
    eprintln!("the test cluster needs Linux");
    ExitCode::FAILURE
}

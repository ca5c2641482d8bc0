//! Applies the log of a stopped server in a child process, for `check` and `export`. They must survive an entry that ends a member: panics
//! abort in release builds, and nothing can catch a stack overflow or a lack of memory.
//!
//! The child prints the index of each entry before it applies it, and the message of a panic. Each is one line.

use std::{
    io::{self, BufRead, BufReader, Write},
    panic,
    path::Path,
    process::{self, Command, Stdio},
};

use anyhow::Result;
use tenure_storage::inspect;

use crate::{exit, os, print};

/// The child process.
pub fn replay(dir: &Path) -> Result<()> {
    panic::set_hook(Box::new(|info| {
        let _ = writeln!(io::stdout(), "{}", info.to_string().replace('\n', " "));
        // An abort could write a core dump with all data.
        process::exit(exit::DAMAGED.into());
    }));
    Ok(inspect::replay(dir, |index| writeln!(io::stdout(), "{index}"))?)
}

/// The index of the first entry that cannot be applied, and the cause.
pub fn first_bad_entry(dir: &Path) -> Option<(u64, String)> {
    // The rest of the command is still useful.
    run_child(dir).unwrap_or_else(|error| {
        print::warn(&format!("cannot test whether the entries of the log can be applied: {error}"));
        None
    })
}

fn run_child(dir: &Path) -> io::Result<Option<(u64, String)>> {
    let mut command = Command::new(os::own_program());
    command.args(["replay", "--"]).arg(dir).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut child = command.spawn()?;
    let mut index = None;
    let mut cause = None;
    for line in BufReader::new(child.stdout.take().expect("it is a pipe")).lines().map_while(Result::ok) {
        match line.parse() {
            Ok(number) => index = Some(number),
            Err(_) => cause = Some(line),
        }
    }
    let status = child.wait()?;
    // The caller reads the same files, so it reports an error from before the first entry itself.
    let index = index.filter(|_| !status.success());
    Ok(index.map(|index| (index, cause.unwrap_or_else(|| format!("the process ended with {status}")))))
}

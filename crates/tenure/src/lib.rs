//! The program `tenure`, except for its allocator. It is a library so that its parsers can be fuzzed. `cli` parses the command line,
//! `commands` runs the command, and `exit` turns the result into an exit code.

mod abandoned;
mod bench;
mod child;
mod cli;
mod commands;
mod duration;
mod exit;
#[doc(hidden)]
pub mod fuzzing;
mod global;
mod hint;
mod memory;
mod notify;
mod pauses;
mod print;
mod prompt;
mod serve;
mod view;

use std::{env, process::ExitCode};

use crate::{cli::Cli, print::Out};

/// Runs the command line.
pub fn run() -> ExitCode {
    // clap cannot parse etcd's flags, which servers take.
    if let Some((verb, args)) = serve::asked_for(env::args_os()) {
        return ended(serve::run(verb, args));
    }
    let cli = match Cli::read() {
        Ok(cli) => cli,
        Err(error) => {
            // Help is not an error and goes to standard output. A closed pipe does not change the exit code.
            let _ = error.print();
            return ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(exit::ERROR));
        }
    };
    let mut out = Out::new(cli.global.output);
    let done = commands::run(cli, &mut out).and_then(|()| Ok(out.flush()?));
    if done.is_err() {
        // Output from before the failure is part of the answer.
        let _ = out.flush();
    }
    ended(done)
}

fn ended(done: anyhow::Result<()>) -> ExitCode {
    let code = match done {
        Ok(()) => 0,
        Err(error) => {
            if !exit::is_silent(&error) {
                print::error(&error);
                if let Some(hint) = hint::of(&error) {
                    print::note(&format!("hint: {hint}"));
                }
            }
            exit::code(&error)
        }
    };
    print::notes::flush();
    child::die_if_interrupted(code);
    ExitCode::from(code)
}

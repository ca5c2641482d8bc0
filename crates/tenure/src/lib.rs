//! The program `tenure`, except for its allocator. It is a library so that its parsers can be fuzzed. `cli` parses the command line,
//! `commands` runs the command, and `exit` turns the result into an exit code.

mod abandoned;
mod agent;
mod child;
mod cli;
mod commands;
mod duration;
mod endpoint_results;
mod etcdutl;
mod exit;
mod files;
#[doc(hidden)]
pub mod fuzzing;
mod global;
mod hint;
mod input;
mod lease_secret;
mod memory;
mod notify;
mod os;
mod pauses;
mod print;
mod problem;
mod prompt;
mod serve;
mod unoptimized;
mod view;

use std::{env, process::ExitCode};

use clap::Parser;
#[cfg(feature = "test-build")]
use workspace_hack as _;

use crate::{
    cli::Cli,
    etcdutl::Etcdutl,
    print::{Format, Out},
};

/// Runs the command line.
pub fn run() -> ExitCode {
    if env::args_os().next().is_some_and(|program| etcdutl::is_named(&program)) {
        return Etcdutl::try_parse().map_or_else(report_parse_error, |args| {
            run_with_output(Format::Table, |out| etcdutl::run(args, out))
        });
    }
    // clap cannot parse etcd's flags, which servers take.
    if let Some((verb, args)) = serve::asked_for(env::args_os()) {
        return finish(serve::run(verb, args));
    }
    Cli::read().map_or_else(report_parse_error, |cli| {
        run_with_output(cli.global.output, |out| commands::run(cli, out))
    })
}

fn report_parse_error(error: clap::Error) -> ExitCode {
    // Help is not an error and goes to standard output. A closed pipe does not change the exit code.
    let _ = error.print();
    ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(exit::ERROR))
}

fn run_with_output(format: Format, command: impl FnOnce(&mut Out) -> anyhow::Result<()>) -> ExitCode {
    let mut out = Out::new(format);
    let done = command(&mut out).and_then(|()| Ok(out.flush()?));
    if done.is_err() {
        // Output from before the failure is part of the answer.
        let _ = out.flush();
    }
    finish(done)
}

fn finish(done: anyhow::Result<()>) -> ExitCode {
    let code = match done {
        Ok(()) => 0,
        Err(error) => {
            if !exit::is_silent(&error) {
                hint::print(&error);
            }
            exit::code(&error)
        }
    };
    print::notes::flush();
    child::die_if_interrupted(code);
    ExitCode::from(code)
}

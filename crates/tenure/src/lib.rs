//! The program `tenure`, except for its allocator. It is a library so that its parsers can be fuzzed. `cli` parses the command line,
//! `commands` runs the command, and `exit` turns the result into an exit code.

mod abandoned;
mod agent;
mod bench;
mod child;
mod cli;
mod commands;
mod duration;
mod etcdutl;
mod exit;
#[doc(hidden)]
pub mod fuzzing;
mod global;
mod hint;
mod lease_secret;
mod memory;
mod notify;
mod os;
mod pauses;
mod print;
mod prompt;
mod serve;
mod unoptimized;
mod view;

use std::{env, process::ExitCode};

use clap::Parser;

use crate::{
    cli::Cli,
    etcdutl::Etcdutl,
    print::{Format, Out},
};

/// Runs the command line.
pub fn run() -> ExitCode {
    if env::args_os().next().is_some_and(|program| etcdutl::is_named(&program)) {
        return Etcdutl::try_parse()
            .map_or_else(unparsed, |args| printing(Format::Table, |out| etcdutl::run(args, out)));
    }
    // clap cannot parse etcd's flags, which servers take.
    if let Some((verb, args)) = serve::asked_for(env::args_os()) {
        return ended(serve::run(verb, args));
    }
    Cli::read().map_or_else(unparsed, |cli| printing(cli.global.output, |out| commands::run(cli, out)))
}

fn unparsed(error: clap::Error) -> ExitCode {
    // Help is not an error and goes to standard output. A closed pipe does not change the exit code.
    let _ = error.print();
    ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(exit::ERROR))
}

fn printing(format: Format, command: impl FnOnce(&mut Out) -> anyhow::Result<()>) -> ExitCode {
    let mut out = Out::new(format);
    let done = command(&mut out).and_then(|()| Ok(out.flush()?));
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

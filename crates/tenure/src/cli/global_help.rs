//! Shortens the global options in the `--help` of each command to their names. `tenure --help` describes them.

use clap::{Arg, Command};

/// Use the result only for help: it hides these options from completions and manual pages.
pub fn shortened(program: Command) -> Command {
    let globals: Vec<Arg> = program.get_arguments().filter(|arg| arg.is_global_set()).map(brief).collect();
    program.mut_subcommands(|command| with_globals(command, &globals))
}

/// The output format stays visible, because it is chosen for each command.
fn brief(global: &Arg) -> Arg {
    match global.get_id().as_str() {
        "output" => {
            global.clone().help("Output format: table, json, yaml or name").hide_possible_values(true)
        }
        _ => global.clone().hide(true),
    }
}

/// clap passes a global option only to those commands that have no argument with its ID.
fn with_globals(command: Command, globals: &[Arg]) -> Command {
    let is_inherited = |global: &&Arg| command.get_arguments().all(|own| own.get_id() != global.get_id());
    let inherited: Vec<&Arg> = globals.iter().filter(is_inherited).collect();
    let hidden = inherited.iter().filter(|arg| arg.is_hide_set()).filter_map(|arg| arg.get_long());
    let names: Vec<_> = hidden.map(|name| format!("--{name}")).collect();
    let examples = command.get_after_help().cloned().unwrap_or_default();
    command
        .after_help(format!("  `tenure --help` describes the others: {}\n\n{examples}", names.join(", ")))
        .args(inherited)
        .mut_subcommands(|inner| with_globals(inner, globals))
}

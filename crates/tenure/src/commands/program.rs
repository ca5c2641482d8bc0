//! Commands that need no server: `version`, `--version` and `completion`.

use std::env::consts::{ARCH, OS};

use anyhow::Result;
use clap::{Arg, ArgAction, Command, CommandFactory, ValueHint, builder::PossibleValuesParser};
use clap_complete::Shell;
use serde::Serialize;
use tenure_server::{config, identity::ETCD_VERSION};

use crate::{
    cli::{Cli, Completion},
    print::{Format, Out},
    serve::dev,
};

const VERSION: &str = env!("CARGO_PKG_VERSION");

#[derive(Serialize)]
struct Version {
    tenure: &'static str,
    etcd: &'static str,
    os: &'static str,
    arch: &'static str,
}

pub fn version(out: &mut Out) -> Result<()> {
    let version = Version { tenure: VERSION, etcd: ETCD_VERSION, os: OS, arch: ARCH };
    match out.format() {
        Format::Table => out.line(&format!("tenure {VERSION} (etcd API {ETCD_VERSION}, {OS}/{ARCH})"))?,
        Format::Name => out.line(VERSION)?,
        Format::Json | Format::Yaml => out.document(&version)?,
    }
    Ok(())
}

/// Scripts that start etcd read its version from the first line.
pub fn etcd_version(out: &mut Out) -> Result<()> {
    out.line(&format!("etcd Version: {ETCD_VERSION}"))?;
    out.line(&format!("Tenure Version: {VERSION}"))?;
    out.line(&format!("OS/Arch: {OS}/{ARCH}"))?;
    Ok(())
}

pub fn completion(args: &Completion, out: &mut Out) -> Result<()> {
    // The generator panics if its writer fails, as a closed pipe does. So it writes to memory first.
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut offered(), "tenure", &mut script);
    if args.shell == Shell::Bash {
        script = with_files(&String::from_utf8_lossy(&script)).into_bytes();
    }
    out.raw(&script)?;
    Ok(())
}

/// For the first argument of a command, clap's bash script completes options. All of them begin with a dash, so bash inserts one. This
/// changes the script to complete files instead.
fn with_files(script: &str) -> String {
    let mut only_options = false;
    let mut better = String::with_capacity(script.len());
    for line in script.lines() {
        if let Some(offered) = line.trim_start().strip_prefix("opts=\"") {
            only_options = offered.trim_end_matches('"').split(' ').all(|word| word.starts_with('-'));
        }
        let is_condition =
            only_options && line.trim_start().starts_with("if [[ ${cur} == -* || ${COMP_CWORD} -eq ");
        better += if is_condition { "            if [[ ${cur} == -* ]] ; then" } else { line };
        better.push('\n');
    }
    better
}

/// The command line for shell completion. Servers take etcd's flags, which clap does not know, and none of the client's options.
fn offered() -> Command {
    let command = Cli::command();
    let globals: Vec<Arg> = command
        .get_arguments()
        .filter(|arg| arg.is_global_set())
        .map(|arg| arg.clone().global(false))
        .collect();
    let command = command.mut_args(|arg| arg.global(false));
    command.mut_subcommands(|verb| match verb.get_name() {
        "serve" => server("serve", &verb),
        "dev" => server("dev", &verb).args(dev::FLAGS.map(|(name, help, takes_value)| {
            let arg = Arg::new(name).long(name).help(help);
            if takes_value { arg.value_hint(ValueHint::Other) } else { arg.action(ArgAction::SetTrue) }
        })),
        _ => with_options(verb, &globals),
    })
}

/// Adds the global options. clap could do that by itself, but not for some commands only.
fn with_options(verb: Command, globals: &[Arg]) -> Command {
    let verb = verb.mut_subcommands(|inner| with_options(inner, globals));
    let has = |arg: &Arg| verb.get_arguments().any(|own| own.get_id() == arg.get_id());
    let globals: Vec<Arg> = globals.iter().filter(|arg| !has(arg)).cloned().collect();
    // Complete files only for arguments that are files, not for keys, IDs or durations.
    verb.args(globals).mut_args(|arg| match arg.get_value_hint() {
        ValueHint::Unknown if arg.get_action().takes_values() => arg.value_hint(ValueHint::Other),
        _ => arg,
    })
}

fn server(name: &'static str, verb: &Command) -> Command {
    let flags = config::offers().map(|flag| {
        let arg = Arg::new(flag.name).long(flag.name).help(flag.help);
        match flag.name {
            _ if !flag.takes_value => arg.action(ArgAction::SetTrue),
            _ if !flag.choices.is_empty() => arg.value_parser(PossibleValuesParser::new(flag.choices)),
            "data-dir" => arg.value_hint(ValueHint::DirPath),
            "config-file" => arg.value_hint(ValueHint::FilePath),
            _ => arg.value_hint(ValueHint::Other),
        }
    });
    let about = verb.get_about().cloned().unwrap_or_default();
    Command::new(name).about(about).args(flags)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bash_offers_files_where_no_option_belongs_and_verbs_where_there_are_some() {
        let mut script = Vec::new();
        clap_complete::generate(Shell::Bash, &mut offered(), "tenure", &mut script);
        let script = with_files(&String::from_utf8(script).expect("text"));
        let condition = |verb: &str| {
            let verb = script.split_once(&format!("        tenure__subcmd__{verb})\n")).expect(verb).1;
            verb.lines().nth(1).expect("a condition").trim().to_owned()
        };
        assert_eq!(condition("check"), "if [[ ${cur} == -* ]] ; then");
        assert_eq!(condition("lease"), "if [[ ${cur} == -* || ${COMP_CWORD} -eq 2 ]] ; then");
    }

    #[test]
    fn a_shell_is_offered_the_servers_flags_for_servers_and_the_clients_for_the_rest() {
        let mut command = offered();
        command.build();
        let options = |path: &[&str]| -> Vec<String> {
            let verb = path.iter().fold(&command, |verb, name| verb.find_subcommand(name).expect("a verb"));
            verb.get_arguments().filter_map(|arg| arg.get_long()).map(str::to_owned).collect()
        };
        for server in ["serve", "dev"] {
            let flags = options(&[server]);
            assert!(flags.iter().any(|flag| flag == "listen-client-urls"), "{flags:?}");
            assert!(!flags.iter().any(|flag| flag == "endpoints"), "{flags:?}");
        }
        for client in [&[][..], &["get"], &["lease", "grant"]] {
            let flags = options(client);
            assert!(flags.iter().any(|flag| flag == "endpoints"), "{client:?}: {flags:?}");
            assert!(!flags.iter().any(|flag| flag == "listen-client-urls"), "{flags:?}");
        }
    }
}

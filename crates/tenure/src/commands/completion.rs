//! `tenure completion`: prints the completion script for a shell. clap generates the part for commands and options. For the names in the
//! cluster, the script runs this command again, with what the user has typed.

mod bash;
mod names;

use anyhow::Result;
use clap::{Arg, ArgAction, Command, CommandFactory, ValueHint, builder::PossibleValuesParser};
use clap_complete::Shell;
use tenure_server::config;

use crate::{
    cli::{Cli, Completion},
    print::Out,
    serve::dev,
};

/// The first line of clap's function for Bash and Zsh.
const FUNCTION_START: &str = "_tenure() {\n";

// These parts never evaluate a name. They close standard input, so that the program cannot ask for a password.
const BASH_NAMES: &str = r#"    local name
    COMPREPLY=()
    while IFS= read -r name; do
        [[ -z $name ]] || COMPREPLY+=("$name")
    done <<< "$("$1" completion bash -- "${COMP_LINE:0:COMP_POINT}" "$2" < /dev/null 2> /dev/null)"
    [[ ${#COMPREPLY[@]} -eq 0 ]] || return 0

"#;
const ZSH_NAMES: &str = r#"    local -a names
    names=(${(f)"$("${(Q)words[1]}" completion zsh -- "${(@Q)words[1,CURRENT-1]}" "${(Q)PREFIX}" < /dev/null 2> /dev/null)"})
    compadd -a names && return 0

"#;
const FISH_NAMES: &str = r#"
function __fish_tenure_names
    set -l words (commandline -opc)
    set -l start (commandline -ct | string unescape)
    command -q $words[1]; and command $words[1] completion fish -- $words "$start" </dev/null 2>/dev/null
end
complete -c tenure -a '(__fish_tenure_names)'
"#;

pub fn completion(args: &Completion, out: &mut Out) -> Result<()> {
    let names = match (args.shell, args.typed.as_slice()) {
        (shell, []) => return Ok(out.raw(script(shell).as_bytes())?),
        (Shell::Bash, [line, replaced]) => bash::replacements(line, replaced),
        (_, [before @ .., start]) => names::matching(before, start),
    };
    Ok(names.iter().try_for_each(|name| out.line(name))?)
}

fn script(shell: Shell) -> String {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut offered(), "tenure", &mut script);
    let script = String::from_utf8_lossy(&script).into_owned();
    let starting_with = |part| script.replacen(FUNCTION_START, &format!("{FUNCTION_START}{part}"), 1);
    match shell {
        Shell::Bash => with_files(&starting_with(BASH_NAMES)),
        Shell::Zsh => starting_with(ZSH_NAMES),
        Shell::Fish => script + FISH_NAMES,
        _ => script,
    }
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

//! Groups the commands in `tenure --help`. clap has only one heading for subcommands.

use clap::Command;

const GROUPS: [(&str, &[&str]); 8] = [
    ("Server", &["dev", "serve", "agent", "console"]),
    ("Lease and lock", &["lease", "lock", "elect", "pool", "explain", "events"]),
    ("Application", &["service", "config", "cron", "session", "cache", "xds"]),
    ("Key", &["put", "get", "del", "txn", "watch", "compact"]),
    (
        "Cluster",
        &["status", "problems", "top", "member", "move-leader", "upgrade", "endpoint", "alarm", "defrag"],
    ),
    ("Backup and migration", &["snapshot", "check", "export", "import", "compare"]),
    ("Security", &["auth", "user", "role", "cert"]),
    ("Other", &["bench", "version", "completion", "manual"]),
];

/// Replaces the list of commands with the groups. Use the result only for help: it hides the commands from completions and manual pages.
pub fn grouped(program: Command) -> Command {
    let groups: String = GROUPS.iter().map(|(title, names)| section(&program, title, names)).collect();
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}} [COMMAND]\n\n{groups}{{all-args}}{{after-help}}"
    );
    program.mut_subcommands(|command| command.hide(true)).help_template(template)
}

/// clap renders the group as a program of its own, so that it has the usual colours and line breaks.
fn section(program: &Command, title: &str, names: &[&'static str]) -> String {
    let commands = names.iter().map(|name| {
        let about = program.find_subcommand(name).and_then(Command::get_about);
        Command::new(*name).about(about.cloned().unwrap_or_default())
    });
    let mut group = Command::new("group")
        .subcommands(commands)
        .disable_help_subcommand(true)
        .help_template("{subcommands}");
    let style = program.get_styles().get_header();
    format!("{style}{title} commands:{style:#}\n{}\n", group.render_help().ansi())
}

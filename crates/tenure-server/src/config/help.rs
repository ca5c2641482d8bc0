//! The help texts of the flags: for `--help`, and for docs/reference/configuration.md.

use std::fmt::Write;

use super::flags::{FLAGS, Flag, Group, Kind, Support};
use super::identity::ETCD_VERSION;

const EXAMPLES: &str = "\
Start a lease server that speaks etcd's v3 API.

Usage: tenure serve [flags]

Examples:
  tenure serve                                        on localhost:2379, data in ./default.tenure
  tenure serve --name n1 --data-dir /var/lib/tenure --auto-compaction-retention 1h
  tenure serve --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://10.0.0.7:2379
  tenure serve --listen-client-urls unix:///run/tenure.sock --listen-metrics-urls http://127.0.0.1:2381
  tenure serve --config-file /etc/tenure.yaml         a file in etcd's format

Flags have the same syntax as etcd's: --name=value, --name value or -name value. A boolean flag without a value is
true. If a flag is repeated, the last value counts. Each flag has an environment variable: for --data-dir, it is
TENURE_DATA_DIR or ETCD_DATA_DIR.
";

/// What `tenure serve --help` prints.
pub fn help() -> String {
    let mut text = EXAMPLES.to_owned();
    for (group, title) in Group::ALL {
        let working: Vec<&Flag> = in_group(group).filter(|flag| flag.support == Support::Works).collect();
        if working.is_empty() || group == Group::Old {
            continue;
        }
        let _ = write!(text, "\n{title}:\n");
        for flag in working {
            let head = format!("  --{} {}", flag.name, placeholder(flag.kind));
            let default = if shows_default(flag) { format!(" [{}]", flag.default) } else { String::new() };
            let lines = wrap(&format!("{}{default}", flag.help), 66);
            if head.len() > 42 {
                let _ = writeln!(text, "{head}");
            }
            for (i, line) in lines.iter().enumerate() {
                let start = if i == 0 && head.len() <= 42 { head.as_str() } else { "" };
                let _ = writeln!(text, "{start:<44}{line}");
            }
        }
    }
    text.push_str("\nFlags of etcd that have no effect (docs/reference/configuration.md has the reasons):\n");
    push_names(&mut text, |support| matches!(support, Support::Ignored(_)));
    text.push_str("\nFlags of etcd that are refused, because their feature is not implemented:\n");
    push_names(&mut text, |support| matches!(support, Support::Refused(_)));
    text
}

fn push_names(text: &mut String, wanted: fn(Support) -> bool) {
    let names: Vec<_> = FLAGS.iter().filter(|flag| wanted(flag.support)).map(|flag| flag.name).collect();
    for line in wrap(&names.join(" "), 106) {
        let _ = writeln!(text, "  {line}");
    }
}

/// The output of `--version`: etcd's four lines, which scripts parse.
pub fn version() -> String {
    let arch = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    let tenure = env!("CARGO_PKG_VERSION");
    let os = std::env::consts::OS;
    format!(
        "etcd Version: {ETCD_VERSION}\nGit SHA: Tenure-{tenure}\nGo Version: none (Tenure {tenure}, in Rust)\n\
         Go OS/Arch: {os}/{arch}\n"
    )
}

/// A flag for shell completion.
#[derive(Debug)]
pub struct Offer {
    pub name: &'static str,
    pub help: &'static str,
    pub takes_value: bool,
    /// The allowed values; empty if there is no short list.
    pub choices: &'static [&'static str],
}

/// The flags that have an effect.
pub fn offers() -> impl Iterator<Item = Offer> {
    let working = FLAGS.iter().filter(|flag| flag.support == Support::Works && flag.group != Group::Old);
    working.map(|flag| Offer {
        name: flag.name,
        help: flag.help,
        takes_value: flag.kind != Kind::Bool,
        choices: match flag.kind {
            Kind::Choice(choices) => choices,
            _ => &[],
        },
    })
}

fn in_group(group: Group) -> impl Iterator<Item = &'static Flag> {
    FLAGS.iter().filter(move |flag| flag.group == group)
}

/// The default of a boolean flag is shown only if it is true.
fn shows_default(flag: &Flag) -> bool {
    !flag.default.is_empty() && (flag.kind != Kind::Bool || flag.default == "true")
}

fn placeholder(kind: Kind) -> String {
    match kind {
        Kind::Bool => String::new(),
        Kind::Int(..) => "N".to_owned(),
        Kind::Duration(_) => "TIME".to_owned(),
        Kind::Text => "TEXT".to_owned(),
        Kind::Choice(choices) => choices.join("|"),
        Kind::List | Kind::Outputs => "A,B".to_owned(),
        Kind::Urls => "URL,…".to_owned(),
    }
}

fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in text.split(' ') {
        let line = lines.last_mut().expect("there is always a line");
        if !line.is_empty() && line.chars().count() + 1 + word.chars().count() > width {
            lines.push(word.to_owned());
        } else {
            if !line.is_empty() {
                line.push(' ');
            }
            line.push_str(word);
        }
    }
    lines
}

/// The tables of docs/reference/configuration.md: one for each group of flags that work, and one for each kind of those that do not.
#[cfg(test)]
pub(super) fn markdown() -> String {
    let mut text = String::new();
    for (group, title) in Group::ALL {
        let working: Vec<&Flag> = in_group(group).filter(|flag| flag.support == Support::Works).collect();
        if working.is_empty() {
            continue;
        }
        let _ = write!(text, "\n### {title}\n\n| flag | default | description |\n|---|---|---|\n");
        for flag in working {
            let default = if flag.default.is_empty() { String::new() } else { format!("`{}`", flag.default) };
            let choices = match flag.kind {
                Kind::Choice(choices) => {
                    let choices: Vec<_> =
                        choices.iter().copied().filter(|choice| !choice.is_empty()).collect();
                    format!(" (`{}`)", choices.join("`, `"))
                }
                _ => String::new(),
            };
            let help = flag.help.replace('|', "\\|");
            let _ = writeln!(text, "| `--{}` | {default} | {help}{choices} |", flag.name);
        }
    }
    text.push_str("\n### Flags of etcd without effect\n");
    push_reasons(&mut text, |support| match support {
        Support::Ignored(why) => Some(why),
        _ => None,
    });
    text.push_str("\n### Refused flags\n");
    push_reasons(&mut text, |support| match support {
        Support::Refused(why) => Some(why),
        _ => None,
    });
    text
}

/// One row for each reason, with all flags that share it and their defaults.
#[cfg(test)]
fn push_reasons(text: &mut String, reason: fn(Support) -> Option<&'static str>) {
    let mut rows: Vec<(&str, Vec<String>)> = Vec::new();
    for flag in FLAGS {
        let Some(why) = reason(flag.support) else { continue };
        let equals = if flag.default.is_empty() { "" } else { "=" };
        let name = format!("`--{}{equals}{}`", flag.name, flag.default);
        match rows.iter_mut().find(|(known, _)| *known == why) {
            Some((_, names)) => names.push(name),
            None => rows.push((why, vec![name])),
        }
    }
    text.push_str("\n| flags and their defaults | reason |\n|---|---|\n");
    for (why, names) in rows {
        let _ = writeln!(text, "| {} | {why} |", names.join(", "));
    }
}

//! Finds the value of each flag and its origin. The order is: command line, `TENURE_*`, `ETCD_*`, then the command's own defaults. As in
//! etcd, a configuration file replaces the command line and the environment.

mod beside_file;
mod file;

use std::collections::BTreeMap;

use tenure_storage::Layout;

pub(super) use self::file::from_file;
use super::flags::{self, FLAGS, Kind};

#[derive(Debug)]
pub(super) enum Parsed {
    Help,
    Version,
    Values(Box<Values>),
}

/// The values that are set, by their position in the table.
#[derive(Debug, Default)]
pub(super) struct Values {
    set: BTreeMap<usize, Value>,
    pub(super) warnings: Vec<String>,
    /// Settings without effect, which would leave the server more open than the user intends, or on other data. They are errors. Under
    /// the name `etcd`, they are warnings, because etcd starts with them.
    pub(super) hazards: Vec<String>,
    /// All errors are reported together.
    pub(super) errors: Vec<String>,
    /// The variables with one of the [`PREFIXES`] that set no flag.
    pub(super) unknown_variables: Vec<String>,
    /// The data directory in a variable that the configuration file has replaced.
    pub(super) ignored_data_dir: Option<String>,
    /// The settings are for a restore, so hazards do not matter.
    pub(super) starts_no_server: bool,
}

#[derive(Debug, Clone)]
pub(super) struct Value {
    pub(super) text: String,
    /// Where it was set, for messages: `--name`, `ETCD_NAME` or `name in FILE`.
    pub(super) origin: String,
}

impl Values {
    pub(super) fn get(&self, flag: usize) -> Option<&Value> {
        self.set.get(&flag)
    }

    fn set(&mut self, flag: usize, text: &str, origin: String) {
        self.put(flag, Value { text: tenure_text::value(text).to_owned(), origin });
    }

    pub(super) fn put(&mut self, flag: usize, value: Value) {
        self.set.insert(flag, value);
    }

    pub(super) fn take(&mut self, flag: usize) -> Option<Value> {
        self.set.remove(&flag)
    }
}

pub(super) fn parse(
    args: impl IntoIterator<Item = String>,
    env: impl IntoIterator<Item = (String, String)>,
    own_flags: &[&'static str],
    layout: Layout,
    defaults: impl FnOnce(&dyn Fn(&str) -> bool) -> Vec<(&'static str, String)>,
) -> Parsed {
    let mut given = Values::default();
    match from_args(&mut given, args, own_flags, layout) {
        Special::Help => return Parsed::Help,
        Special::Version => return Parsed::Version,
        Special::None => {}
    }
    // In a script, an unset variable leaves a flag empty.
    for name in DECISIVE_PATHS {
        if given
            .get(flags::find(name).expect("it is in the table"))
            .is_some_and(|value| value.text.is_empty())
        {
            given.hazards.push(format!("--{name} is empty; give it a path, or remove it"));
        }
    }
    from_env(&mut given, env);
    let config_file = flags::find("config-file").expect("it is in the table");
    let path = given.get(config_file).map(|value| value.text.clone()).filter(|path| !path.is_empty());
    let mut values = match path {
        None => given,
        Some(path) => {
            let file = match std::fs::read(&path) {
                Ok(bytes) => from_file(&path, &bytes, layout),
                Err(error) => {
                    let error = format!("--config-file {path} cannot be read: {error}");
                    Values { errors: vec![error], ..Values::default() }
                }
            };
            beside_file::merge(file, &path, given, layout)
        }
    };
    let missing =
        defaults(&|name| values.get(flags::find(name).expect("defaults are of known flags")).is_some());
    for (name, text) in missing {
        let place = flags::find(name).expect("defaults are of known flags");
        if values.get(place).is_none() {
            values.set(place, &text, format!("the default of --{name}"));
        }
    }
    Parsed::Values(Box::new(values))
}

enum Special {
    None,
    Help,
    Version,
}

/// Parses flags as Go's flag package does: one dash or two, `--name=value` or `--name value`. A boolean flag without a value is true. If a
/// flag is repeated, the last value counts.
fn from_args(
    values: &mut Values,
    args: impl IntoIterator<Item = String>,
    own_flags: &[&'static str],
    layout: Layout,
) -> Special {
    let mut args = args.into_iter().peekable();
    while let Some(arg) = args.next() {
        // Word processors replace two hyphens with a dash.
        let dashes: &[char] = &['-', '–', '—'];
        let Some(flag) = arg.strip_prefix("--").or_else(|| arg.strip_prefix(dashes)) else {
            values.errors.push(format!(
                "{arg:?} is not a flag. Write a value after its flag (--name {arg}), for a boolean flag with '=' \
                 (--strict-reconfig-check=false)"
            ));
            continue;
        };
        if flag.is_empty() {
            values.errors.extend(args.map(|rest| format!("{rest:?} is not a flag")));
            break;
        }
        let (name, value) = match flag.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (flag, None),
        };
        match name {
            "h" | "help" => return Special::Help,
            "version" if value.as_deref().is_none_or(|value| tenure_text::switch(value) == Some(true)) => {
                return Special::Version;
            }
            "version" => continue,
            _ if layout == Layout::Etcd && flags::IGNORED_SWITCHES.contains(&name) => {
                values.warnings.push(format!("--{name} has no effect"));
                continue;
            }
            _ => {}
        }
        let place = match known(values, name, "flag", "--", own_flags) {
            Ok(place) => place,
            Err(error) => {
                values.errors.push(error);
                // The next argument is the value of the unknown flag, unless it looks like a flag.
                if value.is_none() {
                    args.next_if(|next| !next.starts_with('-'));
                }
                continue;
            }
        };
        let value = match value {
            Some(value) => Some(value),
            None if FLAGS[place].kind == Kind::Bool => Some("true".to_owned()),
            None => args.next(),
        };
        match value {
            Some(value) => values.set(place, &value, format!("--{name}")),
            None => values.errors.push(format!("--{name} needs a value")),
        }
    }
    Special::None
}

/// `TENURE_*` variables that are not for the server: the client's, and one that Kubernetes sets for a service named tenure.
const OF_OTHERS: [&str; 12] = [
    "ENDPOINTS",
    "COMMAND_TIMEOUT",
    "DIAL_TIMEOUT",
    "CACERT",
    "CERT",
    "CERT_KEY",
    "INSECURE_SKIP_TLS_VERIFY",
    "INSECURE_TRANSPORT",
    "PORT",
    "LOCK",
    "TOKEN",
    "LEASE",
];

/// A variable of etcd that is not a flag. It lets etcd run on untested architectures.
const NO_FLAG_OF_ETCD: &str = "UNSUPPORTED_ARCH";

/// Without these paths, the server would start on other data, or with other settings.
const DECISIVE_PATHS: [&str; 2] = ["data-dir", "config-file"];

/// The prefixes of variables. The last one has precedence.
pub(super) const PREFIXES: [&str; 2] = ["ETCD_", "TENURE_"];

fn from_env(values: &mut Values, env: impl IntoIterator<Item = (String, String)>) {
    let env: BTreeMap<String, String> = env.into_iter().filter(|(_, value)| !value.is_empty()).collect();
    let mut found = BTreeMap::new();
    let mut unknown = Vec::new();
    for prefix in PREFIXES {
        for (name, value) in &env {
            let Some(flag) = name.strip_prefix(prefix) else { continue };
            match flags::find_written(flag) {
                Some((place, _)) => found.extend([(place, (name, value))]),
                None => unknown.push((prefix, flag)),
            }
        }
    }
    for (place, (name, value)) in found {
        if values.get(place).is_none() {
            values.set(place, value, name.clone());
        }
    }
    for (prefix, name) in unknown {
        values.unknown_variables.push(format!("{prefix}{name}"));
        let messages =
            if is_dangerous_typo(values, name) { &mut values.hazards } else { &mut values.warnings };
        messages.extend(unknown_variable(prefix, name));
    }
}

/// Whether one typo keeps a variable from setting a decisive path or a security flag.
fn is_dangerous_typo(values: &Values, name: &str) -> bool {
    let name = name.to_ascii_lowercase().replace('_', "-");
    FLAGS.iter().enumerate().any(|(place, flag)| {
        (flag.is_for_security() || DECISIVE_PATHS.contains(&flag.name))
            && values.get(place).is_none()
            && strsim::osa_distance(&name, flag.name) == 1
    })
}

/// The warning for an unknown variable. All `ETCD_*` variables are settings. Other programs may use `TENURE_*` variables, so there is a
/// warning only if the name is similar to a setting.
fn unknown_variable(prefix: &str, name: &str) -> Option<String> {
    let settings: Vec<String> =
        FLAGS.iter().map(|flag| flag.name.replace('-', "_").to_ascii_uppercase()).collect();
    let names = settings.iter().map(String::as_str);
    if prefix == "ETCD_" {
        if name == NO_FLAG_OF_ETCD {
            return None;
        }
        let hint =
            nearest(name, names).map_or_else(String::new, |near| format!("; did you mean {prefix}{near}?"));
        return Some(format!("unknown environment variable {prefix}{name}{hint}"));
    }
    let near = nearest(name, names.chain(OF_OTHERS))?;
    (!OF_OTHERS.contains(&near))
        .then(|| format!("unknown environment variable {prefix}{name}; did you mean {prefix}{near}?"))
}

/// Finds a flag by any spelling of its name. An unknown name is an error that suggests the most similar one.
fn known(
    values: &mut Values,
    name: &str,
    what: &str,
    dashes: &str,
    own_flags: &[&'static str],
) -> Result<usize, String> {
    if let Some((place, is_old)) = flags::find_written(name) {
        if is_old {
            let now = FLAGS[place].name;
            values.warnings.push(format!("{dashes}{name} was renamed to {dashes}{now}"));
        }
        return Ok(place);
    }
    let names = FLAGS.iter().map(|flag| flag.name).chain(own_flags.iter().copied());
    let hint = match nearest(name, names) {
        Some(near) => format!("; did you mean {dashes}{near}?"),
        None => "; `tenure serve --help` lists all".to_owned(),
    };
    Err(format!("unknown {what} {dashes}{name}{hint}"))
}

/// The most similar name, if any is similar enough.
pub(super) fn nearest<'a>(wrong: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let (distance, name) = names.map(|name| (strsim::levenshtein(wrong, name), name)).min()?;
    // Two swapped letters are two edits.
    (distance <= (wrong.len() / 3).max(2)).then_some(name)
}

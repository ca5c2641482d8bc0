//! Reads the settings in a configuration file. It has etcd's format, and values mean what they mean to etcd's YAML library.
//!
//! - Keys are the names of flags, in any case, and the sections `client-transport-security`, `peer-transport-security` and
//!   `socket-options`.
//! - Values are YAML 1.1: `4_000_000`, `4.0e+06` and `0x40` are numbers, and `y` and `off` are booleans.
//! - Anchors, aliases and `<<` work. `<<` overrides the settings above it, so write it first. An unknown key that holds an anchor causes
//!   only a warning.
//! - A second document is refused. Under the name `etcd`, it only causes a warning, as unknown tags do.
//! - UTF-8, UTF-16, byte order marks, Windows line endings and no-break spaces are supported.

use std::collections::BTreeMap;

use tenure_storage::Layout;
use tenure_text::{
    node::{Content, Entry, Node, Precedence},
    yaml,
};

use super::{Values, known};
use crate::config::flags::{FLAGS, Kind};

/// Keys that etcd knows and Tenure does not. To ignore them would let more clients in, or start another cluster.
const UNSUPPORTED: [&str; 2] = ["allowed-cn", "discovery-config"];

/// All errors and warnings name the file.
pub fn from_file(path: &str, bytes: &[u8], layout: Layout) -> Values {
    let mut values = Values::default();
    if let Err(error) = read(&mut values, path, bytes, layout) {
        values.errors.push(error);
    }
    for message in values.errors.iter_mut().chain(&mut values.hazards).chain(&mut values.warnings) {
        *message = format!("{path}: {message}");
    }
    values
}

fn read(values: &mut Values, path: &str, bytes: &[u8], layout: Layout) -> Result<(), String> {
    // YAML does not treat special spaces from copied text as white space.
    let is_special = |letter| letter != '\n' && letter != '\t' && tenure_text::is_blank(letter);
    let mut documents = yaml::read(&tenure_text::decode(bytes)?.replace(is_special, " ")).into_iter();
    let first = documents.next().transpose()?;
    if documents.any(|document| !document.is_ok_and(|document| document.is_null())) {
        values
            .hazards
            .push("only the first YAML document is read; remove the line `---` after it".to_owned());
    }
    let Some(root) = first.filter(|root| !root.is_null()) else { return Ok(()) };
    let root = if layout == Layout::Etcd { without_repeats(&root, &mut values.warnings) } else { root };
    let mut seen = BTreeMap::new();
    for (name, Entry { name: written, key, value }) in settings(&root)? {
        let place = match known(values, &name, "setting", "", &[]) {
            Ok(place) => place,
            Err(_) if has_anchor(value) => {
                values
                    .warnings
                    .push(key.error(format!("{name} is not a setting; only its anchors are used")).into());
                continue;
            }
            Err(error) if layout == Layout::Etcd && !UNSUPPORTED.contains(&name.as_str()) => {
                values.warnings.push(key.error(format!("ignored, as in etcd: {error}")).into());
                continue;
            }
            Err(error) => {
                values.errors.push(key.error(error).into());
                continue;
            }
        };
        if let Some(tag) = value.tag.as_ref().filter(|_| value.plain().is_none()) {
            values.warnings.push(key.error(format!("as in etcd, the tag {tag} has no effect")).into());
        }
        let text = match seen.insert(place, (name.clone(), key.line)) {
            Some((_, line)) if layout == Layout::Etcd => {
                values
                    .warnings
                    .push(key.error(format!("{written} replaces the value in line {line}")).into());
                values.take(place);
                flag_text(FLAGS[place].kind, &name, value)
            }
            Some((first, line)) if first == name => Err(format!("{written} is already set in line {line}")),
            Some((first, _)) => Err(format!("{first} and {name} are the same setting; remove one")),
            None if FLAGS[place].name == "config-file" => {
                Err("config-file cannot be set in a file".to_owned())
            }
            None => flag_text(FLAGS[place].kind, &name, value),
        };
        // A template leaves it empty if its variable is unset. etcd's sample file has no value at all.
        if FLAGS[place].name == "data-dir" && value.text() == Some("") && !value.is_null() {
            values
                .hazards
                .push(key.error(format!("{written} is empty; give it a path, or remove it")).into());
        }
        match text {
            Ok(Some(text)) => values.set(place, &text, format!("{name} in {path}:{}", key.line)),
            Ok(None) => {}
            Err(error) => values.errors.push(key.error(error).into()),
        }
    }
    Ok(())
}

/// The file or a section with only the last of the entries that have the same name, as etcd reads it.
fn without_repeats(node: &Node, warnings: &mut Vec<String>) -> Node {
    let Content::Map(pairs) = &node.content else { return node.clone() };
    let last: BTreeMap<_, _> = pairs.iter().enumerate().map(|(at, (key, _))| (key.text(), at)).collect();
    let mut kept = Vec::new();
    for (at, (key, value)) in pairs.iter().enumerate() {
        let name = key.text().unwrap_or_default();
        if name != "<<" && last[&key.text()] != at {
            warnings.push(key.error(format!("ignored, as in etcd: {name} is set again below")).into());
        } else if section(name).is_some() {
            kept.push((key.clone(), without_repeats(value, warnings)));
        } else {
            kept.push((key.clone(), value.clone()));
        }
    }
    Node { content: Content::Map(kept.into()), ..node.clone() }
}

/// The entries of the file and of its sections, with the names of their flags.
fn settings(root: &Node) -> Result<Vec<(String, Entry<'_>)>, String> {
    if !matches!(root.content, Content::Map(_)) {
        return Err(root.error("write the settings as `name: value`, with a space after each colon").into());
    }
    let name = |entry: Entry| tenure_text::value(entry.name).to_ascii_lowercase();
    let mut settings = Vec::new();
    for entry in root.entries(Precedence::Last)? {
        match section(&name(entry)) {
            Some(_) if entry.value.is_null() => {}
            Some(rename) => {
                let entries = entry.value.entries(Precedence::Last)?;
                settings.extend(entries.into_iter().map(|inner| (rename(&name(inner)), inner)));
            }
            None => settings.push((name(entry), entry)),
        }
    }
    Ok(settings)
}

/// Some settings are nested in etcd's file. Returns a function from the inner name to the name of the flag.
fn section(key: &str) -> Option<fn(&str) -> String> {
    match key {
        "client-transport-security" => Some(|inner| match inner {
            "allowed-hostname" | "allowed-hostnames" => "client-cert-allowed-hostname".to_owned(),
            other => other.to_owned(),
        }),
        "peer-transport-security" => Some(|inner| match inner {
            "allowed-cn" | "allowed-hostname" => format!("peer-cert-{inner}"),
            "allowed-cns" | "allowed-hostnames" => format!("peer-cert-{}", &inner[..inner.len() - 1]),
            other => format!("peer-{other}"),
        }),
        "socket-options" => Some(|inner| format!("socket-{inner}")),
        _ => None,
    }
}

fn has_anchor(node: &Node) -> bool {
    node.has_anchor
        || match &node.content {
            Content::List(nodes) => nodes.iter().any(has_anchor),
            Content::Map(pairs) => pairs.iter().any(|(_, value)| has_anchor(value)),
            Content::Text(_) | Content::Plain(_) => false,
        }
}

/// Converts a value of the file to the text that a flag takes; `None` if the value is empty.
fn flag_text(kind: Kind, name: &str, value: &Node) -> Result<Option<String>, String> {
    if let (Kind::List | Kind::Urls | Kind::Outputs, Content::List(items)) = (kind, &value.content) {
        let items = items.iter().filter(|item| !item.is_null());
        let texts: Option<Vec<_>> = items.map(|item| item.text().filter(|_| !item.is_number())).collect();
        let texts = texts.ok_or_else(|| format!("{name} must be a list of strings"))?;
        return Ok((kind == Kind::List || !texts.is_empty()).then(|| texts.join(",")));
    }
    let text = value.text().ok_or_else(|| format!("{name} must be a single value"))?;
    Ok(Some(match (kind, value.plain().and_then(whole_number)) {
        _ if value.is_null() => return Ok(None),
        (Kind::Urls | Kind::Choice(_), _) if text.is_empty() => return Ok(None),
        (Kind::Text, _) if name == "auto-compaction-retention" => {
            return Ok((!text.is_empty()).then(|| text.to_owned()));
        }
        (Kind::Bool, _) if text.eq_ignore_ascii_case("y") => "true".to_owned(),
        (Kind::Bool, _) if text.eq_ignore_ascii_case("n") => "false".to_owned(),
        (Kind::Int(..), Some(number)) => number.to_string(),
        (Kind::Duration(_), Some(number)) => format!("{number}ns"),
        (Kind::Text, _) if value.is_number() => {
            return Err(format!("{name} must be a string; put the value in quotes"));
        }
        _ => text.to_owned(),
    }))
}

/// Helm writes large numbers as `4.294967296e+09`.
fn whole_number(text: &str) -> Option<i128> {
    let float = text.replace('_', "").parse::<f64>().ok().filter(|float| float.fract() == 0.0);
    yaml::integer(text).or(float.map(|float| float as i128))
}

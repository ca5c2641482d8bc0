//! Decides about the flags and variables that are set beside `--config-file`. As in etcd, the file replaces them.
//!
//! Ignoring a flag or a security variable is a [hazard](Values::hazards). Other variables only cause a warning, because the systemd unit
//! and the container image always set some.

use tenure_storage::Layout;

use super::Values;
use crate::config::flags::{FLAGS, Flag, Support};
use crate::config::normal_form::normal_form;

/// Returns the values of the file, with the messages about those that were `given` beside it.
pub(super) fn merge(mut file: Values, path: &str, given: Values, layout: Layout) -> Values {
    let mut ignored = Vec::new();
    for (place, value) in given.set {
        let flag = &FLAGS[place];
        let in_file = file.get(place).map_or(flag.default, |value| &value.text);
        let is = |text: &str| normal_form(flag, &value.text) == normal_form(flag, text);
        let is_flag = value.origin.starts_with("--");
        match flag.name {
            // An upgrade that ignored it could not be undone.
            "hold-formats" => file.put(place, value),
            "config-file" => {}
            "compact-when-full" if layout != Layout::Etcd => {}
            _ if is(in_file) => {}
            _ if has_effect(flag) && (is_flag || flag.is_for_security() && !is(flag.default)) => {
                let origin = value.origin;
                file.hazards.push(format!(
                    "{origin} has no effect beside --config-file; move it into {path}, or remove it"
                ));
            }
            name => {
                if name == "data-dir" && layout != Layout::Etcd {
                    file.ignored_data_dir = Some(value.text);
                }
                ignored.push(value.origin);
            }
        }
    }
    if !ignored.is_empty() {
        file.warnings.push(format!("beside --config-file, these are ignored: {}", ignored.join(", ")));
    }
    file.warnings.extend(given.warnings);
    file.hazards.extend(given.hazards);
    file.errors.extend(given.errors);
    file.unknown_variables = given.unknown_variables;
    file
}

fn has_effect(flag: &Flag) -> bool {
    !matches!(flag.support, Support::Ignored(_))
}

//! What Consul's API and DNS both derive from an instance: its status, its tags and its weight.

use super::local::{DETAILS, Details, Weights};
use crate::services::{Instance, Level, State};

/// The weights of an instance that has none of its own.
pub(super) const WEIGHTS: Weights = Weights { passing: 1, warning: 1 };

/// The result of an instance's own checks.
pub(super) fn status(instance: &Instance) -> &'static str {
    match instance.record.outcome().0 {
        _ if instance.state == State::Late => "critical",
        Level::Critical => "critical",
        Level::Warning => "warning",
        Level::Passing => "passing",
    }
}

pub(super) fn is_passing(instance: &Instance) -> bool {
    instance.state == State::Healthy && status(instance) == "passing"
}

pub(super) fn has_tag(instance: &Instance, tag: &str) -> bool {
    instance.record.tags.iter().any(|own| own.eq_ignore_ascii_case(tag))
}

/// The weight in SRV records.
pub(super) fn weight(instance: &Instance) -> u16 {
    let weights = details(instance).weights.unwrap_or(WEIGHTS);
    if is_passing(instance) { weights.passing } else { weights.warning }
}

pub(super) fn details(instance: &Instance) -> Details {
    instance.record.meta.get(DETAILS).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
}

//! What Consul's API and DNS both derive from an instance: its ID, its checks, its status, its tags and its weight.

use std::{borrow::Cow, ops::Deref};

use tenure_agent::services::{
    CheckState, CheckStatus, Instance, Level, Record, Revisions, State, unpack_checks,
};

use crate::local::{DETAILS, Details, SERVICE_MAINTENANCE, Weights, default_check_id, split_id};

/// The weights of an instance that has none of its own.
pub(crate) const WEIGHTS: Weights = Weights { passing: 1, warning: 1 };

/// An instance with its checks, for which the public type has no field.
pub(crate) struct CheckedInstance {
    pub(crate) instance: Instance,
    pub(crate) states: Box<[CheckState]>,
    pub(crate) revisions: Revisions,
    /// It is listed as healthy, although the cluster has it as late or not at all.
    pub(crate) is_unconfirmed: bool,
}

/// A check as callers see it.
pub(crate) struct Check<'a> {
    pub(crate) id: Cow<'a, str>,
    pub(crate) name: Cow<'a, str>,
    pub(crate) kind: &'a str,
    pub(crate) notes: &'a str,
    pub(crate) status: CheckStatus,
    pub(crate) output: &'a str,
    pub(crate) is_of_node: bool,
    pub(crate) definition: Option<&'a serde_json::Value>,
    pub(crate) settings: Option<&'a serde_json::Value>,
}

impl CheckedInstance {
    /// `checks` is the field of its value.
    pub(crate) fn stored(
        mut instance: Instance,
        checks: Option<Vec<CheckState>>,
        revisions: Revisions,
    ) -> CheckedInstance {
        // The parser leaves room for at least four.
        instance.record.tags.shrink_to_fit();
        let states = match checks {
            // An instance without checks gains none when `abandoned.rs` marks it.
            Some(checks) if instance.state == State::Late && checks.iter().all(|one| one.is_of_node) => {
                checks
            }
            checks => unpack_checks(checks, &instance.record),
        };
        CheckedInstance { states: states.into(), instance, revisions, is_unconfirmed: false }
    }

    /// The checks of its node, its own, and one for its maintenance. Its own are critical while it is late, because nobody runs them.
    pub(crate) fn checks(&self) -> impl Iterator<Item = Check<'_>> {
        let complete = |state| {
            let mut check = Check::of(state);
            if check.id.is_empty() {
                check.id = default_check_id(&id(self)).into();
            }
            if check.name.is_empty() {
                check.name = format!("Service '{}' check", self.service).into();
            }
            if self.state == State::Late && !check.is_of_node {
                check.status = CheckStatus::Critical;
            }
            check
        };
        // Clients recognize maintenance by the ID or the name of its check.
        let maintenance = self.maintenance.as_deref().map(|notes| Check {
            id: format!("{SERVICE_MAINTENANCE}{}", id(self)).into(),
            name: "Service Maintenance Mode".into(),
            kind: "maintenance",
            notes,
            status: CheckStatus::Critical,
            output: "",
            is_of_node: false,
            definition: None,
            settings: None,
        });
        self.states.iter().map(complete).chain(maintenance)
    }
}

impl Deref for CheckedInstance {
    type Target = Instance;

    fn deref(&self) -> &Instance {
        &self.instance
    }
}

impl Check<'_> {
    pub(crate) fn of(state: &CheckState) -> Check<'_> {
        let CheckState { id, name, kind, notes, status, output, is_of_node, definition, settings } = state;
        let id = Cow::Borrowed(&**id);
        let name = Cow::Borrowed(&**name);
        Check {
            id,
            name,
            kind,
            notes,
            status: *status,
            output,
            is_of_node: *is_of_node,
            definition: definition.as_deref(),
            settings: settings.as_deref(),
        }
    }
}

/// The ID with which it was registered.
pub(crate) fn id(instance: &Instance) -> Cow<'_, str> {
    details(instance).id.map_or(Cow::Borrowed(split_id(&instance.id).0), Cow::Owned)
}

/// The result of the checks of an instance and of its node.
pub(crate) fn status(instance: &Instance) -> &'static str {
    match instance.record.outcome().0 {
        _ if instance.state == State::Late => "critical",
        Level::Critical => "critical",
        Level::Warning => "warning",
        Level::Passing => "passing",
    }
}

pub(crate) fn is_passing(instance: &Instance) -> bool {
    instance.state == State::Healthy && status(instance) == "passing"
}

pub(crate) fn has_tag(instance: &Instance, tag: &str) -> bool {
    instance.record.tags.iter().any(|own| own.eq_ignore_ascii_case(tag))
}

/// The weight in SRV records.
pub(crate) fn weight(instance: &Instance) -> u16 {
    let weights = details(instance).weights.unwrap_or(WEIGHTS);
    if is_passing(instance) { weights.passing } else { weights.warning }
}

pub(crate) fn details(instance: &Instance) -> Details {
    record_details(&instance.record)
}

pub(crate) fn record_details(record: &Record) -> Details {
    record.meta.get(DETAILS).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
}

//! A check of an instance or a node, as JSON. Unlike the stored form, it has all fields.

use serde::Serialize;
use tenure_agent::services::{CheckState, CheckStatus};

use crate::copies::instance::CheckedInstance;

#[derive(Serialize)]
pub(super) struct Check {
    id: Box<str>,
    name: Box<str>,
    kind: Box<str>,
    notes: Box<str>,
    status: CheckStatus,
    output: Box<str>,
    is_of_node: bool,
}

impl Check {
    /// The stored form omits a default ID and name.
    pub(super) fn all_of(instance: &CheckedInstance) -> Vec<Check> {
        let checks = instance.states.iter().zip(instance.checks());
        checks
            .map(|(state, full)| Check { id: full.id.into(), name: full.name.into(), ..state.into() })
            .collect()
    }
}

impl From<&CheckState> for Check {
    fn from(state: &CheckState) -> Check {
        let CheckState { id, name, kind, notes, status, output, is_of_node, .. } = state.clone();
        Check { id, name, kind, notes, status, output, is_of_node }
    }
}

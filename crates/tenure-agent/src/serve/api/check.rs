//! A check of an instance or a node, as JSON. Unlike the stored form, it has all fields.

use serde::Serialize;

use crate::services::{CheckState, CheckStatus};

/// The ID and the name are empty if they are the defaults.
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

impl From<&CheckState> for Check {
    fn from(state: &CheckState) -> Check {
        let CheckState { id, name, kind, notes, status, output, is_of_node, .. } = state.clone();
        Check { id, name, kind, notes, status, output, is_of_node }
    }
}

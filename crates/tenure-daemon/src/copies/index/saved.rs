//! The indexes that belong to the saved copy. An agent that starts without its cluster continues from them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Scope, local_after};

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct SavedIndexes {
    pub(super) services: BTreeMap<String, u64>,
    pub(super) other_services: u64,
    pub(super) members: u64,
    pub(super) everything: u64,
}

impl SavedIndexes {
    pub(super) fn get(&self, scope: &Scope) -> u64 {
        match scope {
            Scope::Service(name) => self.services.get(name).copied().unwrap_or(self.other_services),
            Scope::Members => self.members,
            Scope::Everything => self.everything,
        }
    }

    pub(super) fn note_change(&mut self, scope: &Scope) {
        let index = match scope {
            Scope::Service(name) => self.services.entry(name.clone()).or_insert(self.other_services),
            Scope::Members => &mut self.members,
            Scope::Everything => &mut self.everything,
        };
        *index = local_after(*index);
    }
}

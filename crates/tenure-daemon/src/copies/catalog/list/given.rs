//! Remembers which indexes the agent has given for an answer since it last changed. A shared index also grows with unrelated changes. A
//! client with one of these indexes still has the current answer, so it can keep both its index and its wait.
//!
//! A range of indexes would be wrong: another agent can reach a sum in that range while it still lacks the last change.

use super::List;
use crate::copies::index::{Scope, is_shared};

/// For each scope. Above this number, the index that was not used for the longest time is forgotten.
const GIVEN_MAX: usize = 32;

impl List {
    /// The value of `X-Consul-Index` for a client that has `seen`.
    pub(crate) fn index_for(&mut self, scope: &Scope, seen: Option<u64>) -> u64 {
        let current = self.indexes.get(scope);
        // Callers can ask for any number of missing services.
        let is_missing = matches!(scope, Scope::Service(name) if self.of_service(name).next().is_none());
        if is_missing || !is_shared(current) {
            return current;
        }
        let given = self.given.entry(scope.clone()).or_default();
        let index = seen.filter(|seen| given.contains(seen)).unwrap_or(current);
        given.retain(|other| *other != index);
        given.truncate(GIVEN_MAX - 1);
        given.insert(0, index);
        index
    }
}

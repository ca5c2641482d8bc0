//! Cancels the watches of users who have lost the permission to see their ranges.

use tenure_state::State;

use super::{Hub, Outputs, WATCHERS_PER_TURN};
use crate::effect::WatchOutput;

impl Hub {
    /// Users or roles have changed. Must be called before the events of later entries are published.
    pub fn permissions_changed(&mut self, state: &State, out: &mut Outputs) {
        self.unchecked = Some(0);
        self.check_permissions(state, out);
    }

    /// Checks a limited number of watchers. [`Hub::turn`] continues.
    pub(super) fn check_permissions(&mut self, state: &State, out: &mut Outputs) {
        let Some(from) = self.unchecked else { return };
        let in_use = (from..self.watchers.capacity()).filter(|key| self.watchers.contains(*key));
        let keys: Vec<_> = in_use.take(WATCHERS_PER_TURN).collect();
        self.unchecked = keys.last().filter(|_| keys.len() == WATCHERS_PER_TURN).map(|last| last + 1);
        for key in keys {
            let watcher = &self.watchers[key];
            let range = self.groups[watcher.group].range();
            if let Err(why) = state.may_read(watcher.user.as_deref(), &range) {
                let told = WatchOutput::Forbidden { id: watcher.id, why, revision: self.revision };
                self.end(key, told, out);
            }
        }
    }
}

//! Notes in the state directory that the cluster may lack changes of the agent's instances. The next process then trusts its own
//! registrations more than the cluster's list, until it has sent them.

use super::Local;
use crate::settings::state_dir::StateDir;

/// Exists from the start of an outage until the agent has caught up.
const FILE: &str = "outage";

impl Local {
    pub(crate) fn has_noted_outage(&self) -> bool {
        matches!(self.dir.read(FILE), Ok(Some(_)))
    }

    pub(crate) async fn note_outage(&self, is_ongoing: bool) {
        let note = move |dir: &StateDir, file: &str| {
            if is_ongoing { dir.write(file, &[]) } else { dir.remove(file) }
        };
        // Without the note, the next process only shows the cluster's list for a moment.
        let _ = self.on_disk(FILE, note).await;
    }
}

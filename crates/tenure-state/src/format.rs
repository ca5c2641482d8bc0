//! Applies `Command::UseFormat`, which switches the state to a newer format of entries, or gives it a new history ID.

use crate::State;
use crate::applied::Reply;
use crate::claim::is_in_queue;
use crate::command::{CLAIMS_FORMAT, HISTORY_FORMAT, LEASES_FORMAT, TIMELINE_FORMAT};
use crate::ids::{HistoryId, Nanos};
use crate::record::Record;
use crate::write::Draft;

impl State {
    /// Whether a key below `resource` holds it or waits for it, for the result of an entry. In older formats, every such key does.
    pub(crate) fn blocks(&self, resource: &[u8], record: &Record) -> bool {
        self.format < CLAIMS_FORMAT || is_in_queue(resource, record)
    }

    /// `None` if it needs another turn.
    pub(crate) fn use_format(
        &mut self,
        format: u32,
        history_id: Option<HistoryId>,
        at: Nanos,
        draft: &mut Draft,
    ) -> Option<Reply> {
        if format >= HISTORY_FORMAT {
            while self.ended.shrink(None, &mut draft.changes) {
                draft.effort.spend(1);
                if draft.effort.is_spent() {
                    return None;
                }
            }
            if format >= TIMELINE_FORMAT {
                self.begin_timeline(draft.unix_ms);
            }
            self.history_id = self.history_id.or(history_id);
        }
        if self.format < LEASES_FORMAT {
            // Earlier take-overs were not recorded. There was probably one, because members restart for an upgrade.
            self.led_since = at;
        }
        self.format = self.format.max(format);
        Some(Reply::Nothing)
    }
}

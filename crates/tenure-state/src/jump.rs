//! Moves the revision far ahead after a restore or `--force-new-cluster`. Revisions serve as fencing tokens, so the new cluster must not
//! repeat one that the old cluster has used.
//!
//! A cluster that continues from a backup or from one member cannot know how far the revision got afterwards. So the revision jumps to the
//! Unix time in microseconds, which grows faster than a cluster can write. The time comes from the entry, so all members agree.

use core::ops::Range;

use crate::State;
use crate::ids::Revision;

/// Revisions stay below this, so that they are exact as doubles, for example in JavaScript, Lua and jq.
pub const REVISION_LIMIT: Revision = Revision(1 << 53);

/// How far the revision jumps if the date is implausible, or is not ahead of the revision.
pub const WITHOUT_CLOCK: i64 = 1_000_000_000;

/// The years 2020 to 2199. A clock that shows another date is wrong. Microseconds reach [`REVISION_LIMIT`] in 2255.
const PLAUSIBLE_MS: Range<u64> = 1_577_836_800_000..7_258_118_400_000;

/// The jump that a restored cluster must make before its first write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Jump {
    /// Whether to compact all history, so that watches of the lost history fail instead of missing events.
    pub compact: bool,
}

/// The revision that belongs to a date. `None` if the date is implausible, or if `current` has reached this revision already.
pub fn by_clock(current: Revision, unix_ms: u64) -> Option<Revision> {
    let revision = PLAUSIBLE_MS.contains(&unix_ms).then(|| Revision(unix_ms.cast_signed() * 1000));
    revision.filter(|revision| *revision > current)
}

impl State {
    /// Whether this state was restored from a backup, and its revision has not jumped yet.
    pub fn must_jump(&self) -> bool {
        self.pending_jump.is_some()
    }

    pub(crate) fn apply_jump(&mut self, forced: bool, unix_ms: u64) {
        let pending = self.pending_jump.take();
        let jump = if forced { Some(Jump { compact: true }) } else { pending };
        let Some(Jump { compact }) = jump else { return };
        self.note_forced_recovery();
        self.history_id = None;
        let from = self.mvcc.revision();
        let to = by_clock(from, unix_ms).unwrap_or(Revision(from.0 + WITHOUT_CLOCK));
        self.mvcc.publish(to);
        if compact {
            self.mvcc.compact(to).expect("the revision is current, and above all compacted ones");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Command, Entry, HISTORY_FORMAT};
    use crate::ids::HistoryId;

    const NOW_MS: u64 = 1_800_000_000_000;
    const NOW: i64 = 1_800_000_000_000_000;

    fn restored(compact: bool) -> State {
        State { pending_jump: Some(Jump { compact }), ..State::new() }
    }

    /// Returns the revision and the compact revision.
    fn jump(state: &mut State, forced: bool, unix_ms: u64) -> (i64, i64) {
        let _ =
            state.apply(&Entry { unix_ms, ..Entry::new(state.applied() + 1, 1, Command::Jump { forced }) });
        state.assert_invariants();
        assert!(!state.must_jump());
        (state.revision().0, state.compacted().0)
    }

    #[test]
    fn a_restored_state_jumps_once() {
        let mut state = restored(true);
        assert_ne!(state.fingerprint(), State::new().fingerprint());
        assert_eq!(jump(&mut state, false, NOW_MS), (NOW, NOW));
        assert_eq!(jump(&mut state, false, NOW_MS + 1), (NOW, NOW));
    }

    #[test]
    fn the_first_history_id_stays_until_the_revision_jumps() {
        let offer = |state: &mut State, id| {
            let command = Command::UseFormat { format: HISTORY_FORMAT, history_id: Some(HistoryId(id)) };
            state.apply_whole(&Entry::new(state.applied() + 1, 1, command));
            state.history_id().unwrap().0
        };
        let mut state = State::new();
        let mut other = State::new();
        assert_eq!([offer(&mut state, 1), offer(&mut other, 2)], [1, 2]);
        assert_ne!(state.fingerprint(), other.fingerprint());
        jump(&mut state, false, NOW_MS);
        assert_eq!(offer(&mut state, 3), 1);
        jump(&mut state, true, NOW_MS);
        assert_eq!(offer(&mut state, 4), 4);
    }

    #[test]
    fn only_a_restore_can_keep_the_history() {
        assert_eq!(jump(&mut restored(false), false, NOW_MS), (NOW, -1));
        assert_eq!(jump(&mut restored(false), true, NOW_MS), (NOW, NOW));
    }

    #[test]
    fn with_a_wrong_clock_the_revision_grows_by_a_fixed_number() {
        for wrong in [0, 60_000, NOW_MS - 1, NOW_MS, PLAUSIBLE_MS.end, u64::MAX] {
            let mut state = State::new();
            jump(&mut state, true, NOW_MS);
            assert_eq!(jump(&mut state, true, wrong).0, NOW + WITHOUT_CLOCK, "{wrong}");
        }
        assert_eq!(jump(&mut restored(true), false, 60_000).0, 1 + WITHOUT_CLOCK);
    }

    #[test]
    fn the_latest_date_leaves_room_for_fifty_years_of_writes() {
        let (revision, _) = jump(&mut restored(true), false, PLAUSIBLE_MS.end - 1);
        assert!(revision > NOW && revision + 50 * 366 * 86_400 * 1_000_000 < REVISION_LIMIT.0);
    }
}

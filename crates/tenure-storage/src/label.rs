//! The metadata of a backup: the history ID of its cluster, and whether it may be stale.
//!
//! Older versions refuse unknown rows and fields, but must still verify and restore new backups. So the label is stored in the row of
//! Raft's membership, in a list that no version uses, as pairs of a tag and a value. A restore discards that row. Readers skip unknown
//! tags.

use tenure_replica::membership::Membership;
use tenure_state::ids::HistoryId;

const HISTORY_ID: u64 = u64::from_le_bytes(*b"history:");
const TIMELINE: u64 = u64::from_le_bytes(*b"timeline");
const ENQUEUE: u64 = u64::from_le_bytes(*b"enqueue:");
const POSSIBLY_STALE: u64 = u64::from_le_bytes(*b"isstale:");

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Label {
    /// `None` if the cluster had none.
    pub history_id: Option<HistoryId>,
    /// The member had no quorum, so it may have lacked acknowledged writes.
    pub is_possibly_stale: bool,
    /// The cluster recorded a timeline, so a restored one does too, even if it holds the formats.
    pub had_timeline: bool,
    /// The same for the markers of waiting calls.
    pub had_markers: bool,
}

impl Label {
    pub(crate) fn of(membership: &Membership) -> Label {
        let (pairs, _) = membership.learners_next.as_chunks::<2>();
        let value = |wanted| pairs.iter().find(|[tag, _]| *tag == wanted).map(|[_, value]| *value);
        Label {
            history_id: value(HISTORY_ID).map(HistoryId),
            is_possibly_stale: value(POSSIBLY_STALE).is_some(),
            had_timeline: value(TIMELINE).is_some(),
            had_markers: value(ENQUEUE).is_some(),
        }
    }

    pub(crate) fn attach(self, membership: Membership) -> Membership {
        let pairs = [
            self.history_id.map(|id| [HISTORY_ID, id.0]),
            self.is_possibly_stale.then_some([POSSIBLY_STALE, 1]),
            self.had_timeline.then_some([TIMELINE, 1]),
            self.had_markers.then_some([ENQUEUE, 1]),
        ];
        Membership { learners_next: pairs.into_iter().flatten().flatten().collect(), ..membership }
    }
}

//! Sends new events to the synced watchers. If there are very many of either, this takes several turns, and no entry is applied meanwhile.
//!
//! Watchers that become synced in these turns need only later revisions. So they get nothing here, and it does not matter that their
//! groups lack some of the events.

use std::collections::BTreeSet;
use std::vec;

use tenure_state::State;
use tenure_state::effort::Effort;
use tenure_state::ids::Revision;
use tenure_state::record::Event;

use super::index::GroupKey;
use super::run::{Run, Runs};
use super::{Hub, Outputs, SyncState, Watcher, WatcherKey, effort_of_turn};
use crate::ids::StreamId;

/// Events that are applied, but not sent to all synced watchers yet.
pub(super) struct Publishing {
    /// Their first revision.
    pub from: Revision,
    /// The events that are in no run yet.
    events: vec::IntoIter<Event>,
    runs: Runs,
    /// The group that is being served, and its remaining watchers.
    serving: Option<(GroupKey, Run, vec::IntoIter<WatcherKey>)>,
    /// The streams whose progress requests wait for these events.
    pub progress_asked: BTreeSet<StreamId>,
}

impl Hub {
    /// Begins to send the events of the entries that were just applied. Must be called after each apply, even without events.
    pub fn publish(&mut self, state: &State, events: Vec<Event>, out: &mut Outputs) {
        assert!(!self.is_publishing(), "entries are applied after the events of earlier ones are sent");
        let before = std::mem::replace(&mut self.revision, state.revision());
        let (Some(first), Some(last)) = (events.first(), events.last()) else { return };
        let from = first.record.at.main;
        let to = last.record.at.main;
        assert!(
            self.watchers.is_empty() || (from > before && to <= self.revision),
            "published {from} to {to}, but the present went from {before} to {}",
            self.revision
        );
        let events = events.into_iter();
        let runs = Runs::new();
        let progress_asked = BTreeSet::new();
        self.publishing = Some(Publishing { from, events, runs, serving: None, progress_asked });
        self.keep_publishing(state, out);
    }

    /// Whether [`Hub::turn`] must send more events before the next entry is applied.
    pub fn is_publishing(&self) -> bool {
        self.publishing.is_some()
    }

    pub(super) fn keep_publishing(&mut self, state: &State, out: &mut Outputs) {
        let Some(mut publishing) = self.publishing.take() else { return };
        let mut effort = effort_of_turn(state);
        while !effort.is_spent() {
            if let Some(event) = publishing.events.next() {
                let runs = &mut publishing.runs;
                self.groups.add(
                    &event.record,
                    || event.clone(),
                    |group| !group.synced.is_empty(),
                    runs,
                    &mut effort,
                );
            } else if let Some((group, mut run, mut watchers)) = publishing.serving.take() {
                self.serve(group, &mut run, &mut watchers, &mut effort, out);
                publishing.serving = (watchers.len() > 0).then_some((group, run, watchers));
            } else if let Some((group, run)) = publishing.runs.pop_first() {
                effort.spend(1);
                publishing.serving = Some((group, run, self.groups.synced(group).to_vec().into_iter()));
            } else {
                return publishing
                    .progress_asked
                    .into_iter()
                    .for_each(|stream| self.answer_progress(stream, out));
            }
        }
        self.publishing = Some(publishing);
    }

    fn serve(
        &mut self,
        group: GroupKey,
        run: &mut Run,
        watchers: &mut vec::IntoIter<WatcherKey>,
        effort: &mut Effort,
        out: &mut Outputs,
    ) {
        // In an earlier turn, a watcher may have left, and another one may have got its key.
        let is_still_there =
            |watcher: &Watcher| watcher.group == group && matches!(watcher.sync_state, SyncState::Synced(_));
        while !effort.is_spent()
            && let Some(key) = watchers.next()
        {
            effort.spend(1);
            let Some(&Watcher { next, is_paced, .. }) =
                self.watchers.get(key).filter(|one| is_still_there(one))
            else {
                continue;
            };
            if let Some(rest) = self.send(key, run, None, out) {
                self.leave_synced(key);
                self.count_unsynced(key);
                self.wait(key, rest);
            } else if is_paced && self.watchers[key].next > next {
                self.pause(key);
            }
        }
    }
}

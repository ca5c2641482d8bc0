//! Maps revisions to approximate wall-clock times (*dates*), for display. The map is local to this member, and is not replicated.
//!
//! Most entries have no date, so a member notes when it applies them. Those that it replays or catches up on stay without one.

use tenure_state::ids::{Nanos, Revision};

/// Revisions that follow each other within this time share a date.
const PRECISION_MS: u64 = 100;
/// This many spans take 1.5 MiB. At the limit, spans are merged if they are closer than their age divided by `AGE_PARTS`. That leaves
/// 12,000 spans for a year.
const SPAN_COUNT_MAX: usize = 1 << 16;
const AGE_PARTS: u64 = 400;

/// After a delay this long, a follower may have missed entries. It then takes as long to learn how many.
const DELAY_MAX: Nanos = Nanos::from_secs(1);

const UNKNOWN: u64 = 0;

#[derive(Default)]
pub(crate) struct RevisionTimes {
    /// In ascending order. Each starts after the one before it.
    spans: Vec<Span>,
    /// The entries up to this index may have been committed long before they are applied.
    stale_index: u64,
    heard_at: Option<Nanos>,
    catches_up_until: Nanos,
}

#[derive(Clone, Copy)]
struct Span {
    last: Revision,
    /// Of its first revision.
    unix_ms: u64,
    last_unix_ms: u64,
}

impl RevisionTimes {
    /// For a member that starts with this checkpoint and this log.
    pub(crate) fn new(revision: Revision, last_index: u64) -> RevisionTimes {
        RevisionTimes {
            spans: vec![Span { last: revision, unix_ms: UNKNOWN, last_unix_ms: UNKNOWN }],
            stale_index: last_index,
            ..RevisionTimes::default()
        }
    }

    pub(crate) fn leader_heard(&mut self, now: Nanos, committed: u64, disk_waiting: Nanos) {
        if self.heard_at.replace(now).is_none_or(|last| last + DELAY_MAX < now) || disk_waiting > DELAY_MAX {
            self.catches_up_until = now + DELAY_MAX;
        }
        if now < self.catches_up_until {
            self.stale_index = self.stale_index.max(committed);
        }
    }

    pub(crate) fn applied(&mut self, index: u64, revision: Revision, unix_ms: u64) {
        self.note(revision, if index > self.stale_index { unix_ms } else { UNKNOWN });
    }

    /// The revisions up to this one come from a snapshot.
    pub(crate) fn skip_to(&mut self, revision: Revision) {
        self.note(revision, UNKNOWN);
    }

    fn note(&mut self, revision: Revision, unix_ms: u64) {
        match self.spans.last_mut() {
            Some(span) if span.last >= revision => {}
            Some(span) if span.unix_ms.abs_diff(unix_ms) < PRECISION_MS => {
                (span.last, span.last_unix_ms) = (revision, unix_ms)
            }
            _ => self.spans.push(Span { last: revision, unix_ms, last_unix_ms: unix_ms }),
        }
        if self.spans.len() == SPAN_COUNT_MAX {
            self.thin_out(unix_ms);
        }
    }

    fn thin_out(&mut self, now_ms: u64) {
        self.spans.dedup_by(|span, kept| {
            let age_ms = now_ms.saturating_sub(span.last_unix_ms);
            let is_close = span.last_unix_ms.abs_diff(kept.unix_ms) < age_ms / AGE_PARTS;
            if is_close {
                *kept = Span { unix_ms: kept.unix_ms, ..*span };
            }
            is_close
        });
        // Only a clock that keeps jumping leaves this many.
        if self.spans.len() > SPAN_COUNT_MAX / 2 {
            self.spans.drain(..SPAN_COUNT_MAX / 2);
            self.spans[0].unix_ms = UNKNOWN;
        }
    }

    /// In Unix time. 0 if it is unknown.
    pub(super) fn unix_ms(&self, revision: Revision) -> u64 {
        let place = self.spans.partition_point(|span| span.last < revision);
        self.spans.get(place).map_or(UNKNOWN, |span| span.unix_ms)
    }

    /// The nearest dates before and after a revision that has none. Each is 0 if it is unknown.
    pub(super) fn around(&self, revision: Revision) -> (u64, u64) {
        let (earlier, rest) = self.spans.split_at(self.spans.partition_point(|span| span.last < revision));
        (
            earlier.last().map_or(UNKNOWN, |span| span.unix_ms),
            rest.get(1).map_or(UNKNOWN, |span| span.unix_ms),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START_MS: u64 = 1_800_000_000_000;

    #[test]
    fn only_applied_revisions_have_dates() {
        let mut revision_times = RevisionTimes::default();
        revision_times.skip_to(Revision(1));
        for (revision, unix_ms) in [(1, 500), (2, 1000), (3, 1099), (3, 1500), (5, 2000)] {
            revision_times.note(Revision(revision), unix_ms);
        }
        revision_times.skip_to(Revision(6));
        revision_times.note(Revision(7), 3000);
        let dates: Vec<_> = (1..=8).map(|revision| revision_times.unix_ms(Revision(revision))).collect();
        assert_eq!(dates, [0, 1000, 1000, 2000, 2000, 0, 3000, 0]);
        assert_eq!([1, 6].map(|at| revision_times.around(Revision(at))), [(0, 1000), (2000, 3000)]);
    }

    #[test]
    fn entries_that_are_replayed_or_were_missed_have_no_dates() {
        let mut revision_times = RevisionTimes::new(Revision(1), 2);
        revision_times.applied(2, Revision(2), START_MS);
        for (index, at_ms) in (3..).zip([0, 600, 1200, 9000, 9600, 10_200]) {
            revision_times.leader_heard(Nanos::from_millis(at_ms), index, Nanos::ZERO);
            revision_times.applied(index, Revision(index.cast_signed()), at_ms);
        }
        let dates: Vec<_> = (2..=8).map(|revision| revision_times.unix_ms(Revision(revision))).collect();
        assert_eq!(dates, [0, 0, 0, 1200, 0, 0, 10_200]);
    }

    #[test]
    fn old_dates_lose_a_little_precision() {
        let mut revision_times = RevisionTimes::default();
        let last = 1_000_000;
        let date = |revision: i64| START_MS + 1000 * revision.cast_unsigned();
        (1..=last).for_each(|revision| revision_times.note(Revision(revision), date(revision)));
        for revision in (1..=last).step_by(97) {
            let error_ms = date(revision) - revision_times.unix_ms(Revision(revision));
            assert!(error_ms <= (date(last) - date(revision)) / 400, "{revision}: {error_ms}");
        }
    }

    #[test]
    fn memory_is_limited_with_any_clock() {
        let mut revision_times = RevisionTimes::default();
        (1..200_000)
            .for_each(|at| revision_times.note(Revision(at), START_MS + at.cast_unsigned() % 2 * 5000));
        assert!(revision_times.spans.len() < SPAN_COUNT_MAX);
        assert_eq!(revision_times.unix_ms(Revision(1)), UNKNOWN);
    }
}

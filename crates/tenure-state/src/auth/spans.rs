//! The key ranges that a role may read or write, merged and sorted so that permission checks can search them.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::key::KeyRange;

/// Spans of keys in ascending order, which neither overlap nor touch.
pub(super) struct Spans(Vec<(Bytes, End)>);

/// Where a span ends. The order is that of the ends.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum End {
    /// Before this key.
    Before(Bytes),
    Never,
}

impl Spans {
    /// The union of ranges.
    pub fn of<'a>(ranges: impl Iterator<Item = &'a KeyRange>) -> Spans {
        let mut sorted: Vec<_> = ranges.map(|range| (range.start().clone(), end_of(range))).collect();
        sorted.sort_unstable();
        let mut spans: Vec<(Bytes, End)> = Vec::new();
        for (start, end) in sorted {
            match spans.last_mut() {
                Some((_, last)) if *last >= End::Before(start.clone()) => *last = end.max(last.clone()),
                _ => spans.push((start, end)),
            }
        }
        Spans(spans)
    }

    /// The start of the first span after `key`.
    pub fn start_after(&self, key: &[u8]) -> Option<&Bytes> {
        let after = self.0.partition_point(|(start, _)| start.as_ref() <= key);
        self.0.get(after).map(|(start, _)| start)
    }

    /// The end of the span that contains `key`.
    pub fn reach(&self, key: &[u8]) -> Option<&End> {
        let after = self.0.partition_point(|(start, _)| start.as_ref() <= key);
        let (_, end) = self.0.get(after.checked_sub(1)?)?;
        let contains = match end {
            End::Before(end) => key < end.as_ref(),
            End::Never => true,
        };
        contains.then_some(end)
    }
}

fn end_of(range: &KeyRange) -> End {
    match range {
        // No key is between a key and the same key with a zero byte.
        KeyRange::One(key) => End::Before([key.as_ref(), &[0]].concat().into()),
        KeyRange::Span { end, .. } => End::Before(end.clone()),
        KeyRange::From(_) => End::Never,
    }
}

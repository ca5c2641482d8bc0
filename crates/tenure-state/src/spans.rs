//! A set of keys that grows by single keys and by ranges. Each operation takes logarithmic time.

use alloc::collections::BTreeMap;
use core::ops::Bound::{Included, Unbounded};

use bytes::Bytes;

use crate::key::KeyRange;

/// The spans neither overlap nor touch. Each is stored under its first key.
#[derive(Default)]
pub(crate) struct Spans(BTreeMap<Bytes, End>);

/// Where a span ends. The order is that of the ends.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum End {
    /// At this key. The span includes it if the flag is set.
    At(Bytes, bool),
    Never,
}

impl End {
    fn is_after(&self, key: &[u8]) -> bool {
        match self {
            End::At(end, is_included) => (&end[..], *is_included) > (key, false),
            End::Never => true,
        }
    }

    fn touches(&self, key: &[u8]) -> bool {
        !matches!(self, End::At(end, _) if end[..] < *key)
    }
}

impl Spans {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        self.last_up_to(key).is_some_and(|(_, end)| end.is_after(key))
    }

    /// Whether it contains a key of a sorted set. `first_from` returns the least of them that is not below its argument.
    pub(crate) fn contains_any<'a>(&self, first_from: impl Fn(&Bytes) -> Option<&'a Bytes>) -> bool {
        self.0.iter().any(|(start, end)| first_from(start).is_some_and(|key| end.is_after(key)))
    }

    pub(crate) fn add(&mut self, range: KeyRange) {
        match range {
            KeyRange::One(key) => self.add_span(key.clone(), End::At(key, true)),
            KeyRange::Span { start, end } => self.add_span(start, End::At(end, false)),
            KeyRange::From(start) => self.add_span(start, End::Never),
        }
    }

    /// Costs as much as the smaller of both sets.
    pub(crate) fn add_all(&mut self, mut other: Spans) {
        if self.len() < other.len() {
            core::mem::swap(self, &mut other);
        }
        other.0.into_iter().for_each(|(start, end)| self.add_span(start, end));
    }

    fn add_span(&mut self, mut start: Bytes, mut end: End) {
        if !end.is_after(&start) {
            return;
        }
        if let Some((before, _)) = self.last_up_to(&start).filter(|(_, end)| end.touches(&start)) {
            start = before.clone();
        }
        // Merges the spans that start within this one.
        while let Some((next, _)) = self.0.range::<Bytes, _>(&start..).next()
            && end.touches(next)
        {
            let next = next.clone();
            end = end.max(self.0.remove(&next).expect("it was just found"));
        }
        self.0.insert(start, end);
    }

    fn last_up_to(&self, key: &[u8]) -> Option<(&Bytes, &End)> {
        self.0.range::<[u8], _>((Unbounded, Included(key))).next_back()
    }
}

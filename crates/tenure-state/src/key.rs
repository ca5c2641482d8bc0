//! Key ranges, normalised once before anything uses them.

use alloc::string::String;
use core::fmt;

use bytes::Bytes;

/// The length at which keys are cut off when they are shown.
const SHOWN_BYTES_MAX: usize = 128;

/// A range of keys. Built once from etcd's pair `(key, range_end)`, so that the store, watches and permissions cannot interpret a pair
/// differently.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum KeyRange {
    /// One key.
    One(Bytes),
    /// `start <= key < end`. Empty if `start >= end`, which is not an error in etcd's API.
    Span { start: Bytes, end: Bytes },
    /// All keys from this one on.
    From(Bytes),
}

impl KeyRange {
    /// Converts etcd's pair. Without `range_end` it is one key. A `range_end` of one zero byte means all keys from `key` on.
    pub fn new(key: Bytes, range_end: Bytes) -> KeyRange {
        if range_end.is_empty() {
            KeyRange::One(key)
        } else if range_end.as_ref() == [0] {
            KeyRange::From(key)
        } else {
            KeyRange::Span { start: key, end: range_end }
        }
    }

    /// etcd's pair of `key` and `range_end`: the reverse of [`KeyRange::new`].
    pub fn into_pair(self) -> (Bytes, Bytes) {
        match self {
            KeyRange::One(key) => (key, Bytes::new()),
            KeyRange::Span { start, end } => (start, end),
            KeyRange::From(key) => (key, Bytes::from_static(&[0])),
        }
    }

    /// The keys that start with `prefix`.
    pub fn prefix(prefix: Bytes) -> KeyRange {
        let Some(last) = prefix.iter().rposition(|byte| *byte < u8::MAX) else {
            return KeyRange::From(prefix);
        };
        let end = [&prefix[..last], &[prefix[last] + 1]].concat().into();
        KeyRange::Span { start: prefix, end }
    }

    /// The first key that may be in the range.
    pub fn start(&self) -> &Bytes {
        match self {
            KeyRange::One(key) | KeyRange::From(key) | KeyRange::Span { start: key, .. } => key,
        }
    }

    pub fn is_empty(&self) -> bool {
        matches!(self, KeyRange::Span { start, end } if start >= end)
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        match self {
            KeyRange::One(one) => one.as_ref() == key,
            KeyRange::Span { start, end } => start.as_ref() <= key && key < end.as_ref(),
            KeyRange::From(start) => start.as_ref() <= key,
        }
    }
}

/// Describes the range like the command-line options that grant a permission.
impl fmt::Display for KeyRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = |key: &Bytes| match key.get(..SHOWN_BYTES_MAX) {
            Some(start) if key.len() > SHOWN_BYTES_MAX => String::from_utf8_lossy(start).into_owned() + "…",
            _ => String::from_utf8_lossy(key).into_owned(),
        };
        let start = shown(self.start());
        match self {
            KeyRange::One(_) => f.write_str(&start),
            KeyRange::Span { start: prefix, .. } if *self == KeyRange::prefix(prefix.clone()) => {
                write!(f, "{start} --prefix")
            }
            KeyRange::Span { end, .. } => write!(f, "{start} {}", shown(end)),
            KeyRange::From(key) if key.is_empty() || key.as_ref() == [0] => f.write_str("all keys"),
            KeyRange::From(_) => write!(f, "{start} --from-key"),
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString as _;

    use super::*;

    #[test]
    fn a_pair_is_one_key_a_span_or_everything_from_a_key_on() {
        let range = |end: &'static [u8]| KeyRange::new(Bytes::from_static(b"b"), Bytes::from_static(end));
        assert_eq!(range(b""), KeyRange::One("b".into()));
        assert_eq!(range(b"\0"), KeyRange::From("b".into()));
        assert_eq!(range(b"\0\0"), KeyRange::Span { start: "b".into(), end: Bytes::from_static(b"\0\0") });
        assert!(range(b"b").is_empty() && !range(b"").is_empty() && !range(b"\0").is_empty());
        let holds = |end| ["a", "b", "c"].map(|key| range(end).contains(key.as_bytes()));
        assert_eq!(holds(b""), [false, true, false]);
        assert_eq!(holds(b"\0"), [false, true, true]);
        assert_eq!(holds(b"c"), [false, true, false]);
    }

    #[test]
    fn ranges_are_shown_as_options() {
        for (key, end, shown) in [
            ("a/b", "", "a/b"),
            ("a/", "a0", "a/ --prefix"),
            ("a/", "a1", "a/ a1"),
            ("a/", "\0", "a/ --from-key"),
            ("\0", "\0", "all keys"),
            ("ä", "", "ä"),
        ] {
            assert_eq!(KeyRange::new(key.into(), end.into()).to_string(), shown);
        }
        let all_high = KeyRange::new(Bytes::from_static(b"a\xff"), Bytes::from_static(b"b"));
        assert!(all_high.to_string().ends_with(" --prefix"));
        let long = KeyRange::One(Bytes::from(alloc::vec![b'k'; 1 << 20])).to_string();
        assert_eq!(long.chars().count(), SHOWN_BYTES_MAX + 1);
    }
}

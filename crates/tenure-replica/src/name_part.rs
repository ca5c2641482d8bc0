//! The search for a part of a name, which lists of leases, queues and events share.

/// Text that a name must contain, in any letter case.
#[derive(Clone, Debug, Default)]
pub struct NamePart(String);

impl NamePart {
    pub fn new(text: &str) -> NamePart {
        NamePart(text.to_lowercase())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn is_in(&self, name: &[u8]) -> bool {
        self.is_empty() || String::from_utf8_lossy(name).to_lowercase().contains(&self.0)
    }

    /// The cost of a search in a name of this length, in looks at keys.
    pub(crate) fn looks(&self, name_len: usize) -> usize {
        if self.is_empty() { 0 } else { 1 + name_len / 32 }
    }
}

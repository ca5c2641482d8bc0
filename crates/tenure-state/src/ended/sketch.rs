//! A small Bloom filter for each ended lease, so that a search can skip most leases without reading them. An index would make each expiry
//! slower.

use crate::applied::EndedLease;
use crate::claim::is_claim;
use crate::fingerprint::Mix;

/// A Bloom filter of facts about an ended lease, or of the facts that a search requires.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sketch(u64);

/// What a search can require.
#[derive(Clone, Copy, Debug)]
pub enum Fact<'a> {
    Holder(&'a str),
    HasParent,
    HasClaim,
    Expired,
    Revoked,
    /// The lease was granted with this resource or lost it to a break, or one of its keys starts with the resource and a slash.
    Below(&'a [u8]),
}

/// Keys are described by this many of their first directories, so that the filter does not fill up.
const DEPTH_MAX: usize = 4;

impl Sketch {
    pub(super) fn of(lease: &EndedLease) -> Sketch {
        let mut sketch = Sketch::default();
        let details = lease.terms.details();
        sketch.add(if lease.cause.is_revoke() { Fact::Revoked } else { Fact::Expired });
        if !details.holder.is_empty() {
            sketch.add(Fact::Holder(&details.holder));
        }
        if !lease.terms.parent.is_none() {
            sketch.add(Fact::HasParent);
        }
        if !details.resource.is_empty() {
            sketch.add(Fact::Below(&details.resource));
        }
        if let Some(broken) = &details.broken {
            sketch.add(Fact::Below(&broken.resource));
        }
        for key in lease.keys.iter().map(|key| &key.key) {
            if is_claim(key, lease.terms.id) {
                sketch.add(Fact::HasClaim);
            }
            if let Some(end) = key.iter().rposition(|byte| *byte == b'/') {
                sketch.add(Fact::Below(&key[..end]));
            }
        }
        sketch
    }

    pub fn add(&mut self, fact: Fact<'_>) {
        match fact {
            Fact::Holder(holder) => self.set(Mix::new(), holder.as_bytes()),
            Fact::HasParent => self.0 |= 1,
            Fact::HasClaim => self.0 |= 2,
            Fact::Expired => self.0 |= 4,
            Fact::Revoked => self.0 |= 8,
            Fact::Below(path) => {
                let mut mix = Mix::new();
                for directory in path.split(|byte| *byte == b'/').take(DEPTH_MAX) {
                    mix.word(directory.len() as u64);
                    mix.bytes(directory);
                    self.set(mix, &[]);
                }
            }
        }
    }

    /// Sets three bits, but not those of the facts without a text.
    fn set(&mut self, mut mix: Mix, text: &[u8]) {
        mix.bytes(text);
        let hash = mix.finish();
        for shift in [0, 16, 32] {
            self.0 |= 16 << ((hash >> shift) as u16 % 60);
        }
    }

    /// `false` if one of the facts is not true for the lease.
    pub fn may_have(self, facts: Sketch) -> bool {
        self.0 & facts.0 == facts.0
    }
}

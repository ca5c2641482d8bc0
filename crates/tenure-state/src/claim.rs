//! Claims: the keys with which leases queue for a resource.
//!
//! etcd's clients build locks and elections from keys such as `locks/orders/694d81b2a1c3f05e`: the resource, then the ID of the lease. The
//! oldest claim holds the resource. Tenure uses the same keys, so all clients share one queue.

use alloc::string::ToString;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::ids::LeaseId;
use crate::key::KeyRange;
use crate::record::Record;

/// The longest ID in the name of a claim: a sign and 16 digits.
pub(crate) const NAME_LEN_MAX: usize = 17;

/// The key with which `lease` queues for `resource`.
pub fn claim_key(resource: &[u8], lease: LeaseId) -> Bytes {
    let name = Name::of(lease);
    let mut key = Vec::with_capacity(resource.len() + 1 + name.as_bytes().len());
    key.extend_from_slice(resource);
    key.push(b'/');
    key.extend_from_slice(name.as_bytes());
    key.into()
}

/// The resource for which `lease` queues with `key`. `None` if the key is no claim of this lease.
pub fn resource_of(key: &Bytes, lease: LeaseId) -> Option<Bytes> {
    resource_in(key, lease).map(|resource| key.slice_ref(resource))
}

pub(crate) fn is_claim(key: &[u8], lease: LeaseId) -> bool {
    resource_in(key, lease).is_some()
}

fn resource_in(key: &[u8], lease: LeaseId) -> Option<&[u8]> {
    let resource = key.strip_suffix(Name::of(lease).as_bytes())?.strip_suffix(b"/")?;
    (!resource.is_empty()).then_some(resource)
}

/// The resource that a key holds or waits for. Besides our claims, these are the keys of two recipes for etcd: `NAME/LEASE` with a
/// decimal ID (the elections of Node's `etcd3`), and `NAME/read/TIME` or `NAME/write/TIME` (Go's `RWMutex`).
pub fn waits_for(key: &[u8], lease: LeaseId) -> Option<&[u8]> {
    if lease.is_none() {
        return None;
    }
    resource_in(key, lease).or_else(|| {
        let slash = key.iter().rposition(|byte| *byte == b'/')?;
        let (above, name) = (&key[..slash], &key[slash + 1..]);
        let is_time = name.len() == 19 && name.iter().all(u8::is_ascii_digit);
        let of_rw_mutex = above.strip_suffix(b"/read").or_else(|| above.strip_suffix(b"/write"));
        of_rw_mutex.filter(|_| is_time).or_else(|| (name == lease.0.to_string().as_bytes()).then_some(above))
    })
}

/// Whether a key holds `resource` or waits for it. Data below the name does not, and neither do the claims on longer names.
pub fn is_in_queue(resource: &[u8], record: &Record) -> bool {
    waits_for(&record.key, record.lease) == Some(resource)
}

/// The keys below `resource`, which include its queue. etcd's Lock and Election services wait for all of them.
pub fn queue_of(resource: &[u8]) -> KeyRange {
    let with = |last: u8| [resource, &[last]].concat().into();
    KeyRange::Span { start: with(b'/'), end: with(b'/' + 1) }
}

/// The resources in whose queues `key` can be, whatever its lease.
pub fn resources_above(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    (0..key.len()).rev().filter(|at| key[*at] == b'/').take(2).map(|slash| &key[..slash])
}

/// Sorts leases like the names of their claims on one resource. Claims that were created together queue in this order.
pub fn name_order(lease: LeaseId) -> impl Ord {
    let digits = lease.0.unsigned_abs();
    // A sign sorts before all digits. Names are compared from their first digit, and a shorter one comes first.
    (lease.0 >= 0, digits << (digits.leading_zeros().min(63) / 4 * 4), digits)
}

/// The ID of a lease as etcd's clients write it into keys: in hex without padding.
struct Name {
    bytes: [u8; NAME_LEN_MAX],
    start: usize,
}

impl Name {
    fn of(lease: LeaseId) -> Name {
        let mut name = Name { bytes: [0; NAME_LEN_MAX], start: NAME_LEN_MAX };
        let mut rest = lease.0.unsigned_abs();
        loop {
            name.push_front(b"0123456789abcdef"[(rest % 16) as usize]);
            rest /= 16;
            if rest == 0 {
                break;
            }
        }
        if lease.0 < 0 {
            name.push_front(b'-');
        }
        name
    }

    fn push_front(&mut self, byte: u8) {
        self.start -= 1;
        self.bytes[self.start] = byte;
    }

    fn as_bytes(&self) -> &[u8] {
        &self.bytes[self.start..]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_is_the_resource_and_the_id_as_go_prints_it() {
        for (id, key) in [
            (0x694d_81b2_a1c3_f05e, "locks/orders/694d81b2a1c3f05e"),
            (0x2a, "locks/orders/2a"),
            (-0x2a, "locks/orders/-2a"),
            (i64::MIN, "locks/orders/-8000000000000000"),
            (i64::MAX, "locks/orders/7fffffffffffffff"),
        ] {
            let claim = claim_key(b"locks/orders", LeaseId(id));
            assert_eq!(claim, key);
            assert_eq!(resource_of(&claim, LeaseId(id)), Some("locks/orders".into()));
            assert_eq!(resource_of(&claim, LeaseId(7)), None, "it belongs to another lease");
            assert!(queue_of(b"locks/orders").contains(&claim));
        }
    }

    #[test]
    fn leases_are_sorted_like_the_names_of_their_claims() {
        let ids = [i64::MIN, -0x10, -9, -1, 0, 1, 9, 0xa, 0x10, 0x11, 0x90, 0x100, i64::MAX].map(LeaseId);
        for (a, b) in ids.into_iter().flat_map(|a| ids.map(|b| (a, b))) {
            assert_eq!(
                name_order(a).cmp(&name_order(b)),
                claim_key(b"r", a).cmp(&claim_key(b"r", b)),
                "{a} {b}"
            );
        }
    }

    #[test]
    fn other_keys_on_a_lease_are_no_claims() {
        for key in ["2a", "/2a", "a2a", "locks/002a", "locks/2A", "locks/2a/", "locks/2a/x", ""] {
            assert_eq!(resource_of(&key.into(), LeaseId(0x2a)), None, "{key}");
        }
    }

    #[test]
    fn only_the_keys_of_locks_wait_for_a_resource() {
        for (key, lease, resource) in [
            ("a/2a", 42, Some("a")),
            ("a/b/2a", 42, Some("a/b")),
            ("a/42", 42, Some("a")),
            ("a/read/1766505600000000000", 42, Some("a")),
            ("a/write/1766505600000000000", 42, Some("a")),
            ("a/read/2a", 42, Some("a/read")),
            ("a/write/1766505600000000000", 0, None),
            ("a/1766505600000000000", 42, None),
            ("a/17", 42, None),
            ("a/2a", 0, None),
            ("a/0", 0, None),
            ("42", 42, None),
        ] {
            let found = waits_for(key.as_bytes(), LeaseId(lease));
            assert_eq!(found, resource.map(str::as_bytes), "{key}");
            assert!(found.is_none_or(|found| resources_above(key.as_bytes()).any(|above| above == found)));
        }
    }

    #[test]
    fn a_queue_has_all_keys_below_the_resource_and_no_others() {
        let queue = queue_of(b"locks/a");
        let holds = |key: &str| queue.contains(key.as_bytes());
        assert!(holds("locks/a/1") && holds("locks/a/b/1") && holds("locks/a/"));
        assert!(!holds("locks/a") && !holds("locks/ab/1") && !holds("locks/a0") && !holds("locks/a-/1"));
    }
}

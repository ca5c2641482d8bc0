//! The prefixes that allow strict caches, the leases of caches, and the writes that must wait for them.

use bytes::Bytes;
use tenure_state::applied::Reply;
use tenure_state::caches::{CACHES_MAX, CACHES_PER_PREFIX_MAX, PREFIX_BYTES_MAX, PREFIXES_MAX, TTL_MAX};
use tenure_state::command::{
    Access, Break, Command, DeleteRange, Flaw, LeaseDetails, LeaseTerms, NewLease, Op, Put, Range, Renewal,
    Txn, Write,
};
use tenure_state::ids::{LeaseId, Nanos, Revision};
use tenure_state::key::KeyRange;
use tenure_state::refusal::Refusal;

use crate::store::{Store, below, claiming, ids, lease, plain, put, release};

fn allow(prefix: impl Into<Bytes>, is_allowed: bool) -> Write {
    Write::AllowCaches { prefix: prefix.into(), is_allowed }
}

/// Its renewal ID is the negative of its ID.
fn cache(id: i64, prefix: &str) -> NewLease {
    let cache_prefix = Some(prefix.as_bytes().into());
    lease(id, LeaseDetails { renewal_id: LeaseId(-id), cache_prefix, ..LeaseDetails::default() })
}

/// Lease 1 caches `a/`.
fn cached() -> Store {
    let mut store = Store::new();
    store.done(allow("a/", true));
    store.grant(cache(1, "a/"));
    store
}

fn revoked_until_ms(store: &Store) -> Option<u64> {
    store.state.cache_prefix(b"a/").map(|known| known.revoked_until.as_millis())
}

#[test]
fn prefixes_are_limited_in_length_and_number() {
    let mut store = Store::new();
    assert_eq!(store.refused(allow("", true)), Refusal::Invalid);
    assert_eq!(store.refused(allow(vec![1; PREFIX_BYTES_MAX + 1], true)), Refusal::Invalid);
    assert_eq!(store.refused(allow("a/", false)), Refusal::CachesNotAllowed);
    store.done(allow(vec![1; PREFIX_BYTES_MAX], true));
    for number in 1..PREFIXES_MAX {
        store.done(allow(format!("{number:02}/"), true));
    }
    assert_eq!(store.refused(allow("a/", true)), Refusal::TooManyCachePrefixes);
    store.done(allow("99/", true));
    assert_eq!(awaited(&mut store, Write::put(put("99/k", 0))), ["99/"]);
    store.done(allow("99/", false));
    store.step(&[]);
    store.done(allow("a/", true));
}

#[test]
fn caches_are_limited_for_each_prefix_and_in_all() {
    let mut store = Store::new();
    store.state.set_slice_max(usize::MAX);
    let (count, full_count) = (CACHES_PER_PREFIX_MAX as i64, (CACHES_MAX / CACHES_PER_PREFIX_MAX) as i64);
    for number in 0..=full_count {
        let prefix = format!("{number}/");
        store.done(allow(prefix.clone(), true));
        let caches = (1..=count + 1).map(|id| cache(number * 10_000 + id, &prefix));
        let Reply::GrantAll { results, .. } = store.done(Write::grant_all(caches.collect())) else {
            panic!("it is a grant")
        };
        let granted = if number < full_count { CACHES_PER_PREFIX_MAX } else { 0 };
        assert!(results[..granted].iter().all(Result::is_ok));
        assert!(results[granted..].iter().all(|result| *result == Err(Refusal::TooManyCaches)));
    }
    assert!(store.try_grant(cache(1, "0/")).is_ok_and(|granted| granted.existed));
    store.done(release(&[1], &[-1]));
    store.grant(cache(1, &format!("{full_count}/")));
}

#[test]
fn a_cache_needs_exactly_an_allowed_prefix() {
    let mut store = cached();
    for prefix in ["a", "a/b", "b/"] {
        assert_eq!(store.try_grant(cache(2, prefix)), Err(Refusal::CachesNotAllowed));
    }
}

#[test]
fn the_terms_of_a_cache_are_limited() {
    let with_ttl = |ttl| NewLease::new(LeaseTerms { ttl, ..cache(1, "a/").terms });
    let with = |change: fn(&mut LeaseDetails)| {
        let mut details = cache(1, "a/").terms.details().clone();
        change(&mut details);
        lease(1, details)
    };
    assert!(with_ttl(TTL_MAX).validate().is_ok());
    for flawed in [
        with_ttl(TTL_MAX + Nanos(1)),
        below(2, cache(1, "a/")),
        NewLease { keys: vec![("k".into(), "v".into())], ..cache(1, "a/") },
        with(|details| details.renewal_id = LeaseId::NONE),
        with(|details| details.resource = "r".into()),
        with(|details| details.grace = Nanos(1)),
        with(|details| details.lifetime = Nanos(1)),
    ] {
        assert_eq!(flawed.validate().map(drop), Err(Flaw::CacheTerms));
    }
}

#[test]
fn the_lease_of_a_cache_gets_no_keys_no_children_and_no_extra_time() {
    let mut store = cached();
    let txn = Txn { success: vec![Op::Put(put("j", 0)), Op::Put(put("k", 1))], ..Txn::default() };
    for write in [Write::put(put("k", 1)), Write::txn(txn), Write::grant_terms(below(1, plain(2)).terms)] {
        assert_eq!(store.refused(write), Refusal::CacheLease);
    }
    assert_eq!(store.try_grant(below(1, plain(2))), Err(Refusal::CacheLease));

    store.now_ms = 1000;
    let minute = Nanos::from_secs(60);
    store.done(Write::renew(Renewal { ids: ids(&[-1]), ttl: Some(minute), at_least: minute }));
    assert_eq!(store.times(1), Some((2000, 3000)));
    store.now_ms = 2900;
    store.done(Command::TakeOver { grace: Nanos::from_secs(1) });
    assert_eq!(store.times(1), Some((2000, 3000)));
}

#[test]
fn only_a_revoked_cache_leaves_its_deadline_behind() {
    for (write, until_ms) in [
        (release(&[1], &[-1]), 0),
        (release(&[1], &[]), 2000),
        (Write::Revoke { id: LeaseId(1) }, 2000),
        (Write::RevokeAll { ids: ids(&[1]), reason: String::new() }, 2000),
    ] {
        let mut store = cached();
        store.done(write);
        assert_eq!((store.times(1), revoked_until_ms(&store)), (None, Some(until_ms)));
        assert_eq!(store.state.needs_clock(), until_ms > 0);
    }
    let mut store = cached();
    store.now_ms = 2000;
    store.step(&[]);
    assert_eq!((store.times(1), revoked_until_ms(&store)), (None, Some(0)));
}

#[test]
fn a_disallowed_prefix_stays_until_the_deadline_of_its_last_cache() {
    let mut store = cached();
    store.now_ms = 500;
    store.grant(cache(2, "a/"));
    assert_eq!(store.causes(allow("a/", false)).len(), 2);
    assert_eq!(store.try_grant(cache(3, "a/")), Err(Refusal::CachesNotAllowed));
    store.now_ms = 2499;
    store.step(&[]);
    assert_eq!((revoked_until_ms(&store), store.state.needs_clock()), (Some(2500), true));
    assert_eq!(awaited(&mut store, Write::put(put("a/k", 0))), ["a/"]);

    // A prefix that is allowed again does not forget these caches.
    store.done(allow("a/", true));
    store.done(allow("a/", false));
    assert_eq!(revoked_until_ms(&store), Some(2500));
    store.now_ms = 2500;
    store.step(&[]);
    assert_eq!((revoked_until_ms(&store), store.state.needs_clock()), (None, false));
}

#[test]
fn a_cluster_that_continues_from_one_member_ends_all_caches_and_waits_for_unknown_ones() {
    let mut store = cached();
    store.grant(plain(2));
    store.now_ms = 100;
    store.done(Command::Jump { forced: true });
    assert_eq!((store.state.leases(), revoked_until_ms(&store)), (ids(&[2]), Some(4100)));
}

fn awaited(store: &mut Store, write: Write) -> Vec<Bytes> {
    store.apply(write).awaited.of(&store.state).map(|known| known.prefix.clone()).collect()
}

#[test]
fn a_write_waits_for_the_prefixes_that_it_changes_or_names() {
    let mut store = Store::new();
    for prefix in ["a/", "a/b/", "c/"] {
        store.done(allow(prefix, true));
    }
    let delete = |start: &'static str, end: &'static str| {
        Write::DeleteRange(DeleteRange { range: KeyRange::new(start.into(), end.into()), prev: false })
    };
    let nested = Txn { success: vec![Op::Put(put("c/k", 0))], ..Txn::default() };
    let not_taken = Txn { failure: vec![Op::Txn(nested.into())], ..Txn::default() };
    let read = Txn { success: vec![Op::Range(Range::plain(KeyRange::One("c/k".into())))], ..Txn::default() };
    let grant = || Write::grant_all(vec![claiming(1, "c/lock")]);
    let no_claim = Break {
        resource: "c".into(),
        lease: LeaseId(9),
        token: Revision(1),
        reason: String::new(),
        reason_lease: LeaseId::NONE,
    };
    let all = &["a/", "a/b/", "c/"];
    // The last column has the revisions of the last changes of the prefixes.
    let cases: [(Write, &[&str], [i64; 3]); 15] = [
        (Write::put(put("a", 0)), &[], [1, 1, 1]),
        (Write::put(put("a/b/k", 0)), &["a/", "a/b/"], [3, 3, 1]),
        (delete("a/missing", ""), &["a/"], [3, 3, 1]),
        (delete("a0", "c/"), &[], [3, 3, 1]),
        (delete("b", "\0"), &["c/"], [3, 3, 1]),
        (delete("c/z", "c/a"), &[], [3, 3, 1]),
        (Write::txn(not_taken), &["c/"], [3, 3, 1]),
        (Write::txn(read), &[], [3, 3, 1]),
        (Write::Break(no_claim), &["c/"], [3, 3, 1]),
        (grant(), &["c/"], [3, 3, 4]),
        (grant(), &["c/"], [3, 3, 4]),
        (Write::Revoke { id: LeaseId(1) }, &["c/"], [3, 3, 5]),
        (Write::Revoke { id: LeaseId(1) }, all, [3, 3, 5]),
        (release(&[1], &[]), all, [3, 3, 5]),
        (Write::put(Put { value: None, ..put("c/missing", 0) }), &[], [3, 3, 5]),
    ];
    for (write, prefixes, changed) in cases {
        assert_eq!(awaited(&mut store, write.clone()), prefixes, "{write:?}");
        assert!(store.state.cache_prefixes().iter().map(|known| known.changed.0).eq(changed), "{write:?}");
    }
}

#[test]
fn allowing_needs_write_permission_and_caching_needs_read_permission_for_the_whole_prefix() {
    let mut store =
        Store::with_ann(&[("r/", Access::Read), ("w/", Access::Write), ("x/part/", Access::ReadWrite)]);
    for prefix in ["r/", "x/"] {
        store.done(allow(prefix, true));
    }
    store.grant(cache(9, "x/"));
    store.user = Some("ann");
    store.done(allow("w/", true));
    store.grant(cache(1, "r/"));
    let renew = Write::renew(Renewal { ids: ids(&[-9]), ttl: None, at_least: Nanos::ZERO });
    let grant = |prefix| Write::grant_all(vec![cache(2, prefix)]);
    for write in
        [allow("r/", false), allow("x/", true), grant("w/"), grant("x/"), renew, release(&[9], &[-9])]
    {
        assert_eq!(store.refused(write), Refusal::PermissionDenied);
    }
    assert_eq!(store.state.unrenewable(Some("ann"), &ids(&[-9, -1])), [LeaseId(-9)].into());
}

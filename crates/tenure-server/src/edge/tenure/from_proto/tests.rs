use super::*;

const BYTES_MAX: usize = 1_000_000;

/// A valid lease.
fn valid() -> pb::NewLease {
    pb::NewLease { id: 7, ttl_ms: 10_000, ..pb::NewLease::default() }
}

fn key(key: &'static str) -> pb::KeyValue {
    pb::KeyValue { key: key.into(), value: "v".into() }
}

/// The lease that `lease` becomes, or why it is refused.
fn granted(lease: pb::NewLease) -> Result<NewLease, String> {
    grants(pb::GrantRequest { leases: vec![lease] }, 1, BYTES_MAX)
        .expect("the request is valid")
        .remove(0)
        .map(|asked| asked.lease.into_inner())
}

#[track_caller]
fn check<T>(checked: Result<T, Status>, text: &str) {
    let status = checked.err().expect("it is invalid");
    assert_eq!((status.code(), status.message()), (Code::InvalidArgument, text));
}

#[test]
fn a_grant_keeps_all_fields() {
    let lease = pb::NewLease {
        id: -9,
        ttl_ms: 100,
        holder: "billing@node-5".to_owned(),
        parent: 3,
        grace_ms: 1,
        resource: "locks/orders".into(),
        value: "here".into(),
        only_if_free: true,
        keys: vec![key("a"), key("b")],
        lifetime_ms: 9_000_000_000_000,
        forget: true,
        reserved: true,
        holder_only: false,
        secret: String::new(),
        cache_prefix: Bytes::new(),
        release_hash: vec![7; 32].into(),
    };
    let details = LeaseDetails {
        holder: "billing@node-5".to_owned(),
        user: String::new(),
        resource: "locks/orders".into(),
        grace: Nanos::from_millis(1),
        lifetime: Nanos::from_secs(9_000_000_000),
        release_hash: Some(tenure_state::ids::ReleaseHash([7; 16])),
        forget: true,
        reserved: true,
        ..LeaseDetails::default()
    };
    let terms = LeaseTerms::new(LeaseId(-9), Nanos::from_millis(100)).with(details);
    let expected = NewLease {
        terms: LeaseTerms { parent: LeaseId(3), ..terms },
        claim: "here".into(),
        only_if_free: true,
        keys: vec![("a".into(), "v".into()), ("b".into(), "v".into())],
    };
    assert_eq!(granted(lease), Ok(expected));
}

#[test]
fn a_plain_lease_has_no_details_and_can_leave_its_id_to_the_server() {
    assert_eq!(granted(valid()), Ok(NewLease::new(LeaseTerms::new(LeaseId(7), Nanos::from_secs(10)))));
    let drawn = [(); 2].map(|()| granted(pb::NewLease { id: 0, ..valid() }).expect("it is valid").terms.id);
    assert!(drawn[0].0 > 0 && drawn[1].0 > 0 && drawn[0] != drawn[1], "{drawn:?}");
    let child = pb::NewLease { parent: 3, ttl_ms: 0, ..valid() };
    assert!(granted(child).expect("it ends with its parent").terms.is_untimed());
}

#[test]
fn each_refused_lease_names_the_rule_and_the_limit() {
    let long = "x".repeat(257);
    for (lease, why) in [
        (
            pb::NewLease { ttl_ms: 0, ..valid() },
            "ttl_ms is 0; the minimum is 100 for a lease without a parent",
        ),
        (pb::NewLease { ttl_ms: 99, ..valid() }, "ttl_ms is 99; the minimum is 100"),
        (
            pb::NewLease { ttl_ms: 9_000_000_000_001, ..valid() },
            "ttl_ms is 9000000000001; the maximum is 9000000000000",
        ),
        (
            pb::NewLease { grace_ms: u64::MAX, ..valid() },
            "grace_ms is 18446744073709551615; the maximum is 9000000000000",
        ),
        (pb::NewLease { lifetime_ms: 5, ..valid() }, "lifetime_ms is 5; the minimum is 100"),
        (
            pb::NewLease { parent: 3, ttl_ms: 0, grace_ms: 1, ..valid() },
            "grace_ms and lifetime_ms need ttl_ms; without it, the lease ends with its parent",
        ),
        (
            pb::NewLease { parent: 3, ttl_ms: 0, lifetime_ms: 100, ..valid() },
            "grace_ms and lifetime_ms need ttl_ms; without it, the lease ends with its parent",
        ),
        (pb::NewLease { holder: long, ..valid() }, "holder has 257 bytes; the maximum is 256"),
        (pb::NewLease { value: "v".into(), ..valid() }, "value and only_if_free need a resource"),
        (pb::NewLease { only_if_free: true, ..valid() }, "value and only_if_free need a resource"),
        (pb::NewLease { keys: vec![key("a"), key("")], ..valid() }, "keys must not be empty"),
        (pb::NewLease { keys: vec![key("a"), key("b"), key("a")], ..valid() }, "key a occurs twice"),
        (
            pb::NewLease { resource: "locks".into(), keys: vec![key("locks/7")], ..valid() },
            "key locks/7 occurs twice",
        ),
    ] {
        assert_eq!(granted(lease), Err(why.to_owned()));
    }
}

#[test]
fn a_new_lease_has_no_resource_with_empty_segments() {
    for resource in ["a", "a/b", "/a", "/a/b", "locks/orders 1"] {
        let lease = pb::NewLease { resource: resource.into(), ..valid() };
        assert!(granted(lease).is_ok(), "{resource}");
    }
    for resource in ["/", "//", "a/", "a//b", "//a", "/a/"] {
        let why = format!("resource {resource} has an empty segment; write it like locks/orders");
        let lease = pb::NewLease { resource: resource.into(), ..valid() };
        assert_eq!(granted(lease), Err(why));
        let query = pb::ListRequest { resource: resource.into(), ..pb::ListRequest::default() };
        assert!(list(query).is_ok(), "{resource}");
    }
}

#[test]
fn bad_leases_of_a_batch_are_refused_alone() {
    let leases = vec![valid(), pb::NewLease { ttl_ms: 1, ..valid() }, pb::NewLease { id: 8, ..valid() }];
    let checked = grants(pb::GrantRequest { leases }, 1, BYTES_MAX).expect("the request is valid");
    let ids: Vec<_> =
        checked.iter().map(|lease| lease.as_ref().ok().map(|asked| asked.lease.terms.id.0)).collect();
    assert_eq!(ids, [Some(7), None, Some(8)]);
}

#[test]
fn batches_that_are_too_large_are_refused_as_a_whole() {
    let leases = |count| pb::GrantRequest { leases: vec![valid(); count] };
    assert_eq!(grants(leases(10_000), BYTES_MAX, BYTES_MAX).expect("it just fits").len(), 10_000);
    check(grants(leases(10_001), 1, BYTES_MAX), "tenure: 10001 leases in one request; the maximum is 10000");
    let too_long = grants(leases(1), BYTES_MAX + 1, BYTES_MAX);
    check(too_long, "tenure: 1000001 bytes in one request; the maximum is 1000000");
    let half = pb::NewLease { keys: vec![key("a"); 5_001], ..valid() };
    let keys = grants(pb::GrantRequest { leases: vec![half; 2] }, 1, BYTES_MAX);
    check(keys, "tenure: 10002 keys in one request; the maximum is 10000");

    let ids = vec![7; 10_001];
    let text = "tenure: 10001 IDs in one request; the maximum is 10000";
    check(keep_alive(pb::KeepAliveRequest { ids: ids.clone(), ..Default::default() }), text);
    check(revoke(pb::RevokeRequest { ids: ids.clone(), ..Default::default() }), text);
    check(list(pb::ListRequest { ids: ids.clone(), ..pb::ListRequest::default() }), text);
    check(watch(pb::WatchRequest { ids, ..pb::WatchRequest::default() }), text);
}

#[test]
fn a_renewal_can_have_a_new_ttl() {
    let renew = |ttl_ms| {
        keep_alive(pb::KeepAliveRequest { ids: vec![3, 1], ttl_ms, ..Default::default() })
            .map(|asked| (asked.ids, asked.ttl))
    };
    assert_eq!(renew(0).expect("it is valid"), (vec![LeaseId(3), LeaseId(1)], None));
    assert_eq!(renew(100).expect("it is valid").1, Some(Nanos::from_millis(100)));
    check(renew(99), "tenure: ttl_ms is 99; the minimum is 100");
}

#[test]
fn a_reason_has_at_most_256_bytes() {
    let with = |reason: String| {
        revoke(pb::RevokeRequest { ids: vec![3], reason, ..Default::default() })
            .map(|asked| (asked.ids, asked.reason))
    };
    assert_eq!(with("x".repeat(256)).expect("it just fits"), (vec![LeaseId(3)], "x".repeat(256)));
    check(with("é".repeat(129)), "tenure: reason has 258 bytes; the maximum is 256");
}

#[test]
fn a_list_continues_only_where_an_earlier_one_ended() {
    let limited = |limit| list(pb::ListRequest { limit, ..pb::ListRequest::default() });
    assert_eq!(limited(0).expect("it is valid").limit, 10_000);
    assert_eq!(limited(3).expect("it is valid").limit, 3);
    check(limited(10_001), "tenure: limit is 10001; the maximum is 10000");

    let after = |page: Bytes| list(pb::ListRequest { page, ..pb::ListRequest::default() });
    assert_eq!(after(Bytes::new()).expect("it is valid").after, None);
    let tied = PageEnd { rank: 7, tied: Some(LeaseId(-3)) };
    for next in [i64::MIN, -1, 0, 5, i64::MAX].map(PageEnd::from).into_iter().chain([tied]) {
        assert_eq!(after(super::super::to_proto::page(next)).expect("it is ours").after, Some(next));
    }
    for page in ["1", "1234567", "123456789"] {
        check(after(page.into()), "tenure: page must be the next_page of an earlier response");
    }
}

#[test]
fn conditions_that_contradict_each_other_are_refused() {
    let with = |state: i32, ended| list(pb::ListRequest { state, ended, ..pb::ListRequest::default() });
    check(with(pb::State::Expired.into(), false), "tenure: state EXPIRED needs ended");
    check(with(pb::State::Late.into(), true), "tenure: state LATE cannot be combined with ended");
    check(with(77, false), "tenure: state 77 is unknown");
    let counted = pb::ListRequest { counts: true, ended: true, ..pb::ListRequest::default() };
    check(list(counted), "tenure: counts cannot be combined with ended");
    let waiting = pb::ListRequest { waiting: true, ended: true, ..pb::ListRequest::default() };
    check(list(waiting), "tenure: waiting cannot be combined with ended");
    let cut = pb::ListQueuesRequest { contended: true, page: "abc".into(), ..Default::default() };
    check(queues(cut), "tenure: page must be the next_page of an earlier response");
}

#[test]
fn all_conditions_of_a_list_are_kept() {
    let request = pb::ListRequest {
        contains: "Web".into(),
        caches: false,
        by_time_left: false,
        revisions: Vec::new(),
        key_prefixes: Vec::new(),
        ids: vec![3],
        resource: "locks/a".into(),
        holder: "h".to_owned(),
        key_prefix: "k".into(),
        ended: true,
        keys: true,
        limit: 5,
        page: Bytes::new(),
        parent: 2,
        with_claims: true,
        state: pb::State::Revoked.into(),
        holder_prefix: "p".to_owned(),
        counts: false,
        ages: false,
        waiting: false,
    };
    let query = list(request).expect("it is valid");
    assert_eq!((query.state, &*query.holder_prefix), (Some(LeaseState::Revoked), "p"));
    assert!(query.with_claims && !query.is_brief);
    assert_eq!(
        (query.ids, query.resource, query.holder),
        (vec![LeaseId(3)], "locks/a".into(), "h".to_owned())
    );
    assert_eq!(
        (query.key_prefix, query.parent, query.ended, query.keys),
        ("k".into(), LeaseId(2), true, true)
    );
}

#[test]
fn secrets_and_caches_have_limits() {
    let with_secret = |len| pb::NewLease { holder_only: true, secret: "s".repeat(len), ..valid() };
    let cache = |len, ttl_ms| pb::NewLease { cache_prefix: vec![b'p'; len].into(), ttl_ms, ..valid() };
    for lease in [with_secret(0), with_secret(16), with_secret(256), cache(1, 100), cache(256, 4_000)] {
        assert!(granted(lease).expect("it just fits").terms.details().is_holder_only());
    }
    assert_eq!(granted(cache(1, 0)).expect("it has a default").terms.ttl, Nanos::from_secs(2));
    let not_for_caches = &*Flaw::CacheTerms.to_string();
    for (lease, why) in [
        (with_secret(15), "secret has 15 bytes; it must have 16 to 256"),
        (with_secret(257), "secret has 257 bytes; it must have 16 to 256"),
        (pb::NewLease { holder_only: false, ..with_secret(16) }, "secret needs holder_only"),
        (
            pb::NewLease { parent: 3, ttl_ms: 0, ..with_secret(16) },
            "holder_only needs ttl_ms; without it, the lease is not renewed",
        ),
        (cache(1, 4_001), "ttl_ms is 4001; the maximum for a cache is 4000"),
        (cache(1, 99), "ttl_ms is 99; the minimum is 100"),
        (cache(257, 0), "the prefix has 257 bytes; that of a strict cache must have 1 to 256"),
        (pb::NewLease { parent: 3, ..cache(1, 0) }, not_for_caches),
        (pb::NewLease { grace_ms: 1, ..cache(1, 0) }, not_for_caches),
        (pb::NewLease { lifetime_ms: 100, ..cache(1, 0) }, not_for_caches),
        (pb::NewLease { resource: "r".into(), ..cache(1, 0) }, not_for_caches),
        (pb::NewLease { keys: vec![key("a")], ..cache(1, 0) }, not_for_caches),
    ] {
        assert_eq!(granted(lease), Err(why.to_owned()));
    }
    let short = "tenure: secret has 1 bytes; it must have 16 to 256";
    check(keep_alive(pb::KeepAliveRequest { secret: "s".into(), ..Default::default() }), short);
    check(revoke(pb::RevokeRequest { secret: "s".into(), ..Default::default() }), short);
    check(confirm(pb::ConfirmRequest { secret: "s".into(), ..Default::default() }), short);
    check(confirm(pb::ConfirmRequest::default()), "tenure: secret is required");
    check(
        allow(pb::AllowRequest::default()),
        "tenure: the prefix has 0 bytes; that of a strict cache must have 1 to 256",
    );
}

#[test]
fn a_break_names_one_claim() {
    let with = |resource: &'static str, token, reason_len| {
        break_claim(
            pb::BreakRequest {
                resource: resource.into(),
                lease: 7,
                token,
                reason: "r".repeat(reason_len),
                reason_lease: 0,
            },
            3,
        )
    };
    assert_eq!(with("abc", 1, 256).expect("it just fits").token, Revision(1));
    check(with("", 1, 0), "tenure: resource and token are required");
    check(with("a", 0, 0), "tenure: resource and token are required");
    check(with("abcd", 1, 0), "tenure: 4 bytes in one request; the maximum is 3");
    check(with("a", 1, 257), "tenure: reason has 257 bytes; the maximum is 256");
}

#[test]
fn searches_orders_and_dates_have_limits() {
    let all = pb::ListRequest::default;
    for (request, text) in [
        (
            pb::ListRequest { contains: "x".repeat(257), ..all() },
            "contains has 257 bytes; the maximum is 256",
        ),
        (
            pb::ListRequest { revisions: vec![1; 10_001], ..all() },
            "there are 10001 revisions; the maximum is 10000",
        ),
        (pb::ListRequest { caches: true, ended: true, ..all() }, "caches cannot be combined with ended"),
        (
            pb::ListRequest { by_time_left: true, resource: "a".into(), ..all() },
            "by_time_left cannot be combined with resource",
        ),
    ] {
        check(list(request), &format!("tenure: {text}"));
    }
}

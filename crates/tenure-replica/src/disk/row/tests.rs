//! Encodes rows and decodes them again.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;
use tenure_state::State;
use tenure_state::applied::{EndCause, EndedKey};
use tenure_state::caches::CachePrefix;
use tenure_state::command::{AUTH_FORMAT, Access, Broken, LeaseDetails, LeaseTerms, PasswordHash, TokenHash};
use tenure_state::ids::Nanos;
use tenure_state::key::KeyRange;
use tenure_state::timeline::TimelineHead;

use super::*;

fn bytes(len: std::ops::Range<usize>) -> impl Strategy<Value = Bytes> {
    prop::collection::vec(any::<u8>(), len).prop_map(Bytes::from)
}

/// Any valid number that only increases.
fn count() -> std::ops::RangeInclusive<i64> {
    -COUNT_MAX.cast_signed()..=COUNT_MAX.cast_signed()
}

fn at() -> impl Strategy<Value = RevisionAt> {
    (count(), 0..=SUB_MAX).prop_map(|(main, sub)| RevisionAt { main: Revision(main), sub })
}

prop_compose! {
    fn record()(
        key in bytes(0..600), value in bytes(0..600), create in count(), at in at(), version in count(), lease: i64,
    ) -> Record {
        Record { key, value: value.into(), create: Revision(create), at, version, lease: LeaseId(lease) }
    }
}

prop_compose! {
    fn lease()(id: i64, times: [u64; 4], parent: i64, depth: u32, details in details()) -> LeaseRow {
        let [ttl, deadline, base, granted_at] = times.map(Nanos);
        let terms = LeaseTerms { parent: LeaseId(parent), ..LeaseTerms::new(LeaseId(id), ttl).with(details) };
        LeaseRow { deadline, base, depth, ..LeaseRow::root(terms, granted_at) }
    }
}

prop_compose! {
    fn details()(
        texts: [String; 2], resource in bytes(0..20), times: [u64; 2], forget: bool, reserved: bool, any: bool,
        renewal_id: Option<i64>, prefix in prop::option::of(bytes(1..20)), broken in prop::option::of(broken()),
        hash: Option<[u8; 16]>,
    ) -> LeaseDetails {
        let [holder, user] = texts;
        let [grace, lifetime] = times.map(Nanos);
        let renewal_id = renewal_id.map_or(LeaseId::NONE, LeaseId);
        let cache_prefix = prefix.map(|prefix| prefix[..].into());
        let broken = broken.map(Arc::new);
        let release_hash = hash.map(tenure_state::ids::ReleaseHash);
        let details =
            LeaseDetails { holder, user, resource, grace, lifetime, forget, reserved, renewal_id, cache_prefix, release_hash, broken };
        if any { details } else { LeaseDetails::default() }
    }
}

prop_compose! {
    fn broken()(resource in bytes(0..20), token in count(), reason: String, by: String, at: u64) -> Broken {
        Broken { resource, token: Revision(token), reason, by, at: Nanos(at) }
    }
}

prop_compose! {
    fn cache_prefix()(prefix in bytes(1..20), is_allowed: bool, changed in count(), until: u64) -> CachePrefix {
        CachePrefix { prefix, is_allowed, changed: Revision(changed), revoked_until: Nanos(until) }
    }
}

prop_compose! {
    fn ended()(
        row in lease(), number in 0..=COUNT_MAX, ended_at: u64, revision in count(), cause in 0..7_usize,
        reason: String, numbers: [u64; 3], keys in prop::collection::vec((bytes(0..20), count()), 0..3),
    ) -> EndedLease {
        let causes = [
            EndCause::NotRenewed,
            EndCause::LifetimeOver,
            EndCause::Revoked { reason: reason.as_str().into() },
            EndCause::Exited { machine: reason.as_str().into() },
            EndCause::Released { reason: reason.into() },
            EndCause::ParentExpired,
            EndCause::ParentRevoked,
        ];
        let LeaseRow { terms, deadline, base, granted_at, depth: _ } = row;
        EndedLease {
            number,
            terms,
            granted_at,
            base,
            deadline,
            ended_at: Nanos(ended_at),
            unix_ms: numbers[0],
            revision: Revision(revision),
            cause: causes[cause].clone(),
            revoked_by: (numbers[1] > numbers[0]).then(|| "ann".into()),
            led_since: Nanos(numbers[1]),
            key_count: numbers[2],
            keys: keys.into_iter().map(|(key, token)| EndedKey { key, token: Revision(token) }).collect(),
        }
    }
}

prop_compose! {
    fn head()(
        numbers: [u64; 2], counts in prop::array::uniform2(0..=COUNT_MAX),
        revision in count(), compacted in count(), scrubbed in at(),
        alarms in prop::collection::vec((any::<u64>(), 0..5_usize), 0..4), format in 0..=EXIT_FORMAT,
        enabled: bool, auth_revision in 1..=COUNT_MAX, compact: Option<bool>,
        cache_prefixes in prop::collection::vec(cache_prefix(), 0..3),
    ) -> Head {
        let [row_count, clock] = numbers;
        let [term, applied] = counts;
        let alarm = |kind| [Alarm::NoSpace, Alarm::Corrupt, Alarm::DiskFull, Alarm::Diverged, Alarm::Quota][kind];
        let meta = Meta {
            applied,
            clock: Nanos(clock),
            revision: Revision(revision),
            compacted: Revision(compacted),
            scrubbed,
            alarms: alarms.into_iter().map(|(member, kind)| (MemberId(member), alarm(kind))).collect(),
            format,
            led_since: Nanos(if format > 0 { clock } else { 0 }),
            auth: AuthSettings { enabled, revision: auth_revision },
            pending_jump: compact.map(|compact| Jump { compact }),
            locks_wait_until: compact.filter(|compact| *compact).map(|_| Nanos(7)),
            history_id: (format >= HISTORY_FORMAT).then_some(HistoryId(row_count)),
            timeline: timeline_head(format).into(),
            cache_prefixes: cache_prefixes.into(),
        };
        Head { meta, term, row_count }
    }
}

prop_compose! {
    fn membership()(
        lists in prop::array::uniform4(prop::collection::vec(any::<u64>(), 0..5)), auto_leave: bool,
    ) -> Membership {
        let [voters, learners, voters_outgoing, learners_next] = lists;
        Membership { voters, learners, voters_outgoing, learners_next, auto_leave }
    }
}

prop_compose! {
    fn member()(
        id: u64, name: String, urls in prop::array::uniform2(prop::collection::vec(any::<String>(), 0..3)),
        is_learner: bool,
    ) -> Member {
        let [peer_urls, client_urls] = urls;
        Member { id: MemberId(id), name, peer_urls, client_urls, is_learner }
    }
}

prop_compose! {
    fn user()(id: u64, name: String, password in prop::option::of(bytes(0..80)), roles: BTreeSet<String>) -> User {
        User { id, name, password: password.map(PasswordHash), roles }
    }
}

prop_compose! {
    fn role()(
        id: u64, name: String, permissions in prop::collection::btree_map(
            (bytes(0..9), bytes(0..9)).prop_map(|(key, end)| KeyRange::new(key, end)),
            prop::sample::select(vec![Access::Read, Access::Write, Access::ReadWrite]),
            0..4,
        ),
    ) -> Role {
        Role { id, name, permissions }
    }
}

prop_compose! {
    fn token()(hash: [u8; 32], user: String, deadline: u64, ttl: u64) -> Token {
        Token { hash: TokenHash(hash), user, deadline: Nanos(deadline), ttl: Nanos(ttl) }
    }
}

/// An encoded row, and the row that it must decode to.
fn stored() -> impl Strategy<Value = (Vec<u8>, Vec<u8>, Row)> {
    let change = |change: Change, row: Row| {
        let value = encode_change(&change).expect("it is not a deletion");
        (RowKey::of(&change).encode().to_vec(), value, row)
    };
    prop_oneof![
        record().prop_map(move |record| {
            let row = Row::Record(record.clone());
            change(Change::Record(Arc::new(record)), row)
        }),
        lease().prop_map(move |lease| change(Change::Lease(lease.clone()), Row::Lease(lease))),
        ended().prop_map(move |lease| {
            change(Change::LeaseEnded(Arc::new(lease.clone())), Row::LeaseEnded(lease))
        }),
        ended()
            .prop_map(move |lease| change(Change::Archived(Arc::new(lease.clone())), Row::Archived(lease))),
        (0..COUNT_MAX, any::<[u8; 16]>()).prop_map(move |(number, digest)| {
            let receipt = Receipt { number, digest: WriteDigest(digest) };
            change(Change::Receipt(receipt), Row::Receipt(receipt))
        }),
        member().prop_map(move |member| change(Change::Member(member.clone()), Row::Member(member))),
        any::<u64>()
            .prop_map(move |id| { change(Change::MemberGone(MemberId(id)), Row::MemberGone(MemberId(id))) }),
        user().prop_map(move |user| change(Change::Auth(AuthRow::User(user.clone())), Row::User(user))),
        role().prop_map(move |role| change(Change::Auth(AuthRow::Role(role.clone())), Row::Role(role))),
        token().prop_map(move |token| {
            change(Change::Auth(AuthRow::Token(token.clone())), Row::Token(token))
        }),
        head().prop_map(|head| (RowKey::Head.encode().to_vec(), encode_head(&head), Row::Head(head))),
        membership().prop_map(|members| {
            let key = RowKey::Membership.encode().to_vec();
            (key, encode_membership(&members), Row::Membership(members))
        }),
        any::<[u64; 2]>().prop_map(|[cluster, member]| {
            let origin = Origin { cluster, member };
            let row = Row::Format { format: FORMAT, origin };
            (RowKey::Format.encode().to_vec(), encode_format(origin, FORMAT), row)
        }),
    ]
}

fn key() -> impl Strategy<Value = RowKey> {
    prop_oneof![
        Just(RowKey::Format),
        Just(RowKey::Head),
        Just(RowKey::Membership),
        at().prop_map(RowKey::Record),
        any::<i64>().prop_map(|id| RowKey::Lease(LeaseId(id))),
        any::<u64>().prop_map(|id| RowKey::Member(MemberId(id))),
        Just(RowKey::Installed),
        any::<u32>().prop_map(RowKey::LeaseEnded),
        any::<u64>().prop_map(RowKey::User),
        any::<u64>().prop_map(RowKey::Role),
        any::<u64>().prop_map(RowKey::Archived),
        any::<u64>().prop_map(RowKey::Receipt),
        any::<u64>().prop_map(RowKey::Event),
    ]
}

proptest! {
    #[test]
    fn a_row_is_read_as_it_was_written((key, value, row) in stored()) {
        prop_assert_eq!(decode(&key, &value), Ok(row));
        prop_assert!(key.len() <= 511);
    }

    #[test]
    fn a_flipped_bit_is_noticed((mut key, mut value, row) in stored(), place: prop::sample::Index, bit in 0..8) {
        let at = place.index(key.len() + value.len());
        match at.checked_sub(key.len()) {
            None => key[at] ^= 1_u8 << bit,
            Some(at) => value[at] ^= 1_u8 << bit,
        }
        prop_assert!(decode(&key, &value).is_err(), "read as {:?}, was {row:?}", decode(&key, &value));
    }

    #[test]
    fn a_row_that_is_cut_is_noticed((key, value, _) in stored(), place: prop::sample::Index) {
        prop_assert!(decode(&key, &value[..place.index(value.len())]).is_err());
    }

    #[test]
    fn keys_sort_as_what_they_name(left in key(), right in key()) {
        prop_assert_eq!(left.cmp(&right), left.encode().cmp(&right.encode()));
        prop_assert_eq!(RowKey::decode(&left.encode()), Ok(left));
    }

    #[test]
    fn no_bytes_make_a_reader_panic(key in bytes(0..20), value in bytes(0..80)) {
        let _ = decode(&key, &value);
    }
}

#[test]
fn rows_of_a_newer_format_are_refused_by_name() {
    let mut content = Vec::new();
    put_u32(&mut content, FORMAT + 1);
    let key = RowKey::Format.encode();
    assert_eq!(decode(&key, &seal(&key, content)), Err(RowError::NewerFormat { found: FORMAT + 1 }));
}

/// So a downgrade works until the new format of entries is in use.
#[test]
fn rows_before_the_new_format_are_as_older_versions_write_them() {
    let row = lease_of(LeaseDetails::default());
    let mut expected = Vec::new();
    [7_u64, 40, 30, 10, 2].iter().for_each(|number| put_u64(&mut expected, *number));
    put_u32(&mut expected, 1);
    let key = RowKey::Lease(LeaseId(5));
    let value = encode_change(&Change::Lease(row));
    assert_eq!(value, Some(seal(&key.encode(), expected.clone())));
    let details = LeaseDetails { holder: "ann".into(), ..LeaseDetails::default() };
    let value = encode_change(&Change::Lease(lease_of(details))).expect("it is no deletion");
    assert!(value.starts_with(&expected) && value.len() > expected.len() + 4);

    let mut meta = State::new().meta();
    meta.alarms.push((MemberId(3), Alarm::Corrupt));
    let head = |meta: &Meta| encode_head(&Head { meta: meta.clone(), term: 1, row_count: 2 });
    assert_eq!((head(&meta).len(), format_of(&meta)), (7 * 8 + 4 + 9 + 4, OLDEST_FORMAT));
    meta.format = LEASES_FORMAT;
    assert_eq!((head(&meta).len(), format_of(&meta)), (7 * 8 + 4 + 9 + 2 * 9 + 4, 2));
    // Without users and roles, nothing changes.
    meta.format = AUTH_FORMAT;
    assert_eq!((head(&meta).len(), format_of(&meta)), (7 * 8 + 4 + 9 + 2 * 9 + 4, 2));
    meta.auth.revision += 1;
    assert_eq!((head(&meta).len(), format_of(&meta)), (7 * 8 + 4 + 9 + 3 * 9 + 4, 3));
    meta.pending_jump = Some(Jump { compact: true });
    assert_eq!((head(&meta).len(), format_of(&meta)), (7 * 8 + 4 + 9 + 4 * 9 + 4, 4));
    assert_eq!(format_of(&Meta { format: RESERVED_FORMAT, ..meta.clone() }), 5);
    assert_eq!(format_of(&Meta { format: BOUNDED_FORMAT, ..meta.clone() }), 6);
    assert_eq!(format_of(&Meta { format: STRICT_FORMAT, ..meta.clone() }), 7);
    assert_eq!(format_of(&Meta { format: RECEIPTS_FORMAT, ..meta.clone() }), 8);
    assert_eq!(format_of(&Meta { format: TIMELINE_FORMAT, ..meta.clone() }), 10);
    assert_eq!(format_of(&Meta { format: ENQUEUE_FORMAT, ..meta.clone() }), 11);
    assert_eq!(format_of(&Meta { format: CLAIMS_FORMAT, ..meta.clone() }), 12);
    assert_eq!(format_of(&Meta { format: EXIT_FORMAT, ..meta.clone() }), 13);
    assert_eq!(format_of(&Meta { format: HISTORY_FORMAT, ..meta }), 9);
}

/// Released versions read these bytes, so they can never change.
#[test]
fn the_details_of_a_lease_have_these_bytes() {
    let key = RowKey::Lease(LeaseId(5)).encode();
    let plain_len = 5 * 8 + 4;
    let content = |details: &LeaseDetails| {
        let row = lease_of(details.clone());
        let value = encode_change(&Change::Lease(row.clone())).expect("it is no deletion");
        assert_eq!(decode(&key, &value), Ok(Row::Lease(row)));
        unseal(&key, &value).expect("its checksum is right")[plain_len..].to_vec()
    };
    let times = &[0; 16][..];
    let texts = &b"\x01\0\0\0h\0\0\0\0\x01\0\0\0r"[..];
    let old =
        LeaseDetails { holder: "h".into(), resource: "r".into(), reserved: true, ..LeaseDetails::default() };
    assert_eq!(content(&old), [times, &[2], texts].concat(), "as in format 6");
    let broken =
        Broken { resource: "b".into(), token: Revision(3), reason: "x".into(), by: "y".into(), at: Nanos(4) };
    let new = LeaseDetails {
        renewal_id: LeaseId(9),
        cache_prefix: Some(b"p"[..].into()),
        broken: Some(broken.into()),
        ..old
    };
    let [id, token, at] = [9_u64, 3, 4].map(u64::to_le_bytes);
    let rest = [&id[..], b"\x01\0\0\0p\x01\0\0\0b", &token, b"\x01\0\0\0x\x01\0\0\0y", &at].concat();
    assert_eq!(content(&new), [times, &[30], texts, &rest].concat());
}

fn lease_of(details: LeaseDetails) -> LeaseRow {
    let terms = LeaseTerms { parent: LeaseId(2), ..LeaseTerms::new(LeaseId(5), Nanos(7)).with(details) };
    LeaseRow { terms, deadline: Nanos(40), base: Nanos(30), granted_at: Nanos(10), depth: 1 }
}

/// Released versions read these bytes, so they can never change.
#[test]
fn the_rows_of_users_roles_and_tokens_have_these_bytes() {
    let row = |row: AuthRow| {
        let key = RowKey::of_auth(&row).encode();
        let value = encode_change(&Change::Auth(row));
        let value = value.expect("it is no deletion");
        (key.to_vec(), unseal(&key, &value).expect("its checksum is right").to_vec())
    };
    let roles = BTreeSet::from(["b".to_owned(), "root".to_owned()]);
    let user = User { id: 0x102, name: "ann".into(), password: Some(PasswordHash("hash".into())), roles };
    let (key, value) = row(AuthRow::User(user));
    assert_eq!(key, b"\x08\0\0\0\0\0\0\x01\x02");
    assert_eq!(value, b"\x03\0\0\0ann\x01\x04\0\0\0hash\x02\0\0\0\x01\0\0\0b\x04\0\0\0root");
    let range = |key: &'static str, end: &'static str| KeyRange::new(key.into(), end.into());
    let permissions = [
        (range("k", ""), Access::Read),
        (range("k", "l"), Access::Write),
        (range("k", "\0"), Access::ReadWrite),
    ];
    let (key, value) = row(AuthRow::Role(Role { id: 3, name: "b".into(), permissions: permissions.into() }));
    assert_eq!(key, b"\x09\0\0\0\0\0\0\0\x03");
    let expected = b"\x01\0\0\0b\x01\x01\x01\0\0\0k\x02\x02\x01\0\0\0k\x01\0\0\0l\x03\x03\x01\0\0\0k";
    assert_eq!(value, expected);
    let mut hash = [9; 32];
    hash[..8].copy_from_slice(b"\0\0\0\0\0\0\x01\x02");
    let token =
        Token { hash: TokenHash(hash), user: "ann".into(), deadline: Nanos(0x304), ttl: Nanos(0x506) };
    let (key, value) = row(AuthRow::Token(token));
    assert_eq!(key, b"\x0a\0\0\0\0\0\0\x01\x02");
    let numbers = b"\x04\x03\0\0\0\0\0\0\x06\x05\0\0\0\0\0\0";
    assert_eq!(value, [&hash[..], b"\x03\0\0\0ann", numbers].concat());
}

/// The checksums are right, so only the numbers show the damage.
#[test]
fn numbers_that_no_log_gets_to_are_refused() {
    let head = |applied, term, revision: u64| {
        let meta = Meta {
            applied,
            clock: Nanos(u64::MAX),
            revision: Revision(revision.cast_signed()),
            compacted: Revision::NEVER_COMPACTED,
            scrubbed: RevisionAt::default(),
            alarms: Vec::new(),
            format: 0,
            led_since: Nanos::ZERO,
            auth: AuthSettings::default(),
            pending_jump: None,
            locks_wait_until: None,
            history_id: None,
            timeline: Default::default(),
            cache_prefixes: [].into(),
        };
        decode(&RowKey::Head.encode(), &encode_head(&Head { meta, term, row_count: u64::MAX }))
    };
    assert!(head(COUNT_MAX, COUNT_MAX, COUNT_MAX).is_ok());
    for over in [COUNT_MAX + 1, i64::MAX as u64, u64::MAX - 1] {
        assert_eq!(head(over, 1, 1), Err(RowError::Content));
        assert_eq!(head(1, over, 1), Err(RowError::Content));
    }
    assert_eq!(head(1, 1, COUNT_MAX + 1), Err(RowError::Content));
}

/// All its numbers differ.
fn timeline_head(format: u32) -> TimelineHead {
    let mut head = TimelineHead::default();
    let mut numbers = 1..;
    if format >= TIMELINE_FORMAT {
        head.visit(|number| *number = numbers.next().unwrap());
    }
    head
}

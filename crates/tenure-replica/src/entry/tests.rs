use proptest::prelude::*;
use tenure_state::command::{
    Access, Alarm, AlarmAction, AuthChange, Break, Compare, CompareResult, CompareTarget, DeleteRange, Exit,
    LeaseDetails, LeaseTerms, NewLease, Op, PasswordHash, Put, PutLease, Range, Renewal, Sort, SortOrder,
    SortTarget, TokenHash, Txn,
};
use tenure_state::ids::HistoryId;
use tenure_state::ids::ReleaseHash;
use tenure_state::key::KeyRange;

use super::*;

const INVALID: &str = "it is invalid";

fn bytes() -> impl Strategy<Value = Bytes> {
    prop::collection::vec(any::<u8>(), 0..12).prop_map(Bytes::from)
}

/// Keys and the ends of ranges are never empty, because those from clients cannot be.
fn range() -> impl Strategy<Value = KeyRange> {
    (bytes(), bytes()).prop_map(|(key, end)| KeyRange::new(key, end))
}

fn put() -> impl Strategy<Value = Put> {
    let lease = prop_oneof![any::<i64>().prop_map(|id| PutLease::Set(LeaseId(id))), Just(PutLease::Keep)];
    (bytes(), prop::option::of(bytes()), lease, any::<bool>()).prop_map(|(key, value, lease, prev)| Put {
        key,
        value,
        lease,
        prev,
    })
}

fn delete() -> impl Strategy<Value = DeleteRange> {
    (range(), any::<bool>()).prop_map(|(range, prev)| DeleteRange { range, prev })
}

fn read() -> impl Strategy<Value = Range> {
    let target = prop::sample::select(vec![
        SortTarget::Key,
        SortTarget::Version,
        SortTarget::Create,
        SortTarget::Mod,
        SortTarget::Value,
    ]);
    let order = prop::sample::select(vec![SortOrder::None, SortOrder::Ascend, SortOrder::Descend]);
    (range(), any::<[i64; 6]>(), target, order, any::<[bool; 2]>()).prop_map(
        |(range, numbers, target, order, flags)| Range {
            range,
            revision: numbers[0],
            limit: numbers[1],
            sort: Sort { target, order },
            keys_only: flags[0],
            count_only: flags[1],
            mod_min: numbers[2],
            mod_max: numbers[3],
            create_min: numbers[4],
            create_max: numbers[5],
        },
    )
}

fn compare() -> impl Strategy<Value = Compare> {
    let target = prop_oneof![
        any::<i64>().prop_map(CompareTarget::Version),
        any::<i64>().prop_map(CompareTarget::Create),
        any::<i64>().prop_map(CompareTarget::Mod),
        bytes().prop_map(CompareTarget::Value),
        any::<i64>().prop_map(CompareTarget::Lease),
    ];
    let result = prop::sample::select(vec![
        CompareResult::Equal,
        CompareResult::Greater,
        CompareResult::Less,
        CompareResult::NotEqual,
    ]);
    prop_oneof![
        9 => (range(), result, target).prop_map(|(range, result, target)| Compare { range, result, target }),
        1 => any::<[i64; 2]>().prop_map(|[id, ms]| Compare::of_lease(LeaseId(id), ms)),
    ]
}

fn txn() -> impl Strategy<Value = Txn> {
    let leaf =
        prop_oneof![put().prop_map(Op::Put), delete().prop_map(Op::DeleteRange), read().prop_map(Op::Range)];
    let op = leaf.prop_recursive(4, 16, 4, |inner| {
        (
            prop::collection::vec(compare(), 0..2),
            prop::collection::vec(inner.clone(), 0..3),
            prop::collection::vec(inner, 0..3),
        )
            .prop_map(|(compare, success, failure)| Op::Txn(Box::new(Txn { compare, success, failure })))
    });
    (
        prop::collection::vec(compare(), 0..3),
        prop::collection::vec(op.clone(), 0..4),
        prop::collection::vec(op, 0..4),
    )
        .prop_map(|(compare, success, failure)| Txn { compare, success, failure })
}

fn step() -> impl Strategy<Value = LeaseStep> {
    (prop::collection::btree_set(any::<i64>(), 0..20), any::<u32>(), any::<bool>()).prop_map(
        |(renew, limit, may_expire)| LeaseStep {
            renew: renew.into_iter().map(LeaseId).collect(),
            limit,
            may_expire,
        },
    )
}

fn member_change() -> impl Strategy<Value = MemberChange> {
    let urls = || prop::collection::vec(any::<String>(), 0..3);
    let id = || any::<u64>().prop_map(MemberId);
    prop_oneof![
        (id(), urls(), any::<bool>(), any::<u32>()).prop_map(|(id, peer_urls, is_learner, learners_max)| {
            MemberChange::Add { id, peer_urls, is_learner, learners_max }
        }),
        id().prop_map(|id| MemberChange::Remove { id }),
        id().prop_map(|id| MemberChange::Promote { id }),
        (id(), urls()).prop_map(|(id, peer_urls)| MemberChange::Update { id, peer_urls }),
        (id(), any::<String>(), urls()).prop_map(|(id, name, client_urls)| MemberChange::Publish {
            id,
            name,
            client_urls
        }),
    ]
}

fn auth_change() -> impl Strategy<Value = AuthChange> {
    let name = any::<String>;
    let password = || bytes().prop_map(PasswordHash);
    let access = prop::sample::select(vec![Access::Read, Access::Write, Access::ReadWrite]);
    prop_oneof![
        Just(AuthChange::Enable),
        Just(AuthChange::Disable),
        (name(), prop::option::of(password()))
            .prop_map(|(name, password)| AuthChange::AddUser { name, password }),
        name().prop_map(|name| AuthChange::DeleteUser { name }),
        (name(), password()).prop_map(|(name, password)| AuthChange::SetPassword { name, password }),
        (name(), name()).prop_map(|(user, role)| AuthChange::GrantRole { user, role }),
        (name(), name()).prop_map(|(user, role)| AuthChange::RevokeRole { user, role }),
        name().prop_map(|name| AuthChange::AddRole { name }),
        name().prop_map(|name| AuthChange::DeleteRole { name }),
        (name(), range(), access).prop_map(|(role, range, access)| AuthChange::GrantPermission {
            role,
            range,
            access
        }),
        (name(), range()).prop_map(|(role, range)| AuthChange::RevokePermission { role, range }),
        (name(), password(), any::<[u8; 32]>(), any::<u64>()).prop_map(|(user, password, token, ttl)| {
            AuthChange::Login { user, password, token: TokenHash(token), ttl: Nanos(ttl) }
        }),
        any::<[u8; 32]>().prop_map(|token| AuthChange::RenewToken { token: TokenHash(token) }),
    ]
}

fn ids() -> impl Strategy<Value = Vec<LeaseId>> {
    prop::collection::vec(any::<i64>().prop_map(LeaseId), 0..5)
}

fn new_lease() -> impl Strategy<Value = NewLease> {
    let texts = (any::<[String; 2]>(), bytes());
    let keys = prop::collection::vec((bytes(), bytes()), 0..3);
    (any::<[i64; 2]>(), any::<[u64; 3]>(), texts, any::<[bool; 3]>(), bytes(), keys).prop_map(
        |(
            [id, parent],
            [ttl, grace, lifetime],
            ([holder, user], resource),
            [forget, reserved, only_if_free],
            claim,
            keys,
        )| {
            let grace = Nanos(grace);
            let lifetime = Nanos(lifetime);
            let details = LeaseDetails {
                holder,
                user,
                resource,
                grace,
                lifetime,
                forget,
                reserved,
                ..LeaseDetails::default()
            };
            let terms = LeaseTerms { parent: LeaseId(parent), ..LeaseTerms::new(LeaseId(id), Nanos(ttl)) };
            NewLease { terms: terms.with(details), claim, only_if_free, keys }
        },
    )
}

/// A holder-only lease, which may be that of a cache.
fn guarded_lease() -> impl Strategy<Value = NewLease> {
    (1..i64::MAX, i64::MIN..0, bytes(), any::<Option<[u8; 16]>>()).prop_map(
        |(id, renewal_id, prefix, hash)| {
            let cache_prefix = (!prefix.is_empty()).then(|| prefix[..].into());
            let release_hash = hash.map(ReleaseHash);
            let details = LeaseDetails {
                renewal_id: LeaseId(renewal_id),
                cache_prefix,
                release_hash,
                ..LeaseDetails::default()
            };
            NewLease::new(LeaseTerms::new(LeaseId(id), Nanos::from_secs(2)).with(details))
        },
    )
}

fn write() -> impl Strategy<Value = Write> {
    let alarm = prop::sample::select(vec![
        Alarm::NoSpace,
        Alarm::Corrupt,
        Alarm::DiskFull,
        Alarm::Diverged,
        Alarm::Quota,
    ]);
    let action = prop::sample::select(vec![AlarmAction::Activate, AlarmAction::Deactivate]);
    prop_oneof![
        put().prop_filter_map(INVALID, |put| put.validate().ok().map(Write::Put)),
        delete().prop_map(Write::DeleteRange),
        txn().prop_filter_map(INVALID, |txn| txn.validate(usize::MAX).ok().map(Write::Txn)),
        txn().prop_filter_map(INVALID, |txn| txn.validate(usize::MAX).ok().map(Write::Enqueue)),
        any::<i64>().prop_map(|revision| Write::compact(Revision(revision))),
        (any::<u64>(), any::<[i64; 2]>()).prop_map(|(ttl, [id, parent])| {
            let terms = LeaseTerms::new(LeaseId(id), Nanos(ttl));
            Write::grant_terms(LeaseTerms { parent: LeaseId(parent), ..terms })
        }),
        any::<i64>().prop_map(|id| Write::Revoke { id: LeaseId(id) }),
        prop::collection::vec(new_lease().prop_filter_map(INVALID, |lease| lease.validate().ok()), 0..3)
            .prop_map(Write::GrantAll),
        (ids(), prop::option::of(1..=u64::MAX), any::<u64>()).prop_map(|(ids, ttl, at_least)| {
            Write::renew(Renewal { ids, ttl: ttl.map(Nanos), at_least: Nanos(at_least) })
        }),
        (ids(), any::<String>()).prop_map(|(ids, reason)| Write::RevokeAll { ids, reason }),
        guarded_lease().prop_map(|lease| Write::grant_all(vec![lease])),
        any::<(i64, [u8; 16], String)>().prop_map(|(id, hash, machine)| Write::Exit(Exit {
            id: LeaseId(id),
            release_hash: ReleaseHash(hash),
            machine
        })),
        (ids(), any::<String>(), ids()).prop_map(|(ids, reason, renewal_ids)| Write::Release {
            ids,
            reason,
            renewal_ids
        }),
        (bytes(), any::<[i64; 2]>(), any::<String>()).prop_map(|(resource, [lease, token], reason)| {
            Write::Break(Break {
                resource,
                lease: LeaseId(lease),
                token: Revision(token),
                reason,
                reason_lease: LeaseId(token),
            })
        }),
        (bytes(), any::<bool>()).prop_map(|(prefix, is_allowed)| Write::AllowCaches { prefix, is_allowed }),
        (action, any::<u64>(), alarm).prop_map(|(action, member, alarm)| Write::Alarm {
            action,
            member: MemberId(member),
            alarm
        }),
        member_change().prop_map(Write::Member),
        auth_change().prop_map(Write::Auth),
    ]
}

fn command() -> impl Strategy<Value = Command> {
    prop_oneof![
        1 => Just(Command::Nothing),
        8 => write().prop_map(Command::Write),
        1 => Just(Command::Invalid(None)),
        1 => txn().prop_map(Txn::into_command),
        1 => any::<u32>().prop_map(|limit| Command::Scrub { limit }),
        1 => step().prop_map(Command::LeaseStep),
        1 => any::<u64>().prop_map(|grace| Command::TakeOver { grace: Nanos(grace) }),
        1 => (0..=EXIT_FORMAT, any::<Option<u64>>())
            .prop_map(|(format, id)| Command::UseFormat { format, history_id: id.map(HistoryId) }),
        1 => any::<(u64, Option<u64>, u64, bool)>().prop_map(|(leader, silence, silence_max, has_restarted)| {
            convert::leadership_from_log(log::Leadership { leader, silence, silence_max, has_restarted })
        }),
        1 => any::<bool>().prop_map(|forced| Command::Jump { forced }),
        1 => Just(Command::WaitForHolders),
    ]
}

/// The format of entries since which versions can apply it.
fn format_of_command(command: &Command, user: Option<&Arc<str>>) -> u32 {
    match command {
        Command::UseFormat { format: EXIT_FORMAT.., .. } => EXIT_FORMAT,
        Command::UseFormat { format: CLAIMS_FORMAT, .. } => CLAIMS_FORMAT,
        Command::UseFormat { format: ENQUEUE_FORMAT, .. } => ENQUEUE_FORMAT,
        Command::UseFormat { format: TIMELINE_FORMAT, .. } | Command::Leadership(_) => TIMELINE_FORMAT,
        Command::UseFormat { format: HISTORY_FORMAT, .. } => HISTORY_FORMAT,
        Command::UseFormat { format: RECEIPTS_FORMAT, .. } => RECEIPTS_FORMAT,
        Command::UseFormat { format: STRICT_FORMAT, .. } => STRICT_FORMAT,
        Command::UseFormat { format: BOUNDED_FORMAT, .. } => BOUNDED_FORMAT,
        Command::UseFormat { format: RESERVED_FORMAT, .. } => RESERVED_FORMAT,
        Command::UseFormat { .. } => LEASES_FORMAT,
        Command::Write(write) => format_of_write(write, user),
        _ => OLDEST,
    }
}

/// The user of an entry. Only writes have one.
fn user() -> impl Strategy<Value = Option<Arc<str>>> {
    prop::option::of(any::<String>().prop_filter("it is empty", |name| !name.is_empty()).prop_map(Into::into))
}

fn origin() -> impl Strategy<Value = ProposalId> {
    any::<[u64; 3]>().prop_map(|[member, life, number]| ProposalId { member: MemberId(member), life, number })
}

proptest! {
    #[test]
    fn what_is_encoded_decodes_to_the_same(
        origin in origin(),
        [quota_bytes, unix_ms] in any::<[u64; 2]>(),
        command in command(),
        (term, clock) in any::<(u64, u64)>(),
        batches in prop::collection::vec(origin(), 0..3),
        user in user(),
        write_id in any::<Option<(u64, [u8; 16])>>(),
    ) {
        let write_id = write_id.filter(|_| matches!(command, Command::Write(_)));
        let write_id = write_id.map(|(receipt_count, digest)| WriteId { receipt_count, digest: WriteDigest(digest) });
        let user = user.filter(|_| matches!(command, Command::Write(_)));
        let stamp = match &command {
            Command::Write(
                Write::Grant(_)
                | Write::Enqueue(_)
                | Write::GrantAll(_)
                | Write::Renew(_)
                | Write::RevokeAll { .. }
                | Write::Release { .. }
                | Write::Exit(_)
                | Write::Break(_)
                | Write::Auth(_),
            )
            | Command::LeaseStep(_) => Some(Stamp { term, clock: Nanos(clock) }),
            Command::Write(Write::Txn(txn)) if txn.compares_lease() => Some(Stamp { term, clock: Nanos(clock) }),
            Command::TakeOver { .. } => Some(Stamp { term, clock: Nanos::ZERO }),
            _ => None,
        };
        let batches = if matches!(command, Command::LeaseStep(_)) { batches } else { Vec::new() };
        let is_dated = match &command {
            Command::Write(write) => !matches!(write, Write::Compact { .. } | Write::Grant(_) | Write::Auth(_)),
            Command::Nothing | Command::Invalid(_) | Command::Scrub { .. } | Command::TakeOver { .. } => false,
            _ => true,
        };
        let unix_ms = if is_dated { unix_ms } else { 0 };
        let format = format_of_command(&command, user.as_ref()).max(write_id.map_or(0, |_| RECEIPTS_FORMAT));
        let proposal = Proposal { origin, quota_bytes, stamp, unix_ms, user, write_id, command, batches };
        let data = proposal.encode();
        let version = match format {
            EXIT_FORMAT => EXIT,
            CLAIMS_FORMAT => CLAIMS,
            ENQUEUE_FORMAT => ENQUEUE,
            TIMELINE_FORMAT => TIMELINE,
            HISTORY_FORMAT => HISTORY,
            RECEIPTS_FORMAT => IDENTIFIED,
            STRICT_FORMAT => STRICT,
            BOUNDED_FORMAT => BOUNDING,
            RESERVED_FORMAT => RESERVING,
            AUTH_FORMAT => NAMED,
            LEASES_FORMAT => DATED,
            _ => if unix_ms > 0 { DATED } else { PLAIN },
        };
        prop_assert_eq!(data[0], version, "older versions name what they cannot read");
        prop_assert_eq!(format_of(&data), format);
        prop_assert_eq!(Proposal::decode(data), Ok(proposal));
    }

    #[test]
    fn a_forwarded_write_is_as_if_the_leader_had_made_it(
        write in write(), user in user(), origin in origin(), [quota_bytes, unix_ms, clock] in any::<[u64; 3]>(),
    ) {
        let stamp = Some(Stamp { term: 7, clock: Nanos(clock) });
        let forwarded = Proposal { origin, user: user.clone(), ..Proposal::new(write.clone()) }.encode();
        prop_assert_eq!(super::forwarded(&forwarded), Ok(origin));
        let own = Proposal { origin, quota_bytes, stamp, unix_ms, user, ..Proposal::new(write) }.encode();
        prop_assert_eq!(adopt(&forwarded, FromLeader { stamp, quota_bytes, unix_ms }), own);
    }

    #[test]
    fn any_bytes_are_read_without_a_panic(data in prop::collection::vec(any::<u8>(), 0..200)) {
        let _ = Proposal::decode(data.into());
    }

    #[test]
    fn flipped_entries_are_read_without_a_panic(command in command(), at in any::<prop::sample::Index>(), bit in 0..8u8) {
        let mut data = Proposal::new(command).encode().to_vec();
        let at = at.index(data.len());
        data[at] ^= 1 << bit;
        let _ = Proposal::decode(data.into());
    }
}

/// Released versions read these bytes, so they can never change.
#[test]
fn entries_with_a_user_have_these_bytes() {
    let origin = ProposalId { member: MemberId(1), life: 2, number: 3 };
    let proposal = Proposal { origin, quota_bytes: 4, ..Proposal::new(Write::Revoke { id: LeaseId(5) }) };
    let numbers = |version: u8, kind: u8| {
        let mut bytes = vec![version, kind];
        [1_u64, 2, 3, 4].iter().for_each(|number| bytes.extend_from_slice(&number.to_le_bytes()));
        bytes
    };
    let revoke = b"\x09\x05\0\0\0\0\0\0\0";
    assert_eq!(proposal.encode(), [&numbers(1, 7)[..], revoke].concat());
    let dated = Proposal { unix_ms: 6, ..proposal };
    let date = 6_u64.to_le_bytes();
    assert_eq!(dated.encode(), [&numbers(2, 7)[..], &date, revoke].concat());
    let named = Proposal { user: Some("ann".into()), ..dated };
    assert_eq!(named.encode(), [&numbers(3, 7)[..], &date, b"\x03ann", revoke].concat());
    // Without a user, because nobody must log in yet.
    let command = Write::Auth(AuthChange::AddRole { name: "staff".into() }).into();
    let add = Proposal { user: None, command, ..named };
    assert_eq!(add.encode(), [&numbers(3, 16)[..], &[0; 8], b"\0", b"\x42\x07\x0a\x05staff"].concat());
}

/// Its stamp would be of term 0, so it would be refused, although older members have applied it.
#[test]
fn a_comparison_of_a_lease_in_an_entry_of_an_older_version_has_no_stamp() {
    let txn = Txn { compare: vec![Compare::of_lease(LeaseId(7), 0)], ..Txn::default() };
    let data = Proposal::new(Command::Nothing).frame(Kind::Txn, &convert::txn_to_log(&txn));
    assert_eq!(format_of(&data), OLDEST);
    assert_eq!(Proposal::decode(data), Ok(Proposal::new(Write::txn(txn))));
}

#[test]
fn an_entry_of_a_newer_format_is_refused_by_name() {
    let mut data = Proposal::new(Command::Nothing).encode().to_vec();
    data[0] = EXIT + 1;
    assert_eq!(Proposal::decode(data.into()), Err(EntryError::NewerFormat(13)));
}

/// Older versions would fail to apply them. They can forward them, so a leader must not take them either.
#[test]
fn invalid_writes_are_decoded_as_such_and_not_proposed() {
    let frame = Proposal::new(Command::Nothing);
    let lease = |id, keys: &[&'static str]| {
        let keys = keys.iter().map(|key| log::KeyValue { key: (*key).into(), value: Bytes::new() }).collect();
        let leases = vec![log::NewLease { id, ttl: 1, resource: "r".into(), keys, ..Default::default() }];
        frame.frame(Kind::GrantAll, &log::GrantAll { term: 1, clock: 1, leases })
    };
    let put = log::Op { op: Some(log::op::Op::Put(log::Put::default())) };
    for data in [
        frame.frame(Kind::Put, &log::Put::default()),
        frame.frame(Kind::Txn, &log::Txn { success: vec![put], ..Default::default() }),
        frame.frame(Kind::Grant, &log::Grant { term: 1, clock: 1, ..Default::default() }),
        frame.frame(Kind::Renew, &log::Renew { ttl: Some(0), ..Default::default() }),
        lease(0, &[]),
        lease(7, &[""]),
        lease(7, &["a", "a"]),
        lease(7, &["r/7"]),
    ] {
        let Proposal { command, stamp, .. } = Proposal::decode(data.clone()).unwrap();
        assert!(matches!(command, Command::Invalid(_)) && stamp.is_none(), "{command:?}");
        assert_eq!(forwarded(&data), Err(malformed("the write is invalid")));
    }
    assert!(forwarded(&lease(7, &["a", "b"])).is_ok());
}

#[test]
fn a_transaction_is_valid_exactly_as_deep_as_it_can_be_decoded() {
    let delete = Op::DeleteRange(DeleteRange { range: KeyRange::One("k".into()), prev: false });
    for innermost in [Vec::new(), vec![delete]] {
        let mut txn = Txn { success: innermost, ..Txn::default() };
        for depth in 0..60 {
            let data = Proposal::new(Command::Invalid(Some(txn.clone()))).encode();
            assert_eq!(Proposal::decode(data).is_ok(), txn.clone().validate(usize::MAX).is_ok(), "{depth}");
            txn = Txn { failure: vec![Op::Txn(Box::new(txn))], ..Txn::default() };
        }
    }
}

#[test]
fn ids_of_a_step_take_little_room() {
    let ids: Vec<LeaseId> = (0..1000).map(|n| LeaseId(0x7000_0000_0000_0000 + n * 90)).collect();
    assert!(ids_to_bytes(&ids).len() < 1100, "the distance of close ids is a byte");
    assert_eq!(ids_from_bytes(ids_to_bytes(&ids)), Ok(ids));
}

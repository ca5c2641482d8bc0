//! What each write needs once users must log in, at each depth of a transaction, and the holes that etcd had.

use bytes::Bytes;
use tenure_state::State;
use tenure_state::applied::{Applied, Progress, Reply};
use tenure_state::command::{
    Access, Alarm, AlarmAction, AuthChange, Command, Compare, CompareResult, CompareTarget, DeleteRange,
    Entry, LeaseDetails, LeaseStep, LeaseTerms, MemberChange, NewLease, Op, Put, PutLease, RESERVED_FORMAT,
    Range, Renewal, Stamp, Txn, Write,
};
use tenure_state::ids::{LeaseId, MemberId, Nanos, Revision};
use tenure_state::key::KeyRange;
use tenure_state::refusal::Refusal;

/// The lease of key `theirs`, which `root` was granted.
const THEIRS: LeaseId = LeaseId(7);
/// A lease of `root` without keys. Lease `THEIRS` is below it.
const ABOVE: LeaseId = LeaseId(6);
/// A lease without keys that `ann` was granted.
const OWN: LeaseId = LeaseId(8);

fn apply(state: &mut State, user: Option<&str>, command: impl Into<Command>) -> Applied {
    let stamp = Some(Stamp { term: 1, clock: state.clock() });
    let user = user.map(Into::into);
    let entry = Entry { stamp, user, ..Entry::new(state.applied() + 1, 1, command) };
    let Progress::Done(applied) = state.apply(&entry) else { panic!("it takes one turn") };
    state.assert_invariants();
    applied
}

#[track_caller]
fn done(state: &mut State, user: &str, command: impl Into<Command>) -> Reply {
    apply(state, Some(user), command).reply.expect("it is allowed")
}

fn one(key: &'static str) -> KeyRange {
    KeyRange::One(key.into())
}

fn put(key: &'static str) -> Put {
    Put { key: key.into(), value: Some("v".into()), lease: PutLease::Set(LeaseId::NONE), prev: false }
}

fn put_on(key: &'static str, lease: LeaseId) -> Put {
    Put { lease: PutLease::Set(lease), ..put(key) }
}

fn child_of(parent: LeaseId, id: i64) -> LeaseTerms {
    LeaseTerms { parent, ..LeaseTerms::new(LeaseId(id), Nanos::from_secs(60)) }
}

fn grant(range: KeyRange, access: Access) -> Write {
    Write::Auth(AuthChange::GrantPermission { role: "staff".into(), range, access })
}

/// A store in which `ann` has these permissions, and users must log in.
fn store(permissions: &[(KeyRange, Access)]) -> State {
    let mut state = State::new();
    let add_user = |name: &str| AuthChange::AddUser { name: name.into(), password: None };
    let grant_role = |user: &str, role: &str| AuthChange::GrantRole { user: user.into(), role: role.into() };
    for change in [
        add_user("root"),
        grant_role("root", "root"),
        add_user("ann"),
        AuthChange::AddRole { name: "staff".into() },
        grant_role("ann", "staff"),
        AuthChange::Enable,
    ] {
        done(&mut state, "root", Write::Auth(change));
    }
    for (range, access) in permissions {
        done(&mut state, "root", grant(range.clone(), *access));
    }
    done(&mut state, "root", Write::grant_terms(child_of(LeaseId::NONE, ABOVE.0)));
    done(&mut state, "root", Write::grant_terms(child_of(ABOVE, THEIRS.0)));
    done(&mut state, "ann", Write::grant_terms(child_of(LeaseId::NONE, OWN.0)));
    done(&mut state, "root", Write::put(put_on("theirs", THEIRS)));
    done(&mut state, "root", Write::put(put("k")));
    done(&mut state, "root", Write::put(put_on("bound", THEIRS)));
    state
}

/// The permissions of `ann` that matter below.
const GRANTABLE: [(&str, Access); 5] = [
    ("k", Access::Read),
    ("k", Access::Write),
    ("theirs", Access::Write),
    ("bound", Access::Write),
    ("bound", Access::Read),
];
const READ_K: usize = 1;
const WRITE_K: usize = 2;
const WRITE_THEIRS: usize = 4;
const WRITE_BOUND: usize = 8;
const READ_BOUND: usize = 16;

/// What a transaction can contain, with the permissions that it needs.
fn parts() -> Vec<(Txn, usize)> {
    let of = |op: Op| Txn { success: vec![op], ..Txn::default() };
    let delete = |range, prev| Op::DeleteRange(DeleteRange { range, prev });
    let keep = |key| Put { lease: PutLease::Keep, ..put(key) };
    let compare =
        Compare { range: one("k"), result: CompareResult::Equal, target: CompareTarget::Version(1) };
    vec![
        (Txn { compare: vec![compare], ..Txn::default() }, READ_K),
        (of(Op::Range(Range::plain(one("k")))), READ_K),
        (of(Op::Range(Range { count_only: true, ..Range::plain(one("k")) })), READ_K),
        (of(Op::Put(put("k"))), WRITE_K),
        (of(Op::Put(Put { prev: true, ..put("k") })), WRITE_K | READ_K),
        (of(Op::Put(Put { value: None, ..put("k") })), WRITE_K),
        (of(Op::Put(put_on("k", OWN))), WRITE_K),
        (of(Op::Put(put_on("k", THEIRS))), WRITE_K | WRITE_THEIRS | WRITE_BOUND),
        (of(Op::Put(keep("k"))), WRITE_K),
        (of(Op::Put(keep("bound"))), WRITE_BOUND),
        (of(delete(one("k"), false)), WRITE_K),
        (of(delete(one("k"), true)), WRITE_K | READ_K),
        (of(delete(one("bound"), true)), WRITE_BOUND | READ_BOUND),
    ]
}

/// The same as the only operation of another transaction, in either branch. Only one of them is executed.
fn nested(txn: &Txn) -> [Txn; 2] {
    let op = || vec![Op::Txn(Box::new(txn.clone()))];
    [Txn { success: op(), ..Txn::default() }, Txn { failure: op(), ..Txn::default() }]
}

/// CVE-2026-33343: etcd did not check operations in nested transactions. CVE-2026-44283: it returned previous values without read
/// permission, and attached keys to the leases of others inside transactions.
#[test]
fn each_operation_needs_its_permissions_at_each_depth() {
    for granted in 0..1 << GRANTABLE.len() {
        let is_granted = |bit: usize| granted & (1 << bit) != 0;
        // Read and write permission for one key are one permission.
        let mut permissions: Vec<(KeyRange, Access)> = Vec::new();
        for (_, (key, access)) in GRANTABLE.iter().enumerate().filter(|(bit, _)| is_granted(*bit)) {
            match permissions.iter_mut().find(|(range, _)| *range == one(key)) {
                Some((_, both)) => *both = Access::ReadWrite,
                None => permissions.push((one(key), *access)),
            }
        }
        for (txn, needed) in parts() {
            let plain = match (&txn.compare[..], &txn.success[..]) {
                ([], [Op::Put(put)]) => Some(Write::put(put.clone())),
                ([], [Op::DeleteRange(delete)]) => Some(Write::DeleteRange(delete.clone())),
                _ => None,
            };
            let deeper = nested(&txn);
            let deepest = deeper.iter().flat_map(nested);
            let txns = [txn.clone()].into_iter().chain(deeper.clone()).chain(deepest);
            for write in plain.into_iter().chain(txns.map(Write::txn)) {
                let mut state = store(&permissions);
                let expected =
                    if granted & needed == needed { None } else { Some(Refusal::PermissionDenied) };
                if let Write::Txn(txn) = &write {
                    assert_eq!(
                        state.may_execute(Some("ann"), txn).err(),
                        expected,
                        "{permissions:?}: {txn:?}"
                    );
                }
                let revision = state.revision();
                let applied = apply(&mut state, Some("ann"), write.clone());
                assert_eq!(applied.reply.err(), expected, "{permissions:?}: {write:?}");
                assert!(expected.is_none() || (state.revision() == revision && applied.changes.is_empty()));
            }
        }
    }
}

fn lease_with(id: i64, resource: &'static str, keys: &[&'static str]) -> NewLease {
    let details = LeaseDetails { resource: resource.into(), ..LeaseDetails::default() };
    let keys = keys.iter().map(|key| ((*key).into(), "v".into())).collect();
    NewLease { keys, ..NewLease::new(child_of(LeaseId::NONE, id).with(details)) }
}

fn renewal(ids: &[LeaseId]) -> Write {
    Write::renew(Renewal { ids: ids.into(), ttl: None, at_least: Nanos::ZERO })
}

fn span(start: &'static str, end: &'static str) -> KeyRange {
    KeyRange::Span { start: start.into(), end: end.into() }
}

/// Each write besides those in transactions, and the permission that it needs besides others that `ann` has. `None`: she can never do it.
fn writes() -> Vec<(Write, Option<KeyRange>)> {
    let peer_urls = || vec!["http://x".to_owned()];
    let add =
        MemberChange::Add { id: MemberId(9), peer_urls: peer_urls(), is_learner: false, learners_max: 1 };
    let publish = MemberChange::Publish { id: MemberId(9), name: String::new(), client_urls: Vec::new() };
    let change_password = AuthChange::SetPassword {
        name: "ann".into(),
        password: tenure_state::command::PasswordHash("x".into()),
    };
    let alarm = |action, alarm| Write::Alarm { action, member: MemberId(1), alarm };
    let revoke_all = |ids: &[LeaseId]| Write::RevokeAll { ids: ids.into(), reason: String::new() };
    let grant_all = |leases: &[NewLease]| Write::grant_all(leases.into());
    let all = || Some(span("b", "u"));
    vec![
        (renewal(&[THEIRS]), all()),
        (renewal(&[OWN, THEIRS]), all()),
        (Write::Revoke { id: THEIRS }, all()),
        (Write::Revoke { id: ABOVE }, all()),
        (revoke_all(&[OWN, ABOVE]), all()),
        (
            grant_all(&[lease_with(20, "", &[]), lease_with(21, "", &["new", "newer"])]),
            Some(span("new", "o")),
        ),
        (grant_all(&[lease_with(20, "locks", &[])]), Some(span("locks/", "locks0"))),
        (Write::grant_terms(child_of(ABOVE, 20)), None),
        (grant_all(&[NewLease::new(child_of(THEIRS, 20))]), None),
        (alarm(AlarmAction::Activate, Alarm::NoSpace), None),
        (alarm(AlarmAction::Deactivate, Alarm::NoSpace), None),
        (Write::compact(Revision(2)), None),
        (Write::Member(add), None),
        (Write::Member(publish), None),
        (Write::Auth(AuthChange::Disable), None),
        (Write::Auth(change_password), None),
    ]
}

/// etcd once deleted keys with a lease without permission for them, and let users renew the leases of others.
#[test]
fn other_writes_need_their_permissions() {
    for (write, needed) in writes() {
        let mut state = store(&[(span("a", "z"), Access::Read)]);
        assert_eq!(
            apply(&mut state, Some("ann"), write.clone()).reply,
            Err(Refusal::PermissionDenied),
            "{write:?}"
        );
        let denied = |reply| reply == Err(Refusal::PermissionDenied);
        assert!(!denied(apply(&mut state, Some("root"), write.clone()).reply), "{write:?}");
        let everything = [(KeyRange::From(Bytes::from_static(&[0])), Access::ReadWrite)];
        let mut state = store(&everything);
        assert_eq!(
            denied(apply(&mut state, Some("ann"), write.clone()).reply),
            needed.is_none(),
            "{write:?}"
        );
        if let Some(range) = needed {
            let mut state = store(&[(range, Access::Write)]);
            let reply = apply(&mut state, Some("ann"), write.clone()).reply;
            assert!(reply.is_ok(), "{write:?}: {reply:?}");
        }
    }
}

#[test]
fn requests_without_keys_need_no_permission() {
    for write in [
        Write::grant(LeaseId(20), Nanos::from_secs(60)),
        Write::grant_terms(child_of(OWN, 20)),
        Write::grant_all(vec![
            NewLease::new(child_of(LeaseId::NONE, 20)),
            NewLease::new(child_of(LeaseId(20), 21)),
        ]),
        renewal(&[OWN, LeaseId(99)]),
        Write::Revoke { id: OWN },
        Write::txn(Txn::default()),
    ] {
        let reply = apply(&mut store(&[]), Some("ann"), write.clone()).reply;
        assert!(reply.is_ok(), "{write:?}: {reply:?}");
    }
}

/// CVE-2026-33413: etcd did this for clients that had not logged in.
#[test]
fn clients_that_have_not_logged_in_may_do_nothing() {
    let txns = parts().into_iter().map(|(txn, _)| Write::txn(txn));
    let grant = Write::grant(LeaseId(20), Nanos::from_secs(60));
    for write in txns.chain(writes().into_iter().map(|(write, _)| write)).chain([grant]) {
        let is_of_member = matches!(
            write,
            Write::Compact { .. }
                | Write::Alarm { action: AlarmAction::Activate, .. }
                | Write::Member(MemberChange::Publish { .. })
        );
        let mut state = store(&[]);
        let refused = apply(&mut state, None, write.clone()).reply == Err(Refusal::UserEmpty);
        assert_eq!(refused, !is_of_member, "{write:?}");
        let deleted = apply(&mut state, Some("bob"), write.clone()).reply;
        assert_eq!(deleted, Err(Refusal::PermissionDenied), "{write:?}");
    }
    let state = store(&[]);
    assert_eq!(state.may_read(None, &one("k")), Err(Refusal::UserEmpty));
    assert_eq!(state.may_read(Some("bob"), &one("k")), Err(Refusal::PermissionDenied));
}

#[test]
fn commands_of_members_need_no_user() {
    let mut state = store(&[]);
    let disk = |action| Write::Alarm { action, member: MemberId(1), alarm: Alarm::DiskFull };
    let step = LeaseStep { renew: vec![THEIRS], limit: 9, may_expire: true };
    for command in [
        disk(AlarmAction::Activate).into(),
        disk(AlarmAction::Deactivate).into(),
        Write::compact(Revision(2)).into(),
        Command::Scrub { limit: 9 },
        Command::LeaseStep(step),
        Command::TakeOver { grace: Nanos::ZERO },
        Command::Nothing,
    ] {
        let reply = apply(&mut state, None, command.clone()).reply;
        assert!(reply.is_ok(), "{command:?}: {reply:?}");
    }
}

/// Otherwise, anyone could raise the alarm that refuses the writes of all others.
#[test]
fn permissions_come_before_alarms() {
    let mut state = store(&[]);
    let alarm = Write::Alarm { action: AlarmAction::Activate, member: MemberId(1), alarm: Alarm::NoSpace };
    done(&mut state, "root", alarm);
    let reply = |state: &mut State, user| apply(state, user, Write::put(put("k"))).reply;
    assert_eq!(reply(&mut state, Some("ann")), Err(Refusal::PermissionDenied));
    assert_eq!(reply(&mut state, None), Err(Refusal::UserEmpty));
    assert_eq!(reply(&mut state, Some("root")), Err(Refusal::NoSpace));
}

/// CVE-2023-32082: etcd showed the names of keys to users who may not read them.
#[test]
fn users_see_their_own_leases_and_those_whose_keys_they_may_read() {
    let may_see = |state: &State, lease| state.may_see(Some("ann"), lease).is_ok();
    let state = store(&[(one("theirs"), Access::Read)]);
    assert!(may_see(&state, OWN) && !may_see(&state, THEIRS));
    let state = store(&[(one("theirs"), Access::Read), (one("bound"), Access::Read)]);
    assert!(may_see(&state, THEIRS));
    let state = store(&[(span("b", "u"), Access::Write)]);
    assert!(!may_see(&state, THEIRS) && state.may_renew(Some("ann"), &[THEIRS]).is_ok());
    // It has no keys.
    assert!(!may_see(&state, ABOVE) && state.may_see(Some("root"), ABOVE).is_ok());
}

/// The lease belongs to whom the entry names, whatever the request says.
#[test]
fn nobody_can_grant_a_lease_in_the_name_of_another_user() {
    let mut state = store(&[]);
    let details = LeaseDetails { user: "root".into(), ..LeaseDetails::default() };
    let forged = NewLease::new(child_of(LeaseId::NONE, 20).with(details));
    done(&mut state, "ann", Write::grant_all(vec![forged]));
    let user = |id| state.lease(id).expect("it exists").terms.details().user.clone();
    assert_eq!([user(LeaseId(20)), user(OWN), user(THEIRS)], ["ann", "ann", "root"]);
}

/// etcd#11651 and #14571: members decided differently, because each had its own cache of permissions.
#[test]
fn a_restored_member_decides_as_before() {
    let permissions = [(one("k"), Access::Write), (span("a", "c"), Access::Read)];
    let state = store(&permissions);
    let mut loader = State::load(state.meta());
    state.auth().users().cloned().for_each(|user| loader.user(user));
    state.auth().roles().cloned().for_each(|role| loader.role(role));
    let restored = loader.finish().expect("the rows are sound");
    for range in [one("k"), one("a"), span("a", "c"), span("a", "d")] {
        for user in [None, Some("ann"), Some("root"), Some("bob")] {
            assert_eq!(restored.may_read(user, &range), state.may_read(user, &range));
        }
    }
    assert!(restored.auth().users().eq(state.auth().users()));
}

#[test]
fn everything_is_allowed_while_authentication_is_disabled() {
    let mut state = store(&[]);
    done(&mut state, "root", Write::Auth(AuthChange::Disable));
    for user in [None, Some("ann"), Some("bob")] {
        assert!(apply(&mut state, user, Write::put(put("k"))).reply.is_ok());
        assert_eq!(state.may_read(user, &one("k")), Ok(()));
    }
}

fn upgraded(mut state: State) -> State {
    apply(&mut state, None, Command::UseFormat { format: RESERVED_FORMAT, history_id: None });
    state
}

#[test]
fn a_parent_is_protected_from_users_who_may_not_revoke_it() {
    let (weak, strong) = ([(one("k"), Access::Write)], [(span("b", "u"), Access::Write)]);
    // Entries of the older format keep their result.
    for (mut state, is_allowed) in
        [(upgraded(store(&weak)), false), (upgraded(store(&strong)), true), (store(&weak), true)]
    {
        let ttl = Nanos::from_millis(100);
        let shorten = Renewal { ids: vec![OWN, ABOVE], ttl: Some(ttl), at_least: Nanos::ZERO };
        let Reply::Renewed { renewed, .. } = done(&mut state, "ann", Write::renew(shorten)) else {
            panic!("a renewal")
        };
        assert_eq!([renewed[0].is_whole, renewed[1].is_whole], [true, is_allowed]);
        let is_short = |id| state.lease(id).expect("it exists").terms.ttl == ttl;
        assert_eq!([OWN, ABOVE].map(is_short), [true, is_allowed]);

        let txn = Txn { success: vec![Op::Put(put_on("k", ABOVE))], ..Txn::default() };
        for attach in [Write::put(put_on("k", ABOVE)), Write::txn(txn)] {
            assert_eq!(apply(&mut state, Some("ann"), attach).reply.is_ok(), is_allowed);
        }
    }
}

fn reserve(parent: LeaseId, id: LeaseId) -> Write {
    let details = LeaseDetails { reserved: true, ..LeaseDetails::default() };
    Write::grant_all(vec![NewLease::new(child_of(parent, id.0).with(details))])
}

#[test]
fn only_its_user_and_root_change_a_reserved_lease() {
    let id = LeaseId(20);
    for write in [
        renewal(&[id]),
        Write::put(put_on("k", id)),
        Write::grant_terms(child_of(id, 21)),
        Write::Revoke { id },
        Write::RevokeAll { ids: vec![OWN], reason: String::new() },
    ] {
        for (owner, user, refusal) in
            [("ann", "ann", None), ("ann", "root", None), ("root", "ann", Some(Refusal::PermissionDenied))]
        {
            let mut state = upgraded(store(&[(span("a", "z"), Access::ReadWrite)]));
            done(&mut state, owner, reserve(OWN, id));
            assert_eq!(state.may_renew(Some(user), &[id]).err(), refusal);
            assert_eq!(
                apply(&mut state, Some(user), write.clone()).reply.err(),
                refusal,
                "{user}: {write:?}"
            );
        }
    }
}

#[test]
fn ended_leases_name_the_user_who_revoked_them_once_all_members_can() {
    for (mut state, expected) in [(store(&[]), None), (upgraded(store(&[])), Some("root"))] {
        let ended = apply(&mut state, Some("root"), Write::Revoke { id: ABOVE }).ended;
        assert_eq!(ended.iter().map(|lease| lease.revoked_by.as_deref()).collect::<Vec<_>>(), [expected; 2]);
    }
}

#[test]
fn a_prefix_matches_only_keys_that_the_user_may_read() {
    let state = store(&[(one("a"), Access::Read), (one("c"), Access::Read), (one("theirs"), Access::Read)]);
    let matches = |prefix: &str| state.sees_key_with(Some("ann"), THEIRS, prefix.as_bytes());
    assert_eq!(["", "th", "b", "bound", "c"].map(matches), [true, true, false, false, false]);
}

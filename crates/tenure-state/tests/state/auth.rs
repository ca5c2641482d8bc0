//! The rules for users and roles, and which keys permissions cover.

use std::collections::BTreeSet;

use bytes::Bytes;
use proptest::prelude::*;
use tenure_state::State;
use tenure_state::applied::{Applied, AuthRow, AuthSettings, Change, Progress, Reply};
use tenure_state::auth::TOKENS_MAX;
use tenure_state::command::{
    Access, AuthChange, Command, Entry, LeaseStep, PasswordHash, Stamp, TokenHash, Write,
};
use tenure_state::ids::Nanos;
use tenure_state::key::KeyRange;
use tenure_state::refusal::Refusal;

fn apply(state: &mut State, change: AuthChange) -> Applied {
    let entry =
        Entry { user: Some("root".into()), ..Entry::new(state.applied() + 1, 1, Write::Auth(change)) };
    let Progress::Done(applied) = state.apply(&entry) else { panic!("it takes one turn") };
    state.assert_invariants();
    applied
}

#[track_caller]
fn change(state: &mut State, change: AuthChange) {
    assert_eq!(apply(state, change).reply, Ok(Reply::Auth { revision: state.revision() }));
}

#[track_caller]
fn refuse(state: &mut State, change: AuthChange, why: Refusal) {
    let before = (state.digest(), state.fingerprint());
    let applied = apply(state, change);
    assert_eq!((applied.reply, applied.changes), (Err(why), Vec::new()));
    assert_eq!((state.digest(), state.fingerprint()), before);
}

fn hash(text: &'static str) -> PasswordHash {
    PasswordHash(text.into())
}

fn add_user(name: &str) -> AuthChange {
    AuthChange::AddUser { name: name.into(), password: Some(hash("secret")) }
}

fn add_role(name: &str) -> AuthChange {
    AuthChange::AddRole { name: name.into() }
}

fn grant_role(user: &str, role: &str) -> AuthChange {
    AuthChange::GrantRole { user: user.into(), role: role.into() }
}

fn revoke_role(user: &str, role: &str) -> AuthChange {
    AuthChange::RevokeRole { user: user.into(), role: role.into() }
}

fn range(key: &str, end: &str) -> KeyRange {
    KeyRange::new(Bytes::copy_from_slice(key.as_bytes()), Bytes::copy_from_slice(end.as_bytes()))
}

fn grant(role: &str, range: KeyRange, access: Access) -> AuthChange {
    AuthChange::GrantPermission { role: role.into(), range, access }
}

fn settings(enabled: bool, revision: u64) -> AuthSettings {
    AuthSettings { enabled, revision }
}

/// With user and role `root`, user `ann` and role `staff`. Users must log in.
fn enabled() -> State {
    let mut state = State::new();
    for step in [
        add_user("root"),
        add_role("root"),
        grant_role("root", "root"),
        add_user("ann"),
        add_role("staff"),
        AuthChange::Enable,
    ] {
        change(&mut state, step);
    }
    state
}

#[test]
fn users_can_only_be_required_to_log_in_if_root_can() {
    let mut state = State::new();
    refuse(&mut state, AuthChange::Enable, Refusal::NoRootUser);
    change(&mut state, add_user("root"));
    refuse(&mut state, AuthChange::Enable, Refusal::NoRootRole);
    change(&mut state, grant_role("root", "root"));
    change(&mut state, AuthChange::Enable);
    assert_eq!(state.auth().settings(), settings(true, 3));
}

#[test]
fn nobody_can_remove_root_while_users_must_log_in() {
    let user = || AuthChange::DeleteUser { name: "root".into() };
    let role = || AuthChange::DeleteRole { name: "root".into() };
    let mut state = enabled();
    for forbidden in [user(), role(), revoke_role("root", "root")] {
        refuse(&mut state, forbidden, Refusal::InvalidAuthManagement);
    }
    change(&mut state, AuthChange::Disable);
    for allowed in [revoke_role("root", "root"), role(), user()] {
        change(&mut state, allowed);
    }
}

#[test]
fn other_changes_are_refused_for_the_same_reasons_as_on_etcd() {
    let mut state = enabled();
    let one = || range("a", "");
    change(&mut state, grant("staff", one(), Access::Read));
    let delete_user = AuthChange::DeleteUser { name: "bob".into() };
    let delete_role = AuthChange::DeleteRole { name: "guests".into() };
    let set_password = AuthChange::SetPassword { name: "bob".into(), password: hash("x") };
    let revoke = |role: &str, range| AuthChange::RevokePermission { role: role.into(), range };
    for (refused, why) in [
        (add_user(""), Refusal::UserEmpty),
        (add_user("ann"), Refusal::UserExists),
        (delete_user, Refusal::UserNotFound),
        (set_password, Refusal::UserNotFound),
        (grant_role("bob", "staff"), Refusal::UserNotFound),
        (revoke_role("bob", "staff"), Refusal::UserNotFound),
        (grant_role("ann", "guests"), Refusal::RoleNotFound),
        (revoke_role("ann", "staff"), Refusal::RoleNotGranted),
        (add_role(""), Refusal::RoleEmpty),
        (add_role("staff"), Refusal::RoleExists),
        (delete_role, Refusal::RoleNotFound),
        (grant("guests", one(), Access::Read), Refusal::RoleNotFound),
        (grant("staff", range("", ""), Access::Read), Refusal::InvalidAuthManagement),
        (grant("staff", range("b", "a"), Access::Read), Refusal::InvalidAuthManagement),
        (revoke("guests", one()), Refusal::RoleNotFound),
        (revoke("staff", range("a", "b")), Refusal::PermissionNotGranted),
    ] {
        refuse(&mut state, refused, why);
    }
}

#[test]
fn the_revision_grows_with_each_change_of_users_and_roles() {
    let mut state = enabled();
    // Enabling does not count, as on etcd.
    assert_eq!(state.auth().settings(), settings(true, 6));
    change(&mut state, grant_role("ann", "staff"));
    assert_eq!(state.auth().settings(), settings(true, 7));
    let applied = apply(&mut state, grant_role("ann", "staff"));
    assert_eq!((applied.changes, state.auth().settings()), (Vec::new(), settings(true, 7)), "it had it");
    change(&mut state, AuthChange::Disable);
    change(&mut state, AuthChange::Disable);
    assert_eq!(state.auth().settings(), settings(false, 8));
    assert_eq!(state.revision(), State::new().revision(), "keys do not change");
}

#[test]
fn a_deleted_role_is_taken_from_all_users() {
    let mut state = enabled();
    change(&mut state, grant_role("ann", "staff"));
    change(&mut state, grant("staff", range("a", ""), Access::Read));
    assert_eq!(state.may_read(Some("ann"), &range("a", "")), Ok(()));
    let applied = apply(&mut state, AuthChange::DeleteRole { name: "staff".into() });
    assert!(matches!(
        &applied.changes[..],
        [Change::Auth(AuthRow::RoleGone(6)), Change::Auth(AuthRow::User(ann))] if ann.roles.is_empty()
    ));
    // It does not come back with a new role of this name.
    change(&mut state, add_role("staff"));
    change(&mut state, grant("staff", range("a", ""), Access::Read));
    assert_eq!(state.may_read(Some("ann"), &range("a", "")), Err(Refusal::PermissionDenied));
}

#[test]
fn a_permission_replaces_the_one_for_the_same_range() {
    let mut state = enabled();
    change(&mut state, grant("staff", range("a", "c"), Access::ReadWrite));
    change(&mut state, grant("staff", range("a", "c"), Access::Write));
    change(&mut state, grant("staff", range("a", ""), Access::Read));
    let permissions = &state.auth().role("staff").expect("it exists").permissions;
    assert!(permissions.iter().eq([(&range("a", ""), &Access::Read), (&range("a", "c"), &Access::Write)]));
}

#[test]
fn a_user_without_a_password_can_get_one() {
    let mut state = enabled();
    change(&mut state, AuthChange::AddUser { name: "bob".into(), password: None });
    for name in ["ann", "bob"] {
        change(&mut state, AuthChange::SetPassword { name: name.into(), password: hash("new") });
    }
    let password = |name| state.auth().user(name).expect("the user exists").password.clone();
    assert_eq!((password("ann"), password("bob")), (Some(hash("new")), Some(hash("new"))));
}

/// A user who is deleted and added again is another user. Tokens can tell by the number.
#[test]
fn a_new_user_with_the_name_of_an_old_one_has_another_number_and_no_roles() {
    let mut state = enabled();
    change(&mut state, grant_role("ann", "staff"));
    let before = state.auth().user("ann").expect("the user exists").id;
    change(&mut state, AuthChange::DeleteUser { name: "ann".into() });
    change(&mut state, add_user("ann"));
    let after = state.auth().user("ann").expect("the user exists");
    assert!(after.id > before && after.roles.is_empty());
}

/// CVE-2021-28235 and CVE-2020-15115: etcd printed passwords and tokens.
fn login(user: &str, password: &'static str, token: u8) -> AuthChange {
    let (password, token) = (hash(password), TokenHash([token; 32]));
    AuthChange::Login { user: user.into(), password, token, ttl: Nanos::from_secs(300) }
}

fn owner(state: &State, token: u8) -> Option<&str> {
    state.token(&TokenHash([token; 32])).map(|token| token.user.as_str())
}

/// Advances the lease clock.
fn pass(state: &mut State, to: Nanos) {
    let step = LeaseStep { renew: Vec::new(), limit: 10, may_expire: true };
    let stamp = Some(Stamp { term: 1, clock: to });
    let entry = Entry { stamp, ..Entry::new(state.applied() + 1, 1, Command::LeaseStep(step)) };
    assert!(matches!(state.apply(&entry), Progress::Done(Applied { reply: Ok(_), .. })));
    state.assert_invariants();
}

#[test]
fn a_token_lasts_until_it_is_not_used_for_its_ttl() {
    let mut state = enabled();
    refuse(&mut state, login("ann", "other", 1), Refusal::LoginFailed);
    refuse(&mut state, login("bob", "secret", 1), Refusal::LoginFailed);
    let revision = state.auth().settings().revision;
    change(&mut state, login("ann", "secret", 1));
    change(&mut state, login("ann", "secret", 2));
    assert!(state.needs_clock());
    pass(&mut state, Nanos::from_secs(299));
    change(&mut state, AuthChange::RenewToken { token: TokenHash([2; 32]) });
    pass(&mut state, Nanos::from_secs(300));
    assert_eq!((owner(&state, 1), owner(&state, 2)), (None, Some("ann")));
    refuse(&mut state, AuthChange::RenewToken { token: TokenHash([1; 32]) }, Refusal::InvalidToken);
    pass(&mut state, Nanos::from_secs(600));
    assert_eq!((owner(&state, 2), state.needs_clock()), (None, false));
    assert_eq!(state.auth().settings().revision, revision, "permissions did not change");
}

#[test]
fn a_new_password_and_the_end_of_a_user_end_all_tokens() {
    let mut state = enabled();
    change(&mut state, add_user("bob"));
    change(&mut state, login("ann", "secret", 1));
    change(&mut state, login("bob", "secret", 2));
    change(&mut state, AuthChange::SetPassword { name: "ann".into(), password: hash("new") });
    assert_eq!((owner(&state, 1), owner(&state, 2)), (None, Some("bob")));
    refuse(&mut state, login("ann", "secret", 1), Refusal::LoginFailed);
    change(&mut state, login("ann", "new", 1));
    for name in ["ann", "bob"] {
        change(&mut state, AuthChange::DeleteUser { name: name.into() });
        change(&mut state, add_user(name));
    }
    assert_eq!((owner(&state, 1), owner(&state, 2)), (None, None));
    change(&mut state, AuthChange::Disable);
    refuse(&mut state, login("ann", "secret", 1), Refusal::AuthNotEnabled);
}

#[test]
fn a_user_with_too_many_tokens_loses_the_oldest() {
    let mut state = enabled();
    change(&mut state, add_user("bob"));
    change(&mut state, login("bob", "secret", 255));
    let token = |number: usize| {
        let mut token = [0; 32];
        token[..8].copy_from_slice(&number.to_be_bytes());
        TokenHash(token)
    };
    for number in 0..=TOKENS_MAX {
        let (user, password) = ("ann".into(), hash("secret"));
        let entry = Write::Auth(AuthChange::Login { user, password, token: token(number), ttl: Nanos(1) });
        assert!(matches!(state.apply(&Entry::new(state.applied() + 1, 1, entry)), Progress::Done(_)));
    }
    assert!(state.token(&token(0)).is_none() && state.token(&token(1)).is_some());
    assert_eq!(owner(&state, 255), Some("bob"));
}

#[test]
fn password_hashes_are_never_printed() {
    let state = enabled();
    let user = state.auth().user("ann").expect("the user exists");
    let command = Command::from(Write::Auth(add_user("ann")));
    for text in [format!("{user:?}"), format!("{command:?}")] {
        assert!(text.contains("PasswordHash(..)") && !text.contains("secret"), "{text}");
    }
}

#[test]
fn each_change_of_users_and_roles_changes_the_fingerprint() {
    let mut state = State::new();
    let mut seen = BTreeSet::from([(state.fingerprint(), state.digest())]);
    let name = || "ann".to_owned();
    for step in [
        add_user("root"),
        grant_role("root", "root"),
        AuthChange::Enable,
        add_user("ann"),
        AuthChange::SetPassword { name: name(), password: hash("new") },
        add_role("staff"),
        grant_role("ann", "staff"),
        grant("staff", range("a", ""), Access::Read),
        grant("staff", range("a", ""), Access::Write),
        grant("staff", range("a", "\0"), Access::Write),
        grant("staff", range("a", "b"), Access::Write),
        revoke_role("ann", "staff"),
        AuthChange::DeleteRole { name: "staff".into() },
        AuthChange::DeleteUser { name: name() },
        AuthChange::Disable,
    ] {
        let text = format!("{step:?}");
        change(&mut state, step);
        let new = (state.fingerprint(), state.digest());
        let is_known = seen.iter().any(|old| old.0 == new.0 || old.1 == new.1);
        assert!(!is_known, "{text}");
        seen.insert(new);
    }
}

/// GHSA-xg4h-6gfc-h4m8: on etcd, `range_end` `"\0"` turned a permission for one key into one for all keys after it.
#[test]
fn a_permission_for_one_key_does_not_cover_the_keys_after_it() {
    let mut state = enabled();
    change(&mut state, grant_role("ann", "staff"));
    change(&mut state, grant("staff", range("a", ""), Access::Read));
    let may = |end| state.may_read(Some("ann"), &range("a", end)).is_ok();
    assert!(may("") && !may("\0") && !may("b") && !may("a\0\0"));
    // As on etcd, this range has only the key `a`.
    assert!(may("a\0"));
}

/// All keys that can be between the ends of the ranges below.
fn universe() -> Vec<Vec<u8>> {
    let mut keys = vec![Vec::new()];
    for len in 0..3 {
        let longer: Vec<_> = keys.iter().filter(|key| key.len() == len).cloned().collect();
        keys.extend(longer.iter().flat_map(|key| [0, b'a', b'b'].map(|next| [&key[..], &[next]].concat())));
    }
    keys
}

fn key() -> impl Strategy<Value = Bytes> {
    prop::collection::vec(prop::sample::select(b"ab".to_vec()), 1..3).prop_map(Bytes::from)
}

fn any_range() -> impl Strategy<Value = KeyRange> {
    let end = prop_oneof![Just(Bytes::new()), Just(Bytes::from_static(&[0])), key(), key(), key()];
    (key(), end).prop_map(|(key, end)| KeyRange::new(key, end))
}

proptest! {
    /// The roles of a user together allow a range if they allow each of its keys.
    #[test]
    fn permissions_cover_a_range_if_they_cover_all_its_keys(
        permissions in prop::collection::vec(
            (0..3_usize, any_range(), prop::sample::select(vec![Access::Read, Access::Write, Access::ReadWrite])),
            0..8,
        ),
        asked in any_range(),
    ) {
        let mut state = enabled();
        let roles = ["x", "y", "z"];
        for role in roles {
            change(&mut state, add_role(role));
        }
        // Nobody has the third role.
        change(&mut state, grant_role("ann", "x"));
        change(&mut state, grant_role("ann", "y"));
        let mut granted: Vec<(usize, KeyRange, Access)> = Vec::new();
        for (role, range, access) in permissions {
            if !range.is_empty() {
                change(&mut state, grant(roles[role], range.clone(), access));
                granted.retain(|(other, known, _)| (*other, known) != (role, &range));
                granted.push((role, range, access));
            }
        }
        let may_read = |key: &[u8]| {
            granted.iter().any(|(role, range, access)| *role < 2 && access.reads() && range.contains(key))
        };
        let expected = if asked.is_empty() {
            may_read(asked.start())
        } else {
            universe().iter().filter(|key| asked.contains(key)).all(|key| may_read(key))
        };
        prop_assert_eq!(state.may_read(Some("ann"), &asked).is_ok(), expected);
    }
}

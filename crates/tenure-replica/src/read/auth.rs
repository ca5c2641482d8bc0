//! Answers questions about users, roles and tokens, and decides who may read what.

use std::sync::Arc;

use tenure_state::State;
use tenure_state::key::KeyRange;
use tenure_state::refusal::Refusal;

use crate::effect::{AuthAnswer, TokenInfo};
use crate::input::{AuthRead, Rank, Read};

/// Whether a user may ask this. Lists leave out what the user may not see.
pub(crate) fn permit(state: &State, user: Option<&str>, read: &Read) -> Result<(), Refusal> {
    match read {
        Read::Range(range) => state.may_read(user, &range.range),
        Read::LastChange { key } => state.may_read(user, &KeyRange::One(key.clone())),
        Read::Txn(txn) => state.may_execute(user, txn),
        // As on etcd, only the keys are secret.
        Read::TimeToLive { id, keys: true } => state.may_see(user, *id),
        Read::TimeToLive { keys: false, .. }
        | Read::Leases
        | Read::LeaseTable(_)
        | Read::Queues(_)
        | Read::Timeline { .. }
        | Read::CachePrefixes
        | Read::LeaseChanges { .. }
        | Read::LatenessChanges { .. } => state.may_connect(user),
        Read::HashKv { .. } | Read::Fingerprint => state.may_administer(user),
        Read::Auth(read) => match read {
            AuthRead::User(name) => state.may_see_user(user, name),
            AuthRead::Role(name) => state.may_see_role(user, name),
            AuthRead::Users | AuthRead::Roles | AuthRead::Permission(Rank::Root) => {
                state.may_administer(user)
            }
            AuthRead::Permission(Rank::User) | AuthRead::Unrenewable(_) => state.may_connect(user),
            // As on etcd, all may ask whether they must log in. The server needs the others to find out who asks.
            AuthRead::Settings | AuthRead::Password { .. } | AuthRead::Token(_) => Ok(()),
        },
        // For the server itself, which asks for permission before it answers clients.
        Read::Barrier | Read::Status | Read::ReleaseHash(_) => Ok(()),
    }
}

pub(super) fn answer(state: &State, user: Option<&str>, read: AuthRead) -> Result<AuthAnswer, Refusal> {
    let auth = state.auth();
    Ok(match read {
        AuthRead::Unrenewable(ids) => AuthAnswer::Unrenewable(state.unrenewable(user, &ids)),
        AuthRead::Permission(_) => AuthAnswer::Permitted,
        AuthRead::Settings => AuthAnswer::Settings(auth.settings()),
        AuthRead::User(name) => AuthAnswer::User(auth.user(&name).ok_or(Refusal::UserNotFound)?.clone()),
        AuthRead::Users => AuthAnswer::Names(auth.users().map(|user| user.name.clone()).collect()),
        AuthRead::Role(name) => AuthAnswer::Role(auth.role(&name).ok_or(Refusal::RoleNotFound)?.clone()),
        AuthRead::Roles => AuthAnswer::Names(auth.roles().map(|role| role.name.clone()).collect()),
        AuthRead::Password { user } => {
            AuthAnswer::Password(auth.user(&user).and_then(|user| user.password.clone()))
        }
        AuthRead::Token(hash) => AuthAnswer::Token(state.token(&hash).map(|token| TokenInfo {
            user: Arc::from(token.user.as_str()),
            ttl: token.ttl,
            remaining: token.deadline.saturating_sub(state.clock()),
        })),
    })
}

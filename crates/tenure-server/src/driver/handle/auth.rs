//! The methods of [`Handle`] for users, roles and tokens.

use tenure_replica::effect::{Answer, AuthAnswer, TokenInfo};
use tenure_replica::input::{AuthRead, Consistency, Rank, Read};
use tenure_state::applied::{AuthSettings, Reply, Role, User};
use tenure_state::command::{AuthChange, PasswordHash, TokenHash, Write};

use super::{Handle, only};
use crate::driver::to_loop::Answered;

impl Handle {
    /// Changes users, roles, or whether users must log in.
    pub(crate) async fn change_auth(&self, change: AuthChange) -> Answered<()> {
        self.write(Write::Auth(change), only!(Reply::Auth { revision } => (revision, ()))).await
    }

    /// Keeps a token from expiring.
    pub(crate) async fn renew_token(&self, token: TokenHash) -> Answered<()> {
        self.change_auth(AuthChange::RenewToken { token }).await
    }

    /// Fails unless the user has this rank. A serializable answer is from what this member knows.
    pub(crate) async fn permit(&self, rank: Rank, consistency: Consistency) -> Answered<()> {
        let read = Read::Auth(AuthRead::Permission(rank));
        self.read(read, consistency, only!(Answer::Auth(AuthAnswer::Permitted) => ())).await
    }

    pub(crate) async fn auth_settings(&self) -> Answered<AuthSettings> {
        let response = only!(Answer::Auth(AuthAnswer::Settings(settings)) => settings);
        self.read(Read::Auth(AuthRead::Settings), Consistency::Linearizable, response).await
    }

    pub(crate) async fn user(&self, name: String) -> Answered<User> {
        let response = only!(Answer::Auth(AuthAnswer::User(user)) => user);
        self.read(Read::Auth(AuthRead::User(name)), Consistency::Linearizable, response).await
    }

    /// The same as far as this member knows. It needs no leader.
    pub(crate) async fn known_user(&self, name: String) -> Answered<User> {
        let response = only!(Answer::Auth(AuthAnswer::User(user)) => user);
        self.read(Read::Auth(AuthRead::User(name)), Consistency::Serializable, response).await
    }

    /// The names of all users.
    pub(crate) async fn users(&self) -> Answered<Vec<String>> {
        let response = only!(Answer::Auth(AuthAnswer::Names(names)) => names);
        self.read(Read::Auth(AuthRead::Users), Consistency::Linearizable, response).await
    }

    pub(crate) async fn role(&self, name: String) -> Answered<Role> {
        let response = only!(Answer::Auth(AuthAnswer::Role(role)) => role);
        self.read(Read::Auth(AuthRead::Role(name)), Consistency::Linearizable, response).await
    }

    /// The names of all roles.
    pub(crate) async fn roles(&self) -> Answered<Vec<String>> {
        let response = only!(Answer::Auth(AuthAnswer::Names(names)) => names);
        self.read(Read::Auth(AuthRead::Roles), Consistency::Linearizable, response).await
    }

    /// The hash of a user's password. `None` if the user does not exist, or has none.
    pub(crate) async fn password(&self, user: String) -> Answered<Option<PasswordHash>> {
        let response = only!(Answer::Auth(AuthAnswer::Password(password)) => password);
        self.read(Read::Auth(AuthRead::Password { user }), Consistency::Linearizable, response).await
    }

    /// Whose token it is. `None` if it does not exist, or has expired.
    pub(crate) async fn token(
        &self,
        hash: TokenHash,
        consistency: Consistency,
    ) -> Answered<Option<TokenInfo>> {
        let response = only!(Answer::Auth(AuthAnswer::Token(token)) => token);
        self.read(Read::Auth(AuthRead::Token(hash)), consistency, response).await
    }
}

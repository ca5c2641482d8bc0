//! Logs in with a password or a token. All clones of a client share the login, and so do its clients for single members.
//!
//! A server can refuse a token at any time: it expires, and some changes to users make all tokens invalid. Then the next request logs in again.
//! If the server refuses the password, the client waits before it sends the password again. Otherwise, its background tasks would keep the server
//! busy, because checking a password takes much CPU time.

use std::{fmt, pin::Pin, sync::Arc, time::Duration};

use tenure_proto::etcdserverpb::{AuthenticateRequest, auth_client::AuthClient};
use tokio::sync::{Mutex, OwnedMutexGuard, watch};
use tonic::{Code, Status};

use super::{Client, Repeat, client_channel::Token};
use crate::{
    clock::{Deadline, Moment},
    error::{ClientError, Explanation, Failure, Reason},
};

/// The pause after a refused password. It starts with the minimum and doubles up to the maximum.
const REFUSAL_PAUSE_MIN: Duration = Duration::from_secs(1);
const REFUSAL_PAUSE_MAX: Duration = Duration::from_secs(60);

/// How a client proves who it is; see [`Client::with_login`].
#[derive(Clone)]
pub struct Login(Credentials);

#[derive(Clone)]
enum Credentials {
    Password { user: String, password: String },
    Token(String),
}

impl Login {
    /// A user name and its password. The client exchanges them for a token, and does so again when the token expires.
    pub fn password(user: impl Into<String>, password: impl Into<String>) -> Login {
        Login(Credentials::Password { user: user.into(), password: password.into() })
    }

    /// A token from elsewhere, such as a JWT. The client cannot replace it when it expires.
    pub fn token(token: impl Into<String>) -> Login {
        Login(Credentials::Token(token.into()))
    }
}

/// Without the secrets.
impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").finish_non_exhaustive()
    }
}

/// The login of a client and its clones.
#[derive(Clone)]
pub(super) enum Account {
    Token(Arc<Token>),
    User(Arc<User>),
}

pub(super) struct User {
    request: AuthenticateRequest,
    /// Sends the login requests. It has all endpoints, because the login is shared with clients for single members, which may be down.
    client: Client,
    state: Arc<Mutex<State>>,
    /// The server's answer to the last attempt of the current login, if it failed.
    login_error: watch::Sender<Option<Status>>,
}

#[derive(Default)]
struct State {
    token: Option<Arc<Token>>,
    refusal: Option<Refusal>,
}

/// The server did not accept the password.
struct Refusal {
    code: Code,
    message: Explanation,
    pause: Duration,
    /// Until then, the password is not sent again.
    until: Deadline,
}

impl Account {
    pub(super) fn new(login: Login, client: Client) -> Result<Account, ClientError> {
        let refuse = |why: &str| ClientError::Login { why: why.to_owned() };
        match login.0 {
            Credentials::Password { user, .. } if user.is_empty() => Err(refuse("the user name is empty")),
            Credentials::Password { user, password } => {
                let request = AuthenticateRequest { name: user, password };
                let (state, login_error) = Default::default();
                Ok(Account::User(Arc::new(User { request, client, state, login_error })))
            }
            Credentials::Token(text) => {
                let token = Token::new(&text)
                    .ok_or_else(|| refuse("the token is empty, or has characters that no token has"))?;
                Ok(Account::Token(Arc::new(token)))
            }
        }
    }

    /// Why a login has not succeeded yet, although the server answers.
    pub(super) fn login_error(&self) -> Option<ClientError> {
        let Account::User(user) = self else { return None };
        let status = user.login_error.borrow().clone()?;
        Some(ClientError::Server { code: status.code(), message: Explanation::of_status(&status) })
    }

    /// Whether the next request needs no login.
    pub(super) fn has_token(&self) -> bool {
        let Account::User(user) = self else { return false };
        user.state.try_lock().is_ok_and(|state| state.token.as_ref().is_some_and(|token| !token.is_refused()))
    }

    /// The token for the next request. Logs in if there is none.
    pub(super) async fn token(&self) -> Result<Arc<Token>, ClientError> {
        let user = match self {
            // It cannot be replaced, so a refusal concerns only the request that got it.
            Account::Token(token) => return Ok(Arc::new(token.fresh())),
            Account::User(user) => user,
        };
        let state = Arc::clone(&user.state).lock_owned().await;
        if let Some(token) = state.token.as_ref().filter(|token| !token.is_refused()) {
            return Ok(Arc::clone(token));
        }
        if let Some(refusal) = state.refusal.as_ref().filter(|refusal| !refusal.until.has_passed()) {
            return Err(ClientError::Server { code: refusal.code, message: refusal.message.clone() });
        }
        // In a task, because the renewal of a short lease does not wait as long as the server needs to check a password. The next attempt
        // then finds the token.
        let logged_in = tokio::spawn(log_in(Arc::clone(user), state)).await;
        logged_in.unwrap_or(Err(ClientError::SHUT_DOWN))
    }
}

/// Boxed, because this is itself a request, and the type of a future cannot contain itself.
fn log_in(
    user: Arc<User>,
    mut state: OwnedMutexGuard<State>,
) -> Pin<Box<dyn Future<Output = Result<Arc<Token>, ClientError>> + Send>> {
    Box::pin(async move {
        let answer = user.client.unary(Repeat::Harmless, |channel| {
            let request = user.request.clone();
            let login_error = &user.login_error;
            async move {
                let answer = AuthClient::new(channel).authenticate(request).await;
                let refusal = answer.as_ref().err().filter(|status| Failure::of(status) == Failure::Answered);
                login_error.send_replace(refusal.cloned());
                answer
            }
        });
        let answer = answer.await;
        user.login_error.send_replace(None);
        let token = match answer {
            Ok(response) => Token::new(&response.token)
                .ok_or(ClientError::Protocol { what: "the server returned an invalid token" })?,
            Err(error) if error.reason() == Some(Reason::AuthNotEnabled) => Token::not_needed(),
            Err(error) => {
                if let ClientError::Server { code, message } = &error
                    && !error.is_transient()
                {
                    let longer = |last: &Refusal| (last.pause * 2).min(REFUSAL_PAUSE_MAX);
                    let pause = state.refusal.as_ref().map_or(REFUSAL_PAUSE_MIN, longer);
                    let until = Deadline::new(Moment::now(), pause);
                    state.refusal = Some(Refusal { code: *code, message: message.clone(), pause, until });
                }
                return Err(error);
            }
        };
        let token = Arc::new(token);
        *state = State { token: Some(Arc::clone(&token)), refusal: None };
        Ok(token)
    })
}

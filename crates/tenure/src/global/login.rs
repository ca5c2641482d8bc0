//! The options for logging in. They are etcdctl's.

use std::fmt;

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use clap::Args;
use data_encoding::HEXLOWER;
use sha2::{Digest, Sha256};
use tenure_client::Login;

use super::from_env;
use crate::{exit::Failure, prompt};

/// Text that may contain a password. `Debug` hides it.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub String);

impl From<String> for Secret {
    fn from(text: String) -> Secret {
        Secret(text)
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

/// Splits `name:password`. A password may contain colons, and so may a name if its password is given elsewhere.
pub fn split(text: &str) -> (&str, Option<&str>) {
    text.split_once(':').map_or((text, None), |(name, password)| (name, Some(password)))
}

#[derive(Debug, Args)]
pub struct LoginOptions {
    /// User to log in as, or user:password. Without a password, the command asks for it
    /// [env: TENURE_USER, ETCDCTL_USER]
    // `session set` and `session end` have a --user with another meaning.
    #[arg(
        id = "login_user",
        long = "user",
        alias = "login-user",
        global = true,
        value_name = "NAME[:PASSWORD]"
    )]
    user: Option<Secret>,

    /// Password of --user. Then --user contains only the name. Other users of this machine can see passwords on the command line, but not
    /// those in environment variables
    /// [env: TENURE_PASSWORD, ETCDCTL_PASSWORD]
    #[arg(id = "login_password", long = "password", global = true, value_name = "PASSWORD")]
    password: Option<Secret>,

    /// Log in with this token instead of a password
    /// [env: TENURE_AUTH_JWT_TOKEN, ETCDCTL_AUTH_JWT_TOKEN]
    #[arg(id = "login_token", long = "auth-jwt-token", global = true, value_name = "TOKEN")]
    token: Option<Secret>,
}

impl LoginOptions {
    /// `None` if no option asks for a login. May ask for the password.
    pub fn login(&self) -> anyhow::Result<Option<Login>> {
        if let Some(token) = self.token() {
            return Ok(Some(Login::token(token)));
        }
        let Some(user) = given(self.user.as_ref(), Some("USER")) else { return Ok(None) };
        if let Some(password) = self.separate_password(&user) {
            return Ok(Some(Login::password(user, password)));
        }
        complete(&user, "", "set TENURE_PASSWORD, or write --user NAME:PASSWORD").map(Some)
    }

    /// The user of [`LoginOptions::login`]. For a token that names none, it is a hash of the token.
    pub fn user_name(&self) -> Option<String> {
        if let Some(token) = self.token() {
            return claimed_user(&token)
                .or_else(|| Some(format!("SHA256={}", HEXLOWER.encode(&Sha256::digest(&token)))));
        }
        let user = given(self.user.as_ref(), Some("USER"))?;
        Some(if self.separate_password(&user).is_some() { user } else { split(&user).0.to_owned() })
    }

    /// A flag for the user counts more than a token in the environment.
    fn token(&self) -> Option<String> {
        given(self.token.as_ref(), (!self.has_user_flag()).then_some("AUTH_JWT_TOKEN"))
    }

    /// `--user name:password` counts more than a password in the environment.
    fn separate_password(&self, user: &str) -> Option<String> {
        let is_complete = self.has_user_flag() && split(user).1.is_some();
        given(self.password.as_ref(), (!is_complete).then_some("PASSWORD"))
    }

    fn has_user_flag(&self) -> bool {
        self.user.as_ref().is_some_and(|user| !user.0.is_empty())
    }
}

/// The user that a JWT names. Only the cluster can verify it.
fn claimed_user(token: &str) -> Option<String> {
    let claims = BASE64_URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
    let claims: serde_json::Value = serde_json::from_slice(&claims).ok()?;
    claims["username"].as_str().map(str::to_owned)
}

/// The same options for a second cluster.
#[derive(Debug, Args)]
pub struct OtherLogin {
    /// Like --user. If empty, the command does not log in
    /// [env: TENURE_OTHER_USER]
    #[arg(long, value_name = "NAME[:PASSWORD]")]
    other_user: Option<Secret>,

    /// Password of --other-user or, without it, of the same user as in cluster A
    /// [env: TENURE_OTHER_PASSWORD]
    #[arg(long, value_name = "PASSWORD")]
    other_password: Option<Secret>,

    /// Like --auth-jwt-token
    /// [env: TENURE_OTHER_AUTH_JWT_TOKEN]
    #[arg(long, value_name = "TOKEN")]
    other_auth_jwt_token: Option<Secret>,
}

impl OtherLogin {
    /// Without options of its own, this is `first`, the login of the `global` options. Another user never gets its password.
    pub fn login(&self, global: &LoginOptions, first: Option<&Login>) -> anyhow::Result<Option<Login>> {
        let token_variable = self.other_user.is_none().then_some("OTHER_AUTH_JWT_TOKEN");
        if let Some(token) = given(self.other_auth_jwt_token.as_ref(), token_variable) {
            return Ok(Some(Login::token(token)));
        }
        let is_complete = self.other_user.as_ref().is_some_and(|user| split(&user.0).1.is_some());
        let password = given(self.other_password.as_ref(), (!is_complete).then_some("OTHER_PASSWORD"));
        match (given(self.other_user.as_ref(), Some("OTHER_USER")), password) {
            (Some(user), Some(password)) => Ok(Some(Login::password(user, password))),
            (Some(user), None) => {
                let otherwise = "set TENURE_OTHER_PASSWORD, or write --other-user NAME:PASSWORD";
                complete(&user, " in cluster B", otherwise).map(Some)
            }
            (None, _) if self.other_user.is_some() => Ok(None),
            (None, Some(password)) => match given(global.user.as_ref(), Some("USER")) {
                Some(user) => Ok(Some(Login::password(split(&user).0, password))),
                None => Err(Failure::Usage("--other-password needs --other-user or --user".into()).into()),
            },
            (None, None) => Ok(first.cloned()),
        }
    }
}

/// The login for `name:password`. Asks for the password if there is only a name.
fn complete(user: &str, place: &str, otherwise: &str) -> anyhow::Result<Login> {
    Ok(match split(user) {
        (name, Some(password)) => Login::password(name, password),
        (name, None) => {
            Login::password(name, prompt::ask(&format!("Password of {name}{place}: "), otherwise)?)
        }
    })
}

/// The value of the flag, or of a variable. Empty ones do not count: scripts pass `--password "$PASSWORD"`.
fn given(flag: Option<&Secret>, variable: Option<&str>) -> Option<String> {
    match flag {
        Some(Secret(text)) => Some(text.clone()).filter(|text| !text.is_empty()),
        None => from_env(variable?).map(|(_, text)| text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_colon_separates_the_password() {
        assert_eq!(split("alice"), ("alice", None));
        assert_eq!(split("alice:"), ("alice", Some("")));
        assert_eq!(split("alice:pass:wörd "), ("alice", Some("pass:wörd ")));
    }

    #[test]
    fn secrets_are_not_printed() {
        let options = LoginOptions { user: Some(Secret("alice:secret".into())), password: None, token: None };
        assert!(!format!("{options:?} {:?}", options.login()).contains("secret"));
    }
}

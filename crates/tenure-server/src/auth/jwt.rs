//! JSON Web Tokens, which etcd issues with `--auth-token=jwt`. They name the user and are signed, so they need no replicated state: all members
//! with the same key accept them.
//!
//! A token does not choose how it is verified. If it names another algorithm than the configured one, it is invalid.

pub(crate) mod fuzzed;
mod key;

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use serde_json::{Value, json};
use tenure_state::refusal::Refusal;
use time::OffsetDateTime;

use self::key::Key;
use crate::config::JwtConfig;

pub(crate) struct Jwt {
    /// The algorithm, as in the header of tokens.
    method: &'static str,
    key: Key,
    ttl: Duration,
}

impl Jwt {
    /// The error names the flag and the file, and says what to do.
    pub(crate) fn new(config: &JwtConfig) -> anyhow::Result<Jwt> {
        let (method, key) = key::read(config)?;
        Ok(Jwt { method, key, ttl: config.ttl })
    }

    /// A new token. `None` if this server has only the public key. `revision` is that of the last change of users and roles.
    pub(crate) fn issue(&self, user: &str, revision: u64) -> Option<String> {
        let expires = OffsetDateTime::now_utc() + self.ttl;
        self.signed(&json!({ "username": user, "revision": revision, "exp": expires.unix_timestamp() }))
    }

    fn signed(&self, claims: &Value) -> Option<String> {
        let header = json!({ "alg": self.method, "typ": "JWT" });
        let [header, claims] = [&header, claims].map(|part| BASE64.encode(part.to_string()));
        let message = format!("{header}.{claims}");
        let signature = BASE64.encode(self.key.sign(message.as_bytes())?);
        Some(format!("{message}.{signature}"))
    }

    /// Whose token it is. Users and roles must not have changed since it was issued.
    pub(super) fn user(&self, token: &str, revision: u64) -> Result<Arc<str>, Refusal> {
        let claims = self.claims(token).ok_or(Refusal::InvalidToken)?;
        let user = claims["username"].as_str().filter(|user| !user.is_empty());
        let (Some(user), Some(issued_at)) = (user, claims["revision"].as_f64()) else {
            return Err(Refusal::InvalidToken);
        };
        if (issued_at as u64) < revision { Err(Refusal::OldToken) } else { Ok(user.into()) }
    }

    /// What the token says, if it is valid now.
    fn claims(&self, token: &str) -> Option<Value> {
        let (message, signature) = token.rsplit_once('.')?;
        if !self.key.has_signed(message.as_bytes(), &BASE64.decode(signature).ok()?) {
            return None;
        }
        let (header, claims) = message.split_once('.')?;
        let read = |part: &str| serde_json::from_slice::<Value>(&BASE64.decode(part).ok()?).ok();
        let header = read(header)?;
        let claims = read(claims)?;
        let now = OffsetDateTime::now_utc().unix_timestamp() as f64;
        // As on etcd, tokens from elsewhere can lack these claims.
        let is_current = claims.get("exp").is_none_or(|end| end.as_f64().is_some_and(|end| now < end))
            && claims.get("nbf").is_none_or(|start| start.as_f64().is_some_and(|start| start <= now));
        (header["alg"] == self.method && is_current).then_some(claims)
    }
}

#[cfg(test)]
mod tests;

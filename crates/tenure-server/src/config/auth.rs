//! Reads the flags for authentication: the kind and lifetime of tokens, and the cost of password hashes.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use super::settings::Settings;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthConfig {
    /// The binary logarithm of the rounds for hashing a password.
    pub bcrypt_cost: u32,
    /// How long a simple token lasts without being used.
    pub token_ttl: Duration,
    /// `None`: simple tokens.
    pub jwt: Option<JwtConfig>,
}

/// The options of `--auth-token=jwt`. The files are read when the server starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JwtConfig {
    /// The signing method, as in the header of tokens: `RS256`.
    pub sign_method: String,
    /// Without a private key, the server accepts tokens, but does not issue any.
    pub public_key: Option<PathBuf>,
    pub private_key: Option<PathBuf>,
    pub ttl: Duration,
}

/// etcd's default.
const JWT_TTL: Duration = Duration::from_secs(5 * 60);

impl Settings {
    pub(super) fn auth(&mut self) -> AuthConfig {
        let jwt = self.jwt().unwrap_or_else(|why| {
            self.refuse("auth-token", &why);
            None
        });
        AuthConfig {
            bcrypt_cost: self.int("bcrypt-cost").try_into().expect("its limits fit"),
            token_ttl: Duration::from_secs(self.int("auth-token-ttl").cast_unsigned()),
            jwt,
        }
    }

    fn jwt(&mut self) -> Result<Option<JwtConfig>, String> {
        let text = self.text("auth-token").to_owned();
        let mut parts = tenure_text::paths(&text);
        match parts.next() {
            Some("simple") => return Ok(None),
            Some("jwt") => {}
            _ => return Err("it must be simple, or as in jwt,sign-method=RS256,priv-key=FILE".to_owned()),
        }
        let mut options = BTreeMap::new();
        for part in parts {
            let (name, value) = part.split_once('=').ok_or_else(|| format!("{part:?} must be NAME=VALUE"))?;
            let name = tenure_text::value(name).to_ascii_lowercase().replace('_', "-");
            if options.insert(name.clone(), tenure_text::value(value)).is_some() {
                return Err(format!("it has {name} twice"));
            }
        }
        let mut take = |name: &str| options.remove(name).filter(|value| !value.is_empty());
        let jwt = JwtConfig {
            sign_method: take("sign-method")
                .ok_or("it needs sign-method, such as sign-method=RS256")?
                .to_owned(),
            public_key: take("pub-key").map(PathBuf::from),
            private_key: take("priv-key").map(PathBuf::from),
            ttl: take("ttl").map_or(Ok(JWT_TTL), |ttl| {
                tenure_text::duration(ttl, None).map_err(|why| format!("ttl: {why}"))
            })?,
        };
        if jwt.ttl < Duration::from_secs(1) {
            return Err("ttl: it must be 1s or more".to_owned());
        }
        for name in options.into_keys() {
            self.warn(format!("--auth-token: {name} has no effect: etcd has no such option, either"));
        }
        Ok(Some(jwt))
    }
}

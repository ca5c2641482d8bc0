//! Tokens and IDs of web sessions. A browser has the token, for example in a cookie. The cluster has only its hash, which is the ID of the
//! session. So reading the cluster's data is not enough to use a session.

use std::{fmt, str::FromStr};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use sha2::{Digest, Sha256};

/// The secret of a web session: 128 random bits, written as 22 letters, digits, `-` and `_`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Token([u8; 16]);

/// The ID of a web session: the first 32 hex digits of its token's SHA-256. It is not secret.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId(u128);

/// The error for text that is not a [`Token`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a token has 22 letters, digits, - or _")]
pub struct BadToken;

/// The error for text that is not a [`SessionId`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the ID of a session has 32 hex digits")]
pub struct BadSessionId;

impl Token {
    /// Generates a new token. This does not create a session.
    pub fn random() -> Token {
        Token(rand::random())
    }

    /// The session of this token, whether it exists or not.
    pub fn id(&self) -> SessionId {
        let hash = Sha256::digest(self.to_string());
        let (first, _) = hash.split_first_chunk().expect("the hash is longer");
        SessionId(u128::from_be_bytes(*first))
    }
}

impl From<[u8; 16]> for Token {
    fn from(bits: [u8; 16]) -> Token {
        Token(bits)
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&URL_SAFE_NO_PAD.encode(self.0))
    }
}

/// Logs must not contain tokens.
impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Token(of session {})", self.id())
    }
}

impl FromStr for Token {
    type Err = BadToken;

    fn from_str(text: &str) -> Result<Token, BadToken> {
        let bits = URL_SAFE_NO_PAD.decode(text).map_err(|_| BadToken)?;
        bits.try_into().map(Token).map_err(|_| BadToken)
    }
}

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Debug for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SessionId({self})")
    }
}

impl FromStr for SessionId {
    type Err = BadSessionId;

    fn from_str(text: &str) -> Result<SessionId, BadSessionId> {
        let is_id = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        let id = if is_id { u128::from_str_radix(text, 16).ok() } else { None };
        id.map(SessionId).ok_or(BadSessionId)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_read_back_and_its_id_is_what_sha256sum_prints() {
        let token = Token([0xfb; 16]);
        assert_eq!(token.to_string(), "-_v7-_v7-_v7-_v7-_v7-w");
        assert_eq!(token.to_string().parse(), Ok(token));
        // printf %s -_v7-_v7-_v7-_v7-_v7-w | sha256sum | cut -c1-32
        assert_eq!(token.id().to_string(), "f2f449a24c06bb05434dc8ce7aa42422");
        assert_eq!(token.id().to_string().parse(), Ok(token.id()));
        assert!(!format!("{token:?}").contains(&token.to_string()));
        assert_ne!(Token::random(), Token::random());
    }

    #[test]
    fn text_that_is_no_token_or_id_is_refused() {
        for bad in [
            "",
            "-_v7-_v7-_v7-_v7-_v7-",
            "-_v7-_v7-_v7-_v7-_v7-ww",
            "-_v7-_v7-_v7-_v7-_v7-x",
            "-_v7 _v7-_v7-_v7-_v7-w",
        ] {
            assert_eq!(bad.parse::<Token>(), Err(BadToken), "{bad:?}");
        }
        for bad in [
            "",
            "+0000000000000000000000000000001",
            "0000000000000000000000000000001",
            "é0000000000000000000000000000000",
        ] {
            assert_eq!(bad.parse::<SessionId>(), Err(BadSessionId), "{bad:?}");
        }
    }
}

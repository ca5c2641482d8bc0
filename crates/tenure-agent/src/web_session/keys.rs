//! The names of the keys of web sessions. A *namespace* has the sessions of one application, and all its keys share a prefix.

use tenure_client::KeyRange;

use super::{SessionId, WebSessionError};

pub const NAMESPACES: &str = "/web-sessions/";
const SESSIONS: &str = "/sessions/";
const BY_USER: &str = "/sessions-by-user/";

/// Every key of a web session starts with one of these.
pub const PREFIXES: [&str; 3] = [NAMESPACES, SESSIONS, BY_USER];

const NAMESPACE_LEN_MAX: usize = 64;

/// The keys for which users of a namespace need permissions. Fails if the name is invalid.
pub fn namespace_key_range(namespace: &str) -> Result<KeyRange, WebSessionError> {
    Ok(KeyRange::prefix(Keys::of(namespace)?.root + "/"))
}

/// The keys of one namespace. The default is for the sessions that older programs have stored without one.
#[derive(Debug, Clone, Default)]
pub struct Keys {
    root: String,
}

impl Keys {
    pub fn of(namespace: &str) -> Result<Keys, WebSessionError> {
        let is_valid = namespace.len() <= NAMESPACE_LEN_MAX
            && namespace.starts_with(|first: char| first.is_ascii_alphanumeric())
            && namespace.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        if !is_valid {
            return Err(WebSessionError::Invalid(format!(
                "invalid namespace {namespace:?}: use 1 to {NAMESPACE_LEN_MAX} characters of A-Z a-z 0-9 . _ -, and start with a letter or digit"
            )));
        }
        Ok(Keys { root: format!("{NAMESPACES}{namespace}") })
    }

    pub(super) fn namespace(&self) -> Option<&str> {
        self.root.strip_prefix(NAMESPACES)
    }

    pub(super) fn require_namespace(&self) -> Result<(), WebSessionError> {
        let missing = || {
            WebSessionError::Invalid("sessions without a namespace can only be listed and ended".to_owned())
        };
        self.namespace().map(drop).ok_or_else(missing)
    }

    /// The prefix of all sessions, without the index.
    pub fn sessions(&self) -> String {
        format!("{}{SESSIONS}", self.root)
    }

    pub(super) fn session(&self, id: SessionId) -> String {
        format!("{}{SESSIONS}{id}", self.root)
    }

    /// The prefix of a user's sessions in the index. Slashes are escaped, because otherwise, `a` would have the sessions of `a/b` too.
    pub(super) fn index(&self, user: &str) -> String {
        format!("{}{BY_USER}{}/", self.root, user.replace('%', "%25").replace('/', "%2F"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_user_has_the_prefix_of_another() {
        let index = |user| Keys::default().index(user);
        assert_eq!(index("a/b%2F日本 語"), "/sessions-by-user/a%2Fb%252F日本 語/");
        assert!(!index("a/b").starts_with(&index("a")));
    }

    #[test]
    fn a_namespace_is_one_part_of_a_key_or_url() {
        for name in ["a", "7", "Shop_v2.eu-1", &"a".repeat(64)] {
            assert_eq!(Keys::of(name).unwrap().namespace(), Some(name));
        }
        for name in ["", "..", "-a", "_a", "a/b", "a b", "a\n", "é", &"a".repeat(65)] {
            assert!(Keys::of(name).unwrap_err().to_string().starts_with("invalid namespace"), "{name}");
        }
    }
}

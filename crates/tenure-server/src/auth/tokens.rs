//! Generates the random tokens that users get when they log in. The replicated state stores only their hashes. This file caches the
//! user of each token, so that most requests are authenticated without asking the main loop.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use rand::distr::{Alphanumeric, SampleString};
use sha2::{Digest, Sha256};
use tenure_replica::effect::{Failure, TokenInfo};
use tenure_replica::input::Consistency;
use tenure_state::applied::AuthSettings;
use tenure_state::command::TokenHash;
use tenure_state::ids::Nanos;
use tenure_state::refusal::Refusal;

use crate::driver::handle::Handle;

/// A token has about 190 random bits.
const TOKEN_LEN: usize = 32;
/// How many tokens are remembered. Each takes about 150 bytes.
const KNOWN_MAX: usize = 50_000;
/// When to try again if a token could not be renewed.
const RETRY: Duration = Duration::from_secs(1);

pub(crate) struct Tokens {
    ttl: Nanos,
    known: Arc<Known>,
}

#[derive(Default)]
struct Known(Mutex<HashMap<[u8; 32], Owner>>);

struct Owner {
    user: Arc<str>,
    /// What this member knew of users and roles. A change can have ended the token.
    settings: AuthSettings,
    ttl: Duration,
    /// When it expires, as far as this member knows.
    expires: Instant,
    /// Its use renews it after this, which is at most once per third of its TTL.
    renew_at: Instant,
}

impl Tokens {
    pub(crate) fn new(ttl: Nanos) -> Tokens {
        Tokens { ttl, known: Arc::default() }
    }

    /// A new token, its hash, and how long it lasts without being used.
    pub(crate) fn generate(&self) -> (String, TokenHash, Nanos) {
        let token = Alphanumeric.sample_string(&mut rand::rng(), TOKEN_LEN);
        let hash = hash_of(&token);
        (token, hash, self.ttl)
    }

    /// Whose token it is. `None` if it does not exist or has expired.
    pub(crate) async fn user(
        &self,
        handle: &Handle,
        token: &str,
        settings: AuthSettings,
    ) -> Result<Option<Arc<str>>, Failure> {
        let hash = hash_of(token);
        if let Some(user) = self.known.use_again(&hash, settings, handle) {
            return Ok(Some(user));
        }
        let mut found = handle.token(hash, Consistency::Serializable).await?.1;
        if found.is_none() {
            // The user may have logged in on a member that has applied more than this one.
            found = handle.token(hash, Consistency::Linearizable).await?.1;
        }
        let Some(TokenInfo { user, ttl, remaining }) = found else { return Ok(None) };
        let [ttl, remaining] = [ttl, remaining].map(|time| Duration::from_nanos(time.0));
        let now = Instant::now();
        let owner = Owner {
            user: Arc::clone(&user),
            settings,
            ttl,
            expires: now + remaining,
            renew_at: now + remaining.saturating_sub(ttl * 2 / 3),
        };
        self.known.note(&hash, owner);
        self.known.use_again(&hash, settings, handle);
        Ok(Some(user))
    }
}

impl Known {
    fn lock(&self) -> MutexGuard<'_, HashMap<[u8; 32], Owner>> {
        // Each change of the map is complete, even if a thread panicked.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn note(&self, hash: &TokenHash, owner: Owner) {
        let mut known = self.lock();
        if known.len() >= KNOWN_MAX {
            known.clear();
        }
        known.insert(hash.0, owner);
    }

    /// The owner, if it is known. Renews the token if it is time.
    fn use_again(
        self: &Arc<Known>,
        hash: &TokenHash,
        settings: AuthSettings,
        handle: &Handle,
    ) -> Option<Arc<str>> {
        let mut known = self.lock();
        let now = Instant::now();
        let owner =
            known.get_mut(&hash.0).filter(|owner| owner.settings == settings && owner.expires > now)?;
        if owner.renew_at <= now {
            owner.renew_at = now + owner.ttl / 3;
            // The request does not wait for it: reads must work without a leader, too.
            tokio::spawn(Arc::clone(self).renew(*hash, handle.clone()));
        }
        Some(Arc::clone(&owner.user))
    }

    async fn renew(self: Arc<Known>, hash: TokenHash, handle: Handle) {
        let asked = Instant::now();
        let renewed = handle.renew_token(hash).await;
        let mut known = self.lock();
        let Some(owner) = known.get_mut(&hash.0) else { return };
        match renewed {
            Ok(_) => owner.expires = asked + owner.ttl,
            Err(Failure::Refused(Refusal::InvalidToken)) => drop(known.remove(&hash.0)),
            Err(_) => owner.renew_at = Instant::now() + RETRY,
        }
    }
}

pub(super) fn hash_of(token: &str) -> TokenHash {
    TokenHash(Sha256::digest(token).into())
}

#[cfg(test)]
mod tests {
    use tenure_mailbox::mailbox;

    use super::*;

    #[test]
    fn a_token_is_forgotten_with_its_ttl_and_with_each_change_of_users() {
        let known = Arc::<Known>::default();
        let (to_loop, _inbox) = mailbox();
        let handle = Handle::new(to_loop);
        let token = hash_of("token");
        let ttl = Duration::from_secs(300);
        let settings = AuthSettings { enabled: true, revision: 5 };
        let note = |expires: Instant| {
            let renew_at = Instant::now() + ttl;
            known.note(&token, Owner { user: "ann".into(), settings, ttl, expires, renew_at });
        };
        note(Instant::now() + ttl);
        assert_eq!(known.use_again(&token, settings, &handle).as_deref(), Some("ann"));
        let later = AuthSettings { revision: 6, ..settings };
        assert_eq!(known.use_again(&token, later, &handle), None);
        note(Instant::now());
        assert_eq!(known.use_again(&token, settings, &handle), None);
    }
}

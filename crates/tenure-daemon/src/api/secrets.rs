//! Hides the keys of web sessions and of Consul's KV store and sessions from the read token, in all routes that show keys.

use bytes::Bytes;
use tenure_agent::web_session::keys::PREFIXES;
use tenure_client::KeyRange;
use tenure_reports::view;

use crate::{
    consul_store::keys::CONSUL_PREFIX,
    http::{access::Need, call::Call},
    problem::{Problem, Result},
};

#[derive(Clone, Copy)]
pub(super) struct Secrets {
    are_hidden: bool,
}

impl Secrets {
    /// For responses that all tokens share.
    pub(super) const HIDDEN: Secrets = Secrets { are_hidden: true };

    pub(super) fn of(call: &Call) -> Secrets {
        Secrets { are_hidden: !call.caller.may(Need::Admin) }
    }

    fn hidden(self) -> impl Iterator<Item = &'static str> {
        PREFIXES.into_iter().chain([CONSUL_PREFIX]).filter(move |_| self.are_hidden)
    }

    /// The prefixes of the hidden keys, for requests in which the server hides them.
    pub(super) fn prefixes(self) -> Vec<Bytes> {
        self.hidden().map(Bytes::from).collect()
    }

    /// If the key is hidden: all hidden keys around it.
    pub(super) fn around(self, key: &[u8]) -> Option<KeyRange> {
        self.hidden().find(|prefix| key.starts_with(prefix.as_bytes())).map(KeyRange::prefix)
    }

    /// Refuses a hidden key, or a search for such keys.
    pub(super) fn check(self, key: &[u8]) -> Result<()> {
        match self.around(key) {
            Some(_) => Err(Problem::forbidden(
                "permission denied: the keys of web sessions and of Consul's API need the agent's admin token",
            )),
            None => Ok(()),
        }
    }

    /// The queue of a lock consists of all keys below its name.
    pub(super) fn check_lock(self, name: &[u8]) -> Result<()> {
        self.check(&[name, b"/"].concat())
    }

    pub(super) fn hide_keys(self, lease: &mut view::Lease) {
        lease.first_key.take_if(|key| self.around(&key.0).is_some());
        if let Some(keys) = &mut lease.keys {
            keys.retain(|key| self.around(&key.0).is_none());
        }
    }
}

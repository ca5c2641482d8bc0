//! Stores the TLS sessions that clients can resume.
//!
//! rustls does not verify a certificate again when it resumes a session. The result changes only with the files or when a certificate
//! expires. In both cases, the server forgets all sessions, and clients fall back to a full handshake.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rustls::pki_types::UnixTime;
use rustls::server::{ServerSessionMemoryCache, StoresServerSessions};

/// The default of rustls. New sessions replace the oldest ones.
const SESSION_COUNT_MAX: usize = 256;

#[derive(Debug)]
pub(super) struct Sessions {
    cache: Arc<ServerSessionMemoryCache>,
    /// The last second in which the certificates of all sessions are valid, as Unix time.
    valid_until: AtomicU64,
}

impl Sessions {
    pub(super) fn new() -> Sessions {
        Sessions { cache: ServerSessionMemoryCache::new(SESSION_COUNT_MAX), valid_until: u64::MAX.into() }
    }

    pub(super) fn expire_after(&self, second: u64) {
        self.valid_until.fetch_min(second, Ordering::SeqCst);
    }

    pub(super) fn have_expired(&self) -> bool {
        UnixTime::now().as_secs() > self.valid_until.load(Ordering::SeqCst)
    }
}

/// Each lookup checks the time, because a client can connect before the expiry and name its session after it.
impl StoresServerSessions for Sessions {
    fn put(&self, id: Vec<u8>, session: Vec<u8>) -> bool {
        self.cache.put(id, session)
    }

    fn get(&self, id: &[u8]) -> Option<Vec<u8>> {
        self.cache.get(id).filter(|_| !self.have_expired())
    }

    fn take(&self, id: &[u8]) -> Option<Vec<u8>> {
        self.cache.take(id).filter(|_| !self.have_expired())
    }

    fn can_cache(&self) -> bool {
        true
    }
}

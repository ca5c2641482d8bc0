//! The secrets of *holder-only* leases, which only a client that knows the secret can renew. The server derives a *renewal ID* from the
//! secret and the lease's ID. The Raft log and the state contain only this ID, never the secret. Likewise, they contain only the hash of a
//! *release token*.

use sha2::{Digest, Sha256};
use tenure_state::ids::{LeaseId, ReleaseHash};

/// A shorter secret could be guessed.
const BYTES_MIN: usize = 16;
const BYTES_MAX: usize = 256;

#[derive(Clone)]
pub(super) struct Secret(String);

impl Secret {
    /// `None` if the field is empty.
    pub(super) fn of(text: String) -> Result<Option<Secret>, String> {
        match text.len() {
            0 => Ok(None),
            BYTES_MIN..=BYTES_MAX => Ok(Some(Secret(text))),
            len => Err(format!("secret has {len} bytes; it must have {BYTES_MIN} to {BYTES_MAX}")),
        }
    }

    pub(super) fn random() -> Secret {
        Secret(format!("{:032x}", rand::random::<u128>()))
    }

    pub(super) fn into_text(self) -> String {
        self.0
    }

    /// The ID by which a lease with this secret is renewed. Stored leases depend on this function, so it must not change.
    pub(super) fn renewal_id(&self, lease: LeaseId) -> LeaseId {
        let hash = Sha256::new().chain_update(lease.0.to_be_bytes()).chain_update(&self.0).finalize();
        // It must not be 0. The IDs that servers and clients choose are positive.
        LeaseId(i64::from_be_bytes(*hash.first_chunk().expect("a hash is longer than that")) | i64::MIN)
    }
}

/// The hash in a grant. `None` if the field is empty.
pub(super) fn release_hash(sha256: &[u8]) -> Result<Option<ReleaseHash>, String> {
    match sha256.len() {
        0 | 32 => Ok(sha256.first_chunk().copied().map(ReleaseHash)),
        len => Err(format!("release_hash has {len} bytes; a SHA-256 has 32")),
    }
}

pub(super) fn hash_of_token(token: &str) -> Result<ReleaseHash, String> {
    match token.len() {
        BYTES_MIN..=BYTES_MAX => {
            Ok(ReleaseHash(*Sha256::digest(token).first_chunk().expect("a hash is longer")))
        }
        len => Err(format!("release_token has {len} bytes; it must have {BYTES_MIN} to {BYTES_MAX}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_renewal_id_depends_on_the_lease_and_the_secret_and_never_changes() {
        let id = |lease, secret: &str| Secret::of(secret.into()).unwrap().unwrap().renewal_id(LeaseId(lease));
        assert_eq!(id(1, "0123456789abcdef").to_string(), "959d8f6fc07ddc48");
        assert_ne!(id(1, "0123456789abcdef"), id(2, "0123456789abcdef"));
        assert_ne!(id(1, "0123456789abcdef"), id(1, "0123456789abcdeF"));
        assert!(Secret::of("short".into()).is_err() && Secret::of("x".repeat(257)).is_err());
    }
}

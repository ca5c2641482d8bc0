//! The ID of a hold, as programs get it: `SECRET.TTL_MS.TOKEN.NAME`. The name is in base64. An instance has no token, and a worker has `pool`
//! in its place.
//!
//! The ID of the lease is a hash of the secret, so nobody can make up a hold for another's lease. Changes to the other parts can mislead
//! only their sender.

use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use sha2::{Digest, Sha256};
use tenure_agent::services::instance::InstanceName;
use tenure_client::LeaseId;

use super::{Hold, Subject};

/// Like the IDs that the client chooses, it is positive and has no leading zeros.
pub(super) fn lease_of(secret: &str) -> LeaseId {
    let hash = *Sha256::digest(secret).first_chunk().expect("it has 32 bytes");
    LeaseId(i64::from_be_bytes(hash) & i64::MAX | 1 << 60)
}

impl Hold {
    pub(super) fn new(secret: &str, ttl: Duration, subject: Subject) -> Hold {
        Hold { lease: lease_of(secret), secret: secret.to_owned(), ttl, subject }
    }

    pub(crate) fn id(&self) -> String {
        let (token, name) = match &self.subject {
            Subject::Lock { name, token } => (token.to_string(), name.clone()),
            Subject::Worker { pool } => ("pool".to_owned(), pool.clone()),
            Subject::Instance(name) => (String::new(), name.to_string()),
        };
        format!("{}.{}.{token}.{}", self.secret, self.ttl.as_millis(), BASE64_URL_SAFE_NO_PAD.encode(name))
    }

    pub(crate) fn of_id(id: &str) -> Option<Hold> {
        let [secret, ttl_ms, token, name] = *Vec::from_iter(id.split('.')) else { return None };
        let name = BASE64_URL_SAFE_NO_PAD.decode(name).ok()?;
        let subject = match token {
            "" => Subject::Instance(InstanceName::of_key(&name, "")?),
            "pool" => Subject::Worker { pool: String::from_utf8(name).ok()? },
            token => Subject::Lock { name: String::from_utf8(name).ok()?, token: token.parse().ok()? },
        };
        Some(Hold::new(secret, Duration::from_millis(ttl_ms.parse().ok()?), subject))
    }
}

//! Certificates and keys, for the server and the client, so that both accept the same ones. webpki validates chains. This crate adds
//! what etcd accepts or refuses beyond that (`docs/internals/decisions/0024-certificates.md`). It takes DER, and reads no files.
//!
//! A *leaf* is the certificate of a client or a server, which comes first in its chain. A *refusal* says why a certificate is not accepted,
//! and how to fix that.

mod algorithms;
mod cbc;
mod certificate;
mod expiry;
mod handshake;
mod key;
mod names;
mod refusal;
mod revoked;
mod stand_in;
mod trust;

pub use algorithms::provider;
pub use cbc::cbc_suites;
pub use certificate::Certificate;
pub use expiry::Expiry;
pub use handshake::{Unverified, signature_schemes, verify_tls12_signature, verify_tls13_signature};
pub use key::{IdentityError, identity, pkcs8, signing_key};
pub use names::{AllowedNames, MEMBER_HOST};
pub use refusal::{Refusal, Role};
pub use revoked::Revoked;
pub use trust::Trust;

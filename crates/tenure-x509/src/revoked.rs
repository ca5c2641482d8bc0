//! Lists of revoked certificates (CRLs).
//!
//! A list comes from the operator and can only exclude. So, as on etcd, its signature, dates and scope are not checked. Each such check
//! would either let in a listed certificate, or lock out the others.
//!
//! - A file can have several lists, as PEM or DER. The list of an old CA can stay during a migration to a new one.
//! - A serial number of 7 bytes or more is revoked regardless of which CA lists it. A shorter one is revoked only for CAs with the same
//!   name as the list's issuer, whereas etcd always refuses it. If a new CA has the name of the old one, it must not reuse serial
//!   numbers.
//! - Revoking an intermediate CA also blocks the certificates below it, unless they are in the trusted CA file: remove them there. Unlike
//!   etcd, Tenure also detects a revoked intermediate CA that is only in that file.

use std::collections::{HashMap, HashSet};

use x509_parser::prelude::{CertificateRevocationList, FromDer as _};

use crate::certificate::{Certificate, without_leading_zeros};
use crate::refusal::Cause;

/// Serial numbers of this length are random, so no two certificates share them. Shorter ones can come from a counter of each CA.
const RANDOM_SERIAL_BYTES_MIN: usize = 7;

#[derive(Debug, Default)]
pub struct Revoked {
    serials_by_issuer: HashMap<String, HashSet<Vec<u8>>>,
}

impl Revoked {
    /// Reads lists that follow each other. `None` if one is damaged.
    pub fn parse(mut der: &[u8]) -> Option<Revoked> {
        let mut revoked = Revoked::default();
        loop {
            let (rest, list) = CertificateRevocationList::from_der(der).ok()?;
            let serials = list
                .iter_revoked_certificates()
                .map(|entry| without_leading_zeros(entry.raw_serial()).to_vec());
            revoked.serials_by_issuer.entry(list.issuer().to_string()).or_default().extend(serials);
            der = rest.trim_ascii_start();
            if der.is_empty() {
                return Some(revoked);
            }
        }
    }

    /// etcd reads only one list and ignores its issuer, so a list for etcd can have the certificates of several CAs.
    pub(crate) fn check(&self, Certificate(certificate): &Certificate<'_>) -> Result<(), Cause> {
        let serial = without_leading_zeros(certificate.raw_serial());
        let is_listed = self.serials_by_issuer.iter().any(|(issuer, serials)| {
            serials.contains(serial) && (is_random(serial) || *issuer == certificate.issuer().to_string())
        });
        if is_listed { Err(Cause::Revoked) } else { Ok(()) }
    }

    pub(crate) fn check_ca(&self, ca: &Certificate<'_>) -> Result<(), Cause> {
        // A root often has the number 1, and so has the first certificate that it signs.
        if ca.names_as_issuer(ca) && !is_random(ca.0.raw_serial()) {
            return Ok(());
        }
        self.check(ca).map_err(|cause| ca.blame(cause))
    }
}

fn is_random(serial: &[u8]) -> bool {
    serial.len() >= RANDOM_SERIAL_BYTES_MIN
}

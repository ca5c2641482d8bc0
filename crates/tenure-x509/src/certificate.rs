//! The fields of one certificate, and the checks that need no other certificate.

use std::net::IpAddr;

use rustls::pki_types::UnixTime;
use rustls::sign::public_key_to_spki;
use x509_parser::asn1_rs::{Oid, Tag};
use x509_parser::objects::{oid_registry, oid2sn};
use x509_parser::prelude::{FromDer as _, GeneralName, ParsedExtension, X509Certificate, X509Version};
use x509_parser::public_key::PublicKey;

use crate::algorithms::SIGNATURES;
use crate::refusal::{Cause, Refusal, Role};

/// A certificate that is parsed, but not verified.
pub struct Certificate<'a>(pub(crate) X509Certificate<'a>);

impl<'a> Certificate<'a> {
    pub fn parse(der: &'a [u8]) -> Result<Certificate<'a>, Refusal> {
        match X509Certificate::from_der(der) {
            Ok(([], parsed)) => Ok(Certificate(parsed)),
            _ => Err(Refusal { subject: None, cause: Cause::Damaged }),
        }
    }

    /// The last common name, which is the most specific one: LDAP directories issue `CN=Users, CN=alice`.
    pub fn common_name(&self) -> Option<String> {
        let value = self.0.subject().iter_common_name().last()?.attr_value();
        let name = match (value.tag(), str::from_utf8(value.data)) {
            (Tag::BmpString, _) => {
                let (units, []) = value.data.as_chunks() else { return None };
                let units = units.iter().copied().map(u16::from_be_bytes);
                char::decode_utf16(units).collect::<Result<_, _>>().ok()?
            }
            // In practice, this is Latin-1.
            (Tag::T61String, _) => value.data.iter().copied().map(char::from).collect(),
            (_, text) => text.ok()?.to_owned(),
        };
        Some(name).filter(|name: &String| !name.is_empty())
    }

    /// The public key, as a DER-encoded SubjectPublicKeyInfo.
    pub fn public_key(&self) -> &[u8] {
        self.0.public_key().raw
    }

    /// Fails if others will refuse the certificate, whichever CAs they trust.
    pub fn check_own(&self, role: Role, now: UnixTime) -> Result<(), Refusal> {
        if role == Role::Server && self.host_names().is_empty() {
            return Err(self.refusal(Cause::OtherHost { wanted: "any host".to_owned(), names: Vec::new() }));
        }
        self.check_leaf(role, now).map_err(|cause| self.refusal(cause))
    }

    pub(crate) fn refusal(&self, cause: Cause) -> Refusal {
        Refusal { subject: Some(self.0.subject().to_string()), cause }
    }

    /// Turns a problem of this CA into the cause for refusing a certificate below it.
    pub(crate) fn blame(&self, cause: Cause) -> Cause {
        Cause::OfCa(self.0.subject().to_string(), Box::new(cause))
    }

    /// Compares only names, not signatures.
    pub(crate) fn names_as_issuer(&self, ca: &Certificate<'_>) -> bool {
        self.0.issuer().as_raw() == ca.0.subject().as_raw()
    }

    /// The last second in which it is valid, as Unix time.
    pub(crate) fn valid_until(&self) -> u64 {
        self.0.validity().not_after.timestamp().try_into().unwrap_or(0)
    }

    /// The DNS names and IP addresses among the subject alternative names.
    pub fn host_names(&self) -> Vec<String> {
        let Ok(Some(names)) = self.0.subject_alternative_name() else { return Vec::new() };
        let text = |name: &GeneralName<'_>| match *name {
            GeneralName::DNSName(name) => Some(name.to_owned()),
            GeneralName::IPAddress(&[a, b, c, d]) => Some(IpAddr::from([a, b, c, d]).to_string()),
            GeneralName::IPAddress(bytes) => {
                Some(IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_string())
            }
            _ => None,
        };
        names.value.general_names.iter().filter_map(text).collect()
    }

    /// The rules for the first certificate of a chain.
    pub(crate) fn check_leaf(&self, role: Role, now: UnixTime) -> Result<(), Cause> {
        self.check_dates(now)?;
        self.check_role(role)?;
        self.check_key()?;
        self.check_extensions()
    }

    /// The rules for the CAs of a chain. `below_count` intermediate CAs are between this one and the leaf.
    pub(crate) fn check_ca(&self, below_count: usize, role: Role, now: UnixTime) -> Result<(), Cause> {
        self.check_dates(now)?;
        // Old roots have no extensions. webpki refuses such certificates as intermediate CAs.
        if self.0.version() == X509Version::V1 {
            return Ok(());
        }
        let constraints = self.0.basic_constraints().map_err(|_| Cause::Damaged)?;
        let constraints = constraints.filter(|constraints| constraints.value.ca).ok_or(Cause::NotCa)?;
        if constraints.value.path_len_constraint.is_some_and(|max| below_count > max as usize) {
            return Err(Cause::TooManyCas);
        }
        let usage = self.0.key_usage().map_err(|_| Cause::Damaged)?;
        if usage.is_some_and(|usage| !usage.value.key_cert_sign()) {
            return Err(Cause::MayNotSign);
        }
        self.check_role(role)
    }

    pub(crate) fn check_dates(&self, now: UnixTime) -> Result<(), Cause> {
        let validity = self.0.validity();
        if now.as_secs() > self.valid_until() {
            Err(Cause::Expired(validity.not_after))
        } else if now.as_secs().cast_signed() < validity.not_before.timestamp() {
            Err(Cause::NotValidYet(validity.not_before))
        } else {
            Ok(())
        }
    }

    fn check_role(&self, role: Role) -> Result<(), Cause> {
        let Some(usage) = self.0.extended_key_usage().map_err(|_| Cause::Damaged)? else { return Ok(()) };
        let is_listed = match role {
            Role::Server => usage.value.server_auth,
            Role::Client => usage.value.client_auth,
        };
        if is_listed || usage.value.any { Ok(()) } else { Err(Cause::NotFor(role)) }
    }

    /// Refuses a kind or size of key that is not supported. Otherwise, its signatures would only be called invalid.
    pub(crate) fn check_key(&self) -> Result<(), Cause> {
        let key = self.0.public_key();
        let is_supported = match key.parsed() {
            Ok(PublicKey::RSA(rsa)) => {
                (2048..=8192).contains(&(8 * without_leading_zeros(rsa.modulus).len()))
            }
            _ => SIGNATURES.all.iter().any(|algorithm| {
                *public_key_to_spki(&algorithm.public_key_alg_id(), &key.subject_public_key.data) == *key.raw
            }),
        };
        if is_supported { Ok(()) } else { Err(Cause::UnsupportedKey) }
    }

    /// webpki refuses the same extensions, but does not name them.
    pub(crate) fn check_extensions(&self) -> Result<(), Cause> {
        use ParsedExtension as E;
        for extension in self.0.extensions().iter().filter(|extension| extension.critical) {
            match extension.parsed_extension() {
                E::KeyUsage(_)
                | E::ExtendedKeyUsage(_)
                | E::SubjectAlternativeName(_)
                | E::BasicConstraints(_)
                | E::NameConstraints(_)
                | E::CRLDistributionPoints(_)
                | E::ParseError { .. } => {}
                _ => return Err(Cause::CriticalExtension(name_of(&extension.oid))),
            }
        }
        Ok(())
    }

    /// Fails if it is signed with `algorithm`, which is the DER of an OID and its parameters.
    pub(crate) fn check_not_signed_with(&self, algorithm: &[u8]) -> Result<(), Cause> {
        match Oid::from_der(algorithm) {
            Ok((_, oid)) if oid == self.0.signature_algorithm.algorithm => {
                Err(Cause::UnsupportedSignature(name_of(&oid)))
            }
            _ => Ok(()),
        }
    }
}

fn name_of(oid: &Oid<'_>) -> String {
    let digits = oid.to_id_string();
    match oid2sn(oid, oid_registry()) {
        Ok(name) => name.to_owned(),
        Err(_) if digits == "1.2.840.10045.4.1" => "ecdsa-with-SHA1".to_owned(),
        Err(_) => digits,
    }
}

pub(crate) fn without_leading_zeros(number: &[u8]) -> &[u8] {
    &number[number.iter().take_while(|byte| **byte == 0).count()..]
}

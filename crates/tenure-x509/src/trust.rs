//! Decides whether a certificate is accepted. The rules are the same for clients, servers and members.

use std::cell::Cell;
use std::{iter, ptr};

use rustls::DistinguishedName;
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, TrustAnchor, UnixTime};
use webpki::{EndEntityCert, Error, ExtendedKeyUsageValidator, KeyPurposeIdIter, VerifiedPath};

use crate::certificate::Certificate;
use crate::names::{AllowedNames, check_hosts};
use crate::refusal::{Cause, Refusal, Role};
use crate::revoked::Revoked;
use crate::stand_in::StandIn;

/// The trusted certificates, and the rules that refuse some of the certificates that they have signed.
#[derive(Debug, Default)]
pub struct Trust {
    certificates: Vec<CertificateDer<'static>>,
    /// What webpki needs of each of them, in the same order.
    anchors: Vec<TrustAnchor<'static>>,
    pub revoked: Revoked,
    pub allowed: AllowedNames,
}

/// The certificates that the other end has presented in a handshake.
struct Shown<'a> {
    leaf: Certificate<'a>,
    cas: &'a [CertificateDer<'a>],
    role: Role,
    now: UnixTime,
}

impl Trust {
    /// Trusts these certificates, and those that the CAs among them have signed. The error says which one is damaged.
    pub fn new(certificates: Vec<Vec<u8>>) -> Result<Trust, String> {
        let mut trust = Trust::default();
        for (number, certificate) in (1..).zip(certificates) {
            trust
                .add(certificate.into())
                .map_err(|_| format!("certificate {number} is damaged; remove or replace it"))?;
        }
        Ok(trust)
    }

    /// Skips damaged certificates. `None` if none is left.
    pub fn of_usable(certificates: Vec<CertificateDer<'static>>) -> Option<Trust> {
        let mut trust = Trust::default();
        for certificate in certificates {
            let _ = trust.add(certificate);
        }
        (!trust.anchors.is_empty()).then_some(trust)
    }

    fn add(&mut self, certificate: CertificateDer<'static>) -> Result<(), Error> {
        self.anchors.push(webpki::anchor_from_trusted_cert(&certificate)?.to_owned());
        self.certificates.push(certificate);
        Ok(())
    }

    pub fn certificates(&self) -> &[CertificateDer<'static>] {
        &self.certificates
    }

    /// A server sends them, so that clients can choose among their certificates.
    pub fn subjects(&self) -> Vec<DistinguishedName> {
        self.anchors.iter().map(|anchor| DistinguishedName::in_sequence(&anchor.subject)).collect()
    }

    /// Verifies the certificate of the server `host`, or without it, that of a client. Returns the last second in which the whole chain is
    /// valid, as Unix time.
    pub fn verify(
        &self,
        leaf: &[u8],
        cas: &[CertificateDer<'_>],
        host: Option<&ServerName<'_>>,
        now: UnixTime,
    ) -> Result<u64, Refusal> {
        let role = if host.is_some() { Role::Server } else { Role::Client };
        let shown = Shown { leaf: Certificate::parse(leaf)?, cas, role, now };
        self.check(&shown, host).map_err(|cause| shown.leaf.refusal(cause))
    }

    fn check(&self, shown: &Shown<'_>, host: Option<&ServerName<'_>>) -> Result<u64, Cause> {
        let leaf = &shown.leaf;
        leaf.check_leaf(shown.role, shown.now)?;
        self.revoked.check(leaf)?;
        // The path can end before a revoked CA, if the trusted file has a certificate below it.
        parsed(shown.cas).try_for_each(|ca| self.revoked.check_ca(&ca))?;

        let stand_in = StandIn::of(leaf)?;
        let entity = EndEntityCert::try_from(&stand_in.der).map_err(|error| self.cause(&error, shown))?;
        let mut valid_until = leaf.valid_until();
        if !self.certificates.iter().any(|trusted| **trusted == *leaf.0.as_raw()) {
            valid_until = valid_until.min(self.find_path(&entity, &stand_in, shown)?);
        }

        if let Some(host) = host {
            check_hosts(leaf, &entity, &[host.to_str().into_owned()])?;
        }
        self.allowed.check(leaf, &entity)?;
        Ok(valid_until)
    }

    /// webpki tries all paths until `check_cas` accepts one. So an expired CA does not hide its successor.
    fn find_path(
        &self,
        entity: &EndEntityCert<'_>,
        stand_in: &StandIn<'_>,
        shown: &Shown<'_>,
    ) -> Result<u64, Cause> {
        let last_verdict = Cell::new(None);
        let check = |path: &VerifiedPath<'_>| {
            let verdict = self.check_cas(path, shown);
            let result = if verdict.is_ok() { Ok(()) } else { Err(Error::UnknownIssuer) };
            last_verdict.set(Some(verdict));
            result
        };
        let algorithms = stand_in.algorithms();
        let algorithms: Vec<_> =
            algorithms.iter().map(|one| one as &dyn SignatureVerificationAlgorithm).collect();
        let Shown { cas, now, .. } = *shown;
        let path =
            entity.verify_for_usage(&algorithms, &self.anchors, cas, now, AnyUsage, None, Some(&check));
        match (path, last_verdict.take()) {
            (Ok(_), verdict) => verdict.expect("webpki only returns a path that `check` has accepted"),
            (Err(_), Some(Err(cause))) => Err(cause),
            (Err(error), _) => Err(self.cause(&error, shown)),
        }
    }

    /// What webpki leaves out: it knows only the names and the key of a trusted certificate, and ignores the key usage of all CAs.
    fn check_cas(&self, path: &VerifiedPath<'_>, shown: &Shown<'_>) -> Result<u64, Cause> {
        // A renewed CA has an equal anchor, so only the address tells them apart.
        let index = self.anchors.iter().position(|anchor| ptr::eq(anchor, path.anchor()));
        let trusted = &self.certificates[index.expect("webpki borrows the anchor from this list")];
        let cas = path.intermediate_certificates().map(|ca| ca.der()).chain([trusted.as_ref().into()]);
        let mut valid_until = u64::MAX;
        for (below_count, ca) in cas.enumerate() {
            let ca = Certificate::parse(&ca).map_err(|refusal| refusal.cause)?;
            ca.check_ca(below_count, shown.role, shown.now).map_err(|cause| ca.blame(cause))?;
            self.revoked.check_ca(&ca)?;
            valid_until = valid_until.min(ca.valid_until());
        }
        Ok(valid_until)
    }

    /// Finds the certificate that an error of webpki is about. This only affects the message.
    fn cause(&self, error: &Error, shown: &Shown<'_>) -> Cause {
        let sent: Vec<_> = parsed(shown.cas).collect();
        let chain = || iter::once(&shown.leaf).chain(&sent);
        let trusted: Vec<_> =
            parsed(&self.certificates).filter(|ca| chain().any(|one| one.names_as_issuer(ca))).collect();
        let failing = |check: &dyn Fn(&Certificate<'_>) -> Result<(), Cause>| {
            sent.iter().chain(&trusted).find_map(|ca| Some(ca.blame(check(ca).err()?)))
        };
        let cause = match error {
            Error::UnknownIssuer => {
                Some(Cause::UnknownCa(sent.last().unwrap_or(&shown.leaf).0.issuer().to_string()))
            }
            Error::CertExpired { .. } | Error::CertNotValidYet { .. } | Error::InvalidCertValidity => {
                failing(&|ca| ca.check_dates(shown.now))
            }
            Error::EndEntityUsedAsCa | Error::UnsupportedCertVersion => {
                failing(&|ca| ca.0.is_ca().then_some(()).ok_or(Cause::NotCa))
            }
            Error::UnsupportedCriticalExtension => failing(&|ca| ca.check_extensions()),
            Error::UnsupportedSignatureAlgorithmContext(context) => {
                let check =
                    |one: &Certificate<'_>| one.check_not_signed_with(&context.signature_algorithm_id);
                failing(&|ca| ca.check_key()).or_else(|| check(&shown.leaf).err()).or_else(|| failing(&check))
            }
            Error::InvalidSignatureForPublicKey
            | Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
                failing(&|ca| ca.check_key()).or(Some(Cause::OtherCaWithSameName))
            }
            Error::PathLenConstraintViolated | Error::MaximumPathDepthExceeded => Some(Cause::TooManyCas),
            Error::BadDerTime => Some(Cause::UnsupportedDate),
            Error::NameConstraintViolation => Some(Cause::NameConstraints),
            _ => None,
        };
        cause.unwrap_or_else(|| Cause::Other(error.to_string()))
    }
}

fn parsed<'a>(certificates: &'a [CertificateDer<'_>]) -> impl Iterator<Item = Certificate<'a>> {
    certificates.iter().filter_map(|der| Certificate::parse(der).ok())
}

/// Leaves the extended key usage to `check_leaf` and `check_ca`, because webpki does not know `anyExtendedKeyUsage`.
struct AnyUsage;

impl ExtendedKeyUsageValidator for AnyUsage {
    fn validate(&self, mut usages: KeyPurposeIdIter<'_, '_>) -> Result<(), Error> {
        usages.try_for_each(|usage| usage.map(drop))
    }
}

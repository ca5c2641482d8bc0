//! Why a certificate is refused, and what to do about it.

use std::fmt;
use std::sync::Arc;

use rustls::{CertificateError, OtherError};
use x509_parser::time::ASN1Time;

/// The remedy for a key that cannot be used.
pub(crate) const USE_OTHER_KEY: &str = "use RSA with 2048 to 8192 bits, P-256, P-384, P-521 or Ed25519";

/// The end of a connection that shows a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Server,
    Client,
}

/// Its text continues a sentence that starts with "the certificate".
#[derive(Debug)]
pub struct Refusal {
    /// `None` if the certificate cannot be parsed.
    pub(crate) subject: Option<String>,
    pub(crate) cause: Cause,
}

#[derive(Debug)]
pub(crate) enum Cause {
    /// The cause is in the CA with this subject.
    OfCa(String, Box<Cause>),
    Damaged,
    Expired(ASN1Time),
    NotValidYet(ASN1Time),
    UnsupportedDate,
    Revoked,
    UnknownCa(String),
    OtherCaWithSameName,
    NotCa,
    MayNotSign,
    TooManyCas,
    NameConstraints,
    NotFor(Role),
    CriticalExtension(String),
    UnsupportedKey,
    UnsupportedSignature(String),
    OtherHost {
        wanted: String,
        names: Vec<String>,
    },
    ShortWildcard {
        wanted: String,
        wildcard: String,
    },
    CommonNameNotAllowed(String),
    /// With the cause for which the allowed names do not match.
    HostNotAllowed(Box<Cause>),
    /// Rare errors of webpki.
    Other(String),
}

impl Refusal {
    /// Whether no trusted CA has signed the certificate.
    pub fn has_unknown_ca(&self) -> bool {
        matches!(self.cause, Cause::UnknownCa(_) | Cause::OtherCaWithSameName)
    }

    pub fn has_expired(&self) -> bool {
        matches!(self.cause, Cause::Expired(_))
    }

    pub fn is_for_other_host(&self) -> bool {
        matches!(self.cause, Cause::OtherHost { .. } | Cause::ShortWildcard { .. })
    }

    pub fn subject(&self) -> &str {
        self.subject.as_deref().unwrap_or("unknown")
    }

    /// The text without the subject.
    pub fn cause_and_remedy(&self) -> String {
        let (cause, remedy) = self.cause.words();
        format!("{cause}; {remedy}")
    }

    /// An error for which rustls sends the fitting alert. The other end learns nothing but this alert.
    pub fn alert(&self) -> rustls::Error {
        rustls::Error::InvalidCertificate(match self.cause {
            Cause::Expired(_) => CertificateError::Expired,
            Cause::Revoked => CertificateError::Revoked,
            Cause::UnknownCa(_) | Cause::OtherCaWithSameName => CertificateError::UnknownIssuer,
            Cause::CommonNameNotAllowed(_) => CertificateError::ApplicationVerificationFailure,
            Cause::NotFor(_) => CertificateError::InvalidPurpose,
            // Its alert is the general `bad_certificate`.
            _ => CertificateError::BadEncoding,
        })
    }
}

impl Cause {
    /// The cause and the remedy. Names are escaped, because anybody can send a certificate.
    fn words(&self) -> (String, &'static str) {
        match self {
            Cause::OfCa(ca, cause) => {
                let (cause, remedy) = cause.words();
                (format!("depends on the issuer {ca:?}, which {cause}"), remedy)
            }
            Cause::Damaged => ("is damaged".into(), "issue it again"),
            Cause::Expired(time) => (format!("expired on {}", date(time)), "renew it"),
            Cause::NotValidYet(time) => {
                (format!("is not valid before {}", date(time)), "is the clock of this machine right?")
            }
            Cause::UnsupportedDate => (
                "or one of its CAs has a date that is malformed or before 1970".into(),
                "issue it with other dates",
            ),
            Cause::Revoked => ("was revoked".into(), "issue a new one"),
            Cause::UnknownCa(ca) => (
                format!("is signed by an unknown CA, {ca:?}"),
                "add this CA to the trusted file, or append it to the certificate if it is an intermediate CA",
            ),
            Cause::OtherCaWithSameName => (
                "is signed by another CA with the same name as the trusted one".to_owned(),
                "add that CA to the trusted file",
            ),
            Cause::NotCa => ("is not a CA".into(), "use an issuer with basicConstraints=CA:TRUE"),
            Cause::MayNotSign => {
                ("may not sign certificates".into(), "use an issuer with keyCertSign in its keyUsage")
            }
            Cause::TooManyCas => (
                "has too many intermediate CAs".into(),
                "use at most 6, and no more than the pathlen of each CA allows",
            ),
            Cause::NameConstraints => (
                "does not meet the nameConstraints of its CA".into(),
                "use names that the CA permits, and a CA that only constrains host names and IP addresses",
            ),
            Cause::NotFor(Role::Server) => (
                "must not be used by servers: its extendedKeyUsage lacks serverAuth".into(),
                "issue it with serverAuth",
            ),
            Cause::NotFor(Role::Client) => (
                "must not be used by clients: its extendedKeyUsage lacks clientAuth".into(),
                "issue it with clientAuth",
            ),
            Cause::CriticalExtension(name) => (
                format!("has the critical extension {name}, which is not supported"),
                "issue it without marking this extension as critical",
            ),
            Cause::UnsupportedKey => ("has a kind of key that is not supported".into(), USE_OTHER_KEY),
            Cause::UnsupportedSignature(name) => (
                format!("has a signature that is not supported, {name}"),
                "issue it with SHA-256, SHA-384 or SHA-512, and for RSA-PSS with a salt as long as the hash",
            ),
            Cause::OtherHost { wanted, names } if names.is_empty() => (
                format!("has no host names, so it is not valid for {wanted}"),
                "issue it with a subjectAltName",
            ),
            Cause::OtherHost { wanted, names } => (
                format!("is not valid for {wanted}, only for {}", names.join(", ").escape_debug()),
                "issue it with this name in its subjectAltName",
            ),
            Cause::ShortWildcard { wanted, wildcard } => (
                format!(
                    "is not valid for {wanted}: the wildcard {wildcard} needs at least two labels after the *"
                ),
                "issue it with the full name in its subjectAltName",
            ),
            Cause::CommonNameNotAllowed(name) => (
                format!("has the common name {name:?}, which is not allowed"),
                "if it is a member, add the name to the allowed common names",
            ),
            Cause::HostNotAllowed(cause) => {
                let (cause, remedy) = cause.words();
                (format!("has no allowed host name: it {cause}"), remedy)
            }
            Cause::Other(error) => (format!("or one of its CAs is malformed: {error}"), "issue it again"),
        }
    }
}

fn date(time: &ASN1Time) -> String {
    let time = time.to_datetime();
    format!("{} at {:02}:{:02} UTC", time.date(), time.hour(), time.minute())
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (cause, remedy) = self.cause.words();
        match &self.subject {
            Some(subject) => write!(f, "{cause} (certificate {subject:?}); {remedy}"),
            None => write!(f, "{cause}; {remedy}"),
        }
    }
}

impl std::error::Error for Refusal {}

/// Keeps the text for the caller of the handshake, as [`CertificateError::Other`].
impl From<Refusal> for rustls::Error {
    fn from(refusal: Refusal) -> rustls::Error {
        CertificateError::Other(OtherError(Arc::new(refusal))).into()
    }
}

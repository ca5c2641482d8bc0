//! Checks the certificates of clients and members.

use std::sync::Arc;

use anyhow::anyhow;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use super::certificate::About;
use super::explain;
use crate::config::TlsConfig;
use crate::log_limiter::LogLimiter;

/// Like rustls's verifier, but also checks the names that flags allow, and logs which certificate was refused and why. Otherwise
/// only the client would know.
#[derive(Debug)]
pub(super) struct ClientCertificates {
    verifier: Arc<dyn ClientCertVerifier>,
    hostnames: Vec<ServerName<'static>>,
    common_names: Vec<String>,
    log: LogLimiter,
}

impl ClientCertificates {
    pub(super) fn new(
        verifier: Arc<dyn ClientCertVerifier>,
        config: &TlsConfig,
    ) -> anyhow::Result<ClientCertificates> {
        let name = |name: &String| {
            ServerName::try_from(name.clone())
                .map_err(|_| anyhow!("--{}: {name:?} is not a host name", config.flags.hostnames))
        };
        let hostnames = config.hostnames.iter().map(name).collect::<Result<_, _>>()?;
        let common_names = config.common_names.clone();
        Ok(ClientCertificates { verifier, hostnames, common_names, log: LogLimiter::per_second() })
    }

    fn has_allowed_names(&self, certificate: &CertificateDer<'_>) -> Result<(), Error> {
        let has_common_name =
            |about: About| about.common_names.iter().any(|name| self.common_names.contains(name));
        if !self.common_names.is_empty() && !About::of(certificate).is_some_and(has_common_name) {
            return Err(CertificateError::ApplicationVerificationFailure.into());
        }
        let certificate = ParsedCertificate::try_from(certificate)?;
        let mut checked = self.hostnames.iter().map(|name| verify_server_name(&certificate, name));
        let first = checked.next().unwrap_or(Ok(()));
        if first.is_ok() || checked.any(|checked| checked.is_ok()) { Ok(()) } else { first }
    }
}

impl ClientCertVerifier for ClientCertificates {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.verifier.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.verifier.verify_client_cert(certificate, intermediates, now);
        let verified = verified.and_then(|verified| self.has_allowed_names(certificate).map(|()| verified));
        if let Err(error) = &verified
            && let Some(left_out) = self.log.worth_a_line("certificate")
        {
            let about = About::of(certificate);
            let why = about.as_ref().and_then(About::invalid_now).unwrap_or_else(|| explain::text(error));
            let subject = about.map_or_else(|| "unknown".to_owned(), |about| about.subject);
            tracing::warn!(subject, left_out, "refused a certificate: {why}");
        }
        verified
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.supported_verify_schemes()
    }
}

/// Accepts the certificate of every member, for `--peer-auto-tls`. Connections are encrypted, but an attacker in between can read them.
#[derive(Debug)]
pub(super) struct Unverified(pub(super) Arc<CryptoProvider>);

impl ServerCertVerifier for Unverified {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.0.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.0.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}

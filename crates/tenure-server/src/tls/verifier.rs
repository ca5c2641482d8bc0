//! Verifies the certificates of clients, and of members that connect to this one.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use tenure_x509::Trust;

use super::sessions::Sessions;
use crate::telemetry::log_limiter::LogLimiter;

/// Logs which certificate was refused and why, because the client only gets an alert.
#[derive(Debug)]
pub(super) struct ClientCertificates {
    trust: Arc<Trust>,
    subjects: Vec<DistinguishedName>,
    sessions: Arc<Sessions>,
    log: LogLimiter,
}

impl ClientCertificates {
    pub(super) fn new(trust: Arc<Trust>, sessions: Arc<Sessions>) -> ClientCertificates {
        ClientCertificates { subjects: trust.subjects(), trust, sessions, log: LogLimiter::per_second() }
    }
}

impl ClientCertVerifier for ClientCertificates {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let valid_until = self.trust.verify(certificate, intermediates, None, now).map_err(|refusal| {
            if let Some(left_out) = self.log.should_log("certificate") {
                let subject = refusal.subject();
                let why = refusal.cause_and_remedy();
                tracing::warn!(subject, left_out, "refused a certificate: it {why}");
            }
            refusal.alert()
        })?;
        self.sessions.expire_after(valid_until);
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        tenure_x509::verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        tenure_x509::verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        tenure_x509::signature_schemes()
    }
}

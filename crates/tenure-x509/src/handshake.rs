//! What rustls calls during a handshake to verify the other end.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{DigitallySignedStruct, Error, SignatureScheme, crypto};

use crate::algorithms::SIGNATURES;
use crate::certificate::Certificate;
use crate::refusal::Refusal;
use crate::stand_in::StandIn;
use crate::trust::Trust;

pub fn signature_schemes() -> Vec<SignatureScheme> {
    SIGNATURES.supported_schemes()
}

/// Like the function of rustls, but for all certificates that [`Trust`] accepts.
pub fn verify_tls12_signature(
    message: &[u8],
    leaf: &[u8],
    signature: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    crypto::verify_tls12_signature(message, &stand_in(leaf)?.der, signature, &SIGNATURES)
}

/// Like the function of rustls, but for all certificates that [`Trust`] accepts.
pub fn verify_tls13_signature(
    message: &[u8],
    leaf: &[u8],
    signature: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    crypto::verify_tls13_signature(message, &stand_in(leaf)?.der, signature, &SIGNATURES)
}

fn stand_in(leaf: &[u8]) -> Result<StandIn<'_>, Refusal> {
    let leaf = Certificate::parse(leaf)?;
    StandIn::of(&leaf).map_err(|cause| leaf.refusal(cause))
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        cas: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(leaf, cas, Some(host), now)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, leaf, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, leaf, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        signature_schemes()
    }
}

/// Accepts every server. Connections are encrypted, but an attacker in between can read them.
#[derive(Debug)]
pub struct Unverified;

/// The signatures are not checked, either: they would only show that the server has the key of a certificate that anybody can make.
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
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        signature_schemes()
    }
}

//! Turns TLS errors and alerts into messages that tell the user what is wrong, and whether on the client or on the server.

use std::io;

use tenure_x509::Refusal;
use tokio_rustls::rustls::{AlertDescription, CertificateError, Error};

use super::reason;
use crate::error::{Explanation, Reason};

/// Why the handshake failed.
pub fn handshake(error: &io::Error) -> Explanation {
    let without_tls =
        |what| Explanation::new(Reason::ServerWithoutTls, format!("{what}; is it a port without TLS?"));
    match of_rustls(error) {
        Some(Error::InvalidCertificate(CertificateError::Other(other))) => {
            let reason = match other.0.downcast_ref::<Refusal>() {
                Some(refusal) if refusal.has_unknown_ca() => Reason::UnknownCa,
                Some(refusal) if refusal.has_expired() => Reason::ServerCertificateExpired,
                Some(refusal) if refusal.is_for_other_host() => Reason::WrongServerName,
                _ => Reason::OtherTlsFailure,
            };
            Explanation::new(reason, format!("the server's certificate {other}"))
        }
        Some(other @ (Error::InvalidCertificate(_) | Error::NoCertificatesPresented)) => {
            Explanation::new(Reason::OtherTlsFailure, other.to_string())
        }
        Some(Error::InvalidMessage(_)) => without_tls("the server does not answer with TLS"),
        Some(other) => alert(error).unwrap_or_else(|| other.to_string().into()),
        None if matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset) => {
            without_tls("the server closed the connection instead of answering with TLS")
        }
        None => reason(error).into(),
    }
}

/// Explains the alert with which a server ended the connection.
pub fn alert(error: &io::Error) -> Option<Explanation> {
    use AlertDescription::*;
    let Error::AlertReceived(alert) = of_rustls(error)? else { return None };
    let text = match alert {
        CertificateRequired => "the server requires a client certificate",
        // Go's servers also send this if there is none.
        BadCertificate => "the server requires a client certificate that it accepts",
        UnknownCA => "the server does not know the CA that signed the client certificate",
        CertificateExpired => "the client certificate has expired",
        CertificateUnknown | UnsupportedCertificate | CertificateRevoked | AccessDenied => {
            "the server does not accept the client certificate"
        }
        // With TLS 1.2, Go's servers send this if there is no certificate.
        HandshakeFailure => {
            "the server refuses the handshake; it may require a client certificate, or other ciphers"
        }
        ProtocolVersion => {
            return Some(Explanation::new(
                Reason::OtherTlsFailure,
                "the server supports neither TLS 1.2 nor TLS 1.3",
            ));
        }
        NoApplicationProtocol => return Some(no_http2()),
        _ => return None,
    };
    Some(Explanation::new(Reason::ClientCertificateRefused, text))
}

pub fn no_http2() -> Explanation {
    Explanation::new(
        Reason::OtherTlsFailure,
        "the server does not offer HTTP/2 on this port, so it is not for gRPC",
    )
}

fn of_rustls(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ClientError;

    #[test]
    fn each_alert_keeps_its_reason() {
        use AlertDescription::*;
        let reason = |alert| {
            let why = handshake(&io::Error::other(Error::AlertReceived(alert)));
            ClientError::Connect { tried: vec![(String::new(), why)] }.reason()
        };
        for alert in [
            CertificateRequired,
            BadCertificate,
            UnknownCA,
            CertificateExpired,
            AccessDenied,
            HandshakeFailure,
        ] {
            assert_eq!(reason(alert), Some(Reason::ClientCertificateRefused), "{alert:?}");
        }
        // Its words "nor TLS" do not mean that the endpoint lacks TLS.
        assert_eq!(reason(ProtocolVersion), Some(Reason::OtherTlsFailure));
        assert_eq!(reason(NoApplicationProtocol), Some(Reason::OtherTlsFailure));
        assert_eq!(reason(InternalError), None);
    }
}

//! Turns TLS errors and alerts into messages that tell the user what is wrong, and whether on the client or on the server.

use std::io;

use tokio_rustls::rustls::{AlertDescription, CertificateError, Error};

use super::reason;
use crate::error::reason::words::{
    CLIENT_CERTIFICATE, NO_HTTP2, OTHER_TLS_VERSION, PORT_WITHOUT_TLS, SERVER_CERTIFICATE,
};

/// Why the handshake failed.
pub fn handshake(error: &io::Error) -> String {
    match of_rustls(error) {
        Some(Error::InvalidCertificate(CertificateError::Other(refusal))) => {
            format!("{SERVER_CERTIFICATE} {refusal}")
        }
        Some(Error::InvalidMessage(_)) => format!("the server does not answer with TLS; {PORT_WITHOUT_TLS}"),
        Some(other) => alert(error).unwrap_or_else(|| other.to_string()),
        None if matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset) => {
            format!("the server closed the connection instead of answering with TLS; {PORT_WITHOUT_TLS}")
        }
        None => reason(error),
    }
}

/// Explains the alert with which a server ended the connection.
pub fn alert(error: &io::Error) -> Option<String> {
    use AlertDescription::*;
    let Error::AlertReceived(alert) = of_rustls(error)? else { return None };
    Some(match alert {
        CertificateRequired => format!("the server requires a {CLIENT_CERTIFICATE}"),
        // Go's servers also send this if there is none.
        BadCertificate => format!("the server requires a {CLIENT_CERTIFICATE} that it accepts"),
        UnknownCA => format!("the server does not know the CA that signed the {CLIENT_CERTIFICATE}"),
        CertificateExpired => format!("the {CLIENT_CERTIFICATE} has expired"),
        CertificateUnknown | UnsupportedCertificate | CertificateRevoked | AccessDenied => {
            format!("the server does not accept the {CLIENT_CERTIFICATE}")
        }
        ProtocolVersion => OTHER_TLS_VERSION.to_owned(),
        // With TLS 1.2, Go's servers send this if there is no certificate.
        HandshakeFailure => format!(
            "the server refuses the handshake; it may require a {CLIENT_CERTIFICATE}, or other ciphers"
        ),
        NoApplicationProtocol => NO_HTTP2.to_owned(),
        _ => return None,
    })
}

fn of_rustls(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::{ClientError, Reason};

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

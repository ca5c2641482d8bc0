//! Errors of TLS in words that say what is wrong on which side.

use std::io;

use tokio_rustls::rustls::{CertificateError, Error};

use super::reason;

/// Why the handshake failed.
pub fn handshake(error: &io::Error) -> String {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(inner) => self::error(inner),
        None if matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset) => {
            "the server closed the connection instead of answering with TLS; is it a port without TLS?"
                .to_owned()
        }
        None => reason(error),
    }
}

fn error(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(CertificateError::Other(refusal)) => {
            format!("the server's certificate {refusal}")
        }
        Error::InvalidMessage(_) => {
            "the server does not answer with TLS; is it a port without TLS?".to_owned()
        }
        error => {
            let text = error.to_string();
            alert(&text).map_or(text, str::to_owned)
        }
    }
}

/// Explains the alert with which a server ended the connection.
pub fn alert(text: &str) -> Option<&'static str> {
    let (_, alert) = text.split_once("received fatal alert: ")?;
    Some(match alert {
        "CertificateRequired" => "the server requires a client certificate",
        // Go's servers also send this if there is none.
        "BadCertificate" => "the server requires a client certificate that it accepts",
        "UnknownCA" => "the server does not know the CA that signed the client certificate",
        "CertificateExpired" => "the client certificate has expired",
        "CertificateUnknown" | "UnsupportedCertificate" | "CertificateRevoked" | "AccessDenied" => {
            "the server does not accept the client certificate"
        }
        "ProtocolVersion" => "the server supports neither TLS 1.2 nor TLS 1.3",
        "NoApplicationProtocol" => "the server does not offer HTTP/2 on this port, so it is not for gRPC",
        _ => return None,
    })
}

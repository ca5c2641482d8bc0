//! Turns the errors of rustls into messages that operators can act on.

use std::io;

use rustls::{AlertDescription, CertificateError, Error};

/// The error of a handshake in other words. If this end has refused a certificate, its kind is [`io::ErrorKind::PermissionDenied`].
pub(super) fn explained(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|error| error.downcast_ref::<Error>()) {
        Some(Error::InvalidCertificate(refused)) => {
            let why = match refused {
                CertificateError::Other(refusal) => format!("it {refusal}"),
                CertificateError::BadSignature => "the handshake is not signed with its key".to_owned(),
                _ => "see the line `refused a certificate`".to_owned(),
            };
            io::Error::new(io::ErrorKind::PermissionDenied, format!("its certificate is refused: {why}"))
        }
        Some(other) => io::Error::new(error.kind(), text(other)),
        None => error,
    }
}

fn text(error: &Error) -> String {
    use AlertDescription as Alert;
    match error {
        Error::NoCertificatesPresented => "it shows no certificate".to_owned(),
        Error::AlertReceived(
            Alert::BadCertificate
            | Alert::AccessDenied
            | Alert::UnknownCA
            | Alert::CertificateUnknown
            | Alert::CertificateExpired
            | Alert::CertificateRevoked
            | Alert::UnsupportedCertificate,
        ) => format!("it refuses the certificate of this server ({error})"),
        other => other.to_string(),
    }
}

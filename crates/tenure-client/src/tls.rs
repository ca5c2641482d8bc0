//! Settings for TLS. Their files are read again for each new connection, so that renewed certificates take effect without a restart.
//! Servers are always verified, unless the program disables that with [`Tls::without_verification`].

mod connect;
mod explain;
mod pem;
mod verifier;

use std::{io, sync::Arc};

use tokio_rustls::rustls::{
    CertificateError, ClientConfig, Error, InconsistentKeys, RootCertStore,
    client::danger::ServerCertVerifier,
    crypto::{CryptoProvider, ring},
    sign::{CertifiedKey, SingleCertAndKey},
};

pub use pem::Pem;

use verifier::{Trusting, Unverified};

/// Settings for connections with TLS. By default, the server's certificate must be signed by a CA that this machine trusts.
///
/// ```no_run
/// # fn demo() -> Result<(), tenure_client::ClientError> {
/// use tenure_client::{Client, Options, Pem, Tls};
///
/// let tls = Tls::default().ca(Pem::file("ca.pem")).identity(Pem::file("client.pem"), Pem::file("client.key"));
/// let client = Client::with_tls(["10.0.0.1:2379"], Options::default(), tls)?;
/// # Ok(()) }
/// ```
#[derive(Debug, Clone, Default)]
#[must_use = "the settings do nothing until they are passed to `Client::with_tls`"]
pub struct Tls {
    ca: Option<Pem>,
    identity: Option<(Pem, Pem)>,
    server_name: Option<String>,
    is_unverified: bool,
}

impl Tls {
    /// Trusts only these certificates: CAs, or those of single servers. Each of them can also sign certificates for other servers, even if
    /// it is not marked as a CA.
    pub fn ca(self, ca: Pem) -> Tls {
        Tls { ca: Some(ca), ..self }
    }

    /// The certificate with which the client identifies itself, and its private key. Certificates of CAs may follow it.
    pub fn identity(self, certificate: Pem, key: Pem) -> Tls {
        Tls { identity: Some((certificate, key)), ..self }
    }

    /// The name that the server's certificate must have, instead of the endpoint's host.
    pub fn server_name(self, name: impl Into<String>) -> Tls {
        Tls { server_name: Some(name.into()), ..self }
    }

    /// Accepts any certificate. Then anybody between the client and the server can read and change everything, including passwords.
    pub fn without_verification(self) -> Tls {
        Tls { is_unverified: true, ..self }
    }

    /// Reads the files. An error says what is wrong with them.
    pub(crate) fn config(&self) -> Result<ClientConfig, String> {
        let provider = Arc::new(provider());
        let builder = ClientConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .expect("ring supports them")
            .dangerous()
            .with_custom_certificate_verifier(self.verifier(&provider)?);
        let config = match &self.identity {
            Some((certificate, key)) => {
                let identity = identity(certificate, key, &provider)?;
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))
            }
            None => builder.with_no_client_auth(),
        };
        Ok(config)
    }

    fn verifier(&self, provider: &Arc<CryptoProvider>) -> Result<Arc<dyn ServerCertVerifier>, String> {
        let mut roots = RootCertStore::empty();
        let mut given = Vec::new();
        if let Some(ca) = &self.ca {
            given = ca.certificates()?;
            for certificate in &given {
                roots
                    .add(certificate.clone())
                    .map_err(|error| format!("{ca}: {}", explain::error(&error)))?;
            }
        }
        if self.is_unverified {
            return Ok(Arc::new(Unverified::new(provider)));
        }
        if self.ca.is_none() {
            let found = rustls_native_certs::load_native_certs();
            roots.add_parsable_certificates(found.certs);
            if roots.is_empty() {
                let why = found.errors.first().map(|error| format!(": {error}")).unwrap_or_default();
                return Err(format!("this machine has no list of trusted CAs{why}"));
            }
        }
        Ok(Arc::new(Trusting::new(roots, given, provider)))
    }
}

/// rustls only finds it by itself if the program uses no other one.
#[expect(
    deprecated,
    reason = "it lacks post-quantum algorithms, but Tenure uses no second cryptographic library"
)]
fn provider() -> CryptoProvider {
    ring::default_provider()
}

fn identity(certificate: &Pem, key: &Pem, provider: &CryptoProvider) -> Result<Arc<CertifiedKey>, String> {
    let chain = certificate.certificates()?;
    let signs = provider
        .key_provider
        .load_private_key(key.private_key()?)
        .map_err(|_| format!("{key}: this kind of key is not supported; use RSA, P-256, P-384 or Ed25519"))?;
    let identity = CertifiedKey::new(chain, signs);
    match identity.keys_match() {
        // rustls cannot read certificates of version 1, which `openssl x509 -req` can create. etcd accepts them from clients.
        Ok(())
        | Err(
            Error::InconsistentKeys(InconsistentKeys::Unknown)
            | Error::InvalidCertificate(CertificateError::Other(_)),
        ) => Ok(Arc::new(identity)),
        Err(Error::InconsistentKeys(_)) => {
            Err(format!("the key in {key} does not belong to the first certificate in {certificate}"))
        }
        Err(error) => Err(format!("{certificate}: {}", explain::error(&error))),
    }
}

/// The error of a failed read, without the number that the system gives it.
fn reason(error: &io::Error) -> String {
    let text = error.to_string();
    text.split(" (os error").next().unwrap_or(&text).to_owned()
}

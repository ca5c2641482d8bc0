//! Settings for TLS. Their files are read again for each new connection, so that renewed certificates take effect without a restart.
//! While the files are invalid, a client uses their last valid content.
//! Servers are always verified, unless the program disables that with [`Tls::without_verification`].

mod connect;
mod explain;
mod pem;

use std::{
    io,
    sync::{Arc, Mutex, PoisonError},
};

use tenure_text::pem::{certificates, private_key};
use tenure_x509::{IdentityError, Trust, Unverified};
use tokio_rustls::rustls::{
    ClientConfig,
    client::{Resumption, danger::ServerCertVerifier},
    sign::{CertifiedKey, SingleCertAndKey},
};

use crate::{
    error::{Explanation, Reason},
    panics::log,
};

pub use pem::Pem;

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
    offers_cbc: bool,
    /// Only in the settings of a client.
    last_valid: Option<Arc<Mutex<Loaded>>>,
}

/// What the files contained.
#[derive(Debug, Clone)]
struct Loaded {
    config: ClientConfig,
    certificates: Certificates,
    /// What has been wrong with them since, as last logged.
    error: Option<Explanation>,
}

/// The certificates that a client uses, in DER.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Certificates {
    /// Those of [`Tls::identity`].
    pub own: Vec<Vec<u8>>,
    /// Those of [`Tls::ca`].
    pub trusted: Vec<Vec<u8>>,
}

impl Tls {
    /// Trusts only these certificates: CAs, or those of single servers. Only CAs can sign certificates for other servers.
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

    /// Also offers the weak ciphers of old servers. It is only for health checks.
    #[doc(hidden)]
    pub fn with_cbc_ciphers(self) -> Tls {
        Tls { offers_cbc: true, ..self }
    }

    pub(crate) fn has_identity(&self) -> bool {
        self.identity.is_some()
    }

    /// Loads the files and keeps their content as a fallback. During a rotation, the new certificate may briefly not match the old key.
    pub(crate) fn with_cached_files(self) -> Result<Tls, Explanation> {
        Ok(Tls { last_valid: Some(Arc::new(Mutex::new(self.load()?))), ..self })
    }

    pub(crate) fn certificates(&self) -> Certificates {
        self.current().map(|loaded| loaded.certificates).unwrap_or_default()
    }

    /// For a new connection.
    fn current(&self) -> Result<Loaded, Explanation> {
        let loaded = self.load();
        let Some(last) = &self.last_valid else { return loaded };
        let mut last = last.lock().unwrap_or_else(PoisonError::into_inner);
        match loaded {
            Ok(loaded) => *last = loaded,
            Err(error) if last.error.as_ref() == Some(&error) => {}
            Err(error) => {
                log!(warn, "the changed TLS files are not used: {error}");
                last.error = Some(error);
            }
        }
        Ok(last.clone())
    }

    fn load(&self) -> Result<Loaded, Explanation> {
        let config = self.config()?;
        let read = |pem: Option<&Pem>| pem.map_or(Ok(Vec::new()), |pem| pem.parse(certificates));
        let own = read(self.identity.as_ref().map(|(certificate, _)| certificate))?;
        Ok(Loaded {
            config,
            certificates: Certificates { own, trusted: read(self.ca.as_ref())? },
            error: None,
        })
    }

    /// Reads the files. An error says what is wrong with them.
    fn config(&self) -> Result<ClientConfig, Explanation> {
        let mut provider = tenure_x509::provider();
        if self.offers_cbc {
            provider.cipher_suites.extend(tenure_x509::cbc_suites());
        }
        let builder = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()
            .expect("ring supports them")
            .dangerous()
            .with_custom_certificate_verifier(self.verifier()?);
        let mut config = match &self.identity {
            Some((certificate, key)) => {
                let identity = identity(certificate, key)?;
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))
            }
            None => builder.with_no_client_auth(),
        };
        // A resumed session would skip the verifier.
        config.resumption = Resumption::disabled();
        Ok(config)
    }

    fn verifier(&self) -> Result<Arc<dyn ServerCertVerifier>, Explanation> {
        Ok(match self.ca.as_ref().map(trust).transpose()? {
            _ if self.is_unverified => Arc::new(Unverified),
            Some(trust) => Arc::new(trust),
            None => Arc::new(trust_of_machine()?),
        })
    }
}

fn trust(ca: &Pem) -> Result<Trust, String> {
    Trust::new(ca.parse(certificates)?).map_err(|why| ca.error(format!("{ca}: {why}")))
}

fn trust_of_machine() -> Result<Trust, Explanation> {
    let found = rustls_native_certs::load_native_certs();
    Trust::of_usable(found.certs).ok_or_else(|| {
        let why = found.errors.first().map(|error| format!(": {error}")).unwrap_or_default();
        Explanation::new(Reason::NoTrustedCas, format!("this machine has no list of trusted CAs{why}"))
    })
}

fn identity(certificate: &Pem, key: &Pem) -> Result<CertifiedKey, String> {
    let chain = certificate.parse(certificates)?;
    tenure_x509::identity(chain, &key.parse(private_key)?).map_err(|error| match error {
        IdentityError::Certificate(why) => certificate.error(format!("{certificate}: {why}")),
        IdentityError::Key(why) => key.error(format!("{key}: {why}")),
        IdentityError::Mismatch => {
            key.error(format!("the key in {key} does not belong to the first certificate in {certificate}"))
        }
    })
}

/// The error of a failed read, without the number that the system gives it.
fn reason(error: &io::Error) -> String {
    let text = error.to_string();
    text.split(" (os error").next().unwrap_or(&text).to_owned()
}

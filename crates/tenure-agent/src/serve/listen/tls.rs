//! The agent's certificate, which can be replaced while it runs.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{Arc, RwLock},
};

use tenure_text::pem;
use tenure_x509::{IdentityError, Role};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{
        ServerConfig,
        pki_types::UnixTime,
        server::{ClientHello, ResolvesServerCert},
        sign::CertifiedKey,
    },
};

use crate::serve::settings::StartError;

#[derive(Debug)]
pub(in crate::serve) struct Certificate {
    files: (PathBuf, PathBuf),
    current: RwLock<Arc<CertifiedKey>>,
}

impl Certificate {
    pub(in crate::serve) fn load(files: (PathBuf, PathBuf)) -> Result<Arc<Certificate>, StartError> {
        Ok(Arc::new(Certificate { current: RwLock::new(identity(&files)?), files }))
    }

    pub(in crate::serve) fn reload(&self) -> Result<(), StartError> {
        let new = identity(&self.files)?;
        *self.current.write().expect("nothing panics while it is locked") = new;
        Ok(())
    }

    pub(super) fn acceptor(self: &Arc<Self>) -> TlsAcceptor {
        let mut config = ServerConfig::builder_with_provider(Arc::new(tenure_x509::provider()))
            .with_safe_default_protocol_versions()
            .expect("ring supports them")
            .with_no_client_auth()
            .with_cert_resolver(Arc::<Certificate>::clone(self));
        config.alpn_protocols = vec![b"http/1.1".to_vec(), b"http/1.0".to_vec()];
        Arc::new(config).into()
    }
}

impl ResolvesServerCert for Certificate {
    fn resolve(&self, _: ClientHello) -> Option<Arc<CertifiedKey>> {
        self.current.read().ok().map(|current| Arc::clone(&current))
    }
}

fn identity((certificate, key): &(PathBuf, PathBuf)) -> Result<Arc<CertifiedKey>, StartError> {
    let chain = read("--tls-cert", certificate, pem::certificates)?;
    let leaf = tenure_x509::Certificate::parse(chain.first().map_or(&[], Vec::as_slice));
    if let Err(refusal) = leaf.and_then(|leaf| leaf.check_own(Role::Server, UnixTime::now())) {
        return Err(StartError::Invalid(format!(
            "--tls-cert: the certificate {refusal}. `tenure cert agent` creates a valid one"
        )));
    }
    let identity = tenure_x509::identity(chain, &read("--tls-key", key, pem::private_key)?);
    identity.map(Arc::new).map_err(|error| {
        StartError::Invalid(match error {
            IdentityError::Certificate(why) => format!("--tls-cert: {why}"),
            IdentityError::Key(why) => format!("--tls-key: {why}"),
            IdentityError::Mismatch => {
                "--tls-key does not belong to the first certificate in --tls-cert".to_owned()
            }
        })
    })
}

fn read<T>(flag: &str, path: &Path, parse: fn(&[u8]) -> Result<T, pem::Error>) -> Result<T, StartError> {
    let invalid = |why| StartError::Invalid(format!("{flag}: {why}"));
    let bytes =
        fs::read(path).map_err(|error| invalid(format!("cannot read {}: {error}", path.display())))?;
    parse(&bytes).map_err(|error| invalid(error.about(path.display())))
}

//! The agent's certificate, which can be replaced while it runs.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{Arc, RwLock},
    time::Duration,
};

use tenure_text::pem;
use tenure_x509::{Expiry, IdentityError, Role};
use tokio::{task, time::sleep};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{
        ServerConfig,
        pki_types::UnixTime,
        server::{ClientHello, ResolvesServerCert},
        sign::CertifiedKey,
    },
};

use crate::settings::StartError;

/// How often the files are checked for changes.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) struct Certificate {
    files: (PathBuf, PathBuf),
    current: RwLock<Arc<CertifiedKey>>,
}

impl Certificate {
    pub(crate) fn load(files: (PathBuf, PathBuf)) -> Result<Arc<Certificate>, StartError> {
        Ok(Arc::new(Certificate { current: RwLock::new(identity(&files)?), files }))
    }

    pub(crate) fn reload(&self) -> Result<(), StartError> {
        let new = identity(&self.files)?;
        *self.current.write().expect("nothing panics while it is locked") = new;
        Ok(())
    }

    /// Reloads the files whenever they change. While they are invalid, the old certificate stays in use.
    pub(crate) async fn follow(self: Arc<Self>) {
        let mut last_error = None;
        loop {
            sleep(CHECK_INTERVAL).await;
            let this = Arc::clone(&self);
            let Ok(checked) = task::spawn_blocking(move || this.reload_if_changed()).await else { return };
            let error = checked.err().map(|error| error.to_string());
            if let Some(error) = error.as_ref().filter(|_| error != last_error) {
                tracing::error!("the changed TLS files are not used: {error}");
            }
            last_error = error;
        }
    }

    /// A new key needs a new certificate, so only that is compared.
    fn reload_if_changed(&self) -> Result<(), StartError> {
        let chain = read("--tls-cert", &self.files.0, pem::certificates)?;
        if !chain.iter().map(Vec::as_slice).eq(self.current().cert.iter().map(AsRef::as_ref)) {
            self.reload()?;
            tracing::info!("new connections use the changed TLS files");
        }
        Ok(())
    }

    pub(crate) fn expiries(&self) -> Vec<Expiry> {
        Expiry::of_all("tls-cert", &self.current().cert)
    }

    fn current(&self) -> Arc<CertifiedKey> {
        Arc::clone(&self.current.read().expect("nothing panics while it is locked"))
    }

    pub(crate) fn acceptor(self: &Arc<Self>, alpn_protocols: &[&str]) -> TlsAcceptor {
        let mut config = ServerConfig::builder_with_provider(Arc::new(tenure_x509::provider()))
            .with_safe_default_protocol_versions()
            .expect("ring supports them")
            .with_no_client_auth()
            .with_cert_resolver(Arc::<Certificate>::clone(self));
        config.alpn_protocols = alpn_protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
        Arc::new(config).into()
    }
}

impl ResolvesServerCert for Certificate {
    fn resolve(&self, _: ClientHello) -> Option<Arc<CertifiedKey>> {
        Some(self.current())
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

//! TLS for the connections of clients, and for those between members. All listeners for clients share one [`Tls`], so the rules for client
//! certificates hold for gRPC, health and metrics alike.
//!
//! Certificates expire, so tools replace their files while the server runs. New connections use the new files. Open ones are closed if
//! the new files refuse the certificate of their other end. The content of the files is compared at most once per second. While a
//! certificate and its key are replaced one after the other, the server may log that they do not belong together.

mod certificate;
mod explain;
pub(crate) mod pem;
pub(crate) mod pending_handshakes;
pub(crate) mod revocation;
mod rustls_configs;
mod sessions;
mod suites;
mod verifier;

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use rustls::CommonState;
use rustls::pki_types::ServerName;
use rustls::sign::CertifiedKey;
use sha2::{Digest as _, Sha256};
use tenure_x509::{Certificate, Expiry};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_rustls::server::TlsStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, client};

use self::explain::explained;
use self::pem::FileHash;
use self::revocation::{OpenConnections, Revocation};
use self::rustls_configs::{OwnKeys, RustlsConfigs};
use crate::config::TlsConfig;
use crate::telemetry::log_limiter::LogLimiter;

/// How often the files are checked for changes, at most.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The first byte of a connection with TLS.
const HANDSHAKE: u8 = 22;
/// The response to a client that does not use TLS, as Go's servers send it.
const NO_TLS: &[u8] = b"HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\nClient sent an HTTP request to an HTTPS server.\n";

/// How much of the request is read after that, and for how long.
const REQUEST_BYTES_MAX: u64 = 64 << 10;
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// The name in the verified certificate of the client, as an extension of its requests.
#[derive(Clone, Debug)]
pub(crate) struct CertifiedName(pub(crate) Arc<str>);

/// The verified certificate of a client.
pub(crate) struct ClientCertificate {
    pub(crate) common_name: Option<CertifiedName>,
    /// For logs: the common name, or else the fingerprint.
    pub(crate) label: Arc<str>,
}

impl ClientCertificate {
    fn of(der: &[u8]) -> ClientCertificate {
        let name = Certificate::parse(der).ok().and_then(|parsed| parsed.common_name()).map(Arc::from);
        let fingerprint = || {
            let digits: Vec<_> = Sha256::digest(der).iter().map(|byte| format!("{byte:02X}")).collect();
            format!("SHA256={}", digits.join(":")).into()
        };
        ClientCertificate {
            label: name.clone().unwrap_or_else(fingerprint),
            common_name: name.map(CertifiedName),
        }
    }
}

/// Secures connections. There is one for clients, and one for members.
pub(crate) struct Tls {
    config: TlsConfig,
    /// With `--auto-tls`.
    generated: Option<Arc<CertifiedKey>>,
    current: Mutex<Current>,
    open: OpenConnections,
    log: LogLimiter,
}

struct Current {
    configs: RustlsConfigs,
    /// The hashes of the files that were last read.
    file_hashes: Vec<FileHash>,
    checked: Instant,
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Without the generated key.
        self.config.fmt(f)
    }
}

impl Tls {
    /// The error names the flag and the file, and says what to do.
    pub(crate) fn new(config: &TlsConfig) -> anyhow::Result<Tls> {
        let generated = match config.certificate {
            Some(_) => None,
            None => Some(certificate::generate(&config.own_hostnames, config.self_signed_years)?),
        };
        let file_hashes = file_hashes(config);
        let configs = RustlsConfigs::load(config, OwnKeys::read(config, generated.as_ref())?)?;
        let current = Mutex::new(Current { configs, file_hashes, checked: Instant::now() });
        Ok(Tls {
            config: config.clone(),
            generated,
            current,
            open: OpenConnections::new(),
            log: LogLimiter::per_second(),
        })
    }

    /// The expiry dates of the certificates that a new connection would use.
    pub(crate) fn expiries(&self) -> Vec<Expiry> {
        self.current().configs.expiries.clone()
    }

    /// Whether the client begins with a handshake. Waits for its first byte, but does not consume it.
    pub(crate) async fn is_used_by(stream: &TcpStream) -> io::Result<bool> {
        let mut first = [0];
        if stream.peek(&mut first).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(first == [HANDSHAKE])
    }

    /// Performs the handshake. A client without TLS gets a response that says so.
    pub(crate) async fn accept(&self, mut stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        if Tls::is_used_by(&stream).await? {
            let server = self.current().configs.server();
            return TlsAcceptor::from(server).accept(stream).await.map_err(explained);
        }
        stream.write_all(NO_TLS).await?;
        stream.shutdown().await?;
        // With unread data, the system would reset the connection, and the client might not see the response.
        let mut request = stream.take(REQUEST_BYTES_MAX);
        let _ = timeout(DRAIN_TIMEOUT, tokio::io::copy(&mut request, &mut tokio::io::sink())).await;
        Err(io::Error::new(io::ErrorKind::InvalidData, "the client does not use TLS"))
    }

    /// Performs the handshake as the end that has connected. The certificate of the other end must have this host name or IP address.
    pub(crate) async fn connect(
        &self,
        host: &str,
        stream: TcpStream,
    ) -> io::Result<client::TlsStream<TcpStream>> {
        let invalid = |why: &str| io::Error::new(io::ErrorKind::InvalidInput, why.to_owned());
        let client =
            self.current().configs.client.clone().ok_or_else(|| invalid("there are no settings for TLS"))?;
        let host = ServerName::try_from(host.to_owned()).map_err(|_| invalid("the host name is invalid"))?;
        TlsConnector::from(client).connect(host, stream).await.map_err(explained)
    }

    /// The certificate of a client. It was verified in the handshake, which asks for one only if `--client-cert-auth` is on.
    pub(crate) fn certificate_of(stream: &TlsStream<TcpStream>) -> Option<ClientCertificate> {
        let (_, connection) = stream.get_ref();
        Some(ClientCertificate::of(connection.peer_certificates()?.first()?))
    }

    /// Tells a connection when changed files refuse the certificate of its other end. `host` is set if this end has connected.
    pub(crate) fn revocation(&self, connection: &CommonState, host: Option<&str>) -> Revocation {
        let Some(chain) = connection.peer_certificates().filter(|_| self.config.ca.is_some()) else {
            return Revocation::default();
        };
        let name = |host: &str| ServerName::try_from(host.to_owned()).expect("the handshake has used it");
        self.open.add(chain, host.map(name))
    }

    /// Applies changed files to the open connections, until it is dropped. Without a CA, it returns at once.
    pub(crate) async fn revoke_connections(&self) {
        while self.verify_connections() {
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Returns false if there is no CA.
    fn verify_connections(&self) -> bool {
        let Some(trust) = self.current().configs.trust() else { return false };
        self.open.verify(&trust);
        true
    }

    /// Logs a failed handshake, at most one in a second. Clients that connect and leave, as load balancers do, appear only at the debug level.
    pub(crate) fn log_failure(&self, client: Option<SocketAddr>, error: &io::Error) {
        use io::ErrorKind as K;
        // The log has a line for each refused certificate already.
        let is_minor = matches!(error.kind(), K::UnexpectedEof | K::ConnectionReset | K::PermissionDenied);
        let client = client.map_or_else(String::new, |client| client.to_string());
        if is_minor {
            tracing::debug!(client, "a TLS handshake failed: {error}");
        } else if let Some(left_out) = self.log.should_log("handshake") {
            tracing::warn!(client, left_out, "a TLS handshake failed: {error}");
        }
    }

    /// The settings for a new connection. If the changed files are invalid, the old ones stay in use.
    fn current(&self) -> MutexGuard<'_, Current> {
        // The content is replaced as a whole, so a panic cannot leave it inconsistent.
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        if current.checked.elapsed() >= CHECK_INTERVAL {
            current.checked = Instant::now();
            let file_hashes = file_hashes(&self.config);
            if file_hashes != current.file_hashes {
                current.file_hashes = file_hashes;
                self.reload(&mut current.configs);
            }
        }
        current
    }

    fn reload(&self, configs: &mut RustlsConfigs) {
        let load = |keys| RustlsConfigs::load(&self.config, keys);
        let why = match OwnKeys::read(&self.config, self.generated.as_ref()).and_then(load) {
            Ok(new) if new.has_expired(&self.config) && !configs.has_expired(&self.config) => {
                "their certificate has expired".to_owned()
            }
            Ok(new) => {
                *configs = new;
                return tracing::info!("new connections use the changed TLS files");
            }
            Err(error) => format!("{error:#}"),
        };
        tracing::error!("the changed TLS files are not used: {why}");
        // A revocation must not wait until the server's own certificate is repaired.
        if self.config.ca.is_some()
            && let Ok(new) = load(configs.keys.clone())
        {
            *configs = new;
            tracing::info!(
                "new connections use the previous certificate, with the current CA and revocation list"
            );
        }
    }
}

fn file_hashes(config: &TlsConfig) -> Vec<FileHash> {
    let pairs = config.certificate.iter().chain(&config.own_client_certificate);
    let files = pairs.flat_map(|(certificate, key)| [certificate, key]).chain(&config.ca).chain(&config.crl);
    files.map(|path| FileHash::of(path)).collect()
}

#[cfg(test)]
mod tests;
#[cfg(test)]
pub(crate) use tests::trusting;

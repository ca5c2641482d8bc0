//! TLS for the connections of clients, and for those between members. All listeners for clients share one [`Tls`], so the rules for client
//! certificates hold for gRPC, health and metrics alike.
//!
//! Certificates expire, so tools replace their files while the server runs. New connections use the new files. Open ones keep what they
//! have.

mod certificate;
mod explain;
mod verifier;

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::ServerName;
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig, SupportedCipherSuite};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::server::TlsStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, client};

use self::certificate::{About, Pair};
use self::explain::explained;
use self::verifier::{ClientCertificates, Unverified};
use crate::auth::CertifiedName;
use crate::config::{TlsConfig, TlsVersion};
use crate::log_limiter::LogLimiter;
use crate::pem::{self, Stamp};

/// How often the files are checked for changes, at most. Only new connections cause a check.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The first byte of a connection with TLS.
const HANDSHAKE: u8 = 22;
/// The response to a client that does not use TLS, as Go's servers send it.
const NO_TLS: &[u8] = b"HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\nClient sent an HTTP request to an HTTPS server.\n";

/// How much of the request is read after that, and for how long.
const REQUEST_BYTES_MAX: u64 = 64 << 10;
const FAREWELL: Duration = Duration::from_secs(1);

/// Secures connections. There is one for clients, and one for members.
pub(crate) struct Tls {
    config: TlsConfig,
    /// With `--auto-tls`.
    generated: Option<Pair>,
    current: Mutex<Current>,
    log: LogLimiter,
}

struct Current {
    ends: Ends,
    /// Of the files from which they were made.
    stamps: Vec<Stamp>,
    checked: Instant,
}

/// What rustls needs for the two ends of a connection.
#[derive(Clone)]
struct Ends {
    server: Arc<ServerConfig>,
    /// `None` if this server only accepts connections of this kind.
    client: Option<Arc<ClientConfig>>,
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
        let stamps = stamps(config);
        let ends = load(config, generated.as_ref())?;
        let current = Mutex::new(Current { ends, stamps, checked: Instant::now() });
        Ok(Tls { config: config.clone(), generated, current, log: LogLimiter::per_second() })
    }

    /// Performs the handshake. A client without TLS gets a response that says so.
    pub(crate) async fn accept(&self, mut stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        let mut first = [0];
        if stream.peek(&mut first).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if first == [HANDSHAKE] {
            return TlsAcceptor::from(self.ends().server).accept(stream).await.map_err(explained);
        }
        stream.write_all(NO_TLS).await?;
        stream.shutdown().await?;
        // With unread data, the system would reset the connection, and the client might not see the response.
        let mut request = stream.take(REQUEST_BYTES_MAX);
        let _ = timeout(FAREWELL, tokio::io::copy(&mut request, &mut tokio::io::sink())).await;
        Err(io::Error::new(io::ErrorKind::InvalidData, "the client does not use TLS"))
    }

    /// Performs the handshake as the end that has connected. The certificate of the other end must have this host name or IP address.
    pub(crate) async fn connect(
        &self,
        host: &str,
        stream: TcpStream,
    ) -> io::Result<client::TlsStream<TcpStream>> {
        let invalid = |why: &str| io::Error::new(io::ErrorKind::InvalidInput, why.to_owned());
        let client = self.ends().client.ok_or_else(|| invalid("there are no settings for TLS"))?;
        let host = ServerName::try_from(host.to_owned()).map_err(|_| invalid("the host name is invalid"))?;
        TlsConnector::from(client).connect(host, stream).await.map_err(explained)
    }

    /// Logs a failed handshake, at most one in a second. Clients that connect and leave, as load balancers do, are not worth a line.
    /// The common name in the certificate of a client. It was verified in the handshake, which asks for one only if `--client-cert-auth` is
    /// on.
    pub(crate) fn name_of(stream: &TlsStream<TcpStream>) -> Option<CertifiedName> {
        let (_, connection) = stream.get_ref();
        let about = About::of(connection.peer_certificates()?.first()?)?;
        let name = about.common_names.first().filter(|name| !name.is_empty())?;
        Some(CertifiedName(Arc::from(name.as_str())))
    }

    pub(crate) fn log_failure(&self, client: Option<SocketAddr>, error: &io::Error) {
        use io::ErrorKind as K;
        // The log has a line for each refused certificate already.
        let is_minor = matches!(error.kind(), K::UnexpectedEof | K::ConnectionReset | K::PermissionDenied);
        let client = client.map_or_else(String::new, |client| client.to_string());
        if is_minor {
            tracing::debug!(client, "a TLS handshake failed: {error}");
        } else if let Some(left_out) = self.log.worth_a_line("handshake") {
            tracing::warn!(client, left_out, "a TLS handshake failed: {error}");
        }
    }

    /// The settings for a new connection. If the changed files are invalid, the old ones stay in use.
    fn ends(&self) -> Ends {
        // The content is replaced as a whole, so a panic cannot leave it inconsistent.
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        if current.checked.elapsed() >= CHECK_INTERVAL {
            current.checked = Instant::now();
            let stamps = stamps(&self.config);
            if stamps != current.stamps {
                current.stamps = stamps;
                match load(&self.config, self.generated.as_ref()) {
                    Ok(ends) => {
                        current.ends = ends;
                        tracing::info!("new connections use the changed TLS files");
                    }
                    Err(error) => tracing::error!("the changed TLS files are not used: {error:#}"),
                }
            }
        }
        current.ends.clone()
    }
}

fn stamps(config: &TlsConfig) -> Vec<Stamp> {
    let pairs = config.certificate.iter().chain(&config.own_client_certificate);
    let files = pairs.flat_map(|(certificate, key)| [certificate, key]).chain(&config.ca).chain(&config.crl);
    files.map(|path| Stamp::of(path)).collect()
}

fn load(config: &TlsConfig, generated: Option<&Pair>) -> anyhow::Result<Ends> {
    let flags = config.flags;
    let provider = Arc::new(CryptoProvider { cipher_suites: suites(config)?, ..provider() });
    let versions: Vec<_> =
        [(TlsVersion::V1_2, &rustls::version::TLS12), (TlsVersion::V1_3, &rustls::version::TLS13)]
            .into_iter()
            .filter(|(version, _)| (config.min_version..=config.max_version).contains(version))
            .map(|(_, version)| version)
            .collect();
    let nothing_left = "--cipher-suites and --tls-min-version leave nothing that could be used";
    let roots = match &config.ca {
        None => None,
        Some(ca) => {
            let mut roots = RootCertStore::empty();
            for certificate in pem::certificates(flags.ca, ca)? {
                roots.add(certificate).with_context(|| format!("--{} {}", flags.ca, ca.display()))?;
            }
            Some(Arc::new(roots))
        }
    };
    let own = own(config, generated)?;

    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&versions)
        .context(nothing_left)?;
    let builder = match &roots {
        None => builder.with_no_client_auth(),
        Some(roots) => {
            let mut verifier =
                WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), Arc::clone(&provider));
            if let Some(path) = &config.crl {
                // As on etcd, the list only has to name revoked certificates. It need not cover every CA of a chain.
                verifier = verifier
                    .with_crls(pem::revocations(flags.crl, path)?)
                    .only_check_end_entity_revocation()
                    .allow_unknown_revocation_status();
            }
            let verifier =
                verifier.build().context("the CA or the list of revoked certificates is invalid")?;
            builder.with_client_cert_verifier(Arc::new(ClientCertificates::new(verifier, config)?))
        }
    };
    let Pair { chain, key, origin } = own.clone();
    let mut server = builder.with_single_cert(chain, key).map_err(|error| no_pair(error, &origin))?;
    // Go's gRPC clients refuse servers without ALPN.
    server.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];

    // Only members connect to others.
    let mut client = None;
    if !flags.own_client_certificate.is_empty() {
        let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&versions)
            .context(nothing_left)?;
        let builder = match roots {
            Some(roots) => builder.with_root_certificates(roots),
            // Generated certificates cannot be verified.
            None => builder.dangerous().with_custom_certificate_verifier(Arc::new(Unverified(provider))),
        };
        let Pair { chain, key, origin } = match &config.own_client_certificate {
            Some(files) => Pair::read((flags.own_client_certificate, flags.own_client_key), files)?,
            None => own,
        };
        let config = builder.with_client_auth_cert(chain, key).map_err(|error| no_pair(error, &origin))?;
        client = Some(Arc::new(config));
    }
    Ok(Ends { server: Arc::new(server), client })
}

/// The certificate that this server shows.
fn own(config: &TlsConfig, generated: Option<&Pair>) -> anyhow::Result<Pair> {
    let pair = match (&config.certificate, generated) {
        (Some(files), _) => Pair::read((config.flags.certificate, config.flags.key), files)?,
        (None, Some(generated)) => generated.clone(),
        (None, None) => return Err(anyhow!("there is no certificate")),
    };
    if let Some(about) = pair.chain.first().and_then(About::of)
        && let Some(why) = about.invalid_now().or_else(|| about.nameless())
    {
        tracing::error!(subject = about.subject, "others will refuse the certificate of this server: {why}");
    }
    Ok(pair)
}

fn no_pair(error: rustls::Error, origin: &str) -> anyhow::Error {
    match error {
        rustls::Error::InconsistentKeys(_) => anyhow!("{origin} do not belong together"),
        error => anyhow::Error::new(error).context(origin.to_owned()),
    }
}

#[expect(
    deprecated,
    reason = "it has no post-quantum algorithms, but the other provider needs more than a C compiler"
)]
fn provider() -> CryptoProvider {
    ring::default_provider()
}

/// The allowed cipher suites. Like Go, `--cipher-suites` only restricts those of TLS 1.2.
fn suites(config: &TlsConfig) -> anyhow::Result<Vec<SupportedCipherSuite>> {
    let name = |suite: &SupportedCipherSuite| format!("{:?}", suite.suite());
    let (fixed, mut choice): (Vec<_>, Vec<_>) =
        provider().cipher_suites.into_iter().partition(|suite| suite.tls13().is_some());
    if !config.cipher_suites.is_empty() {
        // Go has two names for each of the ChaCha20 suites.
        let chosen: Vec<String> = config
            .cipher_suites
            .iter()
            .map(|suite| {
                suite.replace("_POLY1305_SHA256", "_POLY1305").replace("_POLY1305", "_POLY1305_SHA256")
            })
            .collect();
        let is_unknown = |wanted: &&String| !choice.iter().chain(&fixed).any(|suite| is_named(suite, wanted));
        if let Some(unknown) = chosen.iter().find(is_unknown) {
            let all: Vec<_> = choice.iter().map(name).collect();
            return Err(anyhow!(
                "--cipher-suites: {unknown} is not supported. These are: {}",
                all.join(", ")
            ));
        }
        choice.retain(|suite| chosen.iter().any(|wanted| is_named(suite, wanted)));
    }
    Ok(fixed.into_iter().chain(choice).collect())
}

/// The names of TLS 1.3 suites differ: `TLS_AES_128_GCM_SHA256` is `TLS13_AES_128_GCM_SHA256` in rustls.
fn is_named(suite: &SupportedCipherSuite, name: &str) -> bool {
    format!("{:?}", suite.suite()).replace("TLS13_", "TLS_") == name
}

#[cfg(test)]
mod tests;
#[cfg(test)]
pub(crate) use tests::trusting;

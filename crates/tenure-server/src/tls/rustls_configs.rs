//! Builds the server and client configurations of rustls from the TLS flags and their files.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, anyhow, bail};
use rustls::client::Resumption;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{ServerName, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ConfigBuilder, ServerConfig, WantsVerifier};
use tenure_text::pem::{certificates, revocation_lists};
use tenure_x509::{AllowedNames, Certificate, Expiry, MEMBER_HOST, Revoked, Role, Trust, Unverified};

use super::pem;
use super::sessions::Sessions;
use super::verifier::ClientCertificates;
use super::{certificate, suites};
use crate::config::{MEMBERS, TlsConfig, TlsVersion};

pub(super) struct RustlsConfigs {
    pub(super) keys: OwnKeys,
    parts: ServerParts,
    server: Arc<ServerConfig>,
    sessions: Arc<Sessions>,
    /// `None` if this server only accepts connections of this kind.
    pub(super) client: Option<Arc<ClientConfig>>,
    /// Of all certificates that both ends show or trust.
    pub(super) expiries: Vec<Expiry>,
}

/// All that the accepting end needs, except for its sessions.
struct ServerParts {
    builder: ConfigBuilder<ServerConfig, WantsVerifier>,
    own: Arc<CertifiedKey>,
    trust: Option<Arc<Trust>>,
}

/// The certificates that this server shows, with their keys.
#[derive(Clone)]
pub(super) struct OwnKeys {
    server: Arc<CertifiedKey>,
    /// `None` if it also shows `server` when it connects.
    client: Option<Arc<CertifiedKey>>,
}

impl OwnKeys {
    pub(super) fn read(config: &TlsConfig, generated: Option<&Arc<CertifiedKey>>) -> anyhow::Result<OwnKeys> {
        let flags = config.flags;
        let server = match &config.certificate {
            Some(files) => certificate::read((flags.certificate, flags.key), files)?,
            None => generated.cloned().context("there is no certificate")?,
        };
        let client_flags = (flags.own_client_certificate, flags.own_client_key);
        let client =
            config.own_client_certificate.as_ref().map(|files| certificate::read(client_flags, files));
        Ok(OwnKeys { server, client: client.transpose()? })
    }
}

impl RustlsConfigs {
    /// Reads the CA and the revocation list.
    pub(super) fn load(config: &TlsConfig, keys: OwnKeys) -> anyhow::Result<RustlsConfigs> {
        let flags = config.flags;
        let OwnKeys { server: own, client: own_client } = keys.clone();
        let allowed = allowed_names(config, [&own, own_client.as_ref().unwrap_or(&own)]);
        let trust = config.ca.as_ref().map(|ca| trust(config, ca, allowed)).transpose()?.map(Arc::new);
        certificate::log_if_unfit(flags.certificate, &own, Role::Server);
        let provider = Arc::new(provider(config, &own)?);
        let versions: Vec<_> = [(TlsVersion::V1_2, &TLS12), (TlsVersion::V1_3, &TLS13)]
            .into_iter()
            .filter(|(version, _)| (config.min_version..=config.max_version).contains(version))
            .map(|(_, version)| version)
            .collect();

        let own_flag = if config.certificate.is_some() { flags.certificate } else { flags.auto };
        let mut expiries = Expiry::of_all(own_flag, &own.cert);
        expiries.extend(trust.iter().flat_map(|trust| Expiry::of_all(flags.ca, trust.certificates())));
        let mut client = None;
        if flags == &MEMBERS {
            let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
                .with_protocol_versions(&versions)?;
            client =
                Some(Arc::new(connecting(builder, config, &own, own_client, trust.clone(), &mut expiries)?));
        }
        let builder = ServerConfig::builder_with_provider(provider).with_protocol_versions(&versions)?;
        let parts = ServerParts { builder, own, trust };
        let (server, sessions) = parts.with_new_sessions();
        Ok(RustlsConfigs { keys, parts, server, sessions, client, expiries })
    }

    /// Whether one of this server's own certificates has expired. Each is the first of its file.
    pub(super) fn has_expired(&self, config: &TlsConfig) -> bool {
        let first_of = |flag| self.expiries.iter().find(|expiry| expiry.flag == flag);
        let mut own =
            [config.flags.certificate, config.flags.own_client_certificate].into_iter().filter_map(first_of);
        own.any(|expiry| expiry.valid_until < UnixTime::now().as_secs())
    }

    pub(super) fn trust(&self) -> Option<Arc<Trust>> {
        self.parts.trust.clone()
    }

    pub(super) fn server(&mut self) -> Arc<ServerConfig> {
        if self.sessions.have_expired() {
            (self.server, self.sessions) = self.parts.with_new_sessions();
        }
        Arc::clone(&self.server)
    }
}

impl ServerParts {
    fn with_new_sessions(&self) -> (Arc<ServerConfig>, Arc<Sessions>) {
        let sessions = Arc::new(Sessions::new());
        let builder = match &self.trust {
            None => self.builder.clone().with_no_client_auth(),
            Some(trust) => {
                let verifier = ClientCertificates::new(Arc::clone(trust), Arc::clone(&sessions));
                self.builder.clone().with_client_cert_verifier(Arc::new(verifier))
            }
        };
        let mut server = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(&self.own))));
        server.session_storage = sessions.clone();
        // Go's gRPC clients refuse servers without ALPN.
        server.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        (Arc::new(server), sessions)
    }
}

/// Members send messages in both directions of a connection, so both ends use the same `trust`.
fn connecting(
    builder: ConfigBuilder<ClientConfig, WantsVerifier>,
    config: &TlsConfig,
    own: &Arc<CertifiedKey>,
    own_client: Option<Arc<CertifiedKey>>,
    trust: Option<Arc<Trust>>,
    expiries: &mut Vec<Expiry>,
) -> anyhow::Result<ClientConfig> {
    let (flag, own) = match own_client {
        Some(own) => {
            let flag = config.flags.own_client_certificate;
            expiries.extend(Expiry::of_all(flag, &own.cert));
            (flag, own)
        }
        None => (config.flags.certificate, Arc::clone(own)),
    };
    certificate::log_if_unfit(flag, &own, Role::Client);
    let verifier: Arc<dyn ServerCertVerifier> = match trust {
        Some(trust) => trust,
        // Generated certificates cannot be verified.
        None => Arc::new(Unverified),
    };
    let builder = builder.dangerous().with_custom_certificate_verifier(verifier);
    let mut client = builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
    // A resumed session would skip the verifier, and members rarely connect.
    client.resumption = Resumption::disabled();
    Ok(client)
}

fn trust(config: &TlsConfig, ca: &Path, allowed: AllowedNames) -> anyhow::Result<Trust> {
    let flags = config.flags;
    let mut trust = Trust::new(pem::parse(flags.ca, ca, certificates)?)
        .map_err(|why| anyhow!("--{} {}: {why}", flags.ca, ca.display()))?;
    if let Some(path) = &config.crl {
        let lists = pem::parse(flags.crl, path, revocation_lists)?;
        trust.revoked = Revoked::parse(&lists.concat()).with_context(|| {
            format!(
                "--{} {} is damaged or no revocation list; export it from the CA again",
                flags.crl,
                path.display()
            )
        })?;
    }
    for name in &config.hostnames {
        if ServerName::try_from(name.strip_prefix("*.").unwrap_or(name)).is_err() {
            bail!("--{}: {name:?} is not a host name", flags.hostnames);
        }
    }
    trust.allowed = allowed;
    Ok(trust)
}

/// `tenure cert` signs members and clients with one CA. So by default, a member whose `own` certificates have the name for members
/// requires this name from other members.
fn allowed_names(config: &TlsConfig, own: [&Arc<CertifiedKey>; 2]) -> AllowedNames {
    let mut allowed =
        AllowedNames { common_names: config.common_names.clone(), hosts: config.hostnames.clone() };
    let has_member_host = |own: &Arc<CertifiedKey>| {
        let leaf = own.cert.first().and_then(|leaf| Certificate::parse(leaf).ok());
        leaf.is_some_and(|leaf| leaf.host_names().iter().any(|name| name == MEMBER_HOST))
    };
    let is_default = allowed.common_names.is_empty() && allowed.hosts.is_empty();
    if config.flags == &MEMBERS && is_default && own.into_iter().all(has_member_host) {
        allowed.hosts.push(MEMBER_HOST.to_owned());
    }
    allowed
}

fn provider(config: &TlsConfig, own: &CertifiedKey) -> anyhow::Result<CryptoProvider> {
    let mut provider = tenure_x509::provider();
    suites::restrict(&mut provider.cipher_suites, &config.cipher_suites)?;
    let key = own.key.algorithm();
    let mut of_tls12 = provider.cipher_suites.iter().filter(|suite| suite.tls13().is_none());
    if config.max_version == TlsVersion::V1_2
        && !of_tls12.any(|suite| suite.usable_for_signature_algorithm(key))
    {
        bail!(
            "--cipher-suites has no supported suite for TLS 1.2 and the {key:?} key of --{}; add one, or remove --tls-max-version",
            if config.certificate.is_some() { config.flags.key } else { config.flags.auto }
        );
    }
    Ok(provider)
}

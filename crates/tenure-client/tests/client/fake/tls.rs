//! Serves a fake member with TLS, and makes the certificates for it.

use std::{net::SocketAddr, sync::Arc};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    task::JoinHandle,
};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{
        RootCertStore, ServerConfig, crypto::ring, pki_types::PrivatePkcs8KeyDer,
        server::WebPkiClientVerifier,
    },
};

use super::Fake;

pub struct Ca(CertifiedIssuer<'static, KeyPair>);

impl Ca {
    /// Clients find the CA of a certificate by its name.
    pub fn new(name: &str) -> Ca {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("there is randomness");
        Ca(CertifiedIssuer::self_signed(params, key).expect("the parameters are valid"))
    }

    pub fn pem(&self) -> String {
        self.0.pem()
    }

    /// A certificate for these hosts.
    pub fn issue(&self, hosts: &[&str]) -> Identity {
        self.issue_with(hosts, KeyPair::generate().expect("there is randomness"), |_| ())
    }

    pub fn issue_with(
        &self,
        hosts: &[&str],
        key: KeyPair,
        change: impl FnOnce(&mut CertificateParams),
    ) -> Identity {
        let hosts: Vec<_> = hosts.iter().map(|host| (*host).to_owned()).collect();
        let mut params = CertificateParams::new(hosts).expect("valid names");
        change(&mut params);
        let certificate = params.signed_by(&key, &self.0).expect("the parameters are valid");
        Identity { certificate, key }
    }
}

pub struct Identity {
    pub certificate: rcgen::Certificate,
    pub key: KeyPair,
}

impl Identity {
    /// A certificate that signs itself and may sign others, as `openssl req -x509` creates it.
    pub fn self_signed(hosts: &[&str], change: impl FnOnce(&mut CertificateParams)) -> Identity {
        let hosts: Vec<_> = hosts.iter().map(|host| (*host).to_owned()).collect();
        let mut params = CertificateParams::new(hosts).expect("valid names");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        change(&mut params);
        let key = KeyPair::generate().expect("there is randomness");
        Identity { certificate: params.self_signed(&key).expect("the parameters are valid"), key }
    }
}

/// A port with TLS in front of a fake member. It closes when this is dropped.
pub struct Secured {
    address: SocketAddr,
    serving: JoinHandle<()>,
}

impl Secured {
    /// With `clients`, clients need a certificate of this CA.
    pub async fn start(member: &Fake, identity: &Identity, clients: Option<&Ca>) -> Secured {
        #[expect(deprecated, reason = "as in the client")]
        let provider = Arc::new(ring::default_provider());
        let builder = ServerConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .expect("ring supports them");
        let builder = match clients {
            Some(ca) => {
                let mut roots = RootCertStore::empty();
                roots.add(ca.0.der().clone()).expect("it is a CA");
                let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider).build();
                builder.with_client_cert_verifier(verifier.expect("there is a root"))
            }
            None => builder.with_no_client_auth(),
        };
        let key = PrivatePkcs8KeyDer::from(identity.key.serialize_der());
        let mut config = builder
            .with_single_cert(vec![identity.certificate.der().clone()], key.into())
            .expect("they belong together");
        config.alpn_protocols = vec![b"h2".to_vec()];
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("the machine has free ports");
        let address = listener.local_addr().expect("it is bound");
        let member = member.endpoint();
        let serving = tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let (acceptor, member) = (acceptor.clone(), member.clone());
                tokio::spawn(async move {
                    let mut client = acceptor.accept(client).await?;
                    copy_bidirectional(&mut client, &mut TcpStream::connect(member).await?).await
                });
            }
        });
        Secured { address, serving }
    }

    pub fn port(&self) -> u16 {
        self.address.port()
    }

    pub fn endpoint(&self) -> String {
        self.address.to_string()
    }
}

impl Drop for Secured {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

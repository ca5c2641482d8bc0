//! Real handshakes over loopback, with certificates that the tests generate.

use std::fs;
use std::path::PathBuf;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationList, CertificateRevocationListParams,
    CertifiedIssuer, DnType, IsCa, KeyIdMethod, KeyPair, KeyUsagePurpose, RevokedCertParams, SerialNumber,
};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::time_provider::TimeProvider;
use rustls::{ClientConfig, HandshakeKind, RootCertStore};
use tempfile::TempDir;
use tenure_x509::{Unverified, provider};
use time::OffsetDateTime;
use tokio::net::TcpListener;

use super::*;
use crate::config::{CLIENTS, MEMBERS, TlsVersion};

/// A CA and its directory.
struct Ca {
    dir: TempDir,
    issuer: CertifiedIssuer<'static, KeyPair>,
}

/// A certificate and its key as PEM.
#[derive(Clone)]
struct Pair {
    certificate: String,
    key: String,
}

impl Ca {
    fn new() -> Ca {
        let mut params = CertificateParams::new([]).expect("no names");
        params.distinguished_name.push(DnType::CommonName, "test CA");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().expect("a key")).expect("a CA");
        let ca = Ca { dir: tempfile::tempdir().expect("a directory"), issuer };
        ca.write("ca.pem", ca.issuer.pem());
        ca
    }

    fn sign(&self, name: &str, serial: u64, change: impl FnOnce(&mut CertificateParams)) -> Pair {
        let mut params = CertificateParams::new([name.to_owned()]).expect("a name");
        params.distinguished_name.push(DnType::CommonName, name);
        params.serial_number = Some(SerialNumber::from(serial));
        change(&mut params);
        let key = KeyPair::generate().expect("a key");
        let certificate = params.signed_by(&key, &self.issuer).expect("a certificate");
        Pair { certificate: certificate.pem(), key: key.serialize_pem() }
    }

    fn revocation_list(&self, serial: u64) -> CertificateRevocationList {
        let now = OffsetDateTime::now_utc();
        let revoked = RevokedCertParams {
            serial_number: SerialNumber::from(serial),
            revocation_time: now,
            reason_code: None,
            invalidity_date: None,
        };
        let revocations = CertificateRevocationListParams {
            this_update: now - time::Duration::DAY,
            next_update: now + time::Duration::DAY,
            crl_number: SerialNumber::from(1),
            issuing_distribution_point: None,
            revoked_certs: vec![revoked],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        revocations.signed_by(&self.issuer).expect("a list")
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
        fs::write(self.path(name), content).expect("a file");
        self.path(name)
    }

    /// Writes the server's files, and returns a configuration with them.
    fn config(&self, server: &Pair) -> TlsConfig {
        TlsConfig {
            certificate: Some((
                self.write("server.pem", &server.certificate),
                self.write("server.key", &server.key),
            )),
            own_hostnames: vec!["localhost".to_owned()],
            self_signed_years: 1,
            ca: None,
            crl: None,
            hostnames: Vec::new(),
            common_names: Vec::new(),
            flags: &CLIENTS,
            own_client_certificate: None,
            min_version: TlsVersion::V1_2,
            max_version: TlsVersion::V1_3,
            cipher_suites: Vec::new(),
        }
    }

    /// Connects and says hello, as a client that trusts this CA. Returns the server's certificate.
    async fn connect(&self, tls: &Arc<Tls>, client: Option<&Pair>) -> io::Result<CertificateDer<'static>> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let tls = Arc::clone(tls);
        let serving = tokio::spawn(async move {
            let mut stream = tls.accept(listener.accept().await?.0).await?;
            stream.write_all(b"hello").await?;
            stream.shutdown().await
        });
        let mut roots = RootCertStore::empty();
        roots.add(self.issuer.der().clone()).expect("a CA");
        let builder = ClientConfig::builder_with_provider(Arc::new(provider()));
        let builder =
            builder.with_safe_default_protocol_versions().expect("versions").with_root_certificates(roots);
        let config = match client {
            None => builder.with_no_client_auth(),
            Some(Pair { certificate, key }) => {
                let chain =
                    vec![CertificateDer::from_pem_slice(certificate.as_bytes()).expect("a certificate")];
                let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).expect("a key");
                builder.with_client_auth_cert(chain, key).expect("they belong together")
            }
        };
        let stream = TcpStream::connect(address).await?;
        let name = ServerName::try_from("localhost").expect("a name");
        let mut stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await?;
        let mut hello = String::new();
        // With TLS 1.3, the client learns only here whether its certificate was accepted.
        stream.read_to_string(&mut hello).await?;
        assert_eq!(hello, "hello");
        serving.await.expect("no panic")?;
        let shown = stream.get_ref().1.peer_certificates().expect("a certificate")[0].clone();
        Ok(shown.into_owned())
    }
}

fn start(config: &TlsConfig) -> Arc<Tls> {
    Arc::new(Tls::new(config).unwrap_or_else(|error| panic!("{error:#}")))
}

fn failure(config: &TlsConfig) -> String {
    Tls::new(config).map(|_| ()).map_or_else(|error| format!("{error:#}"), |()| panic!("it is accepted"))
}

fn check_files_next_time(tls: &Tls) {
    let past = Instant::now().checked_sub(CHECK_INTERVAL).expect("the machine runs for a second");
    tls.current().checked = past;
}

/// Connects two members.
async fn connect(from: &Tls, to: &Tls, host: &str) -> io::Result<HandshakeKind> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let connecting = async {
        let mut stream = from.connect(host, TcpStream::connect(listener.local_addr()?).await?).await?;
        // This also receives the tickets for the session.
        stream.read_to_end(&mut Vec::new()).await?;
        Ok(stream.get_ref().1.handshake_kind().expect("it is done"))
    };
    let accepting = async { to.accept(listener.accept().await?.0).await?.shutdown().await };
    tokio::join!(connecting, accepting).0
}

/// A file that OpenSSL has made.
fn fixture(name: &str) -> PathBuf {
    format!("{}/../tenure-x509/tests/files/{name}.pem", env!("CARGO_MANIFEST_DIR")).into()
}

fn member_with(name: &str) -> TlsConfig {
    let ca = Ca::new();
    TlsConfig {
        flags: &MEMBERS,
        certificate: Some((fixture(name), fixture(name))),
        ca: Some(fixture("trusted")),
        ..ca.config(&ca.sign("unused", 1, |_| ()))
    }
}

/// Makes a member resume sessions, as other programs do.
fn resuming(config: &TlsConfig) -> Arc<Tls> {
    let tls = start(config);
    Arc::make_mut(tls.current().configs.client.as_mut().expect("a member")).resumption = Default::default();
    tls
}

#[tokio::test]
async fn handshakes_work_with_all_kinds_of_keys_and_both_versions() {
    for max_version in [TlsVersion::V1_2, TlsVersion::V1_3] {
        for name in ["p521", "rsa2560", "ed25519", "without-public-part", "marked-as-ca"] {
            let member = start(&TlsConfig { max_version, ..member_with(name) });
            connect(&member, &member, "localhost").await.expect(name);
        }
        let old = start(&TlsConfig { max_version, ..member_with("version-1") });
        connect(&old, &start(&member_with("plain")), "localhost").await.expect("clients need no host name");
    }
}

#[tokio::test]
async fn excluded_members_are_refused_whichever_side_connects() {
    let open = member_with("plain");
    for (config, other) in [
        (TlsConfig { crl: Some(fixture("crl")), ..open.clone() }, "revoked"),
        (TlsConfig { crl: Some(fixture("crl")), ..open.clone() }, "of-revoked-ca"),
        (TlsConfig { hostnames: vec!["member.test".to_owned()], ..open.clone() }, "plain"),
        (TlsConfig { common_names: vec!["Users".to_owned()], ..open.clone() }, "two-names"),
    ] {
        let strict = start(&config);
        let other = start(&member_with(other));
        connect(&start(&open), &other, "localhost").await.expect("nobody is excluded");
        connect(&strict, &other, "localhost").await.expect_err("it accepts");
        connect(&other, &strict, "localhost").await.expect_err("it connects");
    }
}

#[tokio::test]
async fn a_new_revocation_list_ends_open_connections_whichever_side_has_connected() {
    for (other, is_revoked) in [("plain", false), ("revoked", true), ("of-revoked-ca", true)] {
        let ca = Ca::new();
        let crl = ca.write("crl", ca.revocation_list(3).der());
        let strict = start(&TlsConfig { crl: Some(crl), ..member_with("plain") });
        let other = start(&member_with(other));
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("a port");
        let open = async |from: &Tls, to: &Tls| {
            let connecting = async { from.connect("localhost", TcpStream::connect(address).await?).await };
            let accepting = async { to.accept(listener.accept().await?.0).await };
            tokio::try_join!(connecting, accepting).expect("both ends accept")
        };
        let revocations = [
            strict.revocation(open(&strict, &other).await.0.get_ref().1, Some("localhost")),
            strict.revocation(open(&other, &strict).await.1.get_ref().1, None),
        ];
        let verify = || {
            check_files_next_time(&strict);
            strict.verify_connections();
            revocations.each_ref().map(Revocation::is_revoked)
        };
        assert_eq!(verify(), [false; 2]);
        ca.write("crl", fs::read(fixture("crl")).expect("a file"));
        assert_eq!(verify(), [is_revoked; 2]);
    }
}

#[tokio::test]
async fn a_replaced_file_with_the_same_size_and_date_also_applies_to_sessions() {
    let ca = Ca::new();
    let write = |name: &str| {
        let mut content = fs::read(fixture(name)).expect("a fixture");
        content.resize(50_000, b'\n');
        let path = ca.write("trusted.pem", content);
        fs::File::open(&path).and_then(|file| file.set_modified(std::time::UNIX_EPOCH)).expect("it is ours");
        path
    };
    let server = start(&TlsConfig { ca: Some(write("trusted")), ..member_with("plain") });
    let client = resuming(&member_with("plain"));
    for kind in [HandshakeKind::Full, HandshakeKind::Resumed] {
        assert_eq!(connect(&client, &server, "localhost").await.expect("it is trusted"), kind);
    }
    write("p521");
    check_files_next_time(&server);
    connect(&client, &server, "localhost").await.expect_err("its CA is gone");
}

#[tokio::test]
async fn sessions_end_when_their_certificate_expires() {
    /// A day on which the fixtures `expired` and `of-expired-ca` were valid.
    #[derive(Debug)]
    struct Past;
    impl TimeProvider for Past {
        fn current_time(&self) -> Option<UnixTime> {
            Some(UnixTime::since_unix_epoch(Duration::from_secs(1_600_000_000)))
        }
    }
    for (name, max_version) in [("expired", TlsVersion::V1_3), ("of-expired-ca", TlsVersion::V1_2)] {
        let server = start(&TlsConfig { max_version, ..member_with("plain") });
        let client = resuming(&member_with(name));
        let mut past = Arc::unwrap_or_clone(server.current().configs.server());
        past.time_provider = Arc::new(Past);
        let acceptor = TlsAcceptor::from(Arc::new(past));
        let connector = TlsConnector::from(client.current().configs.client.clone().expect("a member"));
        let host = ServerName::try_from("localhost").expect("a name");
        let (near, far) = tokio::io::duplex(1 << 16);
        let (mut near, mut far) =
            tokio::try_join!(connector.connect(host, near), acceptor.accept(far)).expect("it was valid");
        far.shutdown().await.expect("it is open");
        near.read_to_end(&mut Vec::new()).await.expect("the tickets");

        connect(&client, &server, "localhost").await.expect_err(name);
        let other = resuming(&member_with("plain"));
        for kind in [HandshakeKind::Full, HandshakeKind::Resumed] {
            assert_eq!(connect(&other, &server, "localhost").await.expect("it is valid"), kind);
        }
    }
}

#[tokio::test]
async fn a_client_of_the_same_ca_is_no_member_if_members_have_the_name_for_members() {
    let ca = Ca::new();
    let peer = |name: &str, host: &str| {
        let pair = ca.sign("localhost", 1, |params| {
            params.subject_alt_names.push(rcgen::SanType::DnsName(host.try_into().expect("a name")));
        });
        let files = (
            ca.write(&format!("{name}.pem"), &pair.certificate),
            ca.write(&format!("{name}.key"), &pair.key),
        );
        TlsConfig {
            flags: &MEMBERS,
            certificate: Some(files),
            ca: Some(ca.path("ca.pem")),
            ..ca.config(&pair)
        }
    };
    let member = peer("member", tenure_x509::MEMBER_HOST);
    let client = start(&peer("client", "client.test"));
    connect(&start(&member), &start(&member), "localhost").await.expect("both are members");
    connect(&client, &start(&member), "localhost").await.expect_err("it lacks the name");
    let lenient = start(&TlsConfig { hostnames: vec!["client.test".to_owned()], ..member });
    connect(&client, &lenient, "localhost").await.expect("the flag replaces the default");
}

#[tokio::test]
async fn members_verify_each_connection_that_they_open() {
    let member = start(&member_with("plain"));
    for _ in 0..2 {
        assert_eq!(connect(&member, &member, "localhost").await.expect("it is valid"), HandshakeKind::Full);
    }
}

#[test]
fn errors_start_with_the_flag_that_is_wrong() {
    let ca = Ca::new();
    let good = member_with("plain");
    let junk = |label: &str| ca.write(label, format!("-----BEGIN {label}-----\nAAAA\n-----END {label}-----"));
    let with_key = |key| Some((fixture("plain"), key));
    let cipher_suites = vec!["TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256".to_owned()];
    for (config, flag) in [
        (TlsConfig { crl: Some(junk("X509 CRL")), ..good.clone() }, "--peer-crl-file"),
        (TlsConfig { ca: Some(junk("CERTIFICATE")), ..good.clone() }, "--peer-trusted-ca-file"),
        (
            TlsConfig { certificate: Some((junk("CERTIFICATE"), fixture("plain"))), ..good.clone() },
            "--peer-cert-file",
        ),
        (
            TlsConfig { own_client_certificate: with_key(junk("PRIVATE KEY")), ..good.clone() },
            "--peer-client-key-file",
        ),
        (member_with("rsa1024"), "--peer-key-file"),
        (TlsConfig { cipher_suites, max_version: TlsVersion::V1_2, ..good.clone() }, "--cipher-suites"),
    ] {
        let error = failure(&config);
        assert!(error.starts_with(flag), "{error}");
    }
}

#[tokio::test]
async fn changed_files_are_used_for_new_connections_and_invalid_ones_are_not() {
    let ca = Ca::new();
    let [first, second] = [1, 2].map(|serial| ca.sign("localhost", serial, |_| ()));
    let config = ca.config(&first);
    let tls = start(&config);
    let old = ca.connect(&tls, None).await.expect("it works");
    // The certificate comes first, and does not belong to the key yet.
    ca.write("server.pem", format!("{}\n", second.certificate));
    check_files_next_time(&tls);
    assert_eq!(ca.connect(&tls, None).await.expect("the old files are in use"), old);
    ca.write("server.key", format!("{}\n", second.key));
    check_files_next_time(&tls);
    assert_ne!(ca.connect(&tls, None).await.expect("the new files are in use"), old);
}

#[tokio::test]
async fn a_revocation_applies_even_if_the_servers_own_files_are_invalid() {
    let ca = Ca::new();
    let mut config = ca.config(&ca.sign("localhost", 1, |_| ()));
    config.ca = Some(ca.path("ca.pem"));
    config.crl = Some(ca.write("revoked", ca.revocation_list(9).der()));
    let tls = start(&config);
    let [good, leaked] = [2, 3].map(|serial| ca.sign("client.example", serial, |_| ()));
    let old = ca.connect(&tls, Some(&leaked)).await.expect("it is not revoked yet");
    ca.write("server.pem", ca.sign("localhost", 4, |_| ()).certificate);
    ca.write("revoked", ca.revocation_list(3).der());
    check_files_next_time(&tls);
    assert!(ca.connect(&tls, Some(&leaked)).await.is_err());
    assert_eq!(ca.connect(&tls, Some(&good)).await.expect("the old certificate is in use"), old);
}

#[tokio::test]
async fn an_expired_certificate_does_not_replace_a_valid_one() {
    let ca = Ca::new();
    let tls = start(&ca.config(&ca.sign("localhost", 1, |_| {})));
    let valid = ca.connect(&tls, None).await.expect("a handshake");
    ca.config(&ca.sign("localhost", 2, |params| params.not_after = rcgen::date_time_ymd(2020, 1, 1)));
    check_files_next_time(&tls);
    assert_eq!(ca.connect(&tls, None).await.expect("a handshake"), valid);
}

#[tokio::test]
async fn clients_need_a_certificate_that_is_valid_not_revoked_and_has_an_allowed_name() {
    let ca = Ca::new();
    let mut config = ca.config(&ca.sign("localhost", 1, |_| ()));
    config.ca = Some(ca.path("ca.pem"));
    config.hostnames = vec!["other.example".to_owned(), "client.example".to_owned()];
    let now = OffsetDateTime::now_utc();
    let revocations = ca.revocation_list(3);
    let pem = revocations.pem().expect("a list").into_bytes();
    for content in [pem, revocations.der().to_vec()] {
        config.crl = Some(ca.write("revoked", content));
        let tls = start(&config);
        let good = ca.sign("client.example", 2, |_| ());
        ca.connect(&tls, Some(&good)).await.expect("it is accepted");
        let expired = ca.sign("client.example", 4, |params| params.not_after = now - time::Duration::DAY);
        for (bad, why) in [
            (None, "no certificate"),
            (Some(ca.sign("client.example", 3, |_| ())), "revoked"),
            (Some(ca.sign("stranger.example", 5, |_| ())), "another name"),
            (Some(expired), "expired"),
            (Some(Ca::new().sign("client.example", 6, |_| ())), "another CA"),
        ] {
            assert!(ca.connect(&tls, bad.as_ref()).await.is_err(), "{why}");
        }
    }
}

#[tokio::test]
async fn members_verify_each_other() {
    let ca = Ca::new();
    let config = |name: &str, pair: &Pair| TlsConfig {
        flags: &MEMBERS,
        certificate: Some((
            ca.write(&format!("{name}.pem"), &pair.certificate),
            ca.write(&format!("{name}.key"), &pair.key),
        )),
        ca: Some(ca.path("ca.pem")),
        common_names: vec!["a.example".to_owned(), "b.example".to_owned()],
        ..ca.config(pair)
    };
    let member = |name: &str| start(&config(name, &ca.sign(name, 1, |_| ())));
    let [a, b, c] = ["a.example", "b.example", "c.example"].map(member);
    connect(&a, &b, "b.example").await.expect("they trust each other");
    let error = connect(&a, &b, "127.0.0.1").await.expect_err("the certificate is for a name");
    assert!(error.to_string().contains("not valid for 127.0.0.1"), "{error}");
    connect(&c, &a, "a.example").await.expect_err("its common name is not allowed");
    let error = connect(&a, &c, "c.example").await.expect_err("nor if the other one connects");
    assert!(error.to_string().contains("\"c.example\", which is not allowed"), "{error}");
    let auto = config("d", &ca.sign("d", 2, |_| ()));
    let auto = TlsConfig { certificate: None, ca: None, common_names: Vec::new(), ..auto };
    let [d, e] = [start(&auto), start(&auto)];
    connect(&d, &e, "127.0.0.1").await.expect("generated certificates are not verified");
}

#[tokio::test]
async fn a_generated_certificate_needs_no_files() {
    let ca = Ca::new();
    let config = TlsConfig { certificate: None, ..ca.config(&ca.sign("localhost", 1, |_| ())) };
    // No CA has signed it.
    let error = ca.connect(&start(&config), None).await.expect_err("nobody can verify it");
    assert!(error.to_string().contains("UnknownIssuer"), "{error}");
}

#[tokio::test]
async fn clients_without_tls_are_told_so() {
    let ca = Ca::new();
    let tls = start(&ca.config(&ca.sign("localhost", 1, |_| ())));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("it is bound");
    let serving = tokio::spawn(async move {
        let accepted = listener.accept().await.expect("a connection");
        tls.accept(accepted.0).await.map(|_| ())
    });
    let mut stream = TcpStream::connect(address).await.expect("it listens");
    stream.write_all(b"GET /version HTTP/1.1\r\nHost: x\r\n\r\n").await.expect("it is open");
    let mut response = String::new();
    stream.read_to_string(&mut response).await.expect("a response");
    assert!(response.starts_with("HTTP/1.0 400 ") && response.contains("to an HTTPS server"), "{response}");
    assert!(serving.await.expect("no panic").is_err());
}

#[test]
fn files_work_as_editors_save_them() {
    let ca = Ca::new();
    let pair = ca.sign("localhost", 1, |_| ());
    let utf16 = |text: &str| -> Vec<u8> { text.encode_utf16().flat_map(u16::to_le_bytes).collect() };
    for change in [
        |text: &str| text.replace('\n', "\r\n").into_bytes(),
        |text: &str| format!("\u{feff}{text}").into_bytes(),
        |text: &str| format!("subject=CN = localhost\n\n{text}").into_bytes(),
        |text: &str| text.trim_end().as_bytes().to_vec(),
    ] {
        let config = ca.config(&pair);
        ca.write("server.pem", change(&pair.certificate));
        ca.write("server.key", change(&pair.key));
        start(&config);
    }
    let config = ca.config(&pair);
    ca.write("server.pem", [&[0xff, 0xfe][..], &utf16(&pair.certificate)].concat());
    start(&config);
}

#[test]
fn files_that_cannot_work_are_named_without_their_content() {
    let ca = Ca::new();
    let [pair, other] = [1, 2].map(|serial| ca.sign("localhost", serial, |_| ()));
    let der = CertificateDer::from_pem_slice(pair.certificate.as_bytes()).expect("a certificate");
    let protected = "-----BEGIN ENCRYPTED PRIVATE KEY-----\nMIIC\n-----END ENCRYPTED PRIVATE KEY-----\n";
    let half = &pair.key[..pair.key.len() / 2];
    for (file, content, wanted) in [
        ("server.pem", der.to_vec(), "convert it: openssl x509 -inform der -in "),
        ("server.pem", Vec::new(), "is empty"),
        ("server.pem", pair.key.clone().into_bytes(), "contains no certificate"),
        ("server.key", pair.certificate.clone().into_bytes(), "contains no private key"),
        ("server.key", protected.into(), "is protected with a password; remove it: openssl pkey"),
        ("server.key", half.into(), "is damaged"),
        ("server.key", other.key.clone().into_bytes(), "do not belong together"),
    ] {
        let config = ca.config(&pair);
        let path = ca.write(file, content);
        let error = failure(&config);
        assert!(error.contains(wanted) && error.contains(&path.display().to_string()), "{error}");
        let secret = pair.key.lines().nth(1).expect("a line of the key");
        assert!(!error.contains(secret), "{error}");
    }
    let mut config = ca.config(&pair);
    config.ca = Some(ca.path("missing.pem"));
    assert!(
        failure(&config).contains("missing.pem: cannot read the file: No such file"),
        "{}",
        failure(&config)
    );
}

#[test]
fn cipher_suites_have_the_names_of_go() {
    let ca = Ca::new();
    let mut config = ca.config(&ca.sign("localhost", 1, |_| ()));
    for suite in [
        "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
        "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305",
        "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
        "TLS_AES_128_GCM_SHA256",
    ] {
        config.cipher_suites = vec![suite.to_owned(), "TLS_RSA_WITH_AES_256_GCM_SHA384".to_owned()];
        start(&config);
        config.cipher_suites.push("TLS_TYPO".to_owned());
        assert!(failure(&config).starts_with("--cipher-suites: TLS_TYPO is not supported"));
    }
    config.cipher_suites = vec!["TLS_RSA_WITH_RC4_128_SHA".to_owned()];
    let error = failure(&config);
    assert!(error.contains("TLS_RSA_WITH_RC4_128_SHA is not supported. These are: TLS_ECDHE_"), "{error}");
}

/// A client that speaks HTTP/2 and trusts every server.
pub(crate) fn trusting() -> Arc<ClientConfig> {
    let builder = ClientConfig::builder_with_provider(Arc::new(provider()));
    let builder = builder.with_safe_default_protocol_versions().expect("versions").dangerous();
    let mut config = builder.with_custom_certificate_verifier(Arc::new(Unverified)).with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    Arc::new(config)
}

#[test]
fn a_certificate_without_a_common_name_has_a_label_but_names_no_user() {
    let mut params = rcgen::CertificateParams::default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    let signed = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
    let certificate = super::ClientCertificate::of(signed.der());
    assert!(certificate.common_name.is_none());
    assert_eq!(certificate.label.strip_prefix("SHA256=").unwrap().split(':').count(), 32);
}

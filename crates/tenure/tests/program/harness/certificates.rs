//! One CA for all tests, with certificates for members and for two users.

use std::{fs, os::unix::fs::PermissionsExt, path::PathBuf, sync::LazyLock};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tenure_client::{Pem, Tls};

/// A certificate for 127.0.0.1 with this common name, and its key.
#[derive(Clone, Copy)]
pub struct Identity(pub &'static str);

pub const MEMBER: Identity = Identity("member");
pub const ROOT: Identity = Identity("root");
/// The limited user.
pub const APP: Identity = Identity("app");

/// No test knows that it is the last one, so the files remain until `cargo clean`.
static DIR: LazyLock<PathBuf> = LazyLock::new(create);

impl Identity {
    pub fn tls(self) -> Tls {
        let [ca, certificate, key] = self.files().map(Pem::file);
        Tls::default().ca(ca).identity(certificate, key)
    }

    /// The environment of a command.
    pub fn variables(self) -> impl Iterator<Item = (&'static str, PathBuf)> {
        ["TENURE_CACERT", "TENURE_CERT", "TENURE_CERT_KEY"].into_iter().zip(self.files())
    }

    /// The flags of a server for mutual TLS. The prefix is `--` for clients and `--peer-` for members.
    pub fn flags(self, prefix: &str) -> Vec<String> {
        let files = ["trusted-ca-file", "cert-file", "key-file"].into_iter().zip(self.files());
        let flags = files.map(|(flag, file)| format!("{prefix}{flag}={}", file.display()));
        flags.chain([format!("{prefix}client-cert-auth")]).collect()
    }

    fn files(self) -> [PathBuf; 3] {
        [DIR.join("ca.pem"), DIR.join(format!("{}.pem", self.0)), DIR.join(format!("{}.key", self.0))]
    }
}

fn create() -> PathBuf {
    fs::create_dir_all(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory").keep();
    let write = |name: &str, text: String| {
        fs::write(dir.join(name), text).expect("a file");
        fs::set_permissions(dir.join(name), fs::Permissions::from_mode(0o600)).expect("our file");
    };
    let mut ca = named("CA of the tests");
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca = CertifiedIssuer::self_signed(ca, KeyPair::generate().expect("a key")).expect("a CA");
    write("ca.pem", ca.pem());
    for Identity(name) in [MEMBER, ROOT, APP] {
        let key = KeyPair::generate().expect("a key");
        write(&format!("{name}.pem"), named(name).signed_by(&key, &ca).expect("a certificate").pem());
        write(&format!("{name}.key"), key.serialize_pem());
    }
    dir
}

fn named(name: &str) -> CertificateParams {
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).expect("an address");
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

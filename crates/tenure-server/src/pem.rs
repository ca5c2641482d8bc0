//! Reads files with certificates, keys and lists of revoked certificates. Errors name the flag and the file, but never show the content.

use std::fs;
use std::path::Path;
use std::time::SystemTime;

use anyhow::{Context as _, anyhow};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer, alg_id};
use rustls::sign::public_key_to_spki;
use x509_parser::pem::Pem;
use x509_parser::prelude::{FromDer as _, X509Certificate};

/// A file cannot be used, or does not fit the others. The cause says which.
#[derive(Debug, thiserror::Error)]
#[error("the settings for certificates or keys are invalid")]
pub struct InvalidKeys;

/// Shows whether a file has changed.
#[derive(PartialEq, Eq)]
pub(crate) struct Stamp(Option<(SystemTime, u64)>);

impl Stamp {
    pub(crate) fn of(path: &Path) -> Stamp {
        let stamp = |file: fs::Metadata| Some((file.modified().ok()?, file.len()));
        Stamp(fs::metadata(path).ok().and_then(stamp))
    }
}

pub(crate) fn certificates(flag: &str, path: &Path) -> anyhow::Result<Vec<CertificateDer<'static>>> {
    let text = text(flag, path, "x509 -inform der")?;
    blocks(flag, path, "CERTIFICATE", CertificateDer::pem_slice_iter(text.as_bytes()))
}

pub(crate) fn key(flag: &str, path: &Path) -> anyhow::Result<PrivateKeyDer<'static>> {
    let text = text(flag, path, "pkey -inform der")?;
    // PKCS#8 has its own kind of block, and older formats have a header.
    if text.contains("BEGIN ENCRYPTED PRIVATE KEY") || text.contains("Proc-Type: 4,ENCRYPTED") {
        let path = path.display();
        return Err(anyhow!(
            "--{flag} {path}: the key is protected with a password. Remove it with `openssl pkey -in {path} -out NEW_FILE`"
        ));
    }
    let mut keys = blocks(flag, path, "PRIVATE KEY", PrivateKeyDer::pem_slice_iter(text.as_bytes()))?;
    Ok(keys.swap_remove(0))
}

/// A public key as a SubjectPublicKeyInfo. As on etcd, it can come from a certificate.
pub(crate) fn public_key(flag: &str, path: &Path) -> anyhow::Result<Vec<u8>> {
    let text = text(flag, path, "pkey -pubin -inform der")?;
    let keys = Pem::iter_from_buffer(text.as_bytes()).filter_map(|pem| {
        let Pem { label, contents } = match pem {
            Ok(pem) => pem,
            Err(error) => return Some(Err(error)),
        };
        match label.as_str() {
            "PUBLIC KEY" => Some(Ok(contents)),
            "RSA PUBLIC KEY" => Some(Ok(public_key_to_spki(&alg_id::RSA_ENCRYPTION, contents).to_vec())),
            "CERTIFICATE" => {
                let (_, certificate) = X509Certificate::from_der(&contents).ok()?;
                Some(Ok(certificate.public_key().raw.to_vec()))
            }
            _ => None,
        }
    });
    Ok(blocks(flag, path, "PUBLIC KEY", keys)?.swap_remove(0))
}

/// Accepts PEM, too. etcd accepts only DER here.
pub(crate) fn revocations(
    flag: &str,
    path: &Path,
) -> anyhow::Result<Vec<CertificateRevocationListDer<'static>>> {
    let content = read(flag, path)?;
    if is_der(&content) {
        return Ok(vec![content.into()]);
    }
    let text = tenure_text::decode(&content).map_err(|why| anyhow!("--{flag} {}: {why}", path.display()))?;
    blocks(flag, path, "X509 CRL", CertificateRevocationListDer::pem_slice_iter(text.as_bytes()))
}

pub(crate) fn read(flag: &str, path: &Path) -> anyhow::Result<Vec<u8>> {
    fs::read(path).with_context(|| format!("--{flag} {}: cannot read the file", path.display()))
}

/// The text of a PEM file, however an editor has saved it. `converter` is the OpenSSL command that reads the binary format.
fn text(flag: &str, path: &Path, converter: &str) -> anyhow::Result<String> {
    let content = read(flag, path)?;
    if is_der(&content) {
        let path = path.display();
        return Err(anyhow!(
            "--{flag} {path}: the file must be PEM. Convert it with `openssl {converter} -in {path} -out NEW_FILE`"
        ));
    }
    tenure_text::decode(&content).map_err(|why| anyhow!("--{flag} {}: {why}", path.display()))
}

/// The binary format begins with a sequence whose length takes several bytes.
fn is_der(content: &[u8]) -> bool {
    matches!(content, [0x30, 0x81..=0x84, ..])
}

/// All blocks of one kind, of which there must be at least one.
fn blocks<T, E>(
    flag: &str,
    path: &Path,
    kind: &str,
    found: impl Iterator<Item = Result<T, E>>,
) -> anyhow::Result<Vec<T>> {
    let path = path.display();
    let found: Vec<T> = found
        .collect::<Result<_, _>>()
        .map_err(|_| anyhow!("--{flag} {path}: the file is damaged or incomplete"))?;
    if found.is_empty() {
        return Err(anyhow!("--{flag} {path}: there is no line `-----BEGIN {kind}-----` in the file"));
    }
    Ok(found)
}

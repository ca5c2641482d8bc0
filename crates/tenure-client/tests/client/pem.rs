//! Tests that common formats of certificates and keys are accepted, and that the errors for other files say what to do.

use std::fs;

use base64::{Engine, prelude::BASE64_STANDARD};
use rcgen::{CertificateParams, KeyPair, PKCS_ECDSA_P256_SHA256};
use tempfile::TempDir;
use tenure_client::{Client, Options, Pem, Tls};

use crate::fake::{Ca, Identity};

/// A key for tests only, because rcgen cannot generate RSA keys with ring.
const RSA: &str = include_str!("rsa.pem");

fn pem(label: &str, der: &[u8]) -> String {
    let text = BASE64_STANDARD.encode(der);
    let lines: Vec<_> = text.as_bytes().chunks(64).map(|line| String::from_utf8_lossy(line)).collect();
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", lines.join("\n"))
}

fn self_signed(key: &KeyPair) -> String {
    CertificateParams::default().self_signed(key).expect("the parameters are valid").pem()
}

/// The error for files with this content.
fn read(certificate: impl AsRef<[u8]>, key: impl AsRef<[u8]>) -> Result<(), String> {
    let folder = TempDir::new().expect("there is room");
    let [certificate_file, key_file] = ["client.pem", "client.key"].map(|name| folder.path().join(name));
    fs::write(&certificate_file, &certificate).expect("there is room");
    fs::write(&key_file, &key).expect("there is room");
    let tls = Tls::default()
        .ca(Pem::file(&certificate_file))
        .identity(Pem::file(certificate_file), Pem::file(key_file));
    let error = match Client::with_tls(["a:1"], Options::default(), tls) {
        Ok(_) => return Ok(()),
        Err(error) => format!("{error} {error:?}"),
    };
    let secrets = String::from_utf8_lossy(key.as_ref()).into_owned();
    for line in secrets.lines().filter(|line| line.len() > 20 && !line.starts_with("-----")) {
        assert!(!error.contains(line), "a part of the key is in {error}");
    }
    Err(error)
}

#[test]
fn files_are_read_as_editors_shells_and_other_programs_save_them() {
    let Identity { certificate, key } = Ca::new("another").issue(&["a"]);
    let (certificate, key) = (certificate.pem(), key.serialize_pem());
    let utf16 = |text: &str| -> Vec<u8> {
        format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
    };
    let forms: [fn(&str) -> String; 6] = [
        |text| text.replace('\n', "\r\n"),
        |text| text.replace('\n', "\r"),
        |text| format!("\u{feff}{text}"),
        |text| format!("Bag Attributes\n    friendlyName: a – b\nsubject=CN = a\n\n{text}\n\n"),
        |text| text.lines().map(|line| format!("    {line}  \n")).collect(),
        |text| text.trim_end().to_owned(),
    ];
    for form in forms {
        assert_eq!(read(form(&certificate), form(&key)), Ok(()), "{:?}", form(&certificate));
    }
    assert_eq!(read(utf16(&certificate), utf16(&key)), Ok(()));
    // A chain, and everything in one file.
    let chain = format!("{certificate}{}", Ca::new("another").pem());
    assert_eq!(read(&chain, &key), Ok(()));
    assert_eq!(read(format!("{key}{chain}"), format!("{key}{chain}")), Ok(()));
}

#[test]
fn keys_are_read_in_the_formats_of_openssl() {
    let rsa = KeyPair::from_pem(RSA).expect("an RSA key");
    let p256 = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).expect("there is randomness");
    let parameters = "-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n";
    // The older formats are the last element of PKCS#8.
    let pkcs1 = pem("RSA PRIVATE KEY", &rsa.serialize_der()[26..]);
    let sec1 = pem("EC PRIVATE KEY", &p256.serialize_der()[29..]);
    assert_eq!(read(self_signed(&rsa), RSA), Ok(()));
    assert_eq!(read(self_signed(&rsa), pkcs1), Ok(()));
    assert_eq!(read(self_signed(&p256), format!("{parameters}{sec1}")), Ok(()));
}

#[test]
fn errors_about_invalid_files_name_the_file_and_give_advice() {
    let Identity { certificate, key } = Ca::new("another").issue(&["a"]);
    let (certificate_der, key_der) = (certificate.der().to_vec(), key.serialize_der());
    let (certificate, key) = (certificate.pem(), key.serialize_pem());
    let encrypted = pem("ENCRYPTED PRIVATE KEY", &key_der);
    let headers = "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-256-CBC,00\n\n";
    let old_encrypted = key.replace("-----BEGIN PRIVATE KEY-----\n", headers);
    let pkcs12 = [&[0x30, 0x82, 9, 9, 2, 1, 3][..], &key_der].concat();
    let other_key = KeyPair::generate().expect("there is randomness").serialize_pem();
    let half = &key[..key.len() / 2];
    for (certificate, key, why) in [
        (&certificate_der[..], key.as_bytes(), "openssl x509 -inform der"),
        (certificate.as_bytes(), &key_der, "openssl pkey -inform der"),
        (certificate.as_bytes(), &pkcs12, "openssl pkcs12 -nodes"),
        (certificate.as_bytes(), encrypted.as_bytes(), "is protected with a password"),
        (certificate.as_bytes(), old_encrypted.as_bytes(), "is protected with a password"),
        (certificate.as_bytes(), other_key.as_bytes(), "does not belong to the first certificate"),
        (key.as_bytes(), certificate.as_bytes(), "client.pem contains no certificate"),
        (certificate.as_bytes(), certificate.as_bytes(), "client.key contains no private key"),
        (certificate.as_bytes(), half.as_bytes(), "client.key is damaged"),
        (certificate.as_bytes(), b"", "client.key is empty"),
        (certificate.as_bytes(), b"hunter2", "client.key is not in PEM format"),
    ] {
        let error = read(certificate, key).expect_err(why);
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn a_file_that_cannot_be_read_is_named() {
    let folder = TempDir::new().expect("there is room");
    for (path, why) in [
        (folder.path().join("ca.pem"), "No such file or directory"),
        (folder.path().into(), "Is a directory"),
    ] {
        let tls = Tls::default().ca(Pem::file(&path));
        let error = Client::with_tls(["a:1"], Options::default(), tls).expect_err(why).to_string();
        assert_eq!(error, format!("cannot use TLS: cannot read {}: {why}", path.display()));
    }
}

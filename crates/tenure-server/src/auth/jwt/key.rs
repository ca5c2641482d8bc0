//! The keys that sign and verify tokens.

use std::iter;
use std::path::Path;

use anyhow::anyhow;
use aws_lc_rs::hmac;
use aws_lc_rs::signature::{self, UnparsedPublicKey, VerificationAlgorithm};
use rustls::SignatureScheme as Scheme;
use rustls::pki_types::{AlgorithmIdentifier, alg_id};
use rustls::sign::{Signer, public_key_to_spki};
use tenure_x509::{Certificate, signing_key};
use x509_parser::asn1_rs::Integer;
use x509_parser::prelude::FromDer as _;
use x509_parser::public_key::{PublicKey, RSAPublicKey};
use x509_parser::x509::SubjectPublicKeyInfo;

use crate::config::JwtConfig;
use crate::tls::pem;

/// For messages.
const PUBLIC: &str = "auth-token pub-key";
const PRIVATE: &str = "auth-token priv-key";

pub(super) enum Key {
    /// Whoever verifies tokens can sign them, too.
    Secret(Box<hmac::Key>),
    Pair {
        public: UnparsedPublicKey<Vec<u8>>,
        private: Option<Box<dyn Signer>>,
    },
}

#[derive(Clone, Copy)]
enum Method {
    Secret(&'static hmac::Algorithm),
    Pair(Scheme, &'static dyn VerificationAlgorithm, &'static Kind),
}

/// What a method needs.
struct Kind {
    id: AlgorithmIdentifier,
    name: &'static str,
}

static RSA: Kind = Kind { id: alg_id::RSA_ENCRYPTION, name: "an RSA key with 2048 to 8192 bits" };
static P256: Kind = Kind { id: alg_id::ECDSA_P256, name: "a P-256 key" };
static P384: Kind = Kind { id: alg_id::ECDSA_P384, name: "a P-384 key" };
static P521: Kind = Kind { id: alg_id::ECDSA_P521, name: "a P-521 key" };
static ED25519: Kind = Kind { id: alg_id::ED25519, name: "an Ed25519 key" };

/// The signing methods, which are those of etcd.
static METHODS: [(&str, Method); 13] = {
    use Method::{Pair, Secret};
    [
        ("RS256", Pair(Scheme::RSA_PKCS1_SHA256, &signature::RSA_PKCS1_2048_8192_SHA256, &RSA)),
        ("RS384", Pair(Scheme::RSA_PKCS1_SHA384, &signature::RSA_PKCS1_2048_8192_SHA384, &RSA)),
        ("RS512", Pair(Scheme::RSA_PKCS1_SHA512, &signature::RSA_PKCS1_2048_8192_SHA512, &RSA)),
        ("PS256", Pair(Scheme::RSA_PSS_SHA256, &signature::RSA_PSS_2048_8192_SHA256, &RSA)),
        ("PS384", Pair(Scheme::RSA_PSS_SHA384, &signature::RSA_PSS_2048_8192_SHA384, &RSA)),
        ("PS512", Pair(Scheme::RSA_PSS_SHA512, &signature::RSA_PSS_2048_8192_SHA512, &RSA)),
        ("ES256", Pair(Scheme::ECDSA_NISTP256_SHA256, &signature::ECDSA_P256_SHA256_FIXED, &P256)),
        ("ES384", Pair(Scheme::ECDSA_NISTP384_SHA384, &signature::ECDSA_P384_SHA384_FIXED, &P384)),
        ("ES512", Pair(Scheme::ECDSA_NISTP521_SHA512, &signature::ECDSA_P521_SHA512_FIXED, &P521)),
        ("EdDSA", Pair(Scheme::ED25519, &signature::ED25519, &ED25519)),
        ("HS256", Secret(&hmac::HMAC_SHA256)),
        ("HS384", Secret(&hmac::HMAC_SHA384)),
        ("HS512", Secret(&hmac::HMAC_SHA512)),
    ]
};

/// The name of the algorithm, and its key.
pub(super) fn read(config: &JwtConfig) -> anyhow::Result<(&'static str, Key)> {
    let JwtConfig { sign_method, public_key, private_key, .. } = config;
    let found = METHODS.iter().find(|(name, _)| name.eq_ignore_ascii_case(sign_method));
    let Some(&(name, method)) = found else {
        let all = METHODS.each_ref().map(|(name, _)| *name).join(", ");
        return Err(anyhow!("--auth-token: sign-method {sign_method} is not supported. These are: {all}"));
    };
    let (scheme, verifier, kind) = match (method, private_key) {
        (Method::Secret(algorithm), Some(path)) => {
            return Ok((name, Key::Secret(secret(algorithm, path)?.into())));
        }
        (Method::Secret(_), None) => {
            return Err(anyhow!("--auth-token: {name} needs priv-key with a secret"));
        }
        (Method::Pair(scheme, verifier, kind), _) => (scheme, verifier, kind),
    };

    let unfit = |flag: &str, path: &Path| anyhow!("--{flag} {}: {name} needs {}", path.display(), kind.name);
    let read_private = |path| {
        let key = signing_key(&pem::parse(PRIVATE, path, tenure_text::pem::private_key)?);
        let usable =
            key.and_then(|key| Some((bare(&key.public_key()?, kind)?, key.choose_scheme(&[scheme])?)));
        usable.ok_or_else(|| unfit(PRIVATE, path))
    };
    let read_public = |path| bare(&public_key_info(path)?, kind).ok_or_else(|| unfit(PUBLIC, path));
    let (public, private) = match (public_key, private_key) {
        (None, None) => {
            return Err(anyhow!("--auth-token: {name} needs priv-key, or pub-key to only accept tokens"));
        }
        (Some(path), None) => (read_public(path)?, None),
        (None, Some(path)) => {
            let (public, private) = read_private(path)?;
            (public, Some(private))
        }
        (Some(public_path), Some(path)) => {
            let (public, private) = read_private(path)?;
            if read_public(public_path)? != public {
                let public = public_path.display();
                let private = path.display();
                return Err(anyhow!("--{PUBLIC} {public} and priv-key {private} do not belong together"));
            }
            (public, Some(private))
        }
    };
    Ok((name, Key::Pair { public: UnparsedPublicKey::new(verifier, public), private }))
}

/// As on etcd, the secret has all bytes of the file, even the end of the last line.
fn secret(algorithm: &hmac::Algorithm, path: &Path) -> anyhow::Result<hmac::Key> {
    let secret = pem::read(PRIVATE, path)?;
    if secret.is_empty() {
        return Err(anyhow!("--{PRIVATE} {}: the file is empty", path.display()));
    }
    Ok(hmac::Key::new(*algorithm, &secret))
}

/// Reads a public key as a SubjectPublicKeyInfo. As on etcd, it can come from a certificate.
fn public_key_info(path: &Path) -> anyhow::Result<Vec<u8>> {
    let der = pem::parse(PUBLIC, path, tenure_text::pem::public_key)?;
    if let Ok(certificate) = Certificate::parse(&der) {
        return Ok(certificate.public_key().to_vec());
    }
    let is_pkcs1 = RSAPublicKey::from_der(&der).is_ok();
    Ok(if is_pkcs1 { public_key_to_spki(&RSA.id, der).to_vec() } else { der })
}

/// A public key without the name of its kind. `None` if it is of another kind, or too short to be secure.
fn bare(key: &[u8], kind: &Kind) -> Option<Vec<u8>> {
    let (_, parsed) = SubjectPublicKeyInfo::from_der(key).ok()?;
    let is_short = matches!(parsed.parsed(), Ok(PublicKey::RSA(rsa)) if rsa.key_size() < 2048);
    let bare = parsed.subject_public_key.data.to_vec();
    (!is_short && *public_key_to_spki(&kind.id, &bare) == *key).then_some(bare)
}

impl Key {
    pub(super) fn has_signed(&self, message: &[u8], signature: &[u8]) -> bool {
        match self {
            Key::Secret(key) => hmac::verify(key, message, signature).is_ok(),
            Key::Pair { public, .. } => public.verify(message, signature).is_ok(),
        }
    }

    /// `None` without a private key.
    pub(super) fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        let private = match self {
            Key::Secret(key) => return Some(hmac::sign(key, message).as_ref().to_vec()),
            Key::Pair { private, .. } => private.as_ref()?,
        };
        let signature = private.sign(message).ok()?;
        match private.scheme() {
            Scheme::ECDSA_NISTP256_SHA256 => fixed(&signature, 32),
            Scheme::ECDSA_NISTP384_SHA384 => fixed(&signature, 48),
            Scheme::ECDSA_NISTP521_SHA512 => fixed(&signature, 66),
            _ => Some(signature),
        }
    }
}

/// An ECDSA signature as tokens have it: two numbers of a fixed length. TLS has them in ASN.1.
fn fixed(signature: &[u8], number_len: usize) -> Option<Vec<u8>> {
    let (_, numbers) = Vec::<Integer>::from_der(signature).ok()?;
    let mut fixed = Vec::with_capacity(2 * number_len);
    for number in numbers {
        let digits = number.as_ref();
        let digits = &digits[digits.iter().take_while(|digit| **digit == 0).count()..];
        fixed.extend(iter::repeat_n(0, number_len.checked_sub(digits.len())?));
        fixed.extend(digits);
    }
    Some(fixed)
}

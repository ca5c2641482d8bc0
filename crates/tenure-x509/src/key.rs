//! Private keys in PKCS#8, PKCS#1 or SEC 1. ring signs with those that it supports, and AWS-LC with the others.

use std::sync::Arc;

use aws_lc_rs::encoding::{AsBigEndian as _, AsDer as _};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{
    self, EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair as _, RsaEncoding, RsaKeyPair,
};
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::{PrivateKeyDer, SubjectPublicKeyInfoDer, alg_id};
use rustls::sign::{CertifiedKey, Signer, SigningKey, public_key_to_spki};
use rustls::{Error, SignatureAlgorithm, SignatureScheme as Scheme};

use crate::certificate::Certificate;
use crate::refusal::USE_OTHER_KEY;

/// Which of the two files is wrong, and why.
#[derive(Debug)]
pub enum IdentityError {
    Certificate(String),
    Key(String),
    /// The key does not belong to the first certificate.
    Mismatch,
}

/// A certificate, followed by its CAs, with its key.
pub fn identity(chain: Vec<Vec<u8>>, key: &[u8]) -> Result<CertifiedKey, IdentityError> {
    let unusable = |refusal| IdentityError::Certificate(format!("the certificate {refusal}"));
    let leaf = Certificate::parse(chain.first().map_or(&[], Vec::as_slice)).map_err(unusable)?;
    let Some(key) = signing_key(key) else {
        let subject = leaf.0.subject().to_string();
        return Err(IdentityError::Key(format!(
            "the key for {subject:?} is damaged, or this kind of key is not supported; {USE_OTHER_KEY}"
        )));
    };
    leaf.check_key().map_err(|cause| unusable(leaf.refusal(cause)))?;
    if key.public_key().as_deref() != Some(leaf.public_key()) {
        return Err(IdentityError::Mismatch);
    }
    Ok(CertifiedKey::new(chain.into_iter().map(Into::into).collect(), key))
}

/// `None` if the key is damaged or not supported.
pub fn signing_key(der: &[u8]) -> Option<Arc<dyn SigningKey>> {
    // AWS-LC collects entropy before its first signature, which would slow down each client command.
    let of_ring = |der: &[u8]| any_supported_type(&PrivateKeyDer::try_from(der).ok()?).ok();
    of_ring(der).or_else(|| {
        let der = pkcs8(der)?;
        of_ring(&der).or_else(|| Some(Arc::new(OtherKey::parse(&der)?)))
    })
}

/// The key as PKCS#8. An EC key gets its public part, which Java omits and ring requires.
pub fn pkcs8(der: &[u8]) -> Option<Vec<u8>> {
    if let Ok(key) = RsaKeyPair::from_pkcs8(der).or_else(|_| RsaKeyPair::from_der(der)) {
        return Some(key.as_der().ok()?.as_ref().to_vec());
    }
    if let Ok(key) = Ed25519KeyPair::from_pkcs8(der) {
        return Some(key.to_pkcs8v1().ok()?.as_ref().to_vec());
    }
    let curves =
        [&signature::ECDSA_P256_SHA256_ASN1_SIGNING, &signature::ECDSA_P384_SHA384_ASN1_SIGNING, P521];
    curves.into_iter().find_map(|curve| {
        let key = EcdsaKeyPair::from_private_key_der(curve, der).ok()?;
        let private = key.private_key().as_be_bytes().ok()?;
        let public = key.public_key();
        let whole = EcdsaKeyPair::from_private_key_and_public_key(curve, private.as_ref(), public.as_ref());
        Some(whole.ok()?.to_pkcs8v1().ok()?.as_ref().to_vec())
    })
}

static P521: &EcdsaSigningAlgorithm = &signature::ECDSA_P521_SHA512_ASN1_SIGNING;

/// The best one first.
static RSA_SCHEMES: [(Scheme, &dyn RsaEncoding); 6] = [
    (Scheme::RSA_PSS_SHA512, &signature::RSA_PSS_SHA512),
    (Scheme::RSA_PSS_SHA384, &signature::RSA_PSS_SHA384),
    (Scheme::RSA_PSS_SHA256, &signature::RSA_PSS_SHA256),
    (Scheme::RSA_PKCS1_SHA512, &signature::RSA_PKCS1_SHA512),
    (Scheme::RSA_PKCS1_SHA384, &signature::RSA_PKCS1_SHA384),
    (Scheme::RSA_PKCS1_SHA256, &signature::RSA_PKCS1_SHA256),
];

/// A key that ring does not support.
#[derive(Debug)]
enum OtherKey {
    Rsa(Arc<RsaKeyPair>),
    P521(Arc<EcdsaKeyPair>),
}

impl OtherKey {
    fn parse(pkcs8: &[u8]) -> Option<OtherKey> {
        let rsa = RsaKeyPair::from_pkcs8(pkcs8).map(|key| OtherKey::Rsa(key.into()));
        rsa.or_else(|_| EcdsaKeyPair::from_pkcs8(P521, pkcs8).map(|key| OtherKey::P521(key.into()))).ok()
    }
}

impl SigningKey for OtherKey {
    fn choose_scheme(&self, offered: &[Scheme]) -> Option<Box<dyn Signer>> {
        let signer = match self {
            OtherKey::Rsa(key) => {
                let &(scheme, encoding) = RSA_SCHEMES.iter().find(|(scheme, _)| offered.contains(scheme))?;
                OtherSigner::Rsa(Arc::clone(key), scheme, encoding)
            }
            OtherKey::P521(key) => OtherSigner::P521(Arc::clone(key)),
        };
        if offered.contains(&signer.scheme()) { Some(Box::new(signer)) } else { None }
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(match self {
            OtherKey::Rsa(key) => public_key_to_spki(&alg_id::RSA_ENCRYPTION, key.public_key()),
            OtherKey::P521(key) => public_key_to_spki(&alg_id::ECDSA_P521, key.public_key()),
        })
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        match self {
            OtherKey::Rsa(_) => SignatureAlgorithm::RSA,
            OtherKey::P521(_) => SignatureAlgorithm::ECDSA,
        }
    }
}

#[derive(Debug)]
enum OtherSigner {
    Rsa(Arc<RsaKeyPair>, Scheme, &'static dyn RsaEncoding),
    P521(Arc<EcdsaKeyPair>),
}

impl Signer for OtherSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let random = SystemRandom::new();
        let signature = match self {
            OtherSigner::Rsa(key, _, encoding) => {
                let mut signature = vec![0; key.public_modulus_len()];
                key.sign(*encoding, &random, message, &mut signature).map(|()| signature)
            }
            OtherSigner::P521(key) => key.sign(&random, message).map(|signature| signature.as_ref().to_vec()),
        };
        signature.map_err(|_| Error::General("signing failed".to_owned()))
    }

    fn scheme(&self) -> Scheme {
        match self {
            OtherSigner::Rsa(_, scheme, _) => *scheme,
            OtherSigner::P521(_) => Scheme::ECDSA_NISTP521_SHA512,
        }
    }
}

//! The algorithms of TLS: those of ring, and from AWS-LC those that ring lacks.

use std::sync::LazyLock;

use aws_lc_rs::agreement::{self, ECDH_P521, EphemeralPrivateKey};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{self, EcdsaVerificationAlgorithm, UnparsedPublicKey};
use rustls::crypto::{
    ActiveKeyExchange, CryptoProvider, SharedSecret, SupportedKxGroup, WebPkiSupportedAlgorithms,
};
use rustls::pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id};
use rustls::{Error, NamedGroup, PeerMisbehaved, SignatureScheme};

/// rustls's provider for AWS-LC is not an option. Cargo would enable it in all programs that use our client, and rustls panics if it has to
/// choose between two providers.
pub fn provider() -> CryptoProvider {
    let mut provider = CryptoProvider { signature_verification_algorithms: *SIGNATURES, ..ring() };
    provider.kx_groups.push(&P521);
    provider
}

#[expect(deprecated, reason = "it lacks post-quantum algorithms, but see `provider`")]
fn ring() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

pub(crate) static SIGNATURES: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let ring = ring().signature_verification_algorithms;
    let more = || MORE_ECDSA.iter().map(|ecdsa| ecdsa as &dyn SignatureVerificationAlgorithm);
    // With TLS 1.3, a scheme means only its first algorithm. With TLS 1.2, it means its hash with any curve.
    let with_hash = |hash| more().filter(move |other| other.signature_alg_id() == hash);
    let mut mapping = Vec::new();
    for (scheme, known) in ring.mapping {
        let all = known.iter().copied().chain(with_hash(known[0].signature_alg_id()));
        mapping.push((*scheme, forever(all)));
    }
    mapping.push((SignatureScheme::ECDSA_NISTP521_SHA512, forever(with_hash(alg_id::ECDSA_SHA512))));
    WebPkiSupportedAlgorithms {
        all: forever(ring.all.iter().copied().chain(more())),
        mapping: mapping.leak(),
    }
});

fn forever<T>(items: impl Iterator<Item = T>) -> &'static [T] {
    items.collect::<Vec<_>>().leak()
}

static MORE_ECDSA: [Ecdsa; 5] = {
    use alg_id::{ECDSA_P256, ECDSA_P384, ECDSA_P521, ECDSA_SHA256, ECDSA_SHA384, ECDSA_SHA512};
    [
        Ecdsa { curve: ECDSA_P521, hash: ECDSA_SHA512, algorithm: &signature::ECDSA_P521_SHA512_ASN1 },
        Ecdsa { curve: ECDSA_P521, hash: ECDSA_SHA384, algorithm: &signature::ECDSA_P521_SHA384_ASN1 },
        Ecdsa { curve: ECDSA_P521, hash: ECDSA_SHA256, algorithm: &signature::ECDSA_P521_SHA256_ASN1 },
        Ecdsa { curve: ECDSA_P384, hash: ECDSA_SHA512, algorithm: &signature::ECDSA_P384_SHA512_ASN1 },
        Ecdsa { curve: ECDSA_P256, hash: ECDSA_SHA512, algorithm: &signature::ECDSA_P256_SHA512_ASN1 },
    ]
};

#[derive(Debug)]
struct Ecdsa {
    curve: AlgorithmIdentifier,
    hash: AlgorithmIdentifier,
    algorithm: &'static EcdsaVerificationAlgorithm,
}

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        UnparsedPublicKey::new(self.algorithm, key).verify(message, signature).map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.curve
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.hash
    }
}

/// With TLS 1.2, a server may only show a certificate for P-521 if the client offers this curve for the key exchange, too.
#[derive(Debug)]
struct P521;

impl SupportedKxGroup for P521 {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let failed = |_| Error::FailedToGetRandomBytes;
        let private = EphemeralPrivateKey::generate(&ECDH_P521, &SystemRandom::new()).map_err(failed)?;
        Ok(Box::new(P521Exchange { public: private.compute_public_key().map_err(failed)?, private }))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}

struct P521Exchange {
    private: EphemeralPrivateKey,
    public: agreement::PublicKey,
}

impl ActiveKeyExchange for P521Exchange {
    fn complete(self: Box<Self>, other: &[u8]) -> Result<SharedSecret, Error> {
        let other = agreement::UnparsedPublicKey::new(&ECDH_P521, other);
        let invalid = PeerMisbehaved::InvalidKeyShare.into();
        agreement::agree_ephemeral(self.private, other, invalid, |secret| Ok(secret.into()))
    }

    fn pub_key(&self) -> &[u8] {
        self.public.as_ref()
    }

    fn group(&self) -> NamedGroup {
        P521.name()
    }
}

//! The cipher suites of TLS 1.2 with AES-CBC and HMAC-SHA1 (RFC 5246, 6.2.3.2), for health checks of old servers. rustls lacks them,
//! and Go offers them, so such servers pass Consul's checks.
//!
//! The time to refuse a record depends slightly on its padding ("Lucky Thirteen"). So they must not protect Tenure's own connections.

use std::sync::LazyLock;

use aws_lc_rs::cipher::{
    self, AES_128, AES_256, DecryptingKey, DecryptionContext, EncryptingKey, UnboundCipherKey,
};
use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::hmac;
use rustls::crypto::CipherSuiteCommon;
use rustls::crypto::cipher::{
    AeadKey, InboundOpaqueMessage, InboundPlainMessage, KeyBlockShape, MessageDecrypter, MessageEncrypter,
    OutboundOpaqueMessage, OutboundPlainMessage, PrefixedPayload, Tls12AeadAlgorithm,
    UnsupportedOperationError, make_tls12_aad,
};
use rustls::crypto::ring::cipher_suite::{
    TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256 as ECDSA, TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256 as RSA,
};
use rustls::{CipherSuite, ConnectionTrafficSecrets, Error, SupportedCipherSuite, Tls12CipherSuite};

const BLOCK_LEN: usize = 16;
const MAC_LEN: usize = 20;
const PLAIN_LEN_MAX: usize = 16_384;

static AES_128_CBC: Cbc = Cbc { algorithm: &AES_128, key_len: 16 };
static AES_256_CBC: Cbc = Cbc { algorithm: &AES_256, key_len: 32 };

/// Apart from the protection of records, each is like a suite with GCM.
static SUITES: LazyLock<[Tls12CipherSuite; 4]> = LazyLock::new(|| {
    [
        (CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA, ECDSA, &AES_128_CBC),
        (CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA, RSA, &AES_128_CBC),
        (CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA, ECDSA, &AES_256_CBC),
        (CipherSuite::TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA, RSA, &AES_256_CBC),
    ]
    .map(|(suite, like, aead_alg)| {
        let SupportedCipherSuite::Tls12(like) = like else { unreachable!("it belongs to TLS 1.2") };
        Tls12CipherSuite { common: CipherSuiteCommon { suite, ..like.common }, aead_alg, ..*like }
    })
});

pub fn cbc_suites() -> impl Iterator<Item = SupportedCipherSuite> {
    SUITES.iter().map(SupportedCipherSuite::Tls12)
}

struct Cbc {
    algorithm: &'static cipher::Algorithm,
    key_len: usize,
}

/// The keys for one direction.
struct Keys<Aes> {
    mac: hmac::Key,
    aes: Aes,
}

impl Cbc {
    fn keys(&self, mac: &AeadKey, aes: &[u8]) -> (hmac::Key, UnboundCipherKey) {
        let aes = UnboundCipherKey::new(self.algorithm, aes).expect("the key block has this length");
        (hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, mac.as_ref()), aes)
    }
}

impl Tls12AeadAlgorithm for Cbc {
    /// The block has both MAC keys, and then both AES keys. rustls calls the first pair "keys", and the second "IVs".
    fn key_block_shape(&self) -> KeyBlockShape {
        KeyBlockShape { enc_key_len: MAC_LEN, fixed_iv_len: self.key_len, explicit_nonce_len: 0 }
    }

    fn encrypter(&self, mac: AeadKey, aes: &[u8], _: &[u8]) -> Box<dyn MessageEncrypter> {
        let (mac, aes) = self.keys(&mac, aes);
        Box::new(Keys { mac, aes: EncryptingKey::cbc(aes).expect("AES has this mode") })
    }

    fn decrypter(&self, mac: AeadKey, aes: &[u8]) -> Box<dyn MessageDecrypter> {
        let (mac, aes) = self.keys(&mac, aes);
        Box::new(Keys { mac, aes: DecryptingKey::cbc(aes).expect("AES has this mode") })
    }

    fn extract_keys(
        &self,
        _: AeadKey,
        _: &[u8],
        _: &[u8],
    ) -> Result<ConnectionTrafficSecrets, UnsupportedOperationError> {
        Err(UnsupportedOperationError)
    }
}

impl MessageEncrypter for Keys<EncryptingKey> {
    fn encrypt(
        &mut self,
        message: OutboundPlainMessage<'_>,
        seq: u64,
    ) -> Result<OutboundOpaqueMessage, Error> {
        let mut body = message.payload.to_vec();
        let len = self.encrypted_payload_len(body.len());
        let header = make_tls12_aad(seq, message.typ, message.version, body.len());
        body.extend_from_slice(hmac::sign(&self.mac, &[&header[..], &body].concat()).as_ref());
        // Each byte of the padding says how many others it has.
        body.resize(len - BLOCK_LEN, (len - BLOCK_LEN - body.len() - 1) as u8);
        let Ok(DecryptionContext::Iv128(iv)) = self.aes.encrypt(&mut body) else {
            return Err(Error::EncryptError);
        };
        let mut payload = PrefixedPayload::with_capacity(len);
        payload.extend_from_slice(iv.as_ref());
        payload.extend_from_slice(&body);
        Ok(OutboundOpaqueMessage::new(message.typ, message.version, payload))
    }

    fn encrypted_payload_len(&self, len: usize) -> usize {
        BLOCK_LEN + (len + MAC_LEN + 1).next_multiple_of(BLOCK_LEN)
    }
}

impl MessageDecrypter for Keys<DecryptingKey> {
    fn decrypt<'a>(
        &mut self,
        mut message: InboundOpaqueMessage<'a>,
        seq: u64,
    ) -> Result<InboundPlainMessage<'a>, Error> {
        let (iv, body) = message.payload.split_first_chunk_mut::<BLOCK_LEN>().ok_or(Error::DecryptError)?;
        let body = self
            .aes
            .decrypt(body, DecryptionContext::Iv128((*iv).into()))
            .map_err(|_| Error::DecryptError)?;
        let room = body.len().checked_sub(MAC_LEN + 1).ok_or(Error::DecryptError)?;
        let last = body[body.len() - 1];
        // A record with a wrong padding also gets its MAC checked, and the same error.
        let len = room.saturating_sub(last.into());
        let (plain, rest) = body.split_at(len);
        let (mac, padding) = rest.split_at(MAC_LEN);
        let header = make_tls12_aad(seq, message.typ, message.version, len);
        let has_mac = hmac::verify(&self.mac, &[&header[..], plain].concat(), mac).is_ok();
        let has_padding = verify_slices_are_equal(padding, &[last; 256][..=last.into()]).is_ok();
        if !(has_mac & has_padding) {
            return Err(Error::DecryptError);
        }
        if len > PLAIN_LEN_MAX {
            return Err(Error::PeerSentOversizedRecord);
        }
        Ok(message.into_plain_message_range(BLOCK_LEN..BLOCK_LEN + len))
    }
}

#[cfg(test)]
mod tests {
    use rustls::{ContentType, ProtocolVersion};

    use super::*;

    const KIND: (ContentType, ProtocolVersion) = (ContentType::ApplicationData, ProtocolVersion::TLSv1_2);

    fn seal(plain: &[u8]) -> Vec<u8> {
        let message = OutboundPlainMessage { typ: KIND.0, version: KIND.1, payload: plain.into() };
        let sealed = AES_128_CBC.encrypter([1; 32].into(), &[2; 16], &[]).encrypt(message, 7).unwrap();
        sealed.payload.as_ref().to_vec()
    }

    fn open(mut record: Vec<u8>, seq: u64) -> Option<Vec<u8>> {
        let message = InboundOpaqueMessage::new(KIND.0, KIND.1, &mut record);
        let opened = AES_128_CBC.decrypter([1; 32].into(), &[2; 16]).decrypt(message, seq);
        opened.ok().map(|message| message.payload.to_vec())
    }

    #[test]
    fn records_of_all_lengths_open_only_if_they_are_whole_unchanged_and_in_order() {
        for len in 0..=2 * BLOCK_LEN {
            let plain = vec![b'x'; len];
            let record = seal(&plain);
            assert_eq!(open(record.clone(), 7), Some(plain));
            assert_eq!(open(record.clone(), 8), None);
            for at in 0..record.len() {
                let mut changed = record.clone();
                changed[at] ^= 1;
                assert_eq!((open(changed, 7), open(record[..at].to_vec(), 7)), (None, None), "{len} {at}");
            }
        }
    }
}

//! Lets webpki validate leaf certificates that it would refuse but etcd accepts: those of X.509 version 1, and those that are marked as a
//! CA.
//!
//! webpki gets a stand-in: a copy of version 3 without `basicConstraints`, in which all other fields are unchanged. When it verifies the
//! signature of the stand-in, the signature is verified over the original. So the CA has signed everything that webpki reads. A stand-in is
//! no CA, so it cannot vouch for other certificates.

use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
};
use x509_parser::prelude::X509Version;
use yasna::{ASN1Result, BERReader, Tag, construct_der, parse_der};

use crate::algorithms::SIGNATURES;
use crate::certificate::Certificate;
use crate::refusal::Cause;

/// The tags of two fields (RFC 5280, section 4.1).
const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;

const VERSION_3: &[u8] = &[VERSION, 3, 2, 1, 2];
/// The OID 2.5.29.19.
const BASIC_CONSTRAINTS: &[u8] = &[6, 3, 0x55, 0x1d, 0x13];

/// A leaf as webpki gets it. Most leaves are their own stand-in.
pub(crate) struct StandIn<'a> {
    pub(crate) der: CertificateDer<'a>,
    change: Option<Change>,
}

/// The signed part of a certificate.
#[derive(Debug)]
struct Change {
    original: Vec<u8>,
    changed: Vec<u8>,
}

impl<'a> StandIn<'a> {
    pub(crate) fn of(Certificate(leaf): &Certificate<'a>) -> Result<StandIn<'a>, Cause> {
        if leaf.version() == X509Version::V3 && !leaf.is_ca() {
            return Ok(StandIn { der: leaf.as_raw().into(), change: None });
        }
        let parts = parse_der(leaf.as_raw(), elements).map_err(|_| Cause::Damaged)?;
        let [original, algorithm, signature] = parts.try_into().map_err(|_| Cause::Damaged)?;
        let changed = as_plain_leaf(&original).map_err(|_| Cause::Damaged)?;
        let der = sequence(&[changed.clone(), algorithm, signature]).into();
        Ok(StandIn { der, change: Some(Change { original, changed }) })
    }

    /// The algorithms with which webpki must verify the chain.
    pub(crate) fn algorithms(&self) -> Vec<OverOriginal<'_>> {
        SIGNATURES
            .all
            .iter()
            .map(|&algorithm| OverOriginal { algorithm, change: self.change.as_ref() })
            .collect()
    }
}

fn as_plain_leaf(signed: &[u8]) -> ASN1Result<Vec<u8>> {
    let mut fields = vec![VERSION_3.to_vec()];
    for field in parse_der(signed, elements)? {
        match field[..] {
            [VERSION, ..] => {}
            [EXTENSIONS, ..] => fields.push(without_basic_constraints(&field)?),
            _ => fields.push(field),
        }
    }
    Ok(sequence(&fields))
}

fn without_basic_constraints(extensions: &[u8]) -> ASN1Result<Vec<u8>> {
    let tag = Tag::context(3);
    let mut kept = Vec::new();
    for extension in parse_der(extensions, |reader| reader.read_tagged(tag, elements))? {
        if parse_der(&extension, elements)?.first().is_none_or(|oid| oid != BASIC_CONSTRAINTS) {
            kept.push(extension);
        }
    }
    Ok(construct_der(|writer| writer.write_tagged(tag, |writer| writer.write_der(&sequence(&kept)))))
}

fn elements(sequence: BERReader<'_, '_>) -> ASN1Result<Vec<Vec<u8>>> {
    sequence.collect_sequence_of(|element| element.read_der())
}

fn sequence(elements: &[Vec<u8>]) -> Vec<u8> {
    construct_der(|writer| writer.write_sequence(|writer| writer.next().write_der(&elements.concat())))
}

#[derive(Debug)]
pub(crate) struct OverOriginal<'a> {
    algorithm: &'static dyn SignatureVerificationAlgorithm,
    change: Option<&'a Change>,
}

impl SignatureVerificationAlgorithm for OverOriginal<'_> {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let signed = match self.change {
            Some(Change { original, changed }) if changed == message => original,
            _ => message,
        };
        self.algorithm.verify_signature(key, signed, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}

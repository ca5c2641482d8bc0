//! Reads certificates and keys from PEM, as editors, shells and other programs save it. It returns DER, and does not interpret it. No error
//! contains a part of a file.

use std::fmt::Display;

use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// All certificates, at least one.
pub fn certificates(file: &[u8]) -> Result<Vec<Vec<u8>>, Error> {
    read(file, &Kind { name: "certificate", labels: &["CERTIFICATE"], command: "x509" })
}

/// The first private key. Labels are often wrong, so only the content shows its format.
pub fn private_key(file: &[u8]) -> Result<Vec<u8>, Error> {
    Ok(read(file, &Kind { name: "private key", labels: &["PRIVATE KEY"], command: "pkey" })?.remove(0))
}

/// The first public key or certificate.
pub fn public_key(file: &[u8]) -> Result<Vec<u8>, Error> {
    let kind = &Kind { name: "public key", labels: &["PUBLIC KEY", "CERTIFICATE"], command: "pkey -pubin" };
    Ok(read(file, kind)?.remove(0))
}

/// All lists of revoked certificates, at least one. The file can also be DER, which etcd requires.
pub fn revocation_lists(file: &[u8]) -> Result<Vec<Vec<u8>>, Error> {
    match read(file, &Kind { name: "revocation list", labels: &["X509 CRL"], command: "crl" }) {
        Err(Error { problem: Problem::Der, .. }) => Ok(vec![file.to_vec()]),
        read => read,
    }
}

/// Why a file cannot be used.
#[derive(Debug, PartialEq, Eq)]
pub struct Error {
    wanted: &'static Kind,
    problem: Problem,
}

#[derive(Debug, PartialEq, Eq)]
struct Kind {
    name: &'static str,
    /// The last words of its labels: `PRIVATE KEY` includes `EC PRIVATE KEY`.
    labels: &'static [&'static str],
    /// The command of OpenSSL that converts it.
    command: &'static str,
}

#[derive(Debug, PartialEq, Eq)]
enum Problem {
    Empty,
    Der,
    Pkcs7,
    Pkcs12,
    JavaKeyStore,
    NotPem,
    OtherKind,
    Encrypted,
    Damaged,
}

impl Error {
    /// A sentence that starts with the name of the file.
    pub fn about(&self, file: impl Display) -> String {
        let Kind { name, labels, command } = self.wanted;
        let openssl = |command: &str| format!("openssl {command} -in {file} -out {file}.pem");
        let problem = match self.problem {
            Problem::Empty => "is empty".to_owned(),
            Problem::Der => format!(
                "is in DER format, not PEM; convert it: {}",
                openssl(&format!("{command} -inform der"))
            ),
            Problem::Pkcs7 => format!("is in PKCS#7 format; convert it: {}", openssl("pkcs7 -print_certs")),
            Problem::Pkcs12 => format!("is in PKCS#12 format; convert it: {}", openssl("pkcs12 -nodes")),
            Problem::JavaKeyStore => format!(
                "is a Java key store; convert it: keytool -importkeystore -srckeystore {file} -destkeystore {file}.p12 \
                 -deststoretype pkcs12 && openssl pkcs12 -nodes -in {file}.p12 -out {file}.pem"
            ),
            Problem::NotPem => "is not in PEM format: it has no line that starts with -----BEGIN".to_owned(),
            Problem::OtherKind => {
                format!("contains no {name}, which starts with -----BEGIN {}-----", labels[0])
            }
            Problem::Encrypted => format!("is protected with a password; remove it: {}", openssl(command)),
            Problem::Damaged => "is damaged: a PEM block in it is incomplete or was changed".to_owned(),
        };
        format!("{file} {problem}")
    }
}

/// The blocks of one kind, at least one. All other text is ignored.
fn read(file: &[u8], wanted: &'static Kind) -> Result<Vec<Vec<u8>>, Error> {
    // Blocks are ASCII. Comments between them can have any encoding.
    let (text, ..) = encoding_rs::UTF_8.decode(file);
    // `cat` leaves byte order marks in the middle, and joins two lines if a file has no line break at its end.
    let text = text.replace('\u{feff}', "").replace("----------BEGIN ", "-----\n-----BEGIN ");
    let mut lines = text.split(['\n', '\r']).map(str::trim);
    let mut blocks = Vec::new();
    while let Some(line) = lines.next() {
        if let Some(label) = label(line, "-----BEGIN ")
            && wanted.labels.iter().any(|wanted| label.ends_with(wanted))
        {
            blocks.push(block(label, &mut lines).map_err(|problem| Error { wanted, problem })?);
        }
    }
    if blocks.is_empty() {
        return Err(Error { wanted, problem: other_format(file, &text) });
    }
    Ok(blocks)
}

fn label<'a>(line: &'a str, start: &str) -> Option<&'a str> {
    Some(line.strip_prefix(start)?.split_once("-----")?.0)
}

/// Reads the lines after a BEGIN line.
fn block<'a>(begun: &str, lines: impl Iterator<Item = &'a str>) -> Result<Vec<u8>, Problem> {
    let mut base64 = String::new();
    for line in lines {
        // PKCS#8 says it in the label, the older formats in a header.
        if begun.starts_with("ENCRYPTED") || line.ends_with(",ENCRYPTED") {
            return Err(Problem::Encrypted);
        }
        if label(line, "-----END ") == Some(begun) {
            return BASE64.decode(base64).map_err(|_| Problem::Damaged);
        }
        let is_header = line.contains(':');
        if !is_header {
            base64.extend(line.split_whitespace());
        }
    }
    Err(Problem::Damaged)
}

/// What a file without a wanted block is instead.
fn other_format(file: &[u8], text: &str) -> Problem {
    match file {
        [] => Problem::Empty,
        _ if text.contains("-----BEGIN PKCS7") => Problem::Pkcs7,
        _ if text.contains("-----BEGIN ") => Problem::OtherKind,
        [0xfe, 0xed, 0xfe, 0xed, ..] => Problem::JavaKeyStore,
        // A sequence whose first element is the version, 3.
        [0x30, 0x82, _, _, 2, 1, 3, ..] => Problem::Pkcs12,
        // A long sequence, or a short one that fills the file.
        [0x30, 0x81..=0x84, ..] => Problem::Der,
        [0x30, len, rest @ ..] if usize::from(*len) == rest.len() => Problem::Der,
        _ => Problem::NotPem,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: &str = "-----BEGIN CERTIFICATE-----\nb25l\n-----END CERTIFICATE-----\n";

    #[test]
    fn text_around_the_blocks_is_ignored() {
        let before_lines =
            |start: &str| ONE.lines().flat_map(|line| [start, line, " \r\n"]).collect::<String>();
        for file in [
            [b"# B\xfcro\n", ONE.as_bytes()].concat(),
            [ONE.as_bytes(), b"\0"].concat(),
            before_lines("\t ").into(),
            (before_lines("# ") + ONE).into(),
            format!("ENCRYPTED\n-----BEGIN NOTE-----\n{ONE}").into(),
            ONE.replace("b25l", "Comment: a\n\nb2 5l").into(),
            format!("\u{feff}{ONE}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        ] {
            assert_eq!(certificates(&file), Ok(vec![b"one".to_vec()]), "{}", file.escape_ascii());
        }
    }

    #[test]
    fn files_can_be_joined() {
        let joined = format!("\u{feff}{}", ONE.trim_end()).repeat(3);
        assert_eq!(certificates(joined.as_bytes()), Ok(vec![b"one".to_vec(); 3]));
    }

    #[test]
    fn a_key_can_have_any_label_that_ends_in_private_key() {
        let file = ONE.replace("CERTIFICATE", "ECDSA PRIVATE KEY");
        assert_eq!(private_key(file.as_bytes()), Ok(b"one".to_vec()));
    }

    #[test]
    fn errors_say_what_the_file_is() {
        for (file, wanted) in [
            (format!("{ONE}{}", &ONE[..33]).into_bytes(), "f is damaged"),
            (format!("{}{ONE}", &ONE[..33]).into(), "f is damaged"),
            (ONE.replace("CERTIFICATE", "CERTIFICATE REQUEST").into(), "f contains no certificate"),
            (ONE.replace("CERTIFICATE", "PKCS7").into(), "openssl pkcs7 -print_certs -in f"),
            (b"\xfe\xed\xfe\xed\0".into(), "keytool -importkeystore"),
        ] {
            let error = certificates(&file).expect_err(wanted).about("f");
            assert!(error.contains(wanted), "{error}");
        }
    }
}

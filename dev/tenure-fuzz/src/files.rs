//! Fuzz targets for files that people bring: configuration sets, exports, certificates and keys.

use std::time::Duration;

use rustls::pki_types::{ServerName, UnixTime};
use tenure_agent::config::files::FileFormat;
use tenure_agent::config::items;
use tenure_text::pem;
use tenure_x509::{Certificate, Revoked, Trust};

use crate::cursor::Cursor;

/// The start of 2030, when the certificates of the corpus are valid.
const NOW: Duration = Duration::from_secs(1_893_456_000);

/// Each format refuses the file, or reads items from it. Each format that can write these items reads them back unchanged.
pub(crate) fn config_set(data: &[u8]) {
    items::typed(&String::from_utf8_lossy(data), None);
    for items in FileFormat::ALL.iter().filter_map(|format| format.read(data).ok()) {
        for format in FileFormat::ALL {
            let Ok(text) = format.write(&items) else { continue };
            let again = format.read(text.as_bytes()).map(|again| format.restore(&again, &items));
            assert_eq!(again.as_ref(), Ok(&items), "{format:?}: {text:?}");
        }
    }
}

pub(crate) fn export(data: &[u8]) {
    tenure_storage::fuzzing::import(data);
}

/// Reads the file in each way that a flag can name it.
pub(crate) fn pem_file(data: &[u8]) {
    let _ = pem::public_key(data);
    for list in pem::revocation_lists(data).unwrap_or_default() {
        let _ = Revoked::parse(&list);
    }
    if let (Ok(chain), Ok(key)) = (pem::certificates(data), pem::private_key(data)) {
        let _ = tenure_x509::identity(chain, &key);
    }
}

/// The input has a trusted certificate, an intermediate CA and the certificate of the other end, as DER.
pub(crate) fn certificate_chain(data: &[u8]) {
    let mut cursor = Cursor::new(data);
    let trusted = cursor.long();
    let cas = [cursor.long().into()];
    let leaf = cursor.rest();
    let trust = Trust::new(vec![trusted.to_vec()]).unwrap_or_default();
    let host = ServerName::try_from("localhost").expect("it is a host name");
    let _ = Certificate::parse(leaf).map(|leaf| leaf.common_name());
    for host in [None, Some(&host)] {
        match trust.verify(leaf, &cas, host, UnixTime::since_unix_epoch(NOW)) {
            Ok(valid_until) => assert!(valid_until >= NOW.as_secs(), "an expired chain was accepted"),
            Err(refusal) => assert!(!refusal.to_string().is_empty()),
        }
    }
}

//! Loads the server's own certificate and key from files, or generates self-signed ones for `--auto-tls`.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, anyhow};
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, KeyPair};
use rustls::pki_types::UnixTime;
use rustls::sign::CertifiedKey;
use tenure_text::pem::{certificates, private_key};
use tenure_x509::{Certificate, IdentityError, Role};
use time::{Duration, OffsetDateTime};

use super::pem;

/// Reads a certificate and its key from the files that these flags set.
pub(super) fn read(flags: (&str, &str), files: &(PathBuf, PathBuf)) -> anyhow::Result<Arc<CertifiedKey>> {
    let chain = pem::parse(flags.0, &files.0, certificates)?;
    let key = pem::parse(flags.1, &files.1, private_key)?;
    tenure_x509::identity(chain, &key).map(Arc::new).map_err(|error| {
        let certificate = format!("--{} {}", flags.0, files.0.display());
        let key = format!("--{} {}", flags.1, files.1.display());
        match error {
            IdentityError::Certificate(why) => anyhow!("{certificate}: {why}"),
            IdentityError::Key(why) => anyhow!("{key}: {why}"),
            IdentityError::Mismatch => anyhow!("{certificate} and {key} do not belong together"),
        }
    })
}

/// The server uses such a certificate nevertheless, because other programs may accept it.
pub(super) fn log_if_unfit(flag: &str, own: &CertifiedKey, role: Role) {
    if let Some(leaf) = own.cert.first()
        && let Err(refusal) = Certificate::parse(leaf).and_then(|leaf| leaf.check_own(role, UnixTime::now()))
    {
        let subject = refusal.subject();
        let why = refusal.cause_and_remedy();
        tracing::error!(subject, "--{flag}: others will refuse the certificate of this server: it {why}");
    }
}

/// Generates a certificate that is signed by its own key.
pub(super) fn generate(hostnames: &[String], years: u32) -> anyhow::Result<Arc<CertifiedKey>> {
    let generate = || {
        let mut params = CertificateParams::new(hostnames)?;
        params.distinguished_name.push(DnType::CommonName, "Tenure, generated at its start");
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let now = OffsetDateTime::now_utc();
        // Clocks of clients can be behind.
        params.not_before = now - Duration::DAY;
        params.not_after = now.saturating_add(Duration::days(365 * i64::from(years)));
        let key = KeyPair::generate()?;
        let chain = vec![params.self_signed(&key)?.der().clone()];
        let key = tenure_x509::signing_key(key.serialized_der()).context("its key is not supported")?;
        anyhow::Ok(Arc::new(CertifiedKey::new(chain, key)))
    };
    generate().context("cannot generate a certificate")
}

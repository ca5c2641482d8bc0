//! Chooses the cipher suites for `--cipher-suites`, which has the names of Go.

use anyhow::bail;
use rustls::SupportedCipherSuite;

/// The suites that etcd has and rustls lacks. A list says what is allowed, not what is needed, so it may contain them.
const LACKING: [&str; 16] = [
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
    "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_RSA_WITH_AES_256_CBC_SHA",
    "TLS_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_RSA_WITH_RC4_128_SHA",
];

/// Removes the suites that `list` does not allow. As in Go, it only restricts those of TLS 1.2.
pub(super) fn restrict(suites: &mut Vec<SupportedCipherSuite>, list: &[String]) -> anyhow::Result<()> {
    if list.is_empty() {
        return Ok(());
    }
    let (supported, others): (Vec<_>, Vec<_>) =
        list.iter().map(String::as_str).partition(|name| suites.iter().any(|suite| is_named(suite, name)));
    if let Some(wrong) = others.iter().find(|name| supported.is_empty() || !LACKING.contains(name)) {
        let all: Vec<_> = suites.iter().filter(|suite| suite.tls13().is_none()).map(name).collect();
        bail!("--cipher-suites: {wrong} is not supported. These are: {}", all.join(", "));
    }
    if !others.is_empty() {
        tracing::warn!("--cipher-suites: ignoring suites that are not supported: {}", others.join(", "));
    }
    suites.retain(|suite| suite.tls13().is_some() || supported.iter().any(|name| is_named(suite, name)));
    Ok(())
}

fn name(suite: &SupportedCipherSuite) -> String {
    format!("{:?}", suite.suite()).replace("TLS13_", "TLS_")
}

/// Go has two names for each of the ChaCha20 suites.
fn is_named(suite: &SupportedCipherSuite, wanted: &str) -> bool {
    let name = name(suite);
    name == wanted || name.replace("_POLY1305_SHA256", "_POLY1305") == wanted
}

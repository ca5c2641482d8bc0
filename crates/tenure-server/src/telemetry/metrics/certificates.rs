//! The metric for the expiry dates of the TLS certificates that the server presents or trusts.

use std::collections::BTreeMap;

use tenure_x509::Expiry;

use super::exposition::Exposition;

pub(super) fn expose(out: &mut Exposition, expiries: &[Expiry]) {
    // A file can have a certificate twice, but Prometheus refuses two samples with the same labels.
    let samples: BTreeMap<Vec<_>, _> = expiries
        .iter()
        .map(|expiry| (Expiry::LABELS.into_iter().zip(expiry.labels()).collect(), expiry.valid_until as f64))
        .collect();
    out.gauges(
        "tenure_certificate_expiry_timestamp_seconds",
        "When a certificate expires that the server shows or trusts, as Unix time.",
        samples.iter().map(|(labels, valid_until)| (&labels[..], *valid_until)),
    );
}

//! Certificates as OpenSSL and keytool create them. `files/generate.sh` shows what is special about each one.

use std::fs;
use std::time::Duration;

use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tenure_text::pem;
use tenure_x509::{Certificate, Revoked, Trust};

/// In 2027.
const NOW: UnixTime = UnixTime::since_unix_epoch(Duration::from_secs(1_800_000_000));
/// As a client and as a server.
const BOTH_ROLES: [Option<&str>; 2] = [None, Some("n1.etcd")];

fn file(name: &str) -> Vec<u8> {
    fs::read(format!("{}/tests/files/{name}.pem", env!("CARGO_MANIFEST_DIR"))).expect(name)
}

fn chain(name: &str) -> Vec<Vec<u8>> {
    pem::certificates(&file(name)).expect(name)
}

fn trust() -> Trust {
    let mut trust = Trust::new(chain("trusted")).expect("certificates");
    trust.revoked = Revoked::parse(&pem::revocation_lists(&file("crl")).expect("PEM")[0]).expect("a list");
    trust
}

fn verify(trust: &Trust, name: &str, host: Option<&str>) -> Result<u64, String> {
    let chain: Vec<_> = chain(name).into_iter().map(CertificateDer::from).collect();
    let host = host.map(|host| ServerName::try_from(host).expect("a name"));
    trust.verify(&chain[0], &chain[1..], host.as_ref(), NOW).map_err(|refusal| refusal.to_string())
}

#[test]
fn valid_certificates_and_their_keys_are_accepted() {
    let trust = trust();
    let names = "plain marked-as-ca self-signed listed named-like-ca any-usage p521 rsa2560 rsa8192 ed25519 without-public-part keytool \
                 pss of-p521-ca of-version-1-ca of-renewed-ca of-next-ca of-team cross-signed same-serial";
    for name in names.split(' ') {
        for host in BOTH_ROLES {
            verify(&trust, name, host).expect(name);
        }
        tenure_x509::identity(chain(name), &pem::private_key(&file(name)).expect(name)).expect(name);
    }
    verify(&trust, "version-1", None).expect("clients need no host name");
}

#[test]
fn a_refusal_names_the_certificate_and_the_cause() {
    let trust = trust();
    for (name, cause) in [
        ("expired", "expired on 2021-01-01"),
        ("listed-expired", "expired on 2021-01-01"),
        ("other-usage", "extendedKeyUsage lacks"),
        ("critical-policy", "critical extension certificatePolicies"),
        ("rsa1024", "use RSA with 2048 to 8192 bits"),
        ("sha1", "not supported, sha1"),
        ("revoked", "was revoked"),
        ("revoked-by-other-ca", "was revoked"),
        ("of-unknown-ca", r#"unknown CA, "CN=unknown-ca""#),
        ("of-false-ca", "another CA with the same name"),
        ("of-narrow-ca", "nameConstraints"),
        ("of-weak-ca", r#""CN=weak-ca", which has a kind of key"#),
        ("of-expired-ca", r#""CN=expired-ca", which expired"#),
        ("of-expired-team", r#""CN=expired-team", which expired"#),
        ("of-no-ca", r#""CN=no-ca", which is not a CA"#),
        ("of-unmarked-ca", r#""CN=unmarked-ca", which is not a CA"#),
        ("of-plain", r#""CN=plain", which is not a CA"#),
        ("of-version-1", r#""CN=version-1", which is not a CA"#),
        ("of-code-ca", r#""CN=code-ca", which must not be used"#),
        ("of-too-deep", r#""CN=short-ca", which has too many"#),
        ("of-signless-team", r#""CN=signless-team", which may not sign"#),
        ("of-policy-team", r#""CN=policy-team", which has the critical"#),
        ("of-revoked-ca", r#""CN=revoked-ca", which was revoked"#),
        ("of-revoked-trusted-ca", r#""CN=revoked-trusted-ca", which was revoked"#),
    ] {
        for host in BOTH_ROLES {
            let text = verify(&trust, name, host).expect_err(name);
            assert!(text.contains(cause) && text.contains(&format!("\"CN={name}\"); ")), "{text}");
        }
    }
    let text = verify(&trust, "short-wildcard", Some("n1.etcd")).expect_err("it is too short");
    assert!(text.contains("the wildcard *.etcd needs"), "{text}");
}

/// webpki gets a changed copy of these certificates. The signature must still cover the parts that the copy lacks.
#[test]
fn a_change_to_any_byte_of_a_certificate_is_noticed() {
    let trust = Trust::new(chain("trusted")[..1].to_vec()).expect("a CA");
    for name in ["marked-as-ca", "version-1"] {
        let leaf = chain(name).remove(0);
        trust.verify(&leaf, &[], None, NOW).expect(name);
        for index in 0..leaf.len() {
            let mut changed = leaf.clone();
            changed[index] ^= 1 << (index % 8);
            let verdict = trust.verify(&changed, &[], None, NOW).map_err(|refusal| refusal.to_string());
            assert!(verdict.is_err(), "byte {index} of {name}");
        }
    }
}

#[test]
fn only_the_last_common_name_counts_in_any_encoding() {
    for (name, user) in [("two-names", "alice"), ("name-in-utf16", "jörg"), ("name-in-latin1", "jörg")] {
        assert_eq!(Certificate::parse(&chain(name)[0]).expect(name).common_name().as_deref(), Some(user));
    }
}

#[test]
fn an_allowed_wildcard_only_matches_the_same_wildcard() {
    let mut trust = trust();
    trust.allowed.hosts = vec!["*.etcd".to_owned()];
    verify(&trust, "short-wildcard", None).expect("it has this name");
    verify(&trust, "plain", None).expect_err("it is for n1.etcd");
}

//! Tests keys and tokens.

use std::fs;
use std::path::PathBuf;

use base64::prelude::BASE64_STANDARD;
use rcgen::{CertificateParams, KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, PKCS_ED25519};
use tempfile::TempDir;

use super::*;

const RSA_KEY: &str = include_str!("rsa.pem");
const P521_KEY: &str = include_str!("../../../../tenure-x509/tests/files/p521.pem");

const METHODS: [&str; 13] = [
    "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA", "HS256",
    "HS384", "HS512",
];

/// A directory with keys.
struct Files(TempDir);

impl Files {
    fn new() -> Files {
        Files(tempfile::tempdir().expect("a directory"))
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) -> Option<PathBuf> {
        let path = self.0.path().join(name);
        fs::write(&path, content).expect("a file");
        Some(path)
    }
}

fn config(method: &str, private_key: Option<PathBuf>, public_key: Option<PathBuf>) -> JwtConfig {
    let sign_method = method.to_owned();
    let ttl = Duration::from_secs(60);
    JwtConfig { sign_method, public_key, private_key, ttl }
}

/// A private key for this method.
fn key(method: &str) -> String {
    let algorithm = match method {
        "ES256" => &PKCS_ECDSA_P256_SHA256,
        "ES384" => &PKCS_ECDSA_P384_SHA384,
        "ES512" => return P521_KEY.to_owned(),
        "EdDSA" => &PKCS_ED25519,
        _ => return RSA_KEY.to_owned(),
    };
    KeyPair::generate_for(algorithm).expect("a key").serialize_pem()
}

fn public(key: &str) -> String {
    let der = tenure_text::pem::private_key(key.as_bytes()).expect("a key");
    let key = tenure_x509::signing_key(&der).expect("a key");
    let public = BASE64_STANDARD.encode(key.public_key().expect("it has one"));
    format!("-----BEGIN PUBLIC KEY-----\n{public}\n-----END PUBLIC KEY-----\n")
}

fn start(config: &JwtConfig) -> Jwt {
    Jwt::new(config).expect("valid keys")
}

#[test]
fn members_with_the_same_key_accept_the_tokens_of_each_other() {
    let files = Files::new();
    for method in METHODS {
        let key = key(method);
        let private = files.write("private.pem", &key);
        let issuer = start(&config(method, private.clone(), None));
        let token = issuer.issue("ann", 7).expect("it has the private key");
        let mut others = vec![start(&config(&method.to_lowercase(), private.clone(), None))];
        if !method.starts_with("HS") {
            let public = files.write("public.pem", public(&key));
            others.push(start(&config(method, private, public.clone())));
            let verifier = start(&config(method, None, public));
            assert_eq!(verifier.issue("ann", 7), None, "{method}");
            others.push(verifier);
        }
        for other in others {
            assert_eq!(other.user(&token, 7).as_deref(), Ok("ann"), "{method}");
            // This member has not applied the last change yet.
            assert_eq!(other.user(&token, 6).as_deref(), Ok("ann"), "{method}");
            assert_eq!(other.user(&token, 8), Err(Refusal::OldToken), "{method}");
        }
    }
}

#[test]
fn only_tokens_with_a_valid_signature_and_all_claims_count() {
    let files = Files::new();
    let private = files.write("private.pem", RSA_KEY);
    let jwt = start(&config("RS256", private.clone(), None));
    let now = OffsetDateTime::now_utc().unix_timestamp();
    let claims = json!({ "username": "ann", "revision": 1 });
    let with = |name: &str, value: Value| {
        let mut claims = claims.clone();
        claims[name] = value;
        jwt.signed(&claims).expect("a token")
    };
    let valid = jwt.signed(&claims).expect("a token");
    for token in [&valid, &with("exp", json!(now + 60)), &with("nbf", json!(now)), &with("aud", json!("x"))] {
        assert_eq!(jwt.user(token, 1).as_deref(), Ok("ann"));
    }

    // The public key is no secret, so a server that lets tokens choose HS256 accepts this one.
    let public = files.write("public.pem", public(RSA_KEY));
    let confused = start(&config("HS256", public, None));
    let other_hash = start(&config("RS384", private.clone(), None));
    let unsigned = Jwt { method: "none", ..start(&config("RS256", private, None)) };
    let [header, payload, signature] = valid.split('.').collect::<Vec<_>>()[..] else {
        panic!("three parts")
    };
    let other_payload = BASE64.encode(json!({ "username": "root", "revision": 1 }).to_string());
    for token in [
        confused.signed(&claims).expect("a token"),
        other_hash.signed(&claims).expect("a token"),
        unsigned.signed(&claims).expect("a token"),
        format!("{}.{payload}.", BASE64.encode(r#"{"alg":"none"}"#)),
        format!("{header}.{payload}."),
        format!("{header}.{payload}"),
        format!("{header}.{other_payload}.{signature}"),
        format!("{valid}."),
        format!("{valid}="),
        with("exp", json!(now - 1)),
        with("exp", json!("tomorrow")),
        with("nbf", json!(now + 60)),
        with("username", json!(7)),
        with("username", json!("")),
        with("revision", json!("7")),
        jwt.signed(&json!({})).expect("a token"),
        jwt.signed(&json!(["username"])).expect("a token"),
        String::new(),
        "..".to_owned(),
    ] {
        assert_eq!(jwt.user(&token, 1), Err(Refusal::InvalidToken), "{token}");
    }
}

#[test]
fn keys_work_as_people_save_them() {
    let files = Files::new();
    let public = public(RSA_KEY);
    let token = start(&config("RS256", files.write("private.pem", RSA_KEY), None)).issue("ann", 1);
    let token = token.expect("it has the private key");
    for change in [
        |text: &str| text.replace('\n', "\r\n"),
        |text: &str| text.replace('\n', "  \n"),
        |text: &str| format!("\u{feff}{text}"),
        |text: &str| format!("Key for tokens\n\n{text}\n\n"),
        |text: &str| text.trim_end().to_owned(),
    ] {
        let private = files.write("private.pem", change(RSA_KEY));
        let public = files.write("public.pem", change(&public));
        let jwt = start(&config("RS256", private, public));
        assert_eq!(jwt.user(&token, 1).as_deref(), Ok("ann"));
    }
    let key = KeyPair::generate().expect("a key");
    let certificate = CertificateParams::new(["a".to_owned()]).and_then(|params| params.self_signed(&key));
    let certificate = files.write("certificate.pem", certificate.expect("a certificate").pem());
    start(&config("ES384", files.write("private.pem", key.serialize_pem()), certificate));
}

#[test]
fn keys_that_cannot_work_are_named_without_their_content() {
    let files = Files::new();
    let private = files.write("private.pem", RSA_KEY);
    let public = files.write("public.pem", public(RSA_KEY));
    let other = key("ES256");
    let other_public = files.write("other-public.pem", self::public(&other));
    let other = files.write("other.pem", other);
    let empty = files.write("empty.pem", "");
    let missing = Some(files.0.path().join("missing.pem"));
    for (method, private, public, wanted) in [
        ("ES256K", &private, &None, "--auth-token: sign-method ES256K is not supported. These are: RS256, "),
        ("none", &private, &None, "sign-method none is not supported"),
        ("RS256", &missing, &None, "missing.pem: cannot read the file"),
        ("RS256", &public, &None, "public.pem contains no private key"),
        ("RS256", &None, &private, "private.pem contains no public key"),
        ("RS256", &other, &None, "other.pem: RS256 needs an RSA key with 2048 to 8192 bits"),
        ("ES384", &other, &None, "other.pem: ES384 needs a P-384 key"),
        ("EdDSA", &None, &public, "--auth-token pub-key "),
        ("ES384", &None, &other_public, "other-public.pem: ES384 needs a P-384 key"),
        ("RS256", &None, &None, "--auth-token: RS256 needs priv-key, or pub-key to only accept tokens"),
        ("HS256", &None, &public, "--auth-token: HS256 needs priv-key with a secret"),
        ("HS256", &empty, &None, "empty.pem: the file is empty"),
    ] {
        let Err(error) = Jwt::new(&config(method, private.clone(), public.clone())) else {
            panic!("{method} {private:?} {public:?}");
        };
        let text = format!("{error:#}");
        assert!(text.starts_with("--auth-token") && text.contains(wanted), "{text}");
    }
    let another = files.write("another.pem", self::public(&key("ES256")));
    let Err(error) = Jwt::new(&config("ES256", other, another)) else { panic!("two keys") };
    assert!(error.to_string().contains("other.pem do not belong together"), "{error}");
}

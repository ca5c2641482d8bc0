//! For the fuzz targets: signs any header and claims, so that they get past the check of the signature.

use base64::Engine as _;
use serde_json::Value;

use super::{BASE64, Jwt};
use crate::config::JwtConfig;

/// Checks that a token is accepted only with its signature, for the configured algorithm, and for the user that it names.
pub fn jwt(config: &JwtConfig, header: &[u8], claims: &[u8]) {
    let Ok(jwt) = Jwt::new(config) else { return };
    let text = String::from_utf8_lossy(claims);
    let message = format!("{}.{}", BASE64.encode(header), BASE64.encode(claims));
    for signature in ["", &text, &BASE64.encode(claims)] {
        assert!(jwt.user(&format!("{message}.{signature}"), 0).is_err(), "a forged token was accepted");
    }
    let Some(signature) = jwt.key.sign(message.as_bytes()) else { return };
    if let Ok(user) = jwt.user(&format!("{message}.{}", BASE64.encode(signature)), 1) {
        let json = |part: &[u8]| serde_json::from_slice::<Value>(part).expect("a valid token has JSON");
        assert!(json(header)["alg"] == jwt.method && json(claims)["username"] == *user);
    }
    let own = jwt.issue(&text, 7).expect("the key can sign");
    assert_eq!(jwt.user(&own, 7).as_deref().unwrap_or_default(), text);
    assert!(jwt.user(&own, 8).is_err(), "a token outlived a change of users");
}

//! Serves the files of the web console, which are part of the program. They are in the folder `console/src` of the repository.

mod bundle;

use std::{collections::HashMap, sync::LazyLock};

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use bytes::Bytes;
use hyper::{
    StatusCode,
    header::{
        CACHE_CONTROL, CONTENT_SECURITY_POLICY, ETAG, HeaderValue, IF_NONE_MATCH, LOCATION, REFERRER_POLICY,
    },
};
use rust_embed::Embed;
use sha2::{Digest, Sha256};

use super::{
    http::call::{Builder, Call, Response, content, empty},
    problem::{Problem, Result},
};

#[derive(Embed)]
#[folder = "../../console/src"]
struct Files;

const INDEX: &str = "index.html";
/// It is served together with all that it imports.
const MAIN: &str = "main.js";

static SERVED: LazyLock<HashMap<String, Served>> =
    LazyLock::new(|| Files::iter().filter_map(|name| Some((name.to_string(), served(&name)?))).collect());

struct Served {
    kind: &'static str,
    bytes: Bytes,
    tag: HeaderValue,
}

/// The content security policy. Only the console's own files are loaded, no text can become markup, and no other page can embed it.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

/// The address is relative, so that a proxy can serve the agent below a prefix.
pub(super) async fn redirect(_: Call) -> Result<Response> {
    Ok(empty().with_status(StatusCode::FOUND).with(LOCATION, HeaderValue::from_static("ui/")))
}

pub(super) async fn file(call: Call) -> Result<Response> {
    let name = call.path.first().map_or(INDEX, String::as_str);
    let file = SERVED
        .get(name)
        .ok_or_else(|| Problem::not_found("the console has no such file; it starts at /ui/"))?;
    let response = match call.headers.get(IF_NONE_MATCH) == Some(&file.tag) {
        true => empty().with_status(StatusCode::NOT_MODIFIED),
        false => content(file.kind, file.bytes.clone()),
    };
    // Browsers ask each time whether a file has changed, so they never mix the files of two versions.
    Ok(response
        .with(CACHE_CONTROL, HeaderValue::from_static("no-cache"))
        .with(ETAG, file.tag.clone())
        .with(CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY))
        .with(REFERRER_POLICY, HeaderValue::from_static("no-referrer")))
}

fn served(name: &str) -> Option<Served> {
    let bytes = Bytes::from(if name == MAIN { bundle::bundle(MAIN, &asset) } else { asset(name)? });
    let tag = format!("\"{}\"", BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(&bytes)));
    Some(Served { kind: kind(name)?, bytes, tag: HeaderValue::try_from(tag).expect("it is base64") })
}

/// The text of a file as browsers get it.
fn asset(name: &str) -> Option<String> {
    let text = String::from_utf8(Files::get(name)?.data.into_owned()).ok()?;
    Some(if kind(name) == kind(MAIN) { bundle::without_comment_lines(&text) } else { text })
}

fn kind(name: &str) -> Option<&'static str> {
    Some(match name.rsplit_once('.')?.1 {
        "html" => "text/html; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "svg" => "image/svg+xml",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use std::borrow::Cow;

    use super::*;

    #[test]
    fn the_main_script_needs_no_other_file() {
        let script = String::from_utf8_lossy(&SERVED[MAIN].bytes);
        assert_eq!(
            script.lines().find(|line| line.starts_with("import") || line.starts_with("export")),
            None
        );
    }

    #[test]
    fn all_assets_have_a_type_and_less_than_300_kib_together() {
        let size = |name: Cow<str>| asset(&name).zip(kind(&name)).expect(&name).0.len();
        let bytes: usize = Files::iter().map(size).sum();
        assert!((1..300 << 10).contains(&bytes), "{bytes} bytes");
    }
}

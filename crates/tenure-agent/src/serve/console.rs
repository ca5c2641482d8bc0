//! Serves the files of the web console, which are part of the program. They are in the folder `console/src` of the repository.

use std::borrow::Cow;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use bytes::Bytes;
use hyper::{
    StatusCode,
    header::{
        CACHE_CONTROL, CONTENT_SECURITY_POLICY, ETAG, HeaderValue, IF_NONE_MATCH, LINK, LOCATION,
        REFERRER_POLICY,
    },
};
use rust_embed::Embed;

use super::{
    http::call::{Builder, Call, Response, content, empty},
    problem::{Problem, Result},
};

#[derive(Embed)]
#[folder = "../../console/src"]
struct Files;

const INDEX: &str = "index.html";

/// The content security policy. Only the console's own files are loaded, no text can become markup, and no other page can embed it.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

/// The address is relative, so that a proxy can serve the agent below a prefix.
pub(super) async fn redirect(_: Call) -> Result<Response> {
    Ok(empty().with_status(StatusCode::FOUND).with(LOCATION, HeaderValue::from_static("ui/")))
}

pub(super) async fn file(call: Call) -> Result<Response> {
    let name = call.path.first().map_or(INDEX, String::as_str);
    let (file, kind) = (Files::get(name).zip(kind(name)))
        .ok_or_else(|| Problem::not_found("the console has no such file; it starts at /ui/"))?;
    let tag = format!("\"{}\"", BASE64_URL_SAFE_NO_PAD.encode(file.metadata.sha256_hash()));
    let response = match file.data {
        _ if call.headers.get(IF_NONE_MATCH).is_some_and(|known| *known == tag) => {
            empty().with_status(StatusCode::NOT_MODIFIED)
        }
        Cow::Borrowed(bytes) => content(kind, Bytes::from_static(bytes)),
        Cow::Owned(bytes) => content(kind, bytes),
    };
    // Without this list, the browser would find each level of imports only after it has loaded the one before.
    let response = if name == INDEX { response.with(LINK, modules()) } else { response };
    // Browsers ask each time whether a file has changed, so they never mix the files of two versions.
    Ok(response
        .with(CACHE_CONTROL, HeaderValue::from_static("no-cache"))
        .with(ETAG, HeaderValue::try_from(tag).expect("it is base64"))
        .with(CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY))
        .with(REFERRER_POLICY, HeaderValue::from_static("no-referrer")))
}

fn modules() -> HeaderValue {
    let names = Files::iter().filter(|name| name.ends_with(".js"));
    let links: Vec<_> = names.map(|name| format!("<{name}>; rel=modulepreload")).collect();
    HeaderValue::try_from(links.join(", ")).expect("the names are ASCII")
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
    use super::*;

    #[test]
    fn all_files_have_a_type_and_less_than_300_kib_together() {
        let size = |name: Cow<str>| Files::get(&name).zip(kind(&name)).expect(&name).0.data.len();
        let bytes: usize = Files::iter().map(size).sum();
        assert!((1..300 << 10).contains(&bytes), "{bytes} bytes");
    }
}

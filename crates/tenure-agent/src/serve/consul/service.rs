//! `/v1/agent/service/ID`: one instance of this agent. Its blocking queries use a hash of the content instead of an index.

use serde::Serialize;
use sha2::{Digest, Sha256};

use super::{
    agent::{unknown_service, view},
    query::Read,
    view::Service,
};
use crate::serve::{
    http::call::{Builder, Call, Response, encode, header_text, json},
    problem::Result,
};

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Hashed<'a> {
    #[serde(flatten)]
    service: Service<'a>,
    content_hash: &'a str,
}

pub(in crate::serve) async fn read(call: Call) -> Result<Response> {
    let read = Read::of(&call)?;
    let agent = &call.agent;
    let id = &call.path[0];
    let mut changes = agent.local.check_changes.subscribe();
    loop {
        let (instance, _) = agent.local.instance(id).ok_or_else(|| unknown_service(id))?;
        let service = view(&call).service(&instance);
        // It covers only what the caller may see.
        let hash = format!("{:.16x}", Sha256::digest(encode(&service)));
        if call.query.text("hash") != Some(&hash) || read.until(agent, changes.changed()).await?.is_none() {
            let response = json(&Hashed { service, content_hash: &hash });
            return Ok(response.with("x-consul-contenthash", header_text(&hash)));
        }
    }
}

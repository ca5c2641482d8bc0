//! Reads of this agent's instances. Blocking queries for one of them use a hash of the content instead of an index.

use std::collections::BTreeMap;

use data_encoding::HEXLOWER;
use serde::Serialize;
use sha2::{Digest, Sha256};

use super::{
    agent::unknown_service,
    filter::shape,
    query::{Read, check_datacenter},
    selection::Selection,
    view::{Service, View},
};
use crate::{
    http::call::{Builder, Call, Response, encode, encoded, header_text, json},
    problem::Result,
};

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Hashed<'a> {
    #[serde(flatten)]
    service: Service<'a>,
    content_hash: &'a str,
}

pub(crate) async fn list(call: Call) -> Result<Response> {
    check_datacenter(&call)?;
    let view = View::of_agent(&call);
    let own = || Vec::from_iter(call.agent.local.instances(None).map(|(instance, _)| instance));
    let body = Selection::of(&call, &shape::SERVICE)?.render(&call.agent, own, move |own, selection| {
        let services = own.iter().map(|one| view.service(one)).filter(|service| selection.accepts(service));
        encode(&BTreeMap::from_iter(services.map(|service| (service.id.clone(), service))))
    });
    body.await.map(encoded)
}

pub(crate) async fn read(call: Call) -> Result<Response> {
    let view = View::of_agent(&call);
    let read = Read::of(&call)?;
    let agent = &call.agent;
    let id = &call.path[0];
    let mut changes = agent.local.check_changes.subscribe();
    loop {
        let (instance, _) = agent.local.instance(id).ok_or_else(|| unknown_service(id))?;
        let service = view.service(&instance);
        // It covers only what the caller may see.
        let hash = HEXLOWER.encode(&Sha256::digest(encode(&service))[..8]);
        if call.query.text("hash") != Some(&hash) || read.until(agent, changes.changed()).await?.is_none() {
            let response = json(&Hashed { service, content_hash: &hash });
            return Ok(response.with("x-consul-contenthash", header_text(&hash)));
        }
    }
}

//! Consul's routes that write to the catalog. They register nodes and services that have no agent; see `serve/external.rs`.

use super::{
    agent::REGISTRATION_BYTES_MAX,
    query::{check_datacenter, check_parameters},
};
use crate::serve::{
    external::{self, Deregistration, Registration},
    fields::Fields,
    http::call::{Call, Response, json},
    problem::Result,
};

pub(in crate::serve) async fn register(mut call: Call) -> Result<Response> {
    // py-consul sends `node-meta` as a parameter, which Consul ignores.
    check_datacenter(&call)?;
    let fields = Fields::new(call.object(REGISTRATION_BYTES_MAX).await?);
    external::register(&call.agent, &Registration::read(fields, &call.agent.settings.datacenter)?).await?;
    Ok(json(&true))
}

pub(in crate::serve) async fn deregister(mut call: Call) -> Result<Response> {
    check_parameters(&call)?;
    let fields = Fields::new(call.object(REGISTRATION_BYTES_MAX).await?);
    external::deregister(&call.agent, &Deregistration::read(fields, &call.agent.settings.datacenter)?)
        .await?;
    Ok(json(&true))
}

//! Consul's routes that write to the catalog. They register nodes and services that have no agent; see `external_nodes.rs`.

use super::{
    agent::REGISTRATION_BYTES_MAX,
    external_sessions::end_after_write,
    query::{check_datacenter, check_parameters},
};
use crate::{
    consul::external_nodes::{self as external, Deregistration, Registration},
    fields::Fields,
    http::call::{Call, Response, json},
    problem::Result,
};

pub(crate) async fn register(mut call: Call) -> Result<Response> {
    // py-consul sends `node-meta` as a parameter, which Consul ignores.
    check_datacenter(&call)?;
    let fields = Fields::new(call.object(REGISTRATION_BYTES_MAX).await?);
    let registration = Registration::read(fields, &call.agent.settings.datacenter)?;
    external::register(&call.agent, &registration).await?;
    end_after_write(&call.agent, registration.node()).await;
    Ok(json(&true))
}

pub(crate) async fn deregister(mut call: Call) -> Result<Response> {
    check_parameters(&call)?;
    let fields = Fields::new(call.object(REGISTRATION_BYTES_MAX).await?);
    let deregistration = Deregistration::read(fields, &call.agent.settings.datacenter)?;
    external::deregister(&call.agent, &deregistration).await?;
    end_after_write(&call.agent, &deregistration.node).await;
    Ok(json(&true))
}

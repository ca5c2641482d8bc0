//! Consul's routes that write to the catalog. They register nodes and services that have no agent; see `serve/external.rs`.

use serde_json::{Map, Value};

use super::{
    agent::{REGISTRATION_BYTES_MAX, remember},
    query::check_parameters,
};
use crate::serve::{
    external::{self, Deregistration, Registration, WrittenCheck},
    fields::{Fields, is_same_name},
    http::{
        access::Need,
        call::{Call, Response, json},
    },
    problem::Result,
};

pub(in crate::serve) async fn register(mut call: Call) -> Result<Response> {
    let object = call.object(REGISTRATION_BYTES_MAX).await?;
    let register = async {
        check_parameters(&call)?;
        let registration = Registration::read(Fields::new(object.clone()), &call.agent.settings.datacenter)?;
        external::register(&call.agent, &registration).await
    };
    let result = register.await;
    if result.is_err() {
        remember(&call, object).await;
    }
    result.map(|()| json(&true))
}

pub(in crate::serve) async fn deregister(mut call: Call) -> Result<Response> {
    check_parameters(&call)?;
    let fields = Fields::new(call.object(REGISTRATION_BYTES_MAX).await?);
    external::deregister(&call.agent, &Deregistration::read(fields, &call.agent.settings.datacenter)?)
        .await?;
    Ok(json(&true))
}

/// Runs the only operation of a transaction, with which consul-esm reports a result. Returns the check with its new index.
pub(super) async fn update_check(call: &Call, mut operation: Fields) -> Result<Map<String, Value>> {
    call.caller.require(Need::App)?;
    let inner = operation.required("Check")?;
    let mut fields = operation.inner("Check", inner)?;
    operation.finish()?;
    let verb: String = fields.required("Verb")?;
    if !["set", "cas"].contains(&&*verb) {
        return Err(fields.invalid("Verb", "is not supported; a check can only have set or cas"));
    }
    let mut object: Map<String, Value> = fields.required("Check")?;
    let mut check = fields.inner("Check", object.clone().into())?;
    fields.finish()?;
    let since = (verb == "cas").then_some(check.or_default("ModifyIndex")?);
    let revision = external::set_check(&call.agent, &WrittenCheck::read(check, None)?, since).await?;
    object.retain(|name, _| !is_same_name(name, "ModifyIndex"));
    object.insert("ModifyIndex".to_owned(), revision.into());
    Ok(object)
}

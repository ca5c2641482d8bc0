//! The HTTP route that tells a polling caller, such as the console, whether keys or leases may have changed. It is cheaper than reading
//! them again.

use serde_json::json;

use super::secrets::Secrets;
use crate::{
    copies::changes::Topic,
    http::call::{Call, Response, json},
    problem::Result,
};

pub(crate) async fn version(call: Call) -> Result<Response> {
    let prefix = call.query.bytes("prefix");
    Secrets::of(&call).check(&prefix)?;
    let topic = if call.query.switch("leases")? { Topic::Leases } else { Topic::Prefix(prefix) };
    Ok(json(&json!({"version": call.agent.changes.version(topic).await?.to_string()})))
}

//! Tenure's own routes. They use the JSON that the commands print.

pub(super) mod agent;
pub(super) mod config;
pub(super) mod services;
pub(super) mod sessions;

use std::time::Duration;

use super::{
    call::{Builder, Response, invalid_parameter},
    fields::Fields,
    problem::Result,
};

/// The limit for reasons, notes and authors. The server has the same one for the reason of a revoke.
const TEXT_BYTES_MAX: usize = 256;

fn reason(fields: &mut Fields) -> Result<String> {
    let reason: String = fields.or_default("reason")?;
    if reason.len() > TEXT_BYTES_MAX { Err(fields.invalid("reason", too_long())) } else { Ok(reason) }
}

/// Checks the value of a parameter that is stored.
pub(super) fn short(name: &str, text: &str) -> Result<String> {
    if text.len() > TEXT_BYTES_MAX { Err(invalid_parameter(name, too_long())) } else { Ok(text.to_owned()) }
}

fn too_long() -> String {
    format!("must not be longer than {TEXT_BYTES_MAX} bytes")
}

/// For a response from a copy: for how long the cluster may have had newer data.
fn with_age(response: Response, age: Duration) -> Response {
    response.with("tenure-age-ms", age.as_millis() as u64)
}

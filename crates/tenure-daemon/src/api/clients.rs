//! The HTTP route that lists the busiest clients of the cluster's members, like `tenure top`.

use std::time::Duration;

use tenure_reports::clients::{self, LIMIT_MAX, WINDOW_MAX};

use crate::{
    http::call::{Call, Response, invalid_parameter, json},
    problem::Result,
};

const LIMIT_DEFAULT: u32 = 100;

/// For the first rows of a page, until a whole sample has arrived.
const QUICK_WINDOW: Duration = Duration::from_millis(50);

pub(crate) async fn list(call: Call) -> Result<Response> {
    let order = clients::order(call.query.text("sort").unwrap_or("requests"))
        .map_err(|why| invalid_parameter("sort", why))?;
    let limit = call.query.parsed("limit")?.unwrap_or(LIMIT_DEFAULT);
    if !(1..=LIMIT_MAX).contains(&limit) {
        return Err(invalid_parameter("limit", format!("must be between 1 and {LIMIT_MAX}")));
    }
    let window = if call.query.switch("quick")? { QUICK_WINDOW } else { WINDOW_MAX };
    let _waiting = call.agent.start_waiting()?;
    Ok(json(&call.agent.client_sampler.sample_within(window, order, limit).await?))
}

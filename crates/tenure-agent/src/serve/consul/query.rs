//! What all reads of Consul's API have in common: the parameters for blocking queries, and the headers of the response.

use std::time::Duration;

use hyper::header::HeaderValue;
use tokio::{sync::watch, time::timeout};

use crate::serve::{
    context::Context,
    copies::{catalog::OUTDATED_AFTER, index},
    http::call::{Builder, Call, Response, invalid_parameter},
    problem::Result,
};

/// Consul's default and limit. A longer wait is shortened, as there.
const WAIT: Duration = Duration::from_secs(5 * 60);
const WAIT_MAX: Duration = Duration::from_secs(10 * 60);

pub(super) struct Read {
    /// The index of the client's last response.
    seen: Option<u64>,
    wait: Duration,
    /// The data must come from the cluster, and not from the copy.
    pub(super) is_consistent: bool,
}

impl Read {
    pub(super) fn of(call: &Call) -> Result<Read> {
        check_parameters(call)?;
        let wait = call.query.text("wait").map(|text| tenure_text::duration(text, None));
        let wait = wait.transpose().map_err(|why| invalid_parameter("wait", why))?;
        Ok(Read {
            seen: call.query.parsed("index")?,
            wait: wait.filter(|wait| !wait.is_zero()).unwrap_or(WAIT).min(WAIT_MAX),
            is_consistent: call.query.switch("consistent")?,
        })
    }

    /// Whether the client knows the data with this index, and wants to wait for newer data.
    pub(super) fn blocks(&self, current: u64) -> bool {
        self.seen.is_some_and(|seen| index::covers(seen, current))
    }

    /// Waits until the index changes, or the time is over.
    pub(super) async fn wait(&self, agent: &Context, index: &mut watch::Receiver<u64>) -> Result<()> {
        let _waiting = agent.start_waiting()?;
        let _ = timeout(self.wait, index.changed()).await;
        Ok(())
    }
}

/// Refuses the parameters that would select other data in Consul.
pub(super) fn check_parameters(Call { query, agent, .. }: &Call) -> Result<()> {
    if let Some(name) =
        ["filter", "node-meta", "peer", "sameness-group"].into_iter().find(|name| query.text(name).is_some())
    {
        return Err(invalid_parameter(name, "is not supported; select instances with `tag` and `passing`"));
    }
    let datacenter = &*agent.settings.datacenter;
    for (name, only) in [("dc", datacenter), ("ns", "default"), ("partition", "default")] {
        if query.all(name).any(|value| !value.eq_ignore_ascii_case(only)) {
            return Err(invalid_parameter(name, format!("only {only} exists")));
        }
    }
    Ok(())
}

/// `age` is that of the copy. While the cluster confirms the copy, changes arrive at once, so it counts as 0.
pub(super) fn with_index(response: Response, index: u64, age: Duration) -> Response {
    let is_current = age < OUTDATED_AFTER;
    let last_contact_ms = if is_current { 0 } else { age.as_millis() as u64 };
    response
        .with("x-consul-index", index)
        .with("x-consul-knownleader", HeaderValue::from_static(if is_current { "true" } else { "false" }))
        .with("x-consul-lastcontact", last_contact_ms)
}

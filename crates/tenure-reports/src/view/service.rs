//! The JSON output for services and their instances.

use std::collections::BTreeMap;

use serde::Serialize;
use tenure_agent::services::{self, State};

/// The number of instances in each state.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Service {
    pub service: String,
    pub healthy: usize,
    pub critical: usize,
    pub late: usize,
    pub maintenance: usize,
}

/// An instance of a service, with its address and state.
#[derive(Debug, Clone, Serialize)]
pub struct Instance {
    pub service: String,
    pub id: String,
    /// `healthy`, `critical`, `late` or `maintenance`.
    pub state: &'static str,
    pub address: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    pub tags: Vec<String>,
    pub meta: BTreeMap<String, String>,
    /// The output of the check that last changed its health.
    pub output: String,
    /// The reason for its maintenance. `None` if it is not in maintenance.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub maintenance: Option<String>,
}

impl From<services::Instance> for Instance {
    fn from(instance: services::Instance) -> Instance {
        let services::Instance { service, id, state, maintenance, record } = instance;
        let services::Record { address, port, tags, meta, output, .. } = record;
        let state = service_state(state);
        Instance { service, id, state, address, port, tags, meta, output, maintenance }
    }
}

/// The name of a state in JSON and in tables.
pub fn service_state(state: State) -> &'static str {
    match state {
        State::Healthy => "healthy",
        State::Critical => "critical",
        State::Late => "late",
        State::Maintenance => "maintenance",
    }
}

/// The result of a command that changes an instance.
#[derive(Debug, Clone, Serialize)]
pub struct ServiceChange {
    pub service: String,
    pub id: String,
    pub status: &'static str,
}

impl ServiceChange {
    /// Creates the result for an instance. `status` says what the command has done to it.
    pub fn new(service: &str, id: &str, status: &'static str) -> ServiceChange {
        ServiceChange { service: service.to_owned(), id: id.to_owned(), status }
    }
}

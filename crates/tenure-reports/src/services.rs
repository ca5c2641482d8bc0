//! The number of instances of each service.

use std::collections::BTreeMap;

use tenure_agent::services::{Instance, State};

use crate::view;

/// Counts the instances in each state. The services are sorted by name.
pub fn counts<'a>(instances: impl IntoIterator<Item = &'a Instance>) -> Vec<view::Service> {
    let mut found = BTreeMap::<&str, view::Service>::new();
    for Instance { service, state, .. } in instances {
        let new = || view::Service { service: service.clone(), ..view::Service::default() };
        let counts = found.entry(service).or_insert_with(new);
        *match state {
            State::Healthy => &mut counts.healthy,
            State::Critical => &mut counts.critical,
            State::Late => &mut counts.late,
            State::Maintenance => &mut counts.maintenance,
        } += 1;
    }
    found.into_values().collect()
}

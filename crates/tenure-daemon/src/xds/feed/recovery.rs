//! Decides when a client that reconnects keeps the endpoints that it has, because instances may not have registered again yet. That is
//! the case after the agent's start, and during the recovery after an outage.

use std::{collections::BTreeMap, time::Duration};

use tenure_agent::services::{Health, State};
use tokio::time::Instant;

use crate::{context::Context, copies::catalog::Catalog, local::OwnInstance};

/// The recovery after a start. Envoy and gRPC wait 15 s for a first response.
const START_TIME: Duration = Duration::from_secs(10);

pub(super) struct Recovery {
    started_at: Instant,
    /// The instances that the agent has started with, and still waits for, by the service's name in lower case.
    resuming: BTreeMap<String, Vec<OwnInstance>>,
}

impl Recovery {
    pub(super) fn new(started_at: Instant, own: Vec<OwnInstance>) -> Recovery {
        let mut resuming = BTreeMap::<_, Vec<_>>::new();
        for one in own {
            resuming.entry(one.service.to_ascii_lowercase()).or_default().push(one);
        }
        Recovery { started_at, resuming }
    }

    pub(super) fn is_starting(&self) -> bool {
        self.started_at.elapsed() < START_TIME
    }

    /// When the current recovery began. `None` if there is none.
    pub(super) fn began_at(&self, catalog: &Catalog) -> Option<Instant> {
        catalog.list().recovery.seen_at().or(self.is_starting().then_some(self.started_at))
    }

    /// Whether an instance that the agent has started with has neither failed nor returned to the list.
    pub(super) fn awaits_own(&mut self, agent: &Context, key: &str) -> bool {
        let Some(own) = self.resuming.get_mut(key) else { return false };
        let is_listed = |name: &OwnInstance| {
            let list = agent.catalog.list();
            let listed = list.instance(&name.service, &name.id);
            listed.is_some_and(|one| one.state != State::Late && one.record.health == Health::Healthy)
        };
        own.retain(|name| agent.local.passes(name).is_none_or(|passes| passes && !is_listed(name)));
        !own.is_empty()
    }
}

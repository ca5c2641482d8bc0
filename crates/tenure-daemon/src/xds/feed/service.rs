//! One service that xDS clients subscribe to. It decides when its assignment is encoded again, and who may get it.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

use super::{
    audience::{Audience, Dates},
    endpoints::Endpoints,
    hosts::Hosts,
    recovery::Recovery,
};
use crate::{
    context::Context,
    copies::catalog::{Catalog, RETRY_PAUSE, RETRY_PAUSE_FORBIDDEN, Scope, Subscription},
};

/// How long the first assignment waits for the addresses of host names, and for probes.
const LOOKUP_WAIT_MAX: Duration = Duration::from_secs(2);

pub(super) struct Service {
    pub(super) name: Arc<str>,
    pub(super) audience: Audience,
    /// The encoded assignment, and its date.
    pub(super) published: Option<(Bytes, Instant)>,
    pub(super) must_rebuild: bool,
    endpoints: Endpoints,
    /// It makes the agent probe the instances if they lose the cluster.
    subscription: Option<Subscription>,
    first_built_at: Option<Instant>,
    /// Runs [`read`] while the cluster has not answered for this service.
    reader: Option<JoinSet<()>>,
}

impl Service {
    pub(super) fn new(name: &Arc<str>) -> Service {
        Service {
            name: Arc::clone(name),
            audience: Audience::of_assignment(Arc::clone(name)),
            published: None,
            must_rebuild: true,
            endpoints: Endpoints::default(),
            subscription: None,
            first_built_at: None,
            reader: None,
        }
    }

    /// Returns false if it must be called again, even without a change.
    pub(super) fn update(&mut self, agent: &Context, recovery: &mut Recovery, hosts: &mut Hosts) -> bool {
        let catalog = &agent.catalog;
        self.subscription.get_or_insert_with(|| catalog.subscribe(Scope::service(&self.name)));
        if catalog.has_read(Some(&self.name)) {
            self.reader = None;
        } else if self.reader.is_none() && catalog.follows_singles() {
            self.reader = Some(JoinSet::from_iter([read(Arc::clone(catalog), Arc::clone(&self.name))]));
        }
        let Some(dates) = Dates::of(catalog, Some(&self.name)) else { return false };
        let awaits_own = recovery.awaits_own(agent, &self.name.to_ascii_lowercase());
        if awaits_own && recovery.is_starting() {
            return false;
        }
        if self.must_rebuild {
            self.rebuild(agent, hosts, dates);
        }
        let age = self.first_built_at.get_or_insert_with(Instant::now).elapsed();
        if age >= LOOKUP_WAIT_MAX || !self.endpoints.awaits_lookup && !catalog.list().ask(&self.name) {
            self.audience.admit(dates, self.spared_until(recovery.began_at(catalog), awaits_own));
        }
        !self.audience.has_held()
    }

    fn rebuild(&mut self, agent: &Context, hosts: &mut Hosts, dates: Dates) {
        let instances = agent.catalog.list().latest(&self.name.to_ascii_lowercase());
        self.must_rebuild = false;
        let bytes = tenure_xds::assignment(&self.name, self.endpoints.replace(instances, hosts));
        if self.published.as_ref().is_none_or(|(old, _)| *old != bytes) {
            self.published = Some((bytes, dates.changed_at));
            self.audience.notify();
        }
    }

    /// A client that reconnects keeps its endpoints if an outage, a full store or DNS may be why none is healthy.
    fn spared_until(&self, recovery_began_at: Option<Instant>, awaits_own: bool) -> Option<Instant> {
        match self.endpoints {
            Endpoints { has_healthy: true, .. } => None,
            Endpoints { lacks_addresses, .. } if lacks_addresses || awaits_own => Some(Instant::now()),
            Endpoints { has_only_failures: true, .. } => None,
            _ => recovery_began_at,
        }
    }
}

/// Makes the catalog follow one service, if it does not follow all.
async fn read(catalog: Arc<Catalog>, name: Arc<str>) {
    let mut has_warned = false;
    let mut pause = RETRY_PAUSE;
    loop {
        let refusal = catalog.age(Some(&name)).await.err().filter(|why| !why.is_unavailable());
        if let Some(error) = refusal.as_ref().filter(|_| !has_warned) {
            tracing::warn!(%error, service = ?name, "cannot read a service that an xDS client asks for; retrying");
            has_warned = true;
        }
        sleep(if refusal.is_some() { RETRY_PAUSE_FORBIDDEN } else { pause.take() }).await;
    }
}

//! The steps that all reads of Consul's catalog and health share: block if the client asks for that, take a [`Snapshot`], and build or
//! reuse the response.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use tenure_agent::services::check_name;

use super::{
    filter::shape::Shape,
    query::{Read, retryable, with_index},
    selection::Selection,
    snapshot::Snapshot,
};
use crate::{
    context::Context,
    copies::{
        catalog::{CachedResponse, List, Scope},
        servers,
    },
    http::call::{Call, Response, encoded},
    problem::{Problem, Result},
};

pub(super) struct CatalogRead<'a> {
    call: &'a Call,
    read: Read,
    /// `None` for all services.
    service: Option<&'a str>,
    pub(super) selection: Selection,
    pub(super) scope: Scope,
    /// Whether the agent must join the list of nodes first.
    pub(super) needs_nodes: bool,
    /// Which of the scope's cached responses the request gets, if it has no selection.
    pub(super) cache_slot: Option<usize>,
}

impl<'a> CatalogRead<'a> {
    pub(super) fn new(call: &'a Call, scope: Scope, row: &'static Shape) -> Result<Self> {
        let read = Read::with_selection(call)?;
        let selection = Selection::of(call, row)?;
        let needs_nodes = selection.reads_node_meta();
        Ok(CatalogRead { call, read, service: None, selection, scope, needs_nodes, cache_slot: None })
    }

    /// For the service in the path.
    pub(super) fn of_service(call: &'a Call, row: &'static Shape) -> Result<Self> {
        let name = &call.path[0];
        check_name(name).map_err(Problem::invalid)?;
        Ok(CatalogRead { service: Some(name), ..CatalogRead::new(call, Scope::service(name), row)? })
    }

    pub(super) async fn respond(
        self,
        render: impl FnOnce(&Snapshot, &Selection) -> Bytes + Send + 'static,
    ) -> Result<Response> {
        let age = self.wait().await?;
        let CatalogRead { call, read, service, selection, scope, cache_slot, .. } = self;
        let agent = &call.agent;
        // The data can be newer than this index, but never older. So the client misses no change.
        let index = read.index(agent, &scope);
        if read.is_consistent {
            let list = Box::pin(read_cluster(agent, service)).await.map_err(retryable)?;
            let body = selection.render(agent, || Snapshot::new(call, &list, service), render).await?;
            return Ok(with_index(encoded(body), index, Duration::ZERO));
        }
        read.check_age(age)?;
        let body = if selection.accepts_all() {
            let mut list = agent.catalog.list();
            match cached(&mut list, &scope, cache_slot) {
                Some(Some(response)) => response.body(),
                _ => {
                    let body = render(&Snapshot::new(call, &list, service), &selection);
                    if let Some(cached) = cached(&mut list, &scope, cache_slot) {
                        *cached = Some(CachedResponse::new(&body));
                    }
                    body
                }
            }
        } else {
            selection.render(agent, || Snapshot::new(call, &agent.catalog.list(), service), render).await?
        };
        if body.trim_ascii() == b"[]" {
            agent.catalog.require_copy(service)?;
        }
        Ok(with_index(encoded(body), index, age))
    }

    /// Waits until the agent can answer, and returns the age of its copy.
    async fn wait(&self) -> Result<Duration> {
        let agent = &self.call.agent;
        agent.catalog.age(self.service).await?;
        if !agent.catalog.is_outdated() {
            if self.needs_nodes {
                join(agent).await?;
            }
            agent.nodes.until_read().await;
        }
        if self.selection.reads_node_meta() {
            agent.nodes.require_records()?;
        }
        self.read.until_newer(agent, &self.scope, self.service).await?;
        let age = agent.catalog.ask(self.service).await?;
        // Other answers are still useful without the details of nodes.
        if !agent.nodes.read_for(self.service).await && self.needs_nodes {
            return Err(Problem::unavailable("the agent cannot read the nodes from the cluster"));
        }
        Ok(age)
    }
}

async fn join(agent: &Context) -> Result<()> {
    // The last copy still serves during an outage, and while the agent waits for its name.
    let has_nodes = || !agent.nodes.members().is_empty();
    if !agent.settings.is_node() || has_nodes() && agent.leader_poll.failure().is_some() {
        return Ok(());
    }
    match agent.nodes.join().await {
        Err(problem) if problem.is_store_full() || problem.is_unavailable() && has_nodes() => Ok(()),
        joined => joined,
    }
}

async fn read_cluster(agent: &Context, service: Option<&str>) -> Result<List> {
    // The names in the cluster can differ in case from the one in the request.
    let mut spellings = BTreeSet::from([service.map(str::to_owned)]);
    if let Some(name) = service {
        spellings.extend(agent.catalog.list().of_service(name).map(|one| Some(one.service.clone())));
    }
    let mut instances = Vec::new();
    for name in spellings {
        instances.extend(agent.services.list_with_checks(name.as_deref()).await?);
    }
    Ok(List::of(instances))
}

fn cached<'a>(
    list: &'a mut List,
    scope: &Scope,
    slot: Option<usize>,
) -> Option<&'a mut Option<CachedResponse>> {
    match scope {
        // The list does not know on which nodes the servers are, so it could not drop their responses.
        Scope::Service(name) if name != servers::SERVICE => Some(&mut list.service(name)?.responses[slot?]),
        Scope::Members => Some(&mut list.responses[slot?]),
        _ => None,
    }
}

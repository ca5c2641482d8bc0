//! Looks up DNS names in the agent's copy of the service list. The results are cached until the list changes, so the time for a query
//! does not grow with the number of instances.

use std::{
    collections::{HashMap, HashSet},
    net::IpAddr,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use hickory_proto::rr::Name;
use hyper::StatusCode;
use tokio::time::timeout;

use super::{
    question::{Question, Reading, parents, readings},
    resolvers::Resolvers,
    targets::{Host, Targets},
};
use crate::{
    serve::{
        context::Context,
        copies::catalog::{List, Scope},
        instance::has_tag,
        local::split_id,
        nodes::Node,
    },
    services::State,
};

/// Callers can ask for any tag, so the selections are dropped when they have this size, which is at most 25 MiB.
const SELECTIONS_SIZE_MAX: usize = 100_000;

/// Resolvers ask again after about two seconds.
const JOIN_WAIT: Duration = Duration::from_millis(1500);

pub(super) struct Zone {
    pub(super) agent: Arc<Context>,
    pub(super) resolvers: Resolvers,
    derived: Mutex<Derived>,
}

pub(super) enum Found {
    Apex,
    /// Without targets, the name exists only because there are names below it.
    Name {
        targets: Arc<Targets>,
        may_be_alias: bool,
    },
    Missing,
    /// The agent has no copy of the list.
    Unknown,
}

/// Each part has the index of the list from which it was built.
#[derive(Default)]
struct Derived {
    /// By service and tag.
    selections: HashMap<(String, Option<String>), Selection>,
    selections_size: usize,
    service_parents: (u64, HashSet<String>),
    /// The addresses of nodes. Their parents have none.
    nodes: (u64, HashMap<String, Option<Host>>),
}

/// The healthy instances of a service that have a tag.
#[derive(Clone)]
struct Selection {
    index: u64,
    targets: Arc<Targets>,
    /// Whether the tag is the parent of another one.
    is_parent: bool,
}

impl Zone {
    pub(super) fn new(agent: Arc<Context>) -> Zone {
        Zone { resolvers: Resolvers::new(&agent.settings.dns_resolvers), agent, derived: Mutex::default() }
    }

    /// The name must be in one of the domains.
    pub(super) async fn find(&self, name: &Name) -> Found {
        match Question::of(name, &self.agent.settings.datacenter) {
            Question::Apex => Found::Apex,
            Question::NameServer => self.name_server(),
            Question::Service(name) => self.service(&name).await,
            Question::Node(name) => self.node(&name).await,
            Question::Address(address) => Found::host(Some(Host::Address(address))),
            Question::Parent => Found::host(None),
            Question::Missing => Found::Missing,
        }
    }

    /// The target of an NS record must not be an alias (RFC 2181, section 10.3).
    fn name_server(&self) -> Found {
        let bound = self.agent.settings.dns.map(|address| address.ip().to_canonical());
        let bound = bound.filter(|address| !IpAddr::is_unspecified(address)).map(Host::Address);
        let host = bound.or_else(|| Host::parse(&self.agent.local.node.address));
        Found::Name { targets: Arc::new(Targets::of_host(host)), may_be_alias: false }
    }

    /// The node of an agent or of an instance. The health of a node does not matter.
    async fn node(&self, name: &str) -> Found {
        let own = &self.agent.local.node;
        let agents = &self.agent.nodes;
        if own.name.eq_ignore_ascii_case(name) {
            return Found::host(Host::parse(&own.address));
        }
        let has_copy = self.agent.catalog.age(None).await.err().is_none_or(|problem| problem.is_forbidden());
        let find =
            || self.derived().nodes(&self.agent.catalog.list(), &agents.list.borrow()).get(name).cloned();
        if find().is_none() && has_copy && timeout(JOIN_WAIT, agents.join_once()).await.is_err() {
            return Found::Unknown;
        }
        match find() {
            Some(host) => Found::host(host),
            None if is_parent(name, &own.name) => Found::host(None),
            None if has_copy => Found::Missing,
            None => Found::Unknown,
        }
    }

    /// Uses the first reading whose service has instances.
    async fn service(&self, name: &str) -> Found {
        let mut otherwise = Found::Missing;
        for reading in readings(name) {
            match self.agent.catalog.age(Some(reading.service)).await {
                Ok(_) => {}
                Err(problem) if !problem.status.is_client_error() => return Found::Unknown,
                Err(problem) => {
                    if problem.status == StatusCode::TOO_MANY_REQUESTS {
                        otherwise = Found::Unknown;
                    }
                    continue;
                }
            }
            match self.derived().select(&self.agent.catalog.list(), &reading) {
                None => {}
                Some(Selection { targets, is_parent, .. }) if is_parent || !targets.endpoints.is_empty() => {
                    return Found::Name { targets, may_be_alias: !reading.is_for_srv };
                }
                Some(_) => break,
            }
        }
        if self.derived().has_services_below(&self.agent.catalog.list(), name) {
            Found::host(None)
        } else {
            otherwise
        }
    }

    fn derived(&self) -> MutexGuard<'_, Derived> {
        self.derived.lock().expect("nothing panics while it is locked")
    }
}

impl Found {
    fn host(host: Option<Host>) -> Found {
        Found::Name { targets: Arc::new(Targets::of_host(host)), may_be_alias: true }
    }
}

impl Derived {
    /// `None` if the service has no instances.
    fn select(&mut self, list: &List, &Reading { service, tag, .. }: &Reading<'_>) -> Option<Selection> {
        list.of_service(service).next()?;
        let key = (service.to_owned(), tag.map(str::to_owned));
        let index = list.index(&Scope::service(service));
        if let Some(selection) = self.selections.get(&key).filter(|selection| selection.index == index) {
            return Some(selection.clone());
        }
        let healthy = || list.of_service(service).filter(|one| one.state == State::Healthy);
        let targets = Targets::of_instances(healthy().filter(|one| tag.is_none_or(|tag| has_tag(one, tag))));
        let is_parent =
            tag.is_some_and(|tag| healthy().flat_map(|one| &one.record.tags).any(|own| is_parent(tag, own)));
        let selection = Selection { index, targets: Arc::new(targets), is_parent };

        if self.selections_size >= SELECTIONS_SIZE_MAX {
            (self.selections, self.selections_size) = Default::default();
        }
        self.selections_size += selection.size();
        self.selections_size -= self.selections.insert(key, selection.clone()).map_or(0, |old| old.size());
        Some(selection)
    }

    /// For the service `orders.v1`, this is true of `v1`, `v1._tcp` and `_tcp`.
    fn has_services_below(&mut self, list: &List, name: &str) -> bool {
        let index = list.index(&Scope::Members);
        if self.service_parents.0 != index {
            let all = list.instances().flat_map(|one| parents(&one.service));
            self.service_parents = (index, all.map(str::to_ascii_lowercase).collect());
        }
        let known = &self.service_parents.1;
        known.contains(name)
            || match name.rsplit_once('.') {
                Some((rest, last)) => last.starts_with('_') && known.contains(rest),
                None => name.starts_with('_'),
            }
    }

    /// As in Consul's routes, a node without an agent has the address of an instance. An instance without an agent has its address as the node.
    fn nodes(&mut self, list: &List, agents: &[Node]) -> &HashMap<String, Option<Host>> {
        let index = list.index(&Scope::Everything);
        if self.nodes.0 != index {
            let mut nodes = HashMap::new();
            let mut seen = HashSet::new();
            let of_agents = agents.iter().map(|agent| (agent.name.as_str(), agent.address.as_str()));
            let of_instances = list.instances().map(|instance| {
                let address = instance.record.address.as_str();
                (split_id(&instance.id).1.unwrap_or(address), address)
            });
            for (node, address) in of_agents.chain(of_instances).filter(|(node, _)| seen.insert(*node)) {
                let node = node.to_ascii_lowercase();
                parents(&node).for_each(|parent| _ = nodes.entry(parent.to_owned()).or_insert(None));
                nodes.insert(node, Host::parse(address));
            }
            self.nodes = (index, nodes);
        }
        &self.nodes.1
    }
}

impl Selection {
    /// In units of about 256 bytes.
    fn size(&self) -> usize {
        4 + self.targets.endpoints.len()
    }
}

fn is_parent(name: &str, of: &str) -> bool {
    parents(of).any(|parent| parent.eq_ignore_ascii_case(name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::services::{Change, Instance};

    #[test]
    fn selections_are_reused_and_their_memory_is_limited() {
        let record = serde_json::from_str(r#"{"address": "10.0.0.1"}"#).expect("valid");
        let instance = Instance {
            service: "web".into(),
            id: "1".into(),
            state: State::Healthy,
            maintenance: None,
            record,
        };
        let list = List::of(vec![Change { instance, is_removed: false, checks: None }]);
        let mut derived = Derived::default();
        let mut select = |tag: Option<&str>| {
            derived
                .select(&list, &Reading { service: "web", tag, is_for_srv: false })
                .expect("it exists")
                .targets
        };
        let first = select(None);
        assert!(Arc::ptr_eq(&first, &select(None)));
        (0..SELECTIONS_SIZE_MAX / 4).for_each(|number| drop(select(Some(&number.to_string()))));
        assert!(derived.selections.len() < 10);
    }
}

//! Looks up DNS names in the agent's copy of the service list. The results are cached until the list changes, so the time for a query
//! does not grow with the number of instances.

use std::{
    collections::{HashMap, HashSet},
    net::IpAddr,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use hickory_proto::{op::ResponseCode, rr::Name};
use hyper::StatusCode;
use ipnet::IpNet;
use tenure_agent::services::State;
use tokio::time::{Instant, timeout};

use super::{
    question::{Domain, Question, Reading, parents, readings, without_dc_label},
    resolvers::Resolvers,
    reverse::Owners,
    style::{Style, targets},
    targets::{Host, Targets},
};
use crate::{
    context::Context,
    copies::{
        catalog::{List, Scope, check_age},
        instance::has_tag,
        servers,
    },
    local::split_id,
    problem::Problem,
    records::member::{Member, MemberStatus, Members},
};

/// Callers can ask for any tag, so the selections are dropped when they have this size, which is at most 25 MiB.
const SELECTIONS_SIZE_MAX: usize = 100_000;

/// Resolvers ask again after about two seconds.
const JOIN_WAIT: Duration = Duration::from_millis(1500);

/// How long a query waits for services that are not in the copy. Each reading of a name can be one, and resolvers give up after 5 s.
const READ_WAIT: Duration = Duration::from_secs(4);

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
    owners: (u64, Owners),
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

    pub(super) fn style(&self) -> Style<'_> {
        Style(&self.agent.settings)
    }

    /// The name must be in one of the domains.
    pub(super) async fn find(&self, name: &Name) -> Found {
        let datacenter = &self.agent.settings.datacenter;
        let question =
            match Question::of(name, datacenter) {
                Question::Missing => without_dc_label(name).map_or(Question::Missing, |name| {
                    match Question::of(&name, datacenter) {
                        Question::Apex => Question::Parent,
                        question => question,
                    }
                }),
                question => question,
            };
        match question {
            Question::Apex => Found::Apex,
            Question::NameServer => self.name_server(),
            Question::Service(name) => self.service(&name).await,
            Question::Node(name) => self.node(&name).await,
            Question::Address(address) => Found::host(Some(Host::Address(address))),
            Question::Parent => Found::host(None),
            Question::Missing => Found::Missing,
        }
    }

    /// The addresses that a name below `in-addr.arpa` or `ip6.arpa` stands for.
    pub(super) fn network(&self, name: &Name) -> Option<IpNet> {
        Domain::of(name).is_none().then(|| name.parse_arpa_name().ok())?
    }

    pub(super) async fn reverse(&self, network: IpNet) -> (ResponseCode, Option<Name>) {
        if !self.has_copy().await {
            return (ResponseCode::ServFail, None);
        }
        let members = self.agent.nodes.members();
        let (built_at, owners) = &mut self.derived().owners;
        let list = self.agent.catalog.list();
        let index = list.index(&Scope::Everything);
        if *built_at != index {
            *owners = Owners::of(&list, members.iter().filter(|node| is_listed(node)));
            *built_at = index;
        }
        let code = if owners.has_any_in(network) { ResponseCode::NoError } else { ResponseCode::NXDomain };
        (code, owners.name(network, self.style()))
    }

    /// The target of the NS record. Consul names the nodes of its servers, but here only agents serve DNS.
    pub(super) fn server_name(&self, domain: Domain) -> Name {
        let own = &self.agent.local.node;
        let name = self.style().full_name(domain, &own.name, "node");
        name.filter(|_| own.address.get().parse::<IpAddr>().is_ok()).unwrap_or_else(|| domain.name_server())
    }

    /// The target of an NS record must not be an alias (RFC 2181, section 10.3).
    fn name_server(&self) -> Found {
        let bound = self.agent.settings.dns.map(|address| address.ip().to_canonical());
        let bound = bound.filter(|address| !IpAddr::is_unspecified(address)).map(Host::Address);
        let host = bound.or_else(|| Host::parse(self.agent.local.node.address.get()));
        Found::Name { targets: Arc::new(Targets::of_hosts(host)), may_be_alias: false }
    }

    /// The health of a node does not matter.
    async fn node(&self, name: &str) -> Found {
        let own = &self.agent.local.node;
        if own.name.eq_ignore_ascii_case(name) {
            return Found::of(self.style().node_targets(&own.record()));
        }
        // The targets of SRV records are such names, so they must not need a copy of everything.
        if self.agent.catalog.is_partial()
            && self.agent.nodes.read_named(|| vec![name.to_lowercase()]).await
            && (self.agent.settings.max_stale.is_none() || !self.agent.is_cut_off())
            && let Some(targets) = self.other_node(name)
        {
            return Found::of(targets);
        }
        let has_copy = self.has_copy().await;
        // A copy that is too old must not answer.
        if !has_copy && self.agent.settings.max_stale.is_some() {
            return Found::Unknown;
        }
        let should_join = self.other_node(name).is_none() && has_copy && !self.agent.catalog.is_outdated();
        if should_join && timeout(JOIN_WAIT, self.agent.nodes.join_once()).await.is_err() {
            return Found::Unknown;
        }
        match self.other_node(name) {
            Some(targets) => Found::of(targets),
            None if is_parent(name, &own.name) => Found::host(None),
            None if has_copy => Found::Missing,
            None => Found::Unknown,
        }
    }

    /// A node from the list of nodes, or else that of an instance or of a server.
    fn other_node(&self, name: &str) -> Option<Targets> {
        if let Some(node) = self.agent.nodes.member(name).filter(|node| is_listed(node)) {
            return Some(self.style().node_targets(&node.record));
        }
        let members = self.agent.nodes.members();
        let host = self.derived().nodes(&self.agent.catalog.list(), &members).get(name).cloned();
        let of_server = || {
            let is_meant = |id: &str| split_id(id).1.is_some_and(|node| node.eq_ignore_ascii_case(name));
            let server = self.agent.servers.instances().into_iter().find(|one| is_meant(&one.id))?;
            Some(Host::parse(&server.record.address))
        };
        host.or_else(of_server).map(Targets::of_hosts)
    }

    async fn check_copy(&self, service: Option<&str>, deadline: Option<Instant>) -> Result<(), Problem> {
        let age = self.agent.catalog.ask_until(service, deadline).await?;
        self.agent.nodes.read_for(service).await;
        check_age(age, self.agent.settings.max_stale)
    }

    async fn has_copy(&self) -> bool {
        self.check_copy(None, None).await.err().is_none_or(|problem| problem.is_forbidden())
    }

    /// The service `consul`, which lists the cluster's members.
    fn servers(&self, reading: &Reading<'_>) -> Option<Found> {
        if reading.service != servers::SERVICE || reading.tag.is_some() {
            return None;
        }
        let servers = self.agent.servers.instances();
        if servers.is_empty() {
            return Some(Found::Unknown);
        }
        let list = self.agent.catalog.list();
        let all = servers.iter().map(|one| &one.instance).chain(list.of_service(servers::SERVICE));
        let healthy = all.filter(|one| one.state == State::Healthy);
        Some(Found::Name {
            targets: Arc::new(targets(healthy, &self.agent.nodes.members())),
            may_be_alias: !reading.is_for_srv,
        })
    }

    /// Uses the first reading whose service has instances.
    async fn service(&self, name: &str) -> Found {
        let mut otherwise = Found::Missing;
        let deadline = self.agent.catalog.read_deadline(Some(READ_WAIT));
        for reading in readings(name) {
            if let Some(found) = self.servers(&reading) {
                return found;
            }
            match self.check_copy(Some(reading.service), deadline).await {
                Ok(()) => {}
                // Without a copy, the agent may still have its own instances for the next reading.
                Err(problem) => {
                    if !problem.status.is_client_error() || problem.status == StatusCode::TOO_MANY_REQUESTS {
                        otherwise = Found::Unknown;
                    }
                    continue;
                }
            }
            let selection =
                self.derived().select(&self.agent.catalog.list(), &reading, &self.agent.nodes.members());
            let has_instances = selection.is_some();
            if let Some(Selection { targets, is_parent, .. }) = selection
                && (is_parent || !targets.endpoints.is_empty())
            {
                return Found::Name { targets, may_be_alias: !reading.is_for_srv };
            }
            if self.agent.catalog.require_copy(Some(reading.service)).is_err() {
                otherwise = Found::Unknown;
            }
            if has_instances {
                break;
            }
        }
        if !matches!(otherwise, Found::Unknown)
            && self.derived().has_services_below(&self.agent.catalog.list(), name)
        {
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
        Found::of(Targets::of_hosts(host))
    }

    fn of(targets: Targets) -> Found {
        Found::Name { targets: Arc::new(targets), may_be_alias: true }
    }
}

impl Derived {
    /// `None` if the service has no instances.
    fn select(
        &mut self,
        list: &List,
        &Reading { service, tag, .. }: &Reading<'_>,
        nodes: &Members,
    ) -> Option<Selection> {
        list.of_service(service).next()?;
        let key = (service.to_owned(), tag.map(str::to_owned));
        let index = list.index(&Scope::service(service));
        if let Some(selection) = self.selections.get(&key).filter(|selection| selection.index == index) {
            return Some(selection.clone());
        }
        let healthy = || list.of_service(service).filter(|one| one.state == State::Healthy);
        let targets = targets(healthy().filter(|one| tag.is_none_or(|tag| has_tag(one, tag))), nodes);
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
    fn nodes(&mut self, list: &List, members: &[Arc<Member>]) -> &HashMap<String, Option<Host>> {
        let index = list.index(&Scope::Everything);
        if self.nodes.0 != index {
            let mut nodes = HashMap::new();
            let mut seen = HashSet::new();
            let listed = members.iter().filter(|node| is_listed(node));
            let of_members = listed.map(|node| (&*node.record.name, &*node.record.address));
            let of_instances = list.instances().map(|instance| {
                let address = instance.record.address.as_str();
                (split_id(&instance.id).1.unwrap_or(address), address)
            });
            for (node, address) in of_members.chain(of_instances).filter(|(node, _)| seen.insert(*node)) {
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

fn is_listed(node: &Member) -> bool {
    node.status != MemberStatus::Left
}

fn is_parent(name: &str, of: &str) -> bool {
    parents(of).any(|parent| parent.eq_ignore_ascii_case(name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tenure_agent::services::{Change, Instance};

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
        let list = List::of(vec![Change {
            instance,
            is_removed: false,
            checks: None,
            revisions: Default::default(),
        }]);
        let mut derived = Derived::default();
        let mut select = |tag: Option<&str>| {
            derived
                .select(&list, &Reading { service: "web", tag, is_for_srv: false }, &Members::default())
                .expect("it exists")
                .targets
        };
        let first = select(None);
        assert!(Arc::ptr_eq(&first, &select(None)));
        (0..SELECTIONS_SIZE_MAX / 4).for_each(|number| drop(select(Some(&number.to_string()))));
        assert!(derived.selections.len() < 10);
    }
}

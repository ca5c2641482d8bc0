//! Answers a DNS query as the authoritative server of the agent's domains (RFC 1034, section 4.3.2).
//!
//! One answer deviates from the RFCs, as Consul's does: `NAME.service` can be an alias and still have SRV records. `_NAME._tcp.service` is
//! never an alias.

use std::{
    collections::{HashMap, HashSet},
    net::IpAddr,
    time::Duration,
};

use futures_util::{StreamExt, stream};
use hickory_proto::{
    op::{OpCode, Query, ResponseCode},
    rr::{
        DNSClass, Name, RData,
        RecordType::{self, A, AAAA, ANY},
        rdata::{CNAME, NS, PTR, SOA, SRV},
    },
};
use tokio::time::sleep;

use super::{
    question::Domain,
    targets::{Endpoint, Host, Targets, sample},
    wire::{Owner, Record, Request, Response, Transport},
    zone::{Found, Zone},
};

/// A longer chain of aliases counts as a loop.
const ALIASES_MAX: usize = 8;

/// How many host names of a service one query resolves. It resolves as many again if they lead to further names.
const HOSTS_MAX: usize = 64;

/// How many lookups one query runs at once, so that it leaves room for other queries.
const LOOKUPS_MAX: usize = 16;

/// How long a query waits for resolvers. The C library repeats a query after 5 s.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// The same if the answer is useful without them. HAProxy repeats a query after 1 s.
const OPTIONAL_WAIT_MAX: Duration = Duration::from_millis(750);

/// `None` if the bytes are no query.
pub(super) async fn answer(zone: &Zone, bytes: Vec<u8>, transport: Transport) -> Option<Vec<u8>> {
    let request = Request::read(&bytes, transport)?;
    let mut response = Response::to(&request);
    let code = match accept(&request, zone) {
        Err(code) => code,
        Ok((query, domain)) => {
            let kind = query.query_type;
            let count_max = request.record_count_max();
            let mut search =
                Search { zone, kind, count_max, domain, aliases: Vec::new(), response: &mut response };
            let code = search.run(&query.name).await;
            if code == ResponseCode::ServFail {
                response.answers.clear();
            } else {
                // No server is the authority for all classes (RFC 1034, section 3.7.1).
                response.metadata.authoritative = query.query_class == DNSClass::IN;
            }
            code
        }
    };
    response.metadata.response_code = code;
    zone.agent.metrics.dns_queries.with_label_values(&[code.to_str()]).inc();
    response.write(&request)
}

fn accept<'a>(request: &'a Request, zone: &Zone) -> Result<(&'a Query, Domain), ResponseCode> {
    if request.client_edns.is_some_and(|client_edns| client_edns.version != 0) {
        return Err(ResponseCode::BADVERS);
    }
    if request.metadata.op_code != OpCode::Query {
        return Err(ResponseCode::NotImp);
    }
    let query = request.query.as_ref().filter(|_| !request.is_malformed).ok_or(ResponseCode::FormErr)?;
    // OPT, TKEY, TSIG, zone transfers and mailboxes. They are not types of data (RFC 6895, section 3.1).
    let is_meta = matches!(u16::from(query.query_type), 41 | 249..=254);
    if is_meta || !matches!(query.query_class, DNSClass::IN | DNSClass::ANY) {
        return Err(ResponseCode::NotImp);
    }
    let domain = Domain::of(&query.name).or_else(|| zone.network(&query.name).map(|_| Domain::CONSUL));
    Ok((query, domain.ok_or(ResponseCode::Refused)?))
}

/// The search for the records of one query.
struct Search<'a> {
    zone: &'a Zone,
    kind: RecordType,
    count_max: usize,
    /// That of the current name.
    domain: Domain,
    /// The names to which aliases have led. The last one is the current name.
    aliases: Vec<Name>,
    response: &'a mut Response,
}

enum Content<'a> {
    Data(Vec<RData>),
    /// The name is an alias of one of these hosts.
    Alias(&'a [Name]),
}

impl Search<'_> {
    async fn run(&mut self, asked: &Name) -> ResponseCode {
        if let Some(network) = self.zone.network(asked) {
            let (code, name) = self.zone.reverse(network).await;
            let name = name.filter(|_| matches!(self.kind, RecordType::PTR | ANY));
            self.add_answers(Vec::from_iter(name.map(|name| RData::PTR(PTR(name)))));
            return code;
        }
        loop {
            let found = self.zone.find(self.aliases.last().unwrap_or(asked)).await;
            let content = match &found {
                Found::Unknown => return ResponseCode::ServFail,
                Found::Missing => return self.deny(ResponseCode::NXDomain),
                Found::Apex => Content::Data(self.apex().await),
                Found::Name { targets, may_be_alias } => {
                    self.content_with_texts(targets, *may_be_alias).await
                }
            };
            let hosts = match content {
                Content::Alias(hosts) => hosts,
                Content::Data(data) if data.is_empty() => return self.deny(ResponseCode::NoError),
                Content::Data(data) => {
                    self.add_answers(data);
                    return ResponseCode::NoError;
                }
            };
            let follows = !matches!(self.kind, RecordType::CNAME | ANY);
            let is_loop = |host: &Name| follows && (host == asked || self.aliases.contains(host));
            let host = sample(hosts, ALIASES_MAX + 1).find(|host| !is_loop(host));
            let Some(host) = host.filter(|_| self.aliases.len() < ALIASES_MAX) else {
                return ResponseCode::ServFail;
            };
            self.add_answers(vec![RData::CNAME(CNAME(host.clone()))]);
            let Some(domain) = Domain::of(host).filter(|_| follows) else { return ResponseCode::NoError };
            self.domain = domain;
            self.aliases.push(host.clone());
        }
    }

    async fn apex(&mut self) -> Vec<RData> {
        let server = self.zone.server_name(self.domain);
        match self.kind {
            RecordType::SOA => {
                self.add_additionals(&[&server]).await;
                self.response.authorities.push(Record { owner: self.owner(), data: RData::NS(NS(server)) });
                vec![soa(self.domain)]
            }
            RecordType::NS => {
                self.add_additionals(&[&server]).await;
                vec![RData::NS(NS(server))]
            }
            ANY => vec![soa(self.domain), RData::NS(NS(server))],
            _ => Vec::new(),
        }
    }

    /// The metadata of a node answers TXT and ANY queries, and accompanies its addresses.
    async fn content_with_texts<'t>(&mut self, targets: &'t Targets, may_be_alias: bool) -> Content<'t> {
        if self.kind == RecordType::TXT && !targets.texts.is_empty() {
            return Content::Data(targets.texts.clone());
        }
        let mut content = self.content(targets, may_be_alias).await;
        let texts = targets.texts.iter().cloned();
        match (&mut content, self.kind) {
            (Content::Data(data), ANY) => data.extend(texts),
            (_, A | AAAA | ANY) => self.add_texts(&self.owner(), texts),
            _ => {}
        }
        content
    }

    /// With resolvers, foreign hosts become addresses of the name itself. unbound and BIND would resolve the target of an alias again, and
    /// they do not know the names of containers.
    async fn content<'t>(&mut self, targets: &'t Targets, may_be_alias: bool) -> Content<'t> {
        if self.kind == RecordType::SRV && !targets.endpoints.is_empty() {
            return Content::Data(self.services(targets).await);
        }
        let can_be_alias = may_be_alias && targets.has_only_hosts();
        if can_be_alias && (self.zone.resolvers.is_empty() || !targets.has_foreign_hosts) {
            return Content::Alias(&targets.hosts);
        }
        let kinds: &[_] = match self.kind {
            A => &[A],
            AAAA => &[AAAA],
            // A subset of the types is enough (RFC 8482, section 4.1).
            ANY => &[A, AAAA],
            _ => return Content::Data(Vec::new()),
        };
        let mut addresses = targets.addresses(kinds, self.count_max);
        if !targets.hosts.is_empty() {
            let hosts: Vec<_> = sample(&targets.hosts, HOSTS_MAX).collect();
            let wait_max = if targets.has_only_hosts() { WAIT_MAX } else { OPTIONAL_WAIT_MAX };
            let resolved = Box::pin(self.resolve(&hosts, kinds, wait_max)).await;
            if can_be_alias && resolved.is_empty() {
                return Content::Alias(&targets.hosts);
            }
            addresses.extend(resolved.into_iter().flat_map(|(_, addresses)| addresses));
            addresses.sort_unstable();
            addresses.dedup();
            addresses = sample(&addresses, self.count_max).copied().collect();
        }
        if self.kind == ANY && addresses.is_empty() {
            return Content::Data(self.services(targets).await);
        }
        Content::Data(addresses.into_iter().take(self.count_max).map(RData::from).collect())
    }

    /// The SRV records. The addresses of their targets become additional records.
    async fn services(&mut self, targets: &Targets) -> Vec<RData> {
        let mut records = Vec::new();
        let mut seen = HashSet::new();
        let mut hosts = Vec::new();
        let mut nodes = HashMap::new();
        let style = self.zone.style();
        for endpoint in sample(&targets.endpoints, self.count_max) {
            let Endpoint { host, port, weight, node, has_node_name } = endpoint;
            let node = node.as_deref().map(|node| &node.record);
            let node_name = node.and_then(|node| style.full_name(self.domain, &node.name, "node"));
            nodes.extend(node_name.clone().zip(node));
            let node_name = node_name.filter(|_| *has_node_name && matches!(host, Host::Address(_)));
            let is_new = seen.insert((host, node_name.clone()));
            let name = match host {
                Host::Name(name) => {
                    hosts.extend((is_new && hosts.len() < HOSTS_MAX).then_some(&**name));
                    Name::clone(name)
                }
                Host::Address(address) => {
                    let name = node_name.unwrap_or_else(|| style.address_name(self.domain, *address));
                    let record = || Record { owner: Owner::Name(name.clone()), data: (*address).into() };
                    self.response.additionals.extend(is_new.then(record));
                    name
                }
            };
            records.push(RData::SRV(SRV::new(1, *weight, *port, name)));
        }
        if !hosts.is_empty() {
            self.add_additionals(&hosts).await;
        }
        for (name, node) in nodes {
            self.add_texts(&Owner::Name(name), style.texts(&node.meta));
        }
        records
    }

    fn add_texts(&mut self, owner: &Owner, texts: impl Iterator<Item = RData>) {
        let room = self.count_max.saturating_sub(self.response.additionals.len());
        self.response.additionals.extend(texts.take(room).map(|data| Record { owner: owner.clone(), data }));
    }

    /// The current name.
    fn owner(&self) -> Owner {
        self.aliases.last().cloned().map_or(Owner::QUESTION, Owner::Name)
    }

    async fn add_additionals(&mut self, hosts: &[&Name]) {
        let resolved = Box::pin(self.resolve(hosts, &[A, AAAA], OPTIONAL_WAIT_MAX)).await;
        let mut all: Vec<_> = resolved
            .iter()
            .flat_map(|(place, addresses)| addresses.iter().map(|one| (*place, *one)))
            .collect();
        all.sort_unstable();
        all.dedup();
        let record = |(place, address): (usize, IpAddr)| Record {
            owner: Owner::Name(hosts[place].clone()),
            data: address.into(),
        };
        self.response.additionals.extend(all.into_iter().take(self.count_max).map(record));
    }

    /// The addresses behind host names, each list with the place of its name. A name that nobody knows has no list.
    async fn resolve(
        &self,
        hosts: &[&Name],
        kinds: &[RecordType],
        wait_max: Duration,
    ) -> Vec<(usize, Vec<IpAddr>)> {
        let mut names: Vec<_> = hosts.iter().copied().cloned().enumerate().collect();
        let mut resolved = Vec::new();
        let mut lookups = Vec::new();
        let mut room = self.count_max;
        let mut next = 0;
        while let Some((place, name)) = names.get(next).cloned() {
            next += 1;
            if Domain::of(&name).is_none() {
                let kinds = kinds.iter().filter(|_| !self.zone.resolvers.is_empty());
                lookups.extend(kinds.map(|kind| (place, name.clone(), *kind)));
            } else if let Found::Name { targets, .. } = self.zone.find(&name).await {
                let addresses = targets.addresses(kinds, room);
                room = room.saturating_sub(addresses.len());
                resolved.extend((!targets.has_only_hosts()).then_some((place, addresses)));
                for host in sample(&targets.hosts, 2 * HOSTS_MAX - names.len()) {
                    let further = (place, host.clone());
                    if !names.contains(&further) {
                        names.push(further);
                    }
                }
            }
        }
        if !lookups.is_empty() {
            let resolvers = &self.zone.resolvers;
            let look_up = |(place, name, kind): (usize, Name, RecordType)| async move {
                resolvers.addresses(&name, kind).await.map(|addresses| (place, addresses))
            };
            let results = stream::iter(lookups).map(look_up).buffer_unordered(LOOKUPS_MAX);
            resolved
                .extend(results.take_until(sleep(wait_max)).collect::<Vec<_>>().await.into_iter().flatten());
        }
        resolved
    }

    fn add_answers(&mut self, data: Vec<RData>) {
        let owner = self.owner();
        self.response.answers.extend(data.into_iter().map(|data| Record { owner: owner.clone(), data }));
    }

    /// The SOA record says that nobody may cache the negative answer (RFC 2308, section 3).
    fn deny(&mut self, code: ResponseCode) -> ResponseCode {
        self.response
            .authorities
            .push(Record { owner: Owner::Name(self.domain.name(&[])), data: soa(self.domain) });
        code
    }
}

fn soa(domain: Domain) -> RData {
    RData::SOA(SOA::new(domain.name_server(), domain.name(&["hostmaster"]), 1, 3600, 600, 86_400, 0))
}

//! Answers a DNS query with the healthy instances of a service, in random order. Records have the TTL 0, so nobody caches them.

use std::{collections::HashSet, net::IpAddr};

use hickory_proto::{
    op::{Edns, Header, Message, MessageType, Metadata, OpCode, Query, ResponseCode},
    rr::{
        DNSClass, Name, RData, Record, RecordType,
        rdata::{CNAME, SOA, SRV},
    },
    serialize::binary::{BinDecodable, BinEncodable, BinEncoder},
};
use rand::seq::SliceRandom;

use super::question::{Question, label};
use crate::{
    serve::{
        context::Context,
        instance::{has_tag, weight},
    },
    services::{Instance, State},
};

/// The largest answer over UDP, whatever the client offers. HAProxy takes this much.
const UDP_BYTES_MAX: u16 = 8192;

/// The size of the shortest record, which limits how many are built.
const RECORD_BYTES_MIN: usize = 16;

#[derive(Clone, Copy)]
pub(super) enum Transport {
    Udp,
    Tcp,
}

/// `None` if the bytes are no query.
pub(super) async fn answer(agent: &Context, bytes: &[u8], transport: Transport) -> Option<Vec<u8>> {
    let header =
        Header::from_bytes(bytes).ok().filter(|header| header.metadata.message_type == MessageType::Query)?;
    let mut response = Message::response(header.metadata.id, header.metadata.op_code);
    response.metadata = Metadata::response_from_request(&header.metadata);
    let request = Message::from_vec(bytes).ok().filter(|request| request.queries.len() == 1);
    let size = match transport {
        Transport::Udp => request.as_ref().map_or(512, Message::max_payload).min(UDP_BYTES_MAX),
        Transport::Tcp => u16::MAX,
    };
    let code = match request {
        None => ResponseCode::FormErr,
        Some(request) => respond(agent, request, &mut response, usize::from(size) / RECORD_BYTES_MIN).await,
    };
    response.metadata.response_code = code;
    agent.metrics.dns_queries.with_label_values(&[code.to_str()]).inc();
    encode(response, size)
}

async fn respond(
    agent: &Context,
    mut request: Message,
    response: &mut Message,
    count_max: usize,
) -> ResponseCode {
    let query = request.queries.remove(0);
    response.queries.push(query.clone());
    if let Some(offered) = &request.edns {
        response.edns.insert(Edns::new()).set_max_payload(UDP_BYTES_MAX);
        if offered.version() != 0 {
            return ResponseCode::BADVERS;
        }
    }
    if request.metadata.op_code != OpCode::Query || !matches!(query.query_class, DNSClass::IN | DNSClass::ANY)
    {
        return ResponseCode::NotImp;
    }
    let domain = query.name.trim_to(1);
    let exists = match Question::of(&query.name, &agent.settings.datacenter) {
        Question::Foreign => return ResponseCode::Refused,
        Question::Missing => false,
        Question::Parent => true,
        Question::Address(address) => {
            response.answers.extend(wants(&query, address).then(|| record(&query.name, address.into())));
            true
        }
        Question::Service(readings) => match targets(agent, readings).await {
            None => return ResponseCode::ServFail,
            Some(targets) => {
                add_records(&query, &domain, &targets, count_max, response);
                !targets.is_empty()
            }
        },
    };
    response.metadata.authoritative = true;
    if response.answers.is_empty() {
        let is_asked = query.query_type == RecordType::SOA && query.name == domain;
        let soa =
            record(&domain, RData::SOA(SOA::new(domain.clone(), domain.clone(), 1, 3600, 600, 86_400, 0)));
        if is_asked { response.answers.push(soa) } else { response.authorities.push(soa) }
    }
    if exists { ResponseCode::NoError } else { ResponseCode::NXDomain }
}

#[derive(PartialEq, Eq, Hash)]
enum Host {
    Address(IpAddr),
    Name(Name),
}

struct Target {
    host: Host,
    port: u16,
    weight: u16,
}

/// The healthy instances for the first reading that has instances. `None` if the agent has no copy of the list.
async fn targets(agent: &Context, readings: Vec<(String, Option<String>)>) -> Option<Vec<Target>> {
    for (service, tag) in readings {
        match agent.catalog.age(Some(&service)).await {
            Ok(_) => {}
            Err(problem) if problem.status.is_client_error() => continue,
            Err(_) => return None,
        }
        let list = agent.catalog.list();
        if list.of_service(&service).next().is_none() {
            continue;
        }
        let is_wanted =
            |one: &&Instance| one.state == State::Healthy && tag.iter().all(|tag| has_tag(one, tag));
        let mut targets: Vec<_> = list.of_service(&service).filter(is_wanted).filter_map(target).collect();
        targets.shuffle(&mut rand::rng());
        return Some(targets);
    }
    Some(Vec::new())
}

/// `None` if the address is neither an IP address nor a host name.
fn target(instance: &Instance) -> Option<Target> {
    let address = &instance.record.address;
    let host = match address.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(address) => Host::Address(address.to_canonical()),
        Err(_) => Host::Name(
            Name::from_utf8(address)
                .ok()
                .filter(|name| name.num_labels() > 0)?
                .append_domain(&Name::root())
                .ok()?,
        ),
    };
    Some(Target { host, port: instance.record.port.unwrap_or(0), weight: weight(instance) })
}

fn add_records(query: &Query, domain: &Name, targets: &[Target], count_max: usize, response: &mut Message) {
    let mut seen = HashSet::new();
    if query.query_type == RecordType::SRV {
        let mut hosts = HashSet::new();
        for Target { host, port, weight } in
            targets.iter().filter(|one| seen.insert((&one.host, one.port))).take(count_max)
        {
            let name = match host {
                Host::Name(name) => name.clone(),
                Host::Address(address) => {
                    let labels = [label(*address).into_bytes(), b"addr".to_vec()];
                    let name = Name::from_labels(labels)
                        .and_then(|name| name.append_domain(domain))
                        .expect("it is short");
                    response
                        .additionals
                        .extend(hosts.insert(address).then(|| record(&name, (*address).into())));
                    name
                }
            };
            response.answers.push(record(&query.name, RData::SRV(SRV::new(1, *weight, *port, name))));
        }
        return;
    }
    let addresses = targets.iter().filter_map(|target| match target.host {
        Host::Address(address) => {
            Some(address).filter(|address| wants(query, *address) && seen.insert((&target.host, 0)))
        }
        Host::Name(_) => None,
    });
    response.answers.extend(addresses.take(count_max).map(|address| record(&query.name, address.into())));
    // An alias must be the only record of its name.
    if let Some(Target { host: Host::Name(name), .. }) = targets.first()
        && targets.iter().all(|target| matches!(target.host, Host::Name(_)))
    {
        response.answers.push(record(&query.name, RData::CNAME(CNAME(name.clone()))));
    }
}

fn wants(query: &Query, address: IpAddr) -> bool {
    [RecordType::ANY, if address.is_ipv4() { RecordType::A } else { RecordType::AAAA }]
        .contains(&query.query_type)
}

fn record(name: &Name, data: RData) -> Record {
    Record::from_rdata(name.clone(), 0, data)
}

/// If the message is too large, the additional records are left out first. If answers are left out too, it is marked as truncated.
fn encode(mut message: Message, size: u16) -> Option<Vec<u8>> {
    loop {
        let mut bytes = Vec::with_capacity(512);
        let mut encoder = BinEncoder::new(&mut bytes);
        encoder.set_max_size(size);
        message.emit(&mut encoder).ok()?;
        let length = encoder.offset();
        bytes.truncate(length);
        if message.additionals.is_empty() || !Header::from_bytes(&bytes).ok()?.metadata.truncation {
            return Some(bytes);
        }
        message.additionals.clear();
    }
}

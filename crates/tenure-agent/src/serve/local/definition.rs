//! Reads the registration of an instance in Consul's format, from a request or from a file.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, value::RawValue};

use super::{
    check::{self, CheckId, Origin, Owner},
    node::Node,
};
use crate::{
    serve::{
        fields::{Fields, is_empty},
        problem::{Problem, Result},
    },
    services::{Health, Instance, Level, Outcome, Prepared, Record, Service, Services, State, check_name},
};

/// The entry of an instance's metadata that contains its [`Details`]. Consul reserves this prefix too.
pub(in crate::serve) const DETAILS: &str = "consul-details";

/// The most checks of one instance. Each is a task with its own connections.
const CHECKS_MAX: usize = 16;

pub(super) struct Definition {
    pub(super) id: String,
    pub(super) origin: Origin,
    /// The registration as it was given.
    pub(super) json: Box<RawValue>,
    /// The instance as it will be listed, except for its state and health.
    pub(super) instance: Instance,
    pub(super) check_ids: Vec<CheckId>,
    /// Set if a check may not connect to its target now. That stops a new registration, but not one that is resumed.
    pub(super) refusal: Option<Problem>,
}

/// What Consul knows about an instance, and Tenure does not.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(in crate::serve) struct Details {
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(in crate::serve) addresses: BTreeMap<String, TaggedAddress>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::serve) weights: Option<Weights>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(in crate::serve) struct TaggedAddress {
    address: String,
    port: u16,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(in crate::serve) struct Weights {
    pub(in crate::serve) passing: u16,
    pub(in crate::serve) warning: u16,
}

impl Definition {
    /// What the checks start with: the result of an earlier check with the same ID, or else their `Status`.
    pub(super) fn outcomes(&self, earlier: &BTreeMap<String, Outcome>) -> Vec<Option<Outcome>> {
        let first = |check: &CheckId| {
            earlier.get(&check.id).cloned().or(check.starts_healthy.then(|| Outcome::new(Level::Passing, "")))
        };
        self.check_ids.iter().map(first).collect()
    }

    pub(super) fn read(
        object: Map<String, Value>,
        origin: Origin,
        node: &Node,
        services: &Services,
    ) -> Result<(Definition, Prepared)> {
        let json = serde_json::value::to_raw_value(&object).expect("all keys are texts");
        let mut fields = Fields::new(object);
        let (name, id) = names(&mut fields, node)?;
        let record = record(&mut fields, node)?;
        let checks = checks(&mut fields, &Owner { origin, node, record: &record })?;
        if let Some(name) = ["Kind", "Proxy", "Connect"].into_iter().find(|name| fields.is_set(name)) {
            return Err(fields.invalid(name, "Consul Connect is not supported"));
        }
        for name in ["Namespace", "Partition"] {
            if fields.text(name)?.is_some_and(|value| value != "default") {
                return Err(fields.invalid(name, "only `default` is supported"));
            }
        }
        // These matter only for writes to Consul's catalog, and for its proxies.
        fields.take("EnableTagOverride");
        fields.take("Locality");
        fields.finish()?;

        let default_id = |index: usize| match checks.len() {
            1 => format!("service:{id}"),
            _ => format!("service:{id}:{}", index + 1),
        };
        let check_ids: Vec<_> =
            checks.iter().enumerate().map(|(index, check)| check.id(|| default_id(index))).collect();
        if check_ids.iter().map(|check| &check.id).collect::<BTreeSet<_>>().len() < checks.len() {
            return Err(Problem::invalid("field CheckID: two checks have the same ID"));
        }
        let Record { address, port, tags, meta, .. } = record.clone();
        let service = Service {
            id: Some(node.stored_id(&id)),
            port,
            tags,
            meta,
            ttl: node.ttl,
            grace: node.grace,
            ..Service::new(&name, address)
        };
        let definition = Definition {
            instance: Instance {
                service: name,
                id: node.stored_id(&id),
                state: State::Critical,
                maintenance: None,
                record,
            },
            id,
            origin,
            json,
            check_ids,
            refusal: checks.iter().find_map(|check| check.refusal.clone()),
        };
        let specs = checks.into_iter().map(|check| check.spec).collect();
        Ok((definition, services.prepare(service, specs, origin.reach(node))?))
    }
}

/// The name of the service, and the ID.
fn names(fields: &mut Fields, node: &Node) -> Result<(String, String)> {
    let name: String = fields.required("Name")?;
    check_name(&name).map_err(|error| fields.invalid("Name", error.why()))?;
    let id = fields.text("ID")?.unwrap_or_else(|| name.clone());
    check_name(&id).map_err(|error| fields.invalid("ID", error.why()))?;
    check_name(&node.stored_id(&id))
        .map_err(|error| fields.invalid("ID", format!("together with @{}, it {}", node.name, error.why())))?;
    Ok((name, id))
}

fn record(fields: &mut Fields, node: &Node) -> Result<Record> {
    let address = fields.text("Address")?.unwrap_or_else(|| node.address.clone());
    check_address(&address).map_err(|why| fields.invalid("Address", why))?;
    let port =
        fields.optional("Port").map_err(|_| fields.invalid("Port", "must be a number from 0 to 65535"))?;
    let mut meta: BTreeMap<String, String> = fields.or_default("Meta")?;
    if meta.contains_key(DETAILS) {
        return Err(fields.invalid("Meta", format!("the key {DETAILS} is reserved")));
    }
    let details = details(fields)?;
    if !details.addresses.is_empty() || details.weights.is_some() {
        meta.insert(DETAILS.to_owned(), serde_json::to_string(&details).expect("all keys are texts"));
    }
    let (port, tags) = (port.filter(|port| *port != 0), fields.or_default("Tags")?);
    Ok(Record { address, port, tags, meta, health: Health::Critical, output: String::new() })
}

fn check_address(address: &str) -> Result<(), &'static str> {
    let is_foreign = |one: char| one.is_whitespace() || one.is_control() || ":/[]".contains(one);
    match address.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(address) if address.is_unspecified() => {
            Err("clients cannot connect to it; leave it out to use the agent's address")
        }
        Err(_) if address.len() > 255 || address.contains(is_foreign) => {
            Err("must be a host name or an IP address, without a port")
        }
        _ => Ok(()),
    }
}

fn details(fields: &mut Fields) -> Result<Details> {
    let mut details = Details::default();
    for (tag, value) in fields.or_default::<Map<String, Value>>("TaggedAddresses")? {
        let mut inner = fields.inner(&format!("TaggedAddresses.{}", tag.escape_debug()), value)?;
        let address =
            TaggedAddress { address: inner.or_default("Address")?, port: inner.or_default("Port")? };
        details.addresses.insert(tag, address);
        inner.finish()?;
    }
    if let Some(value) = fields.take("Weights").filter(|value| !is_empty(value)) {
        let mut inner = fields.inner("Weights", value)?;
        details.weights =
            Some(Weights { passing: inner.required("Passing")?, warning: inner.or_default("Warning")? });
        inner.finish()?;
    }
    Ok(details)
}

fn checks(fields: &mut Fields, owner: &Owner) -> Result<Vec<check::Defined>> {
    let one = fields.take("Check").map(|value| ("Check".to_owned(), value));
    let many = fields.or_default::<Vec<Value>>("Checks")?.into_iter().enumerate();
    let all = one.into_iter().chain(many.map(|(index, value)| (format!("Checks[{index}]"), value)));
    let all: Vec<_> = all.filter(|(_, value)| !is_empty(value)).collect();
    if all.len() > CHECKS_MAX {
        return Err(fields.invalid("Checks", format!("an instance can have at most {CHECKS_MAX} checks")));
    }
    all.into_iter().map(|(name, value)| check::read(fields, &name, value, owner)).collect()
}

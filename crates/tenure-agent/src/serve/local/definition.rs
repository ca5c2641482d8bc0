//! Reads the registration of an instance in Consul's format, from a request or from a file. The node is defined like an instance.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use tokio::time::Instant;

use super::{
    check::{self, Defined, NODE_MAINTENANCE, Owner},
    node::Node,
    source::{Added, Origin, Source},
};
use crate::{
    serve::{
        fields::{Fields, is_empty},
        problem::{Problem, Result},
    },
    services::{
        CheckState, CheckStatus, Health, Instance, Level, Outcome, Prepared, Record, Service, Services,
        State, check_name,
    },
};

/// The entry of an instance's metadata that contains its [`Details`]. Consul reserves this prefix too.
pub(in crate::serve) const DETAILS: &str = "consul-details";

/// The key of the node, which no instance can have.
pub(super) const NODE: &str = "";

/// The most checks of one instance, and of the node. Each is a task with its own connections.
const CHECKS_MAX: usize = 16;

pub(super) struct Definition {
    /// See [`Node::key`].
    pub(super) key: String,
    /// The ID of its check if it has only one. `None` for the node.
    default_check_id: Option<String>,
    pub(super) source: Source,
    /// The instance as it will be listed, except for its state and health.
    pub(super) instance: Instance,
    pub(super) checks: Vec<Defined>,
    /// Set if it asks for a sidecar.
    refusal: Option<Problem>,
}

/// What the checks continue with after a restart or a change, by their IDs.
pub(super) type Progress = BTreeMap<String, Earlier>;

#[derive(Clone)]
pub(super) struct Earlier {
    pub(super) outcome: Option<Outcome>,
    /// When its TTL began. If that is unknown, the TTL has ended.
    pub(super) reported_at: Option<Instant>,
}

/// What Consul knows about an instance, and Tenure does not.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(in crate::serve) struct Details {
    /// Set if the ID in the cluster differs from it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::serve) id: Option<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(in crate::serve) addresses: BTreeMap<String, TaggedAddress>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::serve) weights: Option<Weights>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(in crate::serve) struct TaggedAddress {
    pub(in crate::serve) address: String,
    port: u16,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(in crate::serve) struct Weights {
    pub(in crate::serve) passing: u16,
    pub(in crate::serve) warning: u16,
}

impl Earlier {
    /// What a check starts with: the result of an earlier check with the same ID, or else its `Status`.
    pub(super) fn of(check: &Defined, progress: &Progress) -> Earlier {
        progress.get(&check.id).filter(|earlier| earlier.outcome.is_some()).cloned().unwrap_or_else(|| {
            Earlier {
                outcome: (check.first_level == Some(Level::Passing))
                    .then(|| Outcome::new(Level::Passing, "")),
                reported_at: Some(Instant::now()),
            }
        })
    }
}

impl Definition {
    pub(super) fn read(source: Source, node: &Node) -> Result<Definition> {
        let object = source.object()?;
        let is_node = object.is_none();
        let mut fields = Fields::new(object.unwrap_or_default());
        let (name, id, key) = if is_node {
            ("node".to_owned(), NODE.to_owned(), NODE.to_owned())
        } else {
            names(&mut fields, node)?
        };
        let record = record(&mut fields, source.origin, node, (id != key).then_some(&id))?;
        let checks =
            checks(&mut fields, &source, &id, Owner { origin: source.origin, node, record: &record })?;
        let refusal = connect(&mut fields)?;
        fields.refuse_acls_and_namespaces()?;
        // These matter only for writes to Consul's catalog, and for its proxies.
        fields.take("EnableTagOverride");
        fields.take("Locality");
        fields.finish()?;
        let instance = Instance {
            service: name,
            id: node.stored_id(&key),
            state: State::Critical,
            maintenance: None,
            record,
        };
        let default_check_id = (!is_node).then(|| default_check_id(&id));
        Ok(Definition { key, default_check_id, source, instance, checks, refusal })
    }

    /// Why it is not accepted as new. Saved registrations are resumed regardless.
    pub(super) fn refusal(&self) -> Option<Problem> {
        self.refusal.clone().or_else(|| self.checks.iter().find_map(|check| check.refusal.clone()))
    }

    /// Adds the checks of its predecessor, except those that it has itself.
    pub(super) fn keep(mut self, earlier: impl Iterator<Item = Added>, node: &Node) -> Result<Definition> {
        let kept: Vec<_> = earlier.filter(|old| self.checks.iter().all(|new| new.id != old.id)).collect();
        if kept.is_empty() {
            return Ok(self);
        }
        self.source.add(kept);
        Definition::read(self.source, node).map_err(|problem| {
            Problem::invalid(format!(
                "{problem}. This concerns earlier checks, which ?replace-existing-checks removes"
            ))
        })
    }

    /// How its checks are listed, apart from their results. The maintenance of the node comes last.
    pub(super) fn labels(&self) -> Vec<CheckState> {
        let maintenance = self.source.edits.maintenance.clone().map(|notes| CheckState {
            id: NODE_MAINTENANCE.into(),
            name: "Node Maintenance Mode".into(),
            kind: "maintenance".into(),
            notes,
            status: CheckStatus::Critical,
            output: Box::default(),
            is_of_node: true,
        });
        self.checks
            .iter()
            .map(|check| check.label(self.default_check_id.as_deref()))
            .chain(maintenance)
            .collect()
    }

    /// Also returns the results that the checks start with.
    pub(super) fn prepare(
        &self,
        progress: &Progress,
        node: &Node,
        services: &Services,
    ) -> Result<(Prepared, Vec<Option<Outcome>>)> {
        let Record { address, port, tags, meta, .. } = self.instance.record.clone();
        let service = Service {
            id: Some(if self.key == NODE { node.name.clone() } else { self.instance.id.clone() }),
            port,
            tags,
            meta,
            ttl: node.ttl,
            grace: node.grace,
            ..Service::new(&self.instance.service, address)
        };
        let mut specs = Vec::new();
        let mut outcomes = Vec::new();
        for check in &self.checks {
            let mut spec = check.spec.clone();
            let Earlier { outcome, reported_at } = Earlier::of(check, progress);
            if spec.waits_for_reports() {
                spec.schedule.report_age = reported_at.map_or(Duration::MAX, |at| at.elapsed());
            }
            specs.push((spec, check.origin.reach(node)));
            outcomes.push(outcome);
        }
        Ok((services.prepare(service, specs.into_iter())?, outcomes))
    }
}

pub(in crate::serve) fn default_check_id(id: &str) -> String {
    format!("service:{id}")
}

/// The ID that the author of a registration expects it to have, even if it is invalid.
pub(in crate::serve) fn intended_id(object: &Map<String, Value>) -> Option<String> {
    let mut fields = Fields::new(object.clone());
    let value =
        ["ID", "Name"].into_iter().filter_map(|name| fields.take(name)).find(|value| !is_empty(value))?;
    Some(value.as_str().map_or_else(|| value.to_string(), str::to_owned))
}

/// The name of the service, the ID, and its key.
fn names(fields: &mut Fields, node: &Node) -> Result<(String, String, String)> {
    let name: String = fields.required("Name")?;
    check_name(&name).map_err(|error| fields.invalid("Name", error.why()))?;
    let id = fields.text("ID")?.unwrap_or_else(|| name.clone());
    let key = node.key(&id);
    check_name(&node.stored_id(&key))
        .map_err(|error| fields.invalid("ID", format!("together with @{}, it {}", node.name, error.why())))?;
    Ok((name, id, key))
}

/// Refuses Consul Connect. A sidecar with default settings is returned as a refusal, because older agents have accepted it.
fn connect(fields: &mut Fields) -> Result<Option<Problem>> {
    const WHY: &str = "Consul Connect is not supported";
    let connect = fields.peek("Connect").and_then(Value::as_object).cloned().unwrap_or_default();
    let has_sidecar = Fields::new(connect).take("SidecarService").is_some_and(|sidecar| sidecar.is_object());
    let sidecar = has_sidecar.then(|| fields.invalid("Connect.SidecarService", WHY));
    if fields.peek("Kind").is_some_and(|kind| kind == "typical") {
        fields.take("Kind");
    }
    match ["Kind", "Proxy", "Connect"].into_iter().find(|name| fields.is_set(name)) {
        Some(name) => Err(sidecar.unwrap_or_else(|| fields.invalid(name, WHY))),
        None => Ok(sidecar),
    }
}

/// `id` is set if the key differs from it.
fn record(fields: &mut Fields, origin: Origin, node: &Node, id: Option<&String>) -> Result<Record> {
    let address = fields.text("Address")?.unwrap_or_else(|| node.address.clone());
    check_address(&address).map_err(|why| fields.invalid("Address", why))?;
    let port =
        fields.optional("Port").map_err(|_| fields.invalid("Port", "must be a number from 0 to 65535"))?;
    // As in Consul, `null` is an empty text in metadata and tags.
    let meta: BTreeMap<String, Option<String>> = fields.or_default("Meta")?;
    let mut meta: BTreeMap<_, _> =
        meta.into_iter().map(|(key, text)| (key, text.unwrap_or_default())).collect();
    let tags: Vec<Option<String>> = fields.or_default("Tags")?;
    if meta.contains_key(DETAILS) {
        return Err(fields.invalid("Meta", format!("the key {DETAILS} is reserved")));
    }
    let details = Details { id: id.cloned(), ..details(fields, origin)? };
    if id.is_some() || !details.addresses.is_empty() || details.weights.is_some() {
        meta.insert(DETAILS.to_owned(), serde_json::to_string(&details).expect("all keys are texts"));
    }
    let port = port.filter(|port| *port != 0);
    let tags = tags.into_iter().map(Option::unwrap_or_default).collect();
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

fn details(fields: &mut Fields, origin: Origin) -> Result<Details> {
    let mut details = Details::default();
    for (tag, value) in fields.or_default::<Map<String, Value>>("TaggedAddresses")? {
        let mut inner = fields.inner(&format!("TaggedAddresses.{}", tag.escape_debug()), value)?;
        let address =
            TaggedAddress { address: inner.or_default("Address")?, port: inner.or_default("Port")? };
        details.addresses.insert(tag, address);
        inner.finish()?;
    }
    let mut weights = fields.take("Weights");
    // In Consul, only files have these defaults.
    if let (Origin::File, Some(Value::Object(weights))) = (origin, &mut weights) {
        let given = Fields::new(weights.clone());
        let missing = ["Passing", "Warning"].into_iter().filter(|name| given.peek(name).is_none());
        weights.extend(missing.map(|name| (name.to_owned(), 1.into())));
    }
    if let Some(value) = weights.filter(|value| !is_empty(value)) {
        let mut inner = fields.inner("Weights", value)?;
        details.weights =
            Some(Weights { passing: inner.required("Passing")?, warning: inner.or_default("Warning")? });
        inner.finish()?;
    }
    Ok(details)
}

/// The checks of the registration that remain, and then the added ones.
fn checks(fields: &mut Fields, source: &Source, id: &str, owner: Owner) -> Result<Vec<Defined>> {
    let too_many = |fields: &Fields| {
        fields.invalid("Checks", format!("an instance or a node can have at most {CHECKS_MAX} checks"))
    };
    let mut given = ["Check", "Checks"].map(|name| fields.items(name)).concat();
    given.retain(|(_, value)| !is_empty(value));
    if given.len() > CHECKS_MAX {
        return Err(too_many(fields));
    }
    let mut checks = Vec::new();
    let is_single = given.len() == 1;
    for (number, (name, value)) in (1..).zip(given) {
        let mut check = check::read(fields, &name, value, &owner)?;
        if check.id.is_empty() {
            check.id =
                if is_single { default_check_id(id) } else { format!("{}:{number}", default_check_id(id)) };
        }
        checks.push(check);
    }
    if checks.iter().map(|check| &check.id).collect::<BTreeSet<_>>().len() < checks.len() {
        return Err(Problem::invalid("field CheckID: two checks have the same ID"));
    }
    checks.retain(|check| !source.edits.removed.contains(&check.id));
    for Added { id, origin, check } in &source.edits.added {
        let value = serde_json::from_str(check.get()).map_err(Problem::invalid)?;
        let mut check =
            check::read(fields, &format!("Checks[{id:?}]"), value, &Owner { origin: *origin, ..owner })?;
        check.id.clone_from(id);
        checks.push(check);
    }
    if checks.len() > CHECKS_MAX { Err(too_many(fields)) } else { Ok(checks) }
}

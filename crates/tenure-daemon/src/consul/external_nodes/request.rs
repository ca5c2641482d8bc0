//! Reads and validates the bodies of `/v1/catalog/register` and `/v1/catalog/deregister`, and the operations of `/v1/txn` on the catalog.
//!
//! Clients send back what they have read, so the fields that only responses need are ignored.

use std::{collections::BTreeMap, time::Duration};

use serde_json::{Map, Value, json};
use tenure_agent::services::{CheckState, Level, Outcome, check_name, node::NodeRecord};

use crate::{
    fields::{Fields, is_empty},
    local::{
        CHECK_ID_BYTES_MAX, CHECKS_MAX, RecordContext, check_address, connect, names, read_locality,
        read_record,
    },
    problem::Result,
    records::external::ExternalInstance,
};

/// The fields of a `Definition` that give a check its type.
const TARGETS: [&str; 6] = ["HTTP", "TCP", "UDP", "GRPC", "H2PING", "OSService"];

/// Go's durations end at 292 years.
const DURATION_MAX: Duration = Duration::from_secs(290 * 365 * 86_400);

pub(crate) struct Registration {
    /// Without checks.
    pub(super) node: NodeRecord,
    pub(super) skips_node_update: bool,
    /// With its key, and without checks.
    pub(super) instance: Option<(String, ExternalInstance)>,
    pub(super) checks: Vec<WrittenCheck>,
}

pub(crate) struct WrittenCheck {
    pub(super) node: String,
    /// `None` for a check of the node.
    pub(super) service_id: Option<String>,
    pub(super) state: CheckState,
}

pub(crate) struct Deregistration {
    pub(crate) node: String,
    pub(super) part: Part,
}

/// An operation of `/v1/txn`. If it has a revision, the check or the node must be unchanged since then.
pub(crate) enum CatalogOperation {
    SetCheck(Box<WrittenCheck>, Option<i64>),
    RemoveNode(String, Option<i64>),
}

pub(super) enum Part {
    Node,
    Instance(String),
    Check(String),
}

impl Registration {
    pub(crate) fn read(mut fields: Fields, datacenter: &str) -> Result<Registration> {
        let node = NodeRecord {
            name: node_name(&mut fields, None)?,
            id: node_id(&mut fields)?,
            address: fields.or_default("Address")?,
            tagged_addresses: fields.or_default("TaggedAddresses")?,
            meta: fields.or_default("NodeMeta")?,
            locality: read_locality(&mut fields)?,
            is_external: true,
            ..NodeRecord::default()
        };
        let skips_node_update: bool = fields.or_default("SkipNodeUpdate")?;
        if node.address.is_empty() && !skips_node_update {
            return Err(fields.invalid("Address", "is required unless SkipNodeUpdate is set"));
        }
        if check_address(&node.address).is_err() {
            return Err(fields
                .invalid("Address", "must be the host name or IP address of one machine, without a port"));
        }
        let service = fields.optional("Service")?;
        let instance =
            service.map(|value| instance(fields.inner("Service", value)?, &node.name)).transpose()?;
        let given = ["Checks", "Check"].map(|name| fields.items(name)).concat();
        if given.len() > CHECKS_MAX {
            return Err(fields.invalid("Checks", format!("a request can have at most {CHECKS_MAX} checks")));
        }
        let mut checks = Vec::new();
        for (name, value) in given {
            checks.push(WrittenCheck::read(fields.inner(&name, value)?, Some(&node.name))?);
        }
        finish_request(fields, datacenter)?;
        Ok(Registration { node, skips_node_update, instance, checks })
    }

    pub(crate) fn node(&self) -> &str {
        &self.node.name
    }
}

impl WrittenCheck {
    /// `request_node` is the node of the registration that contains it.
    fn read(mut fields: Fields, request_node: Option<&str>) -> Result<WrittenCheck> {
        let node = node_name(&mut fields, request_node)?;
        if request_node.is_some_and(|other| other.to_lowercase() != node.to_lowercase()) {
            return Err(fields.invalid("Node", "differs from the node of the request"));
        }
        let name: String = fields.or_default("Name")?;
        let id = fields.text("CheckID")?.unwrap_or_else(|| name.clone());
        if !(1..=CHECK_ID_BYTES_MAX).contains(&id.len()) {
            let why = format!("must have 1 to {CHECK_ID_BYTES_MAX} bytes; its default is Name");
            return Err(fields.invalid("CheckID", why));
        }
        let service_id = fields.text("ServiceID")?;
        let given: Map<String, Value> = fields.or_default("Definition")?;
        let definition = definition(fields.inner("Definition", given.into())?)?;
        let target = TARGETS.into_iter().chain(["TTL"]).find(|name| definition.contains_key(*name));
        // In Consul, `unknown` has the effect of a warning: the instance stays in DNS, but is not passing.
        let level = if fields.peek("Status").is_some_and(|status| status == "unknown") {
            fields.take("Status");
            Level::Warning
        } else {
            fields.level("Status")?.unwrap_or(Level::Critical)
        };
        let outcome = Outcome::new(level, &fields.or_default::<String>("Output")?);
        let state = CheckState {
            id: id.into(),
            name: name.into(),
            kind: fields.text("Type")?.or(target.map(str::to_ascii_lowercase)).unwrap_or_default().into(),
            notes: fields.or_default("Notes")?,
            is_of_node: service_id.is_none(),
            settings: settings(&mut fields)?,
            definition: (!definition.is_empty()).then(|| Box::new(definition.into())),
            ..CheckState::default()
        };
        finish(fields, &["ServiceName", "ServiceTags"])?;
        Ok(WrittenCheck { node, service_id, state: state.with(outcome) })
    }
}

impl CatalogOperation {
    /// Also returns the check as it was sent.
    pub(crate) fn read(mut outer: Fields) -> Result<(CatalogOperation, Option<Map<String, Value>>)> {
        let is_check = outer.peek("Check").is_some_and(|check| !is_empty(check));
        let (kind, plain, conditional) =
            if is_check { ("Check", "set", "cas") } else { ("Node", "delete", "delete-cas") };
        let inner = outer.required(kind)?;
        let mut fields = outer.inner(kind, inner)?;
        let verb: String = fields.required("Verb")?;
        if verb != plain && verb != conditional {
            return Err(
                outer.invalid(kind, format!("is not supported with this Verb; use {plain} or {conditional}"))
            );
        }
        let object: Map<String, Value> = fields.required(kind)?;
        let mut subject = fields.inner(kind, object.clone().into())?;
        outer.finish()?;
        fields.finish()?;
        let since = (verb == conditional).then_some(subject.or_default("ModifyIndex")?);
        if is_check {
            let check = Box::new(WrittenCheck::read(subject, None)?);
            return Ok((CatalogOperation::SetCheck(check, since), Some(object)));
        }
        let node = node_name(&mut subject, None)?;
        finish(subject, &["ID", "Address", "Datacenter", "TaggedAddresses", "Meta"])?;
        Ok((CatalogOperation::RemoveNode(node, since), None))
    }

    pub(crate) fn node(&self) -> &str {
        match self {
            CatalogOperation::SetCheck(check, _) => &check.node,
            CatalogOperation::RemoveNode(node, _) => node,
        }
    }
}

impl Deregistration {
    pub(crate) fn read(mut fields: Fields, datacenter: &str) -> Result<Deregistration> {
        let node = node_name(&mut fields, None)?;
        let part = match (fields.text("ServiceID")?, fields.text("CheckID")?) {
            (Some(id), _) => Part::Instance(id),
            (None, Some(id)) => Part::Check(id),
            (None, None) => Part::Node,
        };
        fields.take("Address");
        finish_request(fields, datacenter)?;
        Ok(Deregistration { node, part })
    }
}

fn node_name(fields: &mut Fields, default: Option<&str>) -> Result<String> {
    let name = fields.text("Node")?.or(default.map(str::to_owned));
    let name = name.ok_or_else(|| fields.invalid("Node", "is missing"))?;
    check_name(&name).map_err(|error| fields.invalid("Node", error.why()))?;
    if name.contains('@') { Err(fields.invalid("Node", "must not contain @")) } else { Ok(name) }
}

fn node_id(fields: &mut Fields) -> Result<String> {
    let id = fields.or_default::<String>("ID")?.to_ascii_lowercase();
    let is_uuid = id.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && id.bytes().all(|byte| byte == b'-' || byte.is_ascii_hexdigit());
    if is_uuid || id.is_empty() { Ok(id) } else { Err(fields.invalid("ID", "must be a UUID")) }
}

/// Without an `Address`, it gets that of its node when it is written.
fn instance(mut fields: Fields, node: &str) -> Result<(String, ExternalInstance)> {
    let (service, id, key) = names(&mut fields, "Service", node)?;
    let id = (id != key).then_some(&*id);
    let context = RecordContext { node_address: "", id, is_from_file: false };
    let record = read_record(&mut fields, context)?;
    if let Some(refusal) = connect(&mut fields)? {
        return Err(refusal);
    }
    finish(fields, &["ContentHash", "Datacenter"])?;
    Ok((key, ExternalInstance { service, record, checks: Vec::new() }))
}

/// The fields that are set, in Consul's spelling. They tell another program how to run the check.
fn definition(mut fields: Fields) -> Result<Map<String, Value>> {
    let mut all = Map::new();
    for name in TARGETS.into_iter().chain(["Method", "Body", "TLSServerName"]) {
        all.insert(name.to_owned(), fields.text(name)?.into());
    }
    for name in ["TLSSkipVerify", "DisableRedirects", "TCPUseTLS", "GRPCUseTLS", "H2PingUseTLS"] {
        all.insert(name.to_owned(), fields.optional::<bool>(name)?.into());
    }
    all.insert("Header".to_owned(), json!(fields.optional::<BTreeMap<String, Vec<String>>>("Header")?));
    all.insert("ScriptArgs".to_owned(), fields.optional::<Vec<String>>("ScriptArgs")?.into());
    all.insert("OutputMaxSize".to_owned(), fields.optional::<u32>("OutputMaxSize")?.into());
    for name in ["Interval", "Timeout", "DeregisterCriticalServiceAfter", "TTL"] {
        all.insert(name.to_owned(), duration(&mut fields, name)?.into());
    }
    all.retain(|_, value| !is_empty(value));
    fields.finish()?;
    Ok(all)
}

/// The fields that Consul sets for the checks of its agents. Programs send them back with a check that they have read.
fn settings(fields: &mut Fields) -> Result<Option<Box<Value>>> {
    let mut all = Map::new();
    for name in ["Interval", "Timeout"] {
        all.insert(name.to_owned(), fields.text(name)?.into());
    }
    all.insert("ExposedPort".to_owned(), fields.optional::<u16>("ExposedPort")?.into());
    all.retain(|_, value| !is_empty(value));
    Ok((!all.is_empty()).then(|| Box::new(all.into())))
}

/// Reads a text or a number of nanoseconds, and returns seconds. Go's client cannot read a list of checks that has a duration such as `1d`.
fn duration(fields: &mut Fields, name: &str) -> Result<Option<String>> {
    let duration = match fields.peek(name) {
        Some(Value::Number(_)) => fields.optional(name)?.map(Duration::from_nanos),
        _ => fields.duration(name)?,
    };
    if duration > Some(DURATION_MAX) {
        return Err(fields.invalid(name, "is too long"));
    }
    Ok(duration.filter(|duration| !duration.is_zero()).map(|duration| format!("{}s", duration.as_secs_f64())))
}

fn finish_request(mut fields: Fields, datacenter: &str) -> Result<()> {
    if fields.text("Datacenter")?.is_some_and(|name| !name.eq_ignore_ascii_case(datacenter)) {
        return Err(fields.invalid("Datacenter", format!("only {datacenter} exists")));
    }
    // Python's clients repeat their token in `WriteRequest`.
    finish(fields, &["WriteRequest"])
}

fn finish(mut fields: Fields, ignored: &[&str]) -> Result<()> {
    for name in ignored.iter().chain(&["CreateIndex", "ModifyIndex"]) {
        fields.take(name);
    }
    fields.refuse_namespaces()?;
    fields.finish()
}

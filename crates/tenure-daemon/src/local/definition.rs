//! Reads the registration of an instance in Consul's format, from a request or from a file. The node is defined like an instance.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use serde_json::Value;
use tenure_agent::services::{
    CheckState, CheckStatus, Instance, Level, Outcome, Prepared, Record, Service, Services, State, check_name,
};
use tokio::time::Instant;

use super::{
    check::{self, Defined, NODE_MAINTENANCE, Owner},
    node::{Node, instance_key, stored_id},
    record::{RecordContext, read_record},
    source::{Added, Origin, Source},
};
use crate::{
    fields::{Fields, is_empty},
    problem::{Problem, Result},
};

/// The key of the node, which no instance can have.
pub(super) const NODE: &str = "";

/// The most checks of one instance, and of the node. Consul has no limit, but here they all are stored in one value.
pub(crate) const CHECKS_MAX: usize = 256;

/// The TTL of a check shortens that of its instance's lease, but not below the default. So the instance survives a restart of the agent.
const LEASE_TTL_MIN: Duration = Duration::from_secs(10);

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

impl Earlier {
    /// What a check starts with: the result of an earlier check with the same ID, or else its `Status`.
    pub(super) fn of(check: &Defined, progress: &Progress) -> Earlier {
        progress.get(&check.id).filter(|earlier| earlier.outcome.is_some()).cloned().unwrap_or_else(|| {
            Earlier {
                outcome: check
                    .first_level
                    .filter(|level| *level != Level::Critical)
                    .map(|level| Outcome::new(level, "")),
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
            names(&mut fields, "Name", &node.name)?
        };
        let context = RecordContext {
            node_address: node.address.get(),
            id: (id != key).then_some(&id),
            is_from_file: source.origin == Origin::File,
        };
        let record = read_record(&mut fields, context)?;
        let checks =
            checks(&mut fields, &source, &id, Owner { origin: source.origin, node, record: &record })?;
        let refusal = connect(&mut fields)?;
        fields.refuse_namespaces()?;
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
        self.refusal.clone().or_else(|| self.refusal_of_checks())
    }

    pub(super) fn refusal_of_checks(&self) -> Option<Problem> {
        self.checks.iter().find_map(|check| check.refusal.clone())
    }

    /// Adds the checks of its predecessor. A request must not choose where a check from a file connects: it may reach any host.
    pub(super) fn keep_checks_of(self, old: &Definition, node: &Node) -> Result<Definition> {
        let new = self.keep(old.checks.iter().map(Defined::to_added), node)?;
        let is_diverted = |check: &&Defined| old.checks.iter().any(|old| check.is_diverted_from(old));
        match new.checks.iter().find(is_diverted).filter(|_| new.source.origin == Origin::Http) {
            Some(Defined { id, .. }) => Err(Problem::conflict(format!(
                "the check {id:?} is declared in a file, and uses the instance's address or port; keep both, or add ?replace-existing-checks"
            ))),
            None => Ok(new),
        }
    }

    /// Adds these checks, except those that it has itself.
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
            definition: None,
            settings: None,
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
        // Nobody receives the reports while the agent is down, so a long `--ttl` must not keep their checks passing.
        let reported = self.checks.iter().filter(|check| check.spec.waits_for_reports());
        let ttl = reported
            .map(|check| check.spec.schedule.timeout.max(LEASE_TTL_MIN))
            .fold(node.ttl, Duration::min);
        let service = Service {
            id: Some(if self.key == NODE { node.name.clone() } else { self.instance.id.clone() }),
            port,
            tags,
            meta,
            ttl,
            grace: node.grace.saturating_add(node.ttl - ttl),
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

pub(crate) fn default_check_id(id: &str) -> String {
    format!("service:{id}")
}

/// The name of the service, the ID, and its key.
pub(crate) fn names(fields: &mut Fields, name_field: &str, node: &str) -> Result<(String, String, String)> {
    let name: String = fields.required(name_field)?;
    check_name(&name).map_err(|error| fields.invalid(name_field, error.why()))?;
    let id = fields.text("ID")?.unwrap_or_else(|| name.clone());
    let key = instance_key(&id, node);
    check_name(&stored_id(&key, node))
        .map_err(|error| fields.invalid("ID", format!("together with @{node}, it {}", error.why())))?;
    Ok((name, id, key))
}

/// Refuses Consul Connect. A sidecar with default settings is returned as a refusal, because older agents have accepted it.
pub(crate) fn connect(fields: &mut Fields) -> Result<Option<Problem>> {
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

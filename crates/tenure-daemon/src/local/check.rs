//! Reads a check: an object in Consul's format, or a text as in `tenure service register --check`.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use hyper::{
    HeaderMap, Method,
    header::{HeaderName, HeaderValue},
};
use serde_json::{Map, Value, value::RawValue};
use tenure_agent::services::{
    Action, Check, CheckError, CheckState, HttpRequest, Level, Reach, Record, Redirects,
};

use super::{
    node::Node,
    source::{Added, Origin, raw, without_tokens},
};
use crate::{
    fields::Fields,
    problem::{Problem, Result},
};

/// The ID of the check that stands for the maintenance of the node.
pub(crate) const NODE_MAINTENANCE: &str = "_node_maintenance";

/// The same for an instance, whose ID follows.
pub(crate) const SERVICE_MAINTENANCE: &str = "_service_maintenance:";

/// The default timeouts of checks in Consul's format.
const TIMEOUT: Duration = Duration::from_secs(10);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);

/// The shortest interval and TTL. More frequent checks would load the agent and the service.
const INTERVAL_MIN: Duration = Duration::from_millis(100);

/// It replaces an interval that is too short, as in Consul.
const RAISED_INTERVAL: Duration = Duration::from_secs(1);

const KINDS: &str = "needs exactly one of HTTP, TCP, GRPC and TTL";

/// Every agent keeps the IDs in memory.
pub(crate) const ID_BYTES_MAX: usize = 1024;

/// The same holds for these texts. Requests with longer ones are refused, and those that an earlier version has stored are cut. Files are
/// trusted.
const NAME_CHARS_MAX: usize = 256;
const NOTES_CHARS_MAX: usize = 1024;

impl Origin {
    /// Where its checks may connect, if that is limited.
    pub(super) fn reach(self, node: &Node) -> Option<&Arc<Reach>> {
        (self == Origin::Http).then_some(&node.reach)
    }
}

/// The instance that a check belongs to.
pub(super) struct Owner<'a> {
    pub(super) origin: Origin,
    pub(super) node: &'a Node,
    pub(super) record: &'a Record,
}

pub(super) struct Defined {
    pub(super) id: String,
    pub(super) origin: Origin,
    /// The check as it was given.
    json: Box<RawValue>,
    name: String,
    notes: String,
    pub(super) spec: Check,
    /// The field `Status`.
    pub(super) first_level: Option<Level>,
    /// Set if it may not connect to its target now, or has a field that earlier versions accepted. That stops only a new check.
    pub(super) refusal: Option<Problem>,
    connection: Connection,
}

/// What decides how a check connects, and cannot be compared in its `spec`.
#[derive(Default, PartialEq)]
struct Connection {
    endpoint: String,
    server_name: Option<String>,
    skips_verification: bool,
}

impl Defined {
    /// Whether the agent runs both in the same way. Their names and notes can differ.
    pub(super) fn has_same_probe(&self, other: &Defined) -> bool {
        !self.spec.waits_for_reports()
            && (&self.id, self.origin, &self.connection) == (&other.id, other.origin, &other.connection)
            && (&self.spec.action, self.spec.schedule) == (&other.spec.action, other.spec.schedule)
    }

    pub(super) fn connects_to(&self, address: &str) -> bool {
        let host = self.connection.endpoint.rsplit_once(':').map(|(host, _)| host.trim_matches(['[', ']']));
        host == Some(address)
    }

    /// Whether it is a trusted check that now connects to another target, because it uses the address or the port of its instance.
    pub(super) fn is_diverted_from(&self, old: &Defined) -> bool {
        self.origin == Origin::File && self.id == old.id && self.connection != old.connection
    }

    pub(super) fn to_added(&self) -> Added {
        Added { id: self.id.clone(), origin: self.origin, check: self.json.clone() }
    }

    /// How it is listed, apart from its result. `default_id` is left out. It is `None` for the node, whose checks have no defaults.
    pub(super) fn label(&self, default_id: Option<&str>) -> CheckState {
        let name = if self.name.is_empty() && default_id.is_none() { &self.id } else { &self.name };
        let fit = |text: &str, chars_max: usize| match self.origin {
            Origin::Http => format!("{text:.chars_max$}").into(),
            Origin::File => text.into(),
        };
        CheckState {
            id: if Some(&*self.id) == default_id { "" } else { &self.id }.into(),
            name: fit(name, NAME_CHARS_MAX),
            kind: self.spec.action.kind().into(),
            notes: fit(&self.notes, NOTES_CHARS_MAX),
            is_of_node: default_id.is_none(),
            ..CheckState::default()
        }
    }
}

/// Takes a check from outside of a registration. Also returns the ID of its instance, unless it belongs to the node.
pub(super) fn separate(object: Map<String, Value>, origin: Origin) -> Result<(Option<String>, Added)> {
    let check = without_tokens(&object);
    let mut fields = Fields::new(object);
    let id = fields.text("ID")?.or(fields.text("CheckID")?).or(fields.text("Name")?);
    let id = id.ok_or_else(|| fields.invalid("Name", "is missing"))?;
    if id.len() > ID_BYTES_MAX {
        return Err(fields.invalid("ID", format!("must not be longer than {ID_BYTES_MAX} bytes")));
    }
    if ["serfHealth", NODE_MAINTENANCE].contains(&&*id) || id.starts_with(SERVICE_MAINTENANCE) {
        return Err(fields.invalid("ID", format!("{id:?} is reserved")));
    }
    Ok((fields.text("ServiceID")?, Added { id, origin, check }))
}

/// `name` is the field of `outer` that had the value. The ID is empty if it has none.
pub(super) fn read(outer: &Fields, name: &str, value: Value, owner: &Owner) -> Result<Defined> {
    let invalid = |why: String| outer.invalid(name, why);
    let json = raw(&value);
    let mut tls = owner.node.check_tls.clone();
    let mut id = None;
    let mut title = String::new();
    let mut notes = String::new();
    let mut first_level = None;
    let mut refusal = None;
    let mut connection = Connection::default();
    let mut spec: Check = match value {
        Value::String(text) => text.parse().map_err(invalid)?,
        value => {
            let mut fields = outer.inner(name, value)?;
            let spec = spec(&mut fields, invalid)?;
            id = fields.text("CheckID")?.or(fields.text("ID")?);
            title = description(&mut fields, "Name");
            notes = description(&mut fields, "Notes");
            refusal = [("Name", &title, NAME_CHARS_MAX), ("Notes", &notes, NOTES_CHARS_MAX)]
                .into_iter()
                .find(|(_, text, chars_max)| {
                    owner.origin == Origin::Http && text.chars().count() > *chars_max
                })
                .map(|(name, _, max)| {
                    fields.invalid(name, format!("must not be longer than {max} characters"))
                });
            first_level = fields.level("Status")?;
            fields.refuse_namespaces()?;
            connection.server_name = fields.text("TLSServerName")?;
            let mut request = http_request(&mut fields)?;
            connection.skips_verification = fields.or_default("TLSSkipVerify")?;
            if connection.skips_verification {
                tls = tls.without_verification();
            }
            if !fields.or_default::<bool>("DisableRedirects")? {
                let reach = Arc::clone(&owner.node.reach);
                request.redirects = Some(Redirects { reach, server_name: connection.server_name.clone() });
            }
            // The caller knows the instance.
            fields.take("ServiceID");
            fields.finish()?;
            spec.request(|default| *default = request)
        }
    };
    if spec.schedule.every < INTERVAL_MIN {
        spec.schedule.every = RAISED_INTERVAL;
    }
    match &spec.action {
        Action::Command(_) if owner.origin == Origin::Http => {
            return Err(invalid(
                "commands never run from a request; declare the service with the agent's --services".into(),
            ));
        }
        Action::Http(to, _) | Action::Tcp(to) | Action::Grpc(to) => {
            let server = to.server(&owner.record.address, owner.record.port);
            let server = server.map_err(|error| invalid(error.to_string()))?;
            connection.endpoint = server.endpoint();
            let host = server.host;
            let reach = owner.origin.reach(owner.node).zip(host.parse().ok());
            refusal = refusal.or(reach.and_then(|(reach, address)| reach.check(address).err()).map(invalid));
            tls = tls.server_name(connection.server_name.clone().unwrap_or(host));
        }
        Action::Command(_) | Action::Report => {}
    }
    let id = id.unwrap_or_default();
    let origin = owner.origin;
    let spec = spec.tls(tls);
    Ok(Defined { id, origin, json, name: title, notes, spec, first_level, refusal, connection })
}

/// `None` unless it is a positive number that fits. Saved registrations can have any value, because older agents ignored these fields.
fn optional_limit<T: TryFrom<u64>>(fields: &mut Fields, name: &str) -> Option<T> {
    fields.take(name)?.as_u64().filter(|limit| *limit > 0)?.try_into().ok()
}

/// Any value is accepted, because it has no effect on the check.
fn description(fields: &mut Fields, name: &str) -> String {
    match fields.take(name) {
        None | Some(Value::Null) => String::new(),
        Some(Value::String(text)) => text,
        Some(other) => other.to_string(),
    }
}

fn spec(fields: &mut Fields, invalid: impl Fn(String) -> Problem) -> Result<Check> {
    let unsupported = ["UDP", "H2PING", "AliasNode", "AliasService", "DockerContainerID", "OSService"];
    if let Some(name) = unsupported.into_iter().find(|name| fields.is_set(name)) {
        return Err(fields.invalid(name, format!("is not supported; a check {KINDS}")));
    }
    // It has no effect on other kinds.
    fields.take("H2PingUseTLS");
    let mut kinds = Vec::new();
    type Parse = fn(&str) -> Result<Check, CheckError>;
    let grpc: Parse = if fields.or_default("GRPCUseTLS")? { Check::grpc_with_tls } else { Check::grpc };
    let tcp: Parse = if fields.or_default("TCPUseTLS")? { Check::tcp_with_tls } else { Check::tcp };
    for (name, parse) in [("HTTP", Check::http as Parse), ("TCP", tcp), ("GRPC", grpc)] {
        let parsed = fields.text(name)?.map(|target| parse(&target)).transpose();
        kinds.extend(parsed.map_err(|error| fields.invalid(name, error))?);
    }
    for name in ["Args", "ScriptArgs"] {
        let words = fields.or_default::<Vec<String>>(name)?;
        let quoted: Vec<_> = words.iter().map(|word| format!("'{}'", word.replace('\'', r"'\''"))).collect();
        kinds.extend((!words.is_empty()).then(|| Check::command(quoted.join(" "))));
    }
    let script = fields.text("Script")?;
    // As in Consul, it has no effect on other checks.
    if fields.is_set("Shell") && script.is_some() {
        return Err(fields.invalid("Shell", "is not supported with Script; name the shell in Args"));
    }
    kinds.extend(script.map(Check::command));
    let mut duration = |name| duration(fields, name);
    kinds.extend(duration("TTL")?.map(|ttl| Check::reports(ttl.max(INTERVAL_MIN))));
    let interval = duration("Interval")?;
    let timeout = duration("Timeout")?;
    let drop_after = duration("DeregisterCriticalServiceAfter")?;
    let Ok([mut spec]) = <[Check; 1]>::try_from(kinds) else { return Err(invalid(KINDS.to_owned())) };
    spec.schedule.warn = optional_limit(fields, "FailuresBeforeWarning").unwrap_or(u32::MAX);
    let fail = fields.or_default::<u32>("FailuresBeforeCritical")?.max(1);
    let pass = fields.or_default::<u32>("SuccessBeforePassing")?.max(1);
    if !spec.waits_for_reports() {
        let every =
            interval.ok_or_else(|| fields.invalid("Interval", "is missing; use a duration such as 10s"))?;
        let default_timeout =
            if matches!(spec.action, Action::Command(_)) { COMMAND_TIMEOUT } else { TIMEOUT };
        spec = spec.every(every).timeout(timeout.unwrap_or(default_timeout)).fail(fail).pass(pass);
    }
    spec.schedule.drop_after = drop_after;
    spec.schedule.output_bytes_max = optional_limit(fields, "OutputMaxSize").unwrap_or(u16::MAX);
    spec.schedule.has_consul_rules = true;
    Ok(spec)
}

/// Consul reads a number as nanoseconds. A small one is more likely a mistake.
fn duration(fields: &mut Fields, name: &str) -> Result<Option<Duration>> {
    let time = match fields.peek(name).and_then(Value::as_u64).map(Duration::from_nanos) {
        Some(time) if time >= INTERVAL_MIN => fields.take(name).map(|_| time),
        _ => fields.duration(name)?,
    };
    Ok(time.filter(|time| !time.is_zero()))
}

fn http_request(fields: &mut Fields) -> Result<HttpRequest> {
    let method =
        fields.text("Method")?.map_or(Some(Method::GET), |text| text.to_ascii_uppercase().parse().ok());
    let method = method.filter(|method| method != Method::CONNECT);
    Ok(HttpRequest {
        method: method.ok_or_else(|| fields.invalid("Method", "use a method such as GET or POST"))?,
        headers: headers(fields.or_default("Header")?).map_err(|error| fields.invalid("Header", error))?,
        body: fields.or_default::<String>("Body")?.into(),
        redirects: None,
    })
}

fn headers(given: BTreeMap<String, Vec<String>>) -> hyper::http::Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    for (name, values) in given {
        for value in values {
            // As a string, the value would have to be ASCII.
            headers.try_append(HeaderName::try_from(&name)?, HeaderValue::from_bytes(value.as_bytes())?)?;
        }
    }
    Ok(headers)
}

//! Reads a check of a registration: an object in Consul's format, or a text as in `tenure service register --check`.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use hyper::{
    HeaderMap, Method,
    header::{HeaderName, HeaderValue},
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::node::Node;
use crate::{
    serve::{
        fields::Fields,
        problem::{Problem, Result},
    },
    services::{Action, CheckError, CheckSpec, HttpRequest, Reach, Record},
};

/// The shortest interval and TTL. More frequent checks would load the agent and the service.
const INTERVAL_MIN: Duration = Duration::from_millis(100);

/// The default timeout of a check, as in Consul.
const TIMEOUT: Duration = Duration::from_secs(10);

const KINDS: &str = "needs exactly one of HTTP, TCP, GRPC and TTL";

/// Where a registration comes from. Only files are trusted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Origin {
    Http,
    File,
}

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
    id: Option<String>,
    pub(super) spec: CheckSpec,
    starts_healthy: bool,
    /// Set if the target is an address that the check may not connect to.
    pub(super) refusal: Option<Problem>,
}

#[derive(Clone)]
pub(super) struct CheckId {
    pub(super) id: String,
    pub(super) has_ttl: bool,
    pub(super) starts_healthy: bool,
}

impl Defined {
    pub(super) fn id(&self, default: impl FnOnce() -> String) -> CheckId {
        CheckId {
            id: self.id.clone().unwrap_or_else(default),
            has_ttl: self.spec.waits_for_reports(),
            starts_healthy: self.starts_healthy,
        }
    }
}

/// `name` is the field of `outer` that had the value.
pub(super) fn read(outer: &Fields, name: &str, value: Value, owner: &Owner) -> Result<Defined> {
    let invalid = |why: String| outer.invalid(name, why);
    let mut tls = owner.node.check_tls.clone();
    let (mut id, mut starts_healthy, mut server_name) = (None, false, None);
    let spec: CheckSpec = match value {
        Value::String(text) => text.parse().map_err(invalid)?,
        value => {
            let mut fields = outer.inner(name, value)?;
            let spec = spec(&mut fields, invalid)?;
            id = fields.text("CheckID")?.or(fields.text("ID")?);
            starts_healthy = is_passing(&mut fields)?;
            server_name = fields.text("TLSServerName")?;
            let request = http_request(&mut fields)?;
            if fields.or_default("TLSSkipVerify")? {
                tls = tls.without_verification();
            }
            // These only describe a check, or tune features that the agent lacks.
            for name in
                ["Name", "Notes", "ServiceID", "FailuresBeforeWarning", "OutputMaxSize", "DisableRedirects"]
            {
                fields.take(name);
            }
            fields.finish()?;
            spec.request(|default| *default = request)
        }
    };
    let mut refusal = None;
    match &spec.action {
        Action::Command(_) if owner.origin == Origin::Http => {
            return Err(invalid(
                "commands never run from a request; declare the service with the agent's --services".into(),
            ));
        }
        _ if spec.schedule.every < INTERVAL_MIN => {
            return Err(invalid(format!("the interval must be at least {INTERVAL_MIN:?}")));
        }
        Action::Http(to, _) | Action::Tcp(to) | Action::Grpc(to) => {
            let server = to.server(&owner.record.address, owner.record.port);
            let host = server.map_err(|error| invalid(error.to_string()))?.host;
            let reach = owner.origin.reach(owner.node).zip(host.parse().ok());
            refusal = reach.and_then(|(reach, address)| reach.check(address).err()).map(invalid);
            tls = tls.server_name(server_name.unwrap_or(host));
        }
        Action::Command(_) | Action::Report => {}
    }
    Ok(Defined { id, spec: spec.tls(tls), starts_healthy, refusal })
}

fn spec(fields: &mut Fields, invalid: impl Fn(String) -> Problem) -> Result<CheckSpec> {
    let unsupported =
        ["UDP", "H2PING", "AliasNode", "AliasService", "DockerContainerID", "OSService", "TCPUseTLS"];
    if let Some(name) = unsupported.into_iter().find(|name| fields.is_set(name)) {
        return Err(fields.invalid(name, format!("is not supported; a check {KINDS}")));
    }
    let mut kinds = Vec::new();
    type Parse = fn(&str) -> Result<CheckSpec, CheckError>;
    let grpc: Parse =
        if fields.or_default("GRPCUseTLS")? { CheckSpec::grpc_with_tls } else { CheckSpec::grpc };
    for (name, parse) in [("HTTP", CheckSpec::http as Parse), ("TCP", CheckSpec::tcp), ("GRPC", grpc)] {
        let parsed = fields.text(name)?.map(|target| parse(&target)).transpose();
        kinds.extend(parsed.map_err(|error| fields.invalid(name, error))?);
    }
    for name in ["Args", "ScriptArgs"] {
        let words = fields.or_default::<Vec<String>>(name)?;
        let quoted: Vec<_> = words.iter().map(|word| format!("'{}'", word.replace('\'', r"'\''"))).collect();
        kinds.extend((!words.is_empty()).then(|| CheckSpec::command(quoted.join(" "))));
    }
    kinds.extend(fields.text("Script")?.map(CheckSpec::command));
    let mut duration = |name| duration(fields, name);
    kinds.extend(duration("TTL")?.map(CheckSpec::reports));
    let (interval, timeout, drop_after) =
        (duration("Interval")?, duration("Timeout")?, duration("DeregisterCriticalServiceAfter")?);
    let Ok([mut spec]) = <[CheckSpec; 1]>::try_from(kinds) else { return Err(invalid(KINDS.to_owned())) };
    let fail = fields.or_default::<u32>("FailuresBeforeCritical")?.max(1);
    let pass = fields.or_default::<u32>("SuccessBeforePassing")?.max(1);
    if !spec.waits_for_reports() {
        let every =
            interval.ok_or_else(|| fields.invalid("Interval", "is missing; use a duration such as 10s"))?;
        spec = spec.every(every).timeout(timeout.unwrap_or(TIMEOUT)).fail(fail).pass(pass);
    } else if spec.schedule.timeout < INTERVAL_MIN {
        return Err(fields.invalid("TTL", format!("must be at least {INTERVAL_MIN:?}")));
    }
    spec.schedule.drop_after = drop_after;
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

fn is_passing(fields: &mut Fields) -> Result<bool> {
    match fields.text("Status")?.as_deref() {
        Some("passing") => Ok(true),
        None | Some("critical" | "warning") => Ok(false),
        Some(_) => Err(fields.invalid("Status", "use passing, warning or critical")),
    }
}

fn http_request(fields: &mut Fields) -> Result<HttpRequest> {
    let method =
        fields.text("Method")?.map_or(Some(Method::GET), |text| text.to_ascii_uppercase().parse().ok());
    let method = method.filter(|method| method != Method::CONNECT);
    Ok(HttpRequest {
        method: method.ok_or_else(|| fields.invalid("Method", "use a method such as GET or POST"))?,
        headers: headers(fields.or_default("Header")?).map_err(|error| fields.invalid("Header", error))?,
        body: fields.or_default::<String>("Body")?.into(),
    })
}

fn headers(given: BTreeMap<String, Vec<String>>) -> hyper::http::Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    for (name, values) in given {
        for value in values {
            headers.try_append(HeaderName::try_from(&name)?, HeaderValue::try_from(value)?)?;
        }
    }
    Ok(headers)
}

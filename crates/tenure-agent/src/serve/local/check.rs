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
    services::{Check, CheckError, Kind, ProbeOptions, Record},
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

/// The instance that a check belongs to.
pub(super) struct Owner<'a> {
    pub(super) origin: Origin,
    pub(super) node: &'a Node,
    pub(super) record: &'a Record,
}

pub(super) struct Defined {
    id: Option<String>,
    pub(super) check: Check,
    pub(super) options: ProbeOptions,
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
            has_ttl: self.check.kind == Kind::Report,
            starts_healthy: self.starts_healthy,
        }
    }
}

/// `name` is the field of `outer` that had the value.
pub(super) fn read(outer: &Fields, name: &str, value: Value, owner: &Owner) -> Result<Defined> {
    let invalid = |why: String| outer.invalid(name, why);
    let reach = (owner.origin == Origin::Http).then(|| Arc::clone(&owner.node.reach));
    let mut options = ProbeOptions { tls: owner.node.check_tls.clone(), reach, ..ProbeOptions::default() };
    let (mut id, mut starts_healthy, mut server_name) = (None, false, None);
    let check = match value {
        Value::String(text) => text.parse().map_err(invalid)?,
        value => {
            let mut fields = outer.inner(name, value)?;
            let check = check(&mut fields, invalid)?;
            id = fields.text("CheckID")?.or(fields.text("ID")?);
            starts_healthy = is_passing(&mut fields)?;
            server_name = fields.text("TLSServerName")?;
            read_options(&mut fields, &mut options)?;
            // These only describe a check, or tune features that the agent lacks.
            for name in
                ["Name", "Notes", "ServiceID", "FailuresBeforeWarning", "OutputMaxSize", "DisableRedirects"]
            {
                fields.take(name);
            }
            fields.finish()?;
            check
        }
    };
    let mut refusal = None;
    match &check.kind {
        Kind::Command(_) if owner.origin == Origin::Http => {
            return Err(invalid(
                "commands never run from a request; declare the service with the agent's --services".into(),
            ));
        }
        _ if check.every < INTERVAL_MIN => {
            return Err(invalid(format!("the interval must be at least {INTERVAL_MIN:?}")));
        }
        Kind::Http(target) | Kind::Tcp(target) | Kind::Grpc(target) => {
            let server = target.server(&owner.record.address, owner.record.port);
            let host = server.map_err(|error| invalid(error.to_string()))?.host;
            let reach = options.reach.as_ref().zip(host.parse().ok());
            refusal = reach.and_then(|(reach, address)| reach.check(address).err()).map(invalid);
            options.tls = options.tls.server_name(server_name.unwrap_or(host));
        }
        Kind::Command(_) | Kind::Report => {}
    }
    Ok(Defined { id, check, options, starts_healthy, refusal })
}

fn check(fields: &mut Fields, invalid: impl Fn(String) -> Problem) -> Result<Check> {
    let unsupported =
        ["UDP", "H2PING", "AliasNode", "AliasService", "DockerContainerID", "OSService", "TCPUseTLS"];
    if let Some(name) = unsupported.into_iter().find(|name| fields.is_set(name)) {
        return Err(fields.invalid(name, format!("is not supported; a check {KINDS}")));
    }
    let mut kinds = Vec::new();
    let grpc_scheme = if fields.or_default("GRPCUseTLS")? { "https://" } else { "" };
    let grpc = |target: &str| Check::grpc(&format!("{grpc_scheme}{target}"));
    type Parse<'a> = &'a dyn Fn(&str) -> Result<Check, CheckError>;
    for (name, parse) in [("HTTP", &Check::http as Parse), ("TCP", &Check::tcp), ("GRPC", &grpc)] {
        let parsed = fields.text(name)?.map(|target| parse(&target)).transpose();
        kinds.extend(parsed.map_err(|error| fields.invalid(name, error))?);
    }
    for name in ["Args", "ScriptArgs"] {
        let words = fields.or_default::<Vec<String>>(name)?;
        let quoted: Vec<_> = words.iter().map(|word| format!("'{}'", word.replace('\'', r"'\''"))).collect();
        kinds.extend((!words.is_empty()).then(|| Check::command(quoted.join(" "))));
    }
    kinds.extend(fields.text("Script")?.map(Check::command));
    let mut duration = |name| duration(fields, name);
    kinds.extend(duration("TTL")?.map(Check::reports));
    let (interval, timeout, drop_after) =
        (duration("Interval")?, duration("Timeout")?, duration("DeregisterCriticalServiceAfter")?);
    let Ok([mut check]) = <[Check; 1]>::try_from(kinds) else { return Err(invalid(KINDS.to_owned())) };
    let fail = fields.or_default::<u32>("FailuresBeforeCritical")?.max(1);
    let pass = fields.or_default::<u32>("SuccessBeforePassing")?.max(1);
    if check.kind != Kind::Report {
        let every =
            interval.ok_or_else(|| fields.invalid("Interval", "is missing; use a duration such as 10s"))?;
        check = Check { every, timeout: timeout.unwrap_or(TIMEOUT), fail, pass, ..check };
    } else if check.timeout < INTERVAL_MIN {
        return Err(fields.invalid("TTL", format!("must be at least {INTERVAL_MIN:?}")));
    }
    Ok(Check { drop_after, ..check })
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

fn read_options(fields: &mut Fields, options: &mut ProbeOptions) -> Result<()> {
    if let Some(method) = fields.text("Method")? {
        let method = method.to_ascii_uppercase().parse().ok().filter(|method| method != Method::CONNECT);
        options.method =
            method.ok_or_else(|| fields.invalid("Method", "use a method such as GET or POST"))?;
    }
    let headers = headers(fields.or_default("Header")?);
    options.headers = headers.map_err(|error| fields.invalid("Header", error))?;
    options.body = fields.or_default::<String>("Body")?.into();
    if fields.or_default("TLSSkipVerify")? {
        options.tls = options.tls.clone().without_verification();
    }
    Ok(())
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

//! The HTTP routes with which a program in any language takes, renews and releases locks, registrations and its place in a pool.
//! `holds.rs` does the work, and `pools.rs` has the further routes of workers.

use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt, stream};
use hyper::StatusCode;
use serde_json::{Value as Json, json};
use tenure_agent::services::{Level, Outcome, Record, Service, instance::InstanceName, value::Value};
use tenure_client::{
    Deadline, LeaseId,
    limits::{TEXT_BYTES_MAX, TTL_MIN},
    mvccpb::KeyValue,
    pool::JoinPoolRequest,
};
use tokio::time::{Instant, timeout};

use crate::{
    context::logins::Login,
    fields::Fields,
    holds::{
        Hold, Subject,
        take::{InstanceRequest, Kind, LockRequest, Taken, Taker, WorkerRequest},
    },
    http::{
        call::{Builder, Call, Response, invalid_parameter, json, too_long},
        events::{self, Event},
    },
    local::check_address,
    problem::{Problem, Result},
};

const TTL: Duration = Duration::from_secs(10);
pub(super) const BODY_BYTES_MAX: usize = 64 * 1024;

/// The name of a lock is part of the hold's ID, and so of URLs.
const NAME_BYTES_MAX: usize = 2048;

/// The caller's clock may run slower than the agent's by this factor, as in the libraries.
const CLOCK_RATE_MIN: f64 = 0.99;

enum Request {
    Lock(LockRequest),
    Instance(InstanceRequest),
    Worker(WorkerRequest),
}

pub(crate) async fn take(mut call: Call) -> Result<Response> {
    let arrival = Instant::now();
    let login = login(&call)?;
    let mut fields = Fields::new(call.object(BODY_BYTES_MAX).await?);
    // The wait can be long, and must not use up the memory for bodies.
    call.memory.clear();
    let ttl = fields.duration("ttl")?.unwrap_or(TTL);
    if ttl < TTL_MIN {
        return Err(fields.invalid("ttl", format!("must be at least {TTL_MIN:?}")));
    }
    let taker = Taker::new(&call.agent, &login.client, ttl, fields.duration("wait")?);
    let request = match (fields.text("lock")?, fields.text("service")?, fields.text("pool")?) {
        (Some(name), None, None) => Request::Lock(lock_request(&call, name, &mut fields)?),
        (None, Some(name), None) => Request::Instance(instance_request(&call, &name, &mut fields)?),
        (None, None, Some(name)) => Request::Worker(worker_request(&call, name, &mut fields)?),
        _ => return Err(fields.invalid("lock", "name either a lock or a service, or else a pool")),
    };
    fields.finish()?;
    let taken = async {
        match request {
            Request::Lock(request) => Box::pin(taker.lock(request)).await,
            Request::Worker(request) => Box::pin(taker.worker(request)).await,
            Request::Instance(request) => Box::pin(taker.instance(request)).await,
        }
    };
    let Taken { hold, deadline, witness_line } = until_stopping(&call, taken).await?;
    let mut body = describe(&hold);
    body["hold"] = hold.id().into();
    body["valid_ms"] = valid_ms(arrival, deadline).into();
    body["witness"] = witness_line.into();
    Ok(json(&body).with_status(StatusCode::CREATED))
}

fn lock_request(call: &Call, name: String, fields: &mut Fields) -> Result<LockRequest> {
    if name.len() > NAME_BYTES_MAX {
        return Err(fields.invalid("lock", format!("must not be longer than {NAME_BYTES_MAX} bytes")));
    }
    let holder = holder(call, fields)?;
    let value = fields.text("value")?;
    let is_shared = fields.or_default("shared")?;
    let is_ephemeral = fields.or_default("ephemeral")?;
    let kind = match (value, is_shared, fields.optional("permits")?) {
        (_, _, Some(0)) => return Err(fields.invalid("permits", "must be at least 1")),
        (_, _, None) if is_ephemeral => return Err(fields.invalid("ephemeral", "needs permits")),
        (Some(value), ..) if value.starts_with('\0') => {
            return Err(fields.invalid("value", "must not begin with a zero byte"));
        }
        (value, false, None) => Kind::Exclusive { value: value.unwrap_or_default() },
        (None, true, None) => Kind::Shared,
        (None, false, Some(permits)) => Kind::Semaphore { permits, is_ephemeral },
        _ => return Err(fields.invalid("lock", "use only one of value, shared and permits")),
    };
    Ok(LockRequest { name, kind, holder, releases_on_exit: fields.or_default("release_on_exit")? })
}

fn worker_request(call: &Call, pool: String, fields: &mut Fields) -> Result<WorkerRequest> {
    let slots = match fields.optional("slots")? {
        Some(0) => return Err(fields.invalid("slots", "must be at least 1")),
        slots => slots.unwrap_or(0),
    };
    let join = JoinPoolRequest {
        pool,
        lease: 0,
        slots,
        rejoin: fields.or_default("rejoin")?,
        name: fields.or_default("name")?,
        address: fields.or_default("address")?,
        one: fields.or_default("one")?,
    };
    Ok(WorkerRequest {
        join,
        holder: holder(call, fields)?,
        releases_on_exit: fields.or_default("release_on_exit")?,
    })
}

fn holder(call: &Call, fields: &mut Fields) -> Result<String> {
    let holder = fields.text("holder")?.unwrap_or_else(|| call.agent.local.node.name.clone());
    if holder.len() > TEXT_BYTES_MAX { Err(fields.invalid("holder", too_long())) } else { Ok(holder) }
}

fn instance_request(call: &Call, name: &str, fields: &mut Fields) -> Result<InstanceRequest> {
    let id = given(fields, "id", call.caller.is_local)?;
    let address = given(fields, "address", call.caller.is_local)?;
    address.as_deref().map(check_address).transpose().map_err(|why| fields.invalid("address", why))?;
    let address = address.unwrap_or_else(|| call.agent.local.node.address.get().to_owned());
    let service = Service { id, port: fields.optional("port")?, ..Service::new(name, address) };
    let name = InstanceName::new(name, &service.id()).map_err(Problem::invalid)?;
    let (health, output) = outcome(fields)?.unwrap_or_else(|| Outcome::new(Level::Passing, "")).encode();
    let tags = fields.or_default("tags")?;
    let meta = fields.or_default("meta")?;
    let record = Record { address: service.address, port: service.port, tags, meta, health, output };
    let value = Value { is_stand_in: fields.or_default("stand_in")?, ..Value::of(record) };
    Ok(InstanceRequest { name, value, grace: fields.duration("grace")?.unwrap_or(service.grace) })
}

/// A field whose default comes from the agent's machine.
fn given(fields: &mut Fields, name: &str, is_caller_local: bool) -> Result<Option<String>> {
    match fields.text(name)? {
        None if !is_caller_local => Err(fields
            .invalid(name, "is missing; it has no default, because the caller may be on another machine")),
        text => Ok(text),
    }
}

fn outcome(fields: &mut Fields) -> Result<Option<Outcome>> {
    match (fields.level("status")?, fields.text("output")?) {
        (None, Some(_)) => Err(fields.invalid("output", "needs a status")),
        (level, output) => Ok(level.map(|level| Outcome::new(level, &output.unwrap_or_default()))),
    }
}

pub(crate) async fn renew(mut call: Call) -> Result<Response> {
    let arrival = Instant::now();
    let hold = hold(&call)?;
    let mut fields = Fields::new(call.object(BODY_BYTES_MAX).await?);
    let report = if matches!(hold.subject, Subject::Instance(_)) { outcome(&mut fields)? } else { None };
    fields.finish()?;
    let login = login(&call)?;
    // The report comes first, because the renewal makes a late instance healthy again.
    let refusal = match report {
        Some(outcome) => hold.report(&login.client, outcome).await?,
        None => None,
    };
    let deadline = hold.renew(&login.client).await?;
    let mut body = json!({"valid_ms": valid_ms(arrival, deadline)});
    if let Some(refusal) = refusal {
        body["report_error"] = refusal.to_string().into();
    }
    Ok(json(&body))
}

pub(crate) async fn read(call: Call) -> Result<Response> {
    let hold = hold(&call)?;
    let login = login(&call)?;
    if let Some(wait) = call.query.text("wait") {
        let wait = tenure_text::duration(wait, None).map_err(|why| invalid_parameter("wait", why))?;
        let _waiting = call.agent.start_waiting()?;
        if let Ok(Err(problem)) = timeout(wait, until_stopping(&call, hold.watch(&login))).await {
            return Err(problem);
        }
    }
    hold.read_key(&login.client).await?;
    Ok(json(&describe(&hold)))
}

pub(crate) async fn release(call: Call) -> Result<Response> {
    let hold = hold(&call)?;
    let login = login(&call)?;
    let response = json(&describe(&hold));
    // The release must not stop if its caller disconnects.
    tokio::spawn(async move { hold.release(&login.client).await }).await.map_err(Problem::unavailable)??;
    Ok(response)
}

pub(crate) async fn leader(call: Call) -> Result<Response> {
    let show = |claim: Option<KeyValue>| {
        claim.map(|KeyValue { value, create_revision, lease, .. }| {
            let value = String::from_utf8_lossy(&value);
            json!({"value": value, "token": create_revision, "lease": LeaseId(lease).to_string()})
        })
    };
    let mut observer = login(&call)?.client.observe(call.query.required("name")?.to_owned());
    let first = show(observer.next().await?);
    if !events::is_wanted(&call) {
        return Ok(json(&first));
    }
    let later = stream::unfold(observer, move |mut observer| async move {
        let next = observer.next().await.map_err(|error| Problem::from(error).of_caller());
        Some((next.map(|claim| Event::new(&show(claim))), observer))
    });
    events::respond(&call, stream::iter([Ok(Event::new(&first))]).chain(later))
}

pub(super) fn login(call: &Call) -> Result<Arc<Login>> {
    call.agent.logins.of(&call.headers)
}

pub(super) fn hold(call: &Call) -> Result<Hold> {
    Hold::of_id(&call.path[0])
        .ok_or_else(|| Problem::invalid("the path must end with the field `hold` of a response"))
}

fn describe(hold: &Hold) -> Json {
    let key = String::from_utf8_lossy(&hold.key()).into_owned();
    let mut body =
        json!({"lease": hold.lease.to_string(), "key": key, "ttl_ms": hold.ttl.as_millis() as u64});
    match &hold.subject {
        Subject::Lock { token, .. } => body["token"] = (*token).into(),
        Subject::Worker { pool } => body["pool"] = pool.clone().into(),
        Subject::Instance(name) => body["id"] = name.id.clone().into(),
    }
    body
}

/// For how long after it has sent its request the caller can rely on the hold. The order of the two readings makes a pause harmless.
fn valid_ms(arrival: Instant, deadline: Deadline) -> u64 {
    let waited = arrival.elapsed().mul_f64(CLOCK_RATE_MIN);
    let left = deadline.remaining();
    // A deadline that has passed can have passed long ago.
    if left.is_zero() { 0 } else { (waited + left).as_millis() as u64 }
}

async fn until_stopping<T>(call: &Call, work: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::select! {
        done = work => done,
        () = call.agent.until_stopping() => Err(Problem::unavailable("the agent is stopping")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_local_callers_get_the_agents_address() {
        let address = |is_local| given(&mut Fields::new(Default::default()), "address", is_local);
        assert_eq!(address(true), Ok(None));
        assert!(address(false).is_err_and(|problem| problem.message.contains("another machine")));
    }
}

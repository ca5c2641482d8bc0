//! Checks the requests of `Events.List`.

use std::sync::Arc;
use std::time::Duration;

use tenure_proto::leases as pb;
use tenure_proto::limits::TEXT_BYTES_MAX;
use tenure_replica::input::{KeyPrefixes, NamePart};
use tenure_replica::timeline::{Filter, Kind};
use tenure_state::ids::LeaseId;
use tonic::Status;

use super::position::Position;
use crate::edge::tenure::from_proto::{BATCH_MAX, check_count, invalid, within};

const LIMIT_DEFAULT: u32 = 100;
const LIMIT_MAX: u32 = 1000;
const WAIT_MS_MAX: u32 = 60_000;
/// The main loop compares each key with all of them.
const HIDDEN_PREFIXES_MAX: usize = 16;

pub(super) struct Query {
    pub(super) filter: Arc<Filter>,
    pub(super) after: Option<Position>,
    pub(super) before: Option<Position>,
    pub(super) oldest_first: bool,
    pub(super) is_grouped: bool,
    pub(super) limit: usize,
    pub(super) wait: Duration,
}

pub(super) fn list(request: pb::ListEventsRequest, now_unix_ms: u64) -> Result<Query, Status> {
    if request.wait_ms > 0 && !(request.oldest_first && request.before.is_empty()) {
        return Err(invalid("wait_ms needs oldest_first, and cannot be combined with before".to_owned()));
    }
    Ok(Query {
        after: position("after", &request.after)?,
        before: position("before", &request.before)?,
        oldest_first: request.oldest_first,
        is_grouped: !request.ungrouped,
        limit: within("limit", request.limit, LIMIT_DEFAULT, LIMIT_MAX)? as usize,
        wait: Duration::from_millis(within("wait_ms", request.wait_ms, 0, WAIT_MS_MAX)?.into()),
        filter: Arc::new(filter(request, now_unix_ms)?),
    })
}

fn position(field: &str, text: &str) -> Result<Option<Position>, Status> {
    match Position::parse(text) {
        None if !text.is_empty() => {
            Err(invalid(format!("{field} must be a position from an earlier response")))
        }
        position => Ok(position),
    }
}

fn filter(request: pb::ListEventsRequest, now_unix_ms: u64) -> Result<Filter, Status> {
    check_count(request.name.len(), "bytes of name", TEXT_BYTES_MAX)?;
    check_count(request.hidden_prefixes.len(), "hidden_prefixes", HIDDEN_PREFIXES_MAX)?;
    check_count(request.key_prefixes.len(), "prefixes", BATCH_MAX)?;
    let date =
        |field, ms: i64| u64::try_from(ms).map_err(|_| invalid(format!("{field} must not be negative")));
    let or_unlimited = |ms| if ms == 0 { u64::MAX } else { ms };
    let oldest = now_unix_ms.saturating_sub(or_unlimited(request.age_ms_max));
    let since = date("since_unix_ms", request.since_unix_ms)?.max(oldest);
    let until = or_unlimited(date("until_unix_ms", request.until_unix_ms)?);
    Ok(Filter {
        kinds: kinds(&request.kinds)?,
        unix_ms: since..=until,
        name: NamePart::new(&request.name),
        named_lease: u64::from_str_radix(&request.name, 16)
            .map_or(LeaseId::NONE, |id| LeaseId(id.cast_signed())),
        lease: LeaseId(request.lease),
        key: request.key,
        key_prefix: request.key_prefix,
        key_prefixes: (!request.key_prefixes.is_empty()).then(|| KeyPrefixes::new(request.key_prefixes)),
        hidden_prefixes: request.hidden_prefixes,
    })
}

fn kinds(names: &[String]) -> Result<Vec<Kind>, Status> {
    if names.is_empty() {
        return Ok(Kind::all().filter(|kind| *kind != Kind::Released).collect());
    }
    if let Some(unknown) = names.iter().find(|name| Kind::named(name).is_none()) {
        let start: String = unknown.chars().take(32).collect();
        let known: Vec<_> = Kind::all().map(Kind::name).collect();
        return Err(invalid(format!("the kind {start:?} is unknown; the kinds are {}", known.join(", "))));
    }
    Ok(Kind::all().filter(|kind| names.iter().any(|name| name == kind.name())).collect())
}

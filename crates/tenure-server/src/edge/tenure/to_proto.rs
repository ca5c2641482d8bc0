//! Builds the responses of `tenure.v1`.

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use prost::encoding::message;
use tenure_proto::leases as pb;
use tenure_replica::effect::{Claim, Counters, LeaseInfo, LeasePage, LiveCounts, QueueInfo, QueuePage};
use tenure_replica::input::{LeaseState, PAGE_BYTES_MAX, PageEnd, QueuePlace};
use tenure_replica::timeline::SeenLease;
use tenure_state::applied::{EndCause, EndedKey, EndedLease};
use tenure_state::caches::{CACHES_MAX, CACHES_PER_PREFIX_MAX};
use tenure_state::claim::{claim_key, resource_of};
use tenure_state::command::{Broken, LeaseTerms, NewLease};
use tenure_state::ids::{LeaseId, Nanos, Revision};
use tenure_state::lease::DEPTH_MAX;
use tenure_state::refusal::Refusal;
use tenure_text::escape::shown;
use tonic::Code;

use crate::clock::unix_ms;
use crate::driver::denied_renewals::{Denied, DeniedRenewals};
use crate::edge::Context;
use crate::renewals::renewers::Renewers;

pub(super) const EXITED: &str = "its process exited";

/// An upper bound for the size of a response without its leases.
const ENVELOPE_BYTES: usize = 160;
/// A renewal can be applied this long after its connection was closed. A later one came from another connection.
const RENEWAL_LAG_MAX: Nanos = Nanos::from_secs(1);

/// How many of these leases fit into one response. At least one, because a lease cannot be split.
pub(super) fn fitting_count(leases: &[pb::Lease]) -> usize {
    let mut bytes = ENVELOPE_BYTES;
    let exceeding = leases.iter().position(|lease| {
        bytes += message::encoded_len(2, lease);
        bytes > PAGE_BYTES_MAX
    });
    exceeding.map_or(leases.len(), |count| count.max(1))
}

/// The next page continues here. Older members accept only a rank, so the lease is left out if possible.
pub(super) fn page(PageEnd { rank, tied }: PageEnd) -> Bytes {
    [rank].into_iter().chain(tied.map(|id| id.0)).flat_map(i64::to_be_bytes).collect()
}

pub(super) fn totals(counters: &Counters) -> pb::Totals {
    pb::Totals {
        granted: counters.leases_granted,
        expired: counters.leases_expired,
        revoked: counters.leases_revoked,
        renewed: counters.leases_renewed,
    }
}

/// The caller adds the header.
pub(super) fn queues(page: QueuePage) -> pb::ListQueuesResponse {
    let short = |count| u32::try_from(count).unwrap_or(u32::MAX);
    let queue = |QueueInfo { resource, claim_count, key_count, token, lease, holder }| pb::Queue {
        resource,
        claim_count: short(claim_count),
        key_count: short(key_count),
        token: token.0,
        lease: lease.0,
        holder,
    };
    let next_page = match page.next {
        None => Bytes::new(),
        Some(QueuePlace { claim_count: 0, resource }) => resource,
        Some(QueuePlace { claim_count, resource }) => {
            [&(!short(claim_count)).to_be_bytes(), &resource[..]].concat().into()
        }
    };
    pb::ListQueuesResponse { header: None, queues: page.queues.into_iter().map(queue).collect(), next_page }
}

fn state(state: LeaseState) -> pb::State {
    match state {
        LeaseState::Active => pb::State::Active,
        LeaseState::Pending => pb::State::Pending,
        LeaseState::Late => pb::State::Late,
        LeaseState::Expired => pb::State::Expired,
        LeaseState::Revoked => pb::State::Revoked,
    }
}

/// A lease of which only the ID is known.
pub(super) fn bare(id: LeaseId) -> pb::Lease {
    pb::Lease { id: id.0, ..pb::Lease::default() }
}

/// Why a lease was refused before the replica was asked.
pub(super) fn invalid(message: String) -> pb::Refusal {
    pb::Refusal { code: Code::InvalidArgument as u32, message, held_by: None, reason: "INVALID".to_owned() }
}

/// Why the state refused a lease. `holder` is the lease that holds its resource.
pub(super) fn refusal(why: Refusal, lease: &NewLease, holder: Option<&pb::Lease>) -> pb::Refusal {
    let LeaseTerms { id, parent, .. } = &lease.terms;
    let resource = &lease.terms.details().resource;
    let (reason, code, message) = match why {
        Refusal::ParentNotFound => (
            "PARENT_NOT_FOUND",
            Code::NotFound,
            format!(
                "parent lease {parent} does not exist or has ended; a parent must be granted before its children, so \
                 there are no cycles"
            ),
        ),
        Refusal::TreeTooDeep => (
            "TREE_TOO_DEEP",
            Code::FailedPrecondition,
            format!("parent lease {parent} is {DEPTH_MAX} levels below its root, which is the maximum"),
        ),
        Refusal::LeaseDiffers => {
            ("LEASE_DIFFERS", Code::AlreadyExists, format!("lease {id} already exists with other fields"))
        }
        Refusal::ResourceHeld => {
            let by = holder.map_or_else(String::new, |lease| match (LeaseId(lease.id), &lease.holder) {
                (id, holder) if holder.is_empty() => format!(" by lease {id}"),
                (id, holder) => format!(" by {holder} (lease {id})"),
            });
            let resource = String::from_utf8_lossy(resource);
            // Clients that do not know `reason` search for the first word.
            ("RESOURCE_HELD", Code::FailedPrecondition, format!("resource {resource} is held{by}"))
        }
        Refusal::ClaimExists => {
            let key = claim_key(resource, *id);
            let key = String::from_utf8_lossy(&key);
            (
                "CLAIM_EXISTS",
                Code::AlreadyExists,
                format!("key {key} already exists, so lease {id} cannot queue with it"),
            )
        }
        Refusal::AuthNotEnabled => (
            "AUTH_NOT_ENABLED",
            Code::FailedPrecondition,
            "a lease can be reserved only while authentication is enabled; see `tenure auth enable`"
                .to_owned(),
        ),
        Refusal::CachesNotAllowed => {
            let prefix = shown(lease.terms.details().cache_prefix.as_deref().unwrap_or_default());
            let text = format!(
                "the prefix {prefix} does not allow strict caches; allow them with `tenure cache allow {prefix}`"
            );
            ("CACHES_NOT_ALLOWED", Code::FailedPrecondition, text)
        }
        Refusal::TooManyCaches => (
            "TOO_MANY_CACHES",
            Code::ResourceExhausted,
            format!(
                "a prefix can have {CACHES_PER_PREFIX_MAX} strict caches, and the cluster {CACHES_MAX}; `tenure cache ls` counts them"
            ),
        ),
        other => ("OTHER", Code::FailedPrecondition, other.to_string()),
    };
    pb::Refusal { code: code as u32, message, held_by: holder.cloned(), reason: reason.to_owned() }
}

/// Describes leases as of one reading of the lease clock.
pub(super) struct Describer {
    clock: Nanos,
    unix_ms: u64,
    renewers: Arc<Renewers>,
    denied: Arc<DeniedRenewals>,
    /// Otherwise, the description of an ended lease never changes.
    pub(super) has_ages: bool,
}

impl Describer {
    /// `clock` is the lease clock as of now.
    pub(super) fn new(ctx: &Context, clock: Nanos) -> Describer {
        let denied = Arc::clone(ctx.handle.denied_renewals());
        Describer { clock, unix_ms: unix_ms(), renewers: Arc::clone(&ctx.renewers), denied, has_ages: false }
    }

    /// Converts as much of a page as fits into one response. The caller adds the header and the totals.
    pub(super) fn list(&self, whole: &LeasePage) -> pb::ListResponse {
        let mut leases = self.leases(whole);
        let count = fitting_count(&leases);
        let mut next = whole.next;
        if count < leases.len() {
            leases.truncate(count);
            let ended = whole.ended.iter().map(|lease| lease.number.cast_signed().into());
            next = ended.chain(whole.live.iter().map(|lease| lease.place)).nth(count - 1);
        }
        let live_counts = whole.counts.map(|LiveCounts { active, pending, late, waiting }| pb::LiveCounts {
            active: active as u64,
            pending: pending as u64,
            late: late as u64,
            waiting: waiting as u64,
        });
        let next_page = next.map_or_else(Bytes::new, page);
        let dates_unix_ms = whole.dates_unix_ms.iter().map(|date| date.cast_signed()).collect();
        pb::ListResponse { header: None, leases, next_page, live_counts, totals: None, dates_unix_ms }
    }

    /// The leases of a page. Those that have ended come first.
    pub(super) fn leases(&self, page: &LeasePage) -> Vec<pb::Lease> {
        let ended = page.ended.iter().map(|lease| self.ended(lease));
        let leases = ended.chain(page.live.iter().map(|lease| self.live(lease)));
        leases
            .map(|lease| if page.hidden.contains(&LeaseId(lease.id)) { hidden(lease) } else { lease })
            .collect()
    }

    pub(super) fn seen(&self, SeenLease { lease, is_hidden }: &SeenLease) -> pb::Lease {
        let lease = self.ended(lease);
        if *is_hidden { hidden(lease) } else { lease }
    }

    /// The address that last renewed a lease through this member.
    pub(super) fn renewed_from(&self, terms: &LeaseTerms) -> Option<IpAddr> {
        self.renewers.of(renewed_as(terms)).map(|renewer| renewer.address.ip())
    }

    fn live(&self, lease: &LeaseInfo) -> pb::Lease {
        let LeaseInfo {
            place: _,
            row,
            usable_until,
            claims,
            claims_omitted,
            is_waiting,
            cache_revision,
            key_count,
            first_key,
            keys,
        } = lease;
        let state = state(lease.state(self.clock));
        let is_late = state == pb::State::Late;
        let renewer =
            self.renewers.of(renewed_as(&row.terms)).filter(|renewer| renewer.closed_at().is_none());
        let claim = |Claim { resource, token, ahead }: &Claim| pb::Claim {
            resource: resource.clone(),
            token: token.0,
            ahead: u32::try_from(*ahead).unwrap_or(u32::MAX),
        };
        pb::Lease {
            state: state.into(),
            remaining_ms: usable_until.saturating_sub(self.clock).as_millis(),
            late_ms: if is_late { self.clock.saturating_sub(*usable_until).as_millis() } else { 0 },
            claims: claims.iter().map(claim).collect(),
            claims_omitted: *claims_omitted,
            key_count: u32::try_from(*key_count).unwrap_or(u32::MAX),
            keys: keys.clone(),
            first_key: first_key.clone(),
            granted_at_unix_ms: self.date(row.granted_at),
            renewed_from: renewer.map(|renewer| renewer.address.to_string()).unwrap_or_default(),
            waiting: *is_waiting,
            cache_revision: cache_revision.0,
            broken: broken(&row.terms, |at| self.date(at)),
            ..granted(&row.terms)
        }
    }

    fn ended(&self, lease: &EndedLease) -> pb::Lease {
        let EndedLease { terms, granted_at, ended_at, revision, cause, led_since, key_count, keys, .. } =
            lease;
        let state = state(LeaseState::of_ended(lease));
        let released = matches!(cause, EndCause::Released { .. });
        let reason = reason(cause);
        let exited_on =
            if let EndCause::Exited { machine } = cause { machine.to_string() } else { String::new() };
        let cause = match cause {
            EndCause::NotRenewed => pb::end::Cause::NotRenewed,
            EndCause::LifetimeOver => pb::end::Cause::LifetimeOver,
            EndCause::Revoked { .. } | EndCause::Released { .. } | EndCause::Exited { .. } => {
                pb::end::Cause::RevokedByClient
            }
            EndCause::ParentExpired | EndCause::ParentRevoked => pb::end::Cause::ParentEnded,
        };
        let before = |at: Nanos| ended_at.saturating_sub(at).as_millis();
        let renewed_at = lease.renewed_at();
        // The lease clock stands still while there is no leader. So both times are equal if nothing was logged between them.
        let new_leader = Some(*led_since).filter(|at| renewed_at.is_some_and(|renewed| *at >= renewed));
        let at_unix_ms = if lease.unix_ms > 0 { lease.unix_ms.cast_signed() } else { self.date(*ended_at) };
        let date = |at| at_unix_ms - before(at).cast_signed();
        let first_key = keys.first().filter(|_| terms.details().holder.is_empty());
        let claim = |EndedKey { key, token }: &EndedKey| {
            let resource = resource_of(key, terms.id).filter(|_| *token > Revision::ZERO)?;
            Some(pb::Claim { resource, token: token.0, ahead: 0 })
        };
        pb::Lease {
            state: state.into(),
            claims: keys.iter().filter_map(claim).collect(),
            key_count: u32::try_from(*key_count).unwrap_or(u32::MAX),
            keys: keys.iter().map(|key| key.key.clone()).collect(),
            first_key: first_key.map(|first| first.key.clone()).unwrap_or_default(),
            granted_at_unix_ms: date(*granted_at),
            broken: broken(terms, date),
            end: Some(pb::End {
                cause: cause.into(),
                reason,
                exited_on,
                revoked_by: lease.revoked_by.as_deref().unwrap_or_default().to_owned(),
                revision: revision.0,
                at_unix_ms,
                renewed_ms_before: renewed_at.map_or(0, before),
                // At least 1, because 0 says that there was none.
                new_leader_ms_before: new_leader.map_or(0, |at| before(at).max(1)),
                connection: self.connection(renewed_as(terms), renewed_at.unwrap_or(*granted_at), *ended_at),
                refused: self.refused(lease),
                released,
                ago_ms: if self.has_ages { self.clock.saturating_sub(*ended_at).as_millis() } else { 0 },
            }),
            ..granted(terms)
        }
    }

    /// The wall clock at a reading of the lease clock.
    fn date(&self, at: Nanos) -> i64 {
        self.unix_ms.saturating_sub(self.clock.saturating_sub(at).as_millis()).cast_signed()
    }

    /// Why attempts to renew a lease were refused between its last renewal and its end.
    fn refused(&self, lease: &EndedLease) -> String {
        let details = lease.terms.details();
        let renewed_at = lease.renewed_at();
        let denied = |id| {
            let is_cause = |denied: &Denied| {
                denied.first < lease.ended_at && renewed_at.is_none_or(|renewed| denied.last >= renewed)
            };
            self.denied.of(id).filter(is_cause)
        };
        let of_holder = denied(renewed_as(&lease.terms));
        match of_holder {
            // Such a user was not its holder.
            Some(Denied { user: Some(user), .. }) if details.reserved && *user != details.user => {
                String::new()
            }
            Some(denied) => denied.why(),
            // If the holder has ever renewed it, the others were not the cause.
            None if renewed_at == Some(lease.granted_at) && denied(lease.terms.id).is_some() => {
                "they did not have the secret of the lease".to_owned()
            }
            None => String::new(),
        }
    }

    /// What this member remembers of the connection that renewed a lease.
    fn connection(&self, id: LeaseId, renewed_at: Nanos, ended_at: Nanos) -> Option<pb::Connection> {
        let renewer = self.renewers.of(id)?;
        if renewer.closed_at().is_some_and(|at| at + RENEWAL_LAG_MAX < renewed_at) {
            return None;
        }
        let closed_at = renewer.disconnected_at().filter(|at| *at < ended_at);
        // At least 1, because 0 says that it was open.
        let closed_ms_before =
            closed_at.map_or(0, |at| ended_at.saturating_sub(at.max(renewed_at)).as_millis().max(1));
        Some(pb::Connection { address: renewer.address.to_string(), closed_ms_before })
    }
}

/// Why a client has ended a lease, for people to read.
pub(super) fn reason(cause: &EndCause) -> String {
    match cause {
        EndCause::Revoked { reason } | EndCause::Released { reason } => reason.to_string(),
        EndCause::Exited { machine } => format!("{EXITED} on {machine}"),
        _ => String::new(),
    }
}

/// The ID in the renewals of the holder.
fn renewed_as(terms: &LeaseTerms) -> LeaseId {
    if terms.details().is_holder_only() { terms.details().renewal_id } else { terms.id }
}

/// `date` converts a reading of the lease clock.
fn broken(terms: &LeaseTerms, date: impl Fn(Nanos) -> i64) -> Option<pb::Broken> {
    let Broken { resource, token, reason, by, at } = terms.details().broken.as_deref()?.clone();
    Some(pb::Broken { resource, token: token.0, reason, by, at_unix_ms: date(at) })
}

/// What a user learns about a lease that they may not see. New fields are secret until they are listed here.
fn hidden(lease: pb::Lease) -> pb::Lease {
    let end = |pb::End { cause, revision, at_unix_ms, released, ago_ms, .. }| pb::End {
        released,
        ago_ms,
        cause,
        revision,
        at_unix_ms,
        ..pb::End::default()
    };
    pb::Lease {
        hidden: true,
        id: lease.id,
        state: lease.state,
        ttl_ms: lease.ttl_ms,
        remaining_ms: lease.remaining_ms,
        grace_ms: lease.grace_ms,
        late_ms: lease.late_ms,
        lifetime_ms: lease.lifetime_ms,
        granted_at_unix_ms: lease.granted_at_unix_ms,
        claims: lease.claims,
        claims_omitted: lease.claims_omitted,
        key_count: lease.key_count,
        // An ended lease has none yet if it has a holder.
        first_key: lease.end.as_ref().and(lease.keys.first().cloned()).unwrap_or(lease.first_key),
        keys: lease.keys,
        end: lease.end.map(end),
        holder_only: lease.holder_only,
        waiting: lease.waiting,
        // It is missing unless the user may see the claim.
        broken: lease.broken.map(|broken| pb::Broken { by: String::new(), ..broken }),
        ..pb::Lease::default()
    }
}

/// What a lease was granted with.
fn granted(terms: &LeaseTerms) -> pb::Lease {
    let details = terms.details();
    pb::Lease {
        id: terms.id.0,
        ttl_ms: terms.ttl.as_millis(),
        holder: details.holder.clone(),
        reserved_for: if details.reserved { details.user.clone() } else { String::new() },
        parent: terms.parent.0,
        grace_ms: details.grace.as_millis(),
        lifetime_ms: details.lifetime.as_millis(),
        holder_only: details.is_holder_only(),
        has_release_token: details.release_hash.is_some(),
        cache_prefix: details.cache_prefix.as_deref().map(Bytes::copy_from_slice).unwrap_or_default(),
        ..pb::Lease::default()
    }
}

#[cfg(test)]
mod tests;

//! `Leases.KeepAlive`: a stream on which a client renews leases. Several messages are processed at the same time, and answered in their
//! order.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures_util::{Stream, StreamExt};
use tenure_proto::leases as pb;
use tenure_replica::effect::Header;
use tenure_replica::input::Pace;
use tenure_state::applied::Renewed;
use tenure_state::command::Renewal;
use tenure_state::ids::{LeaseId, Nanos};
use tonic::Status;

use super::claim_budget::ClaimBudget;
use super::secret::Secret;
use super::{current, from_proto, to_proto};
use crate::calls::caller::Caller;
use crate::driver::handle::Renewals;
use crate::edge::errors::Invalid;
use crate::edge::{Context, audit_refused_renewals};
use crate::renewals::pacer::{Pacer, UNANSWERED_MAX};
use crate::renewals::renewers::{RenewedBy, Renewing};
use crate::telemetry::audit::Subject;

/// A message that sets the TTL of more leases is worth an entry of its own, so their TTLs are not looked up.
const TTL_LOOKUPS_MAX: usize = 256;

/// The responses to `requests`. The first invalid request ends the stream.
pub(super) fn responses(
    ctx: Context,
    requests: impl Stream<Item = Result<pb::KeepAliveRequest, Status>>,
    (mut renewing, pacer): (Renewing, Pacer),
) -> impl Stream<Item = Result<pb::KeepAliveResponse, Status>> {
    let ctx = Arc::new(ctx);
    let pacer = Arc::new(Mutex::new(pacer));
    // The unanswered messages with a stated delay above 0.
    let delayed_count = Arc::new(AtomicUsize::new(0));
    // One message at a time, so that they reach the main loop in their order.
    let check = {
        let ctx = Arc::clone(&ctx);
        move |request: Result<pb::KeepAliveRequest, Status>| {
            let ctx = Arc::clone(&ctx);
            async move { Ok(without_repeated_ttl(&ctx, from_proto::keep_alive(request?)?).await) }
        }
    };
    let renew = move |checked: Result<from_proto::Renewals, Status>| {
        let paced =
            checked.map(|asked| (lock(&pacer).batch(1, note(&mut renewing, &asked), asked.delay_max), asked));
        let ctx = Arc::clone(&ctx);
        let pacer = Arc::clone(&pacer);
        let delayed_count = Arc::clone(&delayed_count);
        let caller = renewing.caller().cloned().unwrap_or_default();
        async move {
            let (pace, asked) = paced?;
            let sets_ttl = asked.ttl.is_some();
            let is_delayed = !sets_ttl && matches!(pace, Pace::Stated { delay_max } if !delay_max.is_zero());
            delayed_count.fetch_add(is_delayed.into(), Ordering::Relaxed);
            let response = renew(&ctx, &caller, asked, pace).await;
            delayed_count.fetch_sub(is_delayed.into(), Ordering::Relaxed);
            lock(&pacer).answered(false);
            let response = response?;
            audit_refused_renewals(Some(&caller), response.refused.iter().copied().map(LeaseId));
            // A new TTL or a refusal does not take the waiting renewals along, but its response must follow theirs. So an empty renewal
            // does that. If it fails, they report the error.
            let has_skipped_queue = sets_ttl || !response.refused.is_empty();
            if has_skipped_queue && !is_delayed && delayed_count.load(Ordering::Relaxed) > 0 {
                let _ = ctx.handle.renew_batch(Vec::new(), Pace::AT_ONCE).await;
            }
            Ok(response)
        }
    };
    requests.then(check).map(renew).buffered(UNANSWERED_MAX)
}

/// After a change of the TTL, clients repeat it in each renewal, because a member that hung can apply an older change at any time. A
/// background renewal with the current TTL needs no write of its own. If this member lags, `expected_ttl` still reveals a shorter TTL.
async fn without_repeated_ttl(ctx: &Context, mut asked: from_proto::Renewals) -> from_proto::Renewals {
    if let Some(ttl) = asked.ttl
        && asked.delay_max.is_some_and(|delay| !delay.is_zero())
        && asked.ids.len() <= TTL_LOOKUPS_MAX
        && let Ok(leases) = Box::pin(current(ctx, asked.ids.clone())).await
        && asked
            .ids
            .iter()
            .all(|id| leases.get(id).is_some_and(|lease| Nanos::from_millis(lease.ttl_ms) == ttl))
    {
        asked.ttl = None;
        asked.expected_ttl = asked.expected_ttl.max(ttl);
    }
    asked
}

/// The connection of a holder-only lease is found by its renewal ID, so a client without the secret does not replace it.
fn note(renewing: &mut Renewing, asked: &from_proto::Renewals) -> RenewedBy {
    let by = renewing.renews(&asked.ids);
    if let Some(secret) = &asked.secret {
        renewing.renews(&asked.ids.iter().map(|id| secret.renewal_id(*id)).collect::<Vec<_>>());
    }
    by
}

/// Only the task of the stream locks the pacer.
fn lock(pacer: &Mutex<Pacer>) -> MutexGuard<'_, Pacer> {
    pacer.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn renew(
    ctx: &Context,
    caller: &Caller,
    asked: from_proto::Renewals,
    pace: Pace,
) -> Result<pb::KeepAliveResponse, Status> {
    let (header, Renewals { renewed: exceptions, refused, .. }) = match &asked.secret {
        None => exceptions(ctx, caller, asked.ids.clone(), &asked, pace).await?,
        Some(secret) => exceptions_with(secret, ctx, caller, &asked, pace).await?,
    };
    let living = exceptions.iter().filter(|renewed| renewed.remaining.is_some());
    let living = current(ctx, living.map(|renewed| renewed.id).collect()).await?;
    ClaimBudget::default().spend(exceptions.iter().filter_map(|renewed| living.get(&renewed.id)))?;
    let describe = |Renewed { id, remaining, .. }: Renewed| {
        // A lease that was not found may have been granted again since then.
        let lease = living.get(&id).filter(|_| remaining.is_some());
        lease.cloned().unwrap_or_else(|| to_proto::bare(id))
    };
    let exceptions = exceptions.into_iter().map(describe).collect();
    let refused = refused.into_iter().map(|id| id.0).collect();
    Ok(pb::KeepAliveResponse { header: Some(ctx.header(header)), exceptions, refused })
}

/// Renews leases, and returns those that the response must list.
async fn exceptions(
    ctx: &Context,
    caller: &Caller,
    ids: Vec<LeaseId>,
    asked: &from_proto::Renewals,
    pace: Pace,
) -> Result<(Header, Renewals), Status> {
    let failed = |failure| super::failure(ctx, failure);
    let (header, mut renewals) = match asked.ttl {
        None if asked.expected_ttl.is_zero() => ctx.handle.renew_batch(ids, pace).await.map_err(failed)?,
        None => ctx.handle.renew(ids, pace).await.map_err(failed)?,
        ttl => {
            let renewal = Renewal { ids, ttl, at_least: Nanos::ZERO }.validate().map_err(Invalid::from)?;
            // The renewal may have renewal IDs, which are secret.
            let mut part = caller.part(Subject { leases: asked.ids.clone(), ttl, ..Subject::default() });
            let answered = ctx.handle.renew_as(renewal).await.map_err(failed);
            if let Ok((_, Renewals { ttl_changes, .. })) = &answered {
                part.subject.leases.clone_from(ttl_changes);
                part.subject.is_read = ttl_changes.is_empty();
            }
            part.end(answered.as_ref().map(|(header, _)| header.revision).map_err(Status::clone));
            answered?
        }
    };
    renewals.renewed.retain(|renewed| !renewed.is_whole || renewed.remaining < Some(asked.expected_ttl));
    Ok((header, renewals))
}

/// The same by the renewal IDs. A lease that is not found so has another secret or none, or has ended. Its own ID shows which of these it
/// is.
async fn exceptions_with(
    secret: &Secret,
    ctx: &Context,
    caller: &Caller,
    asked: &from_proto::Renewals,
    pace: Pace,
) -> Result<(Header, Renewals), Status> {
    let own_ids: BTreeMap<LeaseId, LeaseId> =
        asked.ids.iter().map(|id| (secret.renewal_id(*id), *id)).collect();
    let (mut header, first) = exceptions(ctx, caller, own_ids.keys().copied().collect(), asked, pace).await?;
    let mut refused: BTreeSet<LeaseId> = first.refused.iter().map(|id| own_ids[id]).collect();
    let results = first.renewed.into_iter().map(|renewed| Renewed { id: own_ids[&renewed.id], ..renewed });
    let (missing, mut renewed): (Vec<_>, Vec<_>) =
        results.partition(|renewed| renewed.remaining.is_none() && !refused.contains(&renewed.id));
    if !missing.is_empty() {
        // A stated delay applies to the whole request, so it must not begin again.
        let pace = if matches!(pace, Pace::Stated { .. }) { Pace::AT_ONCE } else { Pace::Unknown };
        let second;
        (header, second) =
            exceptions(ctx, caller, missing.iter().map(|renewed| renewed.id).collect(), asked, pace).await?;
        renewed.extend(second.renewed);
        refused.extend(second.refused);
    }
    let by_id: BTreeMap<LeaseId, Renewed> =
        renewed.into_iter().map(|renewed| (renewed.id, renewed)).collect();
    let renewed = asked.ids.iter().filter_map(|id| by_id.get(id).copied()).collect();
    Ok((header, Renewals { renewed, refused, ..Renewals::default() }))
}

#[cfg(test)]
mod tests;

//! The HTTP routes for leases, including the explanation of why a lease has ended.

use tenure_client::{
    LeaseId,
    leases::{ListRequest, State},
};
use tenure_reports::{self as reports, explain, paged, view};

use super::{reason, secrets::Secrets};
use crate::{
    http::{
        call::{Call, Query, Response, invalid_parameter, json},
        live::{self, One},
        pages::{Page, Paging},
    },
    problem::{Problem, Result},
};

pub(crate) async fn list(call: Call) -> Result<Response> {
    let query = &call.query;
    let paging = Paging::of(&call.query)?;
    let secrets = Secrets::of(&call);
    let ids = query.all("ids").flat_map(|ids| ids.split(',')).map(|id| id.parse().map(|LeaseId(id)| id));
    let (state, ended) = state(query)?;
    let request = ListRequest {
        ids: ids.collect::<Result<_, _>>().map_err(|why| invalid_parameter("ids", why))?,
        resource: query.bytes("resource"),
        holder: query.text("holder").unwrap_or_default().to_owned(),
        holder_prefix: query.text("holder_prefix").unwrap_or_default().to_owned(),
        state: state.into(),
        key_prefix: query.bytes("key_prefix"),
        parent: query.parsed::<LeaseId>("parent")?.map_or(0, |parent| parent.0),
        ended,
        waiting: query.switch("waiting")?,
        contains: query.short("contains")?,
        with_claims: query.switch("with_claims")?,
        caches: query.switch("caches")?,
        by_time_left: query.switch("by_time_left")?,
        limit: paging.limit as u32,
        page: paging.start.into(),
        ..ListRequest::default()
    };
    if request.waiting && ended {
        return Err(invalid_parameter("waiting", "ended leases do not wait"));
    }
    secrets.check(&request.key_prefix)?;
    secrets.check_lock(&request.resource)?;
    live::respond(&call, move |agent| {
        let request = request.clone();
        async move {
            let mut page = Page::from(paged::leases(&agent.client, request).await?);
            page.rows.iter_mut().for_each(|lease| secrets.hide_keys(lease));
            Ok(page)
        }
    })
    .await
}

/// The requested state, and whether the list has ended leases.
fn state(query: &Query) -> Result<(State, bool)> {
    let ended = query.switch("ended")?;
    match query.text("state").map(view::lease_state_of) {
        None => Ok((State::Unspecified, ended)),
        Some(None) => Err(invalid_parameter("state", "use active, pending, late, expired or revoked")),
        Some(Some(state @ (State::Expired | State::Revoked))) => Ok((state, true)),
        Some(Some(_)) if ended => Err(invalid_parameter("state", "ended leases are expired or revoked")),
        Some(Some(state)) => Ok((state, false)),
    }
}

pub(crate) async fn read(call: Call) -> Result<Response> {
    let id = id(&call)?;
    let secrets = Secrets::of(&call);
    let limit = call.query.parsed("limit")?.unwrap_or(usize::MAX);
    live::respond(&call, move |agent| async move {
        let mut lease = reports::leases::with_keys(&agent.client, id).await?;
        secrets.hide_keys(&mut lease);
        if let Some(keys) = &mut lease.keys {
            keys.truncate(limit);
        }
        Ok(One(lease))
    })
    .await
}

pub(crate) async fn explain(call: Call) -> Result<Response> {
    let mut explanation = explain::explain(&call.agent.client, id(&call)?).await?;
    Secrets::of(&call).hide_keys(&mut explanation.lease);
    Ok(json(&explanation))
}

pub(crate) async fn revoke(mut call: Call) -> Result<Response> {
    let id = id(&call)?;
    let reason = reason(&mut call).await?;
    let mut revoked = None;
    call.agent.client.revoke_any(&[id], &reason, |_, response| revoked = Some(response)).await?;
    match revoked.filter(|response| response.not_found.is_empty()) {
        Some(response) => Ok(json(&view::Revoked::new(response.header, id))),
        None => Err(Problem::not_found(format!("lease {id} has ended, or never existed"))),
    }
}

fn id(call: &Call) -> Result<LeaseId> {
    call.path[0].parse().map_err(|why| Problem::invalid(format!("the ID of the lease: {why}")))
}

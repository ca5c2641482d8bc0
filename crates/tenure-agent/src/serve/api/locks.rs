//! Locks and their queues. A name can contain any bytes, so it is a parameter.

use bytes::Bytes;

use super::{reason, secrets::Secrets};
use crate::{
    reports::{
        ReportError,
        locks::{self, Target},
    },
    serve::{
        call::{Call, Response, invalid_parameter, json},
        live,
        pages::Paging,
        problem::{Problem, Result},
    },
    view,
};

pub(in crate::serve) async fn list(call: Call) -> Result<Response> {
    let (paging, prefix) = (Paging::of(&call.query)?, call.query.bytes("prefix"));
    live::respond(&call, move |agent| {
        let (paging, prefix) = (paging.clone(), prefix.clone());
        async move {
            let locks =
                locks::list(&agent.client).await?.into_iter().filter(|lock| lock.name.0.starts_with(&prefix));
            Ok(paging.cut(locks, |lock| lock.name.0.to_vec()))
        }
    })
    .await
}

pub(in crate::serve) async fn queue(call: Call) -> Result<Response> {
    let (name, paging) = (name(&call)?, Paging::of(&call.query)?);
    live::respond(&call, move |agent| {
        let (name, paging) = (name.clone(), paging.clone());
        async move {
            let leases = match locks::queue(&agent.client, &name).await {
                Err(ReportError::Free { .. }) => Vec::new(),
                queue => queue?.leases,
            };
            let place = |lease: &tenure_client::leases::Lease| {
                let token =
                    lease.claims.iter().find(|claim| claim.resource == name).map_or(0, |claim| claim.token);
                [token.to_be_bytes(), lease.id.to_be_bytes()].concat()
            };
            let page = paging.cut(leases, place);
            Ok(page.with_rows(page.rows.iter().map(|lease| view::Lease::of(lease.clone(), false)).collect()))
        }
    })
    .await
}

/// It needs the token that the caller saw, so that it never hits a later holder.
pub(in crate::serve) async fn take_away(mut call: Call) -> Result<Response> {
    let name = name(&call)?;
    let token = call
        .query
        .parsed("token")?
        .ok_or_else(|| invalid_parameter("token", "is missing; use the holder's fencing token"))?;
    let reason = reason(&mut call).await?.parse().map_err(Problem::invalid)?;
    let broken = locks::break_lock(&call.agent.client, &name, Target::Token(token), &reason).await?;
    Ok(json(&broken.taken.into_iter().map(|taken| view::Lease::of(taken.lease, false)).collect::<Vec<_>>()))
}

fn name(call: &Call) -> Result<Bytes> {
    call.query.required("name")?;
    let name = call.query.bytes("name");
    Secrets::of(call).check_lock(&name)?;
    Ok(name)
}

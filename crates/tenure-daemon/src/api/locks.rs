//! The HTTP routes for locks and their queues. The name of a lock can contain any bytes, so it is a query parameter and not part of the
//! path.

use bytes::Bytes;
use tenure_client::leases::ListQueuesRequest;
use tenure_reports::{
    locks::{self, Place, Target},
    paged, view,
};

use super::{reason, secrets::Secrets};
use crate::{
    http::{
        call::{Call, Response, invalid_parameter, json},
        live::{self, One},
        pages::{Page, Paging},
    },
    problem::{Problem, Result},
};

pub(crate) async fn list(call: Call) -> Result<Response> {
    let paging = Paging::of(&call.query)?;
    let secrets = Secrets::of(&call);
    let request = ListQueuesRequest {
        prefix: call.query.bytes("prefix"),
        contended: call.query.switch("contended")?,
        contains: call.query.short("contains")?,
        limit: paging.limit as u32,
        page: paging.start.into(),
    };
    secrets.check(&request.prefix)?;
    let has_dates = call.query.switch("dates")?;
    live::respond(&call, move |agent| {
        let request = request.clone();
        async move {
            let (mut locks, next) = paged::locks(&agent.client, request).await?;
            locks.retain(|lock| secrets.check_lock(&lock.name.0).is_ok());
            let rows = match has_dates {
                true => agent.lock_starts.date(&agent.client, locks).await?,
                false => locks.into_iter().map(Into::into).collect(),
            };
            Ok(Page::new(rows, &next))
        }
    })
    .await
}

pub(crate) async fn queue(call: Call) -> Result<Response> {
    let name = name(&call)?;
    let Paging { limit, start } = Paging::of(&call.query)?;
    let from = Place::from_bytes(&start)
        .ok_or_else(|| invalid_parameter("page", "use the header Tenure-Next-Page of a response"))?;
    let secrets = Secrets::of(&call);
    live::respond(&call, move |agent| {
        let name = name.clone();
        async move {
            let mut page = Page::from(paged::queue(&agent.client, &name, from, limit).await?);
            page.rows.iter_mut().for_each(|queued| secrets.hide_keys(&mut queued.lease));
            Ok(page)
        }
    })
    .await
}

pub(crate) async fn history(call: Call) -> Result<Response> {
    let name = name(&call)?;
    live::respond(&call, move |agent| {
        let name = name.clone();
        async move { Ok(One(locks::history(&agent.client, &name).await?)) }
    })
    .await
}

/// Takes a lock from its holder. The caller names the token that it saw, so that it never hits a later holder.
pub(crate) async fn take_away(mut call: Call) -> Result<Response> {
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

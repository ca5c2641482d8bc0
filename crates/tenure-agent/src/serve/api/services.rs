//! The service list as `tenure service` shows it.

use std::sync::Arc;

use futures_util::stream;
use serde::Serialize;

use super::{expected_lease, with_age};
use crate::{
    reports,
    serve::{
        copies::catalog::{List, Scope},
        http::{
            call::{Call, Response, json},
            events::{self, Event},
            pages::{Page, Paging},
        },
        local::split_id,
        problem::{Problem, Result},
    },
    services::{Instance, check_name},
    view,
};

pub(in crate::serve) async fn list(call: Call) -> Result<Response> {
    let prefix = call.query.text("prefix").unwrap_or_default().to_owned();
    let wants_all = !call.query.switch("unhealthy")?;
    respond(&call, None, move |list, paging| {
        let counts =
            reports::services::counts(list.instances().filter(|one| one.service.starts_with(&prefix)));
        let counts = counts.into_iter().filter(|counts| wants_all || counts.critical + counts.late > 0);
        paging.cut(counts, |counts| counts.service.clone().into())
    })
    .await
}

pub(in crate::serve) async fn instances(call: Call) -> Result<Response> {
    let name = call.path[0].clone();
    check_name(&name).map_err(Problem::invalid)?;
    let state = call.query.text("state").map(str::to_owned);
    if state.as_deref().is_some_and(|state| !["healthy", "critical", "late", "maintenance"].contains(&state))
    {
        return Err(Problem::invalid("parameter state: use healthy, critical, late or maintenance"));
    }
    respond(&call, Some(&call.path[0]), move |list, paging| {
        let is_wanted = |one: &&Instance| {
            one.service == name && state.as_ref().is_none_or(|state| state == view::service_state(one.state))
        };
        let page = paging.cut(list.of_service(&name).filter(is_wanted), |one| one.id.clone().into());
        page.with_rows(page.rows.iter().map(|one| view::Instance::from((*one).clone())).collect())
    })
    .await
}

/// A stream has an event with the page for each change of it.
async fn respond<T: Serialize>(
    call: &Call,
    service: Option<&str>,
    page: impl Fn(&List, &Paging) -> Page<T> + Send + Sync + 'static,
) -> Result<Response> {
    let (paging, catalog) = (Paging::of(&call.query)?, Arc::clone(&call.agent.catalog));
    let age = catalog.age(service).await?;
    if !events::is_wanted(call) {
        return Ok(with_age(page(&catalog.list(), &paging).respond(), age));
    }
    let mut subscription = catalog.subscribe(service.map_or(Scope::Everything, Scope::service));
    subscription.index.mark_changed();
    let read = move || Event::new(&page(&catalog.list(), &paging).rows);
    let pages = stream::unfold((subscription, read, None), async |(mut subscription, read, sent)| {
        loop {
            subscription.index.changed().await.ok()?;
            let event = read();
            if sent.as_ref() != Some(&event) {
                return Some((Ok(event.clone()), (subscription, read, Some(event))));
            }
        }
    });
    Ok(with_age(events::respond(call, pages)?, age))
}

pub(in crate::serve) async fn deregister(call: Call) -> Result<Response> {
    check_lease(&call).await?;
    let (agent, service, id) = (&call.agent, &call.path[0], &call.path[1]);
    let own_id = split_id(id).0;
    match agent.local.own(own_id).filter(|own| (&own.service, &own.id) == (service, id)) {
        Some(_) => drop(agent.local.deregister(own_id).await?),
        None => agent.services.deregister(service, id).await?,
    }
    done(&call, "deregistered", |found| found.is_none()).await
}

pub(in crate::serve) async fn start_maintenance(mut call: Call) -> Result<Response> {
    let reason = super::reason(&mut call).await?;
    check_lease(&call).await?;
    call.agent.services.start_maintenance(&call.path[0], &call.path[1], &reason).await?;
    done(&call, "in maintenance", |found| found.is_none_or(|one| one.maintenance.is_some())).await
}

pub(in crate::serve) async fn end_maintenance(call: Call) -> Result<Response> {
    check_lease(&call).await?;
    call.agent.services.end_maintenance(&call.path[0], &call.path[1]).await?;
    done(&call, "in service", |found| found.is_none_or(|one| one.maintenance.is_none())).await
}

async fn check_lease(call: &Call) -> Result<()> {
    let Some(expected) = expected_lease(call)? else { return Ok(()) };
    if call.agent.services.lease_of(&call.path[0], &call.path[1]).await? != expected {
        return Err(Problem::conflict(format!(
            "the instance has registered again, and no longer has lease {expected}"
        )));
    }
    Ok(())
}

async fn done(call: &Call, status: &'static str, is_done: fn(Option<&Instance>) -> bool) -> Result<Response> {
    let (service, id) = (&call.path[0], &call.path[1]);
    call.agent.catalog.wait_until_visible(service, id, is_done).await;
    Ok(json(&view::ServiceChange::new(service, id, status)))
}

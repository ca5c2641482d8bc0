//! The HTTP routes for services and their instances, with the JSON of `tenure service`.

mod row;
mod selection;

use std::sync::Arc;

use futures_util::stream;
use serde::Serialize;
use tenure_agent::services::{Instance, check_name};
use tenure_reports::view;

use self::{row::Row, selection::Selection};
use super::{expected_lease, removals, with_age};
use crate::{
    copies::catalog::{Catalog, List, Scope},
    http::{
        call::{Call, Response, json},
        events::{self, Event},
        live,
        pages::{Page, Paging},
    },
    local::split_id,
    problem::{Problem, Result},
};

pub(crate) async fn list(call: Call) -> Result<Response> {
    if call.query.switch("lost")? {
        return removals::lost(&call).await;
    }
    let selection = Selection::of(&call.query)?;
    respond(&call, None, move |list, paging| selection.services(list, paging)).await
}

pub(crate) async fn instances(call: Call) -> Result<Response> {
    let name = call.path[0].clone();
    check_name(&name).map_err(Problem::invalid)?;
    let selection = Selection::of(&call.query)?;
    let has_checks = call.query.switch("checks")?;
    if call.query.switch("since")? {
        return instances_with_since(&call, selection, has_checks).await;
    }
    respond(&call, Some(&call.path[0]), move |list, paging| {
        selection.instances(list, &name, paging).map(|one| Row::new(list, one, has_checks))
    })
    .await
}

/// The copy has no times, so this needs the cluster.
async fn instances_with_since(call: &Call, selection: Selection, has_checks: bool) -> Result<Response> {
    let name = call.path[0].clone();
    let paging = Paging::of(&call.query)?;
    live::respond(call, move |agent| {
        let name = name.clone();
        let paging = paging.clone();
        let selection = selection.clone();
        async move {
            agent.catalog.age(Some(&name)).await?;
            let found = selection.instances(&agent.catalog.list(), &name, &paging).map(Instance::clone);
            let found = unless_unknown(&agent.catalog, Some(&name), found)?;
            let mut rows: Vec<_> =
                found.rows.iter().map(|one| Row::new(&agent.catalog.list(), one, has_checks)).collect();
            row::add_since(&agent.client, &found.rows, &mut rows).await?;
            Ok(found.with_rows(rows))
        }
    })
    .await
}

/// A stream has an event with the page for each change of it.
async fn respond<T: Serialize>(
    call: &Call,
    service: Option<&str>,
    page: impl Fn(&List, &Paging) -> Page<T> + Send + Sync + 'static,
) -> Result<Response> {
    let mut paging = Paging::of(&call.query)?;
    if service.is_some() && call.query.switch("all")? {
        paging.limit = usize::MAX;
    }
    let catalog = Arc::clone(&call.agent.catalog);
    let age = catalog.ask(service).await?;
    let first = page(&catalog.list(), &paging);
    let first = unless_unknown(&catalog, service, first)?;
    if !events::is_wanted(call) {
        return Ok(with_age(first.respond(), age));
    }
    let mut subscription = catalog.subscribe(service.map_or(Scope::Everything, Scope::service));
    subscription.index.mark_changed();
    let service = service.map(str::to_owned);
    let read = move || {
        let next = page(&catalog.list(), &paging);
        unless_unknown(&catalog, service.as_deref(), next).map(|next| Event::new(&next.rows))
    };
    let pages = stream::unfold((subscription, read, None), async |(mut subscription, read, sent)| {
        loop {
            subscription.index.changed().await.ok()?;
            // The caller gets the reason when it reconnects.
            let event = read().ok()?;
            if sent.as_ref() != Some(&event) {
                return Some((Ok(event.clone()), (subscription, read, Some(event))));
            }
        }
    });
    Ok(with_age(events::respond(call, pages)?, age))
}

/// Refuses an empty page if the agent does not know all instances.
fn unless_unknown<T>(catalog: &Catalog, service: Option<&str>, page: Page<T>) -> Result<Page<T>> {
    if page.rows.is_empty() {
        catalog.require_copy(service)?;
    }
    Ok(page)
}

pub(crate) async fn deregister(call: Call) -> Result<Response> {
    check_lease(&call).await?;
    let agent = &call.agent;
    let service = &call.path[0];
    let id = &call.path[1];
    let own_id = split_id(id).0;
    match agent.local.own(own_id).filter(|own| (&own.service, &own.id) == (service, id)) {
        Some(_) => drop(agent.local.deregister(own_id).await?),
        None => agent.services.deregister(service, id).await?,
    }
    done(&call, "deregistered", |found| found.is_none()).await
}

pub(crate) async fn start_maintenance(mut call: Call) -> Result<Response> {
    let reason = super::reason(&mut call).await?;
    check_lease(&call).await?;
    call.agent.services.start_maintenance(&call.path[0], &call.path[1], &reason).await?;
    done(&call, "in maintenance", |found| found.is_none_or(|one| one.maintenance.is_some())).await
}

pub(crate) async fn end_maintenance(call: Call) -> Result<Response> {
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
    let service = &call.path[0];
    let id = &call.path[1];
    call.agent.catalog.wait_until_visible(service, id, is_done).await;
    Ok(json(&view::ServiceChange::new(service, id, status)))
}

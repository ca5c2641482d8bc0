//! The HTTP routes that list recently removed instances, and services that have lost all their instances. The newest come first.

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

use serde::Serialize;
use tenure_agent::services::{Removal, Why, check_name};
use tenure_reports::view;
use tenure_text::show::date;

use super::now_unix_ms;
use crate::{
    context::Context,
    http::{
        call::{Call, Response, invalid_parameter},
        live,
        pages::{Page, Paging},
    },
    problem::Result,
};

#[derive(Serialize)]
struct Removed {
    service: String,
    id: String,
    why: Why,
    lease: String,
    end: view::End,
}

/// A service whose last instance has failed.
#[derive(Serialize)]
struct Lost {
    service: String,
    /// How many have failed recently.
    instances: usize,
    at: String,
}

/// The removed instances of one service, newest first. There is at least one.
type Group = Vec<Arc<Removal>>;

pub(crate) async fn instances(call: Call) -> Result<Response> {
    let paging = Paging::of(&call.query)?;
    let service = call.query.required("service")?.to_owned();
    check_name(&service).map_err(|why| invalid_parameter("service", why))?;
    let id = call.query.text("id").map(str::to_owned);
    live::respond(&call, move |agent| {
        let paging = paging.clone();
        let service = service.clone();
        let id = id.clone();
        async move {
            let mut found = absent(&agent, Some(&service)).await?;
            found.retain(|one| id.as_ref().is_none_or(|id| *id == one.id));
            Ok(page(&paging, found))
        }
    })
    .await
}

/// The last instance of each service that has none now.
pub(crate) async fn services(call: Call) -> Result<Response> {
    respond_with_services(&call, |paging, groups| {
        page(paging, groups.iter().map(|group| Arc::clone(&group[0])).collect())
    })
    .await
}

pub(super) async fn lost(call: &Call) -> Result<Response> {
    respond_with_services(call, |paging, groups| lost_page(paging, groups, now_unix_ms())).await
}

fn lost_page(paging: &Paging, mut groups: Vec<Group>, now_unix_ms: i64) -> Page<Lost> {
    let has_failed = |one: &Removal| one.is_failure() && one.is_recent(now_unix_ms);
    groups.retain(|group| has_failed(&group[0]));
    paging.sort_and_cut(groups, |group| newest_first(&group[0])).map(|group| Lost {
        service: group[0].service.clone(),
        instances: group.iter().filter(|one| has_failed(one)).count(),
        at: date(group[0].end.at_unix_ms),
    })
}

/// `page` gets a group for each service without instances.
async fn respond_with_services<T: Serialize + Send + 'static>(
    call: &Call,
    page: fn(&Paging, Vec<Group>) -> Page<T>,
) -> Result<Response> {
    let paging = Paging::of(&call.query)?;
    let prefix = call.query.text("prefix").unwrap_or_default().to_owned();
    live::respond(call, move |agent| {
        let paging = paging.clone();
        let prefix = prefix.clone();
        async move {
            let mut groups = BTreeMap::<String, Group>::new();
            for one in absent(&agent, None).await? {
                groups.entry(one.service.clone()).or_default().push(one);
            }
            let list = agent.catalog.list();
            groups.retain(|name, _| {
                name.starts_with(&prefix) && list.of_service(name).all(|one| one.service != *name)
            });
            Ok(page(&paging, groups.into_values().collect()))
        }
    })
    .await
}

/// The last removal of each instance that has not come back, in one service or in all.
async fn absent(agent: &Context, service: Option<&str>) -> Result<Vec<Arc<Removal>>> {
    agent.catalog.age(service).await?;
    let all = agent.removals.list().await?;
    let list = agent.catalog.list();
    let mut seen = HashSet::new();
    let wanted = all.iter().filter(|one| service.is_none_or(|name| name == one.service));
    let last = wanted.filter(|&one| seen.insert((&one.service, &one.id)));
    Ok(last.filter(|one| list.instance(&one.service, &one.id).is_none()).cloned().collect())
}

fn page(paging: &Paging, removals: Vec<Arc<Removal>>) -> Page<Removed> {
    paging.sort_and_cut(removals, |one| newest_first(one)).map(|one| {
        let Removal { service, id, why, lease, end, .. } = Arc::unwrap_or_clone(one);
        Removed { service, id, why, lease: lease.to_string(), end: end.into() }
    })
}

fn newest_first(one: &Removal) -> Vec<u8> {
    [&(!one.end.revision).to_be_bytes()[..], one.service.as_bytes(), b"/", one.id.as_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use tenure_client::{LeaseId, leases::End};

    use super::*;

    #[test]
    fn a_service_is_lost_for_an_hour_after_its_last_instance_has_failed() {
        let count = |removals: &[(Why, i64)]| {
            let removal = |&(why, minutes_ago): &(Why, i64)| {
                let end = End { at_unix_ms: -minutes_ago * 60_000, ..End::default() };
                Arc::new(Removal {
                    service: "web".into(),
                    id: "a".into(),
                    why,
                    lease: LeaseId(1),
                    granted_at_unix_ms: 0,
                    had_grace: false,
                    end,
                })
            };
            let paging = Paging { limit: 1, start: Vec::new() };
            lost_page(&paging, vec![removals.iter().map(removal).collect()], 0)
                .rows
                .pop()
                .map(|lost| lost.instances)
        };
        assert_eq!(
            count(&[(Why::Expired, 1), (Why::Revoked, 2), (Why::ChecksFailed, 59), (Why::Expired, 61)]),
            Some(2)
        );
        assert_eq!(count(&[(Why::Deregistered, 1), (Why::Expired, 2)]), None);
        assert_eq!(count(&[(Why::Expired, 61)]), None);
    }
}

//! Which services and instances a request asks for, and in which order.

use std::collections::HashSet;

use tenure_agent::services::{Instance, State};
use tenure_reports::{self as reports, view};

use crate::{
    copies::{
        catalog::List,
        instance::{has_tag, status},
    },
    http::{
        call::{Query, invalid_parameter},
        pages::{Page, Paging},
    },
    problem::Result,
};

#[derive(Clone)]
pub(super) struct Selection {
    prefix: String,
    id: Option<String>,
    state: Option<String>,
    tags: Vec<String>,
    only_unhealthy: bool,
    only_warning: bool,
    is_worst_first: bool,
}

impl Selection {
    pub(super) fn of(query: &Query) -> Result<Selection> {
        let state = query.text("state");
        if state.is_some_and(|state| !["healthy", "critical", "late", "maintenance"].contains(&state)) {
            return Err(invalid_parameter("state", "use healthy, critical, late or maintenance"));
        }
        Ok(Selection {
            prefix: query.text("prefix").unwrap_or_default().to_owned(),
            id: query.text("id").map(str::to_owned),
            state: state.map(str::to_owned),
            tags: query.all("tag").map(str::to_owned).collect(),
            only_unhealthy: query.switch("unhealthy")?,
            only_warning: query.switch("warning")?,
            is_worst_first: query.switch("worst_first")?,
        })
    }

    /// The services that have a matching instance. All their instances are counted.
    pub(super) fn services(&self, list: &List, paging: &Paging) -> Page<view::Service> {
        let matching =
            list.instances().filter(|one| one.service.starts_with(&self.prefix) && self.matches(one));
        let names: HashSet<_> = matching.map(|one| &one.service).collect();
        let counts = reports::services::counts(list.instances().filter(|one| names.contains(&one.service)));
        if !self.is_worst_first {
            return paging.cut(counts, |one| one.service.clone().into());
        }
        paging.sort_and_cut(counts, |one| {
            [&service_rank(one).to_be_bytes()[..], one.service.as_bytes()].concat()
        })
    }

    pub(super) fn instances<'a>(
        &self,
        list: &'a List,
        service: &'a str,
        paging: &Paging,
    ) -> Page<&'a Instance> {
        let matching = list.of_service(service).filter(|one| one.service == service && self.matches(one));
        if !self.is_worst_first {
            return paging.cut(matching, |one| one.id.clone().into());
        }
        paging.sort_and_cut(matching.collect(), |one| [&[instance_rank(one)][..], one.id.as_bytes()].concat())
    }

    fn matches(&self, one: &Instance) -> bool {
        self.id.as_ref().is_none_or(|id| *id == one.id)
            && self.state.as_ref().is_none_or(|state| state == view::service_state(one.state))
            && self.tags.iter().all(|tag| has_tag(one, tag))
            && (!self.only_unhealthy || matches!(one.state, State::Critical | State::Late))
            && (!self.only_warning || has_warning(one))
    }
}

/// The share of healthy instances. Services without a failure come after all others, even if they are in maintenance.
fn service_rank(counts: &view::Service) -> u64 {
    const WHOLE: u64 = 1 << 32;
    let failed = counts.critical + counts.late;
    let share = counts.healthy as u64 * WHOLE / (counts.healthy + failed + counts.maintenance) as u64;
    if failed > 0 { share } else { WHOLE + share }
}

fn instance_rank(instance: &Instance) -> u8 {
    match instance.state {
        State::Critical => 0,
        State::Late => 1,
        State::Healthy if has_warning(instance) => 2,
        State::Maintenance => 3,
        State::Healthy => 4,
    }
}

fn has_warning(instance: &Instance) -> bool {
    instance.state == State::Healthy && status(instance) == "warning"
}

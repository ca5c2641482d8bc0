//! An instance with the details that a request can ask for: its checks, and since when it has its state.

use std::{collections::HashMap, ops::Not};

use serde::Serialize;
use tenure_agent::services::Instance;
use tenure_client::Client;
use tenure_reports::{dates, view};
use tenure_text::show::date;

use crate::{
    api::{check::Check, now_unix_ms},
    copies::catalog::List,
    problem::Result,
    records::state_start::{StateStart, state_starts},
};

#[derive(Serialize)]
pub(super) struct Row {
    #[serde(flatten)]
    instance: view::Instance,
    #[serde(skip_serializing_if = "Option::is_none")]
    checks: Option<Vec<Check>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    since: Option<String>,
    #[serde(skip_serializing_if = "Not::not")]
    unconfirmed: bool,
}

impl Row {
    pub(super) fn new(list: &List, instance: &Instance, has_checks: bool) -> Row {
        let listed = list.instance(&instance.service, &instance.id);
        let unconfirmed = listed.is_some_and(|one| one.is_unconfirmed);
        let checks = listed.filter(|_| has_checks).map(Check::all_of);
        Row { instance: instance.clone().into(), checks, since: None, unconfirmed }
    }
}

/// Sets `since` in the rows of these instances, if the cluster knows it.
pub(super) async fn add_since(client: &Client, instances: &[Instance], rows: &mut [Row]) -> Result<()> {
    let state_starts = state_starts(client, instances).await?;
    let now = now_unix_ms();
    let revisions: Vec<_> = (state_starts.iter().flatten())
        .filter_map(|state_start| match state_start {
            StateStart::Revision(revision) => Some(*revision),
            StateStart::AgoMs(_) => None,
        })
        .collect();
    let times = dates::of(client, &revisions).await?;
    let times: HashMap<_, _> = revisions.into_iter().zip(times).collect();
    for (row, state_start) in rows.iter_mut().zip(state_starts) {
        let unix_ms = state_start.and_then(|state_start| match state_start {
            StateStart::Revision(revision) => *times.get(&revision)?,
            StateStart::AgoMs(ago_ms) => Some(now.saturating_sub_unsigned(ago_ms)),
        });
        row.since = unix_ms.map(date);
    }
    Ok(())
}

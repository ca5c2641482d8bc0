//! The HTTP routes for scheduled jobs and their runs.

use tenure_agent::cron;
use tenure_reports::jobs;

use crate::{
    http::{
        call::{Call, Response},
        live,
        pages::{Page, Paging},
    },
    problem::Result,
};

pub(crate) async fn list(call: Call) -> Result<Response> {
    let paging = Paging::of(&call.query)?;
    let prefix = call.query.text("prefix").unwrap_or_default().to_owned();
    live::respond(&call, move |agent| {
        let paging = paging.clone();
        let prefix = prefix.clone();
        async move {
            let first = String::from_utf8_lossy(&paging.start);
            let (jobs, next) = jobs::page(&agent.client, &prefix, &first, paging.limit).await?;
            Ok(Page::new(jobs, next.unwrap_or_default().as_bytes()))
        }
    })
    .await
}

pub(crate) async fn runs(call: Call) -> Result<Response> {
    let paging = Paging::of(&call.query)?;
    let job = call.path[0].clone();
    live::respond(&call, move |agent| {
        let paging = paging.clone();
        let job = job.clone();
        async move {
            Ok(paging.cut(jobs::runs(&agent.client, &job).await?, |run| {
                run.listing.record.scheduled.to_be_bytes().into()
            }))
        }
    })
    .await
}

pub(crate) async fn timeline(call: Call) -> Result<Response> {
    let paging = Paging::of(&call.query)?;
    let job = call.path[0].clone();
    live::respond(&call, move |agent| {
        let paging = paging.clone();
        let job = job.clone();
        async move {
            let runs = jobs::runs(&agent.client, &job).await?;
            let entries = jobs::timeline(runs, &cron::status(&agent.client, &job).await?.missed);
            Ok(paging.cut(entries.into_iter().rev(), |entry| (!entry.time()).to_be_bytes().into()))
        }
    })
    .await
}

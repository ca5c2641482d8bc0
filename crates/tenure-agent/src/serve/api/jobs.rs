//! Scheduled jobs and their runs.

use crate::{
    reports::jobs,
    serve::{
        call::{Call, Response},
        live,
        pages::Paging,
        problem::Result,
    },
};

pub(in crate::serve) async fn list(call: Call) -> Result<Response> {
    let (paging, prefix) =
        (Paging::of(&call.query)?, call.query.text("prefix").unwrap_or_default().to_owned());
    live::respond(&call, move |agent| {
        let (paging, prefix) = (paging.clone(), prefix.clone());
        async move {
            let jobs = jobs::list(&agent.client)
                .await?
                .into_iter()
                .filter(|job| job.status.listed.job.starts_with(&prefix));
            Ok(paging.cut(jobs, |job| job.status.listed.job.clone().into()))
        }
    })
    .await
}

pub(in crate::serve) async fn runs(call: Call) -> Result<Response> {
    let (paging, job) = (Paging::of(&call.query)?, call.path[0].clone());
    live::respond(&call, move |agent| {
        let (paging, job) = (paging.clone(), job.clone());
        async move {
            Ok(paging.cut(jobs::runs(&agent.client, &job).await?, |run| {
                run.listing.record.scheduled.to_be_bytes().into()
            }))
        }
    })
    .await
}

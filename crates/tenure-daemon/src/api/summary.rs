//! The HTTP route that returns the key figures of the cluster, for the console's overview.

use tenure_reports::summary;

use crate::{
    http::{
        call::{Call, Response},
        live::{self, One},
    },
    problem::{Problem, Result},
};

pub(crate) async fn read(call: Call) -> Result<Response> {
    live::respond(&call, |agent| async move {
        let summary = summary::read(&agent.client).await?;
        summary.map(One).ok_or_else(|| Problem::unavailable("the cluster has no leader"))
    })
    .await
}

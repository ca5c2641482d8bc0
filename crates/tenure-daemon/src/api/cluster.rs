//! The HTTP routes for the cluster's members, its leader, and backups.

use futures_util::stream;
use http_body_util::{BodyExt, StreamBody};
use hyper::{
    body::Frame,
    header::{CONTENT_DISPOSITION, CONTENT_TYPE, HeaderValue},
};
use tenure_reports::{members, status};

use crate::{
    http::{
        call::{Builder, Call, Response, json},
        live::{self, One},
    },
    problem::{Problem, Result},
};

pub(crate) async fn read(call: Call) -> Result<Response> {
    live::respond(&call, |agent| async move {
        Ok(One(status::cluster_through(&agent.status_client, &agent.member_connections).await?))
    })
    .await
}

pub(crate) async fn move_leader(mut call: Call) -> Result<Response> {
    let mut fields = call.fields().await?;
    let wanted: String = fields.required("member")?;
    let from: String = fields.or_default("from")?;
    fields.finish()?;
    let client = &call.agent.client;
    if !from.is_empty() {
        let leader = format!("{:016x}", client.status().await?.leader);
        if leader != from {
            return Err(Problem::conflict(format!("field from: the leader is now {leader}, not {from:?}")));
        }
    }
    let list = client.member_list(false).await?;
    let to = list
        .members
        .iter()
        .find(|one| one.name == wanted || format!("{:016x}", one.id) == wanted)
        .map(|one| one.id);
    let to = to.ok_or_else(|| {
        Problem::not_found(format!("field member: no member has the ID or name {wanted:?}"))
    })?;
    Ok(json(&members::move_leader(client, list, to).await?))
}

/// If the backup fails, the response breaks off, so the client does not take it for complete.
pub(crate) async fn backup(call: Call) -> Result<Response> {
    let waiting = call.agent.start_waiting()?;
    let mut snapshot = call.agent.client.snapshot().await?;
    // A refusal arrives in place of the first part.
    let first = snapshot.next().await?;
    let parts = stream::try_unfold((first, snapshot, waiting), async |(part, mut snapshot, waiting)| {
        let Some(part) = part else { return Ok::<_, Problem>(None) };
        Ok(Some((Frame::data(part.blob), (snapshot.next().await?, snapshot, waiting))))
    });
    Ok(Response::new(StreamBody::new(parts).boxed_unsync())
        .with(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"))
        .with(CONTENT_DISPOSITION, HeaderValue::from_static("attachment; filename=\"tenure.backup\"")))
}

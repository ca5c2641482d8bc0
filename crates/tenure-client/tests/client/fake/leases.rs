//! The service `tenure.v1.Leases` of the fake member. It records requests, and responds as the test's script says.

use std::time::Duration;

use tenure_proto::{
    leases::{self as pb, leases_server::Leases},
    limits::TTL_MS_MIN,
};
use tokio_stream::StreamExt;
use tonic::{Request, Response, Status, Streaming, codegen::BoxStream};

use super::Member;

/// How the member responds to requests of `tenure.v1`, and which ones it has received.
#[derive(Debug, Default)]
pub struct Table {
    /// Like etcd, the member does not know the service.
    pub is_missing: bool,
    pub grants: Vec<pb::NewLease>,
    /// The number of grants whose response is lost.
    pub grants_to_lose: usize,
    pub renewals: Vec<pb::KeepAliveRequest>,
    /// The delay before a renewal is answered.
    pub renewal_delay: Duration,
    /// The error with which the next renewal ends its stream.
    pub renewal_error: Option<Status>,
    /// In the responses to renewals.
    pub exceptions: Vec<pb::Lease>,
    /// The IDs that the responses to renewals report as refused.
    pub refused: Vec<i64>,
    /// In the responses to lists.
    pub leases: Vec<pb::Lease>,
    /// The messages of the next watch. Then it ends, like that of a member that shuts down.
    pub changes: Vec<pb::WatchResponse>,
    pub watches: Vec<pb::WatchRequest>,
}

#[tonic::async_trait]
impl Leases for Member {
    async fn grant(&self, request: Request<pb::GrantRequest>) -> Result<Response<pb::GrantResponse>, Status> {
        let header = self.header();
        let mut script = self.script();
        let table = &mut script.table;
        if table.is_missing {
            return Err(Status::unimplemented("unknown service tenure.v1.Leases"));
        }
        let leases = request.into_inner().leases;
        table.grants.extend(leases.iter().cloned());
        if table.grants_to_lose > 0 {
            table.grants_to_lose -= 1;
            return Err(Status::unavailable("etcdserver: leader changed"));
        }
        let granted = |pb::NewLease { id, ttl_ms, .. }: pb::NewLease| {
            let result = if ttl_ms < TTL_MS_MIN {
                let message = format!("ttl_ms is {ttl_ms}; the minimum is {TTL_MS_MIN}");
                pb::result::Result::Refusal(pb::Refusal { code: 3, message, ..pb::Refusal::default() })
            } else {
                let lease = pb::Lease { id, ttl_ms, remaining_ms: ttl_ms, ..pb::Lease::default() };
                pb::result::Result::Lease(lease)
            };
            pb::Result { result: Some(result) }
        };
        let results = leases.into_iter().map(granted).collect();
        Ok(Response::new(pb::GrantResponse { header, results }))
    }

    async fn report_exit(
        &self,
        _: Request<pb::ReportExitRequest>,
    ) -> Result<Response<pb::ReportExitResponse>, Status> {
        Err(Status::unimplemented("the fake has no release tokens"))
    }

    async fn keep_alive(
        &self,
        request: Request<Streaming<pb::KeepAliveRequest>>,
    ) -> Result<Response<BoxStream<pb::KeepAliveResponse>>, Status> {
        let member = self.clone();
        let answers = request.into_inner().then(move |request| {
            let member = member.clone();
            async move {
                let delay = {
                    let table = &mut member.script().table;
                    table.renewals.push(request?);
                    table.renewal_error.take().map_or(Ok(()), Err)?;
                    table.renewal_delay
                };
                tokio::time::sleep(delay).await;
                let exceptions = member.script().table.exceptions.clone();
                let refused = member.script().table.refused.clone();
                Ok(pb::KeepAliveResponse { header: member.header(), exceptions, refused })
            }
        });
        Ok(Response::new(Box::pin(answers)))
    }

    async fn list(&self, request: Request<pb::ListRequest>) -> Result<Response<pb::ListResponse>, Status> {
        let header = self.header();
        // Like an older server, it ignores `state` and `holder_prefix`.
        let pb::ListRequest { ids, limit, page, .. } = request.into_inner();
        let first = page[..].try_into().map_or(i64::MIN, i64::from_be_bytes);
        let mut leases = self.script().table.leases.clone();
        leases.retain(|lease| lease.id >= first && (ids.is_empty() || ids.contains(&lease.id)));
        let rest = leases.split_off(if limit == 0 { leases.len() } else { leases.len().min(limit as usize) });
        let next_page = rest.first().map(|next| next.id.to_be_bytes().to_vec().into()).unwrap_or_default();
        Ok(Response::new(pb::ListResponse { header, leases, next_page, ..Default::default() }))
    }

    async fn watch(
        &self,
        request: Request<pb::WatchRequest>,
    ) -> Result<Response<BoxStream<pb::WatchResponse>>, Status> {
        let mut script = self.script();
        script.table.watches.push(request.into_inner());
        let changes = std::mem::take(&mut script.table.changes);
        Ok(Response::new(Box::pin(tokio_stream::iter(changes.into_iter().map(Ok)))))
    }
}

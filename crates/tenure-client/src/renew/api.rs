//! Sends one renewal of one lease, and interprets the response. It hides from `keep_alive.rs` whether etcd's API or `tenure.v1` is used.

use std::{ops::RangeInclusive, time::Duration};

use tenure_proto::{etcdserverpb::ResponseHeader, leases::KeepAliveRequest};

use super::{adaptation::Adaptation, loss::Loss};
use crate::{
    channel::{
        Client,
        cluster_check::ClusterCheck,
        renewal_stream::{Renewal, RenewalStream, delay_ms, server_delay_max},
    },
    clock::Moment,
    error::ClientError,
    lease_id::LeaseId,
    leases::{
        State, check_permitted,
        etcd::{EtcdRenewal, Renewed, answered},
        ttl_ms,
    },
};

/// What the holder needs to renew its lease.
#[derive(Debug, Clone)]
pub(super) struct RenewalParams {
    /// With the secret of the lease.
    pub(super) client: Client,
    pub(super) id: LeaseId,
    pub(super) ttl: Duration,
    pub(super) header: ResponseHeader,
    /// Whether it is renewed through `tenure.v1`.
    pub(super) uses_tenure_api: bool,
    pub(super) adapt: Option<RangeInclusive<Duration>>,
    /// Whether the lease is lost with the claim that it was granted with.
    pub(super) needs_claim: bool,
}

pub(super) enum Api {
    Etcd { stream: RenewalStream<EtcdRenewal>, ttl: Duration },
    Tenure(TenureApi),
}

impl Api {
    pub(super) fn new(params: &RenewalParams) -> Api {
        let RenewalParams { client, ttl, .. } = params;
        let cluster = ClusterCheck::of(&params.header);
        if !params.uses_tenure_api {
            return Api::Etcd { stream: RenewalStream::new(client, cluster), ttl: *ttl };
        }
        Api::Tenure(TenureApi {
            stream: RenewalStream::new(client, cluster),
            secret: client.secret(),
            needs_claim: params.needs_claim,
            ttl: *ttl,
            is_ttl_sure: true,
            has_pending_ttl_change: false,
            adaptation: params.adapt.clone().map(|limits| Adaptation::new(limits, *ttl)),
        })
    }

    /// Sends a renewal and waits for the answer, which may be that the lease is lost. The server may hold it back for `delay`.
    pub(super) async fn renew(
        &mut self,
        id: LeaseId,
        delay: Duration,
        timeout: Duration,
    ) -> Result<Result<Renewed, Loss>, ClientError> {
        let (stream, ttl) = match self {
            Api::Etcd { stream, ttl } => (stream, *ttl),
            Api::Tenure(tenure) => return tenure.renew(id, delay, timeout).await,
        };
        let request = EtcdRenewal { id, first_delay: delay, later_delay: server_delay_max(ttl) };
        let (sent_at, answer) = stream.ask(request, timeout).await?;
        if answer.id != id.0 {
            stream.leave();
            return Err(OTHER_LEASE);
        }
        if let Some(remaining) = answered(answer.ttl) {
            return Ok(Ok(Renewed { sent_at, remaining }));
        }
        // Tenure also answers a refused renewal like this, unless it is the first one of its stream.
        stream.close();
        match stream.ask(request.without_delay(), timeout.saturating_sub(sent_at.until(Moment::now()))).await
        {
            Err(error) if error.is_permission_denied() => Err(error),
            _ => Ok(Err(Loss::Gone { id })),
        }
    }

    pub(super) fn is_cluster_replaced(&self) -> bool {
        match self {
            Api::Etcd { stream, .. } => stream.is_cluster_replaced(),
            Api::Tenure(tenure) => tenure.stream.is_cluster_replaced(),
        }
    }
}

const OTHER_LEASE: ClientError =
    ClientError::Protocol { what: "the answer to a renewal names another lease" };

/// A lease that is renewed through `tenure.v1`.
pub(super) struct TenureApi {
    stream: RenewalStream<KeepAliveRequest>,
    secret: String,
    needs_claim: bool,
    ttl: Duration,
    /// Whether an answer has confirmed this TTL.
    is_ttl_sure: bool,
    /// A member that hung may apply an old change of the TTL at any time. Answers do not show the TTL, so each renewal must then set it.
    has_pending_ttl_change: bool,
    adaptation: Option<Adaptation>,
}

impl TenureApi {
    async fn renew(
        &mut self,
        id: LeaseId,
        delay: Duration,
        timeout: Duration,
    ) -> Result<Result<Renewed, Loss>, ClientError> {
        if let Some(adaptation) = &mut self.adaptation {
            adaptation.attempt();
        }
        // A child without a TTL expects none.
        let expected_ttl_ms = if self.ttl.is_zero() { 0 } else { ttl_ms(self.ttl) };
        let ttl_ms = if self.is_ttl_sure && !self.has_pending_ttl_change { 0 } else { ttl_ms(self.ttl) };
        let request = KeepAliveRequest {
            ids: vec![id.0],
            ttl_ms,
            secret: self.secret.clone(),
            expected_ttl_ms,
            // With a delay, a member that lags could take a new TTL for a repeated one.
            max_delay_ms: Some(if self.is_ttl_sure { delay_ms(delay) } else { 0 }),
        };
        let answered = self.stream.ask(request, timeout).await;
        self.has_pending_ttl_change |= ttl_ms != 0 && !self.stream.is_settled();
        let (sent_at, answer) = answered?;
        check_permitted(&answer)?;
        self.is_ttl_sure = true;
        let remaining = match answer.exceptions.first() {
            None => self.ttl,
            Some(lease) if lease.id != id.0 => {
                self.stream.leave();
                return Err(OTHER_LEASE);
            }
            Some(lease) => match lease.state() {
                State::Unspecified => return Ok(Err(Loss::Gone { id })),
                State::Pending if self.needs_claim && lease.claims.is_empty() && !lease.hidden => {
                    return Ok(Err(Loss::Unclaimed { id }));
                }
                _ => Duration::from_millis(lease.remaining_ms),
            },
        };
        if let Some(adaptation) = &mut self.adaptation {
            let ttl = adaptation.next_ttl(self.ttl, Moment::now());
            self.is_ttl_sure = ttl == self.ttl;
            self.ttl = ttl;
        }
        Ok(Ok(Renewed { sent_at, remaining }))
    }
}

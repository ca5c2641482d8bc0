//! One renewal of one lease, through etcd's API or through `tenure.v1`.

use std::{ops::RangeInclusive, time::Duration};

use tenure_proto::{
    etcdserverpb::{self as pb, ResponseHeader},
    leases::KeepAliveRequest,
};

use super::{adaptation::Adaptation, loss::Loss};
use crate::{
    channel::{Client, cluster_check::ClusterCheck, renewal_stream::RenewalStream},
    clock::Moment,
    error::ClientError,
    lease::{LeaseId, Renewed, answered},
    leases::{State, check_permitted, ttl_ms},
};

/// What the holder needs to renew its lease.
#[derive(Debug, Clone)]
pub(super) struct Terms {
    /// With the secret of the lease.
    pub(super) client: Client,
    pub(super) id: LeaseId,
    pub(super) ttl: Duration,
    pub(super) header: ResponseHeader,
    /// Whether it is renewed through `tenure.v1`.
    pub(super) is_precise: bool,
    pub(super) adapt: Option<RangeInclusive<Duration>>,
    /// Whether the lease is lost with the claim that it was granted with.
    pub(super) needs_claim: bool,
}

pub(super) enum Api {
    Etcd(RenewalStream<pb::LeaseKeepAliveRequest>),
    Tenure(Precise),
}

impl Api {
    pub(super) fn new(terms: &Terms) -> Api {
        let Terms { client, ttl, .. } = terms;
        let cluster = ClusterCheck::of(&terms.header);
        if !terms.is_precise {
            return Api::Etcd(RenewalStream::new(client, cluster));
        }
        Api::Tenure(Precise {
            stream: RenewalStream::new(client, cluster),
            secret: client.secret(),
            needs_claim: terms.needs_claim,
            ttl: *ttl,
            is_ttl_sure: true,
            has_stray_ttl: false,
            adaptation: terms.adapt.clone().map(|limits| Adaptation::new(limits, *ttl)),
        })
    }

    /// Sends a renewal and waits for the answer, which may be that the lease is lost.
    pub(super) async fn renew(
        &mut self,
        id: LeaseId,
        patience: Duration,
    ) -> Result<Result<Renewed, Loss>, ClientError> {
        let stream = match self {
            Api::Etcd(stream) => stream,
            Api::Tenure(precise) => return precise.renew(id, patience).await,
        };
        let request = pb::LeaseKeepAliveRequest { id: id.0 };
        let (sent_at, answer) = stream.ask(request, patience).await?;
        if answer.id != id.0 {
            stream.leave();
            return Err(OTHER_LEASE);
        }
        if let Some(remaining) = answered(answer.ttl) {
            return Ok(Ok(Renewed { sent_at, remaining }));
        }
        // Tenure also answers a refused renewal like this, unless it is the first one of its stream.
        stream.close();
        match stream.ask(request, patience.saturating_sub(sent_at.until(Moment::now()))).await {
            Err(error) if error.is_permission_denied() => Err(error),
            _ => Ok(Err(Loss::Gone { id })),
        }
    }

    pub(super) fn can_fail_over(&self) -> bool {
        match self {
            Api::Etcd(stream) => stream.can_fail_over(),
            Api::Tenure(precise) => precise.stream.can_fail_over(),
        }
    }

    pub(super) fn is_nowhere(&self) -> bool {
        match self {
            Api::Etcd(stream) => stream.is_nowhere(),
            Api::Tenure(precise) => precise.stream.is_nowhere(),
        }
    }
}

const OTHER_LEASE: ClientError =
    ClientError::Protocol { what: "the answer to a renewal names another lease" };

/// A lease that is renewed through `tenure.v1`.
pub(super) struct Precise {
    stream: RenewalStream<KeepAliveRequest>,
    secret: String,
    needs_claim: bool,
    ttl: Duration,
    /// Whether an answer has confirmed this TTL.
    is_ttl_sure: bool,
    /// A member that hung may apply an old change of the TTL at any time. Answers do not show the TTL, so each renewal must then set it.
    has_stray_ttl: bool,
    adaptation: Option<Adaptation>,
}

impl Precise {
    async fn renew(&mut self, id: LeaseId, patience: Duration) -> Result<Result<Renewed, Loss>, ClientError> {
        if let Some(adaptation) = &mut self.adaptation {
            adaptation.attempt();
        }
        // A child without a TTL expects none.
        let expected_ttl_ms = if self.ttl.is_zero() { 0 } else { ttl_ms(self.ttl) };
        let ttl_ms = if self.is_ttl_sure && !self.has_stray_ttl { 0 } else { ttl_ms(self.ttl) };
        let request =
            KeepAliveRequest { ids: vec![id.0], ttl_ms, secret: self.secret.clone(), expected_ttl_ms };
        let answered = self.stream.ask(request, patience).await;
        self.has_stray_ttl |= ttl_ms != 0 && !self.stream.is_settled();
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

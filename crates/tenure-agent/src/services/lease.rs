//! Grants, renews and revokes the lease of a service instance. When the lease ends, its reason tells the process whether the instance
//! was deregistered or replaced.

use std::{sync::Arc, time::Duration};

use tenure_client::{
    Client, ClientError, Deadline, Grant, GroupLease, Hold, KeepAlive, LeaseGroup, LeaseId, Loss,
    leases::{Cause, Lease as Row, ListRequest, NewLease, State},
    witness::{Proof, Witnessed},
};

use super::{
    gate::RenewalGate,
    instance::{CUT_OFF_MAX, InstanceName},
};

/// The reasons for a revoke that the owner of the lease acts on.
pub const DEREGISTERED: &str = "deregistered";
pub const REPLACED: &str = "replaced by a new registration";

/// The reason for the release of an instance that was critical for longer than its limit.
pub(super) const DROPPED: &str = "its checks have failed for too long";

/// The same for an instance whose process has failed.
pub(super) const FAILED: &str = "its process has failed";

/// What happens to the lease when a registration ends, unless it is simply deregistered.
pub(super) enum Stop {
    Detach,
    Fail,
}

/// Who may renew the lease of an instance.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Protection {
    pub(super) is_holder_only: bool,
    pub(super) is_reserved: bool,
}

pub(super) enum Lease {
    Grouped {
        lease: GroupLease,
        _witnessed: Witnessed,
        is_lost: bool,
        /// An earlier process has granted it with another TTL or grace period.
        has_other_terms: bool,
    },
    /// etcd has no messages that renew several leases, and does not say why a lease has ended.
    Single { lease: Box<KeepAlive>, until: Deadline, end: Option<End> },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum End {
    Deregistered,
    Replaced,
    /// Any other end, with a text for the user.
    Lost(String),
}

impl End {
    fn expired() -> End {
        End::Lost("its lease has expired".to_owned())
    }

    /// On etcd, a lease that is gone before it could expire counts as deregistered.
    fn of_gone(until: Deadline) -> End {
        if until.has_passed() { End::expired() } else { End::Deregistered }
    }

    /// The first end of a lease with this ID, if the cluster remembers one. Another user may have taken the ID since.
    async fn of_lease(client: &Client, id: LeaseId) -> Result<Option<End>, ClientError> {
        let ended = ListRequest { ids: vec![id.0], ended: true, ..ListRequest::default() };
        let Some(row) = rows(client, ended).await?.pop() else { return Ok(None) };
        let revoke = row.end.filter(|end| end.cause() == Cause::RevokedByClient);
        Ok(Some(match revoke.as_ref().map(|end| end.reason.as_str()) {
            None => End::expired(),
            Some(DEREGISTERED) => End::Deregistered,
            Some(REPLACED) => End::Replaced,
            Some("") => End::Lost("its lease was revoked".to_owned()),
            Some(reason) => End::Lost(format!("its lease was revoked ({reason})")),
        }))
    }
}

impl Lease {
    pub(super) async fn grant(
        client: &Client,
        group: &LeaseGroup,
        name: &InstanceName,
        ttl: Duration,
        grace: Duration,
        Protection { is_holder_only: holder_only, is_reserved: reserved }: Protection,
        proof: Option<Proof>,
    ) -> Result<Lease, ClientError> {
        let holder = name.to_string();
        let lease = NewLease {
            ttl_ms: ms(ttl),
            grace_ms: ms(grace),
            holder,
            holder_only,
            reserved,
            ..NewLease::default()
        };
        let (grant, witnessed) = client.grant_witnessed(lease, proof).await?;
        Ok(Lease::keep(client, group, &grant, witnessed, false))
    }

    /// Renews the lease of an earlier registration from now on, or says why it has ended.
    pub(super) async fn resume(
        client: &Client,
        group: &LeaseGroup,
        name: &InstanceName,
        id: LeaseId,
        ttl: Duration,
        grace: Duration,
    ) -> Result<Result<Lease, End>, ClientError> {
        let renewed = match client.renew_any(&[id]).await {
            Err(error) if error.is_permission_denied() => return Ok(Err(End::Lost(error.to_string()))),
            renewed => renewed?.pop(),
        };
        // A copied state directory has the leases of another node. Renewing them would keep its instances healthy after its death.
        let is_foreign = |lease: &Row| !lease.holder.is_empty() && lease.holder != name.to_string();
        match renewed {
            Some(grant) if is_foreign(&grant.lease) => {
                Ok(Err(End::Lost("its lease belongs to another instance".to_owned())))
            }
            Some(grant) => {
                let terms = (!grant.uses_etcd_api).then_some((grant.lease.ttl_ms, grant.lease.grace_ms));
                Ok(Ok(Lease::keep(
                    client,
                    group,
                    &grant,
                    Witnessed::default(),
                    terms != Some((ms(ttl), ms(grace))),
                )))
            }
            None => Ok(Err(End::of_lease(client, id).await?.unwrap_or_else(End::expired))),
        }
    }

    fn keep(
        client: &Client,
        group: &LeaseGroup,
        grant: &Grant,
        witnessed: Witnessed,
        has_other_terms: bool,
    ) -> Lease {
        if grant.uses_etcd_api {
            return Lease::Single {
                lease: Box::new(client.hold(grant, None)),
                until: grant.deadline,
                end: None,
            };
        }
        Lease::Grouped { lease: group.keep(grant), _witnessed: witnessed, is_lost: false, has_other_terms }
    }

    /// Lets the gate hold back its renewals. etcd's leases need none, because they are never late.
    pub(super) fn behind(self, gate: &Arc<RenewalGate>) -> Lease {
        if let Lease::Grouped { lease, .. } = &self {
            let gate = Arc::clone(gate);
            lease.renew_only_if(move || gate.allows_renewal());
        }
        self
    }

    pub(super) fn id(&self) -> LeaseId {
        match self {
            Lease::Grouped { lease, .. } => lease.id(),
            Lease::Single { lease, .. } => lease.id(),
        }
    }

    /// Waits until the lease is no longer renewed. It is cancel-safe.
    pub(super) async fn lost(&mut self) {
        match self {
            Lease::Grouped { lease, is_lost, .. } => {
                lease.gone().await;
                *is_lost = true;
            }
            Lease::Single { lease, until, end } => {
                let mut hold = lease.subscribe();
                *end = Some(loop {
                    match &*hold.borrow_and_update() {
                        Hold::Held { deadline, .. } => *until = *deadline,
                        Hold::Lost(Loss::Gone { .. }) => break End::of_gone(*until),
                        Hold::Lost(_) => break End::expired(),
                    }
                    // Without the box, the tasks of grouped leases would reserve room for this too.
                    if Box::pin(hold.changed()).await.is_err() {
                        break End::expired();
                    }
                });
            }
        }
    }

    pub(super) fn has_other_terms(&self) -> bool {
        matches!(self, Lease::Grouped { has_other_terms: true, .. })
    }

    /// Whether [`Lease::lost`] has returned.
    pub(super) fn is_lost(&self) -> bool {
        matches!(self, Lease::Grouped { is_lost: true, .. } | Lease::Single { end: Some(_), .. })
    }

    /// Asks the cluster whether the lease has ended, without waiting for the next renewal.
    pub(super) async fn end(&self, client: &Client) -> Result<Option<End>, ClientError> {
        let live = ListRequest { ids: vec![self.id().0], ..ListRequest::default() };
        match self {
            Lease::Grouped { is_lost, .. } => {
                // A hidden lease belongs to another user, who has taken the ID.
                let is_live = !is_lost && rows(client, live).await?.iter().any(|row| !row.hidden);
                Ok(End::of_lease(client, self.id()).await?.or((!is_live).then(End::expired)))
            }
            Lease::Single { end: Some(end), .. } => Ok(Some(end.clone())),
            Lease::Single { until, .. } => match client.time_to_live(self.id(), false).await {
                Err(error) if error.is_lease_not_found() => Ok(Some(End::of_gone(*until))),
                answer => answer.map(|_| None),
            },
        }
    }
}

fn ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// All matching rows of the lease table. etcd has none.
pub async fn rows(client: &Client, request: ListRequest) -> Result<Vec<Row>, ClientError> {
    match client.lease_pages(request).collect().await {
        Err(error) if error.needs_upgrade() => Ok(Vec::new()),
        rows => rows,
    }
}

/// The leases of all processes that register an instance. That of the key comes last, so that no other process takes its place.
pub(super) async fn of_instance(
    client: &Client,
    name: &InstanceName,
    of_key: Option<LeaseId>,
) -> Result<Vec<LeaseId>, ClientError> {
    let named = rows(client, ListRequest { holder: name.to_string(), ..ListRequest::default() }).await?;
    let mut ids: Vec<_> = named.iter().filter(|row| row.key_count == 0).map(|row| LeaseId(row.id)).collect();
    if let Some(id) = of_key
        && (named.iter().any(|row| row.id == id.0) || key_count(client, id).await? == Some(1))
    {
        ids.push(id);
    }
    Ok(ids)
}

/// Whether the instance's last lease has expired so recently that agents can still list it as unconfirmed. They do that only for an
/// instance that was late before, which takes a grace period.
pub(super) async fn has_just_expired(client: &Client, name: &InstanceName) -> Result<bool, ClientError> {
    let request =
        ListRequest { holder: name.to_string(), ended: true, ages: true, limit: 1, ..ListRequest::default() };
    let last = match client.first_leases(request).await {
        Err(error) if error.needs_upgrade() => return Ok(false),
        ended => ended?.leases.pop(),
    };
    let end = last
        .filter(|lease| lease.state() == State::Expired && lease.grace_ms > 0)
        .and_then(|lease| lease.end);
    Ok(end.is_some_and(|end| Duration::from_millis(end.ago_ms) < CUT_OFF_MAX))
}

/// Ends the lease of an earlier registration, unless it has other keys. If this fails, it expires after its process has ended.
pub(super) async fn replace(client: &Client, earlier: LeaseId) {
    if matches!(key_count(client, earlier).await, Ok(Some(0))) {
        // There is no fallback for etcd, where the owner would take a revoke for a deregistration.
        let _ = client.revoke_all(&[earlier], REPLACED).await;
    }
}

/// Other programs may attach several keys to a lease. `None` if it has ended, or if etcd hides it from the user.
async fn key_count(client: &Client, id: LeaseId) -> Result<Option<usize>, ClientError> {
    // Unlike etcd's API, this also counts keys that the user may not read.
    if let Some(row) = rows(client, ListRequest { ids: vec![id.0], ..ListRequest::default() }).await?.pop() {
        return Ok(Some(row.key_count as usize));
    }
    match client.time_to_live(id, true).await {
        Err(error) if error.is_passing() => Err(error),
        answer => Ok(answer.ok().map(|lease| lease.keys.len())),
    }
}

/// Ends this process's own lease, if it still exists.
pub(super) async fn release(client: &Client, id: LeaseId, reason: &str) -> Result<(), ClientError> {
    match client.release_all(&[id], reason).await {
        Err(error) if error.needs_upgrade() => revoke(client, id, reason).await,
        released => released.map(drop),
    }
}

/// Revokes a lease, if it still exists. A second attempt covers a change of the leader.
pub(super) async fn revoke(client: &Client, id: LeaseId, reason: &str) -> Result<(), ClientError> {
    match try_revoke(client, id, reason).await {
        Err(error) if error.is_unknown() => try_revoke(client, id, reason).await,
        revoked => revoked,
    }
}

async fn try_revoke(client: &Client, id: LeaseId, reason: &str) -> Result<(), ClientError> {
    // A write would wait for a member that hangs. This read moves the client to one that answers.
    key_count(client, id).await?;
    client.revoke_any(&[id], reason, |_, _| ()).await
}

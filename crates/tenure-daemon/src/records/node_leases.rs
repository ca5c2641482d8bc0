//! Finds and revokes the leases of a node's instances, for the agent. etcd has no list of leases with their holders. But it has no grace
//! periods either, so its instances vanish by themselves.

use tenure_agent::services::{instance::InstanceName, lease::rows, node::REAP_AFTER};
use tenure_client::{
    Client, ClientError, LeaseId,
    leases::{LEASES_PER_REQUEST_MAX, Lease, ListRequest, State},
};

/// Limits the memory for a node with thousands of instances.
const PAGE_LEN: u32 = 500;

pub(crate) struct InstanceLease {
    pub(crate) id: LeaseId,
    pub(crate) is_late: bool,
}

impl InstanceLease {
    fn of(lease: &Lease) -> InstanceLease {
        InstanceLease { id: LeaseId(lease.id), is_late: lease.state() == State::Late }
    }
}

/// Those that the user can see.
pub(crate) async fn list(client: &Client, node: &str) -> Result<Vec<InstanceLease>, ClientError> {
    let suffix = format!("@{}", node.to_lowercase());
    let request = ListRequest { contains: suffix.clone(), ..ListRequest::default() };
    let is_wanted = |lease: &Lease| lease.holder.to_lowercase().ends_with(&suffix) && is_of_instance(lease);
    find(client, request, |lease| is_wanted(lease).then(|| InstanceLease::of(lease))).await
}

/// Reads leases with their keys, and keeps only what `select` returns.
pub(crate) async fn find<T, I: IntoIterator<Item = T>>(
    client: &Client,
    request: ListRequest,
    select: impl Fn(&Lease) -> I,
) -> Result<Vec<T>, ClientError> {
    let mut request = ListRequest { keys: true, limit: PAGE_LEN, ..request };
    let mut found = Vec::new();
    loop {
        let page = match client.list_leases(request.clone()).await {
            Err(error) if error.needs_upgrade() => return Ok(found),
            page => page?,
        };
        found.extend(page.leases.iter().flat_map(&select));
        if page.next_page.is_empty() {
            return Ok(found);
        }
        request.page = page.next_page;
    }
}

/// Other programs use holders such as `team/job@node` too.
fn is_of_instance(lease: &Lease) -> bool {
    let Some(name) = InstanceName::of_key(lease.holder.as_bytes(), "") else { return false };
    match lease.key_count {
        // It has lost its key to a newer registration.
        0 => has_grace_of_agent(lease),
        1 => lease.keys == [name.instance_key()],
        _ => false,
    }
}

/// Whether it has the default grace period of agents, or a longer one.
pub(crate) fn has_grace_of_agent(lease: &Lease) -> bool {
    u128::from(lease.grace_ms) >= REAP_AFTER.as_millis()
}

/// The current state of those that still exist.
pub(crate) async fn refresh(
    client: &Client,
    leases: &[InstanceLease],
) -> Result<Vec<InstanceLease>, ClientError> {
    let mut found = Vec::new();
    for some in leases.chunks(PAGE_LEN as usize) {
        let ids = some.iter().map(|lease| lease.id.0).collect();
        found.extend(
            rows(client, ListRequest { ids, ..ListRequest::default() }).await?.iter().map(InstanceLease::of),
        );
    }
    Ok(found)
}

/// Unlike after a deregistration, an agent that still has such an instance registers it again.
pub(crate) async fn revoke(client: &Client, ids: &[LeaseId], reason: &str) -> Result<(), ClientError> {
    for some in ids.chunks(LEASES_PER_REQUEST_MAX) {
        client.revoke_any(some, reason, |_, _| ()).await?;
    }
    Ok(())
}

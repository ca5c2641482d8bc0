//! The background task that revokes orphaned child leases. Such a lease appears if a member applies a delayed grant after the program has
//! given the lease up. It has no TTL, so it would last as long as its parent. `pending_children.rs` has the leases to check.

use std::{collections::HashSet, mem};

use tokio::time;

use super::{LEASES_PER_REQUEST_MAX, ListRequest, wire_ids};
use crate::{channel::Client, error::ClientError, lease_id::LeaseId, panics::log, pending_children::Child};

const SWEEP_INTERVAL: time::Duration = time::Duration::from_secs(2);

/// Checks these children regularly, until their parents have ended.
pub(super) fn expect(client: &Client, children: impl Iterator<Item = (LeaseId, Child)>) {
    let mut table = client.pending_children.table();
    table.children.extend(children);
    if !table.children.is_empty() && !mem::replace(&mut table.is_swept, true) {
        tokio::spawn(keep_sweeping(client.clone()));
    }
}

async fn keep_sweeping(client: Client) {
    loop {
        time::sleep(SWEEP_INTERVAL).await;
        let children: Vec<_> = {
            let mut table = client.pending_children.table();
            if table.children.is_empty() {
                table.is_swept = false;
                return;
            }
            table.children.iter().map(|(id, child)| (*id, *child)).collect()
        };
        // Each child may have another parent.
        for children in children.chunks(LEASES_PER_REQUEST_MAX / 2) {
            if let Err(error) = sweep(&client, children).await {
                log!(debug, %error, "cannot check for children that came back");
            }
        }
    }
}

async fn sweep(client: &Client, children: &[(LeaseId, Child)]) -> Result<(), ClientError> {
    let ids: HashSet<_> = children.iter().flat_map(|(id, child)| [*id, child.parent]).collect();
    let mut request = ListRequest { ids: wire_ids(&Vec::from_iter(ids)), ..ListRequest::default() };
    let mut live = HashSet::new();
    loop {
        let page = client.list_leases(request.clone()).await?;
        live.extend(page.leases.iter().map(|lease| LeaseId(lease.id)));
        if page.next_page.is_empty() {
            break;
        }
        request.page = page.next_page;
    }
    let mut orphans = Vec::new();
    for (id, child) in children {
        if !live.contains(&child.parent) {
            client.pending_children.table().children.remove(id);
        } else if !live.contains(id) {
            client.pending_children.give_up([*id]);
        } else if !child.is_wanted {
            orphans.push(*id);
        }
    }
    if !orphans.is_empty() {
        client.revoke_all(&orphans, "its grant arrived late").await?;
    }
    Ok(())
}

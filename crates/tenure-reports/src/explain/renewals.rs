//! Asks the members about the last renewals of a lease.

use std::collections::{BTreeMap, BTreeSet};

use tenure_client::{
    Client, ClientError,
    leases::{Connection, End, ListRequest},
};

use super::{Unknown, all_members};
use crate::members::{NO_KNOWN_ENDPOINT, name, why};

/// What members remember of the last attempts to renew a lease.
pub struct LastRenewals {
    /// The last connection that renewed it.
    pub connection: Option<Connection>,
    /// Why attempts were refused. Empty if there were none.
    pub refused: String,
    pub unknown: Vec<Unknown>,
}

/// Asks all members for the last renewals of a lease, because only those that the client was connected to remember them.
pub async fn last_renewals(client: &Client, id: i64) -> Result<LastRenewals, ClientError> {
    let list = client.member_list(false).await?;
    let cluster_id = list.header.unwrap_or_default().cluster_id;
    let mut asked = all_members::ask(client, &list.members, |member| async move {
        member
            .list_leases(ListRequest { ids: vec![id], ended: true, limit: 1, ..ListRequest::default() })
            .await
    });
    let mut connections = Vec::new();
    let mut refused = String::new();
    let mut answered = BTreeSet::new();
    let mut failed = BTreeMap::new();
    while let Some(answer) = asked.join_next().await {
        match answer.expect("the task neither panics nor is aborted") {
            (_, Ok(mut page)) => {
                let header = page.header.unwrap_or_default();
                if header.cluster_id == cluster_id && answered.insert(header.member_id) {
                    let end = page.leases.pop().and_then(|lease| lease.end).unwrap_or_default();
                    connections.extend(end.connection);
                    if refused.is_empty() {
                        refused = end.refused;
                    }
                }
            }
            (endpoint, Err(error)) => drop(failed.insert(endpoint, why(error))),
        }
    }
    let connection = connections.into_iter().min_by_key(|connection| connection.closed_ms_before);
    if connection.as_ref().is_some_and(|connection| connection.closed_ms_before == 0) {
        return Ok(LastRenewals { connection, refused, unknown: Vec::new() });
    }
    let mut unknown = Vec::new();
    for member in list.members.iter().filter(|member| !answered.contains(&member.id)) {
        let why = member.client_ur_ls.iter().find_map(|url| failed.get(url));
        let why = why.map_or(NO_KNOWN_ENDPOINT, String::as_str);
        unknown.push(Unknown::SilentMember { member: name(member.id, &member.name), why: why.to_owned() });
    }
    if connection.is_none() && unknown.is_empty() {
        unknown.push(Unknown::ForgottenConnection);
    }
    Ok(LastRenewals { connection, refused, unknown })
}

/// Whether a lease ended without a renewal. The time of its last renewal is then that of the grant.
pub fn was_never_renewed(granted_at_unix_ms: i64, end: &End) -> bool {
    end.renewed_ms_before > 0
        && end.at_unix_ms.saturating_sub_unsigned(end.renewed_ms_before) <= granted_at_unix_ms
}

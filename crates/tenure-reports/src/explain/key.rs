//! Explains what happened to a key, for `tenure explain` and the agent's route. The server names the last change of the key. This module
//! adds the explanation of its lease, and lists what is no longer known.

mod broken_claim;
mod etcd;
mod fate;
mod gap;
mod loss;

use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use tenure_client::{
    Client, ClientError, LeaseId,
    events::LastChangeResponse,
    leases::{Broken, Lease, ListRequest},
};
use tenure_text::show::date;
use tokio::time::timeout;

use super::{Explanation, all_members, explain_lease, find};
use crate::{ReportError, view::Text};

pub use fate::Fate;
pub use gap::Gap;
pub use loss::Loss;

/// How long other members are asked for a date. One of them may hang, and the explanation is useful without the date.
const DATE_TIMEOUT: Duration = Duration::from_secs(1);

/// The result of [`explain_key`]. Facts that are unknown are `None`.
#[derive(Debug, Clone, Serialize)]
pub struct KeyExplanation {
    pub key: Text,
    #[serde(flatten)]
    pub fate: Fate,
    /// The fate and its time in English.
    pub text: String,
    /// The revision of the last change: the deletion, or the last put of a key that exists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    /// The date of this change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<String>,
    /// Without `at`, the earliest possible date.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_before: Option<String>,
    /// Without `at`, the latest possible date.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_after: Option<String>,
    /// The last put of a key that was deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub written_revision: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub written_at: Option<String>,
    /// The lease to which the key is or was attached.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease_id: Option<String>,
    /// The explanation of this lease. etcd has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease: Option<Explanation>,
    /// For a key that exists: the last time that it is known to have been deleted with a lease.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_loss: Option<Loss>,
    /// `unknown_details` in English.
    pub unknown: Vec<String>,
    /// The facts about the key that the cluster could not provide. `lease` has its own list.
    pub unknown_details: Vec<Gap>,
}

/// Collects what the cluster knows about a key, which need not exist. It needs read permission for the key, and also works with etcd.
pub async fn explain_key(client: &Client, key: &Bytes) -> Result<KeyExplanation, ReportError> {
    let (mut change, server_gaps) = match client.last_change(key.clone()).await {
        Err(error) if error.needs_upgrade() => etcd::last_change(client, key).await?,
        change => (change?, Vec::new()),
    };
    let lease = lease_of(client, key, &change).await?;
    let broken = broken_claim::find(client, key, &change, lease.as_ref()).await?;
    if let Some(known) = recorded_date(&change, broken.as_ref()) {
        change.at_unix_ms = known;
    } else if change.revision != 0 && server_gaps.is_empty() {
        // After a failure, the explanation says that the date is unknown.
        let _ = timeout(DATE_TIMEOUT, add_date_of_other_member(client, key, &mut change)).await;
    }
    let fate = Fate::of(&change, broken);
    let gaps = [Gap::all_of(&fate, &change), server_gaps].concat();
    let lease = match lease {
        Some(lease) => Some(explain_lease(client, lease).await?),
        None => None,
    };
    let last_loss = if change.exists { loss::last(client, key).await? } else { None };
    Ok(KeyExplanation { last_loss, ..KeyExplanation::new(key, fate, &change, lease, gaps) })
}

async fn lease_of(
    client: &Client,
    key: &[u8],
    change: &LastChangeResponse,
) -> Result<Option<Lease>, ClientError> {
    if change.ended.is_some() {
        return Ok(change.ended.clone());
    }
    let id = match change.put_revision {
        0 => broken_claim::parse(key).map(|(_, id)| id),
        _ => nonzero(change.lease).map(LeaseId),
    };
    let Some(id) = id else { return Ok(None) };
    let found = match nonzero(change.revision).filter(|_| !change.exists) {
        Some(deletion) => lease_at(client, id, deletion).await,
        None => find(client, id).await,
    };
    match found {
        Err(error) if error.needs_upgrade() => Ok(None),
        found => found,
    }
}

/// The lease that had this ID at a revision. An ID can be granted again.
async fn lease_at(client: &Client, id: LeaseId, revision: i64) -> Result<Option<Lease>, ClientError> {
    let request = |ended| ListRequest { ids: vec![id.0], ended, ..ListRequest::default() };
    let live = client.list_leases(request(false)).await?.leases.pop();
    let newest_first = client.lease_pages(request(true)).collect().await?;
    let ended_later = |lease: &Lease| lease.end.as_ref().is_some_and(|end| end.revision >= revision);
    Ok(newest_first.into_iter().rfind(ended_later).or(live))
}

/// The dates of ended leases and broken locks come first, because they are replicated.
fn recorded_date(change: &LastChangeResponse, broken: Option<&Broken>) -> Option<i64> {
    let of_end = change.ended.as_ref().and_then(|lease| Some(lease.end.as_ref()?.at_unix_ms));
    of_end.or(broken.map(|broken| broken.at_unix_ms)).or(nonzero(change.at_unix_ms))
}

/// A member knows only the dates of the revisions that it has applied since its start.
async fn add_date_of_other_member(
    client: &Client,
    key: &Bytes,
    change: &mut LastChangeResponse,
) -> Result<(), ClientError> {
    let identity = |one: &LastChangeResponse| (one.header.unwrap_or_default().cluster_id, one.revision);
    let list = client.member_list(false).await?;
    let mut asked = all_members::ask(client, &list.members, |member| {
        let key = key.clone();
        async move { member.last_change(key).await }
    });
    while let Some(answer) = asked.join_next().await {
        if let Ok((_, Ok(other))) = answer
            && identity(&other) == identity(change)
            && other.at_unix_ms != 0
        {
            change.at_unix_ms = other.at_unix_ms;
            change.put_at_unix_ms = other.put_at_unix_ms.max(change.put_at_unix_ms);
            break;
        }
    }
    Ok(())
}

impl KeyExplanation {
    fn new(
        key: &Bytes,
        fate: Fate,
        change: &LastChangeResponse,
        lease: Option<Explanation>,
        gaps: Vec<Gap>,
    ) -> KeyExplanation {
        let end_revision = change.ended.as_ref().and_then(|lease| Some(lease.end.as_ref()?.revision));
        let bound = |unix_ms| nonzero(unix_ms).filter(|_| change.at_unix_ms == 0).map(date);
        let if_deleted = |number| nonzero(number).filter(|_| !change.exists);
        let lease_id = nonzero(change.lease).map(|id| LeaseId(id).to_string());
        let mut explanation = KeyExplanation {
            key: Text(key.clone()),
            fate,
            text: String::new(),
            revision: nonzero(change.revision).or(end_revision),
            at: nonzero(change.at_unix_ms).map(date),
            not_before: bound(change.not_before_unix_ms),
            not_after: bound(change.not_after_unix_ms),
            written_revision: if_deleted(change.put_revision),
            written_at: if_deleted(change.put_at_unix_ms).map(date),
            lease_id: lease_id.or_else(|| Some(lease.as_ref()?.lease.id.clone())),
            lease,
            last_loss: None,
            unknown: gaps.iter().map(Gap::to_string).collect(),
            unknown_details: gaps,
        };
        explanation.text = fate::describe(&explanation);
        explanation
    }
}

/// On the wire, 0 means that a number is unknown.
fn nonzero(number: i64) -> Option<i64> {
    (number != 0).then_some(number)
}

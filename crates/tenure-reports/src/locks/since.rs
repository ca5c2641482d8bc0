//! Finds the revision at which a holder acquired its lock. The fencing token shows only when the holder began to wait, so this searches
//! earlier revisions of the queue.

use bytes::Bytes;
use tenure_client::{Client, ClientError, Get};

use super::{head, is_compacted};

/// The revision in which a claim got its lock.
#[derive(Debug, Clone, Copy)]
pub struct Start {
    pub(super) revision: i64,
    /// Otherwise, the history before it is compacted, and the claim may have got the lock earlier.
    pub(super) is_exact: bool,
}

/// The claim must hold the lock at the revision `held_at`, or now. One request is enough if it did not wait.
pub(super) async fn start(
    client: &Client,
    name: &Bytes,
    token: i64,
    held_at: Option<i64>,
) -> Result<Start, ClientError> {
    let mut before = has_stopped_waiting(client, name, token, token).await?;
    if before == Some(true) {
        return Ok(Start { revision: token, is_exact: true });
    }
    let mut high = match held_at {
        Some(revision) => revision,
        None => current_revision(client, name).await?,
    };
    let mut low = token;
    while high - low > 1 {
        let middle = low.midpoint(high);
        match has_stopped_waiting(client, name, token, middle).await? {
            Some(true) => high = middle,
            other => (low, before) = (middle, other),
        }
    }
    Ok(Start { revision: high, is_exact: before.is_some() })
}

pub(super) async fn current_revision(client: &Client, name: &Bytes) -> Result<i64, ClientError> {
    let response = client.get(Get::prefix([&name[..], b"/"].concat()).count_only()).await?;
    Ok(response.header.unwrap_or_default().revision)
}

/// `None` if the revision is compacted.
async fn has_stopped_waiting(
    client: &Client,
    name: &Bytes,
    token: i64,
    revision: i64,
) -> Result<Option<bool>, ClientError> {
    match head(client, name, 2, revision).await {
        Err(error) if is_compacted(&error) => Ok(None),
        queue => Ok(Some(queue?.holders().last().is_none_or(|last| last.create_revision >= token))),
    }
}

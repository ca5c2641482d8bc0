//! Looks up the wall-clock times at which revisions were written.

use tenure_client::{Client, ClientError, leases::ListRequest};

/// The dates of up to 10,000 revisions, in milliseconds since 1970. A member knows only those that it has applied since its start. etcd and
/// etcd knows none.
pub async fn of(client: &Client, revisions: &[i64]) -> Result<Vec<Option<i64>>, ClientError> {
    if revisions.is_empty() {
        return Ok(Vec::new());
    }
    // No lease has the ID 0, so the server looks at none.
    let request = ListRequest { ids: vec![0], revisions: revisions.to_vec(), ..ListRequest::default() };
    let dates = match client.list_leases(request).await {
        Err(error) if error.needs_upgrade() => Vec::new(),
        response => response?.dates_unix_ms,
    };
    Ok((0..revisions.len()).map(|at| dates.get(at).copied().filter(|date| *date != 0)).collect())
}

//! Removes scheduled jobs. The processes that run a job would write its deleted key again. So a removal also revokes their leases, with
//! a reason that tells them to stop.

use tenure_client::{Client, ClientError, Compare, Delete, KeyRange, LeaseId, Txn};

use super::{
    entry::{Entry, first_end, has_ended},
    error::CronError,
    keys::{job_key, parse, read, runs_prefix},
};

const REASON: &str = "the job was removed";

/// Removes a job and its history. Processes that still take part in it fail with [`CronError::NoJob`]. But one whose lease this user may
/// not revoke, or that has lost contact with the cluster, creates the job again.
pub async fn remove(client: &Client, job: &str) -> Result<(), CronError> {
    // Permissions are checked for both branches. So this fails before a user who may not remove the job has stopped its runners.
    client.txn(delete_at(job, -1)).await?;
    while let Some(kv) = read(client, job_key(job)).await? {
        let runners = parse::<Entry>(&kv).map(|entry| entry.runners).unwrap_or_default();
        for session in runners.iter().filter_map(|runner| runner.session.parse().ok()) {
            revoke_runner(client, session).await?;
        }
        if client.txn(delete_at(job, kv.mod_revision)).await?.succeeded {
            return Ok(());
        }
    }
    Err(CronError::NoJob(job.to_owned()))
}

fn delete_at(job: &str, mod_revision: i64) -> Txn {
    Txn::new()
        .when(Compare::mod_revision(job_key(job)).equal(mod_revision))
        .then(Delete::key(job_key(job)))
        .then(Delete::new(KeyRange::prefix(runs_prefix(job))))
}

async fn revoke_runner(client: &Client, session: LeaseId) -> Result<(), ClientError> {
    let revoked = client.revoke_any(&[session], REASON, |_, _| ()).await;
    // The lease may have ended, or belong to another user.
    revoked.or_else(|error| if error.is_transient() { Err(error) } else { Ok(()) })
}

/// Whether [`remove`] has ended this session. etcd keeps no reasons. There, it counts if both the session and the job's key are gone.
pub async fn was_job_removed(client: &Client, session: LeaseId, has_key: bool) -> Result<bool, ClientError> {
    match first_end(client, session).await {
        Ok(lease) => Ok(lease.and_then(|lease| lease.end).is_some_and(|end| end.reason == REASON)),
        Err(error) if error.needs_upgrade() => Ok(!has_key && has_ended(client, &session.to_string()).await?),
        Err(error) => Err(error),
    }
}

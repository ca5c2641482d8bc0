//! The error type for scheduled jobs.

use tenure_client::ClientError;

/// The error of an operation on a scheduled job.
#[derive(Debug, thiserror::Error)]
pub enum CronError {
    /// The name of the job is invalid.
    #[error("the name of the job {why}: {name:?}")]
    Name { name: String, why: &'static str },
    /// The job does not exist, or was removed.
    #[error("there is no job {0}")]
    NoJob(String),
    /// The value of this key cannot be parsed.
    #[error("{0} does not contain what this program writes there: {1}")]
    Damaged(String, serde_json::Error),
    /// A request to the cluster failed.
    #[error(transparent)]
    Client(#[from] ClientError),
}

//! Why a request about a job fails.

use tenure_client::ClientError;

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CronError {
    #[error("the name of the job {why}: {name:?}")]
    Name { name: String, why: &'static str },
    #[error("there is no job {0}")]
    NoJob(String),
    #[error("{0} does not contain what this program writes there: {1}")]
    Damaged(String, serde_json::Error),
    #[error(transparent)]
    Client(#[from] ClientError),
}

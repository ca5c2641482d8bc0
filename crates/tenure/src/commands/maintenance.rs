//! Runs the requests whose duration grows with the store, for `defrag`, `compact --physical` and `endpoint hashkv`. The command's time
//! limit does not apply to them. It applies to the checks that the server still answers.

use std::time::Duration;

use tenure_client::{Client, ClientError, Outcome, Reason};
use tokio::time::sleep;

use crate::{duration::show, print};

/// A client needs a time limit. No task reaches this one.
const UNLIMITED: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// A task that is faster than this prints nothing.
const FIRST_REPORT_DELAY: Duration = Duration::from_secs(2);
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Task {
    Compact,
    Defragment,
    Hash,
}

impl Task {
    /// Calls `request` with a client that has no time limit, and reports the progress on standard error.
    pub async fn run<T, F>(self, client: &Client, request: impl FnOnce(Client) -> F) -> Result<T, ClientError>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        self.check(client).await?;
        let endpoint = client.endpoints().collect::<Vec<_>>().join(", ");
        let (verb, of) = match self {
            Task::Compact => ("compacting", Outcome::Unknown),
            Task::Defragment => ("defragmenting", Outcome::Unknown),
            Task::Hash => ("hashing", Outcome::NothingChanged),
        };
        let activity = format!("{verb} {endpoint}");
        tokio::select! {
            biased;
            response = request(client.with_request_timeout(UNLIMITED)) => response,
            error = self.report_until_failure(client, &activity) => {
                Err(ClientError::Broken { endpoint, why: error.to_string().into(), of })
            }
        }
    }

    async fn report_until_failure(self, client: &Client, activity: &str) -> ClientError {
        let mut waited = Duration::ZERO;
        loop {
            let pause = if waited.is_zero() { FIRST_REPORT_DELAY } else { REPORT_INTERVAL };
            sleep(pause).await;
            waited += pause;
            match self.check(client).await {
                // A busy server has answered.
                Err(error) if error.reason() != Some(Reason::TooManyRequests) => return error,
                _ => print::note(&format!("still {activity} after {}", show(waited))),
            }
        }
    }

    /// Fails if the server does not answer, or a compaction lacks a quorum. The list of members is in memory, so a busy disk does not
    /// delay it.
    async fn check(self, client: &Client) -> Result<(), ClientError> {
        match client.member_list(self == Task::Compact).await {
            Err(error) if error.is_transient() && error.reason() != Some(Reason::NeedsVoter) => Err(error),
            _ => Ok(()),
        }
    }
}

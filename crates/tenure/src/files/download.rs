//! Receives a backup from a member, checks its SHA-256, and shows the progress.

use anyhow::{Result, bail};
use bytes::Bytes;
use tenure_client::{Client, ClientError, Snapshot};
use tenure_storage::backup::{Position, Seal};

use crate::{
    exit::Failure,
    print::{self, progress::Progress},
};

pub struct Download {
    snapshot: Snapshot,
    seal: Seal,
    progress: Progress,
}

impl Download {
    pub async fn start(client: &Client) -> Result<Download> {
        let snapshot = client.snapshot().await?;
        Ok(Download { snapshot, seal: Seal::default(), progress: Progress::new("received") })
    }

    /// Returns `None` after the last piece, if the backup is complete.
    pub async fn next(&mut self) -> Result<Option<Bytes>> {
        let Some(part) = self.snapshot.next().await? else {
            if self.seal.finish().is_none() {
                bail!("the received backup is incomplete or damaged: its SHA-256 does not match; try again");
            }
            return Ok(None);
        };
        // A member sends us such a backup only if a proxy has replaced our user agent.
        if self.bytes() == 0
            && Position::at_start(&part.blob).is_some_and(|start| start.label.is_possibly_stale)
        {
            bail!(Failure::NoCluster("the member has no quorum, so its backup is possibly stale".to_owned()));
        }
        self.seal.add(&part.blob);
        self.progress.show(self.bytes(), Some(self.bytes() + part.remaining_bytes));
        Ok(Some(part.blob))
    }

    /// The size of all pieces so far.
    pub fn bytes(&self) -> u64 {
        self.seal.bytes()
    }
}

/// If the connection breaks, a download may start again from the beginning at each other endpoint.
pub struct Retries(usize);

impl Retries {
    pub fn of(client: &Client) -> Retries {
        Retries(client.endpoints().count() - 1)
    }

    /// Returns the error unless the download may start again.
    pub fn allow(&mut self, error: anyhow::Error) -> Result<()> {
        if self.0 == 0 || !matches!(error.downcast_ref(), Some(ClientError::Broken { .. })) {
            return Err(error);
        }
        self.0 -= 1;
        print::warn(&format!("{error}; starting again at the next endpoint"));
        Ok(())
    }
}

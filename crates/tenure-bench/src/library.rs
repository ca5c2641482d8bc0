//! `--library`: sends the operations of a workload through the public API of `tenure-client`, as an application would. The client
//! chooses the protocol. Without the flag, workloads call etcd's API directly.

use anyhow::Result;
use bytes::Bytes;
use tenure_client::{Client, Compare, Get, Put, Session, Txn};
use tokio::sync::OnceCell;

/// A client with one connection.
pub struct Library {
    pub client: Client,
    /// The first lock opens it.
    session: OnceCell<Session>,
}

impl Library {
    pub fn new(client: Client) -> Library {
        Library { client, session: OnceCell::new() }
    }

    pub async fn put(&self, key: Bytes, value: Bytes) -> Result<()> {
        self.client.put(Put::new(key, value)).await?;
        Ok(())
    }

    /// Returns the number of keys in the response.
    pub async fn get(&self, key: Bytes, serializable: bool) -> Result<usize> {
        let get = if serializable { Get::key(key).serializable() } else { Get::key(key) };
        Ok(self.client.get(get).await?.kvs.len())
    }

    pub async fn compare_and_put(&self, key: Bytes, value: Bytes) -> Result<()> {
        let exists = Compare::create_revision(key.clone()).greater(0);
        let put = Put::new(key, value);
        self.client.txn(Txn::new().when(exists).then(put.clone()).otherwise(put)).await?;
        Ok(())
    }

    pub async fn lock_and_unlock(&self, name: Bytes) -> Result<()> {
        let session = self.session.get_or_try_init(|| self.client.session("tenure-bench").open()).await?;
        Ok(session.lock(name).acquire().await?.release().await?)
    }

    /// Revokes the lease of the locks.
    pub async fn close(&self) -> Result<()> {
        if let Some(session) = self.session.get() {
            session.clone().close().await?;
        }
        Ok(())
    }
}

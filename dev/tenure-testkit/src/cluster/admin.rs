//! What an operator does to a test cluster, from the host `admin`.

use std::time::Duration;

use tenure_client::authpb::permission::Type;
use tenure_client::{Client, ClientError, Delete, Get, KeyRange, Login, Put, Reason};
use tokio::time::timeout;

use super::TestCluster;
use crate::wait::eventually;

/// The flag that a cluster needs for [`TestCluster::fill_store`].
pub const SMALL_QUOTA: &str = "--quota-backend-bytes=500000";
/// A member that has not answered after this time does not count as the leader.
const STATUS_TIMEOUT: Duration = Duration::from_millis(100);

impl TestCluster {
    /// A client that logs in as `root` if it must.
    pub fn admin(&self) -> Client {
        self.client("admin").with_login(Login::password("root", "root")).expect("the login is valid")
    }

    /// Waits until a member leads that `admin` can reach.
    pub async fn leader(&self) -> &'static str {
        let clients = self.admin().each();
        eventually("a member leads", async || {
            for (name, client) in self.members().iter().zip(&clients) {
                if let Ok(Ok(status)) = timeout(STATUS_TIMEOUT, client.status()).await
                    && status.header.is_some_and(|header| header.member_id == status.leader)
                {
                    return Some(*name);
                }
            }
            None
        })
        .await
    }

    /// All members but the leader.
    pub async fn followers(&self) -> Vec<&'static str> {
        let leader = self.leader().await;
        self.members().iter().copied().filter(|member| *member != leader).collect()
    }

    /// Adds a user who may use only these keys, and requires logins. The password and the role have the name of the user.
    pub async fn add_user(&self, name: &str, keys: impl IntoIterator<Item = KeyRange>) -> Login {
        let admin = self.admin();
        if !admin.is_auth_enabled().await.expect("the cluster answers") {
            add_user(&admin, "root", Vec::new()).await.expect("root is added");
            admin.auth_enable().await.expect("logins are required");
        }
        add_user(&admin, name, keys.into_iter().collect()).await.expect("the user is added");
        Login::password(name, name)
    }

    /// A client of a user from [`TestCluster::add_user`], on a host with the name of the user.
    pub fn user(&self, name: &str) -> Client {
        self.patient_client(name).with_login(Login::password(name, name)).expect("the login is valid")
    }

    /// Writes until the alarm NOSPACE is on. The cluster needs [`SMALL_QUOTA`].
    pub async fn fill_store(&self) {
        let admin = self.admin();
        eventually("the store is full", async || {
            let written = admin.put(Put::new("filler", vec![0; 100_000])).await;
            written.is_err_and(|error| error.reason() == Some(Reason::StoreFull))
        })
        .await;
        eventually("the alarm is on", async || admin.alarms().await.is_ok_and(|all| !all.is_empty())).await;
    }

    /// Deletes what [`TestCluster::fill_store`] wrote, compacts all history, and waits for the end of the alarm.
    pub async fn free_store(&self) {
        let admin = self.admin();
        admin.delete(Delete::key("filler")).await.expect("a full store accepts deletions");
        compact(&admin).await.expect("a full store accepts compactions");
        eventually("the alarm is off", async || admin.alarms().await.is_ok_and(|all| all.is_empty())).await;
    }
}

/// Deletes all history.
pub(crate) async fn compact(admin: &Client) -> Result<(), ClientError> {
    let revision = admin.get(Get::key("any")).await?.header.unwrap_or_default().revision;
    admin.compact(revision, true).await.map(drop)
}

async fn add_user(admin: &Client, name: &str, keys: Vec<KeyRange>) -> Result<(), ClientError> {
    admin.role_add(name).await?;
    for range in keys {
        admin.role_grant_permission(name, Type::Readwrite, range).await?;
    }
    admin.user_add(name, Some(name)).await?;
    admin.user_grant_role(name, name).await.map(drop)
}

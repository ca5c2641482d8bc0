//! Asks the cluster regularly who leads it. Routes without a token answer from this, so their callers cause no requests to the cluster.

use std::{sync::Arc, time::Duration};

use tenure_client::Client;
use tokio::{sync::watch, time::sleep};

use crate::serve::problem::{Problem, Result};

const PAUSE: Duration = Duration::from_secs(2);
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(500);

pub(in crate::serve) struct Pulse {
    client: Client,
    /// `None` until the first attempt has ended.
    leader: watch::Sender<Option<Result<String>>>,
}

impl Pulse {
    pub(in crate::serve) fn new(client: Client) -> Pulse {
        Pulse { client, leader: watch::Sender::new(None) }
    }

    /// The `host:port` of the leader.
    pub(in crate::serve) async fn leader(&self) -> Result<String> {
        let mut leader = self.leader.subscribe();
        let known = leader.wait_for(Option::is_some).await.expect("`self` has the sender");
        known.clone().expect("it was waited for")
    }

    pub(in crate::serve) async fn run(self: Arc<Self>) {
        loop {
            let leader = self.ask().await;
            let pause = if leader.is_ok() { PAUSE } else { PAUSE_AFTER_ERROR };
            match (self.leader.send_replace(Some(leader.clone())), leader) {
                (Some(Err(_)), Ok(_)) => tracing::info!("the agent can use the cluster again"),
                (None | Some(Ok(_)), Err(error)) => {
                    tracing::warn!(%error, "the agent cannot use the cluster")
                }
                _ => {}
            }
            sleep(pause).await;
        }
    }

    async fn ask(&self) -> Result<String> {
        // A linearizable read fails without a quorum, and moves the client to a member that has one.
        let members = self.client.member_list(true).await?.members;
        let id = self.client.status().await?.leader;
        let leader = members.iter().find(|member| member.id == id);
        let leader = leader.ok_or_else(|| Problem::unavailable("the cluster has no leader"))?;
        let url = leader.client_ur_ls.iter().chain(&leader.peer_ur_ls).next().unwrap_or(&leader.name);
        Ok(url.split_once("://").map_or(&**url, |(_, place)| place).to_owned())
    }
}

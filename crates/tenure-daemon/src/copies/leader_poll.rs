//! Polls the cluster for its leader, which also shows whether the cluster is available. Routes that need no token answer from the last
//! result, so anonymous callers cause no requests to the cluster.

use std::{sync::Arc, time::Duration};

use tenure_client::{Client, etcdserverpb::Member};
use tokio::{sync::watch, time::sleep};

use crate::problem::{Problem, Result};

const PAUSE: Duration = Duration::from_secs(2);
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(500);

pub(crate) struct LeaderPoll {
    client: Client,
    /// `None` until the first attempt has ended.
    members: watch::Sender<Option<Result<Members>>>,
}

/// The `host:port` of members.
#[derive(Clone, PartialEq)]
struct Members {
    leader: String,
    voters: Vec<String>,
}

impl LeaderPoll {
    pub(crate) fn new(client: Client) -> LeaderPoll {
        LeaderPoll { client, members: watch::Sender::new(None) }
    }

    /// The `host:port` of the leader.
    pub(crate) async fn leader(&self) -> Result<String> {
        Ok(self.members().await?.leader)
    }

    pub(crate) async fn voters(&self) -> Result<Vec<String>> {
        Ok(self.members().await?.voters)
    }

    async fn members(&self) -> Result<Members> {
        let mut members = self.members.subscribe();
        let known = members.wait_for(Option::is_some).await.expect("`self` has the sender");
        known.clone().expect("it was waited for")
    }

    /// Why the last attempt has failed, if it has.
    pub(crate) fn failure(&self) -> Option<Problem> {
        self.members.borrow().as_ref()?.as_ref().err().cloned()
    }

    pub(crate) async fn until_success(&self) {
        let _ = self.members.subscribe().wait_for(|members| matches!(members, Some(Ok(_)))).await;
    }

    pub(crate) async fn until_failure(&self) -> Problem {
        let mut members = self.members.subscribe();
        let failed = members.wait_for(|members| matches!(members, Some(Err(_)))).await;
        failed.ok().and_then(|members| members.clone()?.err()).expect("it was waited for")
    }

    pub(crate) async fn run(self: Arc<Self>) {
        loop {
            let new = self.ask().await;
            let pause = if new.is_ok() { PAUSE } else { PAUSE_AFTER_ERROR };
            let old = self.members.borrow().clone();
            // Each blocked query for keys waits for a change.
            if old.as_ref() != Some(&new) {
                self.members.send_replace(Some(new.clone()));
            }
            match (old, new) {
                (Some(Err(_)), Ok(_)) => tracing::info!("the agent can use the cluster again"),
                (None | Some(Ok(_)), Err(error)) => {
                    tracing::warn!(%error, "the agent cannot use the cluster")
                }
                _ => {}
            }
            sleep(pause).await;
        }
    }

    async fn ask(&self) -> Result<Members> {
        // A linearizable read fails without a quorum, and moves the client to a member that has one.
        let members = self.client.member_list(true).await?.members;
        let id = self.client.status().await?.leader;
        let leader = members.iter().find(|member| member.id == id).map(place);
        // The read has shown that there is a leader. But a proxy may have sent the second request to a member that is cut off.
        let leader = leader.or_else(|| Some(self.members.borrow().clone()?.ok()?.leader));
        let leader = leader.ok_or_else(|| Problem::unavailable("the cluster has no leader"))?;
        let voters = members.iter().filter(|member| !member.is_learner).map(place).collect();
        Ok(Members { leader, voters })
    }
}

fn place(member: &Member) -> String {
    let url = member.client_ur_ls.iter().chain(&member.peer_ur_ls).next().unwrap_or(&member.name);
    url.split_once("://").map_or(&**url, |(_, place)| place).to_owned()
}

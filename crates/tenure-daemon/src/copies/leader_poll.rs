//! Knows the cluster's leader, and so whether the cluster is available. It asks only if the heartbeats stop, or if a caller needs the
//! leader after an election. Routes that need no token answer from the last result, so anonymous callers cause few requests to the cluster.

use std::{sync::Arc, time::Duration};

use tenure_client::{
    Client, RetryPause,
    etcdserverpb::{Member, StatusResponse},
};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, timeout},
};

use crate::problem::{Problem, Result};

/// The shortest time between two successful requests.
const PAUSE: Duration = Duration::from_secs(2);
const RETRY_PAUSE: RetryPause = RetryPause::new(Duration::from_millis(500), Duration::from_secs(2));

/// How long a caller waits for a new list of members.
const REFRESH_WAIT_MAX: Duration = Duration::from_millis(500);

pub(crate) struct LeaderPoll {
    client: Client,
    /// `None` until the first attempt has ended.
    members: watch::Sender<Option<Result<Members>>>,
    /// When the last attempt has ended.
    asked_at: watch::Sender<Instant>,
    must_ask: Notify,
}

/// The `host:port` of members.
#[derive(Clone, PartialEq)]
struct Members {
    leader: String,
    voters: Vec<String>,
    raft_term: u64,
}

impl LeaderPoll {
    pub(crate) fn new(client: Client) -> LeaderPoll {
        LeaderPoll {
            client,
            members: watch::Sender::new(None),
            asked_at: watch::Sender::new(Instant::now()),
            must_ask: Notify::new(),
        }
    }

    /// The `host:port` of the leader.
    pub(crate) async fn leader(&self) -> Result<String> {
        let known = self.members().await?;
        match self.client.heartbeat() {
            Some(heartbeat) if heartbeat.raft_term > known.raft_term => {
                self.refresh().await;
                Ok(self.members().await?.leader)
            }
            Some(_) => Ok(known.leader),
            None => {
                self.must_ask.notify_waiters();
                Ok(known.leader)
            }
        }
    }

    /// Heartbeats do not show a change of the members.
    pub(crate) async fn voters(&self) -> Result<Vec<String>> {
        self.refresh().await;
        Ok(self.members().await?.voters)
    }

    async fn refresh(&self) {
        let mut asked_at = self.asked_at.subscribe();
        if asked_at.borrow().elapsed() > PAUSE {
            self.must_ask.notify_waiters();
            let _ = timeout(REFRESH_WAIT_MAX, asked_at.changed()).await;
        }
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

    pub(crate) fn is_unavailable(&self) -> bool {
        self.failure().is_some_and(|problem| problem.is_unavailable())
    }

    /// Waits until an attempt has another result than the one before.
    pub(crate) async fn until_change(&self) {
        let _ = self.members.subscribe().changed().await;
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
        let mut retry_pause = RETRY_PAUSE;
        loop {
            let new = self.ask().await;
            let has_failed = new.is_err();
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
            self.asked_at.send_replace(Instant::now());
            if has_failed {
                sleep(retry_pause.take() + self.client.fleet_pause()).await;
                continue;
            }
            retry_pause.reset();
            sleep(PAUSE).await;
            tokio::select! {
                () = self.client.while_heartbeats_arrive() => {}
                () = self.must_ask.notified() => {}
            }
        }
    }

    async fn ask(&self) -> Result<Members> {
        // A linearizable read fails without a quorum, and moves the client to a member that has one.
        let members = self.client.member_list(true).await?.members;
        let StatusResponse { leader: id, raft_term, .. } = self.client.status().await?;
        let leader = members.iter().find(|member| member.id == id).map(place);
        // The read has shown that there is a leader. But a proxy may have sent the second request to a member that is cut off.
        let leader = leader.or_else(|| Some(self.members.borrow().clone()?.ok()?.leader));
        let leader = leader.ok_or_else(|| Problem::unavailable("the cluster has no leader"))?;
        let voters = members.iter().filter(|member| !member.is_learner).map(place).collect();
        Ok(Members { leader, voters, raft_term })
    }
}

fn place(member: &Member) -> String {
    let url = member.client_ur_ls.iter().chain(&member.peer_ur_ls).next().unwrap_or(&member.name);
    url.split_once("://").map_or(&**url, |(_, place)| place).to_owned()
}

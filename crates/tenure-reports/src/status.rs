//! The state of all members, and whether the cluster works.

use std::fmt;

use std::{collections::HashMap, slice, sync::Mutex};

use futures_util::future::join_all;
use serde::Serialize;
use tenure_client::{Client, ClientError, etcdserverpb as pb};

use super::members::{NO_KNOWN_ENDPOINT, is_answered, why};
use crate::view::{Cluster, Disk, Endpoint, MemberStatus, Status, Stranger};

/// Why a cluster cannot serve requests.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Problem {
    /// The majority follows a leader that does not answer.
    SilentLeader { leader: String },
    /// A majority answers, but has not elected a leader.
    NoLeader { voters: usize, voters_reached: usize },
    /// Too few voters answer to form a quorum.
    NoQuorum { voters: usize, voters_reached: usize },
}

/// The status of each endpoint of a client.
#[derive(Debug, Clone)]
pub struct Endpoints {
    pub endpoints: Vec<Endpoint>,
    /// How many endpoints answered, including those that refused the request.
    pub answered_count: usize,
}

/// Asks all members, and the endpoints of the client. Members that do not answer are listed with the error.
pub async fn cluster(client: &Client) -> Result<Cluster, ClientError> {
    cluster_through(client, &Connections::default()).await
}

/// Keeps a connection to each member, for callers that ask often.
#[derive(Default)]
pub struct Connections(Mutex<HashMap<Vec<String>, Client>>);

impl Connections {
    /// Members come and go, so all connections are closed above this number.
    const COUNT_MAX: usize = 64;

    pub(super) fn to(&self, client: &Client, endpoints: &[String]) -> Result<Client, ClientError> {
        let mut all = self.0.lock().expect("nothing panics while it is locked");
        if let Some(known) = all.get(endpoints) {
            return Ok(known.clone());
        }
        if all.len() >= Connections::COUNT_MAX {
            all.clear();
        }
        Ok(all.entry(endpoints.to_vec()).or_insert(client.with_endpoints(endpoints)?).clone())
    }
}

pub async fn cluster_through(client: &Client, connections: &Connections) -> Result<Cluster, ClientError> {
    // A serializable read, because the member that answers may have no leader.
    let known = client.member_list(false).await?;
    let cluster_id = known.header.map(|header| header.cluster_id).unwrap_or_default();
    let given =
        client.endpoints().map(str::to_owned).collect::<Vec<_>>().into_iter().map(|endpoint| async move {
            let answer = async { connections.to(client, slice::from_ref(&endpoint))?.status().await }.await;
            (endpoint, answer)
        });
    let asked = known
        .members
        .into_iter()
        .map(|member| ask(connections.to(client, &member.client_ur_ls), member, cluster_id));
    let (given, mut members) = tokio::join!(join_all(given), join_all(asked));
    let mut strangers = Vec::new();
    for (endpoint, answer) in given {
        let Ok(status) = answer.map(Status::from) else { continue };
        if status.header.cluster_id != cluster_id {
            strangers.push(Stranger { endpoint, cluster_id: status.header.cluster_id });
            continue;
        }
        // The cluster may not know the endpoint of a member, or its advertised URL may not work from here. But one of the given
        // endpoints may be that member.
        let is_it =
            |one: &&mut MemberStatus| one.status.is_none() && one.member.id == status.header.member_id;
        if let Some(one) = members.iter_mut().find(is_it) {
            let told = one.endpoint.replace(endpoint);
            one.error = told.zip(one.error.take()).map(|(told, why)| format!("not at {told}: {why}"));
            one.status = Some(status);
        }
    }
    let mut cluster = Cluster { strangers, ..summarize(cluster_id, members) };
    if leading(&cluster).is_none() {
        // Members that hang were waited for. The answers of the others are older, and there may be a new leader by now.
        ask_again(client, &mut cluster.members, cluster_id).await;
        cluster = Cluster { strangers: cluster.strangers, ..summarize(cluster_id, cluster.members) };
    }
    add_details(client, connections, &mut cluster).await;
    Ok(cluster)
}

/// Adds what etcd's status lacks, for the members that have answered.
async fn add_details(client: &Client, connections: &Connections, cluster: &mut Cluster) {
    let committed = leading(cluster).and_then(|leader| Some(leader.status.as_ref()?.raft_index));
    let held = cluster.members.iter_mut().map(|one| async move {
        let applied = one.status.as_ref()?.raft_applied_index;
        one.lag = committed.map(|committed| committed.saturating_sub(applied));
        // With an error, it has answered at one of the given endpoints.
        let urls = if one.error.is_some() || one.member.client_urls.is_empty() {
            one.endpoint.as_slice()
        } else {
            &one.member.client_urls
        };
        let told = connections.to(client, urls).ok()?.upgrade_status().await.ok()?;
        one.version = Some(told.version);
        one.disk = Some(Disk { is_hung: told.disk_hung, waiting_ms: told.disk_waiting_ms });
        Some(told.formats_held)
    });
    cluster.formats_held = join_all(held).await.contains(&Some(true));
}

/// Returns why the cluster cannot serve requests, or `None` if a majority follows a leader that answers.
pub fn problem(cluster: &Cluster) -> Option<Problem> {
    let Cluster { leader, voters, voters_reached, .. } = *cluster;
    match leader {
        0 if voters_reached > voters / 2 => Some(Problem::NoLeader { voters, voters_reached }),
        0 => Some(Problem::NoQuorum { voters, voters_reached }),
        _ => leading(cluster).is_none().then(|| Problem::SilentLeader { leader: format!("{leader:016x}") }),
    }
}

/// Returns the status of each endpoint of the client. It does not look for other members.
pub async fn endpoints(client: &Client) -> Endpoints {
    let mut answers = client.status_of_each().await;
    let leads = |answer: &pb::StatusResponse| {
        answer.header.is_some_and(|header| header.member_id != 0 && header.member_id == answer.leader)
    };
    if answers.iter().any(|(_, answer)| answer.is_err())
        && !answers.iter().any(|(_, answer)| answer.as_ref().is_ok_and(leads))
    {
        // As in `cluster`, there may be a new leader by now.
        let reached = answers.iter().filter(|(_, answer)| answer.is_ok()).map(|(endpoint, _)| endpoint);
        for (endpoint, answer) in once_more(client, reached).await {
            if let Some((_, before)) = answers.iter_mut().find(|(known, _)| *known == endpoint) {
                *before = Ok(answer);
            }
        }
    }
    let answered_count = answers.iter().filter(|(_, answer)| is_answered(answer)).count();
    let endpoints: Vec<_> = answers
        .into_iter()
        .map(|(endpoint, answer)| match answer {
            Ok(response) => Endpoint { endpoint, status: Some(response.into()), error: None },
            Err(error) => Endpoint { endpoint, status: None, error: Some(why(error)) },
        })
        .collect();
    Endpoints { endpoints, answered_count }
}

/// The Raft role of a member: `leader`, `follower`, `learner` or `no leader`.
pub fn role(status: &Status) -> &'static str {
    match (status.is_leader, status.is_learner) {
        (true, _) => "leader",
        (false, true) => "learner",
        (false, false) if status.leader == 0 => "no leader",
        (false, false) => "follower",
    }
}

/// The status from the first endpoint of a member that answers. An error if a different member answers.
async fn ask(client: Result<Client, ClientError>, member: pb::Member, cluster_id: u64) -> MemberStatus {
    let answer = match client {
        _ if member.client_ur_ls.is_empty() => Err(NO_KNOWN_ENDPOINT.to_owned()),
        Err(error) => Err(error.to_string()),
        Ok(client) => match client.status().await {
            Ok(status) => match status.header.unwrap_or_default() {
                // A member that was restarted with an empty directory by mistake has the same ID in a new cluster.
                head if head.cluster_id != cluster_id => {
                    Err(format!("its endpoint belongs to another cluster: {:016x}", head.cluster_id))
                }
                head if head.member_id != member.id => {
                    Err(format!("its endpoint belongs to another member: {:016x}", head.member_id))
                }
                _ => Ok(Status::from(status)),
            },
            Err(error) => Err(why(error)),
        },
    };
    let endpoint = member.client_ur_ls.first().cloned();
    let (status, error) = match answer {
        Ok(status) => (Some(status), None),
        Err(error) => (None, Some(error)),
    };
    MemberStatus { member: member.into(), endpoint, status, error, version: None, lag: None, disk: None }
}

/// Asks the members that answered before once more. The others would only cause another wait.
async fn once_more(
    client: &Client,
    reached: impl Iterator<Item = &String>,
) -> Vec<(String, pb::StatusResponse)> {
    let Ok(client) = client.with_endpoints(reached) else { return Vec::new() };
    let answers = client.status_of_each().await;
    answers.into_iter().filter_map(|(endpoint, answer)| Some((endpoint, answer.ok()?))).collect()
}

async fn ask_again(client: &Client, members: &mut [MemberStatus], cluster_id: u64) {
    let reached = members.iter().filter(|one| one.status.is_some());
    for (_, answer) in once_more(client, reached.filter_map(|one| one.endpoint.as_ref())).await {
        let status = Status::from(answer);
        let is_it =
            |one: &&mut MemberStatus| one.status.is_some() && one.member.id == status.header.member_id;
        if status.header.cluster_id == cluster_id
            && let Some(one) = members.iter_mut().find(is_it)
        {
            one.status = Some(status);
        }
    }
}

/// The leader, if it answers and confirms that it leads.
fn leading(cluster: &Cluster) -> Option<&MemberStatus> {
    let leads = |one: &&MemberStatus| one.status.as_ref().is_some_and(|status| status.is_leader);
    cluster.members.iter().filter(leads).find(|one| one.member.id == cluster.leader)
}

/// The leader is the member that a majority of the voters follows. A partitioned member may still name an old leader.
fn summarize(cluster_id: u64, members: Vec<MemberStatus>) -> Cluster {
    let voters: Vec<_> = members.iter().filter(|one| !one.member.is_learner).collect();
    let follows: Vec<_> =
        voters.iter().filter_map(|one| one.status.as_ref()).map(|status| status.leader).collect();
    let majority = voters.len() / 2 + 1;
    let followed = |leader: &u64| follows.iter().filter(|other| *other == leader).count() >= majority;
    let leader = follows.iter().copied().find(|leader| *leader != 0 && followed(leader)).unwrap_or(0);
    let voters = voters.len();
    let voters_reached = follows.len();
    Cluster {
        cluster_id,
        leader,
        voters,
        voters_reached,
        formats_held: false,
        members,
        strangers: Vec::new(),
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Problem::SilentLeader { leader } => {
                write!(f, "the leader {leader} does not answer, but the other members still follow it")
            }
            Problem::NoLeader { voters, voters_reached } => {
                write!(f, "no leader, although {voters_reached} of {voters} voters answer")
            }
            Problem::NoQuorum { voters, voters_reached } => write!(
                f,
                "no quorum: {voters_reached} of {voters} voters answer. Start the others. If their data is lost, see docs/operations/recovery.md"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64, is_learner: bool, follows: Option<u64>) -> MemberStatus {
        let header = Some(pb::ResponseHeader { member_id: id, ..Default::default() });
        let answer = |leader| pb::StatusResponse { header, leader, ..Default::default() };
        let status = follows.map(|leader| Status::from(answer(leader)));
        let member = pb::Member { id, is_learner, ..Default::default() };
        MemberStatus {
            member: member.into(),
            endpoint: None,
            status,
            error: None,
            version: None,
            lag: None,
            disk: None,
        }
    }

    #[test]
    fn members_that_send_no_warning_get_one_from_their_sizes() {
        let percent = |(db_size_in_use, db_size_quota)| {
            let status =
                Status::from(pb::StatusResponse { db_size_in_use, db_size_quota, ..Default::default() });
            status.quota_warning.map(|warning| warning.used_percent)
        };
        assert_eq!(
            [(699, 1000), (700, 1000), (700, 0), (700, -1)].map(percent),
            [None, Some(70), None, None]
        );
    }

    #[test]
    fn a_leader_counts_when_a_majority_of_the_voters_follows_it() {
        let voter = |id, follows| member(id, false, follows);
        let of = |members| problem(&summarize(9, members));
        assert_eq!(of(vec![voter(1, Some(1)), voter(2, Some(1)), voter(3, None)]), None);
        assert_eq!(
            of(vec![voter(1, Some(1)), voter(2, None), voter(3, None)]),
            Some(Problem::NoQuorum { voters: 3, voters_reached: 1 })
        );
        assert_eq!(
            of(vec![voter(1, None), voter(2, Some(1)), voter(3, Some(1))]),
            Some(Problem::SilentLeader { leader: "0000000000000001".to_owned() })
        );
        // A partitioned member still names the old leader.
        assert_eq!(
            of(vec![voter(1, Some(1)), voter(2, Some(2)), voter(3, Some(0))]),
            Some(Problem::NoLeader { voters: 3, voters_reached: 3 })
        );
        // Learners do not count.
        assert_eq!(
            of(vec![voter(1, Some(1)), voter(2, None), member(3, true, Some(1))]),
            Some(Problem::NoQuorum { voters: 2, voters_reached: 1 })
        );
        assert_eq!(of(vec![voter(1, Some(1)), member(2, true, None)]), None);
    }
}

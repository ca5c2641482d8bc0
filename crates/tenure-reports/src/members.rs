//! Finds the endpoints of all members, for reports that ask each member, and describes their errors. Also moves the leadership.

use tenure_client::{Client, ClientError, error::StatusAlarm, etcdserverpb as pb};
use tokio::task::JoinSet;

use super::ReportError;
use crate::view::{FinishedUpgrade, MovedLeader};

/// The cluster learns the client URLs of a member when the member first starts and has a leader.
pub(super) const NO_KNOWN_ENDPOINT: &str = "it has no known endpoint; has it been started?";

/// A client for all known endpoints of all members.
pub struct Around {
    pub client: Client,
    /// The members that cannot be asked, each with the reason.
    pub unasked: Vec<String>,
}

impl Around {
    /// Uses only the endpoints that the client has.
    pub fn given(client: &Client) -> Around {
        Around { client: client.clone(), unasked: Vec::new() }
    }

    /// Creates a client for the members in `known`. A member without a client URL is looked for among the endpoints of `client`. If no
    /// URL is known at all, those endpoints are used.
    pub async fn of(client: &Client, known: pb::MemberListResponse) -> Result<Around, ClientError> {
        let cluster_id = known.header.map(|header| header.cluster_id);
        let (placed, mut lost): (Vec<_>, Vec<_>) =
            known.members.into_iter().partition(|member| !member.client_ur_ls.is_empty());
        let mut urls = Vec::new();
        let mut unasked = Vec::new();
        for member in placed {
            for url in &member.client_ur_ls {
                // An unusable URL must not prevent the others from being asked.
                match client.with_endpoints([url]) {
                    Ok(_) => urls.push(url.clone()),
                    Err(error) => {
                        unasked.push(format!("{} was not asked: {error}", name(member.id, &member.name)))
                    }
                }
            }
        }
        if !lost.is_empty() {
            for (endpoint, answer) in client.status_of_each().await {
                let Some(header) = answer.ok().and_then(|status| status.header) else { continue };
                let is_it = |member: &pb::Member| {
                    member.id == header.member_id && cluster_id == Some(header.cluster_id)
                };
                if let Some(at) = lost.iter().position(is_it) {
                    lost.remove(at);
                    urls.push(endpoint);
                }
            }
        }
        unasked.extend(
            lost.iter().map(|member| {
                format!("{} was not asked: {NO_KNOWN_ENDPOINT}", name(member.id, &member.name))
            }),
        );
        let client = if urls.is_empty() { client.clone() } else { client.with_endpoints(urls)? };
        Ok(Around { client, unasked })
    }
}

/// Makes a member of the list the leader.
pub async fn move_leader(
    client: &Client,
    list: pb::MemberListResponse,
    to: u64,
) -> Result<MovedLeader, ReportError> {
    if list.members.iter().any(|member| member.id == to && member.is_learner) {
        return Err(ReportError::Learner(to));
    }
    // Only the leader can transfer the leadership, and it may not be among the given endpoints.
    let Around { client: every, unasked } = Around::of(client, list).await?;
    let (alone, from) = leader(&every).await.ok_or(ReportError::NoLeader { unasked })?;
    if from != to
        && let Err(error) = alone.move_leader(to).await
    {
        // The old leader may fail after the transfer, before it answers.
        let is_done = error.is_unknown() && leader(&every).await.is_some_and(|(_, now)| now == to);
        if !is_done {
            return Err(error.into());
        }
    }
    Ok(MovedLeader::new(from, to))
}

/// Finishes an upgrade: asks the leader to switch the cluster from the previous version's data formats to the new ones.
pub async fn finish_upgrade(client: &Client) -> Result<FinishedUpgrade, ReportError> {
    let list = client.member_list(true).await?;
    let ids: Vec<u64> = list.members.iter().map(|member| member.id).collect();
    let Around { client: every, unasked } = Around::of(client, list).await?;
    let mut found = leader(&every).await;
    // The advertised URL of the leader may not work from here.
    if found.is_none() {
        found = leader(client).await;
    }
    let (alone, id) = found.filter(|(_, id)| ids.contains(id)).ok_or(ReportError::NoLeader { unasked })?;
    match alone.finish_upgrade().await {
        Ok(done) => Ok(FinishedUpgrade { previous_format: done.previous_format, format: done.format }),
        Err(ClientError::Unsupported { .. }) => Err(ReportError::OldLeader(id)),
        Err(error) => Err(error.into()),
    }
}

/// A client for the leader, and its ID. It takes the first member that reports to be the leader and does not wait for members that hang.
async fn leader(every: &Client) -> Option<(Client, u64)> {
    let mut asked = JoinSet::new();
    for alone in every.each() {
        asked.spawn(async move { (alone.status().await, alone) });
    }
    while let Some(answer) = asked.join_next().await {
        let (Ok(status), alone) = answer.expect("the task neither panics nor is aborted") else { continue };
        let id = status.header.unwrap_or_default().member_id;
        if status.leader != 0 && status.leader == id {
            return Some((alone, id));
        }
    }
    None
}

/// The name of a member, or its ID if it has not started yet.
pub fn name(id: u64, name: &str) -> String {
    if name.is_empty() { format!("{id:016x}") } else { name.to_owned() }
}

/// Whether the server responded, even if it returned an error.
pub fn is_answered<T>(answer: &Result<T, ClientError>) -> bool {
    matches!(answer, Ok(_) | Err(ClientError::Server { .. }))
}

/// The reason of an error, for output that names the endpoint already.
pub fn why(error: ClientError) -> String {
    match error {
        ClientError::Connect { tried } => {
            let mut reasons: Vec<_> = tried.into_iter().map(|(_, why)| why.to_string()).collect();
            reasons.dedup();
            reasons.join("; ")
        }
        ClientError::Timeout { after, .. } => format!("no answer within {after:?}"),
        error => error.to_string(),
    }
}

/// An error that a member reports. etcd's text for an alarm has the member ID in decimal. It is converted to hex, as in all other output, or
/// left out if it is the ID of the row itself.
pub fn error_of(error: &str, own: Option<u64>) -> String {
    match StatusAlarm::parse(error).and_then(|alarm| Some((alarm.member_id?, alarm.name))) {
        Some((id, kind)) if own == Some(id) => kind.to_owned(),
        Some((id, kind)) => format!("{kind} of {id:016x}"),
        None => error.to_owned(),
    }
}

/// A message if the endpoints belong to different clusters. Then the list of endpoints is wrong, or a member was started wrongly. An answer
/// without a cluster ID matches any cluster.
pub fn mixed<'a>(clusters: impl Iterator<Item = (&'a str, u64)>) -> Option<String> {
    let named: Vec<_> = clusters.filter(|(_, cluster_id)| *cluster_id != 0).collect();
    let (_, first) = named.first()?;
    if named.iter().all(|(_, other)| other == first) {
        return None;
    }
    let each = named.iter().map(|(endpoint, cluster_id)| format!("{endpoint} to {cluster_id:016x}"));
    Some(format!("the endpoints belong to different clusters: {}", each.collect::<Vec<_>>().join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_of_two_clusters_are_told_apart() {
        assert_eq!(mixed([("a", 1), ("b", 0), ("c", 1)].into_iter()), None);
        assert_eq!(mixed([("a", 0)].into_iter()), None);
        assert_eq!(
            mixed([("a", 1), ("b", 0), ("c", 0x2f)].into_iter()).as_deref(),
            Some("the endpoints belong to different clusters: a to 0000000000000001, c to 000000000000002f")
        );
    }

    #[test]
    fn an_alarm_is_recognized_with_one_or_two_spaces() {
        // The protobuf library of etcd varies its spacing between builds.
        for error in ["memberID:255 alarm:NOSPACE ", "memberID:255  alarm:NOSPACE"] {
            assert_eq!(error_of(error, None), "NOSPACE of 00000000000000ff");
        }
    }

    #[test]
    fn alarms_are_shown_with_the_id_that_every_list_has() {
        let own = 0x9040_2bb6_0a2f_77b7;
        let alarm = format!("memberID:{own} alarm:NOSPACE");
        assert_eq!(error_of(&alarm, Some(own)), "NOSPACE");
        assert_eq!(error_of(&alarm, None), "NOSPACE of 90402bb60a2f77b7");
        // etcd's text has a space at the end.
        assert_eq!(error_of("memberID:5 alarm:CORRUPT ", Some(1)), "CORRUPT of 0000000000000005");
        for other in ["etcdserver: no leader", "memberID:x alarm:NOSPACE", "memberID:5"] {
            assert_eq!(error_of(other, Some(own)), other);
        }
    }

    #[test]
    fn a_refusal_counts_as_an_answer() {
        let refusal = ClientError::Server { code: tonic::Code::OutOfRange, message: "".into() };
        assert!(is_answered(&Err::<(), _>(refusal)) && is_answered(&Ok(())));
        assert!(!is_answered(&Err::<(), _>(ClientError::Connect { tried: Vec::new() })));
    }
}

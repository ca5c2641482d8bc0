//! The JSON output about the cluster: its members, their status and their alarms.

use serde::Serialize;
use tenure_client::etcdserverpb as pb;

use super::{Header, hex};

/// The output of `tenure status`.
#[derive(Debug, Clone, Serialize)]
pub struct Cluster {
    #[serde(serialize_with = "hex")]
    pub cluster_id: u64,
    /// The ID of the leader. 0 if there is none, or if no majority follows it.
    #[serde(serialize_with = "hex")]
    pub leader: u64,
    /// The number of members that are not learners.
    pub voters: usize,
    /// How many of the voters answered.
    pub voters_reached: usize,
    /// The cluster keeps the formats of the previous version until `tenure upgrade finish`.
    pub formats_held: bool,
    pub members: Vec<MemberStatus>,
    /// Given endpoints that belong to other clusters.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub strangers: Vec<Stranger>,
}

/// An endpoint of another cluster.
#[derive(Debug, Clone, Serialize)]
pub struct Stranger {
    pub endpoint: String,
    #[serde(serialize_with = "hex")]
    pub cluster_id: u64,
}

/// One member, with its status or an error. It has both if it answers, but not at its advertised URL.
#[derive(Debug, Clone, Serialize)]
pub struct MemberStatus {
    #[serde(flatten)]
    pub member: Member,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<Status>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The version of Tenure. etcd does not tell it, nor the state of their disk.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// How many of the entries that the leader has committed it has not applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk: Option<Disk>,
}

/// The disk of a member's log.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct Disk {
    /// It has completed no write for an election timeout.
    pub is_hung: bool,
    /// How long it has had entries to write without completing any.
    pub waiting_ms: u64,
}

/// An entry in the cluster's list of members.
#[derive(Debug, Clone, Serialize)]
pub struct Member {
    #[serde(serialize_with = "hex")]
    pub id: u64,
    /// Empty until the first start.
    pub name: String,
    pub peer_urls: Vec<String>,
    pub client_urls: Vec<String>,
    /// Whether it replicates the log without voting.
    pub is_learner: bool,
}

impl From<pb::Member> for Member {
    fn from(member: pb::Member) -> Member {
        Member {
            id: member.id,
            name: member.name,
            peer_urls: member.peer_ur_ls,
            client_urls: member.client_ur_ls,
            is_learner: member.is_learner,
        }
    }
}

/// One endpoint, with its status or an error.
#[derive(Debug, Clone, Serialize)]
pub struct Endpoint {
    pub endpoint: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<Status>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The status that a member reports about itself, through etcd's `Status` method.
#[derive(Debug, Clone, Serialize)]
pub struct Status {
    pub header: Header,
    /// The version of etcd that the server reports.
    pub version: String,
    pub storage_version: String,
    /// The ID of the leader that this member knows, or 0.
    #[serde(serialize_with = "hex")]
    pub leader: u64,
    pub is_leader: bool,
    pub is_learner: bool,
    /// The index of the last log entry that it knows to be committed.
    pub raft_index: u64,
    /// The index of the last log entry that it has applied.
    pub raft_applied_index: u64,
    /// The size of the database, in bytes.
    pub db_size: i64,
    /// The bytes of the database that are in use.
    pub db_size_in_use: i64,
    /// The storage quota, in bytes. 0 if the server reports none.
    pub db_size_quota: i64,
    /// Active alarms and other problems, as text.
    pub errors: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quota_warning: Option<QuotaWarning>,
}

impl From<pb::StatusResponse> for Status {
    fn from(response: pb::StatusResponse) -> Status {
        let header = Header::from(response.header);
        Status {
            quota_warning: QuotaWarning::of(&response),
            is_leader: response.leader != 0 && response.leader == header.member_id,
            header,
            version: response.version,
            storage_version: response.storage_version,
            leader: response.leader,
            is_learner: response.is_learner,
            raft_index: response.raft_index,
            raft_applied_index: response.raft_applied_index,
            db_size: response.db_size,
            db_size_in_use: response.db_size_in_use,
            db_size_quota: response.db_size_quota,
            errors: response.errors,
        }
    }
}

/// The quota of a member is nearly used up.
#[derive(Debug, Clone, Serialize)]
pub struct QuotaWarning {
    pub used_percent: u32,
    /// The size of old versions of keys. `null` if it is unknown.
    pub history_bytes: Option<u64>,
    /// The estimated time until the quota is used up. `null` if it is unknown.
    pub seconds_left: Option<u64>,
    pub message: String,
    /// What the operator can do, in English.
    pub remedy: String,
}

impl QuotaWarning {
    /// The same level as that of the server.
    const USED_PERCENT_MIN: u32 = 70;

    /// Returns the warning in a member's status. If the member sent none, it is derived from the sizes once 70 % of the quota is used.
    pub fn of(status: &pb::StatusResponse) -> Option<QuotaWarning> {
        let Some(told) = status.quota_warning.clone() else { return QuotaWarning::of_sizes(status) };
        let pb::QuotaWarning { used_percent, history_bytes, seconds_left, message, remedy } = told;
        Some(QuotaWarning { used_percent, history_bytes: Some(history_bytes), seconds_left, message, remedy })
    }

    /// etcd sends no warning.
    fn of_sizes(status: &pb::StatusResponse) -> Option<QuotaWarning> {
        let percent = (i128::from(status.db_size_in_use) * 100).checked_div(status.db_size_quota.into())?;
        let used_percent =
            u32::try_from(percent).ok().filter(|percent| *percent >= Self::USED_PERCENT_MIN)?;
        Some(QuotaWarning {
            used_percent,
            history_bytes: None,
            seconds_left: None,
            message: format!("the store uses {used_percent} % of its quota"),
            remedy: "Set --auto-compaction-retention, delete keys and run `tenure compact REVISION`, or raise --quota-backend-bytes"
                .to_owned(),
        })
    }
}

/// An alarm that a member has raised.
#[derive(Debug, Clone, Serialize)]
pub struct Alarm {
    #[serde(serialize_with = "hex")]
    pub member_id: u64,
    /// NOSPACE or CORRUPT, as in etcd.
    pub alarm: &'static str,
}

impl From<pb::AlarmMember> for Alarm {
    fn from(alarm: pb::AlarmMember) -> Alarm {
        Alarm { member_id: alarm.member_id, alarm: alarm.alarm().as_str_name() }
    }
}

/// The result of a leadership transfer.
#[derive(Debug, Clone, Serialize)]
pub struct MovedLeader {
    /// The ID of the previous leader.
    #[serde(serialize_with = "hex")]
    pub from: u64,
    /// The ID of the new leader.
    #[serde(serialize_with = "hex")]
    pub to: u64,
}

impl MovedLeader {
    /// Creates the result from the member IDs of the previous and the new leader.
    pub fn new(from: u64, to: u64) -> MovedLeader {
        MovedLeader { from, to }
    }
}

/// The formats of log entries before and after `upgrade finish`. They are equal if there was nothing to finish.
#[derive(Debug, Clone, Serialize)]
pub struct FinishedUpgrade {
    pub previous_format: u32,
    pub format: u32,
}

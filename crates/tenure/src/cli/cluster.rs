//! Defines the arguments and help texts of the commands about members, endpoints and alarms.

use clap::{Args, Subcommand};
use tenure_agent::config::secrets::masked_text;

/// The name or ID of a member, as typed.
#[derive(Clone, Debug)]
pub struct Named(String);

impl Named {
    fn parse(text: &str) -> Result<Named, String> {
        if text.is_empty() {
            return Err("must not be empty; `tenure member list` shows the names and IDs".to_owned());
        }
        Ok(Named(text.to_owned()))
    }

    pub fn text(&self) -> &str {
        &self.0
    }

    /// The text as an ID: hex digits, with or without 0x. As in etcdctl, it is never decimal, because an ID may consist of digits only.
    pub fn id(&self) -> Option<u64> {
        let digits = self.0.strip_prefix("0x").unwrap_or(&self.0);
        u64::from_str_radix(digits, 16).ok().filter(|_| !digits.starts_with('+'))
    }
}

/// Checks a peer URL. The server refuses an invalid one, too, but etcd's error message does not give the reason.
fn peer_url(text: &str) -> Result<String, String> {
    let url = tenure_server::url::peer_url(tenure_text::value(text)).map_err(|why| masked_text(&why))?;
    if url.ends_with(":0") { Err(format!("{url}: members cannot connect to port 0")) } else { Ok(url) }
}

/// Show the members and their status
///
/// Gets the members from the cluster, then asks each one for its status. Members that do not answer are listed with the reason. The
/// exit code is 0 if the leader and a majority of the voters answer, and 69 if not. If a given endpoint belongs to another cluster, it
/// is reported and the exit code is 1.
///
/// Warns if 70 % of the quota or more are used, with the time left and the remedy. This does not change the exit code.
///
/// With -o json, the member's quota_warning has used_percent, history_bytes, seconds_left, message and remedy. Unknown values are null.
///
/// INDEX is the last committed log entry that a member knows, and APPLIED is the last one that it has applied. SIZE includes free space
/// in the file. IN USE counts against the quota. An alarm that blocks writes is shown in all rows.
///
/// VERSION is the version of Tenure. LAG counts the entries that the leader has committed, and the member has not applied. DISK is `hung`
/// if the log has completed no write for an election timeout. etcd shows `-` for VERSION and DISK.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure status
  tenure status -o name                    # only the IDs of members that answer
  tenure status --endpoints a:2379,b:2379,c:2379 -o json   # one reachable endpoint is enough")]
pub struct Status {}

/// List, add, remove and change members
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  tenure member list
  tenure member add n4 --peer-urls http://10.0.0.4:2380 --learner
  tenure member promote 8ddab73534be950c
  tenure member remove 8ddab73534be950c")]
pub enum Member {
    #[command(visible_alias = "ls")]
    List(MemberList),
    Add(MemberAdd),
    Remove(MemberRemove),
    Update(MemberUpdate),
    Promote(MemberPromote),
}

/// List the members
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure member list
  tenure member list -o name               # only the IDs
  tenure member list --serializable        # works without a leader")]
pub struct MemberList {
    /// Read the list of the connected member. Works without a leader, but may be out of date
    #[arg(long)]
    pub serializable: bool,
}

/// Add a member, and print the settings to start it with
///
/// Run this before you start the new member. Until a new voter has started, it counts as failed: a cluster of three or four voters
/// tolerates one failed voter, a cluster of five tolerates two. A learner receives all data but does not vote. Promote it when it has
/// caught up.
///
/// To extend a cluster of one voter, add a learner. With a second voter that has not started, the cluster can neither write nor remove
/// that voter again. Therefore this requires --yes.
///
/// Until the new member has started, the cluster knows only its ID, and not its name.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure member add n4 --peer-urls http://10.0.0.4:2380 --learner
  tenure member add n4 --peer-urls http://10.0.0.4:2380")]
pub struct MemberAdd {
    /// Name of the new member
    pub name: String,
    /// URLs where the other members will reach it
    #[arg(long, required = true, value_delimiter = ',', value_name = "URLS", value_parser = peer_url)]
    pub peer_urls: Vec<String>,
    /// Add it as a learner, which receives all data but does not vote
    #[arg(long)]
    pub learner: bool,
    /// Add a voter to a cluster of one, which is then unavailable until the new member has started
    #[arg(long)]
    pub yes: bool,
}

/// Remove a member permanently
///
/// The member stops serving and can never rejoin with the same ID. The only voter cannot be removed.
///
/// Use the endpoint of another member, because the removed one may exit before it responds. A leader first transfers the leadership.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure member remove n1
  tenure member remove 8ddab73534be950c")]
pub struct MemberRemove {
    /// Name or ID, as shown by `tenure member list`
    #[arg(value_parser = Named::parse)]
    pub member: Named,
}

/// Change the peer URLs of a member
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure member update n1 --peer-urls http://10.0.0.9:2380")]
pub struct MemberUpdate {
    /// Name or ID, as shown by `tenure member list`
    #[arg(value_parser = Named::parse)]
    pub member: Named,
    /// URLs where the other members will reach it
    #[arg(long, required = true, value_delimiter = ',', value_name = "URLS", value_parser = peer_url)]
    pub peer_urls: Vec<String>,
}

/// Promote a learner that has caught up to a voter
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure member promote n4")]
pub struct MemberPromote {
    /// Name or ID, as shown by `tenure member list`
    #[arg(value_parser = Named::parse)]
    pub member: Named,
}

/// Finish an upgrade that can still be undone
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  tenure upgrade finish")]
pub enum Upgrade {
    /// Switch to the formats of the new version
    ///
    /// Members that run with --hold-formats keep the formats of the previous version until you run this. Afterwards, new features work,
    /// and the previous version cannot run any more. The flag can stay set for the next upgrade.
    ///
    /// It needs the role root, and works with any endpoint of the cluster. It fails while a member runs an older version or is
    /// unreachable. If there is nothing to finish, it succeeds.
    #[command(after_help = "\
Examples:
  tenure upgrade finish")]
    Finish,
}

/// Transfer the leadership to another member
///
/// Works with any endpoint of the cluster. Leases keep their remaining TTL.
///
/// It fails with "unhealthy cluster" if the new leader is unreachable, or is still receiving a snapshot.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure move-leader n2")]
pub struct MoveLeader {
    /// Name or ID, as shown by `tenure member list`
    #[arg(value_parser = Named::parse)]
    pub member: Named,
}

/// Query each endpoint separately
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  tenure endpoint status --cluster
  tenure endpoint health --endpoints a:2379,b:2379,c:2379
  tenure endpoint hashkv --cluster         # exit code 1 if members differ")]
pub enum Endpoint {
    Status(EndpointStatus),
    Health(EndpointHealth),
    #[command(name = "hashkv", visible_alias = "hash-kv")]
    HashKv(EndpointHashKv),
}

/// The endpoints to query.
#[derive(Debug, Args)]
pub struct Asked {
    /// Query all endpoints of all members instead of --endpoints. If the cluster knows no endpoint of a member, the member is reported
    /// and the exit code is not 0
    #[arg(long)]
    pub cluster: bool,
}

/// Show the status of each endpoint
///
/// The exit code is 0 if all endpoints answer and belong to one cluster, 69 if none answers, and 1 otherwise.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure endpoint status --endpoints a:2379,b:2379,c:2379
  tenure endpoint status --cluster -o json")]
pub struct EndpointStatus {
    #[command(flatten)]
    pub asked: Asked,
}

/// Check the health of each endpoint
///
/// An endpoint is healthy if it answers a linearizable read within the command timeout and reports neither an alarm of its own nor one
/// that blocks the cluster's writes. The exit code is 0 if all are healthy, 69 if none answers, and 1 otherwise.
///
/// Learners count as unhealthy. Unlike this command, etcdctl reports all members as unhealthy while any alarm is active.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure endpoint health
  tenure endpoint health --cluster --command-timeout 1s")]
pub struct EndpointHealth {
    #[command(flatten)]
    pub asked: Asked,
}

/// Compare the keys of endpoints by their hash
///
/// Members at the same revision have the same hash. Without --rev, each endpoint hashes up to its latest revision. If some are a few
/// writes behind, the hashes differ: then set --rev. If two hashes differ at the same revision, the exit code is 1.
///
/// Compare hashes only between members of the same version. There is no time limit while a member answers.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure endpoint hashkv --cluster
  tenure endpoint hashkv --cluster --rev 1200")]
pub struct EndpointHashKv {
    #[command(flatten)]
    pub asked: Asked,
    /// Hash the keys as of this revision; 0 means the latest
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = super::whole_number, allow_negative_numbers = true)]
    pub rev: i64,
}

/// Shrink the database file of each endpoint, one after the other
///
/// This frees disk space. It does not affect the quota, which does not count free space inside the file. The exit code is 0 if all
/// endpoints succeed, 69 if none answers, and 1 otherwise.
///
/// There is no time limit while a member answers, and the command reports its progress every 10 s. If it loses contact with a member
/// that may still be working, it skips the remaining endpoints. A member refuses the request while it sends a snapshot.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure defrag
  tenure defrag --cluster")]
pub struct Defrag {
    #[command(flatten)]
    pub asked: Asked,
}

/// List and disarm alarms
///
/// NOSPACE means that the quota or the memory is used up, or that the disk of a member is full. Puts and lease grants are refused, unless
/// only a minority lacks space or memory. The alarm ends when there is room again, unless a client or an older version raised it.
///
/// CORRUPT means that the data of members differs. If the majority agrees, the alarm names the member that differs: it stops, and the
/// others go on. If there is no majority, the alarm names member 0, and all writes are refused.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  tenure alarm list
  tenure alarm disarm                      # after you have freed space")]
pub enum Alarm {
    #[command(visible_alias = "ls")]
    List(AlarmList),
    Disarm(AlarmDisarm),
}

/// List the active alarms and the members that raised them
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure alarm list
  tenure alarm list -o name                # only the IDs of the members
  tenure alarm list -o json")]
pub struct AlarmList {}

/// Disarm all alarms
///
/// Fix the cause first, or the alarm is raised again. A member whose disk was full disarms its alarm by itself when there is space. If
/// an alarm is still active afterwards, the exit code is 1.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure alarm disarm
  tenure alarm disarm -o json")]
pub struct AlarmDisarm {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_urls_that_no_server_takes_are_refused_with_the_reason() {
        for (written, url) in [
            ("http://n4:2380", "http://n4:2380"),
            ("http://[::1]:2380", "http://[::1]:2380"),
            (" HTTP://n4:2380/", "http://n4:2380"),
        ] {
            assert_eq!(peer_url(written).as_deref(), Ok(url));
        }
        for (bad, why) in [
            ("ftp://n4:2380", "must begin with http:// or unix://"),
            ("unix://n4", "members connect over TCP"),
            ("n4:2380", "must begin with http://"),
            ("", "must begin with http://"),
            ("http://n4", "has no port"),
            ("http://[::1]", "has no port"),
            ("http://:2380", "the host is missing"),
            ("http://n4:99999", "from 0 to 65535"),
            ("http://n4:+1", "from 0 to 65535"),
            ("http://n4:", "from 0 to 65535"),
            ("http://n4:2380/x", "must end after the port"),
        ] {
            let text = peer_url(bad).unwrap_err();
            assert!(text.contains(why) && text.contains("http://HOST:PORT"), "{bad}: {text}");
        }
    }

    #[test]
    fn member_ids_are_hex_whatever_they_look_like() {
        let id = |text| Named::parse(text).expect("some text").id();
        assert_eq!(id("628170c800dbcee"), Some(0x0628_170c_800d_bcee));
        assert_eq!((id("0x10"), id("10")), (Some(16), Some(16)));
        for name in ["n1", "0x", "-1", "+1", "11112222333344445"] {
            assert_eq!(id(name), None, "{name}");
        }
    }
}

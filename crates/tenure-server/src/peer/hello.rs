//! The first frame of a connection: who connects, and for what purpose. Also checks whether to accept it. This file does no I/O.

use std::sync::Arc;
use std::time::Duration;

use tenure_proto::peer as pb;
use tenure_replica::formats;
use tenure_state::ids::MemberId;
use tenure_state::members::Member;

use crate::tls::Tls;

/// The version of the whole protocol between members. Other versions are refused.
pub(super) const FORMAT: u32 = 1;
pub(super) const HELLO_BYTES_MAX: usize = 64 << 10;
/// An answer can have a list of all members.
pub(super) const ANSWER_BYTES_MAX: usize = 1 << 20;

/// How this member identifies itself to others.
#[derive(Clone, Debug)]
pub(crate) struct Me {
    pub(crate) cluster: u64,
    pub(crate) member: MemberId,
    /// The number of starts, which is kept in the data directory.
    pub(crate) incarnation: u64,
    /// A random number of this process.
    pub(crate) life: u64,
    /// Where other members can reach it.
    pub(crate) peer_urls: Vec<String>,
    /// Peer URLs of members that know the cluster, for as long as this member does not.
    pub(crate) seed_urls: Vec<String>,
    pub(crate) heartbeat: Duration,
    pub(crate) election_timeout: Duration,
    /// Maximum time without progress on a connection for a snapshot. The transfer can be resumed within twice this time.
    pub(crate) snapshot_stall_max: Duration,
    /// The interval at which round trips are measured.
    pub(crate) round_trip_every: Duration,
    /// The newest format of log entries that is announced.
    pub(crate) entry_format: u32,
    pub(crate) holds_formats: bool,
    /// For URLs that begin with `https://`.
    pub(crate) tls: Option<Arc<Tls>>,
}

/// Heartbeat interval and election timeout, in milliseconds.
pub(super) type Timing = (u64, u64);

/// Refuses a member that is too old to form a cluster with this one.
pub(super) fn check_version(hello: &pb::Hello) -> Result<(), String> {
    if hello.entry_format >= formats::PEER_MIN {
        return Ok(());
    }
    Err(format!(
        "member {} ({}) runs an older version, with entry format {}. Upgrade it: this version forms a cluster only with \
         members of format {} or newer",
        MemberId(hello.from),
        hello.peer_urls.join(","),
        hello.entry_format.max(formats::OLDEST),
        formats::PEER_MIN
    ))
}

pub(super) fn timing_of(hello: &pb::Hello) -> Timing {
    (hello.heartbeat_interval_ms, hello.election_timeout_ms)
}

impl Me {
    pub(super) fn hello(&self, to: MemberId, epoch: u64, purpose: pb::Purpose) -> pb::Hello {
        pb::Hello {
            format: FORMAT,
            cluster: self.cluster,
            from: self.member.0,
            to: to.0,
            incarnation: self.incarnation,
            life: self.life,
            epoch,
            purpose: purpose.into(),
            peer_urls: self.peer_urls.clone(),
            heartbeat_interval_ms: self.timing().0,
            election_timeout_ms: self.timing().1,
            entry_format: self.entry_format,
            holds_formats: self.holds_formats,
            ..pb::Hello::default()
        }
    }

    fn timing(&self) -> Timing {
        let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        (ms(self.heartbeat), ms(self.election_timeout))
    }

    /// A warning if the other member has different intervals. The members still work together, so the connection is not refused.
    pub(super) fn differs_from(&self, other: Timing) -> Option<String> {
        let own = self.timing();
        (other != own && other != (0, 0)).then(|| {
            format!(
                "it has --heartbeat-interval={} --election-timeout={}, and this member {} and {}: they must be the \
                 same on all members. Otherwise members replace a healthy leader, or detect the failure of a leader \
                 too late. Correct the flags and restart",
                other.0, other.1, own.0, own.1
            )
        })
    }

    pub(super) fn is_of_other_cluster(&self, hello: &pb::Hello) -> bool {
        hello.cluster != self.cluster && !(hello.purpose() == pb::Purpose::Members && hello.cluster == 0)
    }

    /// Whether the hello is meant for this member and comes from the same cluster. The error is for the log and for the caller.
    pub(super) fn validate(&self, hello: &pb::Hello) -> Result<pb::Purpose, String> {
        if hello.format != FORMAT {
            return Err(format!(
                "it uses version {} of the peer protocol, but this member supports only version {FORMAT}",
                hello.format
            ));
        }
        let purpose = hello.purpose();
        let may_not_know = purpose == pb::Purpose::Members;
        if self.is_of_other_cluster(hello) {
            return Err(format!(
                "it belongs to cluster {:016x}, but this is a member of cluster {:016x}. If it should join this \
                 cluster, its directory was created for another one (with another --initial-cluster or token, or \
                 without --initial-cluster-state=existing): start the member that is new with an empty \
                 directory and that flag. If both were \
                 restored, restore them again from the same file and with the same flags",
                hello.cluster, self.cluster
            ));
        }
        if hello.to != self.member.0 && !(may_not_know && hello.to == 0) {
            return Err(format!(
                "it expects member {}, but this is member {}",
                MemberId(hello.to),
                self.member
            ));
        }
        match purpose {
            pb::Purpose::Unknown => {
                Err("it requests something that this version does not support".to_owned())
            }
            pb::Purpose::Members => Ok(purpose),
            _ if hello.from == 0 => Err("it did not send its member ID".to_owned()),
            _ if hello.from == self.member.0 => Err(format!(
                "it has the same ID as this member ({}): a directory was copied, or two members advertise the same \
                 peer URL",
                self.member
            )),
            pb::Purpose::Messages | pb::Purpose::Snapshot | pb::Purpose::CallBack => {
                check_version(hello).map(|()| purpose)
            }
        }
    }
}

/// A temporary refusal.
pub(super) fn refuse(why: &str) -> pb::Refusal {
    pb::Refusal { why: why.to_owned(), ..pb::Refusal::default() }
}

pub(super) fn member_to_pb(member: &Member) -> pb::Member {
    pb::Member {
        id: member.id.0,
        name: member.name.clone(),
        peer_urls: member.peer_urls.clone(),
        client_urls: member.client_urls.clone(),
        is_learner: member.is_learner,
    }
}

pub(super) fn member_from_pb(member: pb::Member) -> Member {
    Member {
        id: MemberId(member.id),
        name: member.name,
        peer_urls: member.peer_urls,
        client_urls: member.client_urls,
        is_learner: member.is_learner,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn me(member: u64) -> Me {
        Me {
            tls: None,
            cluster: 0xc1,
            member: MemberId(member),
            incarnation: 3,
            life: 1,
            peer_urls: vec!["http://a:1".to_owned()],
            seed_urls: Vec::new(),
            heartbeat: Duration::from_millis(100),
            election_timeout: Duration::from_secs(1),
            snapshot_stall_max: Duration::from_secs(30),
            round_trip_every: Duration::MAX,
            entry_format: formats::NEWEST,
            holds_formats: false,
        }
    }

    #[test]
    fn hellos_are_accepted_or_refused_with_a_reason() {
        let good = me(2).hello(MemberId(1), 7, pb::Purpose::Messages);
        assert_eq!(me(1).validate(&good), Ok(pb::Purpose::Messages));
        let asks = pb::Hello { format: FORMAT, purpose: pb::Purpose::Members.into(), ..pb::Hello::default() };
        assert_eq!(me(1).validate(&asks), Ok(pb::Purpose::Members));
        for (hello, why) in [
            (pb::Hello { format: 2, ..good.clone() }, "uses version 2"),
            (pb::Hello { format: 2, ..good.clone() }, "supports only version 1"),
            (pb::Hello { cluster: 0xc2, ..good.clone() }, "belongs to cluster 00000000000000c2"),
            (pb::Hello { cluster: 0, ..good.clone() }, "belongs to cluster 0000000000000000"),
            (pb::Hello { cluster: 0xc2, ..asks.clone() }, "belongs to cluster 00000000000000c2"),
            (
                pb::Hello { to: 3, ..good.clone() },
                "expects member 0000000000000003, but this is member 0000000000000001",
            ),
            (pb::Hello { to: 0, ..good.clone() }, "expects member 0000000000000000"),
            (pb::Hello { from: 1, ..good.clone() }, "has the same ID as this member (0000000000000001)"),
            (pb::Hello { from: 0, ..good.clone() }, "did not send its member ID"),
            (
                pb::Hello { entry_format: 10, ..good.clone() },
                "member 0000000000000002 (http://a:1) runs an older version, with entry format 10",
            ),
            (pb::Hello { entry_format: 0, ..good.clone() }, "with entry format 1. Upgrade it"),
            (pb::Hello { purpose: 99, ..good.clone() }, "does not support"),
            (pb::Hello { purpose: 0, ..good }, "does not support"),
        ] {
            let said = me(1).validate(&hello).unwrap_err();
            assert!(said.contains(why), "{said}");
        }
    }

    #[test]
    fn members_with_other_intervals_are_told_of() {
        assert_eq!(me(1).differs_from(timing_of(&me(2).hello(MemberId(1), 1, pb::Purpose::Messages))), None);
        assert_eq!(me(1).differs_from(timing_of(&pb::Hello::default())), None);
        let other = Me { heartbeat: Duration::from_millis(50), ..me(2) };
        let said = me(1).differs_from(timing_of(&other.hello(MemberId(1), 1, pb::Purpose::Messages)));
        let is = "it has --heartbeat-interval=50 --election-timeout=1000, and this member 100 and 1000";
        assert!(said.as_ref().is_some_and(|said| said.starts_with(is)), "{said:?}");
        assert!(me(1).differs_from((100, 5_000)).is_some());
    }
}

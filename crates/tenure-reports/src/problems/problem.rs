//! The kinds of problems, with their severities and English texts.

use bytes::Bytes;
use serde::Serialize;
use tenure_text::{escape::line, show::rough};

use crate::{
    jobs::Outcome,
    view::{self, Text},
};

/// Something that needs the attention of an operator.
#[derive(Debug, Clone, Serialize)]
pub struct Problem {
    /// The variant of `detail`, such as `job_failed`.
    pub kind: &'static str,
    pub severity: Severity,
    /// What has the problem, such as a service or a job. Empty for the whole cluster.
    pub name: Text,
    #[serde(flatten)]
    pub detail: Detail,
    /// An English sentence. Control characters are escaped.
    pub text: String,
}

/// How urgent a problem is. The worst sorts first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Something has failed.
    Critical,
    Warning,
    /// It may be intended.
    Notice,
}

/// The parameters of a problem. Each `at` is a date.
#[derive(Debug, Clone, Serialize)]
#[serde(untagged)]
pub enum Detail {
    NoLeader,
    Alarm,
    MemberUnreachable,
    DiskHung,
    StoreNearlyFull {
        used_percent: u32,
    },
    /// The quorum came back `at` this time. With `at_most`, the duration is only an upper limit.
    QuorumLost {
        at: String,
        duration_ms: u64,
        at_most: bool,
    },
    /// Instances have failed and were removed, the last one `at` this time.
    ServiceLost {
        lost: usize,
        remaining: usize,
        at: String,
    },
    ServiceDown {
        healthy: usize,
        instances: usize,
    },
    ServiceFailing {
        healthy: usize,
        instances: usize,
    },
    ServiceLate {
        healthy: usize,
        instances: usize,
    },
    /// Most instances are late. They may have lost only the cluster.
    ServiceCutOff {
        healthy: usize,
        late: usize,
    },
    /// The cluster has more than `max` instances, so by default, agents have no copy of all services.
    CatalogLarge {
        instances: usize,
        max: usize,
    },
    ServiceInMaintenance,
    ServiceWarning,
    NodeFailing {
        check: String,
    },
    JobFailed {
        result: Outcome,
    },
    JobWithoutRunner,
    /// The run started `at` this time.
    JobHung {
        at: String,
    },
    JobMissed {
        count: usize,
    },
    JobUnreadable {
        error: String,
    },
    /// `count` of the pool's `slots` have no holder, and are not reserved.
    SlotsUnheld {
        count: usize,
        slots: u32,
        workers: usize,
    },
    SlotsReserved {
        count: usize,
        slots: u32,
    },
    /// A worker has not ended its work on `count` slots. It was told first to stop that on `slot`.
    SlotStuck {
        slot: u32,
        count: usize,
        lease: String,
        holder: String,
    },
    SetUnreadable {
        error: String,
    },
    /// Clients have stopped renewing their leases. The events are between the positions `after` and `before` of the timeline.
    MassExpiry {
        count: u64,
        at: String,
        after: String,
        before: String,
    },
    /// The same for leases that nobody had renewed.
    ExpiryBurst {
        count: u64,
        at: String,
        after: String,
        before: String,
    },
    LeaseLate {
        lease: Box<view::Lease>,
    },
    LongQueue {
        waiting: usize,
    },
    /// An agent has stopped without leaving.
    NodeDown,
}

macro_rules! kinds {
    ($($variant:ident $kind:literal $severity:ident;)*) => {
        /// All kinds, the worst first.
        pub const KINDS: &[&str] = &[$($kind),*];

        fn kind_and_severity(detail: &Detail) -> (&'static str, Severity) {
            match detail {
                $(Detail::$variant { .. } => ($kind, Severity::$severity)),*
            }
        }
    };
}

kinds! {
    NoLeader              "no_leader"               Critical;
    Alarm                 "alarm"                   Critical;
    ServiceLost           "service_lost"            Critical;
    ServiceDown           "service_down"            Critical;
    ServiceInMaintenance  "service_in_maintenance"  Critical;
    MemberUnreachable     "member_unreachable"      Critical;
    DiskHung              "disk_hung"               Critical;
    MassExpiry            "mass_expiry"             Critical;
    JobWithoutRunner      "job_without_runner"      Critical;
    JobHung               "job_hung"                Critical;
    JobFailed             "job_failed"              Critical;
    JobUnreadable         "job_unreadable"          Critical;
    SlotsUnheld           "slots_unheld"            Critical;
    SlotStuck             "slot_stuck"              Critical;
    SetUnreadable         "set_unreadable"          Critical;
    ServiceFailing        "service_failing"         Critical;
    NodeFailing           "node_failing"            Critical;
    QuorumLost            "quorum_lost"             Warning;
    StoreNearlyFull       "store_nearly_full"       Warning;
    NodeDown              "node_down"               Warning;
    ServiceCutOff         "service_cut_off"         Warning;
    ServiceLate           "service_late"            Warning;
    ServiceWarning        "service_warning"         Warning;
    JobMissed             "job_missed"              Warning;
    SlotsReserved         "slots_reserved"          Warning;
    LeaseLate             "lease_late"              Warning;
    ExpiryBurst           "expiry_burst"            Notice;
    LongQueue             "long_queue"              Notice;
    CatalogLarge          "catalog_large"           Notice;
}

impl Severity {
    /// The name in JSON and in tables.
    pub fn name(self) -> &'static str {
        match self {
            Severity::Critical => "critical",
            Severity::Warning => "warning",
            Severity::Notice => "notice",
        }
    }
}

impl Problem {
    pub(super) fn new(name: impl AsRef<[u8]>, detail: Detail) -> Problem {
        let name = Text(Bytes::copy_from_slice(name.as_ref()));
        let (kind, severity) = kind_and_severity(&detail);
        let text = line(&sentence(&name, &detail)).into_owned();
        Problem { kind, severity, name, detail, text }
    }
}

fn sentence(name: &Text, detail: &Detail) -> String {
    use Detail::*;
    match detail {
        NoLeader => "the cluster has no leader".to_owned(),
        Alarm if name.0 == "NOSPACE" => {
            "the store is full, so writes and new locks fail; delete keys and compact, or raise the quota"
                .to_owned()
        }
        Alarm => format!("the alarm {name} is active"),
        MemberUnreachable => format!("member {name} is unreachable"),
        DiskHung => format!("the disk of member {name} hangs"),
        StoreNearlyFull { used_percent } => format!("the store is {used_percent} % full"),
        QuorumLost { at, duration_ms, at_most } => {
            let limit = if *at_most { "at most " } else { "" };
            format!("the cluster had no quorum for {limit}{}, until {at}", rough(*duration_ms))
        }
        ServiceLost { remaining: 0, at, .. } => format!("service {name} lost its last instance at {at}"),
        ServiceLost { lost, remaining, at } => {
            format!("service {name} lost {lost} instances, the last at {at}, and now has {remaining}")
        }
        ServiceDown { .. } => format!("service {name} has no healthy instance"),
        ServiceFailing { healthy, instances } => {
            format!("service {name} has critical instances: {healthy} of {instances} healthy")
        }
        ServiceLate { healthy, instances } => {
            format!("service {name} has late instances: {healthy} of {instances} healthy")
        }
        ServiceCutOff { late, .. } => format!(
            "{late} instances of service {name} may have lost the cluster; for up to 15 minutes, agents list those that accept connections"
        ),
        CatalogLarge { instances, max } => format!(
            "the cluster has {instances} instances; above {max}, agents keep only the services that they use, unless --whole-copy-max is higher"
        ),
        ServiceInMaintenance => format!("all instances of service {name} are in maintenance"),
        ServiceWarning => format!("a check of service {name} warns"),
        NodeFailing { check } => format!("the check {check} of node {name} is critical"),
        NodeDown => format!("the agent of node {name} has stopped or is unreachable"),
        JobFailed { result } => format!("job {name} has failed: {result}"),
        JobWithoutRunner => format!("nobody runs job {name}"),
        JobHung { at } => format!("job {name} has been running since {at}"),
        JobMissed { count: 1 } => format!("job {name} has missed its last time"),
        JobMissed { count } => format!("job {name} has missed its last {count} times"),
        JobUnreadable { error } => format!("job {name} cannot be read: {error}"),
        SlotsUnheld { workers: 0, slots, count } => {
            format!("pool {name} has no worker, so {count} of {slots} slots have no holder")
        }
        SlotsUnheld { count, slots, .. } => format!("{count} of {slots} slots of pool {name} have no holder"),
        SlotsReserved { count, slots } => {
            format!("{count} of {slots} slots of pool {name} wait for a worker that has left")
        }
        SlotStuck { slot, count, lease, holder } => {
            let more = if *count > 1 { format!(" and {} more", count - 1) } else { String::new() };
            format!(
                "worker {holder} (lease {lease}) of pool {name} has not stopped its work on slot {slot}{more}"
            )
        }
        SetUnreadable { error } => format!("set {name} cannot be read: {error}"),
        MassExpiry { count, at, .. } | ExpiryBurst { count, at, .. } => {
            let shared = if name.0.is_empty() { String::new() } else { format!("; most share {name}") };
            format!("{count} leases expired together at {at}{shared}")
        }
        LeaseLate { lease } if name.0 == lease.id => format!("lease {name} is late"),
        LeaseLate { lease } => format!("lease {} of {name} is late", lease.id),
        LongQueue { waiting } => format!("{waiting} clients wait for lock {name}"),
    }
}

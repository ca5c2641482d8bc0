//! Defines the arguments and help texts of the commands about leases.

use std::{ffi::OsString, ops::RangeInclusive, time::Duration};

use clap::{
    Args, Subcommand,
    builder::{OsStringValueParser, PossibleValuesParser, StringValueParser, TypedValueParser},
};
use tenure_client::{LeaseId, leases::State};
use tenure_proto::limits::TTL_MIN;
use tenure_reports::view::{LEASE_STATES, lease_state_of};

use crate::{duration, lease_secret};

/// An empty text would stand for all leases or no resource. In scripts, it mostly comes from a variable that is not set.
const EMPTY: &str = "must not be empty";

pub(super) fn resource() -> impl TypedValueParser<Value = OsString> {
    OsStringValueParser::new().try_map(|text| if text.is_empty() { Err(EMPTY) } else { Ok(text) })
}

fn state() -> impl TypedValueParser<Value = State> {
    PossibleValuesParser::new(LEASE_STATES.map(|(name, _)| name))
        .map(|name| lease_state_of(&name).expect("clap has checked it"))
}

pub(super) fn holder() -> impl TypedValueParser<Value = String> {
    StringValueParser::new().try_map(|text| if text.is_empty() { Err(EMPTY) } else { Ok(text) })
}

#[derive(Debug, Args)]
pub struct Secret {
    /// Secret of holder-only leases: 16 to 256 bytes. Prefer the variable TENURE_LEASE_SECRET, because other users of this machine can see
    /// arguments
    #[arg(long, value_name = "TEXT", value_parser = lease_secret::parse)]
    pub secret: Option<String>,
}

/// Who may renew a lease.
#[derive(Debug, Clone, Copy, Args)]
pub struct Protection {
    /// Let only your user and the role root renew the lease, revoke it, and attach keys. Authentication must be enabled
    #[arg(long)]
    pub reserved: bool,
    /// Let only the holder renew the lease, also without authentication. Others can still revoke it
    #[arg(long)]
    pub holder_only: bool,
}

/// Grant, renew, list, explain and revoke leases
#[derive(Debug, Subcommand)]
#[command(after_help = "\
A lease ID is 16 hex digits, as in all output, or the key of a claim, such as locks/a/2d8257079fa1bc0c. Fewer digits are hex if they
have a letter or follow 0x, and otherwise decimal. Member IDs are always hex.

Examples:
  id=$(tenure lease grant 10s -o name)
  tenure lease keepalive $id &
  tenure lease ls
  tenure lease explain $id                 # why did it end?")]
pub enum Lease {
    Grant(Grant),
    #[command(visible_alias = "list")]
    Ls(LeaseLs),
    #[command(visible_alias = "timetolive")]
    Get(LeaseGet),
    Tree(LeaseTree),
    Explain(LeaseExplain),
    Watch(LeaseWatch),
    #[command(name = "keepalive", visible_alias = "keep-alive", alias = "renew")]
    KeepAlive(KeepAlive),
    Revoke(Revoke),
}

/// Grant a lease. `lease keepalive` renews it
///
/// With --on, the lease queues for a resource, which is any name such as locks/nightly. The oldest lease in the queue holds it. The fencing
/// token of the lease is printed too.
///
/// etcd and older versions of Tenure support only --id, and the TTL is rounded up to whole seconds for them.
///
/// A holder-only lease is renewed only with its secret. Set TENURE_LEASE_SECRET, or else the command prints a random one.
///
/// A child with a TTL needs its own renewals. Each gives it at most the remaining time of its parent.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure lease grant 10s
  tenure lease grant 2h -o name            # prints only the ID
  tenure lease grant 60 --id 0x1234        # 60 seconds
  tenure lease grant 10s --on locks/nightly             # waits in the queue if it is held
  tenure lease grant 10s --on locks/nightly --if-free   # fails with exit code 4 if it is held
  tenure lease grant 250ms --grace 30s     # keeps its keys for 30 more seconds
  tenure lease grant 10s --reserved        # other users cannot renew or revoke it
  tenure lease grant 10s --holder-only     # prints the secret that renewals need
  tenure lease grant --parent $id          # ends with its parent")]
pub struct Grant {
    /// 250ms, 10s, 2h, or a number of seconds. At least 100ms. With --parent, it can be omitted. The lease then needs no renewals
    #[arg(value_parser = duration::parse_ttl, allow_hyphen_values = true, required_unless_present = "parent")]
    pub ttl: Option<Duration>,
    /// ID of the lease. If omitted, it is random
    #[arg(long, allow_negative_numbers = true)]
    pub id: Option<LeaseId>,
    /// Queue for this resource
    #[arg(long, value_name = "RESOURCE", value_parser = resource())]
    pub on: Option<OsString>,
    /// If the resource is held, fail instead of waiting in the queue
    #[arg(long, requires = "on")]
    pub if_free: bool,
    /// Name of the holder, as shown in lists [default: USER@HOST]
    #[arg(long, value_name = "TEXT", value_parser = holder())]
    pub holder: Option<String>,
    /// Parent of the lease. The lease ends when its parent ends
    #[arg(long, value_name = "ID", allow_negative_numbers = true)]
    pub parent: Option<LeaseId>,
    /// Keep the keys of the lease for this time after its TTL has run out. A renewal in this time makes the lease active again
    #[arg(long, value_name = "TIME", value_parser = duration::parse, allow_hyphen_values = true)]
    pub grace: Option<Duration>,
    /// End the lease after this time, even if it is renewed
    #[arg(long, value_name = "TIME", value_parser = duration::parse_ttl, allow_hyphen_values = true)]
    pub lifetime: Option<Duration>,
    #[command(flatten)]
    pub protection: Protection,
    #[command(flatten)]
    pub secret: Secret,
}

/// List the leases: who holds them, what for, and how much time is left
///
/// Leases that end soon come first. With --watch, or if there are more than 10,000, leases are sorted by ID. With --on, they are in the
/// order of the queue. With --ended, the last one to end comes first. If a lease has no holder, the address that renews it is shown,
/// and the column KEY has its first key.
///
/// A lease is pending if it does not hold the resource that it was granted for. A lease that joins a queue later, such as that of `lock
/// run`, stays active while it waits. The column WAITING shows both.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure lease ls
  tenure lease ls --on locks/nightly       # who holds it, and who is next?
  tenure lease ls --holder orders-api@node-3 --watch
  tenure lease ls --state late             # whose TTL has run out?
  tenure lease ls --waiting                # who waits for a lock?
  tenure lease ls --ended | head
  tenure lease ls -o name                  # only the IDs")]
pub struct LeaseLs {
    /// Only the queue for this resource. With --ended, also the leases from which it was taken
    #[arg(long, value_name = "RESOURCE", value_parser = resource())]
    pub on: Option<OsString>,
    /// Only leases of this holder
    #[arg(long, value_name = "TEXT", value_parser = holder())]
    pub holder: Option<String>,
    /// Only leases in this state. `expired` and `revoked` imply --ended
    #[arg(long, value_name = "STATE", value_parser = state(), conflicts_with = "ended")]
    pub state: Option<State>,
    /// Only leases that wait for a resource, and hold none
    #[arg(long, conflicts_with = "ended")]
    pub waiting: bool,
    /// List leases that have ended. The last 100,000 are kept, up to 64 MiB
    #[arg(long, conflicts_with = "watch")]
    pub ended: bool,
    /// Update the list every second. On a terminal, only as many leases are shown as fit on the screen
    #[arg(long)]
    pub watch: bool,
}

/// Show a lease
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure lease get 2d8257079fa1bc0c --keys")]
pub struct LeaseGet {
    /// 16 hex digits, or 0x and hex digits, or a decimal number, or the key of a claim
    #[arg(allow_negative_numbers = true)]
    pub id: LeaseId,
    /// Also list the attached keys
    #[arg(long)]
    pub keys: bool,
}

/// Show leases with their children
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure lease tree                        # all leases that have children
  tenure lease tree 2d8257079fa1bc0c")]
pub struct LeaseTree {
    /// Only the tree below this lease: 16 hex digits, or 0x and hex digits, or a decimal number
    #[arg(allow_negative_numbers = true)]
    pub id: Option<LeaseId>,
}

/// Explain why a lease ended, and what happened before and after
///
/// Up to 100,000 ended leases are kept. Only the member that a client was connected to knows whether it still was, so the command asks
/// all members.
///
/// The name of a lock stands for the lease of its newest holder, even if the lock is free now. `lock history` lists the earlier ones. If a
/// name is also the ID of a known lease, it means that lease. Any other name is a key, as for `tenure explain`.
///
/// With -o json, each event, the `cause` of an ended lease and the `outlook` of a live one have a `kind` and parameters, so programs need
/// not parse the sentences.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure lease explain 2d8257079fa1bc0c
  tenure lease explain locks/nightly
  tenure lease explain workers/a
  tenure lease ls --ended -o name | head -1 | xargs tenure lease explain")]
pub struct LeaseExplain {
    /// 16 hex digits, or 0x and hex digits, or a decimal number, or the key of a claim, or the name of a lock, or a key
    #[arg(allow_negative_numbers = true, value_name = "ID|LOCK|KEY", value_parser = resource())]
    pub lease: OsString,
    /// Take the argument for a key, even if it looks like a lease ID or is a lock
    #[arg(long)]
    pub as_key: bool,
}

/// Print leases when they are granted, get their resource, are late, or end
///
/// For given leases, their current state is printed first, and the command exits when all have ended.
///
/// If the connection to the server is lost, the command reconnects, and reports both on standard error. It then prints the leases that
/// ended in the meantime. Other changes may be missing.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure lease watch
  tenure lease watch $id                   # until the lease ends
  tenure lease watch --prefix services/ -o json
  tenure lease watch --after 5120          # first prints the leases that have ended since then")]
pub struct LeaseWatch {
    /// Only these leases
    #[arg(allow_negative_numbers = true, value_name = "ID")]
    pub ids: Vec<LeaseId>,
    /// Only leases that have a key with this prefix
    #[arg(long, short, value_name = "KEY")]
    pub prefix: Option<OsString>,
    /// Continue after this position of an earlier watch. JSON and YAML output has the positions
    #[arg(long, value_name = "POSITION", default_value_t = 0, hide_default_value = true)]
    pub after: u64,
    /// Exit after this many changes. Current states do not count
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub count: Option<u64>,
    /// Begin each line with its time, as on a terminal
    #[arg(long)]
    pub times: bool,
}

/// Renew leases until this command ends or the leases are lost
///
/// Each renewal is printed. A lease is lost if the server no longer knows it, or if no renewal is answered before the TTL is over. When
/// all leases are lost, the exit code is 75. If the output is blocked, the renewals continue, but not all are printed.
///
/// If a lease has a grace period, and no renewal was answered, the command reports the loss, but keeps trying until the cluster says that
/// the lease has ended. If a renewal succeeds, it deletes the claims of the lease, and reports that the lease is back. Its locks stay lost,
/// so stop the work that needs them when the loss is reported, or use `lock run`.
///
/// The command also ends when the script, shell or program that started it ends for any reason. So a script that was killed does not
/// hold its locks: the leases expire after their TTL. To keep renewing, start the command with setsid, as a systemd service, or with
/// nohup (unless the script itself runs under nohup). On systems other than Linux, it always keeps running.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure lease keepalive 2d8257079fa1bc0c
  tenure lease keepalive $id > /dev/null &             # in a script: until the script ends
  setsid tenure lease keepalive $id > /dev/null &      # until the lease is lost
  tenure lease keepalive $id --once --ttl 1m           # changes the TTL
  tenure lease keepalive $id --adapt 1s..30s           # a short TTL while renewals are fast
  a=$(tenure lease grant 1m -o name) b=$(tenure lease grant 1m -o name)
  tenure lease keepalive $a $b --once                  # renews both once")]
pub struct KeepAlive {
    /// 16 hex digits, or 0x and hex digits, or a decimal number, or the key of a claim
    #[arg(required = true, allow_negative_numbers = true, value_name = "ID")]
    pub ids: Vec<LeaseId>,
    /// Renew once, then exit
    #[arg(long)]
    pub once: bool,
    /// Change the TTL. At least 100ms. The remaining time is never shortened
    #[arg(long, value_name = "TIME", value_parser = duration::parse_ttl, allow_hyphen_values = true)]
    pub ttl: Option<Duration>,
    /// Adapt the TTL to the time that renewals take, within these limits
    #[arg(long, value_name = "MIN..MAX", value_parser = |text: &str| duration::parse_limits(text, TTL_MIN), conflicts_with = "once")]
    pub adapt: Option<RangeInclusive<Duration>>,
    /// Has no effect
    #[arg(long, hide = true)]
    through_grace: bool,
    #[command(flatten)]
    pub secret: Secret,
}

/// Revoke leases and their children, and delete their keys
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure lease revoke 2d8257079fa1bc0c
  tenure lease revoke --holder orders-api@node-3 --reason 'node-3 is replaced'
  tenure lease ls -o name | xargs -r tenure lease revoke")]
pub struct Revoke {
    /// 16 hex digits, or 0x and hex digits, or a decimal number, or the key of a claim
    #[arg(required_unless_present = "holder", allow_negative_numbers = true, value_name = "ID")]
    pub ids: Vec<LeaseId>,
    /// Revoke all leases of this holder
    #[arg(long, value_name = "TEXT", value_parser = holder(), conflicts_with = "ids")]
    pub holder: Option<String>,
    /// Reason, which `lease explain` shows. At most 256 bytes
    #[arg(long, value_name = "TEXT")]
    pub reason: Option<String>,
    /// You are the holder: record the end as a release. A holder-only lease needs its secret for that
    #[arg(long)]
    pub release: bool,
    #[command(flatten)]
    pub secret: Secret,
}

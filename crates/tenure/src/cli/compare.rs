//! Defines the arguments and help texts of `compare`.

use std::ffi::OsString;

use clap::{Args, ValueEnum};
use serde::Serialize;

use crate::global::Other;

/// Check that two clusters have the same keys, revisions, leases and users
///
/// Each cluster can be Tenure or etcd. The command only reads, and never prints values. Stop all writes first, and log in as root if
/// authentication is enabled. --command-timeout applies to each request.
///
/// It compares the current revision; the value, revisions, version and lease of each key; the ID and granted TTL of each lease; the roles
/// of each user; the permissions of each role except root; and whether authentication is enabled. It does not compare passwords, old
/// versions of keys, remaining TTLs, or lease fields that only Tenure has. It reads the keys at one revision, and fails if this revision
/// is compacted.
///
/// If the comparison is incomplete, a line that starts with "not compared:" says why. Either data has changed meanwhile, or a permission
/// is missing. Only root can compare users, roles, and leases without keys. With --prefix, read permission for the prefix is enough, and
/// a change causes only a warning.
///
/// With -o json or -o yaml, `result` is `equal`, `different` or `incomplete`. With --all, this whole document is held in memory. With
/// -o name, the command prints all keys that differ.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure compare etcd-1:2379,etcd-2:2379 tenure-1:2379,tenure-2:2379
  tenure compare old:2379 new:2379 --ignore current-revision        # after a restore
  tenure compare old:2379 new:2379 --ignore revisions,leases,users  # after etcdctl make-mirror
  tenure compare old:2379 new:2379 --prefix /registry/ --all -o json
  tenure compare https://old:2379 https://new:2379 --user root \\
      --cacert old-ca.pem --other-cacert new-ca.pem

Exit codes:
  0    equal
  1    different
  2    wrong usage, or the same cluster twice
  5    no difference found, but the comparison is incomplete
  69   a cluster is unavailable
  124  timeout")]
pub struct Compare {
    /// Members of cluster A, comma-separated, as for --endpoints
    #[arg(value_name = "ENDPOINTS_A")]
    pub a: String,
    /// Members of cluster B
    #[arg(value_name = "ENDPOINTS_B")]
    pub b: String,
    /// Compare only the keys that start with this, and their leases
    #[arg(long, short, value_name = "PREFIX")]
    pub prefix: Option<OsString>,
    /// Do not compare these, comma-separated
    #[arg(long, value_enum, value_name = "LIST", value_delimiter = ',')]
    pub ignore: Vec<Ignored>,
    /// List all differences, and not only the first 20 of each kind
    #[arg(long)]
    pub all: bool,
    /// Compare even if A and B seem to be the same cluster, because their IDs, terms, members and URLs are equal
    #[arg(long)]
    pub allow_same_cluster: bool,
    #[command(flatten)]
    pub other: Other,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Ignored {
    /// The revision of the cluster, which jumps in a restore
    CurrentRevision,
    /// The revision of the cluster, and the revisions and versions of keys
    Revisions,
    /// Leases, and which keys are attached to them
    Leases,
    /// Users, roles, and whether authentication is enabled
    Users,
}

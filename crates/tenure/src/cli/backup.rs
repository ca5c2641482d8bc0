//! Defines the arguments and help texts of `check`, `export`, `import` and `snapshot`.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum, ValueHint};
use tenure_storage::backup::HashCheck;

/// Verify the data directory of a stopped server
///
/// The command only reads, so the file system can be read-only. If an entry of the log cannot be applied, it prints the index, term,
/// kind, file and offset of the entry, and the cause. With -o json, bad_entry has the index, term and kind.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure check /var/lib/tenure             # exit code 0: intact, 65: damaged
  tenure check /var/lib/tenure -o json")]
pub struct Check {
    /// The --data-dir of the server
    #[arg(value_hint = ValueHint::DirPath)]
    pub dir: PathBuf,
}

/// Export the keys, leases, users and roles of a stopped server as JSON, one per line
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure export /var/lib/tenure > all.jsonl
  tenure export /var/lib/tenure --out all.jsonl

From a damaged directory, it exports what is readable, with exit code 65.
tenure import creates a new data directory from the file.

The command only reads, so the file system can be read-only. Each line has a kind:
  cluster  revision; optional: auth_enabled, auth_revision, damaged
  key      key, value, create_revision, mod_revision, version; optional: lease
  lease    id, ttl_ms, remaining_ms; optional: parent, holder, user, resource,
           resource_base64 (if not UTF-8), grace_ms, grace_remaining_ms, late_ms, lifetime_ms,
           age_ms, forget, reserved, renewal_id (if holder-only)
  caches   prefix: it allows strict caches
  user     name, has_password, roles
  role     name, permissions; each permission has key, access, and optionally range_end
  end      no fields
Keys, values and prefixes are in base64. Lease IDs are strings of 16 hex digits. Times are in milliseconds,
as of the member's last log entry.")]
pub struct Export {
    /// The --data-dir of the server
    #[arg(value_hint = ValueHint::DirPath)]
    pub dir: PathBuf,
    /// Write to this file, which must not exist yet. - is standard output
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// Replace the file if it exists
    #[arg(long, requires = "out")]
    pub overwrite: bool,
}

/// Create a new data directory from the output of tenure export
///
/// Keys keep their revisions, so queues keep their order. Leases keep their terms and their remaining time. Exports have no
/// passwords: the command lists the users who need a new one.
///
/// Like tenure snapshot restore, it creates a member of a new cluster, whose revision jumps to the Unix time in microseconds. Run it for
/// each member with the same export and the same flags, except for --name, --initial-advertise-peer-urls and --data-dir.
///
/// It also reads jq's indented output, CRLF and UTF-16, and refuses unknown fields. With -o json, need_password lists the users
/// who need a password. Logins with certificates work at once.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure import all.jsonl --data-dir /var/lib/tenure
  tenure export old.tenure | tenure import - --data-dir new.tenure
  tenure import all.jsonl --name n1 --data-dir /var/lib/tenure \\
      --initial-cluster-token imported-1 \\
      --initial-advertise-peer-urls http://10.0.0.1:2380 \\
      --initial-cluster n1=http://10.0.0.1:2380,n2=http://10.0.0.2:2380,n3=http://10.0.0.3:2380

If the export is invalid or cut off, nothing is written, and the exit code is 65.

An export of a damaged directory needs --allow-incomplete only if it is also cut off.
Missing lines have these effects (gaps with -o json):
  a lease          Its keys and descendants are left out. To keep a key, remove its lease field.
  a role           Its users lose it.
  the user root    If authentication is enabled, root is added without a password.
  auth_enabled     Authentication is enabled if there are users or roles.
                   tenure auth recover --disable turns it off.
  start or end     The other lines are imported.")]
pub struct Import {
    /// The export, or - for standard input
    pub file: PathBuf,
    /// Accept an export that lacks lines. The keys and children of missing leases are left out
    #[arg(long)]
    pub allow_incomplete: bool,
    #[command(flatten)]
    pub member: NewMember,
}

/// Save, rotate, verify, restore and convert backups
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  tenure snapshot save backup
  tenure snapshot rotate /backups
  tenure snapshot status backup
  tenure snapshot restore backup --data-dir new.tenure
  tenure snapshot convert --to etcd backup etcd.db")]
pub enum Snapshot {
    Save(Save),
    Rotate(Rotate),
    Status(SnapshotStatus),
    Restore(Restore),
    Convert(Convert),
}

/// Back up all keys, leases, users and roles of a running cluster
///
/// The backup is consistent: it shows a single point in time. The file appears under its name only after its SHA-256 was verified and
/// it was fsynced.
///
/// Until then, it is named FILE.part. Its mode is 0600. If a member fails, the backup restarts at the next endpoint. Without a quorum,
/// the exit code is 69. etcdctl snapshot save writes the same format. It needs no quorum, but its backup is then marked as possibly stale.
///
/// With - or a named pipe, the backup is written as it arrives, and -o has no effect. If a member or the reader fails, the command fails,
/// and the reader has an incomplete backup. So check the exit code, in a shell with set -o pipefail. The server gives up if the reader
/// falls 30 s behind an average of about 1 MiB/s.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure snapshot save backup
  tenure snapshot save /backup/$(date +%F) --endpoints n2:2379
  tenure snapshot save - | gzip > backup.gz")]
pub struct Save {
    /// The file to create, which must not exist yet, or - for standard output
    pub file: PathBuf,
    /// Replace the file if it exists
    #[arg(long)]
    pub overwrite: bool,
}

/// Save a backup into a directory, verify it, and delete old ones
///
/// The backup is named NAME_20261226T061700Z.backup, with the time in UTC. It stays as long as any rule keeps it. A rule that you do not
/// give keeps its default. To turn a rule off, set it to 0. Days are in UTC, and weeks start on Monday.
///
/// It deletes only earlier backups with the same history ID. A cluster that was restored, forced or installed again has a new one.
/// Backups of older versions have none, and stay if they are in doubt. The command lists the backups that it leaves alone. Delete them
/// yourself when you no longer need them.
///
/// If the volume is full, it first deletes expiring backups, then the oldest, and warns. It never deletes the last good one. A second run with
/// the same DIR and NAME waits for the first.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure snapshot rotate /backups
  tenure snapshot rotate /backups --name prod --keep 10 --weeks 52
  tenure snapshot rotate /backups --keep 10 --hours 0 --days 0 --weeks 0   # only the newest 10
  tenure snapshot rotate /backups -o name    # prints the path of the new backup

Its other files in DIR:
  NAME.new     The backup until it is verified. The next run deletes it.
  .NAME.list   The backups that it may delete, in the order of saving, even if the clock jumped.
               Files that are newer than the list are added if they are from the same cluster.
  .NAME.lock   Locked during a run.")]
pub struct Rotate {
    /// The directory of the backups. It is created if it does not exist
    #[arg(value_hint = ValueHint::DirPath)]
    pub dir: PathBuf,
    /// The start of the file names. Use one name for each cluster
    #[arg(long, default_value = "tenure", value_parser = backup_name)]
    pub name: String,
    /// Keep the newest N backups
    // With three, a run right after an accident does not replace the good backup of that hour.
    #[arg(long, value_name = "N", default_value_t = 3)]
    pub keep: usize,
    /// Keep the newest backup of each of the last N hours that have one
    #[arg(long, value_name = "N", default_value_t = 24)]
    pub hours: usize,
    /// Keep the newest backup of each of the last N days that have one
    #[arg(long, value_name = "N", default_value_t = 7)]
    pub days: usize,
    /// Keep the newest backup of each of the last N weeks that have one
    #[arg(long, value_name = "N", default_value_t = 4)]
    pub weeks: usize,
}

fn backup_name(text: &str) -> Result<String, &'static str> {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    let is_valid = text.len() <= 200
        && text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.chars().all(is_allowed);
    is_valid
        .then(|| text.to_owned())
        .ok_or("it must start with a letter or digit, and have at most 200 letters, digits, `.`, `_` and `-`")
}

/// Verify a backup or a snapshot of etcd, and summarize its contents
///
/// If the backup is damaged or incomplete, the exit code is 65. It keeps no values in memory. A snapshot of etcd that
/// comes through a pipe is copied to TMPDIR.
///
/// For a snapshot of etcd, it also prints how much of the quota the data will use (size_in_use with -o json), and the warnings of a
/// restore. The hash is that of etcdutl snapshot status, but in decimal. --skip-hash-check has no effect on Tenure's own backups.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure snapshot status backup
  tenure snapshot status backup -o json
  gunzip < backup.gz | tenure snapshot status -
  tenure snapshot status /var/lib/etcd/member/snap/db --skip-hash-check")]
pub struct SnapshotStatus {
    /// The backup, or a snapshot of etcd 3.4 to 3.7; - for standard input
    pub file: PathBuf,
    #[command(flatten)]
    pub hash: Hash,
}

/// Restore a backup or a snapshot of etcd for a member of a new cluster
///
/// Run this for each member of the new cluster. Use the same backup and the same flags, except for --name,
/// --initial-advertise-peer-urls and --data-dir. Then start the members with tenure serve.
///
/// When the cluster starts, its revision jumps to the Unix time in microseconds, so that fencing tokens keep growing. It cannot know
/// about locks and job runs after the backup. So it grants no new lock for the longest TTL of a lock in the backup: at least 10s, and at
/// most 60s. If a lock has a longer TTL, or is a single key as in Patroni, keep the old cluster down for that TTL first.
///
/// For a planned move, stop all writes, take the backup, stop the old cluster, and restore with --keep-revision. Then start the new
/// cluster at once.
///
/// The directory can be a mount point. It stays empty if the command fails. kill -9 leaves DIR.restoring or DIR/.restoring, which the
/// next attempt deletes. Members and alarms are not restored. The revision plus --bump-revision must be below 2^53. The command warns if
/// the data will use more than 90 % of the quota.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure snapshot restore backup --data-dir /var/lib/tenure
  gunzip < backup.gz | tenure snapshot restore - --data-dir /var/lib/tenure
  tenure snapshot restore etcd.db --keep-revision --data-dir /var/lib/tenure
  tenure snapshot restore /var/lib/etcd/member/snap/db --skip-hash-check \\
      --keep-revision --data-dir /var/lib/tenure
  tenure snapshot restore backup --name n1 --data-dir /var/lib/tenure \\
      --initial-cluster-token restored-1 \\
      --initial-advertise-peer-urls http://10.0.0.1:2380 \\
      --initial-cluster n1=http://10.0.0.1:2380,n2=http://10.0.0.2:2380,n3=http://10.0.0.3:2380

In a snapshot of etcd, each of these causes a warning (warnings with -o json):
  a key whose lease is missing       It is kept without a lease, and never expires, as in etcd.
  a user whose role is missing       The user loses the role.
  a permission that allows nothing   It is dropped.
  a name that is not UTF-8           The user or role is dropped.
  authentication without root        Users keep the role root, and the last one cannot be deleted.
                                     Add the user root: auth recover and import need it.
  contradictory versions of a key    The current one is kept. Earlier history counts as compacted.
  impossible numbers of a key        It gets the nearest possible version and create revision.
  an alarm                           It is dropped. For CORRUPT, use another member's snapshot.
  a storage version above 3.7        Only known kinds of data are restored.
Versions and numbers are repaired only if the SHA-256 is correct. Otherwise, start etcd on the
file, and take a snapshot. The file of a running etcd is refused.")]
pub struct Restore {
    /// The backup, or a snapshot of etcd 3.4 to 3.7; - for standard input
    pub file: PathBuf,
    #[command(flatten)]
    pub member: NewMember,
    /// For a planned move: keep the revision and the history, so that etcd's clients continue their watches and keep their locks.
    /// The old cluster must have taken no writes after the backup
    #[arg(long, conflicts_with_all = ["bump_revision", "mark_compacted"])]
    pub keep_revision: bool,
    #[command(flatten)]
    pub hash: Hash,
}

/// Convert a backup to a snapshot that etcd can restore
///
/// Keys, history, revisions, leases, users, passwords and roles are kept. The command lists what etcd cannot keep, such as lease
/// trees. Leases without a TTL get that of their nearest ancestor, so that they still expire.
///
/// The file appears under its name only when it is complete and fsynced. If the backup is damaged, the exit code is 65.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure snapshot convert --to etcd backup etcd.db
  tenure snapshot convert --to etcd backup etcd.db -o json

Then restore the file with etcd's own etcdutl, or with etcdctl for etcd 3.4:
  etcdutl snapshot restore etcd.db --data-dir /var/lib/etcd

With -o json, losses counts the leases that change in etcd, by kind:
  parent         They no longer end with their parent.
  no_ttl         They get an ancestor's TTL, and expire unless they are renewed directly.
  rounded_ttl    Their TTL is rounded up to seconds.
  long_renewal   They have more time left than their TTL, but expire after the TTL.
  grace          Their keys are deleted without a grace period.
  lifetime       They can be renewed forever.
  reserved       Other users can renew and revoke them.
  holder         The names of their holder and user are dropped.
  resource       The name is dropped. Their keys still hold locks and places in queues.
  ended          The records of ended leases are dropped.")]
pub struct Convert {
    /// The format to write
    #[arg(long = "to", value_enum)]
    pub format: SnapshotFormat,
    /// The backup, from tenure snapshot save, or - for standard input
    pub from: PathBuf,
    /// The file to create, which must not exist yet, or - for standard output
    pub to: PathBuf,
    /// Replace the file if it exists
    #[arg(long)]
    pub overwrite: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum SnapshotFormat {
    /// A snapshot of etcd 3.4 to 3.7
    Etcd,
}

// The flag that `snapshot status` and `snapshot restore` share.
#[derive(Debug, Args)]
pub struct Hash {
    /// Accept a snapshot of etcd whose SHA-256 is missing or wrong. etcd's file member/snap/db has none
    #[arg(long)]
    pub skip_hash_check: bool,
}

impl Hash {
    pub fn check(&self) -> HashCheck {
        if self.skip_hash_check { HashCheck::Skip } else { HashCheck::Required }
    }
}

// The flags that `snapshot restore` and `import` share.
#[derive(Debug, Args)]
pub struct NewMember {
    /// Name of the member, as in --initial-cluster
    #[arg(long, default_value = "default")]
    pub name: String,
    /// The new data directory, which must be empty or not exist yet [default: ./NAME.tenure]
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// All members of the new cluster: name=URL, comma-separated [default: only this member]
    #[arg(long, value_name = "LIST")]
    pub initial_cluster: Option<String>,
    /// Use a new token for each restore, so that members of different clusters cannot connect
    #[arg(long, value_name = "TEXT")]
    pub initial_cluster_token: Option<String>,
    /// URLs where the other members reach this one
    #[arg(long, value_name = "LIST")]
    pub initial_advertise_peer_urls: Option<String>,
    /// Read the five settings above and the quota from the member's configuration file
    #[arg(long, value_name = "FILE", conflicts_with_all = ["name", "data_dir", "initial_cluster", "initial_cluster_token", "initial_advertise_peer_urls"])]
    pub config_file: Option<String>,
    /// Add this number to the revision, instead of the jump to the current time. Fencing tokens fall if it is too small
    #[arg(long, value_name = "N")]
    pub bump_revision: Option<u64>,
    /// Mark all history as compacted, so that watches from before the restore fail instead of missing events
    #[arg(long, value_name = "BOOL", default_value_t = true, default_missing_value = "true", num_args = 0..=1, require_equals = true, action = clap::ArgAction::Set)]
    pub mark_compacted: bool,
}

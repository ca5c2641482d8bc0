//! Defines the arguments and help texts of `user`, `role` and `auth`. The arguments are etcdctl's.

use std::{ffi::OsString, path::PathBuf};

use clap::{Args, Subcommand, ValueEnum, ValueHint};
use tenure_client::authpb::permission::Type;

use super::{KeysOrAll, lease::resource};
use crate::global::{Secret, switch};

/// Add, delete and change users
///
/// A password can have up to 72 bytes. Logins with an empty password always fail. The cluster stores only hashes of passwords and tokens.
/// Backups contain no tokens, and the log contains neither. While authentication is enabled, the user root and the role root cannot be
/// deleted.
///
/// A login returns a token, which is valid on all members and survives restarts. It expires --auth-token-ttl after its last renewal.
/// Using it renews it, at most once per third of this time. It becomes invalid when its user gets a new password or is deleted. A user
/// can have 10,000 tokens. Each further login invalidates the token that would expire first.
///
/// Members sign JSON Web Tokens instead if they are started with `--auth-token=jwt,sign-method=EdDSA,priv-key=jwt.pem,ttl=10m`. To create
/// this key, run `openssl genpkey -algorithm ed25519 -out jwt.pem`. All members need the same key, and read it only when they start.
/// Anyone who has the key can act as any user.
///
/// `sign-method` is `EdDSA`, or ES, RS, PS or HS followed by 256, 384 or 512. `priv-key` is a PEM file, or for HS a file with the secret.
/// With only `pub-key`, a member accepts tokens, but nobody can log in with a password. `ttl` is 5 minutes by default, and use does not
/// extend it.
///
/// Any change to a user or role invalidates all JSON Web Tokens. Members check their expiry with the machine's clock, so keep the clocks
/// synchronized. Other programs can issue them with the claims `username`, `revision` (`AuthRevision` in `tenure auth status`), and
/// optionally `exp` and `nbf`. Tenure and etcd accept each other's tokens if they have the same key, users and roles.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  tenure user add alice                    # asks for the password
  tenure user grant-role alice dev
  tenure user get alice --detail
  tenure user passwd alice")]
pub enum User {
    Add(UserAdd),
    Delete(UserDelete),
    Get(UserGet),
    #[command(visible_alias = "ls")]
    List(UserList),
    Passwd(UserPasswd),
    GrantRole(UserGrantRole),
    RevokeRole(UserRevokeRole),
}

/// Where a new password comes from.
#[derive(Debug, Args)]
pub struct Asking {
    /// Ask for the password on the terminal. With =false, read the first line of standard input instead
    #[arg(long, value_name = "BOOL", value_parser = switch, num_args = 0..=1, require_equals = true, default_value = "true", default_missing_value = "true")]
    pub interactive: bool,
}

/// Refuses a password after the name. As an unexpected argument, it would be repeated in the error.
#[derive(Debug, Args)]
struct MisplacedPassword {
    /// Always refused
    #[arg(hide = true, value_name = "PASSWORD", value_parser = |_: &str| Err::<Secret, _>("omit it, and the command asks for it"))]
    misplaced_password: Option<Secret>,
}

/// Add a user
///
/// A new user has no permissions until you grant it a role. Other users of this machine can see passwords on the command line.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure user add alice                    # asks for the password
  tenure user add alice --interactive=false < password.txt
  tenure user add alice --role dev
  tenure user add node-7 --no-password     # logs in with a client certificate for node-7")]
pub struct UserAdd {
    /// The name, or name:password. With --new-user-password or --no-password, the whole argument is the name
    #[arg(value_name = "NAME[:PASSWORD]")]
    pub name: Secret,
    /// Add a user without a password, who can log in only with a client certificate for this name
    #[arg(long, conflicts_with = "new_user_password")]
    pub no_password: bool,
    /// The password of the new user. (--password belongs to --user, the user who runs this command)
    #[arg(long, value_name = "PASSWORD")]
    pub new_user_password: Option<Secret>,
    /// Grant this role to the new user. Can be repeated
    #[arg(long, value_name = "ROLE")]
    pub role: Vec<String>,
    #[command(flatten)]
    misplaced: MisplacedPassword,
    #[command(flatten)]
    pub asking: Asking,
}

/// Delete a user
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure user delete alice")]
pub struct UserDelete {
    /// The name
    pub name: String,
}

/// Show the roles of a user
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure user get alice
  tenure user get alice --detail           # with the permissions of each role")]
pub struct UserGet {
    /// The name
    pub name: String,
    /// Also show the permissions of the roles
    #[arg(long)]
    pub detail: bool,
}

/// List the users
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure user list
  tenure user list -o json")]
pub struct UserList {}

/// Change the password of a user
///
/// Programs that are logged in as this user must log in again with the new password. Their open watches end.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure user passwd alice                 # asks for the password
  tenure user passwd alice --interactive=false < password.txt")]
pub struct UserPasswd {
    /// The name
    pub name: String,
    #[command(flatten)]
    misplaced: MisplacedPassword,
    #[command(flatten)]
    pub asking: Asking,
}

/// Grant a role to a user
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure user grant-role alice dev
  tenure user grant-role alice root        # alice may do everything")]
pub struct UserGrantRole {
    /// The name of the user
    pub name: String,
    /// The name of the role
    pub role: String,
}

/// Revoke a role from a user
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure user revoke-role alice dev")]
pub struct UserRevokeRole {
    /// The name of the user
    pub name: String,
    /// The name of the role
    pub role: String,
}

/// Add, delete and change roles
///
/// A role is a set of permissions to read or write keys. The role root may do everything.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  tenure role allow shop --service web --config shop
  tenure role add dev
  tenure role grant-permission dev readwrite services/ --prefix
  tenure role get dev
  tenure user grant-role alice dev")]
pub enum Role {
    Add(RoleAdd),
    Delete(RoleDelete),
    Get(RoleGet),
    #[command(visible_alias = "ls")]
    List(RoleList),
    Allow(RoleAllow),
    GrantPermission(RoleGrant),
    RevokePermission(RoleRevoke),
}

/// Add a role without permissions
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure role add dev")]
pub struct RoleAdd {
    /// The name
    pub name: String,
}

/// Delete a role, and revoke it from all users
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure role delete dev")]
pub struct RoleDelete {
    /// The name
    pub name: String,
}

/// Show the permissions of a role
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure role get dev
  tenure role get dev -o json")]
pub struct RoleGet {
    /// The name
    pub name: String,
}

/// List the roles
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure role list
  tenure role list -o json")]
pub struct RoleList {}

/// Grant a role what services, configuration sets, jobs or locks need
///
/// Creates the role if it does not exist, and prints the permissions. It never removes a permission, so you can repeat it. Each option with a
/// value can be repeated too.
///
/// --list config allows reading all sets, including their secrets. `lock ls` needs only a login, and shows the locks whose keys the user
/// may read. For a lock or an election, etcd's clients need only the prefix NAME/.
///
/// If a set later extends other sets, run the command again. Check its output, because anyone who may change a set can make it extend any
/// other. `config rm` checks that no other set extends a set only if the user may read all sets.
///
/// Several users can share a lock, service, set or job. But `service deregister` does not find standby processes of other users, so one
/// of them can take the place of the instance.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure role allow shop --service web --job nightly --lock locks/orders
  tenure role allow shop --read-only --service orders --config shop
  tenure role allow shop --session-namespace shop
  tenure role allow operator --list service,job
  tenure user add shop --no-password --role shop")]
pub struct RoleAllow {
    /// The name of the role
    pub role: String,
    #[command(flatten)]
    pub features: Features,
    /// Grant only reading: find instances, read and watch sets, show runs, observe locks and elections
    #[arg(long)]
    pub read_only: bool,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
pub struct Features {
    /// Register, find and maintain the instances of this service
    #[arg(long, value_name = "NAME")]
    pub service: Vec<String>,
    /// Read and change this configuration set, and read the sets that it extends now
    #[arg(long, value_name = "SET")]
    pub config: Vec<String>,
    /// Run, show and remove this scheduled job
    #[arg(long, value_name = "NAME")]
    pub job: Vec<String>,
    /// Hold, show and break this lock. This includes all locks and other keys below NAME/
    #[arg(long, value_name = "NAME", value_parser = resource())]
    pub lock: Vec<OsString>,
    /// Take part in this election. It has the same keys as a lock
    #[arg(long, value_name = "NAME", value_parser = resource())]
    pub election: Vec<OsString>,
    /// Work in this pool, change it, and follow who holds its slots
    #[arg(long, value_name = "NAME")]
    pub pool: Vec<String>,
    /// Create, read and end the web sessions of this namespace
    #[arg(long, value_name = "NAME")]
    pub session_namespace: Vec<String>,
    /// Run the agent with this --node, and list the other nodes. A second agent with its name is then refused
    #[arg(long, value_name = "NAME")]
    pub node: Vec<String>,
    /// Run an agent that serves Consul's KV store, sessions and nodes
    #[arg(long)]
    pub consul: bool,
    /// List and read all services, sets, jobs or pools
    #[arg(long, value_name = "KIND", value_enum, value_delimiter = ',')]
    pub list: Vec<Listed>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Listed {
    #[value(alias = "services")]
    Service,
    #[value(alias = "configs")]
    Config,
    #[value(aliases = ["jobs", "cron"])]
    Job,
    #[value(alias = "pools")]
    Pool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Allowed {
    Read,
    Write,
    Readwrite,
}

impl From<Allowed> for Type {
    fn from(allowed: Allowed) -> Type {
        match allowed {
            Allowed::Read => Type::Read,
            Allowed::Write => Type::Write,
            Allowed::Readwrite => Type::Readwrite,
        }
    }
}

/// Grant a role permission to read or write keys
///
/// If the role already has a permission for exactly the same keys, this replaces it.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure role grant-permission dev readwrite services/ --prefix
  tenure role grant-permission dev read config
  tenure role grant-permission backup read --all")]
pub struct RoleGrant {
    /// The name of the role
    pub role: String,
    /// What the role may do with the keys
    #[arg(value_enum, ignore_case = true, value_name = "PERMISSION")]
    pub allowed: Allowed,
    #[command(flatten)]
    pub selected: KeysOrAll,
}

/// Revoke a permission from a role
///
/// Specify the keys exactly as in the grant. `tenure role get` shows them. You cannot revoke only a part of a range.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure role revoke-permission dev services/ --prefix
  tenure role revoke-permission dev config
  tenure role revoke-permission backup --all   # the permission for all keys")]
pub struct RoleRevoke {
    /// The name of the role
    pub role: String,
    #[command(flatten)]
    pub selected: KeysOrAll,
}

/// Enable and disable authentication
///
/// While authentication is enabled, all clients must log in. Without TLS, others on the network can read their passwords.
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  tenure user add root
  tenure auth enable
  tenure auth status")]
pub enum Auth {
    Enable(AuthEnable),
    Disable(AuthDisable),
    Status(AuthStatus),
    Recover(AuthRecover),
}

/// Require a login from all clients
///
/// The cluster then refuses all requests without a login, including renewals. So programs that do not log in lose their leases. Configure
/// their users and passwords first: the cluster ignores them until authentication is enabled.
///
/// The user root must exist. If it does not have the role root, this command grants it.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure user add root
  tenure auth enable")]
pub struct AuthEnable {}

/// Accept requests without a login again. Users and roles are kept
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure auth disable --user root")]
pub struct AuthDisable {}

/// Show whether authentication is enabled
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure auth status
  tenure auth status -o json")]
pub struct AuthStatus {}

/// Set a new password for root if the old one is lost
///
/// Run this on the machine of a running member, as a system user with write access to the member's data directory. The command writes a token
/// to the file root-token in this directory. The member accepts this token instead of the password. At the end, the command deletes the file.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  sudo tenure auth recover --data-dir /var/lib/tenure
  sudo tenure auth recover --data-dir /var/lib/tenure --disable")]
pub struct AuthRecover {
    /// The data directory of the member
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    pub data_dir: PathBuf,
    /// Disable authentication instead, and keep the password
    #[arg(long)]
    pub disable: bool,
    #[command(flatten)]
    pub asking: Asking,
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use crate::cli::Cli;

    /// Scripts use them.
    #[test]
    fn etcdctls_command_lines_are_accepted() {
        for line in [
            "user add alice:secret",
            "user add alice --no-password",
            "user add alice --new-user-password secret --interactive=false",
            "user passwd alice --interactive=false",
            "user get alice --detail",
            "user grant-role alice dev",
            "user revoke-role alice dev",
            "role grant-permission dev READ key",
            "role grant-permission --prefix=true dev readwrite key/",
            "role grant-permission dev write key --from-key",
            "role revoke-permission dev key end",
            "--user root:secret auth enable",
            "auth status --user=root --password=secret",
        ] {
            if let Err(error) = Cli::try_parse_from(["tenure"].into_iter().chain(line.split(' '))) {
                panic!("{line}: {error}");
            }
        }
    }

    #[test]
    fn secrets_are_not_printed() {
        for line in [
            "tenure user add alice:secret --user root:secret",
            "tenure user add alice --new-user-password secret --password secret --auth-jwt-token secret",
            "tenure session end --user alice --login-user root:secret",
        ] {
            let cli = Cli::try_parse_from(line.split(' ')).expect(line);
            assert!(!format!("{cli:?}").contains("secret"), "{cli:?}");
        }
    }

    #[test]
    fn the_user_of_a_session_does_not_log_in() {
        let logs_in = |line: &str| {
            let cli = Cli::try_parse_from(line.split(' ')).expect(line);
            format!("{:?}", cli.global).contains("user: Some")
        };
        assert!(!logs_in("tenure session end --user alice"));
        assert!(!logs_in("tenure session set {} --user alice"));
        assert!(logs_in("tenure session end --user alice --login-user root:secret"));
        assert!(logs_in("tenure --user root:secret session end --user alice"));
        assert!(logs_in("tenure session ls alice --user root:secret"));
    }
}

//! Hints that are printed after an error. The server's messages must stay as they are, because etcd's clients match on them. So the advice
//! is on a separate line.

use std::error::Error;

use anyhow::anyhow;
use tenure_agent::{
    config::ConfigError, cron::CronError, services::ServiceError, web_session::WebSessionError,
};
use tenure_client::{ClientError, LeaseId, LockError, Reason};
use tenure_reports::ReportError;

use crate::{
    exit::{self, Failure},
    print,
};

/// Prints an error with a hint that only its command can give. The result has the same exit code.
pub fn print_with(error: &anyhow::Error, hint: &str) -> anyhow::Error {
    print::error(error);
    print::note(&format!("hint: {hint}"));
    Failure::Silent(exit::code(error)).into()
}

/// The command that explains this key.
pub fn explain_command(key: &[u8]) -> String {
    let flag = if bare_lease_id(key).is_some() { "--as-key " } else { "" };
    let separator = if key.starts_with(b"-") { "-- " } else { "" };
    format!("tenure explain {flag}{separator}{}", print::quoted(key))
}

/// The lease that `tenure explain` takes an argument for. Other commands also accept the key of a claim, but `orders/10042` looks like one.
pub fn bare_lease_id(name: &[u8]) -> Option<LeaseId> {
    str::from_utf8(name).ok().filter(|name| !name.contains('/'))?.parse().ok()
}

/// Prints the error with which a command has failed, and its hint.
pub fn print(error: &anyhow::Error) {
    let missing = error.chain().filter_map(of_cluster).find_map(ClientError::missing_permission);
    let hint = if let Some(missing) = missing {
        // The error ends with these words. They move to the hint, so that the first line is the server's message.
        let need = format!("you need {}", print::shown(missing.as_bytes()));
        print::error(&anyhow!("{}", format!("{error:#}").trim_end_matches(&format!("; {need}"))));
        Some(format!("{need}; see `tenure role allow` and `tenure user grant-role`"))
    } else {
        print::error(error);
        of(error).map(str::to_owned)
    };
    if let Some(hint) = hint {
        print::note(&format!("hint: {hint}"));
    }
}

/// The advice for this kind of error.
pub fn of(error: &anyhow::Error) -> Option<&'static str> {
    if error.chain().any(is_denial) {
        return of_reason(Reason::PermissionDenied);
    }
    of_client(error.downcast_ref()?)
}

fn is_denial(error: &(dyn Error + 'static)) -> bool {
    matches!(error.downcast_ref(), Some(ConfigError::ParentDenied { .. }))
        || of_cluster(error).is_some_and(ClientError::is_permission_denied)
}

/// The libraries wrap the client's error in their own.
fn of_cluster<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a ClientError> {
    macro_rules! inside {
        ($($wrapper:ident),*) => {
            $(if let Some($wrapper::Client(inner)) = error.downcast_ref() {
                return Some(inner);
            })*
        };
    }
    inside!(ConfigError, CronError, LockError, ReportError, ServiceError, WebSessionError);
    error.downcast_ref()
}

fn of_client(error: &ClientError) -> Option<&'static str> {
    if error.is_unknown() {
        return Some("check the result before you repeat the command");
    }
    match (error, error.reason()) {
        // These messages say enough.
        (ClientError::Tls { .. } | ClientError::LeaseNotFound { .. }, _) => None,
        (_, Some(reason)) => of_reason(reason),
        (ClientError::Connect { .. }, None) => {
            Some("start a server with `tenure dev`, or set --endpoints or TENURE_ENDPOINTS")
        }
        (_, None) => None,
    }
}

pub fn of_reason(reason: Reason) -> Option<&'static str> {
    Some(match reason {
        Reason::PermissionDenied => {
            "`tenure user get NAME --detail` shows what a user may do, and `tenure role allow` grants more"
        }
        Reason::StoreFull => {
            "if the quota or the memory of a member is used up: delete keys, then `tenure compact`. If a disk is full: free \
             space on it. `tenure status` shows the alarm. If it stays although there is room, run `tenure alarm disarm`"
        }
        Reason::NotEnoughMemory => "ask for fewer keys at once, or raise the memory limit of the member",
        Reason::NoLeader => {
            "start the members that are down (`tenure status`). Without a leader, only `tenure get --serializable` and \
             `tenure member list --serializable` work. To back up the data of one member, stop it, then use `tenure export` \
             or copy its directory. While it runs, `etcdctl snapshot save` gets a backup that may be stale"
        }
        Reason::LeftBehind => {
            "this member has a slow disk, or is catching up. Add the other members to --endpoints"
        }
        Reason::LeaseNotFound => {
            "`tenure lease ls` lists the leases. Write a hex ID with all 16 digits or with 0x"
        }
        Reason::KeyNotFound => "--ignore-lease works only for existing keys; omit it to create the key",
        Reason::UnhealthyCluster => {
            "a member is unreachable or has not caught up (`tenure status`); wait for it, then try again"
        }
        Reason::NotEnoughStarted => {
            "start or remove the member that `tenure member list` shows as not started, then try again"
        }
        Reason::LearnerBehind => {
            "wait until its INDEX in `tenure status` is close to the leader's, then try again"
        }
        Reason::NotALearner => "the member is a voter already; `tenure member list` shows the learners",
        Reason::TooManyLearners => "promote or remove a learner first, or raise --max-learners",
        Reason::PeerUrlExists => "another member has one of these URLs (`tenure member list`)",
        Reason::NeedsVoter => {
            "learners refuse most requests; set --endpoints to a voter (`tenure member list`)"
        }
        Reason::Corrupt => {
            "the data of members differs. Compare it with `tenure endpoint hashkv --cluster`, and see docs/operations/recovery.md"
        }
        Reason::LoginRequired => {
            "the cluster requires a login: set --user, or TENURE_USER and TENURE_PASSWORD"
        }
        Reason::LoginFailed => {
            "check --user and --password, or TENURE_USER and TENURE_PASSWORD. With a separate password, all of --user is the \
             name. If root's password is lost, see `tenure auth recover --help`"
        }
        Reason::InvalidToken | Reason::OldToken => {
            "the token has expired, or users or roles have changed since it was issued; get a new one"
        }
        Reason::NoRootUser => "create it first with `tenure user add root`",
        Reason::RootRequired => {
            "while authentication is enabled, root must exist and keep its role. To change that, use `tenure auth disable` first"
        }
        Reason::UserNotFound => "`tenure user list` shows the users",
        Reason::RoleNotFound => "`tenure role list` shows the roles, and `tenure role add` creates one",
        Reason::RoleNotGranted => "`tenure user get` shows the roles of a user",
        Reason::PermissionNotGranted => {
            "give the keys exactly as `tenure role get` shows them, with --prefix or --from-key if they are a range"
        }
        Reason::TooManyRequests => {
            "nothing was changed; try again when the server is less busy. `tenure top` shows whether it limits this client"
        }
        Reason::UnknownCa => {
            "set --cacert to the file of the CA that signed it, or of the certificate itself"
        }
        Reason::NoTrustedCas => "set --cacert to the file of the CA that signed the members' certificates",
        Reason::ServerCertificateExpired => "renew the certificate of the server",
        Reason::WrongServerName => {
            "use a name of the certificate in --endpoints, or issue one that has this name"
        }
        Reason::ClientCertificateRefused => {
            "set --cert and --key to a client certificate that the server accepts, and its key; the server logs why it refuses one"
        }
        Reason::ServerWithoutTls => "if the server has no TLS, write http:// before the host in --endpoints",
        Reason::ServerMayNeedTls => "if the server uses TLS, write https:// before the host in --endpoints",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use tenure_client::{Outcome, error::Explanation};
    use tonic::{Code, Status};

    use super::*;

    #[test]
    fn words_that_leave_open_what_to_do_get_a_hint_and_others_none() {
        let server = |message: &str| {
            let message = Explanation::of_status(&Status::unavailable(message));
            anyhow::Error::from(ClientError::Server { code: Code::Unavailable, message })
        };
        for (message, word) in [
            ("etcdserver: no leader", "start the members that are down"),
            ("etcdserver: no leader", "tenure member list --serializable"),
            ("etcdserver: no leader", "tenure export"),
            ("etcdserver: requested lease not found", "16 digits"),
            ("etcdserver: mvcc: database space exceeded", "tenure alarm disarm"),
            ("tenure: not enough memory for the response", "fewer keys"),
            ("etcdserver: unhealthy cluster", "tenure status"),
        ] {
            assert!(of(&server(message)).is_some_and(|hint| hint.contains(word)), "{message}");
        }
        assert_eq!(of(&server("etcdserver: lease already exists")), None);
        let of_write = |of| ClientError::Broken { endpoint: String::new(), why: "".into(), of };
        assert_eq!(
            of(&of_write(Outcome::Unknown).into()),
            Some("check the result before you repeat the command")
        );
        assert_eq!(of(&of_write(Outcome::NothingChanged).into()), None);
    }

    #[test]
    fn a_denial_keeps_its_hint_inside_other_errors() {
        let message = Explanation::new(Reason::PermissionDenied, "denied");
        let wrapped = ConfigError::from(ClientError::Server { code: Code::PermissionDenied, message });
        for error in [wrapped, ConfigError::ParentDenied { set: "a".to_owned(), parent: "b".to_owned() }] {
            assert!(of(&error.into()).is_some_and(|hint| hint.contains("tenure role allow")));
        }
    }

    #[test]
    fn errors_of_tls_name_the_flag_that_helps() {
        let hint = |reason| {
            let tried = vec![("https://a:1".to_owned(), Explanation::new(reason, "it failed"))];
            of(&ClientError::Connect { tried }.into())
        };
        for (reason, word) in [
            (Reason::UnknownCa, "--cacert"),
            (Reason::NoTrustedCas, "--cacert"),
            (Reason::ServerCertificateExpired, "renew"),
            (Reason::WrongServerName, "--endpoints"),
            (Reason::ClientCertificateRefused, "--cert and --key"),
            (Reason::ServerWithoutTls, "http://"),
            (Reason::ServerMayNeedTls, "https://"),
        ] {
            assert!(hint(reason).is_some_and(|hint| hint.contains(word)), "{reason:?}");
        }
        // A server has answered with TLS, so neither starting one nor https:// helps.
        assert_eq!(hint(Reason::OtherTlsFailure), None);
    }
}

//! Hints that are printed after an error. The server's messages must stay as they are, because etcd's clients match on them. So the advice
//! is on a separate line.

use tenure_client::ClientError;

use crate::print;

/// Prints a warning of a command that continues, with the hint about permissions if one is missing.
pub fn warn(text: &str) {
    print::warn(text);
    if let Some(hint) = of_denial(text) {
        print::note(&format!("hint: {hint}"));
    }
}

/// The libraries wrap this error in many others, and background tasks report only its text.
fn of_denial(text: &str) -> Option<&'static str> {
    text.contains("etcdserver: permission denied").then_some(
        "`tenure user get NAME --detail` shows what a user may do, and the server's log shows which permission is missing. \
         `tenure role allow` grants what a service, set, job, lock or list needs. Compactions and changes to users, roles and members need the role root, \
         and so do the reserved leases of other users",
    )
}

/// The last line that is printed after an error.
pub fn of(error: &anyhow::Error) -> Option<&'static str> {
    if let Some(hint) = of_denial(&format!("{error:#}")) {
        return Some(hint);
    }
    let error = error.downcast_ref::<ClientError>()?;
    if error.is_unknown() {
        return Some("check the result before you repeat the command");
    }
    if let Some(hint) = of_tls(error) {
        return Some(hint);
    }
    if matches!(error, ClientError::Connect { .. }) {
        // If a certificate was refused, a server has answered, and the error has the remedy.
        return (!error.to_string().contains("certificate"))
            .then_some("start a server with `tenure dev`, or set --endpoints or TENURE_ENDPOINTS");
    }
    let (ClientError::Server { message, .. } | ClientError::WatchEnded { reason: message }) = error else {
        return None;
    };
    Some(match message.strip_prefix("etcdserver: ").unwrap_or(message) {
        "mvcc: database space exceeded" => {
            "if the quota or the memory of a member is used up: delete keys, then `tenure compact`. If a disk is full: free \
             space on it. `tenure status` shows the alarm. If it stays although there is room, run `tenure alarm disarm`"
        }
        "no leader" => {
            "start the members that are down (`tenure status`). Without a leader, only `tenure get --serializable` and \
             `tenure member list --serializable` work. To back up the data of one member, stop it, then use `tenure export` \
             or copy its directory"
        }
        "requested lease not found" => {
            "`tenure lease ls` lists the leases. Write a hex ID with all 16 digits or with 0x"
        }
        "key not found" => "--ignore-lease works only for existing keys; omit it to create the key",
        "unhealthy cluster" => {
            "a member is unreachable or has not caught up (`tenure status`); wait for it, then try again"
        }
        "re-configuration failed due to not enough started members" => {
            "start or remove the member that `tenure member list` shows as not started, then try again"
        }
        "can only promote a learner member which is in sync with leader" => {
            "wait until its INDEX in `tenure status` is close to the leader's, then try again"
        }
        "can only promote a learner member" => {
            "the member is a voter already; `tenure member list` shows the learners"
        }
        "too many learner members in cluster" => "promote or remove a learner first, or raise --max-learners",
        "Peer URLs already exists" => "another member has one of these URLs (`tenure member list`)",
        "rpc not supported for learner" => {
            "learners refuse most requests; set --endpoints to a voter (`tenure member list`)"
        }
        "corrupt cluster" => {
            "the data of members differs. Compare it with `tenure endpoint hashkv --cluster`, and see docs/operations/damage.md"
        }
        "user name is empty" => {
            "the cluster requires a login: set --user, or TENURE_USER and TENURE_PASSWORD"
        }
        "authentication failed, invalid user ID or password" => {
            "check --user and --password, or TENURE_USER and TENURE_PASSWORD. With a separate password, all of --user is the \
             name. If root's password is lost, see `tenure auth recover --help`"
        }
        "invalid auth token" | "revision of auth store is old" => {
            "the token has expired, or users or roles have changed since it was issued; get a new one"
        }
        "root user does not exist" => "create it first with `tenure user add root`",
        "invalid auth management" => {
            "while authentication is enabled, root must exist and keep its role. To change that, use `tenure auth disable` first"
        }
        "user name not found" => "`tenure user list` shows the users",
        "role name not found" => "`tenure role list` shows the roles, and `tenure role add` creates one",
        "role is not granted to the user" => "`tenure user get` shows the roles of a user",
        "permission is not granted to the role" => {
            "give the keys exactly as `tenure role get` shows them, with --prefix or --from-key if they are a range"
        }
        "too many requests" => "nothing was changed; try again when the server is less busy",
        _ => return None,
    })
}

/// The library's errors do not name flags.
fn of_tls(error: &ClientError) -> Option<&'static str> {
    let (ClientError::Connect { .. } | ClientError::Broken { .. } | ClientError::NotGrpc { .. }) = error
    else {
        return None;
    };
    let text = error.to_string();
    let hints = [
        (
            "certificate is signed by",
            "set --cacert to the file of the CA that signed it, or of the certificate itself",
        ),
        (
            "no list of trusted CAs",
            "set --cacert to the file of the CA that signed the members' certificates",
        ),
        ("the server's certificate expired", "renew the certificate of the server"),
        ("is not valid for", "use a name of the certificate in --endpoints, or issue one that has this name"),
        (
            "client certificate",
            "set --cert and --key to a client certificate that the server accepts, and its key; the server logs why it refuses one",
        ),
        ("port without TLS", "if the server has no TLS, write http:// before the host in --endpoints"),
        ("needs https", "if the server uses TLS, write https:// before the host in --endpoints"),
        ("or TLS", "if the server uses TLS, write https:// before the host in --endpoints"),
    ];
    hints.iter().find(|(words, _)| text.contains(words)).map(|(_, hint)| *hint)
}

#[cfg(test)]
mod tests {
    use tenure_client::Outcome;
    use tonic::Code;

    use super::*;

    #[test]
    fn words_that_leave_open_what_to_do_get_a_hint_and_others_none() {
        let server = |message: &str| {
            let message = message.to_owned();
            anyhow::Error::from(ClientError::Server { code: Code::Unavailable, message })
        };
        for (message, word) in [
            ("etcdserver: no leader", "start the members that are down"),
            ("etcdserver: no leader", "tenure member list --serializable"),
            ("etcdserver: no leader", "tenure export"),
            ("etcdserver: requested lease not found", "16 digits"),
            ("etcdserver: mvcc: database space exceeded", "tenure alarm disarm"),
            ("etcdserver: unhealthy cluster", "tenure status"),
        ] {
            assert!(of(&server(message)).is_some_and(|hint| hint.contains(word)), "{message}");
        }
        assert_eq!(of(&server("etcdserver: lease already exists")), None);
        let of_write = |of| ClientError::Broken { endpoint: String::new(), why: String::new(), of };
        assert_eq!(
            of(&of_write(Outcome::Unknown).into()),
            Some("check the result before you repeat the command")
        );
        assert_eq!(of(&of_write(Outcome::NothingChanged).into()), None);
    }

    #[test]
    fn errors_of_tls_name_the_flag_that_helps() {
        for (why, word) in [
            ("the server's certificate is signed by an unknown CA", "--cacert"),
            ("this machine has no list of trusted CAs", "--cacert"),
            ("the server's certificate expired 3 days ago", "renew"),
            ("the server's certificate is not valid for a, only for b", "--endpoints"),
            ("the server requires a client certificate", "--cert and --key"),
            ("the server does not answer with TLS; is it a port without TLS?", "http://"),
            (
                "the server never answered, is it a peer URL? If it uses TLS, the endpoint needs https",
                "https://",
            ),
            ("it answers with HTTP/1 or TLS", "https://"),
        ] {
            let error = ClientError::Connect { tried: vec![("https://a:1".to_owned(), why.to_owned())] };
            assert!(of(&error.into()).is_some_and(|hint| hint.contains(word)), "{why}");
        }
    }
}

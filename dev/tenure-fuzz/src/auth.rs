//! Fuzz targets for logins: the Auth service of a real server, and JSON Web Tokens.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use tenure_proto::authpb::{Permission, UserAddOptions};
use tenure_proto::etcdserverpb::{self as pb, auth_client::AuthClient};
use tenure_server::config::{Asked, JwtConfig};
use tenure_server::{Config, Server};
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use crate::checkpoint::scratch;
use crate::cursor::Cursor;

const CALLS_MAX: usize = 64;

/// Each line is a call: a letter for the method, then its fields, separated by spaces. The server answers or refuses each call, and only
/// the right password logs in.
pub(crate) fn service(data: &[u8]) {
    // Starting a server takes too long to do it for nothing.
    if !data.contains(&b'\n') {
        return;
    }
    let dir = tempfile::tempdir().expect("a scratch directory can be made");
    let server = start(dir.path());
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime starts");
    runtime.block_on(async {
        let endpoint = Channel::from_shared(server.client_urls()[0].to_string()).expect("it is a URL");
        let auth = AuthClient::new(endpoint.connect().await.expect("the server listens"));
        let mut caller = Caller { auth, token: String::new(), passwords: BTreeMap::new() };
        for line in String::from_utf8_lossy(data).split('\n').take(CALLS_MAX) {
            // Other codes show that a thread of the server has panicked.
            let refusals = [
                Code::InvalidArgument,
                Code::FailedPrecondition,
                Code::PermissionDenied,
                Code::Unauthenticated,
            ];
            if let Err(status) = caller.call(line).await {
                assert!(refusals.contains(&status.code()), "{line:?}: {status}");
            }
        }
    });
}

fn start(dir: &Path) -> Server {
    let flags = [
        &format!("--data-dir={}", dir.join("data").display()),
        "--listen-client-urls=http://127.0.0.1:0",
        "--listen-peer-urls=",
        "--election-timeout=50000",
        "--bcrypt-cost=4",
        "--runtimes=1",
        "--unsafe-no-fsync",
        "--wal-segment-bytes=1048576",
        "--wal-spare-segments=0",
        "--ballast-bytes=0",
    ];
    let Ok(Asked::Serve(config, _)) = Config::read(flags.map(str::to_owned), []) else {
        panic!("the flags are valid")
    };
    Server::start(&config).expect("a server starts in an empty directory")
}

struct Caller {
    auth: AuthClient<Channel>,
    token: String,
    /// By user. Empty if the user has none, or got a hash.
    passwords: BTreeMap<String, String>,
}

impl Caller {
    async fn call(&mut self, line: &str) -> Result<(), Status> {
        macro_rules! send {
            ($method:ident, $message:expr) => {{
                let mut request = Request::new($message);
                if let Ok(token) = self.token.parse() {
                    request.metadata_mut().insert("token", token);
                }
                self.auth.$method(request).await?;
            }};
        }
        let mut words = line.split(' ');
        let [method, name, first, second, third] =
            [(); 5].map(|()| words.next().unwrap_or_default().to_owned());
        // Encoded here, so that the fuzzer can change the hash itself.
        let hashed_password =
            if second.starts_with('$') { BASE64_STANDARD.encode(&second) } else { second.clone() };
        let password = first.clone();
        let key = first.clone().into();
        let range_end = second.into();
        match method.as_str() {
            "E" => send!(auth_enable, pb::AuthEnableRequest {}),
            "e" => send!(auth_disable, pb::AuthDisableRequest {}),
            "L" => self.log_in(name, password).await?,
            // The HTTP/2 library refuses very long headers itself.
            "T" => self.token = name.chars().take(1000).collect(),
            "U" => {
                let no_password = !third.is_empty();
                let options = Some(UserAddOptions { no_password });
                send!(
                    user_add,
                    pb::AuthUserAddRequest { name: name.clone(), password, options, hashed_password }
                );
                self.passwords.insert(name, if no_password { String::new() } else { first });
            }
            "C" => {
                send!(
                    user_change_password,
                    pb::AuthUserChangePasswordRequest { name: name.clone(), password, hashed_password }
                );
                self.passwords.insert(name, first);
            }
            "u" => {
                send!(user_delete, pb::AuthUserDeleteRequest { name: name.clone() });
                self.passwords.remove(&name);
            }
            "R" => send!(role_add, pb::AuthRoleAddRequest { name }),
            "r" => send!(role_delete, pb::AuthRoleDeleteRequest { role: name }),
            "G" => send!(user_grant_role, pb::AuthUserGrantRoleRequest { user: name, role: first }),
            "g" => send!(user_revoke_role, pb::AuthUserRevokeRoleRequest { name, role: first }),
            "P" => {
                let perm = third.parse().ok().map(|perm_type| Permission { perm_type, key, range_end });
                send!(role_grant_permission, pb::AuthRoleGrantPermissionRequest { name, perm });
            }
            "p" => send!(
                role_revoke_permission,
                pb::AuthRoleRevokePermissionRequest { role: name, key, range_end }
            ),
            "V" => send!(user_get, pb::AuthUserGetRequest { name }),
            "v" => send!(user_list, pb::AuthUserListRequest {}),
            "S" => send!(role_get, pb::AuthRoleGetRequest { role: name }),
            "s" => send!(role_list, pb::AuthRoleListRequest {}),
            _ => send!(auth_status, pb::AuthStatusRequest {}),
        }
        Ok(())
    }

    async fn log_in(&mut self, name: String, password: String) -> Result<(), Status> {
        let is_right = match self.passwords.get(&name) {
            None => Some(false),
            Some(_) if password.trim_matches('\0').is_empty() => Some(false),
            // bcrypt repeats a password with zero bytes in between, so it cannot tell "a" from "a\0a".
            Some(known) if known.is_empty() || known.contains('\0') || password.contains('\0') => None,
            Some(known) => Some(*known == password),
        };
        let result = self.auth.authenticate(pb::AuthenticateRequest { name, password }).await;
        let is_disabled = result.as_ref().is_err_and(|status| status.code() == Code::FailedPrecondition);
        assert!(is_disabled || is_right.is_none_or(|is_right| is_right == result.is_ok()), "{result:?}");
        self.token = result?.into_inner().token;
        Ok(())
    }
}

/// The input has the algorithm, the file with a private or public key, the header and the claims.
pub(crate) fn jwt(data: &[u8]) {
    let mut cursor = Cursor::new(data);
    let sign_method = String::from_utf8_lossy(cursor.short()).into_owned();
    let path = scratch().join("jwt-key");
    std::fs::write(&path, cursor.long()).expect("the scratch directory can be written");
    let header = cursor.short();
    let claims = cursor.rest();
    // The longest that `--auth-token` allows.
    let ttl = Duration::from_nanos(i64::MAX.cast_unsigned());
    for (private_key, public_key) in [(Some(path.clone()), None), (None, Some(path))] {
        let config = JwtConfig { sign_method: sign_method.clone(), private_key, public_key, ttl };
        tenure_server::fuzzing::jwt(&config, header, claims);
    }
}

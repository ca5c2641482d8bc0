//! Users who log in, and what they may do. What writes need is tested in `tenure-state`, for all operations.

mod leases;
mod logout;

use std::fs;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use tenure_proto::authpb::{Permission, permission};
use tenure_proto::etcdserverpb as pb;
use tenure_proto::etcdserverpb::auth_client::AuthClient;
use tenure_proto::etcdserverpb::cluster_client::ClusterClient;
use tenure_proto::etcdserverpb::kv_client::KvClient;
use tenure_proto::etcdserverpb::lease_client::LeaseClient;
use tenure_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use tenure_proto::etcdserverpb::watch_client::WatchClient;
use tenure_proto::leases::calls_client::CallsClient;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use crate::multiplex::{Multiplex, after, status, with, write};
use crate::served::{Served, check, op_put, op_range, put, put_of, then, within};
use crate::transactions::{Run, WAIT_COUNT, change};

const EMPTY: &str = "etcdserver: user name is empty";
const DENIED: &str = "etcdserver: permission denied";
const FAILED: &str = "etcdserver: authentication failed, invalid user ID or password";
const INVALID: &str = "etcdserver: invalid auth token";

/// Sends a token with each request.
#[derive(Clone)]
struct Token(MetadataValue<Ascii>);

impl Interceptor for Token {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        request.metadata_mut().insert("token", self.0.clone());
        Ok(request)
    }
}

/// Somebody with a token.
struct User {
    channel: Channel,
    token: Token,
}

type As = InterceptedService<Channel, Token>;

impl User {
    fn with(served: &Served, token: &str) -> User {
        User { channel: served.channel(), token: Token(token.parse().expect("it is text")) }
    }

    async fn log_in(served: &Served, name: &str) -> User {
        User::with(served, &log_in(served, name, name).await.expect("a login"))
    }

    fn auth(&self) -> AuthClient<As> {
        AuthClient::with_interceptor(self.channel.clone(), self.token.clone())
    }

    fn kv(&self) -> KvClient<As> {
        KvClient::with_interceptor(self.channel.clone(), self.token.clone())
    }

    fn lease(&self) -> LeaseClient<As> {
        LeaseClient::with_interceptor(self.channel.clone(), self.token.clone())
    }

    fn cluster(&self) -> ClusterClient<As> {
        ClusterClient::with_interceptor(self.channel.clone(), self.token.clone())
    }

    fn maintenance(&self) -> MaintenanceClient<As> {
        MaintenanceClient::with_interceptor(self.channel.clone(), self.token.clone())
    }

    fn watch(&self) -> WatchClient<As> {
        WatchClient::with_interceptor(self.channel.clone(), self.token.clone())
    }

    async fn get(&self, key: &str) -> Result<i64, Status> {
        Ok(self.kv().range(range(key, "")).await?.into_inner().count)
    }

    /// The TTL after a renewal.
    async fn renew(&self, ids: &[i64]) -> Result<Vec<i64>, Status> {
        let requests: Vec<_> = ids.iter().map(|id| pb::LeaseKeepAliveRequest { id: *id }).collect();
        let stream = self.lease().lease_keep_alive(tokio_stream::iter(requests)).await?.into_inner();
        within(stream.map(|renewed| renewed.map(|renewed| renewed.ttl)).collect()).await
    }

    async fn time_to_live(&self, id: i64, keys: bool) -> Result<pb::LeaseTimeToLiveResponse, Status> {
        let request = pb::LeaseTimeToLiveRequest { id, keys };
        Ok(self.lease().lease_time_to_live(request).await?.into_inner())
    }
}

fn range(key: &str, range_end: &str) -> pb::RangeRequest {
    let (key, range_end) = (key.to_owned().into(), range_end.to_owned().into());
    pb::RangeRequest { key, range_end, ..Default::default() }
}

async fn log_in(served: &Served, name: &str, password: &str) -> Result<String, Status> {
    let request = pb::AuthenticateRequest { name: name.to_owned(), password: password.to_owned() };
    Ok(AuthClient::new(served.channel()).authenticate(request).await?.into_inner().token)
}

/// A server with `root`, `ann` and `bob`, who must log in. Their passwords are their names. `ann` may read and write `a`, and `bob` may read
/// everything from `b` on.
async fn with_users() -> Served {
    with_users_and(&[]).await
}

/// The same with additional flags.
async fn with_users_and(flags: &[&str]) -> Served {
    let served = Served::start_with(flags).await;
    let mut auth = AuthClient::new(served.channel());
    for name in ["root", "ann", "bob"] {
        let (name, role) = (name.to_owned(), name.to_owned());
        let add = pb::AuthUserAddRequest { password: name.clone(), name: name.clone(), ..Default::default() };
        auth.user_add(add).await.expect("a user");
        auth.role_add(pb::AuthRoleAddRequest { name: role.clone() }).await.expect("a role");
        let grant = pb::AuthUserGrantRoleRequest { user: name, role };
        auth.user_grant_role(grant).await.expect("a user with a role");
    }
    for (role, perm_type, key, end) in
        [("ann", permission::Type::Readwrite, "a", ""), ("bob", permission::Type::Read, "b", "\0")]
    {
        let perm = Permission { perm_type: perm_type.into(), key: key.into(), range_end: end.into() };
        let grant = pb::AuthRoleGrantPermissionRequest { name: role.to_owned(), perm: Some(perm) };
        auth.role_grant_permission(grant).await.expect("a role with a permission");
    }
    auth.auth_enable(pb::AuthEnableRequest {}).await.expect("there is a root user");
    served
}

#[tokio::test]
async fn a_password_can_be_given_as_its_hash() {
    const HASH_OF_SECOND: &str = "$2a$04$abcdefghijklmnopqrstuu0m4FNu/b0Ul0dVXpD5yXn5kdSneXCgS";
    let served = with_users().await;
    let (root, bob) = (User::log_in(&served, "root").await, User::log_in(&served, "bob").await);
    let change = async |by: &User, password: &str, hashed: &str| {
        let (name, password, hashed_password) = ("ann".into(), password.into(), hashed.into());
        by.auth()
            .user_change_password(pb::AuthUserChangePasswordRequest { name, password, hashed_password })
            .await
    };
    let hash = BASE64_STANDARD.encode(HASH_OF_SECOND);
    check(change(&bob, "", &hash).await, Code::PermissionDenied, DENIED);
    for invalid in [HASH_OF_SECOND, &hash[..76], "////", "\n"] {
        assert_eq!(change(&root, "", invalid).await.expect_err("no hash").code(), Code::InvalidArgument);
    }
    log_in(&served, "ann", "ann").await.expect("the password is unchanged");

    let from_a_shell = format!("{}\n{}Cg==\n", &hash[..76], &hash[76..]);
    for (password, hashed, right) in
        [("", &hash, "second"), ("third", &hash, "third"), ("", &from_a_shell, "second")]
    {
        change(&root, password, hashed).await.expect("a new password");
        for tried in ["ann", "second", "third"] {
            assert_eq!(log_in(&served, "ann", tried).await.is_ok(), tried == right);
        }
    }
    let add = pb::AuthUserAddRequest { name: "eve".into(), hashed_password: hash, ..Default::default() };
    root.auth().user_add(add).await.expect("a user");
    log_in(&served, "eve", "second").await.expect("a login");
}

#[tokio::test]
async fn requests_need_a_login_and_a_role_that_allows_them() {
    let served = with_users().await;
    check(served.kv().range(range("a", "")).await, Code::InvalidArgument, EMPTY);
    check(
        served.lease().lease_grant(pb::LeaseGrantRequest { ttl: 60, id: 0 }).await,
        Code::InvalidArgument,
        EMPTY,
    );
    let [root, ann, bob] = [
        User::log_in(&served, "root").await,
        User::log_in(&served, "ann").await,
        User::log_in(&served, "bob").await,
    ];
    ann.kv().put(put_of("a", "1")).await.expect("her key");
    check(ann.kv().put(put_of("b", "1")).await, Code::PermissionDenied, DENIED);
    root.kv().put(put_of("b", "2")).await.expect("root may do everything");
    check(bob.get("a").await, Code::PermissionDenied, DENIED);
    assert_eq!(bob.get("b").await.expect("he may read it"), 1);
    check(bob.kv().put(put_of("b", "3")).await, Code::PermissionDenied, DENIED);
    // Read-only transactions are in no log.
    check(bob.kv().txn(then(vec![op_range("b"), op_range("a")])).await, Code::PermissionDenied, DENIED);
    check(ann.kv().txn(then(vec![op_put("a", "4"), op_range("b")])).await, Code::PermissionDenied, DENIED);
    assert_eq!(root.get("a").await.expect("root may do everything"), 1);
}

#[tokio::test]
async fn a_login_needs_the_right_password_of_an_existing_user() {
    let served = Served::start().await;
    check(
        log_in(&served, "root", "root").await,
        Code::FailedPrecondition,
        "etcdserver: authentication is not enabled",
    );
    drop(served);
    let served = with_users().await;
    let root = User::log_in(&served, "root").await;
    let options = Some(tenure_proto::authpb::UserAddOptions { no_password: true });
    let add = pb::AuthUserAddRequest { name: "cert".into(), options, ..Default::default() };
    root.auth().user_add(add).await.expect("a user");
    // CVE-2020-15115: such a user can exist, but cannot log in.
    let add = pb::AuthUserAddRequest { name: "empty".into(), ..Default::default() };
    root.auth().user_add(add).await.expect("a user");
    for (name, password) in [
        ("ann", "bob"),
        ("ann", ""),
        ("nobody", "nobody"),
        ("cert", ""),
        ("cert", "x"),
        ("empty", ""),
        ("", ""),
    ] {
        check(log_in(&served, name, password).await, Code::InvalidArgument, FAILED);
    }
    let long = pb::AuthUserAddRequest { name: "long".into(), password: "x".repeat(73), ..Default::default() };
    check(
        root.auth().user_add(long).await,
        Code::InvalidArgument,
        "tenure: a password can have up to 72 bytes",
    );
}

#[tokio::test]
async fn tokens_end_with_the_password_and_survive_a_restart() {
    let served = with_users().await;
    let token = log_in(&served, "ann", "ann").await.expect("a token");
    let other = log_in(&served, "ann", "ann").await.expect("another token");
    assert_ne!(token, other);
    let served = served.restart().await;
    let [ann, root] = [User::with(&served, &token), User::log_in(&served, "root").await];
    ann.get("a").await.expect("the token is as old as before");
    check(User::with(&served, "of-another-cluster").get("a").await, Code::Unauthenticated, INVALID);
    let change = pb::AuthUserChangePasswordRequest {
        name: "ann".into(),
        password: "new".into(),
        ..Default::default()
    };
    root.auth().user_change_password(change).await.expect("root may do everything");
    check(ann.get("a").await, Code::Unauthenticated, INVALID);
    check(log_in(&served, "ann", "ann").await, Code::InvalidArgument, FAILED);
    log_in(&served, "ann", "new").await.expect("the new password");
    // etcd's client sends its old token when it logs in again.
    let again = pb::AuthenticateRequest { name: "ann".into(), password: "new".into() };
    ann.auth().authenticate(again).await.expect("the new password");
    check(ann.auth().auth_status(pb::AuthStatusRequest {}).await, Code::Unauthenticated, INVALID);
}

#[tokio::test]
async fn permissions_are_sorted_by_key() {
    let served = with_users().await;
    let root = User::log_in(&served, "root").await;
    for (key, range_end) in [("c", ""), ("b", "d"), ("b", ""), ("d", "e")] {
        let perm = Permission { key: key.into(), range_end: range_end.into(), ..Permission::default() };
        let grant = pb::AuthRoleGrantPermissionRequest { name: "ann".into(), perm: Some(perm) };
        root.auth().role_grant_permission(grant).await.expect("root may do everything");
    }
    let role = pb::AuthRoleGetRequest { role: "ann".into() };
    let perms = root.auth().role_get(role).await.expect("her role").into_inner().perm;
    let keys: Vec<_> = perms.iter().map(|perm| (&perm.key[..], &perm.range_end[..])).collect();
    let expected: [(&[u8], &[u8]); 5] = [(b"a", b""), (b"b", b""), (b"b", b"d"), (b"c", b""), (b"d", b"e")];
    assert_eq!(keys, expected);
    let perms = root.auth().role_get(pb::AuthRoleGetRequest { role: "root".into() }).await;
    let everything = Permission { perm_type: 2, key: "".into(), range_end: "\0".into() };
    assert_eq!(perms.expect("the role root").into_inner().perm, [everything]);
}

#[tokio::test]
async fn a_jwt_lasts_until_users_or_roles_change() {
    let dir = tempfile::tempdir().expect("a directory");
    let key = dir.path().join("secret");
    fs::write(&key, "of all members").expect("a file");
    let flag =
        |options: &str| format!("--auth-token=jwt,sign-method=HS256,priv-key={}{options}", key.display());
    let served = with_users_and(&[&flag("")]).await;
    let token = log_in(&served, "ann", "ann").await.expect("a token");
    assert_eq!(token.split('.').count(), 3);
    check(log_in(&served, "ann", "bob").await, Code::InvalidArgument, FAILED);
    let [ann, root] = [User::with(&served, &token), User::log_in(&served, "root").await];
    ann.get("a").await.expect("she may read it");
    check(ann.get("b").await, Code::PermissionDenied, DENIED);
    check(User::with(&served, &format!("{token}x")).get("a").await, Code::Unauthenticated, INVALID);
    root.auth().role_add(pb::AuthRoleAddRequest { name: "new".into() }).await.expect("a role");
    check(ann.get("a").await, Code::InvalidArgument, "etcdserver: revision of auth store is old");
    User::log_in(&served, "ann").await.get("a").await.expect("a new token");
}

/// CVE-2026-33413: etcd checked some of these calls not at all.
#[tokio::test]
async fn only_root_administers_and_all_users_may_look_at_the_cluster() {
    let served = with_users().await;
    let ann = User::log_in(&served, "ann").await;
    let (list, alarms) = (pb::MemberListRequest::default(), pb::AlarmRequest::default());
    check(served.cluster().member_list(list).await, Code::InvalidArgument, EMPTY);
    check(served.maintenance().status(pb::StatusRequest {}).await, Code::InvalidArgument, EMPTY);
    check(served.maintenance().alarm(alarms).await, Code::InvalidArgument, EMPTY);
    check(served.compact(1).await, Code::InvalidArgument, EMPTY);
    ann.cluster().member_list(list).await.expect("members");
    ann.maintenance().status(pb::StatusRequest {}).await.expect("a status");
    ann.maintenance().alarm(alarms).await.expect("alarms");
    let activate = pb::AlarmRequest { action: 1, member_id: 1, alarm: 1 };
    let add = pb::MemberAddRequest { peer_ur_ls: vec!["http://x:1".into()], is_learner: true };
    let snapshot = async |mut maintenance: MaintenanceClient<As>| {
        within(maintenance.snapshot(pb::SnapshotRequest {}).await?.into_inner().message()).await
    };
    for refused in [
        ann.maintenance().alarm(activate).await.map(drop),
        ann.cluster().member_add(add).await.map(drop),
        ann.cluster().member_remove(pb::MemberRemoveRequest { id: 1 }).await.map(drop),
        ann.maintenance().hash_kv(pb::HashKvRequest::default()).await.map(drop),
        ann.maintenance().hash(pb::HashRequest {}).await.map(drop),
        ann.maintenance().defragment(pb::DefragmentRequest {}).await.map(drop),
        ann.maintenance().move_leader(pb::MoveLeaderRequest { target_id: 1 }).await.map(drop),
        ann.kv().compact(pb::CompactionRequest::default()).await.map(drop),
        ann.auth().user_add(pb::AuthUserAddRequest::default()).await.map(drop),
        ann.auth().user_list(pb::AuthUserListRequest {}).await.map(drop),
        ann.auth().auth_disable(pb::AuthDisableRequest {}).await.map(drop),
        snapshot(ann.maintenance()).await.map(drop),
    ] {
        check(refused, Code::PermissionDenied, DENIED);
    }
    snapshot(User::log_in(&served, "root").await.maintenance()).await.expect("a backup");
}

#[tokio::test]
async fn users_see_themselves_and_their_roles_only() {
    let served = with_users().await;
    let ann = User::log_in(&served, "ann").await;
    let user = |name: &str| pb::AuthUserGetRequest { name: name.into() };
    let role = |name: &str| pb::AuthRoleGetRequest { role: name.into() };
    assert_eq!(ann.auth().user_get(user("ann")).await.expect("herself").into_inner().roles, ["ann"]);
    let perms = ann.auth().role_get(role("ann")).await.expect("her role").into_inner().perm;
    let expected = Permission { perm_type: 2, key: "a".into(), range_end: "".into() };
    assert_eq!(perms, [expected]);
    check(ann.auth().user_get(user("bob")).await, Code::PermissionDenied, DENIED);
    check(ann.auth().role_get(role("bob")).await, Code::PermissionDenied, DENIED);
    let root = User::log_in(&served, "root").await;
    let perms = root.auth().role_get(role("bob")).await.expect("root may see all").into_inner().perm;
    assert_eq!(perms, [Permission { perm_type: 0, key: "b".into(), range_end: "\0".into() }]);
    check(
        root.auth().user_get(user("zed")).await,
        Code::FailedPrecondition,
        "etcdserver: user name not found",
    );
}

/// CVE-2023-32082 for the names of keys. etcd let users renew and revoke all leases until 2017.
#[tokio::test]
async fn lease_requests_need_write_permission_for_the_attached_keys() {
    let served = with_users().await;
    let [root, ann, bob] = [
        User::log_in(&served, "root").await,
        User::log_in(&served, "ann").await,
        User::log_in(&served, "bob").await,
    ];
    let grant = async |user: &User| {
        let granted = user.lease().lease_grant(pb::LeaseGrantRequest { ttl: 60, id: 0 }).await;
        granted.expect("all users may").into_inner().id
    };
    let (hers, secret) = (grant(&ann).await, grant(&root).await);
    for (user, key, lease) in [(&ann, "a", hers), (&root, "x", secret)] {
        let put = pb::PutRequest { lease, ..put_of(key, "1") };
        user.kv().put(put).await.expect("a put");
    }
    check(ann.time_to_live(secret, true).await, Code::PermissionDenied, DENIED);
    assert_eq!(ann.time_to_live(secret, false).await.expect("as on etcd").granted_ttl, 60);
    assert_eq!(bob.time_to_live(secret, true).await.expect("he may read it").keys, ["x"]);
    let leases = ann.lease().lease_leases(pb::LeaseLeasesRequest {}).await.expect("a list").into_inner();
    assert_eq!(leases.leases, [pb::LeaseStatus { id: hers }]);
    check(
        bob.lease().lease_revoke(pb::LeaseRevokeRequest { id: hers }).await,
        Code::PermissionDenied,
        DENIED,
    );
    check(ann.renew(&[secret]).await, Code::PermissionDenied, DENIED);
    let attach = pb::PutRequest { lease: secret, ..put_of("a", "1") };
    check(ann.kv().put(attach).await, Code::PermissionDenied, DENIED);
    // Others on the same stream must not suffer.
    assert_eq!(ann.renew(&[hers, secret, hers]).await.expect("answers"), [60, 0, 60]);
    check(served.lease().lease_leases(pb::LeaseLeasesRequest {}).await, Code::InvalidArgument, EMPTY);
}

#[tokio::test]
async fn a_watch_ends_with_the_permission_and_its_stream_goes_on() {
    let served = with_users().await;
    let [root, bob] = [User::log_in(&served, "root").await, User::log_in(&served, "bob").await];
    let (ask, asked) = mpsc::unbounded_channel();
    let create = |key: &str| {
        let create = pb::WatchCreateRequest { key: key.to_owned().into(), ..Default::default() };
        pb::WatchRequest {
            request_union: Some(pb::watch_request::RequestUnion::CreateRequest(create)),
            ..Default::default()
        }
    };
    let answers = bob.watch().watch(UnboundedReceiverStream::new(asked)).await;
    let mut answers = answers.expect("a stream").into_inner();
    let mut next = async || within(answers.message()).await.expect("no error").expect("an answer");
    let denied = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
    ask.send(create("a")).expect("an open stream");
    let refused = next().await;
    assert_eq!((refused.created, refused.canceled, refused.watch_id), (true, true, -1));
    assert_eq!(refused.cancel_reason, denied);
    ask.send(create("b")).expect("an open stream");
    assert!(next().await.created);
    root.kv().put(put_of("b", "1")).await.expect("a put");
    assert_eq!(next().await.events.len(), 1);
    let revoke = pb::AuthUserRevokeRoleRequest { name: "bob".into(), role: "bob".into() };
    root.auth().user_revoke_role(revoke).await.expect("he had it");
    let ended = next().await;
    assert_eq!((ended.canceled, ended.watch_id, ended.cancel_reason.as_str()), (true, 0, denied));
    ask.send(create("b")).expect("the stream is still open");
    assert!(next().await.canceled);
}

/// If only the watch ended, etcd's clients would not open it again.
#[tokio::test]
async fn the_streams_of_clients_without_a_login_end_when_authentication_is_enabled() {
    let served = with_users().await;
    let root = User::log_in(&served, "root").await;
    root.auth().auth_disable(pb::AuthDisableRequest {}).await.expect("root may do everything");
    let create = pb::WatchCreateRequest { key: "a".into(), ..Default::default() };
    let create = pb::watch_request::RequestUnion::CreateRequest(create);
    let (ask, asked) = mpsc::unbounded_channel();
    ask.send(pb::WatchRequest { request_union: Some(create), ..Default::default() }).expect("an open stream");
    let answers = WatchClient::new(served.channel()).watch(UnboundedReceiverStream::new(asked)).await;
    let mut answers = answers.expect("a stream").into_inner();
    assert!(within(answers.message()).await.expect("no error").expect("an answer").created);
    root.auth().auth_enable(pb::AuthEnableRequest {}).await.expect("there is a root user");
    check(within(answers.message()).await, Code::Unavailable, "tenure: authentication was enabled");
}

/// GHSA-xg4h-6gfc-h4m8: on etcd, a permission for one key covered all keys after it if the request ended with a zero byte.
#[tokio::test]
async fn a_permission_for_one_key_does_not_cover_the_keys_after_it() {
    let served = with_users().await;
    let ann = User::log_in(&served, "ann").await;
    check(ann.kv().range(range("a", "\0")).await, Code::PermissionDenied, DENIED);
    check(ann.kv().range(range("a", "b")).await, Code::PermissionDenied, DENIED);
    ann.kv().range(range("a", "a\0")).await.expect("only this key");
}

#[tokio::test]
async fn write_access_to_the_data_directory_grants_root_access() {
    let served = with_users().await;
    let token = format!("root.{}", "5c".repeat(32));
    check(User::with(&served, &token).get("a").await, Code::Unauthenticated, INVALID);
    fs::write(served.data_dir().join("root-token"), &token).expect("a file");
    let operator = User::with(&served, &token);
    let name = "root".to_owned();
    let change = pb::AuthUserChangePasswordRequest { name, password: "new".into(), ..Default::default() };
    operator.auth().user_change_password(change).await.expect("root may do everything");
    fs::remove_file(served.data_dir().join("root-token")).expect("it is there");
    check(operator.get("a").await, Code::Unauthenticated, INVALID);
    log_in(&served, "root", "new").await.expect("the new password");
}

#[tokio::test]
async fn without_users_tokens_are_ignored() {
    let served = Served::start().await;
    put(&mut served.kv(), "a", "1").await;
    assert_eq!(User::with(&served, "anything").get("a").await.expect("nobody must log in"), 1);
}

/// CVE-2018-1098: web pages could send calls to etcd, with the browser of somebody who can reach it.
#[tokio::test]
async fn calls_of_web_pages_are_refused() {
    let served = Served::start_with(&["--cors", "https://ours"]).await;
    let call = async |origin: &'static str| {
        let mut request = Request::new(range("a", ""));
        request.metadata_mut().insert("origin", MetadataValue::from_static(origin));
        served.kv().range(request).await.map(drop)
    };
    call("https://ours").await.expect("it is allowed");
    assert_eq!(call("https://theirs").await.expect_err("it is not").code(), Code::PermissionDenied);
}

#[tokio::test]
async fn each_transaction_on_a_stream_is_checked() {
    let served = with_users().await;
    let (ann, root) = (User::log_in(&served, "ann").await, User::log_in(&served, "root").await);
    let open = async || Run::open(&served, Some(ann.token.0.clone())).await;
    let anonymous = Run::open(&served, None).await.ask(op_range("a"), Some(change("a", 1))).await;
    check(anonymous, Code::InvalidArgument, EMPTY);
    let denied = open().await.ask(op_put("b", ""), None).await.expect_err("ann has only `a`");
    assert_eq!(denied.message(), DENIED);
    assert!(denied.metadata().contains_key("tenure-missing-permission-bin"));

    // A wait would tell her when `b` changes.
    let mut run = open().await;
    within(async {
        for _ in 0..WAIT_COUNT {
            run.ask(op_put("a", ""), Some(change("b", 1))).await.expect("a put");
        }
    })
    .await;
    let revoke = pb::AuthUserRevokeRoleRequest { name: "ann".into(), role: "ann".into() };
    root.auth().user_revoke_role(revoke).await.expect("root may");
    check(run.ask(op_range("a"), None).await, Code::PermissionDenied, DENIED);
}

#[tokio::test]
async fn each_multiplexed_call_is_checked_with_its_own_token() {
    let served = with_users().await;
    let root = User::log_in(&served, "root").await;
    root.auth().auth_disable(pb::AuthDisableRequest {}).await.expect("root may");
    let mut stream = Multiplex::open(&served).await;
    status(&stream.ask(write("a")).await).expect("nobody must log in");
    AuthClient::new(served.channel()).auth_enable(pb::AuthEnableRequest {}).await.expect("there is a root");
    check(status(&stream.ask(write("a")).await), Code::InvalidArgument, EMPTY);

    let ann = log_in(&served, "ann", "ann").await.expect("a login");
    let root = log_in(&served, "root", "root").await.expect("a login");
    status(&stream.ask(with("token", &root, write("b"))).await).expect("root may");
    let denied = stream.ask(with("token", &ann, write("b"))).await;
    check(status(&denied), Code::PermissionDenied, DENIED);
    assert_eq!(denied.metadata[0].name, "tenure-missing-permission-bin");
    // A wait would tell her when `c` changes.
    within(async {
        for _ in 0..WAIT_COUNT {
            status(&stream.ask(with("token", &ann, after("c", write("a")))).await).expect("a put");
        }
    })
    .await;

    let client = CallsClient::new(served.channel());
    let mut of_ann = Multiplex::open_with(client, &[("token", &ann)]).await.expect("a stream");
    check(status(&of_ann.ask(with("token", &root, write("b"))).await), Code::PermissionDenied, DENIED);
    let delete = pb::AuthUserDeleteRequest { name: "ann".into() };
    User::with(&served, &root).auth().user_delete(delete).await.expect("root may");
    check(status(&of_ann.ask(write("a")).await), Code::Unauthenticated, INVALID);
}

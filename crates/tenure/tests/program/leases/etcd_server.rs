//! The commands on servers without `tenure.v1`, such as etcd, and in clusters with an older member. They must work as they did before there
//! was `tenure.v1`.

use std::{net::TcpListener, thread};

use axum::{body::Body, routing::post};
use serde_json::json;
use tenure_client::etcdserverpb::{
    self as pb,
    lease_client::LeaseClient,
    lease_server::{Lease, LeaseServer},
};
use tonic::{
    Request, Response, Status, Streaming,
    codegen::BoxStream,
    service::Routes,
    transport::{Channel, server::TcpIncoming},
};

use super::grant;
use crate::harness::{Agent, Endpoints, Server, output_of, runtime};

/// Forwards etcd's lease requests to a server, and knows no others.
struct OnlyEtcd(LeaseClient<Channel>);

#[tonic::async_trait]
impl Lease for OnlyEtcd {
    async fn lease_grant(
        &self,
        request: Request<pb::LeaseGrantRequest>,
    ) -> Result<Response<pb::LeaseGrantResponse>, Status> {
        self.0.clone().lease_grant(request).await
    }

    async fn lease_revoke(
        &self,
        request: Request<pb::LeaseRevokeRequest>,
    ) -> Result<Response<pb::LeaseRevokeResponse>, Status> {
        self.0.clone().lease_revoke(request).await
    }

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<pb::LeaseKeepAliveRequest>>,
    ) -> Result<Response<BoxStream<pb::LeaseKeepAliveResponse>>, Status> {
        use tokio_stream::StreamExt;
        let requests = request.into_inner().map_while(Result::ok);
        let answers = self.0.clone().lease_keep_alive(requests).await?.into_inner();
        Ok(Response::new(Box::pin(answers)))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<pb::LeaseTimeToLiveRequest>,
    ) -> Result<Response<pb::LeaseTimeToLiveResponse>, Status> {
        self.0.clone().lease_time_to_live(request).await
    }

    async fn lease_leases(
        &self,
        request: Request<pb::LeaseLeasesRequest>,
    ) -> Result<Response<pb::LeaseLeasesResponse>, Status> {
        self.0.clone().lease_leases(request).await
    }
}

/// Returns the URL of a server in front of this one, which denies access to all keys. It runs until the tests end.
fn only_etcd(server: &Server) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    listener.set_nonblocking(true).expect("a socket can be told so");
    let address = format!("http://{}", listener.local_addr().expect("it is bound"));
    let endpoint = Channel::from_shared(server.endpoint.clone()).expect("a URL");
    thread::spawn(move || {
        runtime().block_on(async {
            let listener = tokio::net::TcpListener::from_std(listener).expect("it does not block");
            let service = LeaseServer::new(OnlyEtcd(LeaseClient::new(endpoint.connect_lazy())));
            let deny =
                async || Status::permission_denied("etcdserver: permission denied").into_http::<Body>();
            let routes =
                Routes::new(service).into_axum_router().route("/etcdserverpb.KV/{method}", post(deny));
            let serving = tonic::transport::Server::builder().add_routes(routes.into());
            serving.serve_with_incoming(TcpIncoming::from(listener)).await.expect("it serves");
        });
    });
    address
}

#[test]
fn lease_commands_fall_back_to_etcds_api() {
    let mut server = Server::start_open(&[]);
    server.endpoint = only_etcd(&server);
    let output = output_of(server.command(&["lease", "grant", "250ms", "-o", "json"]));
    let granted: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(granted["ttl"], 1);
    let note = "note: rounded up from 250ms to 1s, because TTLs are whole seconds in etcd's API\n";
    assert_eq!(String::from_utf8_lossy(&output.stderr), note);

    let id = grant(&server, &["1h", "--id", "0x2a"]);
    assert_eq!(id, "000000000000002a");
    let lease = server.json(&["lease", "get", &id, "--keys"]);
    let lease = lease.as_object().expect("an object");
    assert_eq!(lease.keys().collect::<Vec<_>>().len(), 5, "{lease:?}");
    assert_eq!((&lease["ttl"], &lease["keys"]), (&json!(3600), &json!([])));
    assert!(server.done(&["lease", "get", &id]).ends_with(" left of 1h\n"));
    let table = server.done(&["lease", "ls"]);
    assert_eq!(
        table.lines().next().map(|line| line.split_whitespace().collect()),
        Some(vec!["LEASE", "LEFT", "TTL", "KEYS"])
    );
    assert!(table.contains(&id) && server.done(&["lease", "ls", "-o", "name"]).contains(&id), "{table}");
    assert_eq!(
        server.done(&["lease", "keepalive", "--once", &id]),
        format!("lease {id} kept alive, 1h left\n")
    );
    assert_eq!(server.done(&["lease", "revoke", &id]), format!("lease {id} revoked\n"));
    assert_eq!(server.fails(&["lease", "revoke", &id]).0, 3);
    assert_eq!(server.fails(&["lease", "get", &id]).0, 3);

    for arguments in [
        &["lease", "grant", "1h", "--on", "locks/a"][..],
        &["lease", "grant", "1h", "--holder", "me"],
        &["lease", "ls", "--ended"],
        &["lease", "ls", "--state", "late"],
        &["lease", "ls", "--watch"],
        &["lease", "tree"],
        &["lease", "explain", "7"],
        &["lease", "watch"],
        &["lease", "revoke", "7", "--reason", "x"],
        &["lease", "revoke", "--holder", "x"],
    ] {
        let (code, why) = server.fails(arguments);
        let begins = format!("error: {} does not support this request: it runs etcd, or", server.endpoint);
        assert!(code == 1 && why.starts_with(&begins), "{arguments:?}: {code:?} {why}");
    }
}

#[test]
fn the_agent_lists_leases_through_etcds_api() {
    let mut server = Server::start_open(&[]);
    server.endpoint = only_etcd(&server);
    let [third, first, second] = ["0x3", "0x1", "0x2"].map(|id| grant(&server, &["1h", "--id", id]));
    let agent = Agent::launch(&server, &[]);
    let page = |query: &str| {
        let reply = agent.get(&format!("/api/v1/leases?{query}"));
        let next = reply.header("Tenure-Next-Page").map(str::to_owned);
        let rows = reply.json();
        (rows.as_array().expect("a list").iter().map(|row| row["id"].clone()).collect::<Vec<_>>(), next)
    };
    let (ids, next) = page("limit=2");
    assert_eq!(ids, [json!(first), json!(second)]);
    assert_eq!(page(&format!("limit=2&page={}", next.expect("another page"))), (vec![json!(third)], None));
    assert_eq!(page(&format!("ids={second},0000000000000009")), (vec![json!(second)], None));
    agent.get("/api/v1/leases?holder=me").fails(501, "does not support");

    assert_eq!(agent.get(&format!("/api/v1/leases/{first}")).json()["ttl"], 3600);
    agent.get("/api/v1/leases/0000000000000009").fails(404, "is unknown");
}

#[test]
fn a_lock_that_the_user_may_not_read_is_forbidden_on_etcd_too() {
    let mut server = Server::start_open(&[]);
    server.endpoint = only_etcd(&server);
    Agent::launch(&server, &[]).get("/api/v1/lock?name=m").fails(403, "permission denied");
}

#[test]
fn a_cluster_with_an_older_member_grants_only_plain_leases() {
    let server = Server::start_open(&["--announce-oldest-format"]);
    let id = grant(&server, &["1h"]);
    assert_eq!(
        server.done(&["lease", "keepalive", "--once", &id]),
        format!("lease {id} kept alive, 1h left\n")
    );
    assert_eq!(server.json(&["lease", "get", &id])["state"], "active");
    for arguments in
        [&["lease", "grant", "1h", "--on", "locks/a"][..], &["lease", "revoke", &id, "--reason", "x"]]
    {
        let (code, why) = server.fails(arguments);
        assert!(code == 4 && why.contains("runs an older version"), "{arguments:?}: {why}");
        assert!(why.contains("(default)"), "it names the member: {why}");
    }
    assert_eq!(server.done(&["lease", "revoke", &id]), format!("lease {id} revoked\n"));
}

//! The xDS port: tokens, TLS, limits, and clients that misbehave.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use hyper::http::request::Builder;
use serde_json::json;
use tenure_daemon::{Agent, Listen, Role, Settings};
use tenure_testkit::{TestAgent, TestCluster, eventually, in_time, simulate};
use tenure_xds::proto::{self, DiscoveryRequest};
use tenure_xds::{Kind, NAME_COUNT_MAX, TOKEN_KEY};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto::ring};
use tonic::{Code, Status};

use super::client::{Ads, free_address};
use super::wire::{Connection, call, head, request, socket};
use crate::agent::{SECOND, register, wait_for_log, with_ttl};

async fn start(configure: fn(&mut Settings)) -> (TestCluster, TestAgent, SocketAddr) {
    let cluster = TestCluster::start(1).await;
    let address = free_address();
    let configure = |settings: &mut Settings| {
        settings.xds = Some(address);
        configure(settings);
    };
    let agent = cluster.agent_with("a", configure).await;
    (cluster, agent, address)
}

/// Subscribes to the endpoints of `web`, with a token in the node's metadata.
fn first_request(id: &str, token: &str) -> DiscoveryRequest {
    let field =
        proto::Field { key: TOKEN_KEY.into(), value: Some(proto::Value { string_value: token.into() }) };
    let node = proto::Node {
        id: id.into(),
        metadata: Some(proto::Struct { fields: vec![field] }),
        ..Default::default()
    };
    DiscoveryRequest { node: Some(node), ..request(Kind::Endpoints, &["web"]) }
}

/// Returns `None` if the request gets a response.
async fn failure(address: SocketAddr, head: Builder, request: &DiscoveryRequest) -> Option<Status> {
    let (mut requests, mut responses) = call(address, head).await.expect("a call");
    requests.send(request);
    in_time("the agent responds", responses.next()).await.err()
}

#[track_caller]
fn assert_fails(status: Option<Status>, code: Code, text: &str) {
    assert!(status.as_ref().is_some_and(|it| it.code() == code && it.message().contains(text)), "{status:?}");
}

/// Sends these bytes and nothing more. Returns after how many seconds the agent closes the connection.
async fn seconds_until_closed(address: SocketAddr, bytes: &[u8]) -> u64 {
    let started = Instant::now();
    let mut socket = socket(address).await.expect("it listens");
    socket.write_all(bytes).await.expect("it is open");
    let _ = socket.read_to_end(&mut Vec::new()).await;
    started.elapsed().as_secs()
}

#[test]
fn an_address_for_other_machines_needs_a_token_in_a_header_or_in_the_node() {
    simulate(async || {
        let cluster = TestCluster::start(1).await;
        let mut settings = Settings::new("state");
        settings.listen = vec![Listen::Unix("socket".into())];
        settings.dns = None;
        settings.address = Some("127.0.0.1".into());
        settings.xds = Some((Ipv4Addr::UNSPECIFIED, 0).into());
        settings.allows_plain_http = true;
        let agent = Agent::start(cluster.client("a"), settings).await.unwrap();
        assert!(agent.needs_tokens());
        let address = (Ipv4Addr::LOCALHOST, agent.xds_address().unwrap().port()).into();
        for (token, refusal) in [
            (agent.token(Role::App), None),
            (agent.token(Role::Read), None),
            (agent.token(Role::Admin), None),
            (agent.token(Role::Kv), Some("not the kv token")),
            ("a-wrong-secret", Some("the token is unknown")),
            ("", Some("--token-file")),
        ] {
            for (head, in_node) in [
                (head(), token),
                (head().header("tenure-token", token), ""),
                (head().header("x-consul-token", token), ""),
                (head().header("authorization", format!("Bearer {token}")), ""),
            ] {
                let status = failure(address, head, &first_request("proxy", in_node)).await;
                match refusal {
                    Some(text) => assert_fails(status, Code::PermissionDenied, text),
                    None => assert!(status.is_none(), "{status:?}"),
                }
            }
            assert!(token.is_empty() || !cluster.log("test").contains(token));
        }
        assert!(cluster.log("test").contains("the token is unknown"));

        let large = first_request(&"x".repeat(128 << 10), "");
        assert_fails(failure(address, head(), &large).await, Code::ResourceExhausted, "131072");
        assert!(failure(address, head().header(TOKEN_KEY, agent.token(Role::App)), &large).await.is_none());
    });
}

#[test]
fn a_local_client_needs_no_token_but_a_wrong_one_is_refused() {
    simulate(async || {
        let (_cluster, _agent, address) = start(|settings| settings.requires_tokens = true).await;
        assert!(failure(address, head(), &first_request("", "")).await.is_none());
        assert_fails(
            failure(address, head(), &first_request("", "x")).await,
            Code::PermissionDenied,
            "unknown",
        );
    });
}

#[test]
fn with_a_certificate_the_port_serves_only_tls() {
    simulate(async || {
        let identity = rcgen::generate_simple_self_signed(["agent".to_owned()]).unwrap();
        fs::write("cert", identity.cert.pem()).unwrap();
        fs::write("key", identity.signing_key.serialize_pem()).unwrap();
        let (cluster, _agent, address) =
            start(|settings| settings.tls = Some(("cert".into(), "key".into()))).await;
        let mut roots = RootCertStore::empty();
        roots.add(identity.cert.der().clone()).unwrap();
        #[expect(deprecated, reason = "as in the client")]
        let config = ClientConfig::builder_with_provider(ring::default_provider().into());
        let mut config = config
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        config.alpn_protocols = vec!["h2".into()];
        let plain = socket(address).await.unwrap();
        let secure =
            TlsConnector::from(Arc::new(config)).connect("agent".try_into().unwrap(), plain).await.unwrap();
        assert_eq!(secure.get_ref().1.alpn_protocol(), Some(&b"h2"[..]));
        let (mut requests, mut responses) =
            Connection::over(secure).await.unwrap().call(head()).await.unwrap();
        requests.send(&first_request("", ""));
        assert_eq!(responses.next().await.unwrap().resources.len(), 1);

        assert!(call(address, head()).await.is_none());
        wait_for_log(&cluster, "a", "the port serves gRPC with TLS").await;
    });
}

#[test]
fn other_protocols_and_methods_are_refused_by_name() {
    simulate(async || {
        let (cluster, _agent, address) = start(|_| {}).await;
        for path in [
            "/envoy.service.discovery.v3.AggregatedDiscoveryService/DeltaAggregatedResources",
            "/envoy.service.endpoint.v3.EndpointDiscoveryService/StreamEndpoints",
        ] {
            let head = head().uri(format!("http://agent{path}"));
            assert_fails(failure(address, head, &first_request("", "")).await, Code::Unimplemented, path);
        }
        assert_eq!(seconds_until_closed(address, b"GET / HTTP/1.1\r\nHost: agent\r\n\r\n").await, 0);
        wait_for_log(&cluster, "a", "the port serves gRPC without TLS").await;
        for (head, status) in
            [(hyper::Request::get("http://agent/"), 415), (head().header("long", "a".repeat(16 << 10)), 431)]
        {
            let mut connection = Connection::open(address).await.unwrap();
            let (response, _requests) = connection.calls.send_request(head.body(()).unwrap(), true).unwrap();
            assert_eq!(response.await.unwrap().status(), status);
        }

        let (mut requests, mut responses) = call(address, head()).await.unwrap();
        requests.send(&DiscoveryRequest { type_url: "Secret".into(), ..Default::default() });
        requests.send(&first_request("", ""));
        assert_eq!(responses.next().await.unwrap().type_url, Kind::Endpoints.type_url());
        assert!(cluster.log("a").contains("a type that the agent does not serve"));
    });
}

#[test]
fn an_invalid_or_large_request_ends_only_its_stream() {
    simulate(async || {
        let (_cluster, agent, address) = start(|_| {}).await;
        let connection = Connection::open(address).await.unwrap();
        for (bytes, code, text) in [
            (&b"garbage"[..], Code::InvalidArgument, "not a DiscoveryRequest"),
            (b"\0\0\0\0\x02\xff\xff", Code::InvalidArgument, "not a DiscoveryRequest"),
            (b"\0\0\0\0\x09cut", Code::InvalidArgument, "not a DiscoveryRequest"),
            (b"\0\0\0\0\0", Code::InvalidArgument, "no type_url"),
            (b"\x01\0\0\0\0", Code::Unimplemented, "compressed"),
            (b"\0\0\x10\0\x01", Code::ResourceExhausted, "1048577 bytes, but the limit is 1048576"),
            (b"", Code::Ok, ""),
        ] {
            let (mut requests, mut responses) = connection.call(head()).await.unwrap();
            requests.0.send_data(bytes.into(), true).unwrap();
            assert_fails(responses.next().await.err(), code, text);
        }
        let many = request(Kind::Endpoints, &vec![""; NAME_COUNT_MAX + 1]);
        assert_fails(failure(address, head(), &many).await, Code::ResourceExhausted, "10001 resources");
        assert_eq!(agent.metric("xds_failed_streams_total{code=\"InvalidArgument\"}").await, 4.0);
        assert_eq!(agent.metric("xds_streams").await, 0.0);
    });
}

#[test]
fn pending_requests_without_a_valid_token_have_their_own_total() {
    simulate(async || {
        let (cluster, _agent, address) = start(|settings| settings.requires_tokens = true).await;
        let anonymous = || head().header(TOKEN_KEY, "unknown");
        let mut calls = Vec::new();
        for _ in 0..40 {
            let (mut requests, responses) = call(address, anonymous()).await.unwrap();
            requests.0.send_data(vec![0, 0, 2, 0, 0].into(), false).unwrap();
            for _ in 0..8 {
                // It fails for the last calls, which the agent refuses.
                let _ = requests.0.send_data(vec![0; 16_000].into(), false);
                sleep(SECOND / 1000).await;
            }
            calls.push((requests, responses));
        }
        wait_for_log(&cluster, "a", "limit of 4194304 bytes in pending requests").await;
        let large = first_request(&"x".repeat(128_000), "");
        assert!(failure(address, head(), &large).await.is_none());
        assert_fails(failure(address, anonymous(), &first_request("", "")).await, Code::PermissionDenied, "");

        drop(calls);
        sleep(SECOND).await;
        assert_fails(failure(address, anonymous(), &large).await, Code::PermissionDenied, "");
    });
}

#[test]
fn streams_and_connections_are_limited_until_others_end() {
    simulate(async || {
        let (cluster, agent, address) = start(|settings| settings.connection_count_max = 25).await;
        let shared = Connection::open(address).await.unwrap();
        let mut calls = Vec::new();
        for _ in 0..20 {
            calls.push(shared.call(head()).await.unwrap());
        }
        let (_, mut responses) = in_time("the call starts", shared.call(head())).await.unwrap();
        assert_fails(responses.next().await.err(), Code::ResourceExhausted, "--max-connections");
        let first = first_request("", "");
        assert_fails(failure(address, head(), &first).await, Code::ResourceExhausted, "--max-connections");
        sleep(SECOND).await;
        let mut sockets = Vec::new();
        for _ in 1..25 {
            sockets.push(socket(address).await);
        }
        assert!(call(address, head()).await.is_none());
        assert!(cluster.log("a").contains("too many connections"));

        drop((calls, sockets));
        sleep(SECOND).await;
        assert!(failure(address, head(), &first).await.is_none());
        assert_eq!(agent.metric("refused_connections_total").await, 1.0);
    });
}

/// As gRPC's C core does for its targets.
#[test]
fn one_connection_carries_many_streams_that_send_at_once() {
    simulate(async || {
        let (_cluster, _agent, address) = start(|_| {}).await;
        let connection = Connection::open(address).await.unwrap();
        let mut calls = Vec::new();
        for _ in 0..400 {
            calls.push(in_time("the call starts", connection.call(head())).await.unwrap());
        }
        for (requests, _) in &mut calls {
            requests.send(&request(Kind::Endpoints, &["web"]));
        }
        for (_, responses) in &mut calls {
            assert_eq!(in_time("the agent responds", responses.next()).await.unwrap().resources.len(), 1);
        }
    });
}

#[test]
fn a_connection_is_closed_after_many_refused_streams() {
    simulate(async || {
        let (_cluster, _agent, address) = start(|settings| settings.requires_tokens = true).await;
        let connection = Connection::open(address).await.unwrap();
        for _ in 0..255 {
            let (mut requests, mut responses) = connection.call(head()).await.unwrap();
            requests.send(&first_request("", "unknown"));
            assert_fails(responses.next().await.err(), Code::PermissionDenied, "unknown");
        }
        let (mut requests, _responses) = connection.call(head()).await.unwrap();
        requests.send(&first_request("", "unknown"));
        assert!(timeout(SECOND, connection.task).await.is_ok());
    });
}

/// Otherwise, a run would not follow from its seed. There are enough attempts to use each ephemeral port.
#[test]
fn the_port_of_a_killed_agent_refuses_each_connection_at_once() {
    simulate(async || {
        let (cluster, _agent, address) = start(|_| {}).await;
        let _ads = Ads::connect(address).await;
        sleep(SECOND).await;
        cluster.kill("a");
        sleep(SECOND).await;
        for _ in 0..60_000 {
            let started = Instant::now();
            assert!(socket(address).await.is_none() && started.elapsed() < SECOND / 1000);
        }
    });
}

#[test]
fn a_client_has_ten_seconds_for_each_step_until_its_first_request() {
    simulate(async || {
        let (_cluster, _agent, address) = start(|_| {}).await;
        assert_eq!(seconds_until_closed(address, b"").await, 10);
        let started = Instant::now();
        let connection = Connection::open(address).await.unwrap();
        let (_requests, mut responses) = connection.call(head()).await.unwrap();
        assert_fails(responses.next().await.err(), Code::DeadlineExceeded, "no request");
        assert_eq!(started.elapsed().as_secs(), 10);
        let _ = connection.task.await;
        assert_eq!(started.elapsed().as_secs(), 20);
    });
}

#[test]
fn an_idle_client_stays_while_it_answers_pings() {
    simulate(async || {
        let (cluster, agent, address) = start(|_| {}).await;
        cluster.run("proxy", move || async move {
            let mut ads = Ads::connect(address).await;
            ads.subscribe(Kind::Endpoints, &["web"]);
            while ads.try_next().await.is_some() {}
        });
        sleep(100 * SECOND).await;
        assert_eq!(agent.metric("xds_streams").await, 1.0);
        cluster.pause("proxy");
        eventually("the stream has ended", async || agent.metric("xds_streams").await == 0.0).await;
    });
}

#[test]
fn rejections_are_logged_as_short_lines_at_a_limited_rate() {
    simulate(async || {
        let (cluster, agent, address) = start(|_| {}).await;
        let text = format!("bad\n\x1b[2J{}", "é".repeat(2000));
        let reject = async || {
            let (mut requests, mut responses) = call(address, head()).await.unwrap();
            let mut request = first_request(&text, "");
            requests.send(&request);
            request.response_nonce = responses.next().await.unwrap().nonce;
            request.error_detail = Some(proto::Status { message: text.clone().into() });
            requests.send(&request);
            assert!(timeout(SECOND, responses.next()).await.is_err(), "the response is not repeated");
        };
        for _ in 0..13 {
            reject().await;
        }
        sleep(60 * SECOND).await;
        reject().await;
        let log = cluster.log("a");
        let lines: Vec<_> = log.lines().filter(|line| line.contains("has rejected a response")).collect();
        assert_eq!(lines.len(), 11);
        assert!(lines[0].contains(r#"node="bad\n"#) && lines[0].contains(r#"detail="eds: bad\n"#));
        assert!(lines[0].chars().count() < 1200 && !log.contains('\x1b'));
        assert!(lines[10].ends_with("left_out=3"));
        assert_eq!(agent.metric("xds_rejections_total{type=\"eds\"}").await, 14.0);
    });
}

#[test]
fn clients_that_do_not_read_delay_no_other_and_are_dropped() {
    simulate(async || {
        let (_cluster, agent, address) = start(|_| {}).await;
        register(&agent, with_ttl("1")).await;
        sleep(SECOND).await;
        // The first response fits into the client's window, and the second does not.
        let mut stuck = Vec::new();
        for (name_count, text) in [(0, "has not acknowledged"), (200, "has read nothing")] {
            let (mut requests, responses) = call(address, head()).await.unwrap();
            let mut request = first_request("", "");
            request.resource_names.extend((0..name_count).map(|number| format!("{number:0100}")));
            requests.send(&request);
            stuck.push((requests, responses, text));
        }
        let mut ads = Ads::connect(address).await;
        ads.subscribe(Kind::Endpoints, &["web"]);
        ads.next().await;
        for port in 1..=5 {
            register(&agent, json!({"Name": "web", "ID": format!("at-{port}"), "Port": port})).await;
            let update = ads.next_within(SECOND / 10).await.expect("an update");
            assert_eq!(update.endpoints("web").len(), 1 + port);
        }
        sleep(28 * SECOND).await;
        assert_eq!(agent.metric("xds_responses_total{type=\"eds\"}").await, 3.0 + 5.0);
        assert_eq!(agent.metric("xds_streams").await, 3.0);
        sleep(3 * SECOND).await;
        assert_eq!(agent.metric("xds_streams").await, 1.0);
        for (_requests, mut responses, text) in stuck {
            let status = eventually("the call has ended", async || responses.next().await.err()).await;
            assert_fails(Some(status), Code::DeadlineExceeded, text);
        }
    });
}

//! Tests the flag `--xds` and `tenure xds bootstrap`. compat/programs/test_xds_bootstrap.py gives the printed files to Envoy.

use std::{fs, net::TcpStream, process::Command};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::{Agent, Endpoints, Process, Server, done, free_address, run, tenure};

const TOKEN: &str = "a-token-with-100%";

/// A directory with the files `token` and `ca.pem`.
struct Files(TempDir);

impl Files {
    fn new() -> Files {
        let files = Files(tempfile::tempdir().expect("a directory"));
        fs::write(files.0.path().join("token"), format!("{TOKEN}\r\n")).expect("a file");
        done(files.command("cert init --dir=."));
        files
    }

    fn command(&self, line: &str) -> Command {
        let mut command = tenure(&[]);
        command.args(line.split(' ')).current_dir(&self.0);
        command
    }

    fn bootstrap(&self, line: &str) -> Value {
        serde_json::from_str(&done(self.command(&format!("xds bootstrap {line}")))).expect("JSON")
    }
}

#[test]
fn the_agent_opens_the_port_only_on_request() {
    let server = Server::start();
    assert!(!Agent::start(&server, &[]).process.stderr.text().contains("xds="));

    let address = free_address();
    let dir = tempfile::tempdir().expect("a directory");
    let mut command = server.command(&["agent", "--listen=0", "--dns=off"]);
    let agent = Process::start(command.env("TENURE_AGENT_XDS", &address).current_dir(&dir));
    assert!(agent.stderr.wait_for("the agent is listening").contains(&address));
    TcpStream::connect(&address).expect("it listens");

    let (code, _, error) = run(command.arg("--state-dir=second"));
    assert!(code == Some(1) && error.contains("--xds"), "{error}");
    let without = Process::start(command.arg("--xds=off"));
    assert!(!without.stderr.wait_for("the agent is listening").contains("xds="));
}

#[test]
fn grpc_gets_the_address_the_ca_and_the_token() {
    let files = Files::new();
    let server = json!({"server_uri": "127.0.0.1:8502", "channel_creds": [{"type": "insecure"}], "server_features": ["xds_v3"]});
    assert_eq!(
        files.bootstrap("grpc --id=a"),
        json!({"node": {"id": "a", "locality": {}}, "xds_servers": [server]})
    );
    for (given, uri) in [("1", "127.0.0.1:1"), ("[0::1]:1", "[::1]:1"), ("XDS:1", "dns:///xds:1")] {
        assert_eq!(files.bootstrap(&format!("grpc --xds={given}"))["xds_servers"][0]["server_uri"], uri);
    }
    assert_eq!(files.bootstrap("grpc --token-file=token")["node"]["metadata"]["tenure-token"], TOKEN);

    let path = files.0.path().canonicalize().expect("it exists").join("ca.pem");
    let tls = json!([{"type": "tls", "config": {"ca_certificate_file": path}}]);
    for line in ["grpc --ca-file=ca.pem", "grpc --cacert=ca.pem", "--cacert=ca.pem grpc"] {
        assert_eq!(files.bootstrap(line)["xds_servers"][0]["channel_creds"], tls, "{line}");
    }
}

#[test]
fn envoy_verifies_the_host_and_opens_only_the_given_ports() {
    let files = Files::new();
    for (host, kind, name) in [("Agent.example.", "DNS", "agent.example"), ("[::1]", "IP_ADDRESS", "::1")] {
        let file = files.bootstrap(&format!("envoy --xds={host}:1 --ca-file=ca.pem"));
        let tls = &file["static_resources"]["clusters"][0]["transport_socket"]["typed_config"];
        let names = &tls["common_tls_context"]["validation_context"]["match_typed_subject_alt_names"];
        assert_eq!(*names, json!([{"san_type": kind, "matcher": {"exact": name}}]));
        assert_eq!(file["static_resources"]["listeners"], json!([]));
        assert_eq!(file.get("admin"), None);
    }
    let file = files.bootstrap("envoy --proxy=1=web --admin=2");
    let local = |port: u16| json!({"socket_address": {"address": "127.0.0.1", "port_value": port}});
    assert_eq!(file["static_resources"]["listeners"][0]["address"], local(1));
    assert_eq!(file["admin"]["address"], local(2));
}

#[test]
fn only_a_missing_token_causes_a_warning() {
    let files = Files::new();
    for (flags, warning) in [
        ("--xds=agent:1", "add --token-file"),
        ("--xds=agent:1 --token-file=token --allow-plain-http", ""),
        ("--admin=0.0.0.0:1 --allow-remote-admin", ""),
        ("--xds=localhost:1 --token-file=token --admin=2", ""),
        ("--xds=LocalHost.:1 --token-file=token", ""),
        ("--xds=agent:1 --token-file=token --ca-file=ca.pem", ""),
    ] {
        let (code, _, said) = run(files.command(&format!("xds bootstrap envoy {flags}")));
        assert_eq!(code, Some(0), "{said}");
        assert!(said.contains(warning) && said.is_empty() == warning.is_empty(), "{flags}: {said}");
    }
}

#[test]
fn wrong_usage_is_explained_and_prints_no_file() {
    let files = Files::new();
    for (line, why) in [
        ("xds bootstrap grpc --xds=agent", "use HOST:PORT"),
        ("xds bootstrap grpc --xds=agent:65536", "use HOST:PORT"),
        ("xds bootstrap grpc --xds=::1:8502", "use HOST:PORT"),
        ("xds bootstrap grpc --xds=10.0.0.256:1", "use HOST:PORT"),
        ("xds bootstrap grpc --xds=[fe80::1%2]:1", "without a zone"),
        ("xds bootstrap grpc --xds=https://agent:1", "--ca-file for TLS"),
        ("xds bootstrap grpc --xds=0.0.0.0:1", "cannot connect"),
        ("xds bootstrap grpc --xds=0", "cannot connect"),
        ("xds bootstrap grpc --id=", "--id"),
        ("xds bootstrap grpc --token-file=missing", "--token-file missing: No such file"),
        ("xds bootstrap grpc --token-file=ca.pem", "must be one word"),
        ("xds bootstrap grpc --ca-file=missing", "--ca-file missing: No such file"),
        ("xds bootstrap grpc --ca-file=token", "--ca-file token"),
        ("xds bootstrap grpc --xds=agent:1 --token-file=token", "would send its token without TLS"),
        ("xds bootstrap envoy --admin=0.0.0.0:1", "could stop Envoy"),
        ("xds bootstrap grpc -o yaml", "only JSON"),
        ("xds bootstrap envoy --proxy=web", "ADDRESS=SERVICE"),
        ("xds bootstrap envoy --proxy=web=8000", "an IP address and a port"),
        ("xds bootstrap envoy --proxy=1=", "must not be empty"),
        ("xds bootstrap envoy --proxy=1=tenure/xds", "slash"),
        ("xds bootstrap envoy --proxy=1=a --proxy=localhost:1=b", "given twice"),
        ("xds bootstrap envoy --proxy=1=a --admin=1", "given twice"),
        ("agent --xds=agent:1", "an IP address and a port"),
        ("dev --xds", "an IP address and a port"),
        ("dev --xds=0.0.0.0:0", "only from this machine"),
        ("dev --xds=0 --no-agent", "--xds needs the agent"),
    ] {
        let (code, output, error) = run(files.command(line));
        assert_eq!((code, &*output), (Some(2), ""), "{line}: {error}");
        assert!(error.contains(why) && !error.contains(TOKEN), "{line}: {error}");
    }
}

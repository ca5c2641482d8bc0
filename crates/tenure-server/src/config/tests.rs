//! Tests of configuration parsing, mostly as tables of inputs and results.

use std::collections::BTreeSet;
use std::fs;

use tenure_replica::formats;

use super::flags::{FLAGS, Kind, Support};
use super::*;

fn read(args: &[&str], env: &[(&str, &str)]) -> Result<Asked, ConfigError> {
    Config::read(
        args.iter().map(|arg| (*arg).to_owned()),
        env.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())),
    )
}

fn serve_with(args: &[&str], env: &[(&str, &str)]) -> (Config, Vec<String>) {
    match read(args, env) {
        Ok(Asked::Serve(config, warnings)) => (*config, warnings),
        other => panic!("{args:?}: {other:?}"),
    }
}

fn serve(args: &[&str]) -> Config {
    let (config, warnings) = serve_with(args, &[]);
    assert!(warnings.is_empty(), "{args:?}: {warnings:?}");
    config
}

fn refused(args: &[&str]) -> String {
    match read(args, &[]) {
        Err(error) => error.to_string(),
        other => panic!("{args:?}: {other:?}"),
    }
}

#[test]
fn each_flag_accepts_values_up_to_its_limits_and_none_beyond() {
    for flag in FLAGS {
        let (min, max, unit): (i128, i128, _) = match flag.kind {
            Kind::Int(min, max) => (min.into(), max.into(), ""),
            Kind::Duration(min) => {
                let min = tenure_text::duration(min, None).expect("a duration");
                (min.as_nanos().cast_signed(), i64::MAX.into(), "ns")
            }
            _ => continue,
        };
        // These two limit each other.
        let other = if flag.name == "heartbeat-interval" {
            "--election-timeout=50000"
        } else {
            "--heartbeat-interval=1"
        };
        for value in [min - 1, min, min + 1, max - 1, max, max + 1] {
            let arg = format!("--{}={value}{unit}", flag.name);
            if (min..=max).contains(&value) {
                serve_with(&[&arg, other], &[]);
            } else {
                assert!(refused(&[&arg, other]).contains(flag.name), "{arg}");
            }
        }
    }
}

#[test]
fn defaults_are_those_of_etcd() {
    let config = serve(&[]);
    assert_eq!(config.name, "default");
    assert_eq!(config.data_dir, PathBuf::from("default.tenure"));
    assert_eq!(
        config.listen_client_urls,
        [ListenUrl::Tcp { host: Host::Localhost, port: 2379, is_tls: false }]
    );
    assert_eq!(config.advertise_client_urls, ["http://localhost:2379"]);
    assert_eq!(config.advertise_peer_urls, ["http://localhost:2380"]);
    assert_eq!(config.quota_bytes, 2 << 30);
    assert_eq!(config.max_request_bytes, 1_572_864);
    assert_eq!(config.max_txn_ops, 128);
    assert_eq!(config.max_concurrent_streams, u32::MAX);
    assert_eq!(config.keepalive_interval, Duration::from_secs(7200));
    assert_eq!(config.request_timeout(), Duration::from_secs(7));
    assert_eq!(config.auto_compaction, None);
    assert!((1..=8).contains(&config.runtimes));
    assert!(config.insecurities().is_empty());
}

#[test]
fn ids_are_made_as_etcd_makes_them() {
    // The IDs of an etcd with default settings, as in many pages of its documentation.
    let identity = serve(&[]).identity();
    assert_eq!(identity.member.to_string(), "8e9e05c52164694d");
    assert_eq!(format!("{:x}", identity.cluster), "cdf818194e3a8c32");

    let one = serve(&["--initial-advertise-peer-urls=http://a:1,http://b:2"]).identity();
    let other_order = serve(&["--initial-advertise-peer-urls=http://b:2,http://a:1"]).identity();
    let other_token =
        serve(&["--initial-advertise-peer-urls=http://a:1,http://b:2", "--initial-cluster-token=x"])
            .identity();
    assert_eq!(one.member, other_order.member);
    assert_ne!(one.member, other_token.member);
    assert_ne!(one.cluster, other_token.cluster);

    // The cluster of etcd's own Procfile.
    let three = "infra1=http://127.0.0.1:12380,infra2=http://127.0.0.1:22380,infra3=http://127.0.0.1:32380";
    let mut clusters = Vec::new();
    for (name, url, id) in [
        ("infra1", "http://127.0.0.1:12380", "8211f1d0f64f3269"),
        ("infra2", "http://127.0.0.1:22380", "91bc3c398fb3c146"),
        ("infra3", "http://127.0.0.1:32380", "fd422379fda50e48"),
    ] {
        let name = format!("--name={name}");
        let advertise = format!("--initial-advertise-peer-urls={url}");
        let members = format!("--initial-cluster={three}");
        let config = serve(&[&name, &advertise, &members, "--initial-cluster-token=etcd-cluster-1"]);
        let identity = config.identity();
        assert_eq!(identity.member.to_string(), id);
        assert_eq!(config.new_cluster().members.len(), 3);
        clusters.push(identity.cluster);
    }
    assert_eq!(clusters, [0xef37_ad9d_c622_a7c4; 3]);
}

#[test]
fn initial_cluster_flags_are_ignored_after_the_first_start() {
    let dir = tempfile::tempdir().expect("a directory");
    let data_dir = format!("--data-dir={}", dir.path().display());
    let args = [data_dir.as_str(), "--initial-cluster=a=http://a:1,b=http://a:1"];
    assert!(refused(&args).contains("couldn't find local name"));
    fs::write(dir.path().join("identity"), "whatever").expect("a file");
    assert_eq!(serve(&args).initial_cluster.len(), 2);
}

/// The flags of etcd 3.7, by name.
const ETCD_FLAGS: &str = "
    name data-dir wal-dir snapshot-count heartbeat-interval election-timeout initial-election-tick-advance
    listen-peer-urls listen-client-urls listen-client-http-urls max-wals memory-mlock quota-backend-bytes
    backend-bbolt-freelist-type backend-batch-interval backend-batch-limit max-txn-ops max-request-bytes
    max-concurrent-streams grpc-keepalive-min-time grpc-keepalive-interval grpc-keepalive-timeout socket-reuse-port
    socket-reuse-address enable-grpc-gateway raft-read-timeout raft-write-timeout feature-gates
    initial-advertise-peer-urls initial-cluster initial-cluster-state initial-cluster-token advertise-client-urls
    discovery-token discovery-endpoints discovery-dial-timeout discovery-request-timeout discovery-keepalive-time
    discovery-keepalive-timeout discovery-insecure-transport discovery-insecure-skip-tls-verify discovery-cert
    discovery-key discovery-cacert discovery-user discovery-password discovery-srv discovery-srv-name discovery
    discovery-fallback discovery-proxy strict-reconfig-check pre-vote auto-compaction-retention auto-compaction-mode
    cert-file key-file client-cert-auth trusted-ca-file auto-tls client-cert-file client-key-file client-crl-file
    client-cert-allowed-hostname peer-cert-file peer-key-file peer-client-cert-auth peer-trusted-ca-file
    peer-auto-tls peer-client-cert-file peer-client-key-file peer-cert-allowed-cn peer-cert-allowed-hostname
    peer-crl-file peer-skip-client-san-verification self-signed-cert-validity cipher-suites cors host-whitelist
    tls-min-version tls-max-version auth-token bcrypt-cost auth-token-ttl enable-pprof metrics listen-metrics-urls
    logger log-outputs log-level log-format enable-log-rotation log-rotation-config-json
    warning-unary-request-duration enable-distributed-tracing distributed-tracing-address
    distributed-tracing-service-name distributed-tracing-instance-id distributed-tracing-sampling-rate
    corrupt-check-time compact-hash-check-time compaction-batch-limit compaction-sleep-interval
    watch-progress-notify-interval warning-apply-duration bootstrap-defrag-threshold-megabytes max-learners
    downgrade-check-time snapshot-catchup-entries force-new-cluster unsafe-no-fsync config-file";

#[test]
fn every_flag_of_etcd_is_known_and_takes_its_default() {
    let known: BTreeSet<_> = FLAGS.iter().map(|flag| flag.name).collect();
    assert_eq!(known.len(), FLAGS.len(), "a flag is in the table twice");
    for name in ETCD_FLAGS.split_whitespace() {
        assert!(known.contains(name), "--{name}");
    }
    for flag in FLAGS {
        let name = flag.name;
        let default = flag.default;
        let arg = format!("--{name}={default}");
        if ["data-dir", "config-file"].contains(&name) {
            assert_is_hazard(&[&arg], &[], &format!("--{name} is empty"));
        } else {
            serve(&[&arg]);
        }
        assert!(flag.help.ends_with('.'), "--{name}: {}", flag.help);
        if let Support::Ignored(why) | Support::Refused(why) = flag.support {
            assert!(!why.is_empty() && !why.ends_with('.'), "--{name}: {why}");
        }
        if let Kind::Choice(choices) = flag.kind {
            assert!(choices.contains(&default), "--{name}");
        }
    }
}

#[test]
fn every_way_to_write_a_flag() {
    for args in [
        &["--name=x"][..],
        &["--name", "x"],
        &["-name", "x"],
        &["-name=x"],
        &["--name=y", "-name", "x"],
        &["--name", "x", "--"],
    ] {
        assert_eq!(serve(args).name, "x", "{args:?}");
    }
    for (args, expected) in [
        (&["--unsafe-no-fsync"][..], true),
        (&["-unsafe-no-fsync"], true),
        (&["--unsafe-no-fsync=t"], true),
        (&["--unsafe-no-fsync", "--unsafe-no-fsync=false"], false),
        (&["--unsafe-no-fsync=0"], false),
    ] {
        assert_eq!(serve_with(args, &[]).0.no_fsync, expected, "{args:?}");
    }
    // A value may look like a flag.
    assert_eq!(serve(&["--name", "--x"]).name, "--x");
}

const HTTPS: &str = "--listen-client-urls=https://127.0.0.1:2379";

#[test]
fn invalid_flags_are_refused_by_name() {
    for (args, text) in [
        (&["--nmae=x"][..], "unknown flag --nmae; did you mean --name?"),
        (&["--listen-client-url=http://x"], "did you mean --listen-client-urls?"),
        (&["--zzzzzz"], "unknown flag --zzzzzz; `tenure serve --help` lists all"),
        (&["--data-dir"], "--data-dir needs a value"),
        (&["--unsafe-no-fsync", "false"], "\"false\" is not a flag"),
        (&["--unsafe-no-fsync=maybe"], "must be true or false"),
        (&["serve"], "\"serve\" is not a flag"),
        (&["--", "x"], "\"x\" is not a flag"),
        (&["--name="], "--name \"\" is invalid"),
        (&["--name=a/b"], "--name \"a/b\" is invalid"),
        (&["--heartbeat-interval=0"], "must be from 1 to 10000"),
        (&["--heartbeat-interval=1s"], "must be a whole number"),
        (
            &["--heartbeat-interval=300"],
            "--election-timeout \"1000\" is invalid: it must be at least five times",
        ),
        (&["--memory-limit-bytes=512"], "it is in bytes"),
        (&["--snapshot-count=-1"], "must be 1 or more"),
        (&["--snapshot-count=99999999999999999999"], "must be a whole number"),
        (&["--max-concurrent-streams=0"], "must be from 1"),
        (&["--grpc-keepalive-timeout=20"], "the unit is missing: use a duration such as"),
        (&["--watch-progress-notify-interval=10ms"], "must be 100ms or more"),
        (&["--auto-compaction-retention=-1"], "number of hours"),
        (&["--auto-compaction-retention=-5m"], "number of hours"),
        (&["--auto-compaction-retention=1ms"], "1s or more"),
        (&["--auto-compaction-mode=revision", "--auto-compaction-retention=5m"], "number of revisions"),
        (&["--auto-compaction-mode=revision", "--auto-compaction-retention=-3"], "number of revisions"),
        (&["--auto-compaction-mode=daily"], "\"periodic\" or \"revision\""),
        (&["--listen-client-urls="], "at least one"),
        (&["--listen-client-urls=localhost:2379"], "must begin with http:// or unix://"),
        (&["--listen-client-urls=http://localhost"], "has no port"),
        (&["--listen-client-urls=http://localhost:70000"], "from 0 to 65535"),
        (&["--listen-client-urls=http://example.com:2379"], "cannot listen on a host name"),
        (&["--listen-client-urls=http://::1:2379"], "in brackets"),
        (&["--listen-client-urls=http://1.2.3.4:5/x"], "must end after the port"),
        (&["--listen-client-urls=https://1.2.3.4:5"], "set --cert-file and --key-file, or --auto-tls"),
        (&["--listen-client-urls=unixs:///x"], "TLS works over TCP only"),
        (&["--listen-client-urls=unix://"], "has no path"),
        (&["--listen-peer-urls=unix:///x"], "members connect over TCP only"),
        (&["--advertise-client-urls=ftp://x:1"], "must begin with"),
        (&["--log-level=loud"], "--log-level \"loud\" is invalid"),
        (&["--log-outputs=default,stdout"], "default cannot be combined"),
        (&[HTTPS, "--cert-file=x"], "--cert-file \"x\" is invalid: its key is missing; set --key-file"),
        (&[HTTPS, "--key-file=x"], "--key-file \"x\" is invalid: its certificate is missing"),
        (&["--listen-metrics-urls=https://127.0.0.1:2381"], "--listen-metrics-urls \"https:"),
        (&[HTTPS, "--auto-tls", "--client-cert-auth"], "it needs --trusted-ca-file"),
        (&[HTTPS, "--auto-tls", "--client-crl-file=x"], "it needs --trusted-ca-file"),
        (
            &[HTTPS, "--auto-tls", "--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"],
            "newer than --tls-max-version",
        ),
        (&[HTTPS, "--auto-tls", "--tls-min-version=TLS1.3", "--cipher-suites=x"], "only secure ones"),
        (
            &["--listen-peer-urls=https://127.0.0.1:2380"],
            "set --peer-cert-file and --peer-key-file, or --peer-auto-tls",
        ),
        (
            &["--listen-peer-urls=https://127.0.0.1:2380", "--peer-cert-file=x", "--peer-key-file=y"],
            "set --peer-trusted-ca-file, too",
        ),
        (&["--discovery-srv=http://example.com"], "it must be a domain"),
        (
            &["--discovery-srv=example.com", "--initial-cluster=a=http://a:1"],
            "remove it, or --initial-cluster",
        ),
        (&["--discovery-token=x"], "members are set by --initial-cluster or --discovery-srv only"),
        (&["--feature-gates=LeaseCheckpint=true"], "did you mean LeaseCheckpoint?"),
        (&["--feature-gates=LeaseCheckpoint=maybe"], "true or false"),
        (
            &["--initial-cluster=a=http://a:1,b=http://b:1,c=http://c:1"],
            "couldn't find local name \"default\" in the initial cluster configuration",
        ),
        (
            &["--name=a", "--initial-cluster=a=http://a:1,b=http://b:1,c=http://a:1"],
            "it has duplicate url http://a:1",
        ),
        (&["--initial-cluster=default=https://a:1"], "https:// needs a certificate; set --peer-cert-file"),
        (&["--initial-advertise-peer-urls=unix:///x"], "members connect over TCP only"),
        (&["--initial-cluster=http://a:1"], "NAME=PEER_URL"),
        (
            &["--initial-cluster=default=http://a:1", "--initial-advertise-peer-urls=http://b:1"],
            "--initial-advertise-peer-urls is http://b:1",
        ),
        (
            &["--initial-cluster-state=existing", "--data-dir=/nonexistent"],
            "the members of the cluster to join",
        ),
        (&["--config-file=/nonexistent.yaml"], "/nonexistent.yaml cannot be read"),
        (
            &["--data-dir=~/x"],
            "--data-dir \"~/x\" is invalid: '~' was not expanded by the shell; write the full path",
        ),
    ] {
        let error = refused(args);
        assert!(error.contains(text), "{args:?}: {error}");
    }
}

#[test]
fn what_is_accepted() {
    assert_eq!(
        serve(&["--auto-compaction-retention=1"]).auto_compaction,
        Some(AutoCompaction::Periodic(Duration::from_secs(3600)))
    );
    assert_eq!(
        serve(&["--auto-compaction-retention=5m"]).auto_compaction,
        Some(AutoCompaction::Periodic(Duration::from_secs(300)))
    );
    assert_eq!(
        serve(&["--auto-compaction-mode=revision", "--auto-compaction-retention=1000"]).auto_compaction,
        Some(AutoCompaction::Revisions(1000))
    );
    assert_eq!(serve(&["--quota-backend-bytes=-1"]).quota_bytes, 0, "no limit");
    assert_eq!(serve(&["--quota-backend-bytes=100"]).quota_bytes, 100);
    let urls = serve(&["--listen-client-urls", "http://127.0.0.1:1, http://[::1]:2/,unix:///run/x.sock"]);
    let shown: Vec<_> = urls.listen_client_urls.iter().map(ToString::to_string).collect();
    assert_eq!(shown, ["http://127.0.0.1:1", "http://[::1]:2", "unix:///run/x.sock"]);
    assert!(urls.insecurities().is_empty());
    let one = serve(&["--name=a", "--initial-cluster=a=http://10.0.0.1:2380", "--initial-cluster-token=t"]);
    assert_eq!(one.advertise_peer_urls, ["http://10.0.0.1:2380"]);
    assert_eq!(one.data_dir, PathBuf::from("a.tenure"));
    assert!(matches!(read(&["--name=a", "-h"], &[]), Ok(Asked::Help)));
    assert!(matches!(read(&["--version"], &[]), Ok(Asked::Version)));
}

#[test]
fn tls_settings_are_those_of_etcd() {
    let args = [
        "--listen-client-urls=https://10.0.0.1:2379,http://127.0.0.1:2379",
        "--advertise-client-urls=https://n1.example:2379",
        "--cert-file=server.pem",
        "--key-file=server.key",
        "--client-cert-auth",
        "--trusted-ca-file=ca.pem",
        "--client-crl-file=revoked.pem",
        "--client-cert-allowed-hostname=a.example,b.example",
        "--tls-min-version=TLS1.2",
    ];
    let config = serve(&args);
    assert_eq!(config.listen_client_urls[0].to_string(), "https://10.0.0.1:2379");
    let tls = config.tls.expect("a URL needs it");
    assert_eq!(tls.certificate, Some((PathBuf::from("server.pem"), PathBuf::from("server.key"))));
    assert_eq!([tls.ca, tls.crl], ["ca.pem", "revoked.pem"].map(|path| Some(path.into())));
    assert_eq!(tls.hostnames, ["a.example", "b.example"]);
    assert_eq!((tls.min_version, tls.max_version), (TlsVersion::V1_2, TlsVersion::V1_3));
    assert_eq!(tls.own_hostnames, ["10.0.0.1", "127.0.0.1", "::1", "localhost", "n1.example"]);
    // Without --advertise-client-urls, clients are told to use TLS, too.
    assert_eq!(serve(&[HTTPS, "--auto-tls"]).advertise_client_urls, ["https://127.0.0.1:2379"]);
}

#[test]
fn the_options_of_jwt_are_those_of_etcd() {
    let jwt = |text: &str| serve(&[&format!("--auth-token={text}")]).auth.jwt;
    assert_eq!(jwt("simple"), None);
    let expected = JwtConfig {
        sign_method: "RS256".to_owned(),
        public_key: Some("a b/public.pem".into()),
        private_key: Some("private.pem".into()),
        ttl: Duration::from_secs(600),
    };
    for text in [
        "jwt,pub-key=a b/public.pem,priv-key=private.pem,sign-method=RS256,ttl=10m",
        "jwt, ttl = 10m, sign-method = RS256, priv-key = 'private.pem', pub-key = \"a b/public.pem\",",
        "\"jwt,PRIV_KEY=private.pem,sign_method=RS256,pub_key=a b/public.pem,ttl=600s\"",
    ] {
        assert_eq!(jwt(text).as_ref(), Some(&expected), "{text}");
    }
    let shortest = jwt("jwt,sign-method=RS256,priv-key=x").expect("it needs no more");
    assert_eq!((shortest.public_key, shortest.ttl), (None, Duration::from_secs(300)));
    for (text, wanted) in [
        ("", "it must be simple, or as in jwt,"),
        ("JWT2", "it must be simple, or as in jwt,"),
        ("jwt", "it needs sign-method"),
        ("jwt,sign-method=RS256,priv-key", "\"priv-key\" must be NAME=VALUE"),
        ("jwt,sign-method=RS256,priv-key=a,priv-key=b", "it has priv-key twice"),
        ("jwt,sign-method=RS256,priv-key=a,ttl=300", "ttl: the unit is missing"),
        ("jwt,sign-method=RS256,priv-key=a,ttl=0", "ttl: it must be 1s or more"),
    ] {
        let error = refused(&[&format!("--auth-token={text}")]);
        assert!(error.starts_with("--auth-token ") && error.contains(wanted), "{text}: {error}");
    }
}

#[test]
fn flags_without_effect_cause_a_warning() {
    for (args, text) in [
        (&["--max-wals=7"][..], "--max-wals has no effect"),
        (
            &["--auth-token=jwt,sign-method=RS256,pub-key=x,privkey=y"],
            "--auth-token: privkey has no effect: etcd has no such option, either",
        ),
        (&["--wal-dir=/fast"], "--wal-dir has no effect"),
        (&["--enable-log-rotation"], "logrotate"),
        (&["--enable-v2"], "v2 API was removed"),
        (&["--cipher-suites=TLS_AES_128_GCM_SHA256"], "--cipher-suites has no effect: no URL"),
        (
            &[
                "--initial-advertise-peer-urls=https://a:2380",
                "--listen-peer-urls=http://10.0.0.1:2380",
                "--peer-auto-tls",
            ],
            "advertises https://a:2380, but listens on http://10.0.0.1:2380",
        ),
        (
            &["--peer-cert-file=x", "--listen-peer-urls="],
            "--peer-cert-file has no effect: no URL in --listen-peer-urls",
        ),
        (&[HTTPS, "--auto-tls", "--cert-file=x", "--key-file=y"], "--auto-tls has no effect"),
        (&["--experimental-max-learners=2"], "--experimental-max-learners was renamed to --max-learners"),
        (&["--experimental-corrupt-check-time=1h"], "members compare their data continuously"),
        (&["--feature-gates=LeaseCheckpoint=true"], "--feature-gates LeaseCheckpoint=true has no effect"),
        (&["--max-request-bytes=20000000"], "is large"),
        (&["--unsafe-no-fsync"], "a crash of this machine loses"),
    ] {
        let (_, warnings) = serve_with(args, &[]);
        assert!(warnings.iter().any(|warning| warning.contains(text)), "{args:?}: {warnings:?}");
    }
    let (config, _) = serve_with(&["--experimental-watch-progress-notify-interval=5s"], &[]);
    assert_eq!(config.watch_progress_interval, Duration::from_secs(5));
}

#[test]
fn a_server_on_all_addresses_advertises_localhost_only_if_it_finds_no_other() {
    let (config, warnings) = serve_with(
        &["--listen-client-urls=http://0.0.0.0:1,http://127.0.0.1:2", "--listen-peer-urls=http://[::]:3"],
        &[],
    );
    let host = url::host_of(&config.advertise_client_urls[0]).expect("a URL");
    assert_eq!(warnings.len(), if host == "localhost" { 2 } else { 0 }, "{host}: {warnings:?}");
    assert_eq!(config.advertise_client_urls[1], "http://127.0.0.1:2");
    assert_eq!(
        config.advertise_peer_urls,
        [format!("{}3", config.advertise_client_urls[0].strip_suffix('1').expect("its port"))]
    );
    for flag in [
        "--initial-advertise-peer-urls=http://10.0.0.7:2380",
        "--initial-cluster=default=http://10.0.0.7:2380",
    ] {
        assert_eq!(
            serve(&["--listen-peer-urls=http://0.0.0.0:2380", flag]).advertise_peer_urls,
            ["http://10.0.0.7:2380"]
        );
    }
}

/// Asserts that the server refuses these settings, and that it only warns under the name `etcd`.
fn assert_is_hazard(args: &[&str], env: &[(&str, &str)], text: &str) {
    let error = read(args, env).expect_err(text).to_string();
    assert!(error.contains(text), "{args:?} {env:?}: {error}");
    let env = env.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    match Config::read_as_etcd(args.iter().map(|arg| (*arg).to_owned()), env) {
        Ok(Asked::Serve(_, warnings)) => {
            assert!(warnings.iter().any(|warning| warning.contains(text)), "{warnings:?}")
        }
        other => panic!("{args:?}: {other:?}"),
    }
}

#[test]
fn tls_settings_without_an_https_url_are_refused() {
    for (args, text) in [
        (
            "--cert-file=a --key-file=b",
            "--cert-file has no effect: no URL in --listen-client-urls begins with https://",
        ),
        ("--client-cert-auth", "--client-cert-auth has no effect"),
        ("--trusted-ca-file=a --listen-client-urls=unix:///a", "--trusted-ca-file has no effect"),
        ("--auto-tls", "--auto-tls has no effect"),
        ("--peer-trusted-ca-file=a", "no URL in --listen-peer-urls"),
        (
            "--listen-client-urls=http://10.0.0.7:1 --listen-metrics-urls=https://10.0.0.7:2 --auto-tls --trusted-ca-file=a",
            "--trusted-ca-file has no effect on http://10.0.0.7:1",
        ),
        (
            "--listen-peer-urls=http://10.0.0.7:1 --initial-advertise-peer-urls=https://a:1 --peer-auto-tls --peer-trusted-ca-file=a",
            "--peer-trusted-ca-file has no effect on http://10.0.0.7:1",
        ),
    ] {
        assert_is_hazard(&Vec::from_iter(args.split(' ')), &[], text);
    }
}

#[test]
fn flags_and_security_variables_beside_a_file_are_refused_unless_it_agrees() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, "data-dir: /data\nauth-token-ttl: 60").expect("a file");
    let file = format!("--config-file={}", file.path().display());
    for flag in ["--data-dir=/other", "--client-cert-auth", "--force-new-cluster", "--auth-token-ttl=300"] {
        let name = flag.split('=').next().expect("a name");
        assert_is_hazard(&[&file, flag], &[], &format!("{name} has no effect beside --config-file"));
    }
    for name in ["ETCD_TRUSTED_CA_FILE", "TENURE_AUTH_TOKEN_TTL", "TENURE_AUDIT_LOG", "ETCD_HOST_WHITELIST"] {
        assert_is_hazard(&[&file], &[(name, "7")], &format!("{name} has no effect beside --config-file"));
    }
    let env = [("ETCD_CLIENT_CERT_AUTH", "no"), ("ETCD_AUTH_TOKEN_TTL", "60"), ("TENURE_DATA_DIR", "/other")];
    assert_eq!(serve_with(&[&file, "--data-dir=/data"], &env).0.data_dir, PathBuf::from("/data"));
}

#[test]
fn a_file_without_a_data_directory_does_not_leave_the_data_of_a_variable() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().display().to_string();
    fs::write(dir.path().join("file"), "name: n1").expect("a file");
    let file = format!("--config-file={path}/file");
    serve_with(&[&file], &[("ETCD_DATA_DIR", &path)]);
    fs::write(dir.path().join("identity"), "whatever").expect("a file");
    let error = read(&[&file], &[("ETCD_DATA_DIR", &path)]).expect_err("it has data").to_string();
    assert!(error.contains(&format!("empty in n1.tenure, although {path} has data")), "{error}");
    Config::read_as_etcd([file], [("ETCD_DATA_DIR".to_owned(), path)]).expect("etcd ignores the variable");
}

#[test]
fn only_the_name_etcd_needs_a_flag_to_compact_when_full() {
    assert!(serve(&[]).compacts_when_full && serve(&["--compact-when-full=false"]).compacts_when_full);
    for is_set in [false, true] {
        let asked = Config::read_as_etcd([format!("--compact-when-full={is_set}")], []);
        assert!(matches!(asked, Ok(Asked::Serve(config, _)) if config.compacts_when_full == is_set));
    }
}

/// The command line of kubeadm's manifest, without its certificates.
#[test]
fn the_command_line_of_kubeadm_is_accepted() {
    let (config, warnings) = serve_with(
        &[
            "--advertise-client-urls=http://10.0.0.7:2379",
            "--data-dir=/var/lib/etcd",
            "--experimental-initial-corrupt-check=true",
            "--experimental-watch-progress-notify-interval=5s",
            "--initial-advertise-peer-urls=http://10.0.0.7:2380",
            "--initial-cluster=node=http://10.0.0.7:2380",
            "--listen-client-urls=http://127.0.0.1:2379,http://10.0.0.7:2379",
            "--listen-metrics-urls=http://127.0.0.1:2381",
            "--listen-peer-urls=http://10.0.0.7:2380",
            "--name=node",
            "--snapshot-count=10000",
            "--client-cert-auth=false",
        ],
        &[],
    );
    assert_eq!(config.listen_metrics_urls.len(), 1);
    assert_eq!(config.listen_peer_urls.len(), 1);
    assert_eq!(warnings.len(), 3, "{warnings:?}");
    let insecurities = config.insecurities();
    assert!(insecurities.iter().any(|what| what.contains("act as a member")), "{insecurities:?}");
    assert!(
        insecurities[0].contains("http://10.0.0.7:2379") && !insecurities[0].contains("127"),
        "{insecurities:?}"
    );
}

#[test]
fn a_member_that_requires_certificates_as_with_kubeadm_is_secure() {
    let secured = "--listen-client-urls=https://127.0.0.1:2379,https://10.0.0.7:2379 --listen-peer-urls=https://10.0.0.7:2380 \
                   --listen-metrics-urls=http://127.0.0.1:2381 --cert-file=a --key-file=b --client-cert-auth=true --trusted-ca-file=c \
                   --peer-cert-file=d --peer-key-file=e --peer-client-cert-auth=true --peer-trusted-ca-file=c";
    let insecurities = |more: &str| {
        serve_with(&Vec::from_iter(format!("{secured} {more}").split_whitespace()), &[])
            .0
            .insecurities()
            .join("; ")
    };
    assert_eq!(insecurities(""), "");
    for (more, risk) in [
        ("--client-cert-auth=false --trusted-ca-file=", "every client can read"),
        (
            "--listen-client-urls=https://10.0.0.7:2379,http://10.0.0.7:2378",
            "can connect (http://10.0.0.7:2378)",
        ),
        ("--listen-peer-urls=https://10.0.0.7:2380,http://10.0.0.7:2382", "act as a member"),
        ("--cors=*", "any web page"),
    ] {
        assert!(insecurities(more).contains(risk), "{more}: {}", insecurities(more));
    }
}

#[test]
fn an_unset_variable_for_the_ca_file_does_not_open_the_server() {
    let args = ["--listen-client-urls=https://127.0.0.1:2379", "--auto-tls", "--trusted-ca-file="];
    assert_is_hazard(&args, &[], "--trusted-ca-file is empty");
}

#[test]
fn the_environment_comes_after_flags_and_ours_before_etcds() {
    let env = [
        ("ETCD_NAME", "from-etcd"),
        ("TENURE_NAME", "from-tenure"),
        ("ETCD_DATA_DIR", "/etcd"),
        ("ETCD_UNSAFE_NO_FSYNC", ""),
        ("TENURE_ENDPOINTS", "of the tools"),
        ("ETCD_EXPERIMENTAL_MAX_LEARNERS", "1"),
        ("HOME", "/root"),
    ];
    let (config, warnings) = serve_with(&[], &env);
    assert_eq!((config.name.as_str(), config.data_dir), ("from-tenure", PathBuf::from("/etcd")));
    assert!(warnings.is_empty(), "{warnings:?}");
    let (config, _) = serve_with(&["--name=flag"], &env);
    assert_eq!(config.name, "flag");
    let (_, warnings) = serve_with(&[], &[("ETCD_NAEM", "x")]);
    assert!(warnings[0].contains("ETCD_NAEM") && warnings[0].contains("ETCD_NAME?"), "{warnings:?}");
    let (_, warnings) = serve_with(&[], &[("TENURE_CERT", "x"), ("TENURE_CACERT", "x")]);
    assert!(warnings.is_empty(), "those of the client: {warnings:?}");
    let (_, warnings) = serve_with(&[], &[("ETCD_UNSUPPORTED_ARCH", "arm64")]);
    assert!(warnings.is_empty(), "etcd's, and no setting: {warnings:?}");
    let error = read(&[], &[("ETCD_HEARTBEAT_INTERVAL", "soon")]).expect_err("no number");
    assert!(error.to_string().contains("ETCD_HEARTBEAT_INTERVAL \"soon\" is invalid"), "{error}");
    let error = read(&[], &[("ETCD_DISCOVERY_TOKEN", "x")]).expect_err("there is no discovery");
    assert!(error.to_string().contains("ETCD_DISCOVERY_TOKEN is not supported"), "{error}");
}

#[test]
fn a_variable_that_made_old_versions_of_etcd_require_certificates_is_refused() {
    let peers = ["--listen-peer-urls=https://127.0.0.1:2380", "--peer-auto-tls"];
    for (name, tls, prefix) in
        [("ETCD_CA_FILE", [HTTPS, "--auto-tls"], "--"), ("ETCD_PEER_CA_FILE", peers, "--peer-")]
    {
        let env = [(name, "ca.pem")];
        let error = read(&tls, &env).expect_err(name).to_string();
        assert!(error.contains(&format!("{name} has no effect; set {prefix}trusted-ca-file")), "{error}");
        // Programs that use etcd also read these variables.
        serve_with(&[], &env);
        serve_with(&[tls[0], tls[1], &format!("{prefix}client-cert-auth=false")], &env);
    }
}

#[test]
fn an_empty_data_dir_in_a_file_is_a_hazard_but_the_key_alone_is_not() {
    let hazards = |text: &str| parse::from_file("f", text.as_bytes(), Layout::Tenure).hazards;
    assert!(hazards("data-dir: ''")[0].contains("data-dir is empty"));
    assert!(hazards("data-dir:").is_empty());
}

#[test]
fn a_misspelt_variable_of_ours_is_named_and_those_of_others_are_left_alone() {
    for typo in ["TENURE_DATA_DIRR", "ETCD_CLIENT_CERT_AUHT", "TENURE_TRUSTED_CA_FLE", "TENURE_CONFIG_FIEL"] {
        let error = read(&[], &[(typo, "x")]).expect_err(typo).to_string();
        assert!(error.contains(&format!("{typo}; did you mean")), "{error}");
    }
    let (_, warnings) = serve_with(&["--data-dir=/x"], &[("TENURE_DATA_DIRR", "/x"), ("TENURE_NAEM", "x")]);
    assert_eq!(
        warnings,
        [
            "unknown environment variable TENURE_DATA_DIRR; did you mean TENURE_DATA_DIR?",
            "unknown environment variable TENURE_NAEM; did you mean TENURE_NAME?",
        ]
    );
    let of_others = [
        "ENDPOINTS",
        "ENDPOINT",
        "COMMAND_TIMEOUT",
        "DIAL_TIMEOUT",
        "BIN",
        "COMPAT_CACHE",
        "PORT",
        "SERVICE_HOST",
        "SERVICE_PORT",
        "PORT_2379_TCP",
        "PORT_2379_TCP_PROTO",
    ];
    for name in of_others {
        let (_, warnings) = serve_with(&[], &[(&format!("TENURE_{name}"), "x")]);
        assert!(warnings.is_empty(), "{warnings:?}");
    }
}

#[test]
fn defaults_of_a_command_come_after_everything_else() {
    let read = |args: &[&str], env: &[(&str, &str)]| {
        let args = args.iter().map(|arg| (*arg).to_owned());
        let env = env.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let asked = Config::read_or(args, env, &[], |is_set| {
            assert!(!is_set("cors"));
            let url = if is_set("data-dir") { "http://127.0.0.1:7" } else { "http://127.0.0.1:8" };
            vec![("name", "own".to_owned()), ("listen-client-urls", url.to_owned())]
        });
        match asked {
            Ok(Asked::Serve(config, warnings)) => {
                assert!(warnings.is_empty(), "{warnings:?}");
                (config.name, config.listen_client_urls[0].to_string())
            }
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(read(&[], &[]), ("own".into(), "http://127.0.0.1:8".into()));
    assert_eq!(read(&["--name=x", "--data-dir=/x"], &[]), ("x".into(), "http://127.0.0.1:7".into()));
    assert_eq!(
        read(&[], &[("TENURE_NAME", "y"), ("ETCD_DATA_DIR", "/x")]),
        ("y".into(), "http://127.0.0.1:7".into())
    );
}

fn with_file(text: &str, args: &[&str]) -> Result<Asked, ConfigError> {
    with_bytes(text.as_bytes(), args)
}

fn with_bytes(text: &[u8], args: &[&str]) -> Result<Asked, ConfigError> {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("tenure.yaml");
    fs::write(&path, text).expect("a file");
    let file = format!("--config-file={}", path.display());
    let mut all = vec![file.as_str()];
    all.extend(args);
    read(&all, &[("ETCD_DATA_DIR", "/env"), ("TENURE_NAME", "env"), ("ETCD_NAEM", "env")])
}

#[test]
fn a_file_replaces_variables_and_flags_without_effect() {
    let text = "
name: 'from-file'
data-dir: /data
heartbeat-interval: 50
election-timeout: 300
grpc-keepalive-timeout: 3000000000
watch-progress-notify-interval: 7s
listen-client-urls: http://127.0.0.1:1,http://127.0.0.1:2
log-outputs: [stdout, /var/log/tenure.log]
auto-compaction-retention: 2
discovery:
client-transport-security:
  cert-file:
  client-cert-auth: false
peer-transport-security:
  auto-tls: false
socket-options:
  reuse-port: true
unsafe-no-fsync: false
lease-grace: 1s
proxy: 'off'
";
    match with_file(
        text,
        &["--max-wals=7", "--heartbeat-interval=50", "--compact-when-full", "--hold-formats"],
    ) {
        Ok(Asked::Serve(config, warnings)) => {
            assert!(config.holds_formats);
            assert_eq!(config.name, "from-file");
            assert_eq!(config.data_dir, PathBuf::from("/data"));
            assert_eq!(config.election_timeout, Duration::from_millis(300));
            assert_eq!(config.keepalive_timeout, Duration::from_secs(3));
            assert_eq!(config.watch_progress_interval, Duration::from_secs(7));
            assert_eq!(config.listen_client_urls.len(), 2);
            assert_eq!(
                config.log.outputs,
                [LogOutput::Stdout, LogOutput::File("/var/log/tenure.log".into())]
            );
            assert_eq!(config.auto_compaction, Some(AutoCompaction::Periodic(Duration::from_secs(7200))));
            assert_eq!(config.lease_grace, Duration::from_secs(1));
            assert!(config.reuse_port);
            assert_eq!(warnings.len(), 2, "{warnings:?}");
            let ignored = "are ignored: TENURE_NAME, ETCD_DATA_DIR, --max-wals";
            assert!(warnings[0].ends_with(ignored), "{warnings:?}");
            assert!(warnings[1].contains("ETCD_NAEM"), "{warnings:?}");
            assert_eq!(config.heartbeat, Duration::from_millis(50));
        }
        other => panic!("{other:?}"),
    }
    match with_file("", &[]) {
        Ok(Asked::Serve(config, _)) => {
            assert_eq!(config.name, "default", "neither flags nor environment count")
        }
        other => panic!("{other:?}"),
    }
}

/// All keys of etcd's sample file, with their values.
const ETCD_SAMPLE: &str = "
name: 'default'
data-dir:
wal-dir:
snapshot-count: 10000
heartbeat-interval: 100
election-timeout: 1000
quota-backend-bytes: 0
listen-peer-urls: http://localhost:2380
listen-client-urls: http://localhost:2379
max-snapshots: 5
max-wals: 5
cors:
initial-advertise-peer-urls: http://localhost:2380
advertise-client-urls: http://localhost:2379
discovery:
discovery-fallback: 'proxy'
discovery-proxy:
discovery-srv:
initial-cluster:
initial-cluster-token: 'etcd-cluster'
initial-cluster-state: 'new'
strict-reconfig-check: false
enable-pprof: true
proxy: 'off'
proxy-failure-wait: 5000
proxy-refresh-interval: 30000
proxy-dial-timeout: 1000
proxy-write-timeout: 5000
proxy-read-timeout: 0
client-transport-security:
  cert-file:
  key-file:
  client-cert-auth: false
  trusted-ca-file:
  auto-tls: false
peer-transport-security:
  cert-file:
  key-file:
  client-cert-auth: false
  trusted-ca-file:
  auto-tls: false
self-signed-cert-validity: 1
log-level: debug
logger: zap
log-outputs: [stderr]
force-new-cluster: false
auto-compaction-mode: periodic
auto-compaction-retention: \"1\"
cipher-suites: [
  TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
  TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384
]
tls-min-version: 'TLS1.2'
tls-max-version: 'TLS1.3'
";

#[test]
fn the_sample_of_etcd_is_accepted_as_any_editor_saves_it() {
    let read = |bytes: &[u8]| match with_bytes(bytes, &[]) {
        Ok(Asked::Serve(config, warnings)) => (*config, warnings),
        other => panic!("{other:?}"),
    };
    let (config, warnings) = read(ETCD_SAMPLE.as_bytes());
    assert!(!config.strict_reconfig);
    assert_eq!(config.log.outputs, [LogOutput::Stderr]);
    assert_eq!(config.auto_compaction, Some(AutoCompaction::Periodic(Duration::from_secs(3600))));
    for name in ["discovery-fallback", "enable-pprof", "cipher-suites", "tls-max-version"] {
        let has_no_effect = |warning: &String| warning.starts_with(name) && warning.contains("has no effect");
        assert!(warnings.iter().any(has_no_effect), "{name}: {warnings:?}");
    }
    let windows = format!("\u{feff}{}", ETCD_SAMPLE.replace('\n', "\r\n"));
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let copied = ETCD_SAMPLE.replace(": ", ":\u{a0}").replace('\'', "’").replace(":\u{a0}’", ": ‘");
    let capitals =
        ETCD_SAMPLE.replace("name:", "NAME:").replace("data-dir", "Data_Dir").replace("'new'", "'NEW'");
    for variant in [windows.into_bytes(), utf16, copied.into_bytes(), capitals.into_bytes()] {
        assert_eq!(read(&variant).0, config, "{}", String::from_utf8_lossy(&variant));
    }
}

#[test]
fn all_errors_are_reported_at_once() {
    let error = with_file(
        "
initial-cluster-state: old
heartbeat-interval: 5s
nmae: x
listen-client-urls: http://localhost,ftp://x
discovery-token: x
",
        &["--nmae=x"],
    );
    let error = error.expect_err("much is wrong").to_string();
    assert!(error.starts_with("7 invalid settings:\n  "), "{error}");
    for text in [
        "initial-cluster-state in ",
        "heartbeat-interval in ",
        ": unknown setting nmae",
        "http://localhost has no port",
        "\"ftp://x\" must begin with",
        "discovery-token in ",
        "unknown flag --nmae",
    ] {
        assert_eq!(error.matches(text).count(), 1, "{text}: {error}");
    }
    let error = refused(&["--nmae", "x", "--name=a/b", "--initial-cluster=n=http://a:1", "stray"]);
    assert!(error.starts_with("3 invalid settings:"), "what follows from an error is none: {error}");
}

#[test]
fn values_are_read_as_people_type_them() {
    let config = serve(&[
        "--name=\"n1\"",
        "--log-level=INFO",
        "--initial-cluster-state=NEW",
        "--listen-client-urls=HTTP://127.0.0.1:1; http://LOCALHOST:2,",
        "--initial-cluster=n1=HTTP://a:1 n2=http://b:1,",
        "--grpc-keepalive-timeout=5S",
        "--auto-compaction-retention=0.5",
        "–strict-reconfig-check=No",
    ]);
    assert_eq!(config.name, "n1");
    let shown: Vec<_> = config.listen_client_urls.iter().map(ToString::to_string).collect();
    assert_eq!(shown, ["http://127.0.0.1:1", "http://localhost:2"]);
    assert_eq!(
        (config.initial_cluster.len(), config.advertise_peer_urls),
        (2, vec!["http://a:1".to_owned()])
    );
    assert_eq!(config.keepalive_timeout, Duration::from_secs(5));
    assert_eq!(config.auto_compaction, Some(AutoCompaction::Periodic(Duration::from_secs(1800))));
    assert!(!config.strict_reconfig);
    // As `docker --env-file` passes on a file from Windows.
    assert_eq!(serve_with(&[], &[("ETCD_NAME", "\"n1\"\r")]).0.name, "n1");
}

#[test]
fn invalid_settings_in_a_file_are_refused_by_name() {
    for (text, expected) in [
        ("nmae: x", "unknown setting nmae; did you mean name?"),
        ("name: 123", "name must be a string; put the value in quotes"),
        ("name: [a]", "name must be a single value"),
        ("- name", "write the settings as `name: value`"),
        ("name: a\nname: b", ".yaml: line 2: name is already set in line 1"),
        ("client-transport-security: {key-file: a, key-file: b}", "duplicate entry"),
        ("name: a\n# name: c\nName: b", "line 3: Name is already set in line 1"),
        ("max-learners: 1\nexperimental-max-learners: 1", "max-learners are the same setting"),
        ("client-transport-security:\n\tauto-tls: false", "line 2 is indented with a tab"),
        ("name=a", "with a space after each colon"),
        ("config-file: x", "config-file cannot be set in a file"),
        ("client-transport-security: yes", "`name: value` pairs"),
        ("name: {", ".yaml: "),
        ("name: a\n---\nclient-cert-auth: true", ".yaml: only the first YAML document is read"),
        ("log-outputs: [1]", "a list of strings"),
    ] {
        let error = with_file(text, &[]).expect_err(text).to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn a_file_means_what_it_means_to_etcd() {
    let config = |text| match with_file(text, &[]) {
        Ok(Asked::Serve(config, _)) => format!("{config:?}"),
        other => panic!("{text}: {other:?}"),
    };
    for (text, same) in [
        ("quota-backend-bytes: 4.294967296e+09", "quota-backend-bytes: 4294967296"),
        ("quota-backend-bytes: 4_000_000_000", "quota-backend-bytes: 4000000000"),
        ("heartbeat-interval: 0100", "heartbeat-interval: 64"),
        ("heartbeat-interval: !!int '0x40'", "heartbeat-interval: 64"),
        ("grpc-keepalive-timeout: 3e9", "grpc-keepalive-timeout: 3s"),
        ("strict-reconfig-check: n", "strict-reconfig-check: false"),
        ("---\nname: a\n---\n", "name: a"),
        ("x-a: &a {name: a}\nx-b: [&b {<<: *a}]\n<<: *b", "name: a"),
        ("name: b\n<<: {name: a}", "name: a"),
        ("socket-options: {<<: {reuse-port: true}}", "socket-reuse-port: true"),
        ("log-outputs: [\n  'stdout'\n]", "log-outputs: stdout"),
        ("listen-client-urls: ''\nlog-outputs: []\nauto-compaction-retention: ''", ""),
    ] {
        assert_eq!(config(text), config(same), "{text}");
    }
}

#[test]
fn the_name_0123_in_quotes_stays_what_it_is() {
    assert_eq!(serve_with(&[], &[("ETCD_NAME", "0123")]).0.name, "0123");
    match with_file("name: '0123'", &[]) {
        Ok(Asked::Serve(config, _)) => assert_eq!(config.name, "0123"),
        other => panic!("{other:?}"),
    }
}

#[test]
fn help_shows_what_works_and_names_the_rest() {
    let help = help();
    for flag in FLAGS.iter().filter(|flag| flag.support == Support::Works && flag.name != "debug") {
        assert!(help.contains(&format!("  --{} ", flag.name)), "--{}", flag.name);
    }
    for flag in FLAGS.iter().filter(|flag| flag.support != Support::Hidden) {
        assert!(help.contains(flag.name), "--{}", flag.name);
    }
    // Flags that are on by default show it in the help.
    for (name, is_on) in [("--strict-reconfig-check", true), ("--force-new-cluster", false)] {
        let at = help.find(name).expect("it works");
        assert_eq!(help[at..].lines().next().is_some_and(|line| line.ends_with("[true]")), is_on, "{name}");
    }
    for line in help.lines() {
        assert!(line.chars().count() <= 120, "too wide: {line}");
    }
}

#[test]
fn version_has_etcds_four_lines() {
    let version = version();
    let starts: Vec<_> =
        version.lines().filter_map(|line| line.split_once(": ")).map(|(start, _)| start).collect();
    assert_eq!(starts, ["etcd Version", "Git SHA", "Go Version", "Go OS/Arch"]);
    assert!(version.starts_with("etcd Version: 3.7.3\n"));
}

#[test]
fn a_hidden_flag_works_and_is_shown_nowhere() {
    let name = "announce-oldest-format";
    assert_eq!(serve(&[]).entry_format, formats::NEWEST);
    assert_eq!(serve(&[&format!("--{name}")]).entry_format, formats::OLDEST);
    assert!(!help().contains(name) && !super::help::markdown().contains(name));
    assert!(offers().all(|offer| offer.name != name));
}

/// The tables of docs/reference/configuration.md are generated from the table of flags. `TENURE_WRITE_DOCS=1` updates them.
#[test]
fn the_page_on_configuration_is_up_to_date() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/configuration.md");
    let page = fs::read_to_string(path).expect("the page is there");
    let (before, rest) =
        page.split_once("<!-- begin: flags -->\n").expect("the page marks where its tables begin");
    let (_, after) = rest.split_once("<!-- end: flags -->").expect("the page marks where its tables end");
    let expected = format!(
        "{before}<!-- begin: flags -->\n{}\n<!-- end: flags -->{after}",
        super::help::markdown().trim_end()
    );
    if std::env::var_os("TENURE_WRITE_DOCS").is_some() {
        fs::write(path, &expected).expect("the page can be written");
    } else {
        assert!(
            page == expected,
            "docs/reference/configuration.md is out of date: run the tests with TENURE_WRITE_DOCS=1"
        );
    }
}

#[test]
fn urls_for_http_are_not_advertised_but_can_be_insecure() {
    let args = ["--listen-client-http-urls=http://10.0.0.7:2382".to_owned()];
    let Ok(Asked::Serve(config, _)) = Config::read(args, []) else { panic!("valid flags") };
    assert_eq!(config.advertise_client_urls, ["http://localhost:2379"]);
    assert_eq!(config.insecurities()[0], "clients on other machines can connect (http://10.0.0.7:2382)");
}

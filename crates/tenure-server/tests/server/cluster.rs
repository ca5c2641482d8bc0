//! Several servers in one process: how a cluster starts, how a member joins it, and what each member knows about it.

use std::net::Ipv4Addr;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use tenure_proto::etcdserverpb as pb;
use tenure_proto::etcdserverpb::cluster_client::ClusterClient;
use tenure_proto::etcdserverpb::kv_client::KvClient;
use tenure_proto::leases::caches_client::CachesClient;
use tenure_proto::leases::leases_client::LeasesClient;
use tenure_proto::leases::{AllowRequest, ConfirmRequest, GrantRequest, NewLease};
use tenure_server::config::Asked;
use tenure_server::{Config, Server};
use tokio::net::TcpSocket;

use crate::logged;
use crate::served::{TEST_TIMEOUT, connect, put_of, within};

/// A port that stays free until a server starts, and while it is down. A socket stays bound to it, so the system gives it to nobody else.
/// That socket does not listen, so a server can.
fn port() -> u16 {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_reuseaddr(true).expect("a socket");
    socket.bind((Ipv4Addr::UNSPECIFIED, 0).into()).expect("a free port");
    let port = socket.local_addr().expect("it is bound").port();
    std::mem::forget(socket);
    port
}

fn config(dir: &Path, name: &str, peer: u16, more: &[&str]) -> Config {
    let mut args = vec![
        format!("--name={name}"),
        format!("--data-dir={}", dir.join(name).display()),
        "--listen-client-urls=http://127.0.0.1:0".to_owned(),
        format!("--advertise-client-urls=http://{name}:2379"),
        format!("--listen-peer-urls=http://127.0.0.1:{peer}"),
        format!("--initial-advertise-peer-urls=http://127.0.0.1:{peer}"),
        "--ballast-bytes=0".to_owned(),
        "--bcrypt-cost=4".to_owned(),
        "--wal-spare-segments=0".to_owned(),
        "--wal-segment-bytes=1048576".to_owned(),
    ];
    args.extend(more.iter().map(|arg| (*arg).to_owned()));
    match Config::read(args, []) {
        Ok(Asked::Serve(config, _)) => *config,
        other => panic!("{other:?}"),
    }
}

fn start_all(configs: Vec<Config>) -> Vec<Server> {
    let starting: Vec<_> =
        configs.into_iter().map(|config| thread::spawn(move || Server::start(&config))).collect();
    starting.into_iter().map(|server| server.join().expect("no panic").expect("it starts")).collect()
}

/// Starting a server blocks, so async tests need another thread for it.
fn start(config: Config) -> Server {
    start_all(vec![config]).remove(0)
}

/// The members as `server` lists them, once `wanted` accepts them.
async fn members_when(server: &Server, wanted: impl Fn(&[pb::Member]) -> bool) -> Vec<pb::Member> {
    let mut cluster = ClusterClient::new(connect(server).await);
    let give_up = Instant::now() + TEST_TIMEOUT;
    loop {
        let list = cluster.member_list(pb::MemberListRequest { linearizable: true }).await;
        let last = match list {
            Ok(list) if wanted(&list.get_ref().members) => return list.into_inner().members,
            Ok(list) => format!("{:?}", list.into_inner().members),
            Err(status) => status.to_string(),
        };
        assert!(Instant::now() < give_up, "the last answer was {last}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn put_when_possible(server: &Server, key: &str) {
    let mut kv = KvClient::new(connect(server).await);
    let give_up = Instant::now() + TEST_TIMEOUT;
    loop {
        let put = pb::PutRequest { key: key.to_owned().into(), value: "v".into(), ..Default::default() };
        match kv.put(put).await {
            Ok(_) => return,
            Err(status) => assert!(Instant::now() < give_up, "{status}"),
        }
    }
}

async fn get(server: &Server, key: &str) -> usize {
    let mut kv = KvClient::new(connect(server).await);
    let range = pb::RangeRequest { key: key.to_owned().into(), ..Default::default() };
    kv.range(range).await.expect("it is read").into_inner().kvs.len()
}

#[tokio::test]
async fn three_members_form_a_cluster_and_shrink_to_one() {
    let dir = tempfile::tempdir().expect("a directory");
    let ports = [port(), port(), port()];
    let names = ["n1", "n2", "n3"];
    let all: Vec<_> =
        names.iter().zip(ports).map(|(name, port)| format!("{name}=http://127.0.0.1:{port}")).collect();
    let initial = format!("--initial-cluster={}", all.join(","));
    let config_of = |nth: usize, more: &[&str]| config(dir.path(), names[nth], ports[nth], more);
    let servers = start_all((0..3).map(|nth| config_of(nth, &[&initial])).collect());
    let started = |members: &[pb::Member]| {
        members.len() == 3
            && members.iter().all(|member| !member.name.is_empty() && member.client_ur_ls.len() == 1)
    };
    let mut seen = Vec::new();
    for server in &servers {
        seen.push(members_when(server, started).await);
        put_when_possible(server, "k").await;
    }
    assert!(seen.iter().all(|members| *members == seen[0]), "{seen:?}");
    for member in &seen[0] {
        assert_eq!(member.client_ur_ls, [format!("http://{}:2379", member.name)]);
    }
    // While other members run, `--force-new-cluster` is refused.
    let mut servers = servers.into_iter();
    servers.next().expect("there are three").stop();
    let by_mistake = config_of(0, &["--force-new-cluster"]);
    let error = thread::spawn(move || Server::start(&by_mistake).map(|_| ())).join().expect("no panic");
    let error = error.expect_err("two others live").to_string();
    assert!(error.contains("still runs at http://127.0.0.1:"), "{error}");
    let servers: Vec<_> = servers.collect();
    for server in &servers {
        put_when_possible(server, "m").await;
    }
    for server in servers {
        server.stop();
    }

    // The directory of one member with the flags of another one, but without those for the first start.
    let mistaken = vec![
        format!("--data-dir={}", dir.path().join("n1").display()),
        "--name=n2".to_owned(),
        "--listen-client-urls=http://127.0.0.1:0".to_owned(),
        format!("--listen-peer-urls=http://127.0.0.1:{}", ports[1]),
    ];
    let Ok(Asked::Serve(mistaken, _)) = Config::read(mistaken, []) else { panic!("flags") };
    let error = thread::spawn(move || Server::start(&mistaken).map(|_| ())).join().expect("no panic");
    let error = error.expect_err("n2 is reached there").to_string();
    assert!(error.contains("(n1), but --listen-peer-urls is http://127.0.0.1:"), "{error}");

    // Flags do not change the membership. Without the others, this member has no quorum, and only serves requests that need none.
    let alone = start(config_of(0, &[]));
    let mut kv = KvClient::new(connect(&alone).await);
    let mut wanting = tonic::Request::new(pb::RangeRequest { key: "k".into(), ..Default::default() });
    wanting.metadata_mut().insert("hasleader", "true".parse().expect("ASCII"));
    let refused = kv.range(wanting).await.expect_err("there is no leader");
    assert_eq!(refused.message(), "etcdserver: no leader");
    alone.stop();

    let forced = start(config_of(0, &["--force-new-cluster"]));
    assert_eq!(members_when(&forced, |members| members.len() == 1).await[0].name, "n1");
    assert_eq!(get(&forced, "k").await, 1);
    put_when_possible(&forced, "l").await;
    forced.stop();
    // The flag is needed only once.
    let again = start(config_of(0, &[]));
    assert_eq!(get(&again, "l").await, 1);
    again.stop();
}

#[tokio::test]
async fn an_added_member_joins_the_cluster() {
    let dir = tempfile::tempdir().expect("a directory");
    let (first, second) = (port(), port());
    let one = start(config(dir.path(), "n1", first, &[]));
    let initial = format!("--initial-cluster=n1=http://127.0.0.1:{first},n2=http://127.0.0.1:{second}");
    let joins = config(dir.path(), "n2", second, &[&initial, "--initial-cluster-state=existing"]);
    let joining = joins.clone();
    let error = thread::spawn(move || Server::start(&joining).map(|_| ())).join().expect("no panic");
    let error = error.expect_err("nobody added it").to_string();
    assert!(error.contains(&format!("has the peer URLs http://127.0.0.1:{second}")), "{error}");
    assert!(!dir.path().join("n2").exists(), "a start that fails leaves nothing");

    let mut cluster = ClusterClient::new(connect(&one).await);
    let peer_ur_ls = vec![format!("http://127.0.0.1:{second}")];
    let add = pb::MemberAddRequest { peer_ur_ls: peer_ur_ls.clone(), is_learner: true };
    let added = cluster.member_add(add.clone()).await.expect("it is added").into_inner();
    let new = added.member.expect("the new one");
    assert_eq!((added.members.len(), &new.peer_ur_ls, new.is_learner), (2, &peer_ur_ls, true));
    assert!(new.name.is_empty() && new.client_ur_ls.is_empty());
    let twice = cluster.member_add(add).await.expect_err("its URL is taken");
    assert_eq!(twice.message(), "etcdserver: Peer URLs already exists");

    let two = start(joins);
    let header = async |server: &Server| {
        let mut maintenance = pb::maintenance_client::MaintenanceClient::new(connect(server).await);
        let status = maintenance.status(pb::StatusRequest::default()).await.expect("a status");
        status.into_inner().header.expect("a header")
    };
    let (of_one, of_two) = (header(&one).await, header(&two).await);
    assert_eq!((of_two.cluster_id, of_two.member_id), (of_one.cluster_id, new.id));
    for server in [two, one] {
        server.stop();
    }
}

/// Files with a CA, and a certificate that it has signed for this machine. Returns the flags that name them.
fn certificates(dir: &Path) -> Vec<String> {
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
    let mut params = CertificateParams::new([]).expect("no names");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca = CertifiedIssuer::self_signed(params, KeyPair::generate().expect("a key")).expect("a CA");
    let key = KeyPair::generate().expect("a key");
    let params = CertificateParams::new(["127.0.0.1".to_owned()]).expect("an address");
    let certificate = params.signed_by(&key, &ca).expect("a certificate");
    let files = [("ca.pem", ca.pem()), ("own.pem", certificate.pem()), ("own.key", key.serialize_pem())];
    let [ca, certificate, key] = files.map(|(name, content)| {
        std::fs::write(dir.join(name), content).expect("a file");
        dir.join(name).display().to_string()
    });
    ["", "peer-"]
        .into_iter()
        .flat_map(|kind| [format!("--{kind}cert-file={certificate}"), format!("--{kind}key-file={key}")])
        .chain([format!("--peer-trusted-ca-file={ca}")])
        .collect()
}

/// While one member restarts, the other two serve. The steps are those of docs/operations/security.md.
#[tokio::test]
async fn a_cluster_moves_from_plain_connections_to_tls_without_an_outage() {
    let dir = tempfile::tempdir().expect("a directory");
    let certificates = certificates(dir.path());
    let (plain, secured) = ([port(), port(), port()], [port(), port(), port()]);
    let names = ["n1", "n2", "n3"];
    let all: Vec<_> =
        names.iter().zip(plain).map(|(name, port)| format!("{name}=http://127.0.0.1:{port}")).collect();
    let initial = format!("--initial-cluster={}", all.join(","));
    let config_of = |nth: usize, more: Vec<String>| {
        let more: Vec<&str> = more.iter().map(String::as_str).collect();
        config(dir.path(), names[nth], plain[nth], &more)
    };
    let mut servers = start_all((0..3).map(|nth| config_of(nth, vec![initial.clone()])).collect());
    let mut written = 0;
    let mut restart_all = async |servers: &mut Vec<Server>, flags: &dyn Fn(usize) -> Vec<String>| {
        for nth in 0..3 {
            servers.remove(0).stop();
            for other in &*servers {
                put_when_possible(other, &format!("k{written}")).await;
                written += 1;
            }
            let restarted = start(config_of(nth, flags(nth)));
            put_when_possible(&restarted, &format!("k{written}")).await;
            written += 1;
            servers.push(restarted);
        }
    };

    // 1. All members listen on both kinds of URLs.
    let both = |nth: usize| {
        let urls = format!("http://127.0.0.1:{},https://127.0.0.1:{}", plain[nth], secured[nth]);
        let clients = "--listen-client-urls=http://127.0.0.1:0,https://127.0.0.1:0".to_owned();
        [&certificates[..], &[format!("--listen-peer-urls={urls}"), clients]].concat()
    };
    restart_all(&mut servers, &both).await;

    // 2. Members learn the new URLs, one at a time.
    let mut cluster = ClusterClient::new(connect(&servers[0]).await);
    for member in members_when(&servers[0], |members| members.len() == 3).await {
        let nth = names.iter().position(|name| *name == member.name).expect("one of the three");
        let peer_ur_ls = vec![format!("https://127.0.0.1:{}", secured[nth])];
        let update = pb::MemberUpdateRequest { id: member.id, peer_ur_ls };
        cluster.member_update(update).await.expect("it is updated");
    }

    // 3. The plain URLs are closed.
    let only_tls = |nth: usize| {
        let clients = "--listen-client-urls=http://127.0.0.1:0,https://127.0.0.1:0".to_owned();
        [&certificates[..], &[format!("--listen-peer-urls=https://127.0.0.1:{}", secured[nth]), clients]]
            .concat()
    };
    restart_all(&mut servers, &only_tls).await;
    for server in &servers {
        for key in 0..written {
            assert_eq!(get(server, &format!("k{key}")).await, 1, "k{key}");
        }
    }
    for port in plain {
        assert!(std::net::TcpStream::connect(("127.0.0.1", port)).is_err(), "nothing listens there any more");
    }
    for server in servers {
        server.stop();
    }
}

#[tokio::test]
async fn a_confirmation_ends_the_wait_of_a_write_on_another_member() {
    const SECRET: &str = "only-the-cache-knows-this";
    logged::record();
    let dir = tempfile::tempdir().expect("a directory");
    let members = [("n1", port()), ("n2", port()), ("n3", port())];
    let all = members.map(|(name, port)| format!("{name}=http://127.0.0.1:{port}"));
    let initial = format!("--initial-cluster={}", all.join(","));
    let config_of = |(name, port)| Config { no_fsync: true, ..config(dir.path(), name, port, &[&initial]) };
    let servers = start_all(members.map(config_of).into());
    // Each member writes once, so the confirmations go to the leader, from it, and between followers.
    for (nth, key) in ["a", "b", "c"].into_iter().enumerate() {
        let (writer, reader, id) = (&servers[nth], &servers[(nth + 1) % 3], nth as i64 + 1);
        let mut caches = CachesClient::new(connect(reader).await);
        within(async { while caches.allow(AllowRequest { prefix: key.into() }).await.is_err() {} }).await;
        let (holder, secret) = ("confirming-reader".into(), SECRET.into());
        let cache =
            NewLease { id, ttl_ms: 4_000, cache_prefix: key.into(), holder, secret, ..NewLease::default() };
        let mut leases = LeasesClient::new(connect(reader).await);
        leases.grant_holder_only(GrantRequest { leases: vec![cache] }).await.expect("a cache");
        let confirm = async {
            while get(reader, key).await == 0 {}
            let revision =
                crate::served::get(&mut KvClient::new(connect(reader).await), key).await.kvs[0].mod_revision;
            let request = tokio_stream::once(ConfirmRequest { id, secret: SECRET.into(), revision });
            caches.confirm(request).await.expect("a stream").into_inner().message().await
        };
        let mut kv = KvClient::new(connect(writer).await);
        let (put, confirmed) = within(async { tokio::join!(kv.put(put_of(key, "v")), confirm) }).await;
        assert!(put.is_ok() && confirmed.is_ok(), "{put:?} {confirmed:?}");
    }
    let mut lines = logged::lines_with("a write waited for a strict cache");
    lines.retain(|line| line.contains("confirming-reader"));
    assert_eq!(lines, [""; 0]);
    servers.into_iter().for_each(Server::stop);
}

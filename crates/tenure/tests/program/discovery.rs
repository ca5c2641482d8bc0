//! Clusters that find their members with `--discovery-srv`. Each server has a mount namespace with its own resolv.conf, which needs root.

use std::{
    fs,
    net::{Ipv4Addr, UdpSocket},
    sync::{Arc, Mutex},
    thread,
};

use tempfile::TempDir;

use crate::harness::{
    Endpoints, QUICK, ServerProcess, block_on, eventually, free_port, put_when_possible, skip, succeeds,
    wait_for,
};

/// A DNS server with one SRV record for each port, and the files that lead servers to it.
struct Domain {
    ports: Arc<Mutex<Vec<u16>>>,
    dir: TempDir,
}

impl Domain {
    /// `None` if this machine does not allow it.
    fn start() -> Option<Domain> {
        // resolv.conf cannot name a port, so each test uses its own address.
        let [high, low] = free_port().to_be_bytes();
        let address = Ipv4Addr::new(127, 53, high, low);
        let Some(socket) =
            UdpSocket::bind((address, 53)).ok().filter(|_| succeeds(&["unshare", "-m", "true"]))
        else {
            skip("port 53 or mount namespaces are not available");
            return None;
        };
        let domain = Domain { ports: Arc::default(), dir: tempfile::tempdir().expect("a directory") };
        fs::write(domain.dir.path().join("resolv.conf"), format!("nameserver {address}\n")).expect("a file");
        fs::write(domain.dir.path().join("hosts"), "127.0.0.1 localhost member.test\n").expect("a file");
        let ports = Arc::clone(&domain.ports);
        thread::spawn(move || {
            let mut query = [0; 512];
            while let Ok((len, client)) = socket.recv_from(&mut query) {
                let _ = socket.send_to(&response(&query[..len], &ports.lock().expect("no panic")), client);
            }
        });
        Some(domain)
    }

    fn set_records(&self, ports: &[u16]) {
        *self.ports.lock().expect("no panic") = ports.to_vec();
    }

    /// Starts a member that advertises its address, and not the name in its record.
    fn spawn(&self, name: &str, port: u16, more: &[&str]) -> ServerProcess {
        let script = r#"for file in resolv.conf hosts; do mount --bind "$0/$file" /etc/$file || exit; done; exec "$@""#;
        let wrapper = ["unshare", "-m", "sh", "-c", script, self.dir.path().to_str().expect("text")];
        let url = format!("http://127.0.0.1:{port}");
        let flags = ["--discovery-srv=test", "--name", name, "--listen-peer-urls", &url];
        let flags = [&flags[..], &["--initial-advertise-peer-urls", &url], &QUICK, more].concat();
        ServerProcess::spawn_under(&wrapper, &self.dir.path().join(name), &flags)
    }
}

/// Answers a query. Only `_etcd-server._tcp.test` has records. Their target is `member.test`.
fn response(query: &[u8], ports: &[u16]) -> Vec<u8> {
    let name_len = query[12..].iter().position(|&byte| byte == 0).expect("a name") + 1;
    let question = &query[12..12 + name_len + 4];
    let ports = if question == b"\x0c_etcd-server\x04_tcp\x04test\0\0\x21\0\x01" { ports } else { &[] };
    let mut packet = [&query[..2], &[0x85, 0x80, 0, 1, 0, ports.len() as u8, 0, 0, 0, 0], question].concat();
    for port in ports {
        // The name of the question, SRV, IN, a TTL of 0, and the length of the rest. Then priority and weight.
        packet.extend([0xc0, 12, 0, 33, 0, 1, 0, 0, 0, 0, 0, 19, 0, 0, 0, 0]);
        packet.extend(port.to_be_bytes());
        packet.extend(b"\x06member\x04test\0");
    }
    packet
}

fn wait_for_names(server: &mut ServerProcess, expected: &[&str]) {
    let client = server.must_serve();
    block_on(async {
        put_when_possible(&client, "k").await;
        eventually("all members have published their names", async || {
            let listed = client.member_list(true).await.map_err(|error| error.to_string())?;
            let mut names = Vec::from_iter(listed.members.into_iter().map(|member| member.name));
            names.sort_unstable();
            (names == expected).then_some(()).ok_or(format!("{names:?}"))
        })
        .await;
    });
}

#[test]
fn members_find_each_other_join_later_and_restart_without_records() {
    let Some(domain) = Domain::start() else { return };
    let ports = [(); 4].map(|()| free_port());
    let (status, log) = domain.spawn("a", ports[0], &[]).ends();
    assert!(status.code() == Some(1) && log.contains("_etcd-server._tcp.test has no SRV records"), "{log}");

    domain.set_records(&ports[..2]);
    let (mut a, mut b) = (domain.spawn("a", ports[0], &[]), domain.spawn("b", ports[1], &[]));
    wait_for_names(&mut a, &["a", "b"]);

    // A member can be added with the name in its record, or with the URL that it advertises.
    domain.set_records(&ports);
    let endpoint = b.must_serve().endpoints().collect::<String>();
    let mut joined = Vec::new();
    for (at, name, host) in [(2, "c", "member.test"), (3, "d", "127.0.0.1")] {
        let url = format!("--peer-urls=http://{host}:{}", ports[at]);
        wait_for("the member is added", || {
            matches!(endpoint.run(&["member", "add", name, &url]).0, Some(0 | 4))
        });
        joined.push(domain.spawn(name, ports[at], &["--initial-cluster-state=existing"]));
        wait_for_names(&mut joined[at - 2], &["a", "b", "c", "d"][..=at]);
    }

    domain.set_records(&[]);
    a.stop();
    let mut a = domain.spawn("a", ports[0], &[]);
    wait_for_names(&mut a, &["a", "b", "c", "d"]);
    assert!(!a.log().contains("--initial-cluster"), "{}", a.log());
}

//! Tests of the check before `--force-new-cluster` removes the other members: are they still running?

use crate::peer::join::check_others_stopped;

use super::*;

/// Accepts one connection, sends `bytes` and closes it.
fn saying(bytes: &'static [u8]) -> (TcpListener, String) {
    let (listener, url) = listener();
    let says = listener.try_clone().unwrap();
    thread::spawn(move || {
        let mut stream = says.accept().unwrap().0;
        let mut hello = [0; 4096];
        assert!(stream.read(&mut hello).unwrap() > 0);
        stream.write_all(bytes).unwrap();
    });
    (listener, url)
}

/// A member that knows its cluster, which has three members.
pub(super) fn knowing(id: u64) -> Node {
    let node = Node::start(id);
    node.peers.members(
        (1..=3).map(|other| member(other, if other == id { &node.url } else { nobody() })).collect(),
    );
    let began = Instant::now();
    while let Err(error) = ask_members(None, std::slice::from_ref(&node.url), TEST_TIMEOUT) {
        assert!(began.elapsed() < TEST_TIMEOUT, "{error}");
    }
    node
}

#[test]
fn a_process_that_accepts_connections_may_be_a_running_member() {
    let alive = knowing(2);
    let knows_nobody = Node::start(3);
    // Like a paused process: the kernel still accepts connections for it.
    let (_paused, paused) = listener();
    let (_closes, closes) = saying(b"");
    let (_stranger, stranger) = saying(b"HTTP/1.1 400 Bad Request\r\n\r\n");
    for (url, why) in [
        (&alive.url, "member 0000000000000002 (m2) still runs at"),
        (&knows_nobody.url, "does not know its cluster yet"),
        (&paused, "does not answer"),
        (&closes, "closes without a word"),
        (&stranger, "something listens at"),
    ] {
        let error = check_others_stopped(CLUSTER, &[member(4, nobody()), member(2, url)]).unwrap_err();
        assert!(error.contains(why) && error.contains(url), "{error}");
    }
}

/// A socket that neither accepts nor refuses connections.
fn full() -> (Vec<TcpStream>, String) {
    let (listener, url) = listener();
    let socket = socket2::Socket::from(listener);
    socket.listen(0).unwrap();
    let address = socket.local_addr().unwrap().as_socket().unwrap();
    let soon = Duration::from_millis(100);
    let held = std::iter::from_fn(|| TcpStream::connect_timeout(&address, soon).ok()).collect();
    // Keeps the socket open while the tests run.
    std::mem::forget(socket);
    (held, url)
}

#[test]
fn no_connection_or_another_cluster_means_that_a_member_has_stopped() {
    let other = knowing(2);
    // The kernel accepts no more connections for this socket.
    let (_full, silent) = full();
    // Too long for a host name, so there is no lookup.
    let nameless = format!("http://{}:2380", "x".repeat(64));
    for url in [nobody().to_owned(), other.url.clone(), silent, nameless] {
        let cluster = if url == other.url { 0xc2 } else { CLUSTER };
        check_others_stopped(cluster, &[member(2, &url)]).unwrap();
    }
}

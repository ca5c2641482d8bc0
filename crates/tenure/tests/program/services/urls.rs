//! Checks with TLS, passwords and unusual URLs.

use std::{
    fs,
    io::{BufRead, BufReader},
    net::TcpListener,
};

use crate::harness::{Endpoints, Server, ServerProcess, WAIT_TIMEOUT, free_port, tenure, wait_for};

#[test]
fn a_check_sends_the_path_query_and_password_of_its_url() {
    let server = Server::start();
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    listener.set_nonblocking(true).expect("a socket");
    let address = listener.local_addr().expect("it is bound");
    let check = format!("http://me:p%40ss@{address}/ä,b?of=db,c=http://d#top,timeout=1m");
    let _web = server.spawn(&["service", "register", "web", "--check", &check]);
    let (stream, _) = wait_for("the check connects", || listener.accept());
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a socket");
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
    assert_eq!(head[0], "GET /%C3%A4,b?of=db,c=http://d HTTP/1.1");
    assert!(head.contains(&format!("host: {address}")), "{head:?}");
    assert!(head.contains(&"authorization: Basic bWU6cEBzcw==".to_owned()), "{head:?}");
}

#[test]
fn checks_with_tls_verify_the_certificate_unless_told_otherwise() {
    let server = Server::start();
    let [cert, key, data] =
        ["cert.pem", "key.pem", "target"].map(|name| server.file(name).display().to_string());
    let identity = rcgen::generate_simple_self_signed(["web.test".to_owned()]).expect("a certificate");
    fs::write(&cert, identity.cert.pem()).expect("written");
    fs::write(&key, identity.signing_key.serialize_pem()).expect("written");
    // A second server is the service, because it has both kinds of health endpoints.
    let url = format!("https://127.0.0.1:{}", free_port());
    let flags = ["--listen-client-urls", &url, "--cert-file", &cert, "--key-file", &key].map(str::to_owned);
    let _target = ServerProcess::spawn_as(tenure(&[]), data.as_ref(), &flags);
    wait_for("it serves", || {
        url.run(&["get", "a", "--prefix", "--count-only", "--insecure-skip-tls-verify"]).0 == Some(0)
    });

    let (http, grpc) = (format!("{url}/health,timeout=1m"), format!("grpc={url},timeout=1m"));
    let trusting = ["--check-cacert", &cert, "--check-server-name", "web.test"];
    for (name, check, flags, output) in [
        ("trusted", &http, &trusting[..], "HTTP 200 OK"),
        ("grpc", &grpc, &trusting, "SERVING"),
        ("unverified", &http, &["--check-insecure-skip-tls-verify"], "HTTP 200 OK"),
        ("misnamed", &http, &trusting[..2], "only for web.test"),
        ("untrusted", &http, &trusting[2..], " CA"),
    ] {
        server.allow(&["--service", name]);
        let _web = server.spawn(&[&["service", "register", name, "--check", check], flags].concat());
        wait_for(&format!("{name} shows {output}"), || {
            let list = server.run(&["service", "get", name, "-o", "json"]).1;
            list.contains(output).then_some(()).ok_or(list)
        });
    }
}

//! The limits of the JSON gateway, on plain sockets. `compat` compares its JSON with that of etcd.

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

use crate::served::{Served, get, within};

/// The limit for bodies, as in docs/reference/http.md.
const BODY_BYTES_MAX: usize = 4 << 20;

/// Sends the head of a request, with `headers` as its last lines.
async fn begin(served: &Served, line: &str, headers: &str) -> TcpStream {
    let mut stream = TcpStream::connect(served.address()).await.expect("a connection");
    let head = format!("{line} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{headers}\r\n\r\n");
    stream.write_all(head.as_bytes()).await.expect("it is open");
    stream
}

async fn send(served: &Served, path: &str, body: &str) -> TcpStream {
    let mut stream = begin(served, &format!("POST {path}"), &format!("Content-Length: {}", body.len())).await;
    stream.write_all(body.as_bytes()).await.expect("it is open");
    stream
}

/// The status and the body.
async fn response(mut stream: TcpStream) -> (u16, String) {
    let mut text = String::new();
    within(stream.read_to_string(&mut text)).await.expect("a response");
    let (head, body) = text.split_once("\r\n\r\n").expect("a head");
    (head[9..12].parse().expect("a status"), body.to_owned())
}

pub(super) async fn post(served: &Served, path: &str, body: &str) -> (u16, String) {
    response(send(served, path, body).await).await
}

async fn status_line(stream: impl tokio::io::AsyncRead + Unpin) -> String {
    let mut line = String::new();
    within(BufReader::new(stream).read_line(&mut line)).await.expect("a response");
    line
}

/// Waits until the metrics have this line.
pub(super) async fn until(served: &Served, line: &str) {
    let scrape = async || response(begin(served, "GET /metrics", "Accept: */*").await).await.1;
    within(async { while !scrape().await.lines().any(|found| found == line) {} }).await;
}

#[tokio::test]
async fn a_body_has_at_most_four_mebibytes() {
    let served = Served::start().await;
    let padded = |bytes: usize| format!(r#"{{"key":"YQ=="}}{}"#, " ".repeat(bytes - 14));
    assert_eq!(post(&served, "/v3/kv/range", &padded(BODY_BYTES_MAX - 1)).await.0, 200);
    assert_eq!(post(&served, "/v3/kv/range", &padded(BODY_BYTES_MAX)).await.0, 200);
    // The length is enough for a refusal.
    let length = format!("Content-Length: {}", BODY_BYTES_MAX + 1);
    let (status, body) = response(begin(&served, "POST /v3/kv/range", &length).await).await;
    assert!(status == 429 && body.contains("the body has more than 4194304 bytes"), "{status} {body}");
}

#[tokio::test]
async fn endless_bodies_are_refused_and_release_their_memory() {
    let served = Served::start().await;
    for (path, piece) in [("/v3/kv/put", "["), ("/v3/watch", "{}"), ("/v3/lease/keepalive", " ")] {
        let stream = begin(&served, &format!("POST {path}"), "Transfer-Encoding: chunked").await;
        let (read, mut write) = stream.into_split();
        let chunk = format!("10000\r\n{}\r\n", piece.repeat(0x10000 / piece.len()));
        let sending = tokio::spawn(async move { while write.write_all(chunk.as_bytes()).await.is_ok() {} });
        assert_eq!(status_line(read).await, "HTTP/1.1 429 Too Many Requests\r\n", "{path}");
        within(sending).await.expect("the server closes the connection");
    }
    until(&served, "tenure_requests_held_bytes 0").await;
}

#[tokio::test]
async fn incomplete_bodies_share_the_limit_on_memory_and_have_no_effect() {
    let served = Served::start_with(&["--request-memory-bytes=4194304"]).await;
    let incomplete = async || {
        let mut stream = begin(&served, "POST /v3/kv/put", "Content-Length: 4000000").await;
        let body = format!(r#"{{"key":"YQ=="}}{}"#, " ".repeat(3_000_000 - 14));
        // The server may refuse it before its end.
        let _ = stream.write_all(body.as_bytes()).await;
        stream
    };
    let first = incomplete().await;
    until(&served, "tenure_requests_held_bytes 3000000").await;
    assert_eq!(status_line(incomplete().await).await, "HTTP/1.1 429 Too Many Requests\r\n");
    drop(first);
    until(&served, "tenure_requests_held_bytes 0").await;
    assert_eq!(get(&mut served.kv(), "a").await.count, 0);
}

#[tokio::test]
async fn a_large_response_holds_memory_for_two_pieces_until_it_is_read() {
    let served = Served::start_with(&["--election-timeout=50000"]).await;
    served.fill_large(16).await;
    let unread = send(&served, "/v3/kv/range", r#"{"key":"AA==","range_end":"AA=="}"#).await;
    within(unread.readable()).await.expect("the response begins");
    let metrics = response(begin(&served, "GET /metrics", "Accept: */*").await).await.1;
    assert!(metrics.contains("\ntenure_responses_held_bytes 132"), "about 128 KiB are held: {metrics}");
    let (status, chunks) = response(unread).await;
    // JSON has no CRLF, so the sizes of chunks alternate with their data.
    let body: String = chunks.split("\r\n").skip(1).step_by(2).collect();
    let json: serde_json::Value = serde_json::from_str(&body).expect("JSON");
    assert_eq!((status, json["kvs"].as_array().map(Vec::len)), (200, Some(16)));
    assert_eq!(json["kvs"][15]["value"].as_str().map(str::len), Some((1_usize << 20).div_ceil(3) * 4));
    until(&served, "tenure_responses_held_bytes 0").await;
}

#[tokio::test]
async fn a_watch_ends_when_its_client_disconnects() {
    let served = Served::start().await;
    for after_body in ["", "\r\n", "GET /version HTTP/1.1\r\n\r\n"] {
        let mut watch = begin(&served, "POST /v3/watch", "Content-Length: 33").await;
        let body = format!(r#"{{"create_request":{{"key":"YQ=="}}}}{after_body}"#);
        watch.write_all(body.as_bytes()).await.expect("it is open");
        until(&served, "etcd_debugging_mvcc_watcher_total 1").await;
        within(watch.readable()).await.expect("it is created");
        // Without a reset, which a close with unread data would cause.
        watch.shutdown().await.expect("it is open");
        until(&served, "etcd_debugging_mvcc_watcher_total 0").await;
    }
}

#[tokio::test]
async fn streams_end_with_an_error_at_their_deadline_and_when_the_server_stops() {
    let mut served = Served::start().await;
    let short = begin(&served, "POST /tenure/v1/leases/watch", "Grpc-Timeout: 200m").await;
    let (_, body) = response(short).await;
    assert!(body.contains(r#"{"error":{"code":4,"grpc_code":4,"http_code":504,"#), "{body}");
    let watch = send(&served, "/v3/watch", r#"{"create_request":{"key":"YQ=="}}"#).await;
    within(watch.readable()).await.expect("it is created");
    served.stop().await;
    let (status, body) = response(watch).await;
    let error = r#"{"error":{"code":14,"grpc_code":14,"http_code":503,"http_status":"Service Unavailable","#;
    assert!(status == 200 && body.contains(error) && body.ends_with("}}\n\r\n0\r\n\r\n"), "{body}");
}

#[tokio::test]
async fn it_can_be_disabled() {
    let served = Served::start_with(&["--enable-grpc-gateway=false"]).await;
    let (status, body) = post(&served, "/v3/kv/put", r#"{"key":"YQ=="}"#).await;
    assert!(status == 404 && body.contains("it is disabled"), "{status} {body}");
}

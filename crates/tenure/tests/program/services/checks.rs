//! Each kind of check, healthy and not, and checks that hang.

use std::{
    fs,
    io::{BufRead, BufReader, Read, Write},
    net::TcpListener,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use tenure_agent::services::{Check, Level, Registration, Service, Services, State};

use super::listed;
use crate::harness::{Endpoints, Server, WAIT_TIMEOUT, block_on, eventually, free_port, is_alive, wait_for};

fn quick(check: Check) -> Check {
    check.every(Duration::from_millis(50)).timeout(WAIT_TIMEOUT).fail(1)
}

fn register(services: &Services, checks: Vec<Check>, port: u16) -> Registration {
    let web = Service { port: Some(port), checks, id: Some("a".into()), ..Service::new("web", "127.0.0.1") };
    services.register(web).expect("valid")
}

/// Waits until the instance is critical, and its output contains the text. Returns the output.
async fn fails_with(services: &Services, text: &str) -> String {
    eventually(&format!("the output contains {text:?}"), async || {
        let output = listed(services, "web", &[State::Critical]).await.remove(0).record.output;
        if output.contains(text) { Ok(output) } else { Err(output) }
    })
    .await
}

/// An HTTP server that answers with 200 or 503.
fn http_server(is_healthy: Arc<AtomicBool>) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("it is bound").port();
    thread::spawn(move || {
        for mut stream in listener.incoming().map_while(Result::ok) {
            let mut request = [0; 1024];
            let count = stream.read(&mut request).unwrap_or(0);
            let path = String::from_utf8_lossy(&request[..count]).split(' ').nth(1).map(str::to_owned);
            let is_healthy = is_healthy.load(Ordering::Relaxed) && path.as_deref() == Some("/health?all");
            let status = if is_healthy { "200 OK" } else { "503 Service Unavailable" };
            let _ = write!(stream, "HTTP/1.1 {status}\r\nContent-Length: 2\r\n\r\nhi");
        }
    });
    port
}

#[test]
fn built_checks_send_their_request_and_reports_have_three_levels() {
    let server = Server::start();
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("it is bound").port();
    let request = thread::spawn(move || {
        let (mut stream, _) = listener.accept().expect("a check");
        let lines = BufReader::new(&stream).lines().map_while(Result::ok);
        let request: Vec<_> = lines.take_while(|line| line != "ping").collect();
        stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").expect("an answer");
        request
    });
    block_on(async {
        let services = Services::new(server.client());
        let http = Check::http("/health").expect("valid").timeout(WAIT_TIMEOUT).fail(u32::MAX).body("ping\n");
        let http = http.method("POST".parse().unwrap()).header("x-a".parse().unwrap(), "1".parse().unwrap());
        let web = |second| {
            let checks = vec![Check::reports(10 * WAIT_TIMEOUT), second];
            Service { port: Some(port), checks, ..Service::new("web", "127.0.0.1") }
        };
        assert!(services.register(web(Check::reports(WAIT_TIMEOUT))).is_err());
        let registration = services.register(web(http)).expect("valid");
        let shows = async |outcome: (Level, &str)| {
            eventually(&format!("it shows {outcome:?}"), async || {
                let listed = services.list(Some("web")).await.expect("a list");
                listed.iter().any(|instance| instance.record.outcome() == outcome)
            })
            .await;
        };
        registration.report(Ok("[warning] slow"));
        shows((Level::Warning, "slow")).await;
        for level in [Level::Passing, Level::Warning, Level::Critical] {
            registration.report_level(level, "[warning] a");
            shows((level, "[warning] a")).await;
        }
    });
    let request = request.join().expect("it has answered");
    assert!(request[0] == "POST /health HTTP/1.1" && request.contains(&"x-a: 1".to_owned()), "{request:?}");
}

#[test]
fn http_checks_follow_the_status() {
    let server = Server::start();
    let is_healthy = Arc::new(AtomicBool::new(true));
    let port = http_server(Arc::clone(&is_healthy));
    block_on(async {
        let services = Services::new(server.client());
        let check = quick(Check::http("/health?all").expect("valid"));
        let _web = register(&services, vec![check], port);
        let web = listed(&services, "web", &[State::Healthy]).await.remove(0);
        assert_eq!(web.record.output, "HTTP 200 OK");
        is_healthy.store(false, Ordering::Relaxed);
        let web = listed(&services, "web", &[State::Critical]).await.remove(0);
        assert_eq!(web.record.output, "HTTP 503 Service Unavailable\nhi");
    });
}

#[test]
fn tcp_and_grpc_checks_connect_to_the_port() {
    let server = Server::start();
    block_on(async {
        let services = Services::new(server.client());
        // Tenure implements the health service itself.
        let service = Server::start_open(&[]);
        let port = service.endpoint.rsplit(':').next().expect("a port").parse().expect("a number");
        let checks = vec![quick(Check::tcp("").expect("valid")), quick(Check::grpc("").expect("valid"))];
        let web = register(&services, checks, port);
        listed(&services, "web", &[State::Healthy]).await;
        web.deregister().await;

        let unknown = quick(Check::grpc("no.such.Service").expect("valid"));
        let web = register(&services, vec![unknown], port);
        fails_with(&services, "does not know").await;
        web.deregister().await;

        let web =
            register(&services, vec![quick(Check::grpc("").expect("valid"))], http_server(Arc::default()));
        fails_with(&services, "does not answer with gRPC").await;
        web.deregister().await;

        let closed = free_port();
        let _web = register(&services, vec![quick(Check::tcp("").expect("valid"))], closed);
        fails_with(&services, "refused").await;
    });
}

#[test]
fn commands_are_judged_by_their_exit_code_and_their_output_is_kept() {
    let server = Server::start();
    let file = server.file("ok");
    block_on(async {
        let services = Services::new(server.client());
        let script = format!("yes | head -c 10000; echo oops >&2; test -e {}", file.display());
        let _web = register(&services, vec![quick(Check::command(script))], 1);
        let output = fails_with(&services, "exit status").await;
        assert!(output.starts_with("exit status: 1\ny\ny\n") && output.len() <= 4096, "{output}");
        fs::write(&file, "").expect("written");
        listed(&services, "web", &[State::Healthy]).await;
    });
}

#[test]
fn a_check_that_hangs_has_failed_and_leaves_nothing_running() {
    let server = Server::start();
    let file = server.file("processes");
    // It accepts connections and never answers.
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = silent.local_addr().expect("it is bound").port();
    block_on(async {
        let services = Services::new(server.client());
        let command = format!("echo $$ >> {0}; sleep 1000 & echo $! >> {0}; wait", file.display());
        let target = format!(":{port}/");
        for check in [
            Check::command(command),
            Check::http(&target).expect("valid"),
            Check::grpc(&target).expect("valid"),
        ] {
            let check = quick(check).timeout(Duration::from_millis(300));
            let web = register(&services, vec![check], port);
            fails_with(&services, "no result").await;
            web.deregister().await;
        }
    });
    let processes = fs::read_to_string(&file).expect("the check has run");
    assert!(processes.lines().count() >= 2, "{processes}");
    wait_for("all processes end", || !processes.lines().any(|id| is_alive(id.parse().expect("an ID"))));
    // Only connections that are closed at the other end can be read to their end.
    silent.set_nonblocking(true).expect("a socket");
    while let Ok((mut connection, _)) = silent.accept() {
        connection.set_nonblocking(false).expect("a socket");
        connection.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a socket");
        if let Err(error) = connection.read_to_end(&mut Vec::new()) {
            assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset, "it is still open");
        }
    }
}

#[test]
fn an_instance_leaves_the_list_after_drop_after_and_returns_when_its_checks_pass() {
    let server = Server::start();
    let file = server.file("ok");
    block_on(async {
        let services = Services::new(server.client());
        let check = quick(Check::command(format!("test -e {}", file.display())));
        let check = check.drop_after(Duration::from_millis(500));
        fs::write(&file, "").expect("written");
        let _web = register(&services, vec![check], 1);
        listed(&services, "web", &[State::Healthy]).await;
        fs::remove_file(&file).expect("removed");
        listed(&services, "web", &[]).await;
        fs::write(&file, "").expect("written");
        listed(&services, "web", &[State::Healthy]).await;
    });
}

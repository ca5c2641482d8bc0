//! Bodies within the limit take a bounded amount of memory, whatever their shape and number.

use std::fs;

use crate::harness::{Agent, Reply, Server, Weight, reserve, say};

const BODY_BYTES: usize = (3 << 20) - 5000;
const SET_BYTES: usize = (512 << 10) - 5000;

/// An unoptimized agent computes for a second or more on such a body. Meanwhile, its pings to the server must not time out.
fn start_server() -> Server {
    reserve(Weight::WholeCore);
    Server::start()
}

fn peak_mib(agent: &Agent) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", agent.process.id())).expect("it runs");
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("Linux has it");
    line.trim().trim_end_matches(" kB").parse::<u64>().expect("a number") / 1024
}

/// Runs the requests against a new agent.
fn measure(server: &Server, what: &str, growth_mib_max: u64, requests: impl Fn(&Agent)) {
    let agent = Agent::start(server, &[]);
    let before = peak_mib(&agent);
    requests(&agent);
    let growth = peak_mib(&agent) - before;
    say(&format!("{what}: {growth} MiB more than {before}"));
    assert!(growth <= growth_mib_max, "{what}");
}

fn send(agent: &Agent, line: &str, body: &str) -> Reply {
    let (method, path) = line.split_once(' ').expect("two words");
    agent.request(method, &format!("/api/v1/{path}")).body(body).send()
}

/// An object with this field, whose value is a list of about this size.
fn list(field: &str, element: &str, bytes: usize) -> String {
    let all_but_last = format!("{element},").repeat(bytes / (element.len() + 1) - 1);
    format!("{{\"{field}\":[{all_but_last}{element}]}}")
}

/// The shape that takes the most memory per byte.
fn nested() -> String {
    format!("{}0{}", r#"{"":"#.repeat(40), "}".repeat(40))
}

/// Many items, whose names all begin with 4,000 bytes.
fn long_names(count: usize, value: &str) -> String {
    let items: Vec<_> = (0..count).map(|number| format!("\"{number:x}\":{value}")).collect();
    format!("{{\"a\":{{\"{}\":{{{}}}}}}}", "n".repeat(4000), items.join(","))
}

#[test]
fn bodies_with_too_many_values_are_refused_before_they_are_parsed() {
    measure(&start_server(), "too many values", 64, |agent| {
        let routes = [
            "PUT config/shop",
            "PATCH config/shop",
            "PUT config/shop/overrides/a",
            "POST config/shop/rollback",
        ];
        for route in routes.into_iter().chain([
            "PUT cluster/leader",
            "DELETE leases/1",
            "PUT services/web/a/maintenance",
        ]) {
            for element in [&nested(), "0"] {
                send(agent, route, &list("value", element, BODY_BYTES)).fails(413, "");
            }
        }
        let unknown = format!("{{\"{}\":1}}", "\u{7f}".repeat(100_000));
        assert!(send(agent, "DELETE leases/1", &unknown).body.len() < 100_000, "errors quote only a part");
    });
}

/// Such a set takes 64 MiB once it is parsed. Storing it needs two copies, and a patch one more.
#[test]
fn the_most_complex_sets_are_still_stored() {
    let server = start_server();
    measure(&server, "nested objects", 256, |agent| {
        send(agent, "PUT config/shop", &list("a", &nested(), SET_BYTES)).ok();
        send(agent, "PATCH config/shop", &list("a", &nested(), SET_BYTES - 1000)).ok();
        send(agent, "PUT config/shop", &(list("a", "0", SET_BYTES) + &" ".repeat(2 << 20))).ok();
    });
}

#[test]
fn long_names_are_not_repeated_for_each_item() {
    measure(&start_server(), "long names", 128, |agent| {
        send(agent, "PUT config/shop", &long_names(50_000, "0")).ok();
        send(agent, "PATCH config/shop", r#"{"a": 1}"#).fails(413, "the limit is 524288");
        send(agent, "PATCH config/shop", &long_names(50_000, "null")).ok();
    });
}

#[test]
fn concurrent_bodies_wait_for_memory() {
    let server = start_server();
    let body = list("value", &nested(), SET_BYTES).replacen('{', r#"{"for": "1m","#, 1);
    measure(&server, "concurrent bodies", 192, |agent| {
        // The requests wait for the server, and keep what they have parsed.
        server.process().pause();
        let start = |_| agent.request("PUT", "/api/v1/config/shop/overrides/a").body(&*body).start();
        let pending: Vec<_> = (0..8).map(start).collect();
        (0..10).for_each(|_| drop(agent.get("/livez").ok()));
        server.process().resume();
        for reply in pending.into_iter().map(|request| request.reply()) {
            assert!([404, 429].contains(&reply.status), "{}", reply.text());
        }
    });
}

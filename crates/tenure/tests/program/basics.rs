//! The basic commands on one server: keys, transactions, watches, alarms and benchmarks.

use std::process::{Command, Output, Stdio};
use std::time::Duration;

use crate::harness::{
    Endpoints, Process, Proxy, SMALL_QUOTA, Server, Signal, TENURE, done, fill_store, free_address,
    free_store, output_of, program, require_programs, send_signal, wait_for,
};

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn json_and_yaml_output_is_consistent_between_commands() {
    let server = Server::start();
    server.allow_keys("");
    let ask = |code: i32, arguments: &[&str]| {
        let output = output_of(server.command(arguments));
        assert_eq!(output.status.code(), Some(code), "{arguments:?}: {}", stderr(&output));
        (String::from_utf8(output.stdout.clone()).expect("text"), stderr(&output))
    };
    let json = |code: i32, arguments: &[&str]| -> (Vec<String>, serde_json::Value) {
        let (text, _) = ask(code, &[arguments, &["-o", "json"]].concat());
        let value: serde_json::Value = serde_json::from_str(&text).expect(&text);
        // The order of the keys in the text. Keys of the outermost object are indented by two spaces.
        let outer =
            text.lines().filter_map(|line| line.strip_prefix("  \"")).filter_map(|line| line.split_once('"'));
        (outer.map(|(key, _)| key.to_owned()).collect(), value)
    };
    let (keys, granted) = json(0, &["lease", "grant", "60"]);
    assert_eq!(keys[..3], ["header", "id", "ttl"]);
    let id = granted["id"].as_str().expect("an id").to_owned();
    assert_eq!(json(0, &["lease", "get", &id]).0[..4], ["header", "id", "ttl", "left"]);
    assert_eq!(json(0, &["lease", "get", &id, "--keys"]).0[..5], ["header", "id", "ttl", "left", "keys"]);
    let (keys, put) = json(0, &["put", "a", "1", "--ttl", "700s"]);
    assert_eq!(keys, ["header", "lease", "ttl"]);
    assert_eq!(put["ttl"], 700);
    assert_eq!(json(3, &["lease", "get", "1"]).1["left"], -1);
    let (line, why) = ask(3, &["lease", "keepalive", "1", "--once", "-o", "json"]);
    let lost: serde_json::Value = serde_json::from_str(&line).expect("a line");
    assert_eq!(lost["id"], "0000000000000001");
    assert!(lost["lost"].is_string() && !why.is_empty(), "{line}{why}");

    for value in ["2", "3"] {
        ask(0, &["put", "b", value]);
    }
    assert_eq!(ask(0, &["get", "-p", "", "--count-only", "-o", "name"]).0, "2\n");
    let (_, compacted) = json(0, &["compact", "4"]);
    assert_eq!(compacted["compacted"], 4);
    for arguments in [&["get", "b", "--rev", "2"][..], &["compact", "3"]] {
        let (_, why) = ask(1, arguments);
        assert!(why.ends_with("has been compacted; the oldest available is 4\n"), "{why}");
    }
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(file.path(), r#"{"success": [{"get": {"key": "b"}}, {"del": {"key": "b"}}]}"#)
        .expect("a file");
    let (yaml, _) = ask(0, &["txn", "-f", file.path().to_str().expect("text"), "-o", "yaml"]);
    assert!(yaml.contains("- get:\n") && yaml.contains("- del:\n") && !yaml.contains('!'), "{yaml}");
}

#[test]
fn a_write_whose_response_is_lost_is_repeated_and_applied_once() {
    let server = Server::start();
    server.allow_keys("");
    let proxy = Proxy::to(&server.endpoints());
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(file.path(), r#"{"success": [{"put": {"key": "k", "value": "txn"}}]}"#).expect("a file");
    let txn = ["txn", "-f", file.path().to_str().expect("text")];
    let revision = || server.json(&["get", "-p", "k"])["header"]["revision"].as_i64().expect("a revision");
    for write in [&["put", "k", "v"][..], &txn, &["del", "k"]] {
        let before = revision();
        proxy.delay_answers(Duration::from_millis(300));
        let mut command = proxy.spawn(&[write, &["--command-timeout=60s", "--dial-timeout=60s"]].concat());
        wait_for("it is applied", || revision() > before);
        proxy.delay_answers(Duration::ZERO);
        proxy.cut();
        assert_eq!(command.wait().code(), Some(0), "{write:?}: {}", command.stderr.text());
        assert_eq!(revision(), before + 1, "{write:?}");
    }
}

#[test]
fn a_put_says_when_it_takes_a_key_off_its_lease() {
    let server = Server::start();
    let ask = |arguments: &[&str]| {
        let output = output_of(server.command(arguments));
        assert!(output.status.success(), "{arguments:?}: {}", stderr(&output));
        (String::from_utf8(output.stdout.clone()).expect("text"), stderr(&output))
    };
    let lease = ask(&["lease", "grant", "60", "-o", "name"]).0.trim().to_owned();
    let attach = || ask(&["put", "k", "v", "--lease", &lease]);
    assert_eq!(attach(), ("OK\n".into(), String::new()));
    assert_eq!(ask(&["put", "k", "kept", "--ignore-lease"]), ("OK\n".into(), String::new()));
    assert!(ask(&["lease", "get", &lease, "--keys"]).0.contains("\nk\n"));
    let (out, note) = ask(&["put", "k", "w"]);
    assert_eq!(out, "OK\n");
    assert!(note.contains(&format!("no longer attached to lease {lease}")), "{note}");
    assert_eq!(ask(&["put", "k", "x"]).1, "", "said once");
    attach();
    let (json, note) = ask(&["put", "k", "y", "-o", "json"]);
    assert!(json.contains(&format!("\"detached_from\": \"{lease}\"")) && !json.contains("prev_kv"), "{json}");
    assert_eq!(note, "");
}

#[test]
fn a_prefix_without_its_option_is_noticed() {
    let server = Server::start();
    server.allow_keys("services");
    for (code, arguments) in [
        (3, &["get", "services/"][..]),
        (0, &["get", "services/", "--count-only"]),
        (0, &["del", "services/"]),
        (3, &["get", "services"]),
        (0, &["get", "-p", "services/"]),
    ] {
        let output = output_of(server.command(arguments));
        assert_eq!(output.status.code(), Some(code), "{arguments:?}: {}", stderr(&output));
        let is_prefix = arguments.contains(&"services/") && !arguments.contains(&"-p");
        assert_eq!(stderr(&output).contains("add -p"), is_prefix, "{arguments:?}: {}", stderr(&output));
    }
}

/// Runs `command | head -n count`. Returns the exit code of the command.
fn pipe_to_head(mut command: Command, count: usize) -> Option<i32> {
    let (reader, writer) = std::io::pipe().expect("a pipe");
    let mut process = Process::start_redirected(command.stdout(writer).stderr(Stdio::piped()));
    let printed = done(program("head", &["-n", &count.to_string()]).stdin(reader));
    assert_eq!(printed.lines().count(), count);
    process.wait().code()
}

#[test]
fn streaming_commands_exit_when_the_pipe_closes_or_the_count_is_reached() {
    let server = Server::start();
    server.allow_keys("");
    let lease = server.done(&["lease", "grant", "60", "-o", "name"]).trim().to_owned();
    server.done(&["put", "k", "v"]);
    for arguments in [&["watch", "k", "--rev", "1"][..], &["lease", "keepalive", &lease]] {
        // The command must notice the closed pipe, although it prints nothing in the next seconds.
        assert_eq!(pipe_to_head(server.command(arguments), 1), Some(0), "{arguments:?}");
    }
    let twice = r#"{"success": [{"put": {"key": "a", "value": "1"}}, {"put": {"key": "b", "value": "2"}}]}"#;
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(file.path(), twice).expect("a file");
    let file = file.path().to_str().expect("text");
    server.done(&["txn", "-f", file]);
    let watch = ["watch", "-p", "", "--rev", "1", "--count", "2", "-o", "name"];
    let output = output_of(server.command(&watch));
    assert_eq!((output.status.code(), output.stdout.as_slice()), (Some(0), &b"k\na\n"[..]));

    let bench = ["bench", "put", "--duration=10m"];
    assert_eq!(pipe_to_head(server.command(&bench), 0), Some(0));
    assert_eq!(server.run(&["get", "-p", "tenure-bench/", "--count-only"]).1, "0\n");
}

/// The test detects the end of the keepalive by its output pipe, which closes when all processes that use it have
/// exited.
#[cfg(target_os = "linux")]
#[test]
fn a_keepalive_ends_with_the_script_that_started_it_unless_it_has_a_session_of_its_own() {
    require_programs!("bash", "setsid");
    let server = Server::start();
    let run_script = |script: &str| {
        let lease = server.done(&["lease", "grant", "8", "-o", "name"]).trim().to_owned();
        let mut bash = program("bash", &["-c", script]);
        bash.env("TENURE", TENURE).env("TENURE_ENDPOINTS", &server.endpoint).env("LEASE", &lease);
        (Process::start(bash.stdin(Stdio::piped())), lease)
    };
    let is_renewal = |line: &str| line.contains("kept alive");

    let ways = [
        r#""$TENURE" lease keepalive $LEASE & read"#,
        // The parent is the loop's subshell, which exits before the script.
        r#"exec 3<&0; true | { "$TENURE" lease keepalive $LEASE & read -u 3; }; echo left; read -u 3"#,
    ];
    for (way, is_killed) in [(ways[0], true), (ways[0], false), (ways[1], true)] {
        let (mut script, _) = run_script(way);
        assert!(is_renewal(&script.stdout.line()));
        if way == ways[1] {
            script.write_line("");
            while script.stdout.line() != "left" {}
            assert!(is_renewal(&script.stdout.line()));
        }
        if is_killed {
            script.kill();
        } else {
            script.write_line("");
        }
        script.wait();
        script.stdout.rest();
    }
    // A script that exits at once, usually before the keepalive has started. It has its own session, so its process
    // group contains no other processes.
    let (mut script, _) = run_script(r#"exec setsid bash -c '"$TENURE" lease keepalive $LEASE &'"#);
    script.wait();
    script.stdout.rest();
    // The same, but the script leaves another background process, which is older than the keepalive.
    let (mut script, _) = run_script(
        r#"exec setsid bash -c 'sleep 600 > /dev/null & echo $!; ("$TENURE" lease keepalive $LEASE &); read'"#,
    );
    let left_behind = script.stdout.line();
    assert!(is_renewal(&script.stdout.line()));
    script.write_line("");
    script.wait();
    script.stdout.rest();
    send_signal(left_behind.parse().expect("a process ID"), Signal::TERM);
    for way in ["setsid", "nohup"] {
        let (mut script, lease) = run_script(&format!(r#"{way} "$TENURE" lease keepalive $LEASE & read"#));
        assert!(is_renewal(&script.stdout.line()), "{way}");
        script.kill();
        script.wait();
        // The first renewal may be from before the script's end, but not all three.
        for _ in 0..3 {
            assert!(is_renewal(&script.stdout.line()), "{way}");
        }
        server.done(&["lease", "revoke", &lease]);
    }
}

#[test]
fn an_interrupted_benchmark_deletes_its_keys() {
    for (signal, code) in [(Signal::TERM, 143), (Signal::INT, 130)] {
        let server = Server::start();
        server.allow_keys("tenure-bench/");
        let mut bench = server.spawn(&["bench", "put", "--duration=10m"]);
        let keys = || server.run(&["get", "-p", "tenure-bench/", "--count-only"]).1;
        wait_for("it writes", || keys() != "0\n");
        bench.signal(signal);
        assert_eq!(bench.wait().code(), Some(code), "{signal:?}");
        assert_eq!(keys(), "0\n", "{signal:?}");
    }
}

#[test]
fn a_refused_request_exits_with_1_and_an_unreachable_endpoint_with_69() {
    let server = Server::start();
    for value in ["1", "2", "3"] {
        server.run(&["put", "k", value]);
    }
    assert_eq!(server.run(&["compact", "3"]).0, Some(0));
    let (code, _, said) = server.run(&["endpoint", "hashkv", "--rev", "2"]);
    assert_eq!(code, Some(1), "{said}");
    assert_eq!(said.lines().count(), 1, "{said}");
    assert!(said.contains("has been compacted"), "{said}");
    for verb in [&["endpoint", "hashkv"][..], &["endpoint", "health"], &["endpoint", "status"]] {
        assert_eq!(free_address().run(verb).0, Some(69), "{verb:?}");
    }
}

#[test]
fn tables_omit_unrequested_columns_and_format_times_alike() {
    let server = Server::start();
    let ask = |arguments: &[&str]| server.run(arguments).1;
    let id = ask(&["lease", "grant", "10d", "-o", "name"]);
    let id = id.trim();
    ask(&["put", "k", "v", "--lease", id]);
    let table = ask(&["get", "k", "--keys-only"]);
    assert_eq!(
        table.lines().next().map(|line| line.split_whitespace().collect()),
        Some(vec!["KEY", "MOD", "VERSION"])
    );
    let json: serde_json::Value =
        serde_json::from_str(&ask(&["get", "k", "--keys-only", "-w", "json"])).expect("JSON");
    let kv = json["kvs"][0].as_object().expect("a key");
    assert!(kv.contains_key("mod_revision") && !kv.contains_key("value"), "{kv:?}");

    assert!(ask(&["lease", "grant", "10d"]).ends_with(", ttl 10d\n"));
    assert!(ask(&["lease", "get", id]).lines().next().is_some_and(|line| line.ends_with(" left of 10d")));
    let leases = ask(&["lease", "ls"]);
    assert!(leases.lines().skip(1).all(|line| line.split_whitespace().nth(3) == Some("10d")), "{leases}");
    assert!(ask(&["lease", "keepalive", "--once", id]).ends_with("kept alive, 10d left\n"));
}

#[test]
fn alarms_are_listed_and_disarmed() {
    let server = Server::start_with(&["--quota-backend-bytes=50000"]);
    let ask = |code: i32, arguments: &[&str]| {
        let (ended, shown, said) = server.run(arguments);
        assert_eq!(ended, Some(code), "{arguments:?}: {said}");
        shown
    };
    assert_eq!(ask(0, &["alarm", "list"]), "MEMBER  ALARM\n");
    assert_eq!(ask(0, &["alarm", "disarm"]), "no active alarms\n");
    let large = "v".repeat(30_000);
    assert_eq!(ask(0, &["put", "k", &large]), "OK\n");
    let put = output_of(server.command(&["put", "k2", &large]));
    assert!(!put.status.success(), "{put:?}");
    let id = ask(0, &["member", "list", "-o", "name"]);
    let id = id.trim();
    assert_eq!(ask(0, &["alarm", "list", "-o", "name"]).trim(), id);
    let listed = ask(0, &["alarm", "list"]);
    assert_eq!(listed.lines().nth(1), Some(format!("{id}  NOSPACE").as_str()), "{listed}");
    let json: serde_json::Value =
        serde_json::from_str(&ask(0, &["alarm", "list", "-o", "json"])).expect("JSON");
    assert_eq!(json, serde_json::json!({ "alarms": [{ "member_id": id, "alarm": "NOSPACE" }] }));
    // The member's own row shows the alarm without the member ID.
    let status = ask(0, &["status"]);
    assert!(status.lines().nth(1).is_some_and(|row| row.contains("  NOSPACE  ")), "{status}");
    // No member is healthy, but one answers.
    assert!(ask(1, &["endpoint", "health"]).contains(&format!("  NOSPACE of {id}")));

    assert_eq!(ask(0, &["alarm", "disarm"]), format!("NOSPACE of {id} disarmed\n"));
    assert_eq!(ask(0, &["alarm", "list", "-o", "name"]), "");
    assert_eq!(ask(0, &["put", "k", "v"]), "OK\n");
}

#[test]
fn a_full_store_accepts_writes_again_after_space_is_freed() {
    let server = Server::start_with(&[SMALL_QUOTA]);
    fill_store(&server);
    server.fails(&["put", "k", "v"]);
    free_store(&server);
    server.done(&["put", "k", "v"]);
}

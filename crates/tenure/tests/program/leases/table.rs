//! Tests the tables and the structured output that the `lease` commands print for live leases.

use std::collections::BTreeSet;

use serde_json::json;
use tenure_client::leases::NewLease;

use super::{ended, grant};
use crate::harness::{Agent, Endpoints, Server, block_on, output_of, wait_for};

/// The cells of a table without its heading.
fn cells(table: &str) -> Vec<Vec<String>> {
    let cells = |line: &str| -> Vec<String> {
        line.split("  ").filter(|cell| !cell.is_empty()).map(|cell| cell.trim().to_owned()).collect()
    };
    table.lines().skip(1).map(cells).collect()
}

#[test]
fn a_queue_shows_who_holds_a_resource_and_who_is_next() {
    let server = Server::start();
    let first = grant(&server, &["1h", "--on", "locks/nightly", "--holder", "orders-api@node-3"]);
    let second =
        server.done(&["lease", "grant", "1h", "--on", "locks/nightly", "--holder", "orders-api@node-4"]);
    let (head, place) = second.split_once('\n').expect("two lines");
    assert!(head.starts_with("lease ") && head.ends_with(" granted, ttl 1h"), "{second}");
    assert!(place.starts_with("waits for locks/nightly, 2nd in the queue, fencing token "), "{second}");
    let second = head.split(' ').nth(1).expect("an ID").to_owned();
    let plain = grant(&server, &["1h"]);

    let table = server.done(&["lease", "ls", "--on", "locks/nightly"]);
    let heading: Vec<_> = table.lines().next().unwrap_or_default().split_whitespace().collect();
    assert_eq!(heading, ["LEASE", "STATE", "LEFT", "TTL", "HOLDER", "RESOURCE", "KEYS", "WAITING"]);
    let rows = cells(&table);
    let row = |at: usize| [&rows[at][..2], &rows[at][3..]].concat();
    assert_eq!(rows.len(), 2, "{table}");
    assert_eq!(row(0), [&first, "active", "1h", "orders-api@node-3", "locks/nightly", "1", "-"]);
    assert_eq!(row(1), [&second, "pending", "1h", "orders-api@node-4", "locks/nightly 2nd", "1", "yes"]);
    assert!(rows[0][2].starts_with("59m") || rows[0][2] == "1h", "{table}");

    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let by_default = format!("tester@{host}");
    assert_eq!(server.done(&["lease", "ls", "--holder", &by_default, "-o", "name"]).trim(), plain);
    let ids = server.done(&["lease", "ls", "-o", "name"]);
    let ids: BTreeSet<_> = ids.lines().collect();
    assert_eq!(ids, BTreeSet::from([first.as_str(), &second, &plain]));

    let (code, why) =
        server.fails(&["lease", "grant", "1h", "--on", "locks/nightly", "--if-free", "--holder", "x"]);
    assert_eq!(code, 4, "{why}");
    assert!(why.contains("locks/nightly is held by") && why.contains("orders-api@node-3"), "{why}");

    let listed = server.json(&["lease", "ls", "--on", "locks/nightly"]);
    let waiting = &listed[1];
    assert_eq!(
        (&waiting["id"], &waiting["ttl"], &waiting["state"]),
        (&json!(second), &json!(3600), &json!("pending"))
    );
    assert_eq!(
        (&waiting["claims"][0]["resource"], &waiting["claims"][0]["ahead"]),
        (&json!("locks/nightly"), &json!(1))
    );
    let key = format!("locks/nightly/{}", second.trim_start_matches('0'));
    assert_eq!((&waiting["keys"], &waiting["claims"][0]["key"]), (&json!([key]), &json!(key)));
    assert!(waiting["left"].as_i64().is_some_and(|left| (3000..=3600).contains(&left)), "{waiting}");

    let shown = server.done(&["lease", "get", &second, "--keys"]);
    assert!(shown.starts_with(&format!("lease {second}, ")), "{shown}");
    assert!(shown.contains("\n  state     pending\n  resource  waits for locks/nightly, 2nd"), "{shown}");
    assert!(
        shown.contains("\n  holder    orders-api@node-4\n") && shown.ends_with(&format!("\nKEY\n{key}\n")),
        "{shown}"
    );

    server.done(&["lease", "revoke", "--holder", "orders-api@node-3", "--reason", "replaced"]);
    assert_eq!(server.json(&["lease", "get", &second])["state"], "active");
    let (code, why) = server.fails(&["lease", "revoke", "--holder", "orders-api@node-3"]);
    assert!(code == 3 && why.contains("orders-api@node-3 holds no lease"), "{why}");
    let rows = cells(&server.done(&["lease", "ls", "--ended"]));
    assert_eq!(
        [&rows[0][..2], &rows[0][3..]].concat(),
        [&first, "revoked", "1h", "orders-api@node-3", "locks/nightly", "1", "replaced"]
    );
    assert!(rows[0][2].ends_with('Z') && rows.len() == 1, "{rows:?}");
}

#[test]
fn a_tree_shows_children_below_their_parents_and_they_end_together() {
    let server = Server::start();
    let machine = grant(&server, &["1h", "--holder", "node-3"]);
    let worker = grant(&server, &["1h", "--holder", "worker-1", "--parent", &machine]);
    let granted = server.done(&["lease", "grant", "--holder", "task", "--parent", &worker]);
    let task = granted.split(' ').nth(1).expect("an ID").to_owned();
    assert_eq!(granted, format!("lease {task} granted, ends with lease {worker}\n"));
    grant(&server, &["1h", "--holder", "alone"]);
    for arguments in [&["lease", "tree"][..], &["lease", "tree", &machine]] {
        let tree = server.done(arguments);
        let starts: Vec<_> =
            tree.lines().skip(1).map(|line| line.split("  ").next().unwrap_or_default()).collect();
        assert_eq!(starts[..2], [machine.as_str(), &format!("└─ {worker}")], "{tree}");
        assert!(
            tree.lines().last().is_some_and(|line| line.starts_with(&format!("   └─ {task}  active  "))),
            "{tree}"
        );
        assert_eq!(starts.len(), 3, "{tree}");
    }
    let tree = server.json(&["lease", "tree", &machine]);
    assert_eq!(tree[0]["children"][0]["children"][0]["id"], json!(task));
    assert_eq!(tree[0]["children"][0]["children"][0]["ttl_ms"], 0);
    let ids = server.done(&["lease", "tree", &worker, "-o", "name"]);
    assert_eq!(ids.lines().collect::<Vec<_>>(), [&worker, &task]);

    let (code, why) = server.fails(&["lease", "keepalive", &task]);
    assert!(code == 2 && why.contains(&format!("renew lease {worker} instead")), "{why}");
    let (code, why) = server.fails(&["lease", "grant", "1h", "--parent", "7"]);
    assert!(code == 3 && why.contains("0000000000000007"), "{why}");
    assert_eq!(server.done(&["lease", "revoke", &machine]), format!("lease {machine} revoked\n"));
    let why = ended(&server.endpoint, &task).end.expect("it has ended");
    assert_eq!(why.cause(), tenure_client::leases::Cause::ParentEnded);
    assert_eq!(server.fails(&["lease", "tree", &machine]).0, 3);
}

#[test]
fn each_command_has_the_same_data_for_people_and_programs() {
    let server = Server::start();
    let id = grant(&server, &["1h"]);
    let child = grant(&server, &["1h", "--parent", &id]);
    server.done(&["put", "k", "v", "--lease", &id]);
    let gone = grant(&server, &["1h"]);
    server.done(&["lease", "revoke", &gone]);
    for (arguments, named) in [
        (&["lease", "ls", "--ended"][..], &gone),
        (&["lease", "get", &id], &id),
        (&["lease", "tree"], &child),
        (&["lease", "explain", &gone], &gone),
        (&["lease", "watch", "--after", "1", "--count", "1"], &gone),
        (&["lease", "keepalive", "--once", &id], &id),
        (&["lease", "grant", "1h", "--id", "0x2a", "--holder", "me"], &"000000000000002a".to_owned()),
    ] {
        let ask = |format| server.done(&[arguments, &["-o", format]].concat());
        assert!(ask("table").contains(named.as_str()), "{arguments:?}");
        let json = ask("json");
        serde_json::from_str::<serde_json::Value>(&json).expect("one document");
        assert!(json.contains(&format!("\"{named}\"")), "{json}");
        let yaml = ask("yaml");
        assert!(yaml.contains(named.as_str()) && !yaml.contains('{') && !yaml.contains('!'), "{yaml}");
        let names = ask("name");
        let expected = if arguments[1] == "get" { "" } else { named };
        assert!(
            names.lines().all(|line| line.len() == 16) && names.contains(expected),
            "{arguments:?}: {names}"
        );
    }
}

#[test]
fn more_leases_than_fit_into_a_page_make_one_table() {
    const COUNT: usize = 10_050;
    let server = Server::start();
    block_on(async {
        let client = server.client();
        let lease = NewLease { ttl_ms: 3_600_000, holder: "many".to_owned(), ..NewLease::default() };
        for batch in [10_000, COUNT - 10_000] {
            let granted = client.grant_all(vec![lease.clone(); batch]).await.expect("granted");
            assert!(granted.iter().all(Result::is_ok));
        }
    });
    let table = server.done(&["lease", "ls", "--holder", "many"]);
    assert_eq!((table.lines().count(), table.matches("LEASE").count()), (COUNT + 1, 1));
    assert_eq!(server.done(&["lease", "revoke", "--holder", "many", "-o", "name"]).lines().count(), COUNT);
    assert_eq!(server.json(&["lease", "ls"]), json!([]));
}

#[test]
fn a_lease_of_less_than_a_second_lasts_as_long_as_it_was_granted() {
    let server = Server::start();
    let granted = server.json(&["lease", "grant", "250ms", "--grace", "1h"]);
    assert_eq!((&granted["ttl_ms"], &granted["ttl"]), (&json!(250), &json!(1)));
    let id = granted["id"].as_str().expect("an ID");
    let raised = output_of(server.command(&["lease", "grant", "50ms"]));
    assert!(String::from_utf8_lossy(&raised.stdout).ends_with(" granted, ttl 100ms\n"), "{raised:?}");
    let note = "note: raised from 50ms to 100ms, the minimum TTL\n";
    assert_eq!(String::from_utf8_lossy(&raised.stderr), note);
    let late = loop {
        let rows = cells(&server.done(&["lease", "ls"]));
        if rows[0][1] == "late" {
            break rows;
        }
    };
    assert!(late[0][2].starts_with('-') && late[0][2].ends_with("/1h"), "{late:?}");
    assert_eq!(
        server.done(&["lease", "keepalive", id, "--once"]),
        format!("lease {id} kept alive, 250ms left\n")
    );
    let yaml = server.done(&["lease", "get", id, "-o", "yaml"]);
    assert!(yaml.contains("\nttl_ms: 250\n") && yaml.contains("\ngrace_ms: 3600000\n"), "{yaml}");
}

#[test]
fn empty_arguments_are_refused() {
    let server = Server::start();
    let id = grant(&server, &["1h", "--holder", "db"]);
    for arguments in [
        &["lease", "revoke", "--holder", ""][..],
        &["lease", "ls", "--holder", ""],
        &["lease", "ls", "--on", ""],
        &["lease", "grant", "1h", "--on", ""],
        &["lease", "grant", "1h", "--holder", ""],
    ] {
        let (code, why) = server.fails(arguments);
        assert!(code == 2 && why.contains("must not be empty"), "{arguments:?}: {why}");
    }
    assert_eq!(server.done(&["lease", "ls", "-o", "name"]).trim(), id);
}

#[test]
fn a_lease_that_is_given_twice_is_found_once() {
    let server = Server::start();
    let id = grant(&server, &["1h"]);
    let renewed = server.done(&["lease", "keepalive", "--once", &id, &id]);
    assert_eq!(renewed, format!("lease {id} kept alive, 1h left\n"));
    assert_eq!(server.done(&["lease", "revoke", &id, &id]), format!("lease {id} revoked\n"));
}

#[test]
fn leases_that_wait_for_a_lock_are_marked_and_can_be_listed_alone() {
    let server = Server::start();
    grant(&server, &["1h", "--on=a", "--id=2001f"]);
    let _waiter = server.spawn(&["lock", "run", "a", "--holder=second", "--ttl=1h", "--", "true"]);
    let waiting = wait_for("it waits", || server.json(&["lease", "ls", "--waiting"]).get(0).cloned());
    assert!(waiting["holder"] == "second" && waiting["state"] == "active" && waiting["waiting"] == true);
    let table = server.done(&["lease", "ls", "--on=a"]);
    let column: Vec<_> = table.lines().filter_map(|line| line.rsplit(' ').next()).collect();
    assert_eq!(column, ["WAITING", "-", "yes"]);
    for id in ["2001f", "a/2001f"] {
        assert_eq!(server.json(&["lease", "get", id])["id"], "000000000002001f");
    }

    let agent = Agent::start(&server.admin(), &[]);
    let listed = agent.get("/api/v1/leases?waiting").json();
    assert!(listed[0]["id"] == waiting["id"] && listed[1].is_null(), "{listed}");
    assert_eq!(agent.get("/api/v1/summary").json()["leases"]["waiting"], 1);
    agent.get("/api/v1/leases?waiting&ended").fails(400, "ended leases do not wait");
}

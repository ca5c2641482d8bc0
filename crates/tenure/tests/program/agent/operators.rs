//! The routes for leases, locks, jobs, keys and the cluster. They return what the commands print.

use std::{fs, time::Instant};

use serde_json::{Value, json};

use super::all_pages;
use crate::harness::{Agent, Cluster, Endpoints, Server, wait_for};

#[test]
fn leases_and_locks_are_listed_explained_and_taken_away() {
    let server = Server::start();
    let (admin, agent) = (server.admin(), Agent::start(&server.admin(), &[]));
    let grant = |holder| {
        admin
            .done(&["lease", "grant", "1h", "--on=locks/a b", "--holder", holder, "-o", "name"])
            .trim()
            .to_owned()
    };
    agent.get("/v1/catalog/nodes").ok();
    let (first, second) = (grant("first"), grant("second"));
    assert_eq!(agent.get("/api/v1/locks?prefix=locks/").json(), admin.json(&["lock", "ls"]));
    assert_eq!(all_pages(&agent, "/api/v1/leases?").len(), 3, "one is that of its node");
    let queue = all_pages(&agent, "/api/v1/lock?name=locks/a+b");
    assert_eq!(json!([queue[0]["id"], queue[1]["state"]]), json!([first, "pending"]));

    let mut locks = agent.events("/api/v1/locks");
    let take = format!("/api/v1/lock?name=locks/a+b&token={}", locks.event()[0]["token"]);
    assert_eq!(agent.delete(&take).json()[0]["holder"], "first");
    agent.delete(&take).fails(409, "has no holder with token");
    agent.delete("/api/v1/lock?name=locks/a+b").fails(400, "parameter token: is missing");
    wait_for("the stream shows the next holder", || locks.event()[0]["holder"] == "second");

    let path = format!("/api/v1/leases/{second}");
    assert_eq!(agent.get(&path).json()["keys"].as_array().map(Vec::len), Some(1));
    agent.request("DELETE", &path).json(&json!({"reason": "stuck"})).send().ok();
    agent.delete(&path).fails(404, "has ended");
    assert_eq!(agent.get(&format!("{path}/explanation")).json(), admin.json(&["lease", "explain", &second]));
    assert_eq!(agent.get("/api/v1/leases?ended&holder=second").json()[0]["end"]["reason"], "stuck");
    assert_eq!(agent.get("/api/v1/lock?name=locks/a+b").json(), json!([]));
    agent.get("/api/v1/leases/soon").fails(400, "16 hex digits");
}

#[test]
fn leases_are_counted_and_found_by_state_and_holder() {
    let server = Server::start();
    let began = Instant::now();
    let (admin, agent) = (server.admin(), Agent::start(&server.admin(), &[]));
    let grant =
        |flags: &[&str]| admin.done(&[&["lease", "grant", "-o", "name"], flags].concat()).trim().to_owned();
    // Its node has a lease too.
    agent.get("/v1/catalog/nodes").ok();
    let ids = [
        ("active", grant(&["1h", "--on=a", "--holder=web-1"])),
        ("pending", grant(&["1h", "--on=a", "--holder=web-2"])),
        ("late", grant(&["100ms", "--grace=1h", "--holder=web-3"])),
        ("expired", grant(&["100ms", "--holder=web-4"])),
        ("revoked", grant(&["1h", "--holder=web-5"])),
    ];
    admin.done(&["lease", "revoke", &ids[4].1]);
    let summary = wait_for("a lease has expired", || {
        Some(agent.get("/api/v1/summary").json()).filter(|summary| summary["totals"]["expired"] == 1)
    });
    // Only the agent renews a lease, about every 3 s.
    let renewed = summary["totals"]["renewed"].as_u64().unwrap().min(began.elapsed().as_secs() / 2);
    assert_eq!(summary["totals"], json!({"granted": 6, "expired": 1, "revoked": 1, "renewed": renewed}));
    assert_eq!(
        agent.get("/api/v1/summary").json()["leases"],
        json!({"active": 2, "pending": 1, "late": 1, "waiting": 1})
    );
    assert_eq!((&summary["is_tenure"], &summary["alarms"]), (&json!(true), &json!([])));
    assert_eq!(summary["leader"], summary["member_id"]);
    for (state, id) in ids {
        let rows = all_pages(&agent, &format!("/api/v1/leases?state={state}&holder_prefix=web-"));
        assert_eq!(rows.iter().map(|row| &row["id"]).collect::<Vec<_>>(), [&json!(id)], "{state}");
        let listed = admin.done(&["lease", "ls", "--state", state, "-o", "name"]);
        assert!(
            listed.contains(&id) && listed.lines().count() == 1 + usize::from(state == "active"),
            "{listed}"
        );
    }
    assert_eq!(all_pages(&agent, "/api/v1/leases?holder_prefix=web-2").len(), 1);
    agent.get("/api/v1/leases?state=gone").fails(400, "parameter state: use active");
    agent.get("/api/v1/leases?state=late&ended").fails(400, "ended leases are expired or revoked");
    assert!(admin.fails(&["lease", "ls", "--state", "gone"]).1.contains("possible values"));
    assert!(admin.fails(&["lease", "ls", "--state", "expired", "--watch"]).1.contains("only live leases"));
}

#[test]
fn keys_form_a_tree_and_keep_their_bytes_and_leases() {
    let server = Server::start();
    let agent = Agent::start(&server.admin(), &[]);
    for key in ["a", "a/1", "a/2/x", "a/3", "b", "c/1", "c/2", "d", "%FF/%FF"] {
        agent.request("PUT", &format!("/api/v1/key?key={key}")).body(b"\xff\r\n".to_vec()).send().ok();
    }
    let name = |row: &Value| {
        if row["key"].is_null() { json!([row["prefix"], row["count"]]) } else { row["key"].clone() }
    };
    // Its node has two keys.
    agent.get("/v1/catalog/nodes").ok();
    let tree = json!([["/", 2], "a", ["a/", 3], "b", ["c/", 2], "d", [{"base64": "/y8="}, 1]]);
    let whole = agent.get("/api/v1/keys?separator=/").json();
    assert_eq!(whole.as_array().expect("a list").iter().map(name).collect::<Value>(), tree);
    assert_eq!(all_pages(&agent, "/api/v1/keys?separator=/").iter().map(name).collect::<Value>(), tree);
    assert_eq!(
        all_pages(&agent, "/api/v1/keys?prefix=a/").iter().map(name).collect::<Value>(),
        json!(["a/1", "a/2/x", "a/3"])
    );
    assert_eq!(agent.get("/api/v1/key?key=%FF/%FF").json()["value"], json!({"base64": "/w0K"}));

    server.admin().done(&["put", "a", "1", "--ttl=1h"]);
    let read = agent.get("/api/v1/key?key=a");
    let tag = read.header("ETag").expect("a tag").to_owned();
    let (old, change) =
        (read.json(), |method| agent.request(method, "/api/v1/key?key=a").header("If-Match", &tag));
    change("PUT").body("2").send().ok();
    change("PUT").body("3").send().fails(412, "has changed");
    change("DELETE").send().fails(412, "has changed");
    let new = agent.get("/api/v1/key?key=a").json();
    assert_eq!((&new["value"], &new["lease"]), (&json!("2"), &old["lease"]));
    assert_eq!(agent.get(&format!("/api/v1/key?key=a&revision={}", old["mod_revision"])).json(), old);
    agent.delete("/api/v1/key?key=a").ok();
    agent.delete("/api/v1/key?key=a").fails(404, "does not exist");
}

#[test]
fn jobs_and_their_runs_are_listed() {
    let server = Server::start();
    let agent = Agent::start(&server.admin(), &[]);
    let _runner = server.spawn(&["cron", "run", "tick", "--every", "* * * * * *", "--", "true"]);
    wait_for("a run has ended", || agent.get("/api/v1/jobs/tick").text().contains(r#""exit_code":0"#));
    assert_eq!(agent.get("/api/v1/jobs").json()[0]["job"], "tick");
    agent.get("/api/v1/jobs/other").fails(404, "there is no job other");
}

#[test]
fn jobs_and_sets_come_in_pages_and_by_prefix() {
    let server = Server::start();
    let (admin, agent) = (server.admin(), Agent::start(&server.admin(), &[]));
    let names = ["a", "a-b", "ab", "b"];
    let _runners = names.map(|job| admin.spawn(&["cron", "run", job, "--every", "0 0 1 1 *", "--", "true"]));
    for (versions, set) in (1..).zip(names) {
        (0..versions).for_each(|value| drop(admin.done(&["config", "set", set, "n", &value.to_string()])));
    }
    admin.done(&["config", "set", "a", "n", "7", "--for", "1h"]);
    wait_for("all jobs exist", || all_pages(&agent, "/api/v1/jobs?").len() == names.len());
    let column = |path: &str, name: &str| {
        all_pages(&agent, path).iter().map(|row| row[name].clone()).collect::<Value>()
    };
    assert_eq!(column("/api/v1/jobs?prefix=a", "job"), json!(names[..3]));
    assert_eq!(column("/api/v1/config?prefix=a", "version"), json!([1, 2, 3]));
    assert_eq!(column("/api/v1/config?prefix=a", "overrides"), json!([1, 0, 0]));
    assert_eq!(agent.get("/api/v1/config").json(), json!(all_pages(&agent, "/api/v1/config?")));
    for route in ["jobs", "config"] {
        // The page starts at `z`.
        assert_eq!(agent.get(&format!("/api/v1/{route}?prefix=a&page=eg")).json(), json!([]));
    }
}

#[test]
fn the_leader_moves_and_a_backup_is_complete() {
    let cluster = Cluster::start(3, &[]);
    let agent = Agent::start(&cluster.admin(), &[]);
    // The route waits for only a second.
    let first = || {
        wait_for("the members are listed", || {
            let reply = Some(agent.get("/api/v1/cluster")).filter(|reply| reply.status == 200)?;
            Some(reply.json()["members"][0].clone())
        })
    };
    let name = first()["name"].clone();
    let moved = wait_for("the leadership moves", || {
        Some(agent.put("/api/v1/cluster/leader", json!({"member": name}))).filter(|reply| reply.status == 200)
    });
    let to = moved.json()["to"].clone();
    assert_eq!(first()["id"], to);
    agent.put("/api/v1/cluster/leader", json!({"member": "other"})).fails(404, "field member");

    let file = cluster.file("backup");
    fs::write(&file, agent.get("/api/v1/cluster/backup").ok().body).expect("a file");
    cluster.done(&["snapshot", "status", file.to_str().expect("text")]);
}

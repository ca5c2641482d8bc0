//! The long-running commands, and how to see that each of them works.

use std::{
    fs,
    io::{self, Read, Write},
    os::unix::net::UnixStream,
};

use serde_json::json;
use tenure_client::LeaseId;

use super::{
    cell::{
        Cell,
        OnSignal::{self, *},
        Role::{self, *},
        Row,
    },
    script::EXIT_CODE,
};
use crate::harness::{Request, WAIT_TIMEOUT, wait_for};

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row(Holder,          holds_lock,      Forwards(EXIT_CODE), "lock run $NAME --ttl $TTL -- sh script"),
    row(Holder,          holds_lock,      Forwards(EXIT_CODE), "lock run $NAME --ttl $TTL --shared -- sh script"),
    row(Holder,          holds_lock,      Forwards(EXIT_CODE), "lock run $NAME --ttl $TTL --permits 2 -- sh script"),
    row(Waiter,          waits_for_lock,  Dies,                "lock run $NAME --ttl $TTL --wait 1h -- sh script"),
    row(Holder,          holds_lock,      Forwards(EXIT_CODE), "elect $NAME me --ttl $TTL -- sh script"),
    row(Holder,          holds_lock,      Succeeds,            "elect $NAME me --ttl $TTL"),
    row(ClusterWatch,    prints_key,      Dies,                "elect $NAME --observe"),
    row(Job,             runs_job,        Succeeds,            "cron run $NAME --every '* * * * * *' -- cp marker copy"),
    row(LongJob,         has_job_key,     Forwards(0),         "cron run $NAME --every '* * * * * *' -- sh script"),
    row(Instance,        is_healthy,      Forwards(EXIT_CODE), "service register $NAME --ttl $TTL --grace 0s -- sh script"),
    row(Instance,        is_healthy,      Succeeds,            "service register $NAME --ttl $TTL --grace 0s"),
    row(CheckedInstance, follows_check,   Succeeds,            "service register $NAME --ttl $TTL --check 'command=test ! -e broken,every=1s,timeout=1m,fail=1'"),
    row(Reader,          prints_instance, Dies,                "service watch $NAME"),
    row(ConfigReader,    prints_config,   Dies,                "config watch $NAME"),
    row(ConfigReader,    reloads_config,  Dies,                "config watch $NAME --file set.json -- cp set.json copy"),
    row(KeyWatch,        prints_key,      Dies,                "watch --prefix $NAME/"),
    row(Renewer,         renews_lease,    Dies,                "lease keep-alive $LEASE"),
    row(ClusterWatch,    prints_lease,    Dies,                "lease watch"),
    row(Reader,          prints_lease,    Dies,                "lease ls --watch"),
    row(InstanceAgent,   serves_list,     Reloads,             "agent --listen unix:agent.sock --dns off --ttl $TTL --grace 0s"),
];

const fn row(role: Role, works: fn(&Cell) -> bool, on_signal: OnSignal, line: &'static str) -> Row {
    Row { line, role, works, on_signal }
}

fn holds_lock(cell: &Cell) -> bool {
    cell.has_printed("acquired") && cell.queue().len() == 1
}

fn waits_for_lock(cell: &Cell) -> bool {
    assert!(!cell.script.has_started(), "the command has started without its lock");
    cell.queue().len() == 2
}

fn runs_job(cell: &Cell) -> bool {
    fs::write(cell.file("marker"), cell.marker()).expect("a file");
    has_copied_marker(cell)
}

fn has_job_key(cell: &Cell) -> bool {
    !cell.store.leases_of(&format!("/cron-jobs/{}", cell.name)).is_empty()
}

fn is_healthy(cell: &Cell) -> bool {
    cell.store.is_healthy(&cell.name)
}

fn follows_check(cell: &Cell) -> bool {
    wait_for("the instance is healthy", || is_healthy(cell));
    fail_check_once(cell);
    wait_for("the instance is healthy again", || is_healthy(cell));
    true
}

pub fn fail_check_once(cell: &Cell) {
    fs::write(cell.file("broken"), "").expect("a file");
    wait_for("the failing instance is not listed as healthy", || !is_healthy(cell));
    fs::remove_file(cell.file("broken")).expect("it exists");
}

fn prints_instance(cell: &Cell) -> bool {
    cell.store.put(&format!("/services/{}/a", cell.name), &json!({"address": cell.marker()}).to_string());
    cell.has_printed(&cell.marker())
}

/// The instance is registered only once. After that, the agent must keep it in the list.
fn serves_list(cell: &Cell) -> bool {
    if !cell.file("registered").exists() {
        let request =
            Request::new("agent", "PUT", "/v1/agent/service/register").json(&json!({"Name": cell.name}));
        if !ask_agent(cell, request).is_ok_and(|response| response.contains(" 200 OK")) {
            return false;
        }
        fs::write(cell.file("registered"), "").expect("a file");
    }
    let other = json!({"address": cell.marker(), "health": "critical"});
    cell.store.put(&format!("/services/{}/other", cell.name), &other.to_string());
    let request = Request::new("agent", "GET", &format!("/api/v1/services/{}", cell.name));
    is_healthy(cell)
        && ask_agent(cell, request)
            .is_ok_and(|list| list.contains(&cell.marker()) && list.contains("healthy"))
}

fn ask_agent(cell: &Cell, request: Request) -> io::Result<String> {
    let token = fs::read_to_string(cell.file("agent.tenure/tokens/app"))?;
    let (mut stream, mut response) = (UnixStream::connect(cell.file("agent.sock"))?, String::new());
    stream.set_read_timeout(Some(WAIT_TIMEOUT))?;
    stream.write_all(&request.header("Tenure-Token", token.trim()).bytes())?;
    stream.read_to_string(&mut response).map(|_| response)
}

fn prints_config(cell: &Cell) -> bool {
    cell.publish_marker();
    cell.has_printed(&cell.marker())
}

fn reloads_config(cell: &Cell) -> bool {
    cell.publish_marker();
    has_copied_marker(cell)
}

fn prints_key(cell: &Cell) -> bool {
    cell.store.claim_for_rival(&cell.name, &cell.marker());
    cell.has_printed(&cell.marker())
}

fn renews_lease(cell: &Cell) -> bool {
    assert!(cell.store.has_lease(cell.lease), "the lease has expired");
    cell.has_printed("kept alive")
}

fn prints_lease(cell: &Cell) -> bool {
    let lease = LeaseId(cell.lease.0 + cell.round);
    cell.store.grant_again(lease);
    cell.has_printed(&lease.to_string())
}

fn has_copied_marker(cell: &Cell) -> bool {
    fs::read_to_string(cell.file("copy")).is_ok_and(|copy| copy.contains(&cell.marker()))
}

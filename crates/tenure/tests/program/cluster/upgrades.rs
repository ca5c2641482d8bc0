//! Upgrades and downgrades, one member at a time, and formats that are held until the upgrade is finished.

use std::{
    thread::sleep,
    time::{Duration, Instant},
};

use tenure_client::{Client, Options, Watch};
use tokio::runtime::Runtime;

use super::{check_version, load::LoadOptions};
use crate::harness::{
    Agent, Cluster, Endpoints, Process, QUICK, Server, Signal, Version, done, program, wait_for,
};

const STEP_PAUSE: Duration = Duration::from_millis(500);

/// The program that `TENURE_OLD` names, or else the current one.
fn old() -> Version {
    std::env::var_os("TENURE_OLD")
        .map_or_else(Version::current, |program| Version { program: program.into(), flags: Vec::new() })
}

/// A single server of this version writes the oldest format of log entries.
fn with_oldest_format(version: Version) -> Version {
    Version { flags: vec!["--announce-oldest-format".to_owned()], ..version }
}

fn upgrade_and_downgrade(cluster: &mut Cluster) {
    let (old, held, new) = (old(), holding(), Version::current());
    let upgrade_and_back = [(0, &new), (1, &new), (1, &old), (0, &old)];
    let hold_and_back = [(2, &held), (0, &held), (1, &held), (0, &old), (1, &old), (2, &old)];
    let upgrade = [(2, &new), (0, &new), (1, &new)];
    for (at, version) in upgrade_and_back.into_iter().chain(hold_and_back).chain(upgrade) {
        cluster.change(at, version);
        cluster.leader();
        sleep(STEP_PAUSE);
        // On loopback, a cluster can make progress although such messages keep closing its connections.
        for log in (0..cluster.members.len()).map(|at| cluster.log(at)) {
            assert!(!log.contains("this version does not support"), "{log}");
        }
    }
    wait_for("the upgrade has finished", || cluster.run(&FINISH).1.starts_with("nothing to finish"));
}

#[test]
fn upgrades_and_downgrades_lose_no_write() {
    check_version(&old(), LoadOptions::default(), |cluster, _| upgrade_and_downgrade(cluster));
}

#[test]
fn upgrades_and_downgrades_lose_no_lock() {
    let mut cluster = Cluster::start_as(&old(), 3, &QUICK);
    let endpoints = format!("--endpoints={}", cluster.endpoints());
    let lock = |version: &Version, name| {
        let arguments = [&endpoints, "lock", "run", name, "--", "sh", "-c", "echo held; exec sleep 600"];
        Process::start(program(&version.program, &arguments))
    };
    let versions = [old(), Version::current()];
    let mut holders = [lock(&versions[0], "a"), lock(&versions[1], "b")];
    for holder in &holders {
        holder.stdout.wait_for("held");
    }
    let waiters = [lock(&versions[1], "a"), lock(&versions[0], "b")];
    upgrade_and_downgrade(&mut cluster);
    for (holder, waiter) in holders.iter_mut().zip(&waiters) {
        assert!(holder.is_running() && waiter.stdout.text().is_empty(), "{}", holder.stderr.text());
        holder.signal(Signal::TERM);
        waiter.stdout.wait_for("held");
    }
}

const HOLD: &str = "--hold-formats";
const FINISH: [&str; 2] = ["upgrade", "finish"];
/// A command that needs format 8.
const NEW_FEATURE: [&str; 3] = ["cache", "allow", "k/"];

fn holding() -> Version {
    Version { flags: vec![HOLD.to_owned()], ..Version::current() }
}

/// Waits until the command fails with this text. Members may still be connecting.
#[track_caller]
fn refuses(cluster: &Cluster, command: &[&str], text: &str) {
    wait_for(text, || {
        let (_, said) = cluster.fails(command);
        said.contains(text).then_some(()).ok_or(said)
    });
}

#[track_caller]
fn assert_held(cluster: &Cluster) {
    refuses(cluster, &NEW_FEATURE, "run `tenure upgrade finish`");
    wait_for("status tells it", || cluster.run(&["status"]).2.contains("previous version are held"));
    assert_eq!(cluster.json(&["status"])["formats_held"], true);
}

#[test]
fn a_single_server_and_its_backups_go_back_until_the_upgrade_is_finished() {
    let (old, new) = (with_oldest_format(old()), holding());
    let mut cluster = Cluster::start_as(&old, 1, &QUICK);
    cluster.change(0, &new);
    cluster.done(&["put", "k", "held", "--ttl", "1h"]);
    cluster.done(&["lock", "run", "a", "--", "true"]);
    assert_held(&cluster);
    let backup = cluster.file("backup");
    cluster.done(&["snapshot", "save", backup.to_str().expect("text")]);
    done(
        program(&old.program, &["snapshot", "restore", "--data-dir"])
            .arg(cluster.file("restored"))
            .arg(&backup),
    );
    cluster.change(0, &old);
    assert!(cluster.done(&["get", "k"]).contains("held"));

    cluster.change(0, &new);
    cluster.restore(&backup, &[]);
    assert_held(&cluster);
    assert!(cluster.done(&FINISH).starts_with("upgrade finished"));
    assert!(cluster.done(&FINISH).starts_with("nothing to finish"));
}

/// A member of `a24bf995` sends no heartbeats, so the agent must poll it.
#[test]
fn an_agent_of_a_large_fleet_stays_current_on_an_old_member() {
    let old = with_oldest_format(old());
    let mut cluster = Cluster::start_as(&old, 1, &QUICK);
    cluster.change(0, &holding());
    let runtime = Runtime::new().unwrap();
    let crowd = Client::new([cluster.endpoints()], Options::default()).unwrap();
    let _watchers = Vec::from_iter((0..40).map(|_| runtime.block_on(crowd.watch(Watch::key("k"))).unwrap()));
    let agent = Agent::start(&cluster, &[]);
    let wait_until_confirmed = || {
        let began = Instant::now();
        wait_for("the list is confirmed", || {
            began.elapsed().as_secs_f64() > agent.metric("list_age_seconds")
        });
    };
    wait_until_confirmed();
    cluster.change(0, &old);
    wait_until_confirmed();
}

#[test]
fn an_upgrade_is_not_finished_while_a_member_hangs() {
    let mut cluster = Cluster::start_as(&with_oldest_format(Version::current()), 1, &QUICK);
    cluster.change(0, &holding());
    cluster.add();
    let hung = cluster.add();
    assert_held(&cluster);
    cluster.pause(hung);
    // By the time that this gives up, the leader has missed the member for an election timeout.
    cluster.members[hung].fails(&["get", "k", "--command-timeout=2s"]);
    refuses(&cluster, &FINISH, "(n3) runs an older version or is unreachable");
    cluster.resume(hung);
    wait_for("the upgrade is finished", || cluster.run(&FINISH).0 == Some(0));
    wait_for("new features work", || cluster.members[hung].run(&NEW_FEATURE).0 == Some(0));
}

#[test]
fn an_older_member_is_refused_by_name() {
    let mut cluster = Cluster::start_durable(3, &QUICK);
    cluster.stop(2);
    cluster.launch(2, &["--announce-oldest-format"]);
    let member = &cluster.members[2];
    cluster.wait_for(0, &format!("member {:016x} ({}) runs an older version", member.id, member.peer_url));
    wait_for("the others go on", || cluster.members[0].run(&NEW_FEATURE).0 == Some(0));
}

#[test]
fn a_new_cluster_holds_nothing_and_only_root_finishes_upgrades() {
    let server = Server::start_with(&[HOLD]);
    server.done(&NEW_FEATURE);
    server.add_users(&[]);
    assert!(server.user("ann").fails(&FINISH).1.contains("permission denied"));
    assert_eq!(server.user("ann").json(&["status"])["members"][0]["version"], env!("CARGO_PKG_VERSION"));
    assert!(server.user("root").done(&FINISH).starts_with("nothing to finish"));
}

#[test]
fn a_backup_after_writes_with_ids_has_the_format_of_the_previous_version() {
    /// After the head of the file, and the lengths and the key of the first row.
    const FORMAT_OFFSET: usize = 18;
    let mut cluster = Cluster::start_as(&Version::current(), 1, &QUICK);
    cluster.done(&["put", "k", "saved", "--ttl", "1h"]);
    let backup = cluster.file("backup");
    cluster.done(&["snapshot", "save", backup.to_str().expect("text")]);
    assert_eq!(std::fs::read(&backup).expect("it was saved")[FORMAT_OFFSET], 7);
    cluster.restore(&backup, &[]);
    assert!(cluster.done(&["get", "k"]).contains("saved"));
}

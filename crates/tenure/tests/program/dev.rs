//! Tests the development server with its demo (`tenure dev --demo`), and as a local cluster (`--members`).

use std::{
    fs,
    net::{TcpListener, TcpStream},
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

use tempfile::TempDir;

use crate::harness::{Process, Request, Signal, is_alive, output_of, program, send_signal, tenure, wait_for};

const DEV: [&str; 4] = ["dev", "--port=0", "--agent-port=0", "--dns-port=0"];
const SMALL: [&str; 3] = ["--wal-segment-bytes=1048576", "--wal-spare-segments=0", "--ballast-bytes=0"];

struct Dev {
    process: Process,
    welcome: String,
    /// Contains the temporary files, because a killed `dev` cannot delete them.
    scratch: TempDir,
}

/// A row of the welcome.
struct Member {
    name: String,
    endpoint: String,
    id: u32,
    restart: String,
}

impl Dev {
    fn start(flags: &[&str]) -> Dev {
        let scratch = tempfile::tempdir().expect("a directory");
        let process = Process::start(tenure(&DEV).args(SMALL).args(flags).env("TMPDIR", scratch.path()));
        process.stdout.wait_for("Ctrl-C stops it.");
        Dev { welcome: process.stdout.text(), process, scratch }
    }

    /// The text of the welcome between two others.
    fn between(&self, before: &str, after: &str) -> &str {
        let rest = self.welcome.split_once(before).unwrap_or_else(|| panic!("{}", self.welcome)).1;
        rest.split_once(after).expect("the end of the text").0
    }

    fn members(&self) -> Vec<Member> {
        let member = |line: &str| {
            let (start, rest) = line.split_once("kill -9 ")?;
            let ((name, endpoint), (id, restart)) = (start.trim().split_once(' ')?, rest.split_once(' ')?);
            let [name, endpoint, restart] = [name, endpoint, restart].map(|text| text.trim().to_owned());
            Some(Member { name, endpoint, id: id.parse().expect("a process ID"), restart })
        };
        self.welcome.lines().filter_map(member).collect()
    }

    /// Repeats a command until it succeeds, and its output meets the condition.
    #[track_caller]
    fn until(&self, command: &str, condition: impl Fn(&str) -> bool) -> String {
        until(self.between("listens on ", ", with"), command, condition)
    }

    #[track_caller]
    fn shows(&self, command: &str, text: &str) -> String {
        self.until(command, |output| output.contains(text))
    }

    #[track_caller]
    fn run(&self, command: &str) -> String {
        self.shows(command, "")
    }

    fn stop(&mut self) {
        let mut folders = fs::read_dir(&self.scratch).expect("it exists").flatten();
        assert!(!folders.any(|folder| folder.path().join("copy").exists()), "the agent saves no secrets");
        self.process.signal(Signal::TERM);
        assert_eq!(self.process.wait().code(), Some(0));
        assert_eq!(fs::read_dir(&self.scratch).expect("it exists").count(), 0, "temporary data is deleted");
    }
}

impl Member {
    /// Runs the printed command in another directory.
    fn restart(&self) -> Process {
        Process::start(program("sh", &["-c", &format!("exec {}", self.restart)]).current_dir("/"))
    }
}

#[track_caller]
fn until(endpoints: &str, command: &str, condition: impl Fn(&str) -> bool) -> String {
    wait_for(command, || {
        let output = output_of(tenure(&["--endpoints", endpoints]).args(command.split(' ')));
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        if output.status.success() && condition(&text) { Ok(text) } else { Err(format!("{output:?}")) }
    })
}

/// The words of the first line that contains the text.
fn row<'a>(table: &'a str, text: &str) -> Vec<&'a str> {
    table.lines().find(|line| line.contains(text)).unwrap_or_default().split_whitespace().collect()
}

#[track_caller]
fn assert_refused(flags: &[&str], code: i32, message: &str) {
    let output = output_of(tenure(&DEV).args(flags));
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains(message), "{output:?}");
}

fn data_dir(path: &Path) -> String {
    format!("--data-dir={}", path.display())
}

#[test]
fn the_demo_runs_a_shop_in_which_things_go_wrong() {
    let mut dev = Dev::start(&["--demo"]);
    let agent = dev.between("The agent listens on ", ",");
    assert_eq!(dev.welcome.lines().nth(1), Some(format!("Console: {agent}/ui/").as_str()));

    dev.shows("service get payments", "503 Service Unavailable");
    dev.shows("service get search", "late");
    dev.shows("service get orders", "maintenance");
    let storefront = dev.until("service get storefront", |table| table.matches("healthy").count() == 3);
    Request::new(row(&storefront, "canary")[2], "GET", "/health").send().ok();

    dev.until("lock ls", |table| row(table, "locks/billing").last() == Some(&"3"));
    dev.shows("lock ls", "leaders/mailer");
    dev.shows("lease ls", "importer@node-1/batch-");
    dev.shows("config get shop-production", "bob: flash sale");
    dev.shows("config history shop", "launch gift cards");
    dev.shows("session ls bob --namespace=shop", "Chrome");
    dev.shows("session ls bob --namespace shop", "Chrome");
    dev.shows("get shop/assets/pixel.gif --value-only", "GIF89a");
    dev.shows("get -p shop/carts/", "shop/carts/");
    dev.shows("cron ls", "inventory@node-");
    dev.shows("lease ls", "shop/tills/till-1");
    dev.shows("lease ls --ended", "shop/tills/till-4");
    dev.shows("explain shop/tills/till-4", "because its lease expired");

    // On a busy machine, a lease can also expire before its first renewal.
    dev.until("lease ls --ended --holder indexer@node-3 -o name", |ids| {
        ids.lines().any(|id| dev.run(&format!("lease explain {id}")).contains("disconnected"))
    });
    dev.stop();
}

#[test]
fn the_demo_recovers_when_its_leases_and_keys_are_removed() {
    let dev = Dev::start(&["--demo", "--no-agent"]);
    dev.shows("config ls", "shop-production");
    dev.shows("service get storefront", "storefront-3");
    dev.run("service deregister storefront storefront-3");
    let holders = ["billing@node-1", "importer@node-1 ", "warehouse@node-1", "orders/orders-1"];
    let old = dev.until("lease ls", |table| holders.iter().all(|holder| table.contains(holder)));
    for holder in holders {
        dev.run(&format!("lease revoke {}", row(&old, holder)[0]));
    }
    dev.run("del -p /config");
    for holder in holders {
        dev.until("lease ls", |new| row(new, holder).first().is_some_and(|id| *id != row(&old, holder)[0]));
    }
    dev.shows("service get storefront", "storefront-3");
    dev.shows("config get shop-production", "flash sale");
}

#[test]
fn the_demo_does_not_overwrite_the_data_of_the_user() {
    let dir = tempfile::tempdir().unwrap();
    let mut dev = Dev::start(&[&data_dir(dir.path()), "--no-agent"]);
    let keys =
        ["shop/banner", "shop/stock/grinder", "/services/orders/orders-1", "/cron-jobs/sync-inventory"];
    for key in keys {
        dev.run(&format!("put {key} mine"));
    }
    dev.run("config set shop-production checkout.rate_limit 1");
    let set = dev.run("config get shop-production");
    dev.stop();

    let dev = Dev::start(&[&data_dir(dir.path()), "--no-agent", "--demo", "--log-level=info"]);
    for name in ["job sync-inventory", "set shop-production"] {
        dev.process.stderr.wait_for(&format!("{name} belongs to another program"));
    }
    dev.shows("get -p shop/stock/", "oolong");
    dev.shows("get -p /maintenance/", "orders-3");
    for key in keys {
        assert_eq!(dev.run(&format!("get {key} --value-only")), "mine\n", "{key}");
    }
    assert_eq!(dev.run("config get shop-production"), set);
}

#[test]
fn the_printed_commands_kill_and_restart_a_member_while_the_agent_and_the_demo_continue() {
    let mut dev = Dev::start(&["--members", "3", "--demo"]);
    let members = dev.members();
    assert_eq!(members.len(), 3, "{}", dev.welcome);
    dev.run("put before 1");
    let agent = dev.between("The agent listens on http://", ",").to_owned();
    let mut restarted = Vec::new();
    for member in &members {
        send_signal(member.id, Signal::KILL);
        let report = format!("Member {} (process {}) was killed by signal 9", member.name, member.id);
        dev.process.stderr.wait_for(&report);

        let carts = dev.run("get -p shop/carts/ --keys-only");
        dev.until("get -p shop/carts/ --keys-only", |now| {
            now.split_whitespace().any(|key| key.starts_with("shop/") && !carts.contains(key))
        });
        let service = format!(r#"{{"Name": "without-{}"}}"#, member.name);
        Request::new(&agent, "PUT", "/v1/agent/service/register").body(service).send();
        dev.shows("service ls", &format!("without-{}", member.name));

        let process = member.restart();
        dev.process.stderr.wait_for(&format!(
            "Member {} runs again. To kill it: kill -9 {}",
            member.name,
            process.id()
        ));
        until(&member.endpoint, "get before --value-only", |value| value == "1\n");
        restarted.push(process);
    }
    let mut first = restarted.remove(0);
    first.kill();
    dev.process.stderr.wait_for(&format!("Member n1 (process {}) has exited", first.id()));

    dev.stop();
    for mut process in restarted {
        assert_eq!(process.wait().code(), Some(0), "dev stops restarted members");
    }
}

#[test]
fn members_end_with_dev_even_if_they_are_paused_or_it_is_killed() {
    // Only Linux ends the children of a process that is killed.
    for signal in [Signal::INT].into_iter().chain((!cfg!(feature = "portable")).then_some(Signal::KILL)) {
        let mut dev = Dev::start(&["--members=2", "--no-agent"]);
        let members = dev.members();
        assert!(members.len() == 2 && members.iter().all(|member| is_alive(member.id)));
        send_signal(members[0].id, Signal::STOP);
        dev.process.signal(signal);
        assert_eq!(dev.process.wait().success(), signal == Signal::INT);
        wait_for("the members have ended", || !members.iter().any(|member| is_alive(member.id)));
    }
}

#[test]
fn a_cluster_keeps_its_data_and_its_size_in_a_data_directory() {
    let parent = tempfile::tempdir().unwrap();
    let dir: PathBuf = parent.path().join("it's a directory");
    let flags = ["--members=3", "--no-agent", "--max-request-bytes=2048", &data_dir(&dir)];
    let mut dev = Dev::start(&flags);
    dev.run("put kept yes");
    for member in dev.members() {
        let output = output_of(tenure(&["--endpoints", &member.endpoint, "put", "large", &"x".repeat(4096)]));
        assert!(String::from_utf8_lossy(&output.stderr).contains("too large"), "{output:?}");
    }
    assert_refused(&flags, 1, "another `tenure dev` probably uses it");
    dev.stop();

    assert_refused(
        &["--members=5", &data_dir(&dir)],
        2,
        "has a cluster of 3 members, not 5; use --members 3",
    );
    assert_refused(&[&data_dir(&dir)], 2, "has a cluster of 3 members, not 1");
    let mut alone = dev.members()[1].restart();
    alone.stderr.wait_for("opened");
    assert_refused(&flags, 1, &format!("n2 is still running; stop it with `kill {}`", alone.id()));
    alone.kill();

    let mut dev = Dev::start(&flags);
    assert_eq!(dev.run("get kept --value-only"), "yes\n");
    dev.stop();

    // A majority is enough.
    fs::write(dir.join("n3/identity"), "damaged").unwrap();
    let mut dev = Dev::start(&flags);
    assert!(dev.process.stderr.wait_for("Member n3").contains("identity"));
    assert_eq!(dev.run("get kept --value-only"), "yes\n");
    dev.stop();
    fs::write(dir.join("n2/identity"), "damaged").unwrap();
    assert_refused(&flags, 1, "too many members have exited");
}

#[test]
fn a_cluster_writes_its_audit_log_to_standard_output() {
    let mut dev = Dev::start(&["--members=2", "--no-agent", "--audit-log=stdout"]);
    dev.run("put audited yes");
    assert!(dev.process.stdout.wait_for("audited").contains("KV/Put"));
    dev.stop();
}

#[test]
fn clusters_that_cannot_work_are_refused() {
    for count in ["0", "10", "-1", "three", ""] {
        assert_refused(&["--members", count], 2, "use a number from 1 to 9");
    }
    for (flag, value) in
        [("--listen-client-urls", "http://127.0.0.1:0"), ("--initial-cluster", "a=b"), ("--name", "a")]
    {
        assert_refused(&["--members=3", flag, value], 2, &format!("{flag} cannot be used with --members"));
    }
    assert_refused(&["--members=3", "--max-txn-ops=many"], 2, "--max-txn-ops");
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = format!("--port={}", taken.local_addr().unwrap().port());
    assert_refused(&["--members=3", &port], 1, "choose another with --port");

    let dir = tempfile::tempdir().unwrap();
    let mut single = Dev::start(&["--members=1", "--no-agent", &data_dir(&dir.path().join("single"))]);
    assert!(single.members().is_empty());
    single.stop();
    assert_refused(&["--members=3", &data_dir(&dir.path().join("single"))], 2, "the data of a single server");
    assert_refused(&["--members=3", &data_dir(dir.path())], 2, "is not empty");
}

#[test]
fn a_restart_need_not_wait_for_the_name_of_the_node() {
    let data = tempfile::tempdir().expect("a directory");
    for _ in 0..2 {
        let mut dev = Dev::start(&[&format!("--data-dir={}/data", data.path().display())]);
        let agent = dev.between("The agent listens on http://", ",");
        assert_eq!(Request::new(agent, "GET", "/v1/agent/self").send().json()["Config"]["Version"], "1.22.0");
        Request::new(agent, "PUT", "/v1/session/create").body("{}").send().ok();
        dev.stop();
    }
}

#[test]
fn the_agent_leaves_although_the_cluster_is_slow() {
    let data = tempfile::tempdir().expect("a directory");
    let flags = ["--members=2", &format!("--data-dir={}/data", data.path().display())];
    let start = || {
        let dev = Dev::start(&flags);
        let agent = dev.between("The agent listens on http://", ",");
        Request::new(agent, "PUT", "/v1/session/create").body("{}").send().ok();
        dev
    };
    let mut dev = start();
    let members = dev.members();
    members.iter().for_each(|member| send_signal(member.id, Signal::STOP));
    dev.process.signal(Signal::TERM);
    thread::sleep(Duration::from_millis(2500));
    members.iter().for_each(|member| send_signal(member.id, Signal::CONT));
    assert_eq!(dev.process.wait().code(), Some(0));
    start().stop();
}

#[test]
fn dev_warns_if_the_agent_cannot_leave() {
    let data = tempfile::tempdir().expect("a directory");
    let mut dev = Dev::start(&["--members=2", &format!("--data-dir={}/data", data.path().display())]);
    send_signal(dev.members()[0].id, Signal::KILL);
    dev.process.stderr.wait_for("was killed by signal 9");
    dev.stop();
    dev.process.stderr.wait_for("the agent cannot leave: too few members are running");
}

#[test]
fn a_second_signal_ends_the_wait_for_the_agent_to_leave() {
    let data = tempfile::tempdir().expect("a directory");
    let data_dir = format!("--data-dir={}/data", data.path().display());
    let mut dev = Dev::start(&["--listen-peer-urls=http://127.0.0.1:0", &data_dir]);
    let agent = dev.between("The agent listens on http://", ",");
    Request::new(agent, "PUT", "/v1/session/create").body("{}").send().ok();
    // The new member never answers, so the cluster loses its quorum.
    let silent = TcpListener::bind("127.0.0.1:0").expect("a free port");
    dev.run(&format!("member add n2 --yes --peer-urls=http://{}", silent.local_addr().expect("it is bound")));
    wait_for("dev exits", || {
        dev.process.signal(Signal::TERM);
        !dev.process.is_running()
    });
    assert_eq!(dev.process.wait().code(), Some(1));
    dev.process.stderr.wait_for("exiting at once");
    assert_eq!(dev.process.stderr.find("the agent cannot leave"), None);
}

#[test]
fn the_welcome_has_the_xds_address_even_if_the_given_port_is_taken() {
    let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let given = taken.local_addr().expect("it is bound").to_string();
    for members in ["--members=1", "--members=2"] {
        let mut dev = Dev::start(&["--xds", &given, members]);
        let address = dev.between("It serves xDS on ", ".\n");
        assert_ne!(address, given);
        TcpStream::connect(address).expect("it listens");
        dev.stop();
    }
}

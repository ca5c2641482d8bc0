//! `tenure pool`, with real commands.

use crate::harness::{
    Endpoints, Process, Server, Signal, TENURE, is_alive, is_stopped, program, run, send_signal, wait_for,
};

/// Each command prints its slot and its process ID.
const WORK: &str = "echo $TENURE_SLOT $$; exec sleep 600";

fn worker(server: &Server, words: &str, script: &str) -> Process {
    let mut command = server.command(&["pool", "run", "--ttl=1h"]);
    Process::start(command.args(words.split(' ')).args(["--", "sh", "-c", script]))
}

/// The slots and process IDs of the next commands that start.
fn started(worker: &Process, count: usize) -> Vec<(u32, u32)> {
    let parse =
        |line: String| line.split_once(' ').and_then(|(slot, id)| slot.parse().ok().zip(id.parse().ok()));
    let mut all = Vec::from_iter((0..count).map(|_| parse(worker.stdout.line()).expect("two numbers")));
    all.sort_unstable();
    all
}

#[test]
fn commands_move_with_their_slots() {
    let server = Server::start();
    let mut first = worker(&server, "a --slots 2 --address 10.0.0.1", WORK);
    let [(0, kept), (1, moved)] = started(&first, 2)[..] else { panic!("it has both slots") };
    let second = worker(&server, "a --name two", WORK);
    assert_eq!(started(&second, 1)[0].0, 1);
    assert!(is_alive(kept) && !is_alive(moved));
    let table = server.done(&["pool", "show", "a"]);
    let rows = Vec::from_iter(
        table.lines().skip(1).map(|row| Vec::from_iter(row.split_whitespace().skip(2)).join(" ")),
    );
    assert_eq!(rows, ["- 10.0.0.1 active 0", "two - active 1"]);
    assert_eq!(server.done(&["pool", "ls", "-o", "name"]), "a\n");

    first.signal(Signal::TERM);
    assert!(first.wait().success() && !is_alive(kept));
    let [(0, broken)] = started(&second, 1)[..] else { panic!("it has the other slot") };
    server.done(&["lock", "break", "/pools/a/slots/0"]);
    second.stderr.wait_for("slot 0 is lost");
    wait_for("its command is killed", || !is_alive(broken));
    assert_eq!(started(&second, 1)[0].0, 0);
}

#[test]
fn a_command_that_exits_is_started_again_unless_it_has_an_id() {
    let server = Server::start();
    let share = worker(&server, "a --slots 1", "echo $TENURE_SLOT $TENURE_TOKEN; exit 3");
    let [first, second] = started(&share, 2)[..] else { panic!("it has started twice") };
    assert_eq!(first, second, "it keeps its token");
    share.stderr.wait_for("has exited with code 3");
    assert_eq!(worker(&server, "ids --slots 4 --one", "exit 7").wait().code(), Some(7));
    assert_eq!(server.done(&["lock", "ls", "-o", "name"]), "/pools/a/slots/0\n");
}

#[test]
fn a_signal_does_not_interrupt_the_cleanup_of_commands() {
    let server = Server::start();
    let script =
        "trap 'kill $!; sleep 0.3; echo cleanup $?; exit' TERM; sleep 600 & echo $TENURE_SLOT $$; wait";
    let mut stopped = worker(&server, "a --slots 2", script);
    started(&stopped, 2);
    stopped.signal(Signal::TERM);
    assert_eq!([stopped.stdout.line(), stopped.stdout.line()], ["cleanup 0"; 2]);
    assert!(stopped.wait().success());

    let mut killed = worker(&server, "a", WORK);
    started(&killed, 2);
    killed.signal(Signal::USR1);
    assert_eq!(killed.wait().code(), Some(128 + Signal::USR1.as_raw()));
}

#[test]
fn many_slots_need_no_higher_limit_of_files_and_fit_a_row() {
    let server = Server::start();
    let script = r#"ulimit -Sn 64; exec "$0" --endpoints "$1" pool run a --slots 8 --ttl 1h -- sh -c "$2""#;
    let work = "echo $TENURE_SLOT $(ulimit -Sn); exec sleep 600";
    let worker = Process::start(program("sh", &["-c", script, TENURE, &server.endpoints(), work]));
    assert_eq!(started(&worker, 8), Vec::from_iter((0..8).map(|slot| (slot, 64))));
    let row = server.done(&["lock", "who", "/pools/a/slots/7"]);
    assert!(row.contains("  /pools/a/slots/7, ") && row.contains(", 3 more "), "{row}");
    assert!(server.done(&["lease", "explain", "/pools/a/slots/7"]).contains(" and 3 more"));
}

#[test]
fn mistakes_have_their_exit_codes() {
    let server = Server::start();
    server.done(&["pool", "set", "a", "--slots", "2"]);
    server.done(&["pool", "set", "busy", "--slots", "1"]);
    let busy = worker(&server, "busy", WORK);
    started(&busy, 1);
    server.done(&["pool", "set", "locked", "--slots", "1"]);
    let locker = server.spawn(&["lock", "run", "/pools/locked/slots/0", "--ttl=1h", "--", "sleep", "600"]);
    locker.stderr.wait_for("acquired");
    for (words, code, text) in [
        ("rm locked", 4, "locked slots"),
        ("run a --slots 3 -- true", 4, "has 2 slots, not 3"),
        ("run b -- true", 3, "does not exist"),
        ("run a -- /nowhere", 127, "cannot run /nowhere"),
        ("run a/b --slots 1 -- true", 2, "slash"),
        ("set a --slots 65537", 2, "65536"),
        ("set b --return-delay 1s", 3, "does not exist"),
        ("show b", 3, "does not exist"),
        ("rm b", 3, "does not exist"),
        ("rm busy", 4, "still has workers"),
    ] {
        let (found, _, errors) = run(server.command(&["pool"]).args(words.split(' ')));
        assert!(found == Some(code) && errors.contains(text), "{words}: {found:?} {errors}");
    }
    server.done(&["pool", "rm", "a"]);
    assert_eq!(server.done(&["pool", "ls", "-o", "name"]), "busy\nlocked\n");
}

#[test]
#[cfg_attr(feature = "portable", ignore = "only Linux proves that a process has exited")]
fn the_lease_of_a_killed_worker_ends_after_all_its_commands() {
    let server = Server::start();
    let mut worker = worker(&server, "a --slots 2", "echo $PPID $$; exec sleep 600");
    let [(_, killed), (supervisor, survivor)] = started(&worker, 2)[..] else { panic!("it has both slots") };
    // A running worker would wake the supervisor.
    worker.signal(Signal::STOP);
    wait_for("the worker is paused", || is_stopped(worker.id()));
    send_signal(supervisor, Signal::STOP);
    wait_for("the supervisor is paused", || is_stopped(supervisor));
    worker.kill();
    wait_for("the other command is gone", || !is_alive(killed));
    let held_count = || server.done(&["lock", "ls", "-o", "name"]).lines().count();
    assert!(held_count() == 2 && is_alive(survivor));

    send_signal(supervisor, Signal::CONT);
    wait_for("the slots are free", || held_count() == 0);
    assert!(!is_alive(survivor));
}

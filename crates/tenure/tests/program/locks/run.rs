//! The `lock` commands.

mod history;
mod holders;
mod nested;
mod waiting;

use crate::harness::{Endpoints, Process, Server, Signal, TENURE, is_alive, wait_for};

/// Runs a shell script under the lock `a`. Also returns the ID of a background process that the shell starts first.
fn holding(server: &Server, script: &str, more: &[&str]) -> (Process, u32) {
    let script = format!("sleep 1000 & echo $!; {script}");
    let holder = server.spawn(&[&["lock", "run", "a"], more, &["--", "sh", "-c", &script]].concat());
    let process = holder.stdout.line().parse().expect("a process ID");
    // Until then, it is a copy of the shell.
    let name = format!("/proc/{process}/comm");
    wait_for("`sleep` runs", || std::fs::read_to_string(&name).is_ok_and(|name| name == "sleep\n"));
    (holder, process)
}

#[test]
fn a_quiet_run_prints_only_problems() {
    let server = Server::start();
    assert_eq!(
        server.run(&["lock", "run", "a", "--quiet", "--", "true"]),
        (Some(0), String::new(), String::new())
    );
    let _holder = holding(&server, "sleep 1000", &[]);
    let (code, said) = server.fails(&["lock", "run", "a", "-q", "--wait=1s", "--", "true"]);
    assert!(code == 124 && said.contains("error: waited 1s") && !said.contains("waiting for a"), "{said}");
}

#[test]
fn a_command_runs_while_the_lock_is_held_and_gives_its_exit_code() {
    let server = Server::start();
    let script = "echo $TENURE_LOCK $TENURE_TOKEN $TENURE_LEASE; exit 7";
    let (code, out, said) = server.run(&["lock", "run", "a", "--", "sh", "-c", script]);
    assert_eq!((code, said.as_str()), (Some(7), "acquired a, token 2\n"));
    assert!(out.starts_with("a 2 ") && out.trim().len() == 20, "{out}");
    let (code, _, said) = server.run(&["lock", "who", "a"]);
    assert_eq!((code, said.as_str()), (Some(3), "error: a is free\n"));
    assert_eq!(server.run(&["lock", "run", "a", "--", "sh", "-c", "kill -9 $$"]).0, Some(128 + 9));
    assert_eq!(server.run(&["lock", "run", "a", "--", "no-such-program"]).0, Some(127));
}

#[test]
fn a_transaction_of_the_command_depends_on_the_lock() {
    let server = Server::start();
    let txn = format!("{TENURE} --endpoints {} txn", server.endpoint);
    let pay =
        format!(r#"printf 'create("%s") = "%s"\n\nput b paid\n\n' "$TENURE_KEY" "$TENURE_TOKEN" | {txn}"#);
    assert_eq!(server.run(&["lock", "run", "a", "--", "sh", "-c", &pay]).0, Some(0));
    let late = format!("TENURE_TOKEN=1; {pay}");
    assert_eq!(server.run(&["lock", "run", "a", "--", "sh", "-c", &late]).0, Some(4));
}

/// Programs with etcd's client often use such names.
#[test]
fn the_name_of_a_lock_may_end_with_a_slash() {
    let server = Server::start();
    let who = format!("{TENURE} --endpoints {} lock who a/", server.endpoint);
    assert_eq!(server.run(&["lock", "run", "a/", "--", "sh", "-c", &who]).0, Some(0));
    assert_eq!(
        server.run(&["lock", "who", "a/"]),
        (Some(3), String::new(), "error: a/ is free\n".to_owned())
    );
    assert_eq!(server.run(&["lock", "run", "", "--", "true"]).0, Some(2));
}

#[test]
fn a_waiter_sees_who_holds_the_lock_and_can_give_up_or_take_it() {
    let server = Server::start();
    let (mut holder, _) = holding(&server, "sleep 1000", &["--holder", "one"]);
    let mut waiter = server.spawn(&["lock", "run", "a", "--", "true"]);
    let said = waiter.stderr.line();
    assert!(
        said.starts_with("waiting for a: held by one, whose lease is ") && said.ends_with("; you are 2nd"),
        "{said}"
    );
    waiter.signal(Signal::TERM);
    waiter.wait();
    let (code, out, _) = server.run(&["lock", "run", "a", "--wait", "500ms", "--", "true"]);
    assert_eq!((code, out.as_str()), (Some(124), ""));
    assert_eq!(server.run(&["lock", "run", "a", "--wait", "0s", "--", "true"]).0, Some(124));
    assert_eq!(server.run(&["lock", "ls", "-o", "name"]).1, "a\n");
    assert!(server.run(&["lock", "who", "a"]).1.contains("  one  "));

    let (code, out, _) = server.run(&["lock", "break", "a"]);
    assert!(code == Some(0) && out.starts_with("took a from lease ") && out.ends_with(" of one\n"), "{out}");
    assert_eq!(holder.wait().code(), Some(75));
    assert_eq!(server.run(&["lock", "break", "a"]).0, Some(3));
}

#[test]
fn nothing_that_the_command_has_started_outlives_a_lost_lock() {
    let server = Server::start();
    // The lock is taken away.
    let (mut lost, process) = holding(&server, "trap '' TERM; wait", &[]);
    server.run(&["lock", "break", "a"]);
    assert_eq!(lost.wait().code(), Some(75));
    assert!(!is_alive(process), "{}", lost.stderr.rest());

    // The program itself is killed.
    let (mut killed, process) = holding(&server, "wait", &[]);
    killed.kill();
    wait_for("the process ends", || !is_alive(process));

    // The server does not answer.
    let (mut cut, process) = holding(&server, "trap '' TERM; wait; wait", &["--ttl", "3s"]);
    server.process().pause();
    let code = cut.wait().code();
    server.process().resume();
    assert!(!is_alive(process));
    assert_eq!(code, Some(75));
    let said = cut.stderr.rest();
    assert!(said.contains("renewals are not answered; stopping the command"), "{said}");
}

#[test]
fn signals_go_to_the_command_and_the_lock_is_released_after_it() {
    let server = Server::start();
    let (mut child, _) = holding(&server, "trap 'kill $!; exit 9' TERM; wait", &[]);
    child.signal(Signal::TERM);
    assert_eq!(child.wait().code(), Some(9));
    assert_eq!(server.run(&["lock", "who", "a"]).0, Some(3));
}

#[test]
fn a_leader_is_seen_with_its_value_until_it_is_interrupted() {
    let server = Server::start();
    let elect = |arguments: &[&str]| server.spawn(&[&["elect", "a"], arguments].concat());
    let observer = elect(&["--observe"]);
    let next = || observer.stdout.line();
    assert_eq!(next(), "no leader");
    let mut leader = elect(&["10.0.0.7:5432"]);
    assert_eq!(next(), "10.0.0.7:5432");
    let line = leader.stderr.line();
    assert!(line.starts_with("acquired a, token "), "{line}");
    leader.signal(Signal::INT);
    assert_eq!(leader.wait().code(), Some(0));
    assert_eq!(next(), "no leader");
    assert_eq!(elect(&["me", "--", "sh", "-c", "exit 5"]).wait().code(), Some(5));
}

#[test]
fn commands_share_a_lock_or_its_permits() {
    let server = Server::start();
    // `ls` runs as a second holder.
    let counts = |more: &[&str]| {
        let ls = format!("{TENURE} --endpoints {} lock ls -o json", server.endpoint);
        let arguments = [&["lock", "run", "a", "--wait", "0s"], more, &["--", "sh", "-c", &ls]].concat();
        let (code, out, said) = server.run(&arguments);
        assert_eq!(code, Some(0), "{said}");
        let locks: serde_json::Value = serde_json::from_str(&out).expect("JSON");
        (locks[0]["holders"].as_u64(), locks[0]["waiting"].as_u64())
    };
    let (mut reader, _) = holding(&server, "sleep 1000", &["--shared"]);
    assert_eq!(counts(&["--shared"]), (Some(2), Some(0)));
    assert_eq!(server.run(&["lock", "run", "a", "--wait", "0s", "--", "true"]).0, Some(124));
    server.run(&["lock", "break", "a"]);
    assert_eq!(reader.wait().code(), Some(75));

    let (mut one, _) = holding(&server, "sleep 1000", &["--permits", "2"]);
    assert_eq!(counts(&["--permits", "2"]), (Some(2), Some(0)));
    let (code, _, said) = server.run(&["lock", "run", "a", "--permits", "3", "--", "true"]);
    assert!(code == Some(4) && said.contains("has 2 permits, not 3"), "{said}");
    server.run(&["lock", "break", "a"]);
    assert_eq!(one.wait().code(), Some(75));
}

#[test]
fn the_lock_is_released_when_all_work_has_ended() {
    let server = Server::start();
    let file = server.file("ended");
    // The shell ends at once, and its child takes a moment to clean up.
    let slow = format!("trap 'sleep 0.5; touch {}; exit' TERM; while :; do sleep 0.01; done", file.display());
    let script = format!("sh -c \"{slow}\" & sleep 0.2");
    let (code, _, said) = server.run(&["lock", "run", "a", "--", "sh", "-c", &script]);
    assert!(code == Some(0) && said.contains("waiting for processes that it has started"), "{said}");
    assert!(file.exists());
}

#[test]
fn a_command_ends_before_the_ttl_if_nobody_renews_the_lease() {
    let server = Server::start();
    let (mut stopped, process) = holding(&server, "wait", &["--ttl", "3s"]);
    stopped.signal(Signal::STOP);
    // The next holder finds that the process has ended.
    let has_ended = if cfg!(feature = "portable") {
        // Only init can reap an orphan, and may be late.
        format!("! grep -s '^State:.[^ZX]' /proc/{process}/status")
    } else {
        format!("test ! -e /proc/{process}")
    };
    server.done(&["lock", "run", "a", "--", "sh", "-c", &has_ended]);
    stopped.signal(Signal::CONT);
    assert_ne!(stopped.wait().code(), Some(0));
}

#[test]
fn data_below_the_name_is_not_in_the_way() {
    let server = Server::start();
    server.done(&["put", "a/b", "x"]);
    server.done(&["lock", "run", "a", "--", "true"]);
    for command in ["who", "break"] {
        let (code, _, said) = server.run(&["lock", command, "a"]);
        assert!(code == Some(3), "{said}");
    }
}

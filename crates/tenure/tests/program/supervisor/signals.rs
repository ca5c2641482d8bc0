//! A command gets each signal once, as if `tenure` were not there.

use super::{LOCK, children, job, printed_id, signal_group, status};
use crate::harness::{
    Endpoints, Process, Server, Signal, TENURE, is_alive, program, require_programs, send_signal, skip,
    succeeds, wait_for,
};

const SIGNALS: [Signal; 8] = [
    Signal::HUP,
    Signal::INT,
    Signal::QUIT,
    Signal::USR1,
    Signal::USR2,
    Signal::ALARM,
    Signal::TERM,
    Signal::WINCH,
];

/// A command that prints the number of each signal that it gets.
struct Counter {
    tenure: Process,
    supervisor: u32,
    command: u32,
    /// The command's child, in another process group.
    child: u32,
    _server: Server,
}

impl Counter {
    /// `outer` starts `tenure`, and `inner` starts the command.
    fn start(outer: &[&str], inner: &str) -> Counter {
        let server = Server::start();
        let traps: String =
            SIGNALS.iter().map(|signal| format!("trap 'echo {0}' {0}; ", signal.as_raw())).collect();
        let script = traps
            + "trap 'echo mark' URG; echo $PPID; echo $$; setsid sh -c 'echo $$; exec sleep 600' & while :; do wait; done";
        let mut command = job(&server, outer, LOCK, &format!(r#"exec {inner} sh -c "$SCRIPT""#));
        let tenure = Process::start(command.env("SCRIPT", script));
        let [supervisor, command, child] = [(); 3].map(|()| printed_id(&tenure));
        Counter { tenure, supervisor, command, child, _server: server }
    }

    fn gets_each_signal_once(&self, send: impl Fn(Signal)) {
        for signal in SIGNALS {
            send(signal);
            assert_eq!(self.tenure.stdout.line(), signal.as_raw().to_string());
            // Signals are passed on in order, so a second one would arrive before this one.
            self.tenure.signal(Signal::URG);
            assert_eq!(self.tenure.stdout.line(), "mark", "after {signal:?}");
        }
        assert!(is_alive(self.child));
    }
}

#[test]
fn signals_for_tenure_or_its_group_reach_the_command_once() {
    require_programs!("setsid");
    for inner in ["", "setsid"] {
        let counter = Counter::start(&[], inner);
        counter.gets_each_signal_once(|signal| signal_group(&counter.tenure, signal));
        counter.gets_each_signal_once(|signal| counter.tenure.signal(signal));
    }
}

/// As systemd sends them.
#[test]
fn signals_for_all_processes_reach_the_command_once() {
    require_programs!("setsid");
    for inner in ["", "setsid"] {
        let counter = Counter::start(&[], inner);
        let all = [children(counter.tenure.id()), vec![counter.tenure.id(), counter.command]].concat();
        counter.gets_each_signal_once(|signal| all.iter().for_each(|id| send_signal(*id, signal)));
    }
}

/// As `kill $(pidof tenure)` sends them.
#[test]
fn signals_for_all_copies_of_the_program_reach_the_command_once() {
    require_programs!("setsid");
    let counter = Counter::start(&[], "");
    let copies = [counter.supervisor, counter.tenure.id()];
    counter.gets_each_signal_once(|signal| copies.iter().for_each(|id| send_signal(*id, signal)));
}

#[test]
fn a_command_under_nohup_ignores_sighup() {
    require_programs!("setsid");
    let counter = Counter::start(&["nohup"], "");
    signal_group(&counter.tenure, Signal::HUP);
    counter.tenure.signal(Signal::HUP);
    counter.tenure.signal(Signal::URG);
    assert_eq!(counter.tenure.stdout.line(), "mark");
}

#[test]
fn a_command_under_nohup_gets_sighup_if_it_installs_a_handler() {
    require_programs!("setsid");
    if !succeeds(&["env", "--default-signal", "true"]) {
        return skip("env has no option --default-signal");
    }
    let counter = Counter::start(&["nohup"], "env --default-signal");
    counter.gets_each_signal_once(|signal| counter.tenure.signal(signal));
}

#[test]
fn sigtstp_pauses_the_command_and_sigcont_continues_it() {
    require_programs!("setsid");
    for inner in ["", "setsid"] {
        let counter = Counter::start(&[], inner);
        let are_paused =
            || [counter.tenure.id(), counter.command].map(|id| status(id, "State").starts_with('T'));
        counter.tenure.signal(Signal::TSTP);
        wait_for("both are paused", || are_paused() == [true; 2]);
        counter.tenure.signal(Signal::CONT);
        wait_for("both continue", || are_paused() == [false; 2]);
    }
}

#[test]
fn leftovers_get_no_second_sigterm() {
    let server = Server::start();
    let script = r#"sh -c 'trap "echo term" TERM; trap exit URG; sleep 0.2; echo ready; while :; do sleep 0.05; done' & wait"#;
    let mut tenure = Process::start(job(&server, &[], LOCK, script));
    assert_eq!(tenure.stdout.line(), "ready");
    signal_group(&tenure, Signal::TERM);
    tenure.stderr.wait_for("waiting for processes that it has started");
    tenure.signal(Signal::URG);
    assert_eq!((tenure.wait().code(), tenure.stdout.rest().as_str()), (Some(128 + 15), "term\n"));
}

#[test]
fn as_pid_1_tenure_ends_on_sigterm() {
    let container = ["--pid", "--fork", "--mount-proc", "--kill-child"];
    if !succeeds(&[&["unshare"], &container[..], &["true"]].concat()) {
        return skip("it needs root and unshare");
    }
    let server = Server::start();
    server.done(&["config", "set", "shop", "workers", "4"]);
    let script = "trap 'exit 7' TERM; echo ready; while :; do sleep 0.05; done";
    for (words, code) in [
        (&["config", "watch", "shop"][..], 128 + 15),
        (&["elect", "a", "--observe"], 128 + 15),
        (&["lock", "run", "a", "--", "sh", "-c", script], 7),
    ] {
        let mut command = program("unshare", &container);
        let mut outer =
            Process::start(command.args([TENURE, "--endpoints", &server.endpoints()]).args(words));
        outer.stdout.line();
        send_signal(children(outer.id())[0], Signal::TERM);
        assert_eq!(outer.wait().code(), Some(code), "{words:?}");
    }
}

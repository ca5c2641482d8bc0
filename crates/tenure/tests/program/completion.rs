//! Shell completion of the names in a cluster.

use std::net::TcpListener;

use crate::harness::{
    Endpoints, Server, TENURE, done, free_address, program, require_programs, run, tenure, wait_for,
};

/// Completion gives up on a slow server, so this repeats it.
#[track_caller]
fn expect(names: &str, complete: impl Fn() -> String) {
    wait_for(&format!("{names:?} is offered"), || {
        let found = complete();
        (found == names).then_some(()).ok_or(found)
    });
}

#[test]
fn each_argument_gets_the_names_of_its_kind() {
    let server = Server::start_open(&[]);
    for key in [
        "/config/shop",
        "/config/-x",
        "/config/a\nb",
        "/cron-jobs/tidy",
        "/services/web/1",
        "/services/web/2",
    ] {
        server.done(&["put", key, "{}"]);
    }
    server.done(&["lease", "grant", "1h", "--on=locks/a"]);
    for (line, names) in [
        ("config get ", "shop\n"),
        ("config set -o json sh", "shop\n"),
        ("config get x", ""),
        ("config get shop ", ""),
        ("cron rm ", "tidy\n"),
        ("service deregister ", "web\n"),
        ("lock run --ttl 5s ", "locks/a\n"),
        ("lock run --holder ", ""),
        ("elect l", "locks/a\n"),
        ("lease ls --on ", "locks/a\n"),
        ("lease explain ", "locks/a\n"),
    ] {
        let words = ["completion", "zsh", "--", "tenure", "--endpoints", &server.endpoint];
        expect(names, || done(tenure(&words).args(line.split(' '))));
    }
}

#[test]
fn bash_inserts_names_as_text() {
    require_programs!("bash");
    let server = Server::start_open(&[]);
    server.done(&["put", "/config/a:b $(c)'", "{}"]);
    let script = r#"eval "$("$0" completion bash)"; COMP_LINE=$1 COMP_POINT=${#1}; _tenure "$0" "$2"; printf %s "${COMPREPLY[@]}""#;
    for (typed, replaced, replacement) in [
        ("a", "a", r"a:b\ \$\(c\)\'"),
        (r"a:b\ ", r"b\ ", r"b\ \$\(c\)\'"),
        ("'a:b ", "a:b ", r"'a:b $(c)'\'''"),
        ("\"a", "a", r#""a:b \$(c)'""#),
    ] {
        let line = format!("tenure config get --endpoints={} {typed}", server.endpoint);
        expect(replacement, || done(program("bash", &["-c", script, TENURE, &line, replaced])));
    }
}

#[test]
fn it_is_silent_without_a_cluster_or_a_password() {
    let silent = TcpListener::bind("127.0.0.1:0").expect("the machine has free ports");
    let hung = silent.local_addr().expect("it is bound").to_string();
    for (endpoint, user) in [(&free_address(), ""), (&hung, ""), (&hung, "ann")] {
        let mut command = tenure(&["completion", "fish", "--", "tenure", "lock", "who", ""]);
        command.envs([
            ("TENURE_ENDPOINTS", endpoint.as_str()),
            ("TENURE_USER", user),
            ("TENURE_COMMAND_TIMEOUT", "1h"),
        ]);
        assert_eq!(run(command), (Some(0), String::new(), String::new()));
    }
}

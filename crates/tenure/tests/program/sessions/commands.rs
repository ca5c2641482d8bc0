//! The `session` commands.

use serde_json::{Value, json};

use crate::harness::{Endpoints, Server, run_with_input};

/// Returns the exit code, the output and the errors of a `session` command.
fn run(server: &Server, arguments: &[&str], input: &str) -> (Option<i32>, String, String) {
    let mut command = server.command(&[&["session"], arguments].concat());
    command.env("TENURE_SESSION_NAMESPACE", "shop");
    run_with_input(command, input)
}

fn done(server: &Server, arguments: &[&str], input: &str) -> String {
    let (code, out, said) = run(server, arguments, input);
    assert_eq!(code, Some(0), "{arguments:?}: {said}");
    out
}

fn json(server: &Server, arguments: &[&str], input: &str) -> Value {
    let out = done(server, &[arguments, &["-o", "json"]].concat(), input);
    serde_json::from_str(&out).expect("JSON")
}

#[test]
fn a_session_is_used_with_its_token_on_standard_input() {
    let server = Server::start();
    let created = ["create", "alice", "--data", r#"{"cart": ["tea"]}"#, "--idle", "10m", "--lifetime", "12h"];
    let (_, token, said) = run(&server, &created, "");
    assert!(
        token.len() == 23
            && said.ends_with(" of alice ends after 10m without use, and 12h after its creation\n"),
        "{said}"
    );

    done(&server, &["set", r#"{"theme": "dark"}"#], &token);
    done(&server, &["touch"], &token);
    let session = json(&server, &["get"], &token);
    assert_eq!(session["data"], json!({"cart": ["tea"], "theme": "dark"}));
    assert!(session["idle_ms"] == 600_000 && session["lifetime_ms"] == 43_200_000, "{session}");
    assert!(!session.to_string().contains(token.trim()), "nobody can read the token");

    let new = done(&server, &["rotate"], &token);
    assert_eq!(run(&server, &["get"], &token).0, Some(3));
    let id = done(&server, &["ls", "alice", "-o", "name"], "");
    assert_eq!(done(&server, &["get", "-o", "name"], &new), id);
    assert!(done(&server, &["get", id.trim()], "").contains("  alice  "));
    assert_eq!(done(&server, &["end"], &new), format!("ended session {id}"));
    let (code, _, said) = run(&server, &["end", id.trim()], "");
    assert_eq!(
        (code, said),
        (Some(3), format!("error: session {} has ended, or never existed\n", id.trim()))
    );
}

#[test]
fn all_sessions_of_a_user_are_listed_and_ended() {
    let server = Server::start();
    for user in ["a/b", "a/b", "a"] {
        assert_eq!(json(&server, &["create", user], "")["user"], user);
    }
    assert_eq!(done(&server, &["ls", "a/b"], "").lines().count(), 3);
    assert_eq!(done(&server, &["end", "--user", "a/b"], ""), "ended 2 sessions of a/b\n");
    assert_eq!(json(&server, &["end", "--user", "a/b"], ""), json!({"ended": 0}));
    assert_eq!(json(&server, &["ls", "a/b"], ""), json!([]));
    assert_eq!(done(&server, &["ls", "a"], "").lines().count(), 2);
}

#[test]
fn wrong_input_is_refused_with_the_reason() {
    let server = Server::start();
    let form = "use a token (22 letters, digits, - or _) or the ID of a session (32 hex digits)";
    let wrong_input = format!("error: invalid session on standard input: {form}");
    for (arguments, input, why) in [
        (&["get"][..], "wrong", wrong_input.as_str()),
        (&["get"], "", &wrong_input),
        (&["get", "-wrong"], "", &format!("error: invalid value '••••••••' for '[SESSION]': {form}")),
        (&["create", "a", "--idle", "10ms"], "", "error: the idle timeout must be at least 1s, not 10ms"),
        (
            &["create", "a", "--data", "[1]"],
            "",
            "error: invalid value '••••••••' for '--data <JSON>': use a JSON object, such as {\"theme\": \"dark\"}",
        ),
        (&["ls", ""], "", "error: a value is required for '<USER>' but none was supplied"),
    ] {
        let (code, out, said) = run(&server, arguments, input);
        assert!(code == Some(2) && out.is_empty() && said.starts_with(why), "{arguments:?}: {code:?} {said}");
    }
}

#[test]
fn an_unreachable_cluster_is_not_an_ended_session() {
    let mut server = Server::start();
    let token = done(&server, &["create", "alice", "-o", "name"], "");
    server.kill();
    let (code, out, said) = run(&server, &["get"], &token);
    assert!(code == Some(69) && out.is_empty(), "{code:?} {said}");
    server.restart();
    assert!(done(&server, &["get"], &token).contains("  alice  "));
}

#[test]
fn commands_see_only_their_namespace() {
    let server = Server::start_open(&[]);
    let token = done(&server, &["create", "alice", "--namespace", "shop"], "");
    let code = |variable: &str, arguments: &[&str]| {
        let mut command = server.command(&[&["session"], arguments].concat());
        command.env("TENURE_SESSION_NAMESPACE", variable);
        run_with_input(command, &token).0
    };
    assert_eq!(code("shop", &["get"]), Some(0));
    assert_eq!(code("wiki", &["end"]), Some(3));
    assert_eq!(code("wiki", &["get", "--namespace", "shop"]), Some(0));
    assert_eq!(code("wiki", &["--namespace", "shop", "get"]), Some(0));
    assert_eq!(code("", &["get"]), Some(2));
    assert_eq!(code("shop", &["get", "--no-namespace"]), Some(3));
    assert_eq!(json(&server, &["namespaces"], ""), json!([{"name": "shop", "session_count": 1}]));
    for arguments in
        [["session", "ls", "alice", "--namespace=a/b"], ["role", "allow", "app", "--session-namespace="]]
    {
        let (code, _, said) = run_with_input(server.command(&arguments), "");
        assert!(code == Some(2) && said.contains("invalid namespace"), "{said}");
    }
}

#[test]
fn commands_need_a_namespace() {
    let server = Server::start_open(&[]);
    for arguments in
        [&["create", "alice"][..], &["end", "--user", "alice"], &["create", "alice", "--no-namespace"]]
    {
        let (code, said) = server.fails(&[&["session"], arguments].concat());
        assert!(code == 2 && said.contains(" namespace "), "{said}");
    }
    server.done(&["session", "namespaces"]);
}

//! Rules that keep decisions on the text of errors in one file of the client.

use crate::repository::Repository;
use crate::rust::{code_without_tests, is_test};
use crate::{Complaints, judge};

const REASON: &str = "crates/tenure-client/src/error/reason.rs";
const SERVER: &str = "crates/tenure-server/src/edge/errors.rs";
const CALLERS: [&str; 5] = [
    "crates/tenure-client/src/",
    "crates/tenure-agent/src/",
    "crates/tenure-reports/src/",
    "crates/tenure-daemon/src/",
    "crates/tenure/src/",
];

/// Variables, fields and methods with these names hold errors or their texts.
const ERRORS: [&str; 7] = ["error", "err", "message", "why", "reason", "refusal", "cancel_reason"];
/// These calls keep the text.
const CONVERSIONS: [&str; 5] = [".to_string()", ".to_owned()", ".as_str()", ".to_lowercase()", "()"];
const SEARCHES: [&str; 9] = [
    ".contains(",
    ".starts_with(",
    ".ends_with(",
    ".strip_prefix(",
    ".strip_suffix(",
    ".split_once(",
    ".rsplit_once(",
    ".find(",
    ".rfind(",
];

fn no_searches(repository: &Repository) -> Complaints {
    let mut complaints = Vec::new();
    let is_caller = |name: &str| CALLERS.iter().any(|folder| name.starts_with(folder)) && !is_test(name);
    for (name, text) in repository.rust().filter(|(name, _)| is_caller(name) && *name != REASON) {
        let advice = "use `ClientError::reason`, and add a `Reason` if none fits";
        if before_tests(text)
            .lines()
            .any(|line| line.contains("\"etcdserver: ") && !line.trim().starts_with("//"))
        {
            complaints.push(format!("{name} has a message of etcd; {advice}"));
        }
        // Without spaces, a chain of calls is the same on one line or several.
        let code =
            code_without_tests(text).split_whitespace().collect::<Vec<_>>().join(" ").replace(" .", ".");
        for function in code.split("fn ") {
            if let Some(variable) = texts_of_errors(function).find(|variable| searches(function, variable)) {
                complaints.push(format!("{name} searches or compares the text of `{variable}`; {advice}"));
            }
        }
    }
    complaints
}

fn before_tests(text: &str) -> &str {
    text.split_once("#[cfg(test)]\nmod tests {").map_or(text, |(code, _)| code)
}

/// The usual names, and those from statements like `let text = error.to_string();`.
fn texts_of_errors(function: &str) -> impl Iterator<Item = &str> {
    let copies = function.split("let ").filter_map(|statement| {
        let (variable, value) = statement.split_once(';')?.0.split_once(" = ")?;
        (value.ends_with("error.to_string()") || value.ends_with(".message()")).then_some(variable)
    });
    ERRORS.into_iter().chain(copies)
}

fn searches(function: &str, variable: &str) -> bool {
    function.match_indices(variable).any(|(at, _)| {
        let (before, mut after) = (&function[..at], &function[at + variable.len()..]);
        while let Some(rest) = CONVERSIONS.iter().find_map(|call| after.strip_prefix(call)) {
            after = rest;
        }
        // Literals are blanked, so no operand follows the operator. Constants are in capitals.
        let compares =
            [" ==", " !="].iter().filter_map(|operator| after.strip_prefix(operator)).any(|operand| {
                let word = operand
                    .trim_start()
                    .split(|c: char| !c.is_alphanumeric() && c != '_')
                    .next()
                    .unwrap_or_default();
                !word.contains(char::is_lowercase) && !operand.trim_start().starts_with(['*', '('])
            });
        // The reason for the end of a lease is data that a client has stored.
        !before.ends_with("end.")
            && !before.ends_with(|c: char| c.is_alphanumeric() || c == '_')
            && (compares || SEARCHES.iter().any(|search| after.starts_with(search)))
    })
}

#[test]
fn only_one_file_reads_the_messages_of_errors() {
    const HINT: &str = "crates/tenure/src/hint.rs";
    judge(
        no_searches,
        &[
            &[(HINT, r#"fn a() { message.ends_with("name not found") }"#)],
            &[(HINT, "fn a() { error\n    .to_string()\n    .contains(\"certificate\") }")],
            &[(HINT, r#"fn a() { let text = error.to_string(); text.contains("certificate") }"#)],
            &[(HINT, r#"fn a() { match a { Server { message, .. } if message == "no leader" => 1 } }"#)],
            &[("crates/tenure-client/src/a.rs", "fn a() { status.message() != NO_LEADER }")],
            &[("crates/tenure-client/src/a.rs", r#"fn a() { !why.contains("timed out") }"#)],
            &[("crates/tenure-agent/src/a.rs", r#"const DENIED: &str = "etcdserver: permission denied";"#)],
        ],
        &[
            (REASON, r#"fn a() { message == "etcdserver: no leader" }"#),
            (HINT, "fn a() { error.reason() == Some(Reason::NoLeader) || reason != Reason::NoLeader }"),
            ("crates/tenure-agent/src/a.rs", "fn a() { end.reason == REMOVED }"),
            (
                "crates/tenure/src/a.rs",
                "fn a() { let text = error.to_string(); }\nfn b() { text.contains('=') }",
            ),
            (
                "crates/tenure/src/b.rs",
                "#[cfg(test)]\nmod tests {\n fn a() { why.contains(\"etcdserver: a\") } }",
            ),
        ],
    );
}

/// Tests cannot cause every error on a real server, so this compares the sources.
fn server_sends_each_message(repository: &Repository) -> Complaints {
    let server = before_tests(repository.text(SERVER).unwrap_or_default());
    let table =
        repository.text(REASON).and_then(|text| text.split_once("const OF_SERVERS")?.1.split_once("];"));
    let Some((table, _)) = table else { return vec![format!("{REASON} has no table OF_SERVERS")] };
    let is_sent = |message: &str| {
        // Tenure's own messages keep their prefix in the table. The one from grpc-go has none.
        let is_whole = message.starts_with("tenure: ") || message == "there is no connection available";
        let starts: &[_] = if is_whole { &["\""] } else { &["etcdserver: ", "mvcc: "] };
        starts.iter().any(|start| server.contains(&format!("{start}{message}\"")))
    };
    let messages = table.split('"').skip(1).step_by(2);
    messages
        .filter(|message| !is_sent(message))
        .map(|message| format!("{REASON}: {SERVER} lacks {message:?}"))
        .collect()
}

#[test]
fn the_client_knows_the_messages_as_the_server_sends_them() {
    let client = (REASON, r#"const OF_SERVERS: &[_] = &[("no leader", Reason::NoLeader)];"#);
    let server = (SERVER, r#""etcdserver: no leader""#);
    let own = (REASON, r#"const OF_SERVERS: &[_] = &[("tenure: it is on", Reason::AuthWasEnabled)];"#);
    judge(
        server_sends_each_message,
        &[
            &[client, (SERVER, r#""etcdserver: no leader yet""#)],
            &[client, (SERVER, r#""no leader""#)],
            &[own, (SERVER, r#""tenure: it is on now""#)],
            &[(REASON, ""), server],
        ],
        &[client, server],
    );
}

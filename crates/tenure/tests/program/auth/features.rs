//! `role allow`, and features under the permissions that it grants.

use std::collections::BTreeSet;

use super::{refused, start, start_with_users, words};
use crate::harness::{Endpoints, Server};

/// Returns the printed permissions.
fn allow(server: &Server, line: &str) -> BTreeSet<String> {
    let table = server.user("root").done(&words(&format!("role allow {line}")));
    table.lines().skip(1).map(|row| words(row).join(" ")).collect()
}

#[test]
fn the_table_in_the_guide_lists_what_each_option_grants() {
    let server = start(&[]);
    let guide = include_str!("../../../../../docs/reference/permissions.md");
    let table = guide.lines().skip_while(|line| !line.starts_with("| feature | option |")).skip(2);
    let rows: Vec<_> = table.take_while(|line| !line.is_empty()).map(|row| row.replace('`', "")).collect();
    assert_eq!(rows.len(), 12);
    for row in rows {
        let cells: Vec<_> = row.split('|').map(str::trim).collect();
        let [_, _, option, access, keys, _] = cells[..] else { panic!("{row}") };
        let listed = keys.split(", ").map(|keys| format!("{access} {}", keys.replace("--prefix", "prefix")));
        assert_eq!(allow(&server, &format!("app {option}")), listed.collect(), "{row}");
    }
}

#[test]
fn allowing_never_lowers_a_permission_and_changes_nothing_when_repeated() {
    let server = start(&[]);
    let job =
        |access| BTreeSet::from([format!("{access} /cron-jobs/j"), format!("{access} /cron/j/ prefix")]);
    assert_eq!(allow(&server, "app --job j --read-only"), job("read"));
    server.done(&words("role grant-permission app write /cron-jobs/j"));
    assert!(allow(&server, "app --job j --read-only").contains("readwrite /cron-jobs/j"));
    assert_eq!(allow(&server, "app --job j"), job("readwrite"));
    let status = server.done(&["auth", "status"]);
    for line in ["app --job j", "app --job j --read-only"] {
        assert_eq!(allow(&server, line), job("readwrite"));
    }
    assert_eq!(server.done(&["auth", "status"]), status, "a change would invalidate all JSON Web Tokens");
}

#[test]
fn a_mistake_creates_no_role_and_no_user() {
    let server = start(&[]);
    for wrong in ["", "--read-only", "--job=j --service=a/b", "--config=", "--job=", "--lock=", "--list=x"] {
        assert_eq!(refused(&server, &words(&format!("role allow app {wrong}"))).0, Some(2), "{wrong}");
    }
    assert_eq!(refused(&server, &words("user add ann:ann --role app")).0, Some(3));
    assert_eq!(server.done(&["role", "list"]) + &server.done(&["user", "list"]), "");
}

#[test]
fn a_user_gets_only_the_named_features_and_errors_name_the_command() {
    let server = start_with_users(&[], &[]);
    allow(&server, "app --lock a");
    allow(&server, "app --read-only --config shop --lock b");
    server.user("root").done(&words("user add bob:bob --role app --role staff"));
    server.user("root").done(&words("config set shop workers 4"));
    let bob = server.user("bob");
    for line in ["lock run a --permits 2 -- true", "lock run a/b -- true", "lock ls", "config history shop"] {
        bob.done(&words(line));
    }
    for line in [
        "lock run ab -- true",
        "lock run b -- true",
        "lock who c",
        "elect c --observe",
        "config set shop workers 5",
        "config ls",
        "cron ls",
        "cron run j --every @daily -- true",
        "service ls",
        "service watch web",
        "session create alice --namespace=shop",
    ] {
        let (code, said) = refused(&bob, &words(line));
        assert!(code == Some(1) && said.contains("`tenure role allow`"), "{line}: {said}");
    }
    bob.spawn(&words("service register web")).stderr.wait_for("`tenure role allow`");
}

#[test]
fn errors_name_the_extended_set_and_allowing_again_covers_it() {
    let server = start_with_users(&[], &[]);
    let (root, ann) = (server.user("root"), server.user("ann"));
    allow(&server, "staff --config shop");
    root.done(&words("config set base workers 4"));
    root.done(&words("config set common extends base"));
    let denied = "shop extends common, which this user may not read";
    assert!(ann.fails(&words("config set shop extends common")).1.contains(denied));
    root.done(&words("config set shop extends common"));
    for line in ["config get shop", "config watch shop", "config set shop a 1"] {
        let said = ann.fails(&words(line)).1;
        assert!(said.contains(denied) && said.contains("`tenure role allow`"), "{line}: {said}");
    }
    assert!(allow(&server, "staff --config shop").contains("read /config/base"));
    let watch = ann.spawn(&words("config watch shop"));
    watch.stdout.wait_for("workers = 4");

    // A reader recovers when its set no longer extends the forbidden one.
    root.done(&words("role revoke-permission staff /config/base"));
    watch.stderr.wait_for("permission denied");
    ann.done(&words("config rm shop extends"));
    watch.stdout.wait_for("- workers = 4");

    let (code, _, said) = ann.run(&words("config rm shop --all"));
    assert!(code == Some(0) && said.contains("did not check whether another set extends it"), "{said}");
}

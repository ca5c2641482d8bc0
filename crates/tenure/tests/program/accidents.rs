//! Commands destroy nothing because a variable of a script is empty, and print no secret unless they are asked for it.

use serde_json::json;

use crate::harness::{Endpoints, Server, run_with_input, tenure};

/// Two spaces in a row, or one at the end, are an empty argument.
fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[test]
fn an_empty_or_missing_argument_never_selects_everything() {
    let server = Server::start();
    let admin = server.admin();
    for line in [
        "config set shop workers 4",
        "role add dev",
        "lease grant 1h --on=a",
        "session create ann --namespace=shop",
    ] {
        admin.done(&words(line));
    }
    let state = || ["get -p ", "role get dev", "lease ls -o name"].map(|line| admin.done(&words(line)));
    let before = state();
    for line in [
        "put /config/shop",
        "del --prefix ",
        "del --from-key ",
        "del  z",
        "del --prefix",
        "del --all /config/",
        "config rm shop",
        "config rm shop ",
        "config rm shop --all --override",
        "config rm  --all",
        "config history shop --forget ",
        "role grant-permission dev readwrite  --prefix",
        "role grant-permission dev readwrite  --from-key",
        "role grant-permission dev readwrite  z",
        "role allow dev --service ",
        "role allow dev --config ",
        "role allow dev --job ",
        "role allow dev --lock ",
        "role allow dev --session-namespace ",
        "lease revoke --holder ",
        "lock break ",
        "cron rm ",
        "cache disallow ",
        "session end --namespace=shop --user ",
        "service deregister  ",
    ] {
        admin.fails(&words(line));
        assert_eq!(state(), before, "{line}");
    }
    for line in ["put /config/shop", "config set shop name"] {
        let (code, _, said) = run_with_input(admin.command(&words(line)), "\n");
        assert!(code == Some(2) && said.contains("standard input is empty"), "{said}");
    }
    for script in ["\ndel --prefix ''\n\n", r#"{"success": [{"del": {"key": "", "prefix": true}}]}"#] {
        let (code, _, said) = run_with_input(admin.command(&["txn"]), script);
        assert!(code == Some(2) && said.contains("all keys, add"), "{said}");
    }
    assert_eq!(state(), before);
}

#[test]
fn all_keys_can_be_selected_explicitly() {
    let server = Server::start();
    let admin = server.admin();
    for (line, input) in [
        ("del --all", ""),
        ("del --prefix  --all", ""),
        ("txn", "\ndel --all\n\n"),
        ("txn", r#"{"success": [{"del": {"key": "", "all": true}}]}"#),
    ] {
        admin.done(&["put", "k", "v"]);
        let (_, out, said) = run_with_input(admin.command(&words(line)), input);
        assert!(out.ends_with("deleted 1\n"), "{line} {input}: {out}{said}");
    }
    admin.done(&words("role add backup"));
    admin.done(&words("role grant-permission backup read --all"));
    assert!(admin.done(&words("role get backup")).contains("all keys"));
    admin.done(&words("role revoke-permission backup --all"));
    assert_eq!(admin.json(&words("role get backup"))["permissions"], json!([]));
}

#[test]
fn config_commands_mask_secrets_unless_they_are_asked_for_them() {
    let server = Server::start();
    server.done(&words("config set shop db.password hunter1"));
    server.done(&words("config set shop db.url postgres://ann:hunter2@db/shop"));
    for (line, input) in [
        ("config set shop db.password --for 1h", "hunter3"),
        ("config set shop db.password --for 1h -o json", "hunter3"),
        ("config import shop --format yaml --dry-run", "db: {password: hunter4}"),
        ("config diff shop", ""),
        ("config diff shop 0 1 -o yaml", ""),
        ("config history shop -o json", ""),
    ] {
        for (flags, is_shown) in [("", false), (" --show-secrets", true)] {
            let line = format!("{line}{flags}");
            let (code, out, said) = run_with_input(server.command(&words(&line)), input);
            let found = (code, format!("{out}{said}").contains("hunter"), said.contains("--show-secrets"));
            assert_eq!(found, (Some(0), is_shown, !is_shown), "{line}: {out}{said}");
        }
    }
    for (flags, is_shown) in [("-otable", false), ("-ojson", false), ("--show-secrets", true)] {
        let watcher = server.spawn(&["config", "watch", "shop", flags]);
        watcher.stdout.wait_for("postgres://ann:");
        assert_eq!(watcher.stdout.text().contains("hunter"), is_shown, "{flags}");
    }
}

#[test]
fn errors_do_not_repeat_secrets() {
    for (line, input) in [
        ("get k --endpoints http://bob:hunter@127.0.0.1:1", ""),
        ("get k --endpoints bob:hunter@[::1]:1", ""),
        ("get k --endpoints ftp://bob:hunter@127.0.0.1:1", ""),
        ("service register web --check https://bob:hunter@127.0.0.1:1/health,evry=1s", ""),
        ("service register web --check ftp://bob:hunter@127.0.0.1:1/health", ""),
        ("member add n4 --peer-urls http://bob:hunter@n4:2380", ""),
        ("lease keepalive 7 --secret hunter", ""),
        ("session get hunter --namespace=shop", ""),
        ("session set hunter --namespace=shop", ""),
        ("user add bob hunter", ""),
        ("user passwd bob hunter", ""),
        ("config set shop db.password=hunter", ""),
        ("config get shop a db.password=hunter", ""),
        ("config import shop --format env", "PASSWORD hunter"),
        ("config import shop --format env", "PASSWORD hunter=="),
        ("config import shop --format docker", "PASSWORD hunter"),
        ("config import shop --format yaml", "password: !hunter 2"),
        ("config import shop --format yaml", "password: !!int hunter"),
    ] {
        let (code, out, said) = run_with_input(tenure(&words(line)), input);
        assert!(matches!(code, Some(1 | 2)) && !format!("{out}{said}").contains("hunter"), "{line}: {said}");
    }
}

//! Backups that go through pipes, and the memory that their verification needs.

use std::{
    fs,
    io::{self, Read, Write},
    os::unix::fs::symlink,
    process::Stdio,
};

use super::rotate::put_mebibytes;
use crate::harness::{
    Endpoints, Process, Server, Signal, TENURE, done, program, require_programs, run, skip, succeeds, tenure,
    wait_for,
};

/// Runs a script in the directory of the server, with `tenure` and `etcdutl` as clients of it.
fn shell(server: &Server, script: &str) -> (Option<i32>, String, String) {
    let dir = server.file("");
    for name in ["tenure", "etcdutl"].into_iter().filter(|name| !dir.join(name).exists()) {
        symlink(TENURE, dir.join(name)).expect("a link");
    }
    let mut command = program("bash", &["-eo", "pipefail", "-c", &format!("PATH=$PWD:$PATH\n{script}")]);
    let root = server.admin().command(&[]);
    command.envs(root.get_envs().filter_map(|(name, value)| Some((name, value?))));
    let fixtures = concat!(env!("CARGO_MANIFEST_DIR"), "/../tenure-storage/src/backup/etcd/snapshots");
    run(command.current_dir(dir).env("TENURE_ENDPOINTS", &server.endpoint).env("FIXTURES", fixtures))
}

#[track_caller]
fn passes(server: &Server, script: &str) {
    let (code, out, said) = shell(server, &format!("set -x\n{script}"));
    assert_eq!(code, Some(0), "{out}{said}");
}

#[test]
fn a_pipe_gives_the_same_results_as_a_file() {
    require_programs!("bash", "cmp", "gunzip");
    let server = Server::start();
    put_mebibytes(&server, 2);
    passes(
        &server,
        r#"
        tenure snapshot save - -o json | cat > backup
        test ! -e ./-
        mkfifo fifo
        cat fifo > second & tenure snapshot save fifo --overwrite; wait $!
        tenure snapshot save /dev/stdout > third
        for file in second third; do tenure snapshot status $file; done
        gunzip < "$FIXTURES/3.6.db.gz" > etcd.db
        for file in backup etcd.db; do
            tenure snapshot status $file -o json > expected
            cat $file | tenure snapshot status - -o json | cmp expected
            cat $file | tenure snapshot status /dev/stdin -o json | cmp expected
            tenure snapshot status - -o json < $file | cmp expected
            cat $file > fifo & tenure snapshot status fifo -o json | cmp expected; wait $!
            (echo skipped; cat $file) > longer
            (read; tenure snapshot status - -o json) < longer | cmp expected
            test "$(cat $file | etcdutl snapshot status -)" = "$(etcdutl snapshot status $file)"

            tenure snapshot restore $file --data-dir new -o json > expected
            tenure export new > exported
            rm -r new
            cat $file | TMPDIR=/nowhere tenure snapshot restore - --data-dir new -o json | cmp expected
            tenure export new | cmp exported
            rm -r new
            etcdutl snapshot restore <(cat $file) --data-dir new
            tenure export new --out - | cmp exported
            rm -r new
        done
        tenure snapshot convert --to etcd backup converted
        cat backup | tenure snapshot convert --to etcd - - -o json | cmp converted
        "#,
    );
}

#[test]
fn a_pipe_that_ends_early_is_an_error_on_both_sides() {
    require_programs!("bash", "gzip", "gunzip");
    let server = Server::start();
    put_mebibytes(&server, 2);
    passes(&server, r#"tenure snapshot save backup; gunzip < "$FIXTURES/3.6.db.gz" > etcd.db"#);
    for (script, code, text) in [
        ("tenure snapshot save - | head -c 1 > /dev/null", 1, "the backup there is incomplete"),
        ("tenure snapshot save - > /dev/full", 1, "the backup there is incomplete"),
        ("tenure snapshot convert --to etcd backup - | head -c 1 > /dev/null", 1, "is incomplete"),
        ("tenure snapshot save - >&2", 2, "is also standard error"),
        ("tenure snapshot rotate -", 2, "needs a directory"),
        ("true | tenure snapshot status -", 65, "standard input is incomplete"),
        ("head -c -1 backup | tenure snapshot status -", 65, "standard input is incomplete"),
        ("head -c 99999 backup | tenure snapshot restore - --data-dir new", 65, "is incomplete"),
        ("head -c -32 etcd.db | tenure snapshot restore - --data-dir new", 65, "is incomplete"),
        ("(cat backup; echo) | tenure snapshot status -", 65, "is damaged"),
        ("tenure snapshot status <(gzip < backup)", 1, "is compressed"),
    ] {
        let (found, _, said) = shell(&server, script);
        assert!(found == Some(code) && said.contains(text), "{script}: {found:?} {said}");
    }
    assert!(!server.file("new").exists() && !server.file("new.restoring").exists());
}

#[test]
fn a_member_that_dies_fails_the_pipe_and_no_other_one_starts_again() {
    let mut server = Server::start();
    put_mebibytes(&server, 40);
    let (mut reader, writer) = io::pipe().expect("a pipe");
    let twice = format!("{0},{0}", server.endpoint);
    let mut save = Process::start_redirected(
        twice.command(&["snapshot", "save", "-"]).stdout(writer).stderr(Stdio::piped()),
    );
    reader.read_exact(&mut [0]).expect("the backup begins");
    server.restart();
    let bytes = io::copy(&mut reader, &mut io::sink()).expect("a pipe");
    let (code, said) = (save.wait().code(), save.stderr.rest());
    assert!(code == Some(69) && said.contains("must not be used") && bytes < 40 << 20, "{code:?} {said}");
}

#[test]
fn a_signal_ends_a_restore_from_a_silent_pipe() {
    let server = Server::start();
    put_mebibytes(&server, 1);
    done(server.command(&["snapshot", "save"]).arg(server.file("backup")));
    let (reader, mut writer) = io::pipe().expect("a pipe");
    let mut restore = Process::start(
        tenure(&["snapshot", "restore", "-", "--data-dir"]).arg(server.file("new")).stdin(reader),
    );
    writer.write_all(&fs::read(server.file("backup")).expect("a file")[..500_000]).expect("it reads");
    wait_for("the restore begins", || server.file("new.restoring").exists());
    restore.signal(Signal::TERM);
    assert!(!restore.wait().success() && !server.file("new.restoring").exists());
}

#[test]
fn a_terminal_is_refused() {
    require_programs!("bash");
    if !succeeds(&["script", "-qec", "true", "/dev/null"]) {
        return skip("there is no `script`");
    }
    let server = Server::start();
    for command in ["save -", "status -", "restore /dev/stdin", "convert --to etcd backup -"] {
        let (code, shown, _) = shell(&server, &format!("script -qec 'tenure snapshot {command}' /dev/null"));
        assert!(code == Some(2) && shown.contains("is a terminal"), "{command}: {code:?} {shown}");
    }
}

#[test]
fn a_verification_does_not_keep_the_data_in_memory() {
    let server = Server::start();
    put_mebibytes(&server, 100);
    done(server.command(&["snapshot", "save"]).arg(server.file("backup")));
    let (reader, mut writer) = io::pipe().expect("a pipe");
    let mut status = Process::start(tenure(&["snapshot", "status", "-"]).stdin(reader));
    writer.write_all(&fs::read(server.file("backup")).expect("a file")).expect("it reads");
    let facts = fs::read_to_string(format!("/proc/{}/status", status.id())).expect("it waits for the end");
    let kib = facts
        .lines()
        .find_map(|line| line.strip_prefix("RssAnon:")?.strip_suffix("kB")?.trim().parse::<u32>().ok());
    assert!(kib.is_some_and(|kib| kib < 50 << 10), "{facts}");
    drop(writer);
    assert!(status.wait().success());
}

//! Tests the lists of banned calls in the clippy.toml files of `tenure-state` and `tenure-replica`. A small crate with
//! the same clippy.toml makes each call, and clippy must reject each of them by name.
//!
//! Without clippy, these tests print a message and pass, unless `TENURE_TEST_NO_SKIP` is set.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// For each ban, its path in clippy.toml, and code that violates it.
const CALLS: &[(&str, &str)] = &[
    ("std::time::Instant::now", "std::time::Instant::now();"),
    ("std::time::Instant::elapsed", "fn f(t: std::time::Instant) { t.elapsed(); }"),
    ("std::time::SystemTime::now", "std::time::SystemTime::now();"),
    ("std::time::SystemTime::elapsed", "fn f(t: std::time::SystemTime) { let _ = t.elapsed(); }"),
    ("std::thread::spawn", "std::thread::spawn(|| {});"),
    ("std::thread::scope", "std::thread::scope(|_| {});"),
    ("std::thread::sleep", "std::thread::sleep(core::time::Duration::ZERO);"),
    ("std::thread::park", "std::thread::park();"),
    ("std::thread::yield_now", "std::thread::yield_now();"),
    ("std::fs::read", "let _ = std::fs::read(\"\");"),
    ("std::fs::read_to_string", "let _ = std::fs::read_to_string(\"\");"),
    ("std::fs::read_dir", "let _ = std::fs::read_dir(\"\");"),
    ("std::fs::write", "let _ = std::fs::write(\"\", \"\");"),
    ("std::fs::rename", "let _ = std::fs::rename(\"\", \"\");"),
    ("std::fs::copy", "let _ = std::fs::copy(\"\", \"\");"),
    ("std::fs::hard_link", "let _ = std::fs::hard_link(\"\", \"\");"),
    ("std::fs::metadata", "let _ = std::fs::metadata(\"\");"),
    ("std::fs::exists", "let _ = std::fs::exists(\"\");"),
    ("std::fs::remove_file", "let _ = std::fs::remove_file(\"\");"),
    ("std::fs::remove_dir", "let _ = std::fs::remove_dir(\"\");"),
    ("std::fs::remove_dir_all", "let _ = std::fs::remove_dir_all(\"\");"),
    ("std::fs::create_dir", "let _ = std::fs::create_dir(\"\");"),
    ("std::fs::create_dir_all", "let _ = std::fs::create_dir_all(\"\");"),
    ("std::env::var", "let _ = std::env::var(\"\");"),
    ("std::env::var_os", "let _ = std::env::var_os(\"\");"),
    ("std::env::vars", "let _ = std::env::vars();"),
    ("std::env::args", "let _ = std::env::args();"),
    ("std::process::id", "std::process::id();"),
    ("std::process::exit", "fn f() { std::process::exit(1) }"),
    ("std::process::abort", "fn f() { std::process::abort() }"),
    ("std::collections::HashMap", "let _: std::collections::HashMap<u8, u8>;"),
    ("std::collections::HashSet", "let _: std::collections::HashSet<u8>;"),
    ("std::hash::RandomState", "let _: std::hash::RandomState;"),
    ("std::hash::DefaultHasher", "let _: std::hash::DefaultHasher;"),
    ("std::time::Instant", "let _: std::time::Instant;"),
    ("std::time::SystemTime", "let _: std::time::SystemTime;"),
    ("std::fs::File", "let _ = std::fs::File::open(\"\");"),
    ("std::fs::OpenOptions", "let _ = std::fs::OpenOptions::new();"),
    ("std::net::TcpStream", "let _: std::net::TcpStream;"),
    ("std::net::TcpListener", "let _: std::net::TcpListener;"),
    ("std::net::UdpSocket", "let _: std::net::UdpSocket;"),
    ("std::process::Command", "let _: std::process::Command;"),
    ("std::thread::JoinHandle", "let _: std::thread::JoinHandle<()>;"),
    ("std::sync::Mutex", "let _: std::sync::Mutex<u8>;"),
    ("std::sync::RwLock", "let _: std::sync::RwLock<u8>;"),
    ("std::sync::Condvar", "let _: std::sync::Condvar;"),
    ("std::sync::mpsc::Sender", "let _: std::sync::mpsc::Sender<u8>;"),
    ("std::sync::mpsc::Receiver", "let _: std::sync::mpsc::Receiver<u8>;"),
];

#[test]
fn clippy_refuses_what_a_replica_must_not_call() {
    refuses_each_call("tenure-replica");
}

#[test]
fn clippy_refuses_what_the_state_must_not_call() {
    refuses_each_call("tenure-state");
}

fn refuses_each_call(krate: &str) {
    let Some(clippy) = clippy() else { return };
    let bans = bans(krate);
    let tried: BTreeSet<&str> = CALLS.iter().map(|(path, _)| *path).collect();
    assert_eq!(
        bans,
        tried.into_iter().map(str::to_string).collect(),
        "{krate}/clippy.toml and CALLS of this test differ"
    );

    let (passed, said) = check(&clippy, krate, "");
    assert!(passed, "clippy does not even accept an empty crate:\n{said}");
    let (passed, said) = check(&clippy, krate, &offender());
    assert!(!passed, "clippy accepts all banned calls in {krate}");
    for (path, code) in CALLS {
        let named = ["method", "type"].map(|kind| format!("use of a disallowed {kind} `{path}`"));
        assert!(
            named.iter().any(|named| said.contains(named)),
            "{krate}: `{code}` is not refused as {path}:\n{said}"
        );
    }
}

/// Code with a function that makes all banned calls.
fn offender() -> String {
    let mut code = "#[allow(warnings, reason = \"only the bans matter here\")]\n".to_string();
    code.push_str(
        "#[deny(clippy::disallowed_methods, clippy::disallowed_types, reason = \"as in the workspace\")]\n",
    );
    code.push_str("pub fn offender() {\n");
    for (_, call) in CALLS {
        code.push_str(&format!("    {{ {call} }}\n"));
    }
    code.push_str("}\n");
    code
}

/// The bans of the crate's clippy.toml that concern std. Bans of other crates cannot be tested, because those are not
/// available here.
fn bans(krate: &str) -> BTreeSet<String> {
    let list = fs::read_to_string(root().join("crates").join(krate).join("clippy.toml"))
        .expect("the crate has bans");
    let entries = list.lines().filter(|line| !line.contains("allow-invalid"));
    let paths = entries.filter_map(|line| line.trim().strip_prefix("{ path = \"")?.split('"').next());
    paths.map(str::to_string).collect()
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// The path of cargo, if clippy is installed.
fn clippy() -> Option<PathBuf> {
    let cargo = PathBuf::from(env!("CARGO"));
    let answer = Command::new(&cargo).args(["clippy", "--version"]).output();
    if answer.is_ok_and(|answer| answer.status.success()) {
        return Some(cargo);
    }
    eprintln!("SKIPPED: cargo clippy is not installed, so nothing was tried");
    assert!(std::env::var_os("TENURE_TEST_NO_SKIP").is_none(), "this test needs clippy");
    None
}

/// Runs clippy on `code`, in a crate without dependencies that has the clippy.toml of `krate`. Returns whether clippy
/// accepts it, and the output.
fn check(cargo: &Path, krate: &str, code: &str) -> (bool, String) {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let write =
        |name: &str, text: &str| fs::write(folder.path().join(name), text).expect("it can be written");
    write(
        "Cargo.toml",
        "[package]\nname = \"offender\"\nedition = \"2024\"\n[lib]\npath = \"lib.rs\"\n[workspace]\n",
    );
    write("lib.rs", code);
    fs::copy(root().join("crates").join(krate).join("clippy.toml"), folder.path().join("clippy.toml"))
        .expect("the crate has bans");
    let output = Command::new(cargo)
        .args(["clippy", "--offline", "--color", "never", "--target-dir"])
        .arg(folder.path().join("target"))
        .args(["--", "-D", "warnings"])
        .current_dir(folder.path())
        // Cargo sets this variable for the programs that it runs. The other cargo must not see it.
        .env_remove("CARGO_MANIFEST_DIR")
        .output()
        .expect("cargo can be run");
    (output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned())
}

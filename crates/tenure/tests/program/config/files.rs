//! Tests the import and export of configuration sets as files. Tenure and other programs must read random sets back unchanged.

use std::{fs, process::Command};

use proptest::{
    collection::{btree_map, vec},
    prelude::*,
    sample::select,
    strategy::ValueTree,
    test_runner::TestRunner,
};
use serde_json::{Value, json};
use tenure_agent::config::{
    files::FileFormat,
    items::{Items, leaves, merge},
};

use crate::harness::{Endpoints, Server, skip, succeeds};

/// Texts that have a meaning in some format.
#[rustfmt::skip]
const PIECES: &[&str] = &[
    " ", "\t", "\n", "\r", "\r\n", "'", "\"", "\\", "$", "`", "#", "!", "=", ":", ";", ",", "-", "+", ".", "_", "~", "&", "*", "?", "|",
    "%", "[", "{", "<<", "---", "n", "e", "u", "no", "On", "null", ".inf", "0", "1", "30", "0x", "1.10", "2026-12-25", "é", "😀",
    "\u{1b}", "\u{7f}", "\u{85}", "\u{a0}", "\u{2028}", "\u{feff}",
];

fn text() -> impl Strategy<Value = String> {
    let piece =
        prop_oneof![9 => select(PIECES).prop_map(str::to_owned), 1 => any::<char>().prop_map(String::from)];
    vec(piece, 0..5).prop_map(|pieces| pieces.concat())
}

/// A random set that fits the format, and its file.
fn exported(format: FileFormat) -> impl Strategy<Value = (Items, String)> {
    let name = move || match format {
        FileFormat::Env | FileFormat::Docker => "v[a-c._]{0,3}".boxed(),
        _ => prop_oneof![50 => text(), 1 => Just("long".repeat(300))].boxed(),
    };
    let scalar = prop_oneof![
        12 => text().prop_map(Value::from),
        1 => any::<Option<bool>>().prop_map(Value::from),
        1 => any::<i64>().prop_map(Value::from),
        1 => any::<u64>().prop_map(Value::from),
        2 => any::<f64>().prop_map(Value::from),
    ];
    let value = scalar.prop_recursive(2, 4, 3, move |inner| {
        prop_oneof![
            vec(inner.clone(), 0..3).prop_map(Value::from),
            btree_map(name(), inner, 0..3).prop_map(Value::from_iter)
        ]
    });
    btree_map(name(), value, 1..6).prop_filter_map("the set does not fit the format", move |values| {
        let mut items = Items::new();
        merge(&mut items, &values.into_iter().collect());
        format.write(&items).ok().map(|file| (items, file))
    })
}

#[test]
fn random_sets_are_exported_and_imported_in_each_format() {
    for &format in FileFormat::ALL {
        proptest!(|((items, file) in exported(format))| {
            let read = format.read(file.as_bytes())?;
            prop_assert_eq!(leaves(&read).len(), leaves(&items).len());
            prop_assert_eq!(format.restore(&read, &items), items, "{:?}", format);
        });
    }
}

/// Runs a command with random files as arguments. It must find the same values in them as we do.
fn compare(format: FileFormat, command: &[&str], parse: fn(&str) -> Vec<Items>) {
    let directory = tempfile::tempdir().expect("a directory");
    let (mut runner, sets) = (TestRunner::default(), exported(format));
    let files: Vec<_> =
        (0..runner.config().cases).map(|_| sets.new_tree(&mut runner).expect("a set").current().1).collect();
    let paths = files.iter().enumerate().map(|(number, file)| {
        let path = directory.path().join(number.to_string());
        fs::write(&path, file).expect("a file");
        path
    });
    let output = Command::new(command[0]).args(&command[1..]).args(paths).output().expect("it starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let found = parse(str::from_utf8(&output.stdout).expect("text"));
    assert_eq!(found.len(), files.len());
    for (found, file) in found.into_iter().zip(files) {
        assert_eq!(Ok(found), format.read(file.as_bytes()), "{}: {file:?}", command[0]);
    }
}

fn from_json(output: &str) -> Vec<Items> {
    serde_json::from_str(output).expect("a list of objects")
}

#[test]
fn python_reads_our_yaml_and_toml() {
    for (format, module, load) in
        [(FileFormat::Yaml, "yaml", "safe_load"), (FileFormat::Toml, "tomllib", "load")]
    {
        let script = format!(
            "import json, sys, {module}; print(json.dumps([{module}.{load}(open(path, 'rb')) for path in sys.argv[1:]]))"
        );
        let commands = ["/usr/bin/python3", "python3"].map(|python| [python, "-c", &script]);
        match commands.iter().find(|command| succeeds(*command)) {
            Some(command) => compare(format, command, from_json),
            None => skip(&format!("Python with the module {module} is missing")),
        }
    }
}

#[test]
fn java_reads_our_properties() {
    if !succeeds(&["javac", "--version"]) {
        return skip("a JDK is missing");
    }
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/program/config/files/Read.java");
    compare(FileFormat::Properties, &["java", source], from_json);
}

#[test]
fn shells_read_our_variables() {
    let script = r#"set -a; for path; do (. "$path"; exec env -0); printf '\0'; done"#;
    let variables = |output: &str| {
        let file = |file: &str| {
            let pairs = file
                .split('\0')
                .filter(|pair| pair.starts_with(['v', 'V']))
                .filter_map(|pair| pair.split_once('='));
            pairs.map(|(name, value)| (name.to_owned(), value.into())).collect::<Items>()
        };
        output.split_terminator("\0\0").map(file).collect()
    };
    for shell in ["sh", "bash"] {
        let command = ["env", "-i", shell, "-c", script, shell];
        match succeeds(&command) {
            true => compare(FileFormat::Env, &command, variables),
            false => skip(&format!("{shell} is missing")),
        }
    }
}

#[test]
fn a_chosen_document_is_imported_and_survives_each_format() {
    let server = Server::start();
    let config = |arguments: &[&str]| server.done(&[&["config"], arguments].concat());
    let save = |name: &str, text: &str| {
        fs::write(server.file(name), text).expect("a file");
        server.file(name).to_str().expect("text").to_owned()
    };
    let path = save("all.yaml", "a: 1\n---\nlog: {level: no}\nversion: 1.10\nworkers: 8\n");
    assert!(server.fails(&["config", "import", "shop", &path]).1.contains("line 3: this is document 2 of 2"));
    assert!(
        server.fails(&["config", "import", "shop", &path, "--document", "3"]).1.contains("no document 3")
    );
    config(&["import", "shop", &path, "--document", "2"]);
    assert_eq!(config(&["get", "shop", "-o", "yaml"]), "log:\n  level: 'no'\nversion: '1.10'\nworkers: 8\n");
    for format in ["env", "json", "yaml", "toml", "properties"] {
        let path = save(&format!("shop.{format}"), &config(&["export", "shop", "--format", format]));
        assert_eq!(config(&["import", "shop", &path]), "shop has not changed\n", "{format}");
    }
}

#[test]
fn an_import_names_each_yaml_number_that_becomes_a_string() {
    let server = Server::start();
    let file = server.file("shop.yaml");
    let numbers = "price: &p 9.90\nlimits: {low: 1.0e-3, mask: 0x1f}\nrates: [1, .5]\nsame: *p\nzip: 01234\n";
    let others =
        "quoted: '9.90'\ntagged: !!float 9.90\ntext: !!str 9.90\nplain: 9.9\nword: inf\nversion: 1.2.3\n";
    fs::write(&file, format!("other: 1.10\n---\n{numbers}{others}")).expect("a file");
    let (code, printed, said) =
        server.run(&["config", "import", "shop", file.to_str().expect("text"), "--document", "2"]);
    assert_eq!((code, printed.as_str()), (Some(0), "published version 1 of shop\n"));
    let named = said.lines().filter_map(|line| line.split_once(" has a number")?.0.rsplit(' ').next());
    let mut named: Vec<_> = named.collect();
    named.sort_unstable();
    assert_eq!(named, ["limits.low", "limits.mask", "price", "rates", "same", "zip"], "{said}");
    assert_eq!(server.json(&["config", "get", "shop"])["price"], "9.90");
}

#[test]
fn setting_an_item_keeps_those_whose_names_begin_with_it() {
    let server = Server::start();
    server.done(&["config", "set", "shop", "log", r#"{"db": "debug"}"#]);
    for time in [&["--for", "1h"][..], &[]] {
        server.done(&[&["config", "set", "shop", "log", "warn"], time].concat());
        assert_eq!(server.json(&["config", "get", "shop"]), json!({"log": "warn", "log.db": "debug"}));
    }
}

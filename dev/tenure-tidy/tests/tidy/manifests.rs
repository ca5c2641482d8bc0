//! Rules for the Cargo.toml files: which crates may depend on which, and how they are optimized.

use crate::repository::Repository;
use crate::{Complaints, judge};

/// Allowed dependencies between our crates. ARCHITECTURE.md shows the main ones.
const ARROWS: &[(&str, &[&str])] = &[
    ("protobuf-build", &[]),
    ("tenure-state", &[]),
    ("tenure-proto", &[]),
    ("tenure-replica", &["tenure-state", "tenure-proto"]),
    ("tenure-mailbox", &[]),
    ("tenure-pool", &[]),
    ("tenure-strace", &[]),
    ("tenure-testenv", &[]),
    ("tenure-text", &[]),
    ("tenure-tidy", &[]),
    ("tenure-x509", &["tenure-text"]),
    ("tenure-xds", &[]),
    ("tenure-storage", &["tenure-mailbox", "tenure-proto", "tenure-replica", "tenure-state", "tenure-text"]),
    (
        "tenure-server",
        &[
            "tenure-mailbox",
            "tenure-pool",
            "tenure-proto",
            "tenure-replica",
            "tenure-state",
            "tenure-storage",
            "tenure-text",
            "tenure-x509",
        ],
    ),
    ("tenure-client", &["tenure-pool", "tenure-proto", "tenure-text", "tenure-x509"]),
    ("tenure-agent", &["tenure-client", "tenure-text"]),
    ("tenure-reports", &["tenure-agent", "tenure-client", "tenure-pool", "tenure-text"]),
    (
        "tenure-daemon",
        &[
            "tenure-agent",
            "tenure-client",
            "tenure-pool",
            "tenure-reports",
            "tenure-text",
            "tenure-x509",
            "tenure-xds",
        ],
    ),
    ("tenure-bench", &["tenure-client", "tenure-daemon", "tenure-proto", "tenure-text"]),
    ("tenure-bench-page", &["tenure-bench"]),
    ("tenure-guides", &["tenure-agent", "tenure-client"]),
    ("tenure-sim", &["tenure-replica", "tenure-state"]),
    (
        "tenure-testkit",
        &[
            "tenure-agent",
            "tenure-client",
            "tenure-daemon",
            "tenure-proto",
            "tenure-replica",
            "tenure-reports",
            "tenure-server",
            "tenure-sim",
            "tenure-state",
            "tenure-testenv",
            "tenure-xds",
        ],
    ),
    ("workspace-hack", &["tenure-agent", "tenure-proto", "tenure-replica", "tenure-server"]),
    // The program sends a few requests as plain gRPC messages, because the client has no methods for them.
    (
        "tenure",
        &[
            "tenure-agent",
            "tenure-bench",
            "tenure-client",
            "tenure-daemon",
            "tenure-pool",
            "tenure-proto",
            "tenure-reports",
            "tenure-server",
            "tenure-storage",
            "tenure-text",
            "tenure-x509",
        ],
    ),
    // Passes random input to all of them. No crate depends on it.
    (
        "tenure-fuzz",
        &[
            "tenure",
            "tenure-agent",
            "tenure-client",
            "tenure-proto",
            "tenure-replica",
            "tenure-server",
            "tenure-state",
            "tenure-storage",
            "tenure-text",
            "tenure-x509",
        ],
    ),
];

/// All other dependencies of the two pure crates, each with its purpose. Adding one is a decision.
const PURE: &[(&str, &[(&str, &str)])] = &[
    (
        "tenure-state",
        &[
            ("bytes", "values that are shared and not copied"),
            ("crc", "checksums"),
            ("hashbrown", "tables that are only looked up, without std"),
            ("smallvec", "short lists without an allocation"),
            ("thiserror", "texts of refusals"),
        ],
    ),
    (
        "tenure-replica",
        &[
            ("bytes", "values that are shared and not copied"),
            ("crc32c", "checksums, with the processor's help"),
            ("prost", "entries of the log, encoded"),
            ("protobuf", "Raft's own messages, encoded"),
            ("raft", "consensus"),
            ("rustc-hash", "a hasher without a seed"),
            ("slab", "watchers under small numbers, which are reused in a fixed order"),
            ("slog", "what raft logs to"),
            ("smallvec", "short lists without an allocation"),
            ("thiserror", "texts of errors"),
            ("tracing", "events of the log; who writes them is the server's business"),
        ],
    ),
];

/// Crates that only one or two of our crates may use.
const KEPT_TO: &[(&str, &[&str], &str)] = &[
    ("raft", &["tenure-replica"], "consensus is one file there"),
    ("heed", &["tenure-storage"], "the checkpoint is one file there"),
    ("axum", &["tenure-server", "tenure", "tenure-guides", "workspace-hack"], "they only test with it"),
    (
        "anyhow",
        &["tenure", "tenure-bench", "tenure-bench-page", "tenure-server"],
        "errors that a caller must tell apart are an enum",
    ),
    ("clap", &["tenure", "tenure-bench", "tenure-testkit"], "only programs have flags"),
    ("mimalloc", &["tenure"], "a library does not choose the allocator"),
];

#[derive(Debug, PartialEq)]
struct Dependency {
    name: String,
    /// The text after the name and `=`.
    value: String,
    dev: bool,
    build: bool,
}

/// The dependencies of a manifest, including those for single platforms.
fn dependencies(manifest: &str) -> Vec<Dependency> {
    let mut found: Vec<Dependency> = Vec::new();
    let mut section = String::new();
    for line in manifest.lines().map(str::trim).filter(|line| !line.starts_with('#')) {
        if let Some(header) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            section = header.to_string();
            // `[dependencies.name]`, with the details in the lines below.
            if let Some((kind, name)) = section.split_once("dependencies.") {
                let (dev, build) = (kind.ends_with("dev-"), kind.ends_with("build-"));
                found.push(Dependency { name: name.to_string(), value: String::new(), dev, build });
            }
        } else if section.ends_with("dependencies") && section != "workspace.dependencies" {
            let Some((left, right)) = line.split_once('=') else { continue };
            let (name, key) = left.trim().split_once('.').unwrap_or((left.trim(), ""));
            let (dev, build) =
                (section.ends_with("dev-dependencies"), section.ends_with("build-dependencies"));
            let value = format!("{key} = {}", right.trim());
            found.push(Dependency { name: name.to_string(), value, dev, build });
        } else if section.contains("dependencies.")
            && let Some(last) = found.last_mut()
        {
            last.value.push_str(line);
        }
    }
    found
}

/// Our crates with their manifests.
fn manifests(repository: &Repository) -> impl Iterator<Item = (&str, &str)> {
    repository.texts().filter_map(|(name, text)| {
        let krate =
            name.strip_prefix("crates/").or(name.strip_prefix("dev/"))?.strip_suffix("/Cargo.toml")?;
        (!krate.contains('/') && name != FUZZ).then_some((krate, text))
    })
}

fn arrows(repository: &Repository) -> Complaints {
    let mut complaints = Vec::new();
    for (krate, manifest) in manifests(repository) {
        let Some((_, allowed)) = ARROWS.iter().find(|(name, _)| *name == krate) else {
            complaints.push(format!("{krate}: not listed in ARROWS; ARCHITECTURE.md says where things go"));
            continue;
        };
        for dependency in dependencies(manifest) {
            let ours = dependency.name == "tenure" || dependency.name.starts_with("tenure-");
            let is_test_tool =
                dependency.dev && matches!(dependency.name.as_str(), "tenure-strace" | "tenure-testenv");
            if ours && !is_test_tool && !allowed.contains(&dependency.name.as_str()) {
                complaints.push(format!("{krate} must not depend on {}", dependency.name));
            }
        }
    }
    complaints
}

#[test]
fn the_arrows_between_the_crates() {
    judge(
        arrows,
        &[
            &[("crates/tenure-client/Cargo.toml", "[dependencies]\ntenure-server.workspace = true\n")],
            &[(
                "dev/tenure-sim/Cargo.toml",
                "[dependencies]\ntenure-server = { path = \"../tenure-server\" }\n",
            )],
            &[("crates/tenure-state/Cargo.toml", "[dev-dependencies]\ntenure-proto.workspace = true\n")],
            &[("crates/tenure-proto/Cargo.toml", "[dependencies.tenure-state]\nworkspace = true\n")],
            &[(
                "crates/tenure-replica/Cargo.toml",
                "[target.'cfg(unix)'.dependencies]\ntenure.workspace = true\n",
            )],
            &[("crates/tenure-more/Cargo.toml", "[package]\n")],
        ],
        &[(
            "crates/tenure-replica/Cargo.toml",
            "[dependencies]\ntenure-state.workspace = true\nraft = \"1\"\n",
        )],
    );
}

/// Applies only if all crates exist, because samples of other rules are incomplete.
fn missing_crates(repository: &Repository) -> Complaints {
    let missing = ARROWS.iter().filter(|(krate, _)| manifests(repository).all(|(found, _)| found != *krate));
    missing.map(|(krate, _)| format!("{krate} is missing")).collect()
}

#[test]
fn every_crate_of_the_list_exists() {
    let names: Vec<String> = ARROWS.iter().map(|(krate, _)| format!("crates/{krate}/Cargo.toml")).collect();
    let all: Vec<(&str, &str)> = names.iter().map(|name| (name.as_str(), "")).collect();
    judge(missing_crates, &[&all[1..]], &all);
}

fn pure_crates(repository: &Repository) -> Complaints {
    let mut complaints = Vec::new();
    for (krate, manifest) in manifests(repository) {
        let Some((_, allowed)) = PURE.iter().find(|(name, _)| *name == krate) else { continue };
        let shipped = dependencies(manifest).into_iter().filter(|dependency| !dependency.dev);
        for Dependency { name, build, .. } in shipped {
            if build || !(name.starts_with("tenure-") || allowed.iter().any(|(allowed, _)| *allowed == name))
            {
                complaints.push(format!(
                    "{krate} depends on {name}: say what it is for in tidy/manifests.rs, or leave it"
                ));
            }
        }
    }
    complaints
}

#[test]
fn state_and_replica_link_only_what_is_listed() {
    judge(
        pure_crates,
        &[
            &[("crates/tenure-replica/Cargo.toml", "[dependencies]\ntokio.workspace = true\n")],
            &[("crates/tenure-state/Cargo.toml", "[dependencies]\nrand = { workspace = true }\n")],
            &[("crates/tenure-state/Cargo.toml", "[build-dependencies]\nbytes = { workspace = true }\n")],
        ],
        &[(
            "crates/tenure-state/Cargo.toml",
            "[dependencies]\nbytes.workspace = true\n[dev-dependencies]\nproptest = \"1\"\n",
        )],
    );
}

fn kept_to(repository: &Repository) -> Complaints {
    let mut complaints = Vec::new();
    for (krate, manifest) in manifests(repository) {
        for Dependency { name, .. } in dependencies(manifest) {
            if let Some((_, homes, reason)) = KEPT_TO.iter().find(|(kept, ..)| *kept == name)
                && !homes.contains(&krate)
            {
                complaints.push(format!("{krate} must not depend on {name}: {reason}"));
            }
        }
    }
    complaints
}

#[test]
fn some_crates_are_kept_to_one_place() {
    judge(
        kept_to,
        &[
            &[("crates/tenure-server/Cargo.toml", "[dependencies]\nraft.workspace = true\n")],
            &[("crates/tenure-client/Cargo.toml", "[dev-dependencies]\nanyhow.workspace = true\n")],
        ],
        &[("crates/tenure-replica/Cargo.toml", "[dependencies]\nraft.workspace = true\n")],
    );
}

fn versions_once(repository: &Repository) -> Complaints {
    let mut complaints = Vec::new();
    for (krate, manifest) in manifests(repository) {
        for Dependency { name, value, .. } in dependencies(manifest) {
            let inherited = value.replace(' ', "").contains("workspace=true");
            if !inherited {
                complaints
                    .push(format!("{krate}: the version of {name} belongs into the workspace's Cargo.toml"));
            }
        }
    }
    complaints
}

#[test]
fn versions_stand_in_the_workspace() {
    judge(
        versions_once,
        &[
            &[("crates/tenure/Cargo.toml", "[dependencies]\nclap = \"4\"\n")],
            &[("crates/tenure/Cargo.toml", "[dependencies.clap]\nversion = \"4\"\n")],
            &[("crates/tenure/Cargo.toml", "[dev-dependencies]\nclap = { version = \"4\" }\n")],
        ],
        &[(
            "crates/tenure/Cargo.toml",
            "[dependencies]\na.workspace = true\nb = { workspace = true, features = [\"x\"] }\n[dependencies.c]\nworkspace = true\n",
        )],
    );
}

fn same_lints(repository: &Repository) -> Complaints {
    let mut complaints = Vec::new();
    for (krate, manifest) in manifests(repository) {
        if !manifest.contains("\n[lints]\nworkspace = true\n") {
            complaints.push(format!("{krate}: `[lints] workspace = true` is missing"));
        }
    }
    complaints
}

#[test]
fn every_crate_takes_the_lints_of_the_workspace() {
    judge(
        same_lints,
        &[&[("crates/tenure/Cargo.toml", "[package]\nname = \"tenure\"\n")]],
        &[("crates/tenure/Cargo.toml", "[package]\n\n[lints]\nworkspace = true\n")],
    );
}

/// Checks the bans in clippy.toml and deny.toml files.
fn bans_have_reasons(repository: &Repository) -> Complaints {
    let mut complaints = Vec::new();
    for (name, text) in
        repository.texts().filter(|(name, _)| name.ends_with("clippy.toml") || *name == "deny.toml")
    {
        for line in text.lines().map(str::trim) {
            let ban = line.starts_with("{ path =") || line.starts_with("{ crate =");
            let bare = line.starts_with('"') && line.contains("::");
            if bare || ban && !line.contains("reason = \"") {
                complaints.push(format!("{name}: {line}: without a reason"));
            }
        }
    }
    complaints
}

#[test]
fn every_ban_has_its_reason() {
    judge(
        bans_have_reasons,
        &[
            &[("clippy.toml", "disallowed-methods = [\n    { path = \"std::fs::read\" },\n]\n")],
            &[("crates/a/clippy.toml", "disallowed-methods = [\n    \"std::fs::read\",\n]\n")],
            &[("deny.toml", "deny = [\n    { crate = \"a\" },\n]\n")],
        ],
        &[("clippy.toml", "disallowed-methods = [\n    { path = \"std::fs::read\", reason = \"no\" },\n]\n")],
    );
}

const FUZZ: &str = "dev/fuzz/Cargo.toml";

/// The package `fuzz` is outside the workspace and only passes its input on. Each fuzz target must have all its parts.
fn fuzz_targets(repository: &Repository) -> Complaints {
    let Some(manifest) = repository.text(FUZZ) else { return Vec::new() };
    let mut complaints = Vec::new();
    if !manifest.contains("\n[workspace]\n") {
        complaints.push(format!("{FUZZ}: must not be part of the workspace, which builds without libFuzzer"));
    }
    for Dependency { name, .. } in dependencies(manifest) {
        if !["libfuzzer-sys", "tenure-fuzz"].contains(&name.as_str()) {
            complaints.push(format!("{FUZZ} depends on {name}: what targets do is dev/tenure-fuzz"));
        }
    }
    let in_list = repository.text("dev/tenure-fuzz/src/lib.rs").unwrap_or_default();
    let files = repository.texts().filter_map(|(name, _)| name.strip_prefix("dev/fuzz/fuzz_targets/"));
    let files: Vec<&str> = files.filter_map(|name| name.strip_suffix(".rs")).collect();
    for name in &files {
        let listed = in_list.contains(&format!("(\"{name}\", "));
        let built = manifest.contains(&format!("path = \"fuzz_targets/{name}.rs\""));
        if !listed || !built || !repository.has_folder(&format!("dev/fuzz/corpus/{name}")) {
            complaints.push(format!("{name}: in TARGETS {listed}, in {FUZZ} {built}, or without a corpus"));
        }
    }
    let lines = in_list.lines().filter_map(|line| line.trim().strip_prefix("(\"")?.split_once("\", "));
    let fileless = lines.filter(|(name, _)| !files.contains(name));
    complaints.extend(
        fileless.map(|(name, _)| format!("{name}: in TARGETS, and no file in dev/fuzz/fuzz_targets")),
    );
    complaints
}

#[test]
fn every_fuzz_target_has_all_its_parts() {
    let manifest = "[package]\n\n[workspace]\n\n[dependencies]\nlibfuzzer-sys = \"0\"\n[[bin]]\npath = \"fuzz_targets/a.rs\"\n";
    let lib = ("dev/tenure-fuzz/src/lib.rs", "    (\"a\", text::a),\n");
    let target = ("dev/fuzz/fuzz_targets/a.rs", "");
    let input = ("dev/fuzz/corpus/a/b", "");
    judge(
        fuzz_targets,
        &[
            &[(FUZZ, &manifest.replace("[workspace]\n", "")), lib, target, input],
            &[(FUZZ, &manifest.replace("libfuzzer-sys", "tenure-server")), lib, target, input],
            &[(FUZZ, &manifest.replace("a.rs", "b.rs")), lib, target, input],
            &[(FUZZ, manifest), target, input],
            &[(FUZZ, manifest), lib, input],
            &[(FUZZ, manifest), lib, target],
        ],
        &[(FUZZ, manifest), lib, target, input],
    );
}

/// `dist` inherits the low levels of `release`, so it must raise each of them again.
fn dist_optimizes_everything(repository: &Repository) -> Complaints {
    let manifest = repository.text("Cargo.toml").unwrap_or_default();
    let levels = |profile: &str| {
        let lines =
            manifest.lines().skip_while(|line| *line != format!("[profile.{profile}.package]")).skip(1);
        lines.map_while(|line| line.split_once(".opt-level = ")).collect::<Vec<_>>()
    };
    let dist = levels("dist");
    let slow = levels("release").into_iter().filter(|(name, _)| !dist.contains(&(name, "3")));
    slow.map(|(name, _)| format!("Cargo.toml: the profile dist lacks `{name}.opt-level = 3`")).collect()
}

#[test]
fn released_programs_are_fully_optimized() {
    let release = "[profile.release.package]\na.opt-level = 0\n";
    let both = format!("{release}\n[profile.dist.package]\na.opt-level = 3\n");
    judge(dist_optimizes_everything, &[&[("Cargo.toml", release)]], &[("Cargo.toml", &both)]);
}

//! Rules for modules: files import downwards only.

use std::collections::{BTreeMap, BTreeSet};

use crate::repository::Repository;
use crate::rust::{code_without_tests, is_test, names};
use crate::{Complaints, judge};

/// The path of a module from the crate root. Empty for the root itself.
type Module<'a> = Vec<&'a str>;

/// The modules of each crate with their code, without test modules.
fn crates(repository: &Repository) -> BTreeMap<&str, BTreeMap<Module<'_>, String>> {
    let mut crates: BTreeMap<_, BTreeMap<Module, String>> = BTreeMap::new();
    for (name, text) in repository.rust().filter(|(name, _)| !is_test(name)) {
        let Some((krate, path)) = name.split_once("/src/") else { continue };
        let mut module: Module = path.trim_end_matches(".rs").split('/').collect();
        if module == ["lib"] || module.ends_with(&["mod"]) {
            module.pop();
        }
        crates.entry(krate).or_default().insert(module, code_without_tests(text));
    }
    for modules in crates.values_mut() {
        // The map lists parents before their children.
        for module in modules.keys().cloned().collect::<Vec<_>>() {
            let Some((name, parent)) = module.split_last() else { continue };
            let declares = |code: &String| names(code, &format!("mod {name};"));
            if !modules.get(parent).is_some_and(declares) {
                modules.remove(&module);
            }
        }
    }
    crates
}

/// All paths of an import or a path: `a::{b::c, d}` means `a::b::c` and `a::d`.
fn paths(code: &str) -> Vec<Vec<&str>> {
    let (mut found, mut path, mut groups) = (Vec::new(), Vec::new(), Vec::new());
    let mut rest = code;
    loop {
        let end = rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
        path.push(&rest[..end]);
        rest = rest[end..].trim_start();
        if let Some(more) = rest.strip_prefix("::") {
            rest = more.trim_start();
            if let Some(group) = rest.strip_prefix('{') {
                groups.push(path.clone());
                rest = group.trim_start();
            }
            continue;
        }
        found.push(path);
        path = loop {
            let Some(group) = groups.last() else { return found };
            let Some(end) = rest.find([',', '}']) else { return found };
            let is_last = rest[end..].starts_with('}');
            rest = rest[end + 1..].trim_start();
            if !is_last {
                break group.clone();
            }
            groups.pop();
        };
    }
}

/// The modules that the code of `from` uses through paths from `crate` or `super`.
fn used<'a>(
    from: &Module<'a>,
    code: &'a str,
    modules: &BTreeMap<Module<'a>, String>,
) -> BTreeSet<Module<'a>> {
    let mut used = BTreeSet::new();
    for start in ["crate::", "super::"] {
        for (at, _) in code.match_indices(start) {
            let is_inside = |c: char| c.is_alphanumeric() || c == '_' || c == ':';
            if code[..at].ends_with(is_inside) {
                continue;
            }
            for path in paths(&code[at..]) {
                let mut module = from.clone();
                for name in path {
                    match name {
                        "crate" => module.clear(),
                        "super" => drop(module.pop()),
                        _ => module.push(name),
                    }
                    if !modules.contains_key(&module) {
                        module.pop();
                        break;
                    }
                }
                used.insert(module);
            }
        }
    }
    used
}

/// The modules of one folder, each with the modules that it uses and the file that uses them. Child modules count as
/// their parent.
type Uses<'a> = BTreeMap<&'a str, BTreeMap<&'a str, String>>;

/// The dependencies within each folder. A module and its children may use each other freely.
fn uses<'a>(modules: &'a BTreeMap<Module<'a>, String>) -> BTreeMap<Module<'a>, Uses<'a>> {
    let mut uses: BTreeMap<Module, Uses> = BTreeMap::new();
    for (from, code) in modules {
        for to in used(from, code, modules) {
            let shared = from.iter().zip(&to).take_while(|(from, to)| from == to).count();
            if let (Some(user), Some(used)) = (from.get(shared), to.get(shared)) {
                let folder = uses.entry(from[..shared].to_vec()).or_default();
                folder.entry(user).or_default().insert(used, from.join("/"));
            }
        }
    }
    uses
}

/// Returns a cycle among these modules, if there is one. Its last module is also the first.
fn cycle<'a>(mut uses: Uses<'a>) -> Option<Vec<&'a str>> {
    loop {
        // A module that uses none of the others is not in a cycle.
        let left: BTreeSet<&str> = uses.keys().copied().collect();
        uses.retain(|_, used| used.keys().any(|module| left.contains(module)));
        if uses.len() == left.len() {
            break;
        }
    }
    let mut way = vec![*uses.keys().next()?];
    loop {
        let next = uses[way[way.len() - 1]].keys().copied().find(|module| uses.contains_key(module));
        let next = next.expect("modules that use none of the others were removed");
        let start = way.iter().position(|module| *module == next);
        way.push(next);
        if let Some(start) = start {
            return Some(way.split_off(start));
        }
    }
}

fn cycles(repository: &Repository) -> Complaints {
    let mut complaints = Vec::new();
    for (krate, modules) in crates(repository) {
        for (folder, uses) in uses(&modules) {
            let Some(way) = cycle(uses.clone()) else { continue };
            let steps = way.windows(2).map(|step| format!("{} uses {}", uses[step[0]][step[1]], step[1]));
            let folder = [&["src"], &folder[..]].concat().join("/");
            complaints.push(format!("{krate}/{folder}: a cycle: {}", steps.collect::<Vec<_>>().join(", ")));
        }
    }
    complaints
}

#[test]
fn files_import_downwards_only() {
    const LIB: (&str, &str) = ("crates/a/src/lib.rs", "mod b;\nmod c;\nmod d;\n");
    judge(
        cycles,
        &[
            &[
                LIB,
                ("crates/a/src/b.rs", "use crate::c::C;\npub struct B;\n"),
                ("crates/a/src/c.rs", "pub struct C(super::b::B);\n"),
            ],
            // A cycle through a third module, and one through a child module.
            &[
                LIB,
                ("crates/a/src/b.rs", "use crate::{c::{self, C}, e::E as F};\n"),
                ("crates/a/src/c.rs", "mod e;\n"),
                ("crates/a/src/c/e.rs", "fn e() { crate::d::d() }\n"),
                ("crates/a/src/d.rs", "use super::{std::A, b};\n"),
            ],
            &[
                LIB,
                ("crates/a/src/b.rs", "mod f;\nmod g;\n"),
                ("crates/a/src/b/f.rs", "use super::g;\n"),
                ("crates/a/src/b/g.rs", "use crate::b::f::{\n    F,\n};\n"),
            ],
        ],
        &[
            LIB,
            ("crates/a/src/b.rs", "mod f;\n#[cfg(test)]\nmod tests {\n    use crate::d::D;\n}\n"),
            ("crates/a/src/b/f.rs", "use super::B;\nuse crate::c::C;\n"),
            (
                "crates/a/src/c.rs",
                "//! Not crate::b::B.\n#[cfg(test)]\nuse crate::d::D;\n#[cfg(test)]\nmod g;\n",
            ),
            ("crates/a/src/c/g.rs", "use crate::b::B;\n"),
            ("crates/a/src/d.rs", "use crate::{b::B, c::C};\n"),
        ],
    );
}

/// The protocols of the agent. Each can change without affecting the others.
const PROTOCOLS: [&str; 4] = ["api", "consul", "dns", "xds"];

fn imports_between_protocols(repository: &Repository) -> Complaints {
    let modules = crates(repository).remove("crates/tenure-daemon").unwrap_or_default();
    let uses = uses(&modules).remove(&vec![]).unwrap_or_default();
    let mut complaints = Vec::new();
    for protocol in PROTOCOLS {
        if !modules.contains_key(&vec![protocol]) {
            complaints.push(format!("crates/tenure-daemon/src has no module {protocol}; update PROTOCOLS"));
        }
        for (used, file) in
            uses.get(protocol).into_iter().flatten().filter(|(used, _)| PROTOCOLS.contains(used))
        {
            complaints.push(format!(
                "crates/tenure-daemon/src/{file}.rs uses {used}; move what they share into another module"
            ));
        }
    }
    complaints
}

#[test]
fn the_protocols_of_the_agent_do_not_import_each_other() {
    let with_dns = |code| {
        [
            ("crates/tenure-daemon/src/lib.rs", "mod api;\nmod consul;\nmod dns;\nmod ports;\nmod xds;\n"),
            ("crates/tenure-daemon/src/api.rs", ""),
            ("crates/tenure-daemon/src/consul.rs", ""),
            ("crates/tenure-daemon/src/ports.rs", ""),
            ("crates/tenure-daemon/src/dns.rs", code),
            ("crates/tenure-daemon/src/xds.rs", ""),
        ]
    };
    judge(
        imports_between_protocols,
        &[&with_dns("use super::api::short;\n"), &with_dns("use crate::{consul::view, ports};\n"), &[]],
        &with_dns("use super::ports::bind;\n"),
    );
}

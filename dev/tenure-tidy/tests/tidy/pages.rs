//! Rules for documentation: links, names of code, translations, the changelog and the decisions.

use std::collections::BTreeSet;

use crate::repository::Repository;
use crate::rust::names;
use crate::{Complaints, judge};

fn pages(repository: &Repository) -> impl Iterator<Item = (&str, &str)> {
    repository.texts().filter(|(name, _)| name.ends_with(".md"))
}

/// The text of a page without code blocks.
fn prose(text: &str) -> String {
    let mut fenced = false;
    let mut prose = String::new();
    for line in text.lines() {
        if line.trim_start().starts_with("```") {
            fenced = !fenced;
        } else if !fenced {
            prose.push_str(line);
        }
        prose.push('\n');
    }
    prose
}

/// The files of the repository that a page links to.
fn links(name: &str, text: &str) -> Vec<String> {
    links_with_anchors(name, text).into_iter().map(|(file, _)| file).collect()
}

fn links_with_anchors(name: &str, text: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    let prose = prose(text);
    for (at, _) in prose.match_indices("](") {
        let target = &prose[at + 2..];
        let target = &target[..target.find(')').unwrap_or(0)];
        if target.contains("://") || target.starts_with("mailto:") {
            continue;
        }
        let (target, anchor) = target.split_once('#').unwrap_or((target, ""));
        let target = if target.is_empty() { name.rsplit('/').next().unwrap_or(name) } else { target };
        let mut parts: Vec<&str> = name.split('/').collect();
        parts.pop();
        for part in target.trim_end_matches('/').split('/') {
            match part {
                "." => {}
                // Keep the `..` of a link that leaves the repository, so that the link counts as broken.
                ".." if parts.is_empty() => parts.push(part),
                ".." => drop(parts.pop()),
                part => parts.push(part),
            }
        }
        found.push((parts.join("/"), anchor.to_string()));
    }
    found
}

/// The anchors that GitHub gives to the headings of a page.
fn anchors(text: &str) -> Vec<String> {
    let anchor = |heading: &str| {
        let title = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        title.chars().filter(|letter| letter.is_alphanumeric() || "-_".contains(*letter)).collect()
    };
    prose(text).lines().filter(|line| line.starts_with('#')).map(anchor).collect()
}

fn broken_links(repository: &Repository) -> Complaints {
    let mut complaints = Vec::new();
    for (name, text) in pages(repository) {
        for (link, anchor) in links_with_anchors(name, text) {
            if !repository.contains(&link) && !repository.has_folder(&link) {
                complaints.push(format!("{name}: links to {link}, which is not there"));
            } else if !anchor.is_empty()
                && !anchors(repository.text(&link).unwrap_or_default()).contains(&anchor)
            {
                complaints.push(format!("{name}: links to {link}#{anchor}, which is no heading"));
            }
        }
    }
    complaints
}

#[test]
fn every_link_leads_somewhere() {
    judge(
        broken_links,
        &[
            &[("README.md", "[a](docs/a.md)\n")],
            &[("README.md", "# A\n[b](#b)\n")],
            &[("docs/a.md", "[a](README.md)\n"), ("README.md", "")],
            &[("docs/a.md", "[a](../../README.md#b)\n"), ("README.md", "")],
        ],
        &[
            (
                "README.md",
                "[a](docs/a.md#part) [b](https://example.com/c) [c](docs/) [d](#here)\n```\n[e](f)\n```\n# Here\n",
            ),
            ("docs/a.md", "[a](../README.md)\n## `Part`?\n"),
        ],
    );
}

/// Each page in docs/ must be reachable by links from README.md or docs/README.md.
fn lonely_pages(repository: &Repository) -> Complaints {
    let mut reached = BTreeSet::new();
    let mut todo = vec!["README.md".to_string(), "docs/README.md".to_string()];
    while let Some(page) = todo.pop() {
        if let Some(text) = repository.text(&page)
            && reached.insert(page.clone())
            && (page == "README.md" || page.ends_with("/README.md"))
        {
            todo.extend(links(&page, text).into_iter().filter(|link| link.ends_with(".md")));
        }
    }
    let lonely = pages(repository).filter(|(name, _)| name.starts_with("docs/") && !reached.contains(*name));
    lonely.map(|(name, _)| format!("{name}: neither README.md nor docs/README.md leads to it")).collect()
}

#[test]
fn every_page_can_be_found() {
    judge(
        lonely_pages,
        &[
            &[("README.md", "see docs/a.md\n"), ("docs/a.md", "")],
            &[("README.md", "[a](docs/a.md)\n"), ("docs/a.md", "[b](b.md)\n"), ("docs/b.md", "")],
        ],
        &[
            ("README.md", "[docs](docs/README.md)\n"),
            ("docs/README.md", "[a](a.md) [b](b/README.md)\n"),
            ("docs/a.md", ""),
            ("docs/b/README.md", "[c](c.md)"),
            ("docs/b/c.md", ""),
        ],
    );
}

/// ARCHITECTURE.md links to each top-level folder and each crate.
fn unexplained_folders(repository: &Repository) -> Complaints {
    let explained = links("ARCHITECTURE.md", repository.text("ARCHITECTURE.md").unwrap_or_default());
    let mut folders = BTreeSet::new();
    for (name, _) in repository.texts().filter(|(name, _)| !name.starts_with('.')) {
        let depth = if name.starts_with("crates/") || name.starts_with("dev/") { 2 } else { 1 };
        folders.extend(name.match_indices('/').take(depth).map(|(at, _)| &name[..at]));
    }
    let missing = folders.into_iter().filter(|folder| !explained.iter().any(|link| link == folder));
    missing.map(|folder| format!("ARCHITECTURE.md does not link to {folder}")).collect()
}

#[test]
fn architecture_explains_every_folder_and_crate() {
    let files = |page| [("crates/a/src/b.rs", ""), ("deploy/c/d.yaml", ""), ("ARCHITECTURE.md", page)];
    judge(
        unexplained_folders,
        &[&files("[a](crates) [b](deploy)"), &files("[a](crates) [b](crates/a)")],
        &files("[a](crates/) [b](crates/a) [c](deploy/)"),
    );
}

/// Each English page that has a translation, and that translation.
const TRANSLATIONS: [(&str, &str); 14] = [
    ("README.md", "docs/zh/README.md"),
    ("docs/tutorial.md", "docs/zh/tutorial.md"),
    ("docs/concepts.md", "docs/zh/concepts.md"),
    ("docs/guides/leases.md", "docs/zh/leases.md"),
    ("docs/guides/locks.md", "docs/zh/locks.md"),
    ("docs/guides/services.md", "docs/zh/services.md"),
    ("docs/guides/config-sets.md", "docs/zh/config-sets.md"),
    ("docs/guides/sessions.md", "docs/zh/sessions.md"),
    ("docs/operations/install.md", "docs/zh/install.md"),
    ("docs/libraries/README.md", "docs/zh/libraries.md"),
    ("docs/libraries/go.md", "docs/zh/go.md"),
    ("docs/libraries/python.md", "docs/zh/python.md"),
    ("docs/libraries/java.md", "docs/zh/java.md"),
    ("docs/libraries/spring.md", "docs/zh/spring.md"),
];

/// The lines of all code blocks, without comments and diagrams, which may be translated.
fn commands(text: &str) -> Vec<&str> {
    let mut is_diagram = false;
    let mut is_fenced = false;
    let mut lines = Vec::new();
    for line in text.lines() {
        if line.trim_start().starts_with("```") {
            is_fenced = !is_fenced;
            is_diagram = line == "```mermaid";
        } else if !is_diagram && (is_fenced || line.starts_with("    ")) {
            let comment = ["# ", "// "].iter().flat_map(|mark| line.match_indices(mark)).map(|(at, _)| at);
            let end = comment.filter(|at| *at == 0 || line[..*at].ends_with([' ', '\t'])).min();
            lines.push(line[..end.unwrap_or(line.len())].trim_end());
        }
    }
    lines
}

fn outdated_translations(repository: &Repository) -> Complaints {
    let mut complaints = Vec::new();
    for (english, chinese) in TRANSLATIONS {
        let Some(original) = repository.text(english) else { continue };
        let translation = repository.text(chinese).unwrap_or_default();
        let (ours, theirs) = (commands(original), commands(translation));
        if let Some(at) = (0..ours.len().max(theirs.len())).find(|at| ours.get(*at) != theirs.get(*at)) {
            complaints.push(format!(
                "{chinese} has {:?} where {english} has {:?}",
                theirs.get(at),
                ours.get(at)
            ));
        }
        if anchors(original).len() != anchors(translation).len() {
            complaints.push(format!("{chinese} and {english} have different numbers of headings"));
        }
    }
    complaints
}

#[test]
fn translations_have_the_commands_of_the_english_pages() {
    let english = ("README.md", "# A\n\n    tenure dev   # start\n```sh\ncurl http://a/#b\n```\n");
    let chinese = |text| [english, ("docs/zh/README.md", text)];
    judge(
        outdated_translations,
        &[
            &[english],
            &chinese("# 甲\n\n    tenure serve # 启动\n```sh\ncurl http://a/#b\n```\n"),
            &chinese("# 甲\n\n    tenure dev # 启动\n```sh\ncurl http://a/#c\n```\n"),
            &chinese("# 甲\n\n    tenure dev # 启动\n"),
            &chinese("    tenure dev # 启动\n```sh\ncurl http://a/#b\n```\n"),
        ],
        &chinese("# 甲\n\n    tenure dev # 启动\n```sh\ncurl http://a/#b\n```\n"),
    );
    assert!(TRANSLATIONS.iter().all(|(english, _)| Repository::here().contains(english)));
}

/// The code that a page names, each with its file: `crates/…/file.rs:symbol`, or a link [`symbol`](…/file.rs).
fn symbols(name: &str, text: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for span in text.split('`').skip(1).step_by(2) {
        if let Some((file, symbol)) = span.split_once(".rs:") {
            found.push((format!("{file}.rs"), symbol.to_string()));
        }
    }
    for link in text.split("[`").skip(1) {
        let Some((symbol, rest)) = link.split_once("`](") else { continue };
        let Some(file) = links(name, &format!("[]({rest}")).into_iter().next() else { continue };
        if file.ends_with(".rs") && !symbol.ends_with(".rs") {
            found.push((file, symbol.to_string()));
        }
    }
    found
}

fn missing_symbols(repository: &Repository) -> Complaints {
    let mut complaints = Vec::new();
    for (name, text) in pages(repository) {
        for (file, symbol) in symbols(name, text) {
            let Some(code) = repository.text(&file) else {
                complaints.push(format!("{name}: names {symbol} of {file}, which is not there"));
                continue;
            };
            let missing = symbol.split("::").any(|part| part.is_empty() || !names(code, part));
            if symbol.starts_with(|c: char| c.is_ascii_digit()) || missing {
                complaints.push(format!("{name}: names {symbol}, which {file} does not"));
            }
        }
    }
    complaints
}

#[test]
fn every_symbol_that_a_page_names_is_there() {
    let code = ("crates/a/src/b.rs", "impl Loop { fn turn(&self) {} }\n");
    judge(
        missing_symbols,
        &[
            &[code, ("docs/a.md", "`crates/a/src/b.rs:turns`\n")],
            &[code, ("docs/a.md", "`crates/a/src/b.rs:Loop::step`\n")],
            &[code, ("docs/a.md", "`crates/a/src/c.rs:turn`\n")],
            &[code, ("docs/a.md", "`crates/a/src/b.rs:12`\n")],
            &[
                code,
                (
                    "docs/a.md",
                    "see [`Loop::turn`](../crates/a/src/b.rs) and [`Loop::step`](../crates/a/src/b.rs).\n",
                ),
            ],
        ],
        &[
            code,
            (
                "docs/a.md",
                "`crates/a/src/b.rs:Loop::turn`, then `turn` or [`Loop::turn`](../crates/a/src/b.rs) or [`b.rs`](../crates/a/src/b.rs)\n",
            ),
        ],
    );
}

/// The changelog has a title, followed by releases with one line for each change. A release may end with its upgrade steps.
fn changelog(repository: &Repository) -> Complaints {
    let Some(text) = repository.text("CHANGELOG.md") else {
        return vec!["CHANGELOG.md is missing".to_string()];
    };
    let mut lines = text.lines().filter(|line| !line.is_empty());
    let mut complaints = Vec::new();
    if lines.next() != Some("# Changelog") || !lines.clone().any(is_release) {
        complaints.push("CHANGELOG.md: `# Changelog`, then releases".to_string());
    }
    let is_heading = |line: &str| is_release(line) || line.starts_with("### Upgrading from ");
    for line in lines.filter(|line| !is_heading(line) && !line.starts_with("- ")) {
        complaints.push(format!(
            "CHANGELOG.md: {line}: not `## 1.2.3 (unreleased)`, `## 1.2.3 (2026-12-31)`, `### Upgrading from VERSION` or `- ` and a change in one line"
        ));
    }
    complaints
}

/// Whether a line is the heading of a release, with its version and date.
fn is_release(line: &str) -> bool {
    let Some((version, date)) = line.strip_prefix("## ").and_then(|title| title.split_once(" (")) else {
        return false;
    };
    let dated =
        date == "unreleased)" || date.len() == 11 && date.ends_with(')') && date.split('-').count() == 3;
    dated && version.split('.').count() == 3 && version.split('.').all(|part| part.parse::<u32>().is_ok())
}

#[test]
fn the_changelog_has_its_shape() {
    let good = "# Changelog\n\n## 0.2.0 (unreleased)\n\n- a\n\n### Upgrading from 0.1.0\n\n- b\n\n## 0.1.0 (2026-12-31)\n\n- c\n";
    judge(
        changelog,
        &[
            &[],
            &[("CHANGELOG.md", "# Changelog\n")],
            &[("CHANGELOG.md", &good.replace("0.2.0 (unreleased)", "Next"))],
            &[("CHANGELOG.md", &good.replace("2026-12-31", "soon"))],
            &[("CHANGELOG.md", &good.replace("- b", "### Fixes\n- b"))],
            &[("CHANGELOG.md", &good.replace("- b", "- b\n  and more"))],
        ],
        &[("CHANGELOG.md", good)],
    );
}

fn decisions(repository: &Repository) -> Complaints {
    let mut complaints = Vec::new();
    let mut numbers = BTreeSet::new();
    for (name, text) in pages(repository) {
        let Some(page) = name.strip_prefix("docs/internals/decisions/").filter(|page| *page != "README.md")
        else {
            continue;
        };
        let (number, _) = page.split_once('-').unwrap_or((page, ""));
        if number.len() != 4 || number.parse::<u32>().is_err() || !numbers.insert(number) {
            complaints.push(format!("{name}: not a number of four digits of its own, then the name"));
        }
        for part in ["## Context", "## Decision", "## Consequences"] {
            if !text.lines().any(|line| line == part) {
                complaints.push(format!("{name}: `{part}` is missing"));
            }
        }
    }
    complaints
}

#[test]
fn decisions_have_a_number_and_their_parts() {
    let good = "# 1. A\n## Context\n## Decision\n## Consequences\n";
    judge(
        decisions,
        &[
            &[("docs/internals/decisions/1-a.md", good)],
            &[("docs/internals/decisions/0001-a.md", good), ("docs/internals/decisions/0001-b.md", good)],
            &[("docs/internals/decisions/0001-a.md", "# 1. A\n## Decision\n## Context\n")],
        ],
        &[
            ("docs/internals/decisions/README.md", ""),
            ("docs/internals/decisions/0000-template.md", good),
            ("docs/internals/decisions/0001-a.md", good),
        ],
    );
}

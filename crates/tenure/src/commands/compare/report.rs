//! Collects the differences, prints them with a summary, and decides the exit code.

use std::collections::BTreeMap;

use anyhow::Result;
use clap::ValueEnum;
use serde::Serialize;

use super::{
    difference::{Difference, Kind},
    side::{Side, Summary},
};
use crate::{
    cli::{Compare, Ignored},
    exit::{DIFFERENT, Failure, INCOMPLETE},
    print::{self, Colour, Format, Out, progress::Progress, shown},
    view::Text,
};

/// How many differences of each kind are listed without `--all`.
const LISTED_MAX: u64 = 20;

pub struct Report<'a> {
    out: &'a mut Out,
    progress: Progress,
    lists_all: bool,
    counts: BTreeMap<Kind, u64>,
    /// The differences that are not printed yet. Lines are printed after each page. Only a JSON or YAML document with `--all` has no limit.
    listed: Vec<Difference>,
    /// What was not compared, and why.
    gaps: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum Outcome {
    Equal,
    Different,
    Incomplete,
}

#[derive(Serialize)]
struct Document<'a> {
    result: Outcome,
    a: &'a Summary,
    b: &'a Summary,
    prefix: Option<Text>,
    ignored: &'a [Ignored],
    not_compared: &'a [String],
    difference_counts: &'a BTreeMap<Kind, u64>,
    differences: &'a [Difference],
}

impl Report<'_> {
    pub fn new(out: &mut Out, lists_all: bool) -> Report<'_> {
        let counts = [Kind::Cluster, Kind::Key, Kind::Lease, Kind::User, Kind::Role].map(|kind| (kind, 0));
        Report {
            lists_all: lists_all || out.format() == Format::Name,
            out,
            progress: Progress::new("compared"),
            counts: counts.into(),
            listed: Vec::new(),
            gaps: Vec::new(),
        }
    }

    pub fn add(&mut self, difference: Option<Difference>) {
        let Some(difference) = difference else { return };
        let count = self.counts.entry(difference.kind).or_default();
        *count += 1;
        if self.lists_all || *count <= LISTED_MAX {
            self.listed.push(difference);
        }
    }

    pub fn not_compared(&mut self, side: &Side, what: &str, remedy: &str) {
        self.gaps.push(format!("{what}: permission denied in {}; log in as root, or {remedy}", side.name));
    }

    /// Prints the lines so far, and shows the progress.
    pub fn step(&mut self, done: u64, total: u64, things: &str) -> Result<()> {
        self.print_lines()?;
        self.progress.count(done, total, things);
        Ok(())
    }

    pub fn finish(&mut self, args: &Compare, summaries: [Summary; 2]) -> Result<()> {
        self.progress.erase();
        let prefix =
            args.prefix.as_ref().map(|prefix| prefix.as_encoded_bytes()).filter(|bytes| !bytes.is_empty());
        for (name, summary) in ["A", "B"].iter().zip(&summaries).filter(|(_, side)| !side.changed.is_empty())
        {
            if prefix.is_some() {
                // The revision does not tell which keys have changed.
                print::warn(&format!(
                    "{name} was written to during the comparison, with this prefix or another"
                ));
            } else {
                let parts = summary.changed.join(" and ");
                self.gaps
                    .push(format!("the latest {parts} of {name}: they changed meanwhile; stop all writes"));
            }
        }
        self.print_lines()?;
        match self.out.format() {
            Format::Table => self.print_summary(&summaries, &scope_text(prefix, &args.ignore))?,
            Format::Name => self.gaps.iter().for_each(|gap| print::warn(&format!("not compared: {gap}"))),
            Format::Json | Format::Yaml => {
                let document = Document {
                    result: self.outcome(),
                    a: &summaries[0],
                    b: &summaries[1],
                    prefix: prefix.map(|prefix| Text(prefix.to_vec().into())),
                    ignored: &args.ignore,
                    not_compared: &self.gaps,
                    difference_counts: &self.counts,
                    differences: &self.listed,
                };
                self.out.document(&document)?;
            }
        }
        Ok(self.out.flush()?)
    }

    /// The exit code.
    pub fn verdict(&self) -> Result<()> {
        match self.outcome() {
            Outcome::Equal => Ok(()),
            Outcome::Different => Err(Failure::Silent(DIFFERENT).into()),
            Outcome::Incomplete => Err(Failure::Silent(INCOMPLETE).into()),
        }
    }

    fn outcome(&self) -> Outcome {
        if self.counts.values().any(|&count| count > 0) {
            Outcome::Different
        } else if self.gaps.is_empty() {
            Outcome::Equal
        } else {
            Outcome::Incomplete
        }
    }

    fn print_lines(&mut self) -> Result<()> {
        let format = self.out.format();
        if self.listed.is_empty() || matches!(format, Format::Json | Format::Yaml) {
            return Ok(());
        }
        self.progress.erase();
        for difference in self.listed.drain(..) {
            if format == Format::Table {
                self.out.line(&difference.to_string())?;
            } else if difference.kind == Kind::Key {
                self.out.line(&shown(&difference.name.0))?;
            }
        }
        Ok(self.out.flush()?)
    }

    fn print_summary(&mut self, [a, b]: &[Summary; 2], scope: &str) -> Result<()> {
        for (kind, count) in self.counts.iter().filter(|(_, count)| !self.lists_all && **count > LISTED_MAX) {
            let more = count - LISTED_MAX;
            let word = kind.word();
            self.out.line(&format!("{more} more of the {word}s differ; --all lists them"))?;
        }
        let outcome = self.outcome();
        if outcome == Outcome::Different {
            self.out.line("")?;
        }
        let row = |name: &str, side: &Summary| {
            let Summary { revision, keys, leases, users, roles, endpoints, .. } = side;
            vec![
                name.to_owned(),
                cell(revision),
                cell(keys),
                cell(leases),
                cell(users),
                cell(roles),
                endpoints.join(","),
            ]
        };
        let heading = ["CLUSTER", "REVISION", "KEYS", "LEASES", "USERS", "ROLES", "ENDPOINTS"];
        self.out.table(&heading, &[row("A", a), row("B", b)])?;
        self.out.line("")?;
        for gap in &self.gaps {
            self.out.line(&format!("not compared: {gap}"))?;
        }
        let (colour, text) = match (outcome, self.counts.values().sum::<u64>()) {
            (Outcome::Equal, _) => (Colour::Good, "the clusters are equal".to_owned()),
            (Outcome::Incomplete, _) => {
                (Colour::Bad, "no differences found, but the comparison is incomplete".to_owned())
            }
            (Outcome::Different, 1) => (Colour::Bad, "1 difference".to_owned()),
            (Outcome::Different, count) => (Colour::Bad, format!("{count} differences")),
        };
        Ok(self.out.coloured_line(colour, &format!("{text}{scope}"))?)
    }
}

fn cell(number: &Option<impl ToString>) -> String {
    number.as_ref().map_or_else(|| "-".to_owned(), ToString::to_string)
}

/// What the options have left out, so that the last line does not claim too much.
fn scope_text(prefix: Option<&[u8]>, ignored: &[Ignored]) -> String {
    let mut text =
        prefix.map(|prefix| format!(" in the keys with the prefix {}", shown(prefix))).unwrap_or_default();
    if !ignored.is_empty() {
        let names =
            ignored.iter().filter_map(ValueEnum::to_possible_value).map(|value| value.get_name().to_owned());
        text += &format!(" (ignored: {})", Vec::from_iter(names).join(", "));
    }
    text
}

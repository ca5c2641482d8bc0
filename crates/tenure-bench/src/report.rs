//! The results of `tenure bench`: a table for people, a JSON document for programs, Markdown for documentation. Goals,
//! JSON and tables use the same names for metrics.

use std::{collections::BTreeMap, fs, io::Write, path::Path, time::Duration};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use crate::{
    goal::Goal,
    metric::{METRICS, Metric},
    stats::{Histogram, each, ratio},
    target::Target,
};

/// The measured values of one server, by metric.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Figures(BTreeMap<String, f64>);

impl Figures {
    pub fn new() -> Figures {
        Figures::default()
    }

    pub fn set(&mut self, name: &str, value: f64) {
        assert!(Metric::find(name).is_some(), "{name} is not in the list of metrics");
        self.0.insert(name.to_owned(), value);
    }

    pub fn get(&self, name: &str) -> Option<f64> {
        self.0.get(name).copied()
    }

    /// Sets the CPU time per operation in microseconds. Some kernels count CPU time only in ticks. So no time at all
    /// counts as not measured, and does not meet a goal.
    pub fn set_cpu(&mut self, name: &str, cpu: Duration, count: u64) {
        if count > 0 && !cpu.is_zero() {
            self.set(name, each(cpu.as_secs_f64() * 1e6, count));
        }
    }

    /// Sets how late leases have expired.
    pub fn set_lateness(&mut self, late: &Histogram) {
        if late.count() > 0 {
            self.set("late_p50_ms", ms(late.percentile(0.5)));
            self.set("late_p99_ms", ms(late.percentile(0.99)));
            self.set("late_max_ms", ms(late.max()));
        }
    }

    pub fn set_latency(&mut self, latency: &Histogram) {
        if latency.count() == 0 {
            return;
        }
        for (name, share) in [
            ("latency_p50_ms", 0.5),
            ("latency_p90_ms", 0.9),
            ("latency_p99_ms", 0.99),
            ("latency_p999_ms", 0.999),
        ] {
            self.set(name, ms(latency.percentile(share)));
        }
        self.set("latency_max_ms", ms(latency.max()));
    }
}

pub fn ms(nanos: u64) -> f64 {
    nanos as f64 / 1e6
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Server {
    pub name: String,
    pub endpoint: String,
    pub version: String,
    pub pids: Vec<u32>,
    pub figures: Figures,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Verdict {
    goal: String,
    /// `None` if it was not measured.
    value: Option<f64>,
    met: bool,
}

/// The results of one run, as in the JSON output.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Document {
    /// The command line without the program's path.
    command: String,
    unix_s: u64,
    servers: Vec<Server>,
    /// The first server's value divided by the second server's.
    ratios: Figures,
    goals: Vec<Verdict>,
}

impl Document {
    pub(crate) fn new(command: String, unix_s: u64, servers: Vec<Server>, goals: &[Goal]) -> Document {
        let mut ratios = Figures::new();
        if let [ours, theirs] = &servers[..] {
            for metric in METRICS.iter().filter(|metric| metric.compared) {
                let both = ours.figures.get(metric.name).zip(theirs.figures.get(metric.name));
                if let Some(ratio) = both.and_then(|(ours, theirs)| ratio(ours, theirs)) {
                    ratios.set(metric.name, ratio);
                }
            }
        }
        let judge = |goal: &Goal| {
            let figures =
                if goal.ratio { Some(&ratios) } else { servers.first().map(|first| &first.figures) };
            let value = figures.and_then(|figures| figures.get(&goal.metric));
            Verdict { goal: goal.text(), value, met: value.is_some_and(|value| goal.is_met_by(value)) }
        };
        let goals = goals.iter().map(judge).collect();
        Document { command, unix_s, servers, ratios, goals }
    }

    /// A figure of the first or second server.
    pub fn figure(&self, side: usize, metric: &str) -> Option<f64> {
        self.servers.get(side)?.figures.get(metric)
    }

    /// Returns the heading and the rows of a table with a row for each metric, and a column for each server.
    pub fn rows(&self) -> (Vec<&str>, Vec<Vec<String>>) {
        let mut heading = vec![""];
        heading.extend(self.servers.iter().map(|server| server.name.as_str()));
        if self.servers.len() == 2 {
            heading.push("ratio");
        }
        let mut rows = Vec::new();
        for metric in METRICS {
            let values: Vec<_> = self.servers.iter().map(|server| server.figures.get(metric.name)).collect();
            if values.iter().all(Option::is_none) {
                continue;
            }
            let mut row = vec![metric.label.to_owned()];
            row.extend(values.iter().map(|value| shown(*value, metric.decimals)));
            if self.servers.len() == 2 {
                row.push(self.ratios.get(metric.name).map_or(String::new(), |ratio| number(ratio, 3)));
            }
            rows.push(row);
        }
        (heading, rows)
    }

    /// Returns a row for each goal: the goal, the measured value, and `met` or `MISSED`.
    pub fn goal_rows(&self) -> Vec<Vec<String>> {
        let row = |verdict: &Verdict| {
            let result = if verdict.met { "met" } else { "MISSED" };
            let value = verdict.value.map_or("not measured".to_owned(), |value| number(value, 3));
            vec![verdict.goal.clone(), value, result.to_owned()]
        };
        self.goals.iter().map(row).collect()
    }

    pub fn meets_all_goals(&self) -> bool {
        self.goals.iter().all(|verdict| verdict.met)
    }

    pub(crate) fn write(&self, path: &Path) -> Result<()> {
        let mut text = serde_json::to_vec_pretty(self)?;
        writeln!(text)?;
        fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
    }

    /// Reads a file that `--json` has written.
    pub fn read(path: &Path) -> Result<Document> {
        let text = fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
        serde_json::from_slice(&text)
            .with_context(|| format!("{} is not a JSON result of tenure bench", path.display()))
    }

    pub fn markdown(&self) -> String {
        let mut text = format!("### `tenure {}`\n\n", self.command);
        let (heading, rows) = self.rows();
        text += &markdown_table(&heading, &rows);
        if !self.goals.is_empty() {
            text += "\n";
            text += &markdown_table(&["goal", "measured", ""], &self.goal_rows());
        }
        text
    }
}

pub fn server(target: &Target, figures: Figures) -> Server {
    Server {
        name: target.name.clone(),
        endpoint: target.endpoint.clone(),
        version: target.version.clone(),
        pids: target.pids.clone(),
        figures,
    }
}

pub fn markdown_table(heading: &[&str], rows: &[Vec<String>]) -> String {
    let line = |cells: Vec<&str>| format!("| {} |\n", cells.join(" | "));
    let mut text = line(heading.to_vec());
    let mut rule = vec!["---:"; heading.len()];
    rule[0] = "---";
    text += &line(rule);
    for row in rows {
        text += &line(row.iter().map(String::as_str).collect());
    }
    text
}

fn shown(value: Option<f64>, decimals: usize) -> String {
    value.map_or("-".to_owned(), |value| number(value, decimals))
}

/// Formats a number with commas between the thousands, because 100000 and 1000000 look alike.
pub fn number(value: f64, decimals: usize) -> String {
    let text = format!("{value:.decimals$}");
    let (sign, text) = text.strip_prefix('-').map_or(("", text.as_str()), |rest| ("-", rest));
    let (whole, fraction) = text.split_once('.').map_or((text, None), |(whole, rest)| (whole, Some(rest)));
    let mut grouped = String::new();
    for (index, digit) in whole.chars().enumerate() {
        if index > 0 && (whole.len() - index) % 3 == 0 {
            grouped.push(',');
        }
        grouped.push(digit);
    }
    match fraction {
        Some(fraction) => format!("{sign}{grouped}.{fraction}"),
        None => format!("{sign}{grouped}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(name: &str, figures: &[(&str, f64)]) -> Server {
        let mut all = Figures::new();
        for (name, value) in figures {
            all.set(name, *value);
        }
        Server {
            name: name.into(),
            endpoint: "http://127.0.0.1:1".into(),
            version: "3.7.3".into(),
            pids: vec![7],
            figures: all,
        }
    }

    fn document() -> Document {
        let servers = vec![
            server("tenure", &[("cpu_us_per_op", 15.0), ("ops", 2_000_000.0)]),
            server("etcd", &[("cpu_us_per_op", 60.0), ("ops", 500_000.0), ("latency_p99_ms", 4.0)]),
        ];
        let goals =
            ["cpu_us_per_op.ratio<=0.35", "ops>=3000000", "lost<=0"].map(|goal| goal.parse().unwrap());
        Document::new("bench put".into(), 1_800_000_000, servers, &goals)
    }

    #[test]
    fn processor_time_that_was_too_short_to_be_counted_meets_no_goal() {
        let mut one = server("tenure", &[]);
        one.figures.set_cpu("cpu_us_per_op", Duration::ZERO, 1_000);
        one.figures.set_cpu("cpu_us_per_end", Duration::from_millis(10), 0);
        one.figures.set_cpu("client_cpu_us_per_op", Duration::from_millis(10), 1_000);
        let goals = ["cpu_us_per_op<=0.0001", "cpu_us_per_end<=1", "client_cpu_us_per_op<=10"];
        let goals = goals.map(|goal| goal.parse().unwrap());
        let document = Document::new("bench put".into(), 0, vec![one], &goals);
        let met: Vec<_> = document.goals.iter().map(|verdict| (verdict.value, verdict.met)).collect();
        assert_eq!(met, [(None, false), (None, false), (Some(10.0), true)]);
    }

    #[test]
    fn the_shape_of_the_json_is_what_programs_were_told() {
        let json = serde_json::to_value(document()).unwrap();
        assert_eq!(
            json,
            serde_json::json!({
                "command": "bench put",
                "unix_s": 1_800_000_000,
                "servers": [
                    {"name": "tenure", "endpoint": "http://127.0.0.1:1", "version": "3.7.3", "pids": [7],
                     "figures": {"cpu_us_per_op": 15.0, "ops": 2_000_000.0}},
                    {"name": "etcd", "endpoint": "http://127.0.0.1:1", "version": "3.7.3", "pids": [7],
                     "figures": {"cpu_us_per_op": 60.0, "ops": 500_000.0, "latency_p99_ms": 4.0}},
                ],
                "ratios": {"cpu_us_per_op": 0.25},
                "goals": [
                    {"goal": "cpu_us_per_op.ratio<=0.35", "value": 0.25, "met": true},
                    {"goal": "ops>=3000000", "value": 2_000_000.0, "met": false},
                    {"goal": "lost<=0", "value": null, "met": false},
                ],
            })
        );
    }

    #[test]
    fn a_document_is_read_back_as_it_was_written() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("run.json");
        document().write(&path).unwrap();
        assert_eq!(Document::read(&path).unwrap(), document());
        fs::write(&path, "{}").unwrap();
        assert!(Document::read(&path).is_err());
    }

    #[test]
    fn the_table_shows_both_servers_and_what_is_missing() {
        let heading = document().rows().0.join("|");
        let rows = document().rows().1;
        assert_eq!(heading, "|tenure|etcd|ratio");
        assert_eq!(rows[0], ["operations", "2,000,000", "500,000", ""]);
        assert_eq!(rows[1], ["latency p99, ms", "-", "4.000", ""]);
        assert_eq!(rows[2], ["server CPU each, µs", "15.00", "60.00", "0.250"]);
    }

    #[test]
    fn one_server_alone_has_no_ratios() {
        let alone = Document::new("bench put".into(), 0, vec![server("tenure", &[("ops", 1.0)])], &[]);
        assert_eq!(alone.rows().0, ["", "tenure"]);
        assert_eq!(alone.rows().1, [["operations", "1"]]);
    }

    #[test]
    fn a_goal_that_was_missed_is_marked_in_markdown() {
        let text = document().markdown();
        assert!(text.starts_with(
            "### `tenure bench put`\n\n|  | tenure | etcd | ratio |\n| --- | ---: | ---: | ---: |\n"
        ));
        assert!(text.contains("| cpu_us_per_op.ratio<=0.35 | 0.250 | met |\n"));
        assert!(text.contains("| lost<=0 | not measured | MISSED |\n"));
    }

    #[test]
    fn numbers_are_grouped() {
        assert_eq!(number(0.0, 0), "0");
        assert_eq!(number(999.0, 0), "999");
        assert_eq!(number(1_234_567.0, 0), "1,234,567");
        assert_eq!(number(1_234.5, 2), "1,234.50");
        assert_eq!(number(-1_234.5, 1), "-1,234.5");
    }

    #[test]
    fn no_metric_is_listed_twice() {
        let mut names: Vec<&str> = METRICS.iter().map(|metric| metric.name).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), METRICS.len());
    }
}

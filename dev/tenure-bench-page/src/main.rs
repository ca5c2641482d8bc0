//! Writes the results of `scripts/bench.sh` into `docs/internals/benchmarks.md`, with a chart. Every statement about the results is
//! derived from them, so that none becomes wrong after the next run. The first server is Tenure, the second is etcd.

mod chart;
mod etcd_leads;
mod layout;

use std::{
    collections::{BTreeMap, BTreeSet},
    env, fs,
    io::{self, Write},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail, ensure};
use tenure_bench::{Document, markdown_table, number, ratio};

use self::layout::{CPU, Column, Figure, Load, SECTIONS, Section, Table};

const BEGIN: &str = "<!-- scripts/bench.sh --docs writes everything from here to the end mark. -->\n";
const END: &str = "<!-- end mark -->\n";

/// Metrics that must be 0 in every workload, and what they count.
const FAULTS: [(&str, &str); 3] =
    [("errors", "failed requests"), ("lost", "lost leases"), ("early", "leases that expired early")];

/// By the name of the workload.
struct Results(BTreeMap<String, Document>);

fn main() -> Result<()> {
    let mut args = env::args().skip(1);
    let (Some(page), Some(setup)) = (args.next(), args.next()) else {
        bail!("usage: tenure-bench-page PAGE SETUP RESULTS...")
    };
    let missing = write(page.as_ref(), &setup, &args.map(PathBuf::from).collect::<Vec<_>>())?;
    if !missing.is_empty() {
        writeln!(io::stderr(), "the page lacks these workloads: {}", missing.join(", "))?;
    }
    Ok(())
}

/// Replaces the marked part of the page, and the chart next to it. Returns the workloads for which `files` has no results.
fn write(page: &Path, setup: &str, files: &[PathBuf]) -> Result<Vec<&'static str>> {
    let results = Results::read(files)?;
    let old = fs::read_to_string(page).with_context(|| format!("cannot read {}", page.display()))?;
    let parts = old.split_once(BEGIN).and_then(|(head, rest)| Some((head, rest.split_once(END)?.1)));
    let (head, tail) = parts.with_context(|| {
        format!("{} needs the lines `{}` and `{}`", page.display(), BEGIN.trim_end(), END.trim_end())
    })?;
    let missing = results.missing();
    ensure!(missing.len() < workloads().len(), "no file has the name of a workload of scripts/bench.sh");
    let chart = page.with_extension("svg");
    let body = results.markdown(setup, &chart.file_name().unwrap_or_default().to_string_lossy());
    for (path, text) in [(&*chart, results.chart()), (page, format!("{head}{BEGIN}\n{body}\n{END}{tail}"))] {
        fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(missing)
}

/// The names of all workloads on the page.
fn workloads() -> BTreeSet<&'static str> {
    let of_section = |section: &Section| match section.table {
        Table::Loads { loads, .. } => loads.iter().map(|load| load.workload).collect::<Vec<_>>(),
        Table::Figures(figures) => figures.iter().map(|figure| figure.workload).collect(),
    };
    SECTIONS.iter().flat_map(of_section).collect()
}

impl Results {
    /// The results of the workload `put` are in a file such as `07-put.json`.
    fn read(files: &[PathBuf]) -> Result<Results> {
        let mut results = BTreeMap::new();
        for file in files {
            let stem = file.file_stem().unwrap_or_default().to_string_lossy();
            let name = stem.trim_start_matches(|c: char| c.is_ascii_digit() || c == '-');
            let earlier = results.insert(name.to_owned(), Document::read(file)?);
            ensure!(earlier.is_none(), "there are two results of the workload {name}");
        }
        Ok(Results(results))
    }

    fn missing(&self) -> Vec<&'static str> {
        workloads().into_iter().filter(|name| !self.0.contains_key(*name)).collect()
    }

    /// The values of Tenure and etcd.
    fn values(&self, workload: &str, metric: &str) -> [Option<f64>; 2] {
        [0, 1].map(|side| self.0.get(workload)?.figure(side, metric))
    }

    fn cpu_ratio(&self, workload: &str) -> Option<f64> {
        let [ours, theirs] = self.values(workload, CPU.metric);
        ratio(ours?, theirs?)
    }

    fn markdown(&self, setup: &str, chart_name: &str) -> String {
        let mut blocks = vec![
            format!("{setup} {}", self.faults()).trim().to_owned(),
            format!("![{}]({chart_name})", chart::TITLE),
            "A cell with two figures shows **Tenure / etcd**. CPU time is per operation, for all members together. Rows are for one \
             member, unless they name three members or a follower."
                .to_owned(),
        ];
        let missing = self.missing();
        if !missing.is_empty() {
            blocks.push(format!("These workloads were not measured: `{}`.", missing.join("`, `")));
        }
        for section in SECTIONS {
            blocks.extend([format!("### {}", section.title), section.text.to_owned()]);
            blocks.push(match section.table {
                Table::Loads { columns, loads } => self.table_of_loads(columns, loads),
                Table::Figures(figures) => self.table_of_figures(figures),
            });
        }
        blocks.extend(["### Where etcd is ahead".to_owned(), etcd_leads::markdown(self)]);
        let blocks = blocks.iter().map(|block| block.trim_end()).filter(|block| !block.is_empty());
        blocks.collect::<Vec<_>>().join("\n\n") + "\n"
    }

    fn faults(&self) -> String {
        let mut faults = Vec::new();
        for workload in workloads() {
            for (metric, what) in FAULTS {
                for (server, count) in ["Tenure", "etcd"].into_iter().zip(self.values(workload, metric)) {
                    if let Some(count) = count.filter(|count| *count > 0.0) {
                        faults.push(format!("In `{workload}`, {server} had {what}: {}.", number(count, 0)));
                    }
                }
            }
        }
        if faults.is_empty() {
            return "No request failed, no lease was lost, and none expired early.".to_owned();
        }
        faults.join(" ")
    }

    fn table_of_loads(&self, columns: &[Column], loads: &[Load]) -> String {
        let mut heading = vec![String::new()];
        for column in columns {
            heading.push(format!("{}, {}", column.name, column.unit));
            if column.metric == CPU.metric {
                heading.push("ratio".to_owned());
            }
        }
        let row = |load: &Load| {
            let mut row = vec![load.label.to_owned()];
            for column in columns {
                row.push(self.values(load.workload, column.metric).map(rounded).join(" / "));
                if column.metric == CPU.metric {
                    row.push(self.cpu_ratio(load.workload).map_or("-".to_owned(), |ratio| number(ratio, 2)));
                }
            }
            row
        };
        let rows: Vec<_> = loads.iter().filter(|load| self.0.contains_key(load.workload)).map(row).collect();
        markdown_table(&heading.iter().map(String::as_str).collect::<Vec<_>>(), &rows)
    }

    fn table_of_figures(&self, figures: &[Figure]) -> String {
        let row = |figure: &Figure| {
            let with_unit = |value: Option<f64>| match value {
                Some(_) => format!("{} {}", rounded(value), figure.unit),
                None => rounded(None),
            };
            let [ours, theirs] = self.values(figure.workload, figure.metric).map(with_unit);
            vec![figure.label.to_owned(), ours, theirs]
        };
        let rows: Vec<_> =
            figures.iter().filter(|figure| self.0.contains_key(figure.workload)).map(row).collect();
        markdown_table(&["", "Tenure", "etcd"], &rows)
    }

    fn chart(&self) -> String {
        let group = |section: &Section| {
            let Table::Loads { columns, loads } = section.table else { return None };
            columns.iter().find(|column| column.metric == CPU.metric)?;
            let bar = |load: &Load| Some((load.label, self.cpu_ratio(load.workload)?));
            let bars = loads.iter().filter(|load| load.is_in_chart).filter_map(bar).collect();
            Some(chart::Group { title: section.title, bars })
        };
        chart::svg(&SECTIONS.iter().filter_map(group).collect::<Vec<_>>())
    }
}

/// Rounds small values to three digits and at most two decimals, and larger ones to whole numbers.
fn rounded(value: Option<f64>) -> String {
    let Some(value) = value else { return "-".to_owned() };
    let decimals = usize::from(value.abs() < 100.0) + usize::from(value.abs() < 10.0);
    let text = number(value, decimals);
    text.strip_suffix(".00").unwrap_or(&text).to_owned()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use tenure_bench::Metric;

    use super::*;

    /// Writes a page from the figures of both servers in each workload. Returns the page and its chart.
    fn written(results: &[(&str, Value, Value)]) -> (String, String) {
        let directory = tempfile::tempdir().unwrap();
        let server =
            |figures| json!({"name": "", "endpoint": "", "version": "", "pids": [], "figures": figures});
        let mut files = Vec::new();
        for (name, ours, theirs) in results {
            let servers = [server(ours), server(theirs)];
            let document = json!({"command": "", "unix_s": 0, "servers": servers, "ratios": {}, "goals": []});
            files.push(directory.path().join(format!("01-{name}.json")));
            fs::write(files.last().unwrap(), document.to_string()).unwrap();
        }
        let page = directory.path().join("page.md");
        fs::write(&page, format!("head\n{BEGIN}stale\n{END}tail\n")).unwrap();
        write(&page, "Measured here.", &files).unwrap();
        let text = fs::read_to_string(&page).unwrap();
        write(&page, "Measured here.", &files).unwrap();
        assert_eq!(fs::read_to_string(&page).unwrap(), text, "the second time changes nothing");
        (text, fs::read_to_string(page.with_extension("svg")).unwrap())
    }

    #[test]
    fn only_the_marked_part_is_replaced() {
        let (page, chart) =
            written(&[("put", json!({"cpu_us_per_op": 30.04}), json!({"cpu_us_per_op": 120.2}))]);
        assert!(page.starts_with("head\n") && page.ends_with("tail\n") && !page.contains("stale"), "{page}");
        assert!(page.contains("| put | 30.0 / 120 | 0.25 | - / - | - / - | - / - |\n"), "{page}");
        assert!(page.contains("](page.svg)") && page.contains("were not measured: `clients`, "), "{page}");
        assert!(page.contains("No request failed") && page.contains("in any of these figures"), "{page}");
        assert!(chart.contains(">0.25</text>") && !chart.contains("Everyday load"), "{chart}");
    }

    #[test]
    fn the_page_says_where_etcd_is_ahead_and_what_failed() {
        let (page, _) = written(&[
            (
                "clients",
                json!({"latency_p50_ms": 100, "cpu_us_per_op": 104, "disk_gb_per_day": 8, "lost": 2}),
                json!({"latency_p50_ms": 0.5, "cpu_us_per_op": 100, "disk_gb_per_day": 0, "lost": 0}),
            ),
            (
                "connections",
                json!({"latency_p99_ms": 200, "cpu_us_per_op": 300, "disk_gb_per_day": 8}),
                json!({"latency_p99_ms": 100, "cpu_us_per_op": 100, "disk_gb_per_day": 0.01}),
            ),
            ("put", json!({"throughput_per_s": 2000}), json!({"throughput_per_s": 1000})),
            ("txn", json!({"throughput_per_s": 1000}), json!({"throughput_per_s": 1500})),
            ("history", json!({"anon_mib": 45, "rss_mib": 55}), json!({"anon_mib": 25, "rss_mib": 65})),
        ]);
        let (_, table) = page.split_once("| --- | --- | --- |\n").unwrap();
        let without_reasons: Vec<_> =
            table.lines().filter_map(|row| Some(row.rsplit_once(" | ")?.0)).collect();
        assert_eq!(
            without_reasons,
            [
                "| latency of periodic renewals | 2.0× to 200×",
                "| disk writes for renewals | 800× or more",
                "| memory for values and their history | 1.8×",
                "| txn, throughput (Full load); CPU time per renewal (15,000 connections) | 1.5× to 3.0×",
            ]
        );
        assert!(page.contains("Measured here. In `clients`, Tenure had lost leases: 2.\n"), "{page}");
    }

    #[test]
    fn a_page_without_marks_or_results_is_left_alone() {
        let directory = tempfile::tempdir().unwrap();
        let page = directory.path().join("page.md");
        for (text, why) in
            [(format!("{END}{BEGIN}"), "needs the lines"), (format!("{BEGIN}a\n{END}"), "no file has")]
        {
            fs::write(&page, &text).unwrap();
            assert!(write(&page, "", &[]).unwrap_err().to_string().contains(why));
            assert_eq!(fs::read_to_string(&page).unwrap(), text);
        }
    }

    #[test]
    fn the_script_runs_every_workload_of_the_page_by_default() {
        let read = |file: &str| {
            fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(file)).unwrap()
        };
        let script = read("scripts/bench.sh");
        // The long workloads are indented.
        let runs = script.lines().filter(|line| line.starts_with("run") || line.starts_with("restart "));
        let names = runs.filter(|line| !line.contains("()")).filter_map(|line| line.split(' ').nth(1));
        assert_eq!(names.collect::<BTreeSet<_>>(), workloads());
        let page = read("docs/internals/benchmarks.md");
        assert!(page.contains(BEGIN) && page.contains(END));
    }

    #[test]
    fn every_workload_of_a_tradeoff_is_on_the_page() {
        for workload in layout::TRADEOFFS.iter().flat_map(|tradeoff| tradeoff.workloads) {
            assert!(workloads().contains(workload), "{workload}");
        }
    }

    #[test]
    fn every_metric_of_the_page_exists() {
        for section in SECTIONS {
            let metrics: Vec<&str> = match section.table {
                Table::Loads { columns, .. } => columns.iter().map(|column| column.metric).collect(),
                Table::Figures(figures) => figures.iter().map(|figure| figure.metric).collect(),
            };
            assert!(metrics.iter().all(|metric| Metric::find(metric).is_some()), "{metrics:?}");
        }
    }
}

//! The output of `etcdutl snapshot status`, as etcdutl 3.7 prints it.

use anyhow::Result;
use clap::ValueEnum;
use serde::Serialize;
use tenure_server::identity::ETCD_CLUSTER_VERSION;
use tenure_storage::backup::Summary;

use crate::print::Out;

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum WriteOut {
    Simple,
    Json,
    Table,
    Fields,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    hash: u32,
    revision: i64,
    total_key: u64,
    total_size: u64,
    version: String,
}

pub fn print(summary: &Summary, format: WriteOut, out: &mut Out) -> Result<()> {
    let (total_size, version) = match &summary.etcd {
        Some(etcd) => (etcd.database_size, etcd.storage_version.clone().unwrap_or_default()),
        None => (summary.total_size, ETCD_CLUSTER_VERSION.to_owned()),
    };
    let hash = summary.hash;
    let revision = summary.counts.revision;
    let total_key = summary.counts.keys;
    let cells = [
        format!("{hash:x}"),
        revision.to_string(),
        total_key.to_string(),
        decimal_size(total_size),
        version.clone(),
    ];
    let lines = match format {
        WriteOut::Simple => vec![cells.join(", ")],
        WriteOut::Json => {
            vec![serde_json::to_string(&Status { hash, revision, total_key, total_size, version })?]
        }
        WriteOut::Table => table(&cells),
        WriteOut::Fields => vec![
            format!(r#""Hash" : {hash}"#),
            format!(r#""Revision" : {revision}"#),
            format!(r#""Keys" : {total_key}"#),
            format!(r#""Size" : {total_size}"#),
            format!(r#""Version" : {version}"#),
        ],
    };
    Ok(lines.iter().try_for_each(|line| out.line(line))?)
}

fn table(cells: &[String; 5]) -> Vec<String> {
    let mut rules = Vec::new();
    let mut headings = Vec::new();
    let mut values = Vec::new();
    for (heading, cell) in ["HASH", "REVISION", "TOTAL KEYS", "TOTAL SIZE", "VERSION"].iter().zip(cells) {
        let width = heading.len().max(cell.len());
        rules.push("─".repeat(width + 2));
        headings.push(format!(" {heading:^width$} "));
        values.push(format!(" {cell:>width$} "));
    }
    let line =
        |[left, between, right]: [&str; 3], parts: &[String]| [left, &parts.join(between), right].concat();
    vec![
        line(["┌", "┬", "┐"], &rules),
        line(["│"; 3], &headings),
        line(["├", "┼", "┤"], &rules),
        line(["│"; 3], &values),
        line(["└", "┴", "┘"], &rules),
    ]
}

/// In powers of 1,000, with one decimal below 10.
fn decimal_size(bytes: u64) -> String {
    const UNITS: [&str; 7] = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
    let power = bytes.max(1).ilog(1000);
    let value = (bytes as f64 / 1000_u64.pow(power) as f64 * 10.0).round() / 10.0;
    let decimals = usize::from(power > 0 && value < 10.0);
    format!("{value:.decimals$} {}", UNITS[power as usize])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_decimal_units() {
        let sizes = [0, 999, 8192, 9990, 20_480, 2_147_483_648].map(decimal_size);
        assert_eq!(sizes, ["0 B", "999 B", "8.2 kB", "10 kB", "20 kB", "2.1 GB"]);
    }
}

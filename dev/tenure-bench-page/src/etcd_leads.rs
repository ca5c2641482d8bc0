//! Writes the table "Where etcd is ahead" of the benchmarks page. Figures with the same known cause share a row. The last row names all
//! other figures in which etcd is ahead, so that the table cannot hide a regression.

use tenure_bench::number;

use super::{
    Results,
    layout::{SECTIONS, THROUGHPUT, TRADEOFFS, Table},
    rounded,
};

/// A smaller lead is within the variation between runs.
const LEAD_MIN: f64 = 1.05;

/// A figure of the page in which etcd is ahead.
struct Lead {
    workload: &'static str,
    metric: &'static str,
    /// Tells readers where to find the figure on the page.
    label: String,
    /// Infinite if the page shows the divisor as 0.
    factor: f64,
}

pub(super) fn markdown(results: &Results) -> String {
    let percent = (LEAD_MIN - 1.0) * 100.0;
    let mut leads = find_leads(results);
    if leads.is_empty() {
        return format!("etcd is not ahead by more than {percent:.0} % in any of these figures.");
    }
    let mut text = format!(
        "This table covers all results above in which etcd is ahead by more than {percent:.0} %.\n\n"
    );
    text += "| what | etcd's lead | why |\n| --- | --- | --- |\n";
    for tradeoff in TRADEOFFS {
        let (explained, others): (Vec<Lead>, Vec<Lead>) = leads.into_iter().partition(|lead| {
            tradeoff.workloads.contains(&lead.workload) && tradeoff.metrics.contains(&lead.metric)
        });
        if !explained.is_empty() {
            text += &format!("| {} | {} | {} |\n", tradeoff.what, factor_range(&explained), tradeoff.why);
        }
        leads = others;
    }
    if !leads.is_empty() {
        let labels: Vec<&str> = leads.iter().map(|lead| lead.label.as_str()).collect();
        text += &format!("| {} | {} | Not analyzed. |\n", labels.join("; "), factor_range(&leads));
    }
    text
}

fn find_leads(results: &Results) -> Vec<Lead> {
    let mut leads = Vec::new();
    for section in SECTIONS {
        let mut check = |workload: &'static str, metric: &'static str, name: &str| {
            if let Some(factor) = lead_factor(results, workload, metric) {
                leads.push(Lead { workload, metric, label: format!("{name} ({})", section.title), factor });
            }
        };
        match section.table {
            Table::Loads { columns, loads } => {
                for load in loads {
                    for column in columns {
                        check(load.workload, column.metric, &format!("{}, {}", load.label, column.name));
                    }
                }
            }
            Table::Figures(figures) => {
                for figure in figures {
                    check(figure.workload, figure.metric, figure.label);
                }
            }
        }
    }
    leads
}

/// Returns the factor by which etcd is ahead in a figure, or `None` if it is not ahead.
fn lead_factor(results: &Results, workload: &str, metric: &str) -> Option<f64> {
    let [ours, theirs] = results.values(workload, metric);
    let (dividend, divisor) = if metric == THROUGHPUT.metric { (theirs?, ours?) } else { (ours?, theirs?) };
    if dividend <= divisor * LEAD_MIN || rounded(ours) == rounded(theirs) {
        return None;
    }
    Some(if divisor < 0.005 { f64::INFINITY } else { dividend / divisor })
}

/// Formats the smallest and the largest factor, such as `1.3× to 24×`.
fn factor_range(leads: &[Lead]) -> String {
    let min = leads.iter().map(|lead| lead.factor).fold(f64::INFINITY, f64::min);
    let max = leads.iter().map(|lead| lead.factor).fold(0.0, f64::max);
    let times = |factor: f64| format!("{}×", number(factor, usize::from(factor < 10.0)));
    if min.is_infinite() {
        "too large to measure".to_owned()
    } else if max.is_infinite() {
        format!("{} or more", times(min))
    } else if times(min) == times(max) {
        times(min)
    } else {
        format!("{} to {}", times(min), times(max))
    }
}

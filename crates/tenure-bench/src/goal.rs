//! Parses and checks `--goal`, a bound for a metric, such as `ops>=1000`. The command fails if a run misses a goal.

use std::str::FromStr;

use crate::metric::Metric;

/// A limit for one metric of the first server, or for its ratio to the second.
#[derive(Debug, Clone, PartialEq)]
pub struct Goal {
    pub metric: String,
    pub ratio: bool,
    pub at_most: bool,
    pub bound: f64,
}

impl Goal {
    pub fn is_met_by(&self, value: f64) -> bool {
        if self.at_most { value <= self.bound } else { value >= self.bound }
    }

    /// As on the command line.
    pub fn text(&self) -> String {
        let ratio = if self.ratio { ".ratio" } else { "" };
        let sign = if self.at_most { "<=" } else { ">=" };
        format!("{}{ratio}{sign}{}", self.metric, self.bound)
    }
}

impl FromStr for Goal {
    type Err = String;

    fn from_str(text: &str) -> Result<Goal, String> {
        let at_most = text.contains("<=");
        let (left, right) =
            text.split_once(if at_most { "<=" } else { ">=" }).ok_or("use METRIC<=VALUE or METRIC>=VALUE")?;
        let left = left.trim();
        let (metric, ratio) = left.strip_suffix(".ratio").map_or((left, false), |metric| (metric, true));
        if Metric::find(metric).is_none() {
            return Err(format!("unknown metric {metric}; use one of {}", Metric::names()));
        }
        let bound: f64 = right.trim().parse().map_err(|_| format!("{right} is not a number"))?;
        if !bound.is_finite() {
            return Err(format!("{right} is not a finite number"));
        }
        Ok(Goal { metric: metric.to_owned(), ratio, at_most, bound })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_goal_is_a_bound_on_a_figure_or_on_a_ratio() {
        let goal: Goal = "cpu_us_per_op.ratio<=0.35".parse().expect("a goal");
        assert_eq!(goal, Goal { metric: "cpu_us_per_op".into(), ratio: true, at_most: true, bound: 0.35 });
        assert!(goal.is_met_by(0.35) && !goal.is_met_by(0.36) && !goal.is_met_by(f64::NAN));
        assert_eq!(goal.text(), "cpu_us_per_op.ratio<=0.35");
        let goal: Goal = "throughput_per_s>=1000".parse().expect("a goal");
        assert!(goal.is_met_by(1000.0) && !goal.is_met_by(999.0));
    }
}

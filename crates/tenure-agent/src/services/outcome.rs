//! The result of a health check, and its stored form. Only this file knows how warnings are encoded.
//!
//! The stored formats have no field for warnings, and all versions must read them. So a warning is stored as a healthy result whose output
//! begins with `MARK`. If the output of a passing check begins like that, it is stored with a space in front. No other output has one.

use serde::{Deserialize, Serialize};

use super::instance::{Health, Record, cut, shorten, shorten_to};

const MARK: &str = "[warning]";

/// How a check has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Level {
    Passing,
    /// The instance is healthy, but has a problem. Only the Consul routes of `tenure agent`, and the weights in DNS, tell it from `Passing`.
    Warning,
    Critical,
}

/// The result of one run of a check, or a report. The files of the agent have it as a `Result`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Result<String, String>", into = "Result<String, String>")]
pub struct Outcome {
    #[doc(hidden)]
    pub level: Level,
    pub(super) output: String,
}

impl Outcome {
    #[doc(hidden)]
    pub fn new(level: Level, output: &str) -> Outcome {
        Outcome { level, output: cut(output) }
    }

    #[doc(hidden)]
    pub fn cut_to(self, bytes_max: u16) -> Outcome {
        Outcome { output: shorten_to(&self.output, bytes_max.into()), ..self }
    }

    /// Reads the argument of [`Registration::report`](super::Registration::report).
    pub(super) fn of_report(report: Result<&str, &str>) -> Outcome {
        report.map(cut).map_err(cut).into()
    }

    /// The health and the output of a [`Record`].
    #[doc(hidden)]
    pub fn encode(self) -> (Health, String) {
        let Outcome { level, output } = self;
        match level {
            Level::Passing if output.starts_with(MARK) => (Health::Healthy, shorten(&format!(" {output}"))),
            Level::Passing => (Health::Healthy, output),
            Level::Warning => (Health::Healthy, cut(&format!("{MARK} {output}"))),
            Level::Critical => (Health::Critical, output),
        }
    }
}

fn decode(health: Health, output: &str) -> (Level, &str) {
    match (health, output.strip_prefix(MARK)) {
        (Health::Critical, _) => (Level::Critical, output),
        (Health::Healthy, Some(rest)) => (Level::Warning, rest.trim_start()),
        (Health::Healthy, None) => {
            (Level::Passing, output.strip_prefix(' ').filter(|rest| rest.starts_with(MARK)).unwrap_or(output))
        }
    }
}

impl Record {
    /// The level of the instance's checks, and their output. In the field `output`, a warning begins with `[warning]`; here it does not.
    pub fn outcome(&self) -> (Level, &str) {
        decode(self.health, &self.output)
    }
}

impl From<Result<String, String>> for Outcome {
    fn from(stored: Result<String, String>) -> Outcome {
        let (level, output) = match &stored {
            Ok(output) => decode(Health::Healthy, output),
            Err(output) => decode(Health::Critical, output),
        };
        Outcome::new(level, output)
    }
}

impl From<Outcome> for Result<String, String> {
    fn from(outcome: Outcome) -> Result<String, String> {
        match outcome.encode() {
            (Health::Healthy, output) => Ok(output),
            (Health::Critical, output) => Err(output),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Level::*, *};

    #[test]
    fn each_output_keeps_its_level_in_the_format_that_all_versions_read() {
        for (level, output, stored) in [
            (Passing, "fine", r#"{"Ok":"fine"}"#),
            (Passing, "[warning] old flag", r#"{"Ok":" [warning] old flag"}"#),
            (Warning, "slow", r#"{"Ok":"[warning] slow"}"#),
            (Warning, "", r#"{"Ok":"[warning]"}"#),
            (Warning, "[warning] slow", r#"{"Ok":"[warning] [warning] slow"}"#),
            (Critical, "[warning] down", r#"{"Err":"[warning] down"}"#),
        ] {
            let outcome = Outcome::new(level, output);
            assert_eq!(serde_json::to_string(&outcome).unwrap(), stored);
            assert_eq!(serde_json::from_str::<Outcome>(stored).unwrap(), outcome);
        }
    }

    #[test]
    fn long_output_keeps_its_level_and_the_limit() {
        for level in [Passing, Warning, Critical] {
            let (health, output) = Outcome::new(level, &MARK.repeat(1000)).encode();
            assert_eq!((decode(health, &output).0, output.len()), (level, 4096));
        }
    }

    #[test]
    fn a_report_with_the_mark_is_a_warning() {
        assert_eq!(Outcome::of_report(Ok(" [warning]slow")), Outcome::new(Warning, "slow"));
        assert_eq!(Outcome::of_report(Ok("warm")), Outcome::new(Passing, "warm"));
        assert_eq!(Outcome::of_report(Err("[warning] down")), Outcome::new(Critical, "[warning] down"));
    }
}

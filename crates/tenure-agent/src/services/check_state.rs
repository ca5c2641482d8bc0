//! The stored status of one health check. A registration writes these into the field `checks` of an instance's value, so that all agents can
//! show them.
//!
//! The field only explains the value's `health`, which alone decides. So readers that do not know the field lose nothing.

use serde::{Deserialize, Serialize};

use super::{
    check::Check,
    health::{Phase, Verdict},
    instance::shorten_to,
    outcome::{Level, Outcome},
};

/// How much of the notes and the output of a node's check is copied. Each of thousands of instances can have a copy.
const COPIED_CHARS_MAX: usize = 256;

/// The outputs of an instance's checks share this size, and so do their notes. Its value must fit into a request to the cluster.
const TEXTS_BYTES_MAX: usize = 64 << 10;

/// Defaults are left out, so the usual check is stored as `{"type":"ttl"}`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CheckState {
    /// Empty for the default ID of an instance's only check.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub id: Box<str>,
    /// Empty for the default name of an instance's check.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub name: Box<str>,
    /// In Consul's words, such as `http`.
    #[serde(rename = "type", skip_serializing_if = "str::is_empty")]
    pub kind: Box<str>,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub notes: Box<str>,
    #[serde(skip_serializing_if = "CheckStatus::is_passing")]
    pub status: CheckStatus,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub output: Box<str>,
    #[serde(rename = "node", skip_serializing_if = "std::ops::Not::not")]
    pub is_of_node: bool,
    /// Consul's `Definition` of an external check. It is only stored and listed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub definition: Option<Box<serde_json::Value>>,
    /// The same for its fields outside of `Definition`, such as `Interval`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub settings: Option<Box<serde_json::Value>>,
}

/// A [`Level`] that can be stored and compared. The worst one is the greatest.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CheckStatus {
    #[default]
    Passing,
    Warning,
    Critical,
}

impl CheckStatus {
    fn is_passing(&self) -> bool {
        *self == CheckStatus::Passing
    }

    pub fn name(self) -> &'static str {
        match self {
            CheckStatus::Passing => "passing",
            CheckStatus::Warning => "warning",
            CheckStatus::Critical => "critical",
        }
    }
}

impl From<Level> for CheckStatus {
    fn from(level: Level) -> CheckStatus {
        match level {
            Level::Passing => CheckStatus::Passing,
            Level::Warning => CheckStatus::Warning,
            Level::Critical => CheckStatus::Critical,
        }
    }
}

impl From<CheckStatus> for Level {
    fn from(status: CheckStatus) -> Level {
        match status {
            CheckStatus::Passing => Level::Passing,
            CheckStatus::Warning => Level::Warning,
            CheckStatus::Critical => Level::Critical,
        }
    }
}

impl CheckState {
    pub fn with(self, Outcome { level, output }: Outcome) -> CheckState {
        CheckState { status: level.into(), output: output.into(), ..self }
    }

    /// What a check of the node means for each of its instances. `None` if it passes.
    pub fn verdict(&self) -> Option<Verdict> {
        let phase = Some(Phase::of(self.status.into())).filter(|phase| *phase != Phase::Passing)?;
        let detail = if self.output.is_empty() { &self.notes } else { &self.output };
        let output = format!("{}: {detail:.COPIED_CHARS_MAX$}", self.name);
        Some(Verdict { phase, output: output.trim_end_matches([':', ' ']).to_owned() })
    }
}

/// How the checks of a library's instance are listed, apart from their results. Their targets can contain passwords, so they are numbered.
pub(super) fn labels(instance_id: &str, checks: &[Check]) -> Vec<CheckState> {
    let label = |(number, check): (usize, &Check)| CheckState {
        id: format!("service:{instance_id}:{number}").into(),
        name: format!("Check {number} ({})", check.action.kind()).into(),
        kind: check.action.kind().into(),
        ..CheckState::default()
    };
    (1..).zip(checks).map(label).collect()
}

/// The checks with their results.
pub(super) fn judged(checks: Vec<CheckState>, verdicts: &[Verdict]) -> impl Iterator<Item = CheckState> {
    checks.into_iter().zip(verdicts).map(|(check, verdict)| check.with(verdict.clone().into_outcome()))
}

/// The field `checks` of an instance.
pub fn pack(own: Vec<CheckState>, verdicts: &[Verdict], node: &[CheckState]) -> Vec<CheckState> {
    // The result of an only check is that of the instance, and is not stored twice.
    if own.len() == 1 && node.is_empty() {
        return own;
    }
    let short = |text: &str| format!("{text:.COPIED_CHARS_MAX$}").into();
    let copy = |check: &CheckState| CheckState {
        notes: short(&check.notes),
        output: short(&check.output),
        definition: None,
        ..check.clone()
    };
    let share = TEXTS_BYTES_MAX / own.len().max(1);
    let fit = |check: CheckState| CheckState {
        notes: shorten_to(&check.notes, share).into(),
        output: shorten_to(&check.output, share).into(),
        ..check
    };
    node.iter().map(copy).chain(judged(own, verdicts).map(fit)).collect()
}

/// Reverses [`pack`]. An instance of a library or of an older agent gets one check, and so does a value whose checks contradict its health.
pub fn unpack_checks(stored: Option<Vec<CheckState>>, record: &super::Record) -> Vec<CheckState> {
    let (level, output) = record.outcome();
    let worst = |checks: &[CheckState]| checks.iter().map(|check| check.status).max().unwrap_or_default();
    let only = match stored {
        Some(mut checks) if checks.len() == 1 && !checks[0].is_of_node => checks.remove(0),
        Some(checks) if worst(&checks) >= level.into() => return checks,
        _ => CheckState::default(),
    };
    vec![only.with(Outcome::new(level, output))]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_only_check_is_stored_without_its_result() {
        let own = vec![CheckState { kind: "ttl".into(), ..CheckState::default() }];
        let packed = pack(own, &[Verdict { phase: Phase::Critical, output: "down".into() }], &[]);
        assert_eq!(serde_json::to_string(&packed).unwrap(), r#"[{"type":"ttl"}]"#);
    }
}

//! Combines what the checks of all areas have found into one sorted and bounded report.

use std::collections::BTreeMap;

use serde::Serialize;

use super::{
    problem::{KINDS, Problem},
    unchecked::{Area, Obstacle, Unchecked},
};

/// Further problems of a kind are only counted.
pub const LISTED_PER_KIND_MAX: usize = 100;

/// What is wrong in a cluster. All is well only if both `problems` and `unchecked` are empty.
#[derive(Debug, Clone, Serialize)]
pub struct Report {
    /// The worst come first. It has up to 100 of each kind.
    pub problems: Vec<Problem>,
    /// The number of problems, including those that are not listed.
    pub total: usize,
    /// False if an area has more to check than its limit allows.
    pub total_is_exact: bool,
    /// The number of problems of each kind, also if it is 0.
    pub counts: BTreeMap<&'static str, usize>,
    pub unchecked: Vec<Unchecked>,
}

/// The result of checking one area.
#[derive(Default)]
pub struct Findings {
    pub problems: Vec<Problem>,
    /// How many more problems there are of the same kind as the last one.
    pub unlisted_count: usize,
    /// Why the check is incomplete.
    pub obstacle: Option<Obstacle>,
}

impl Findings {
    pub fn new(problems: Vec<Problem>, obstacle: Option<Obstacle>) -> Findings {
        Findings { problems, unlisted_count: 0, obstacle }
    }
}

impl From<Obstacle> for Findings {
    fn from(obstacle: Obstacle) -> Findings {
        Findings::new(Vec::new(), Some(obstacle))
    }
}

impl Report {
    pub(super) fn new(areas: BTreeMap<Area, Findings>) -> Report {
        let mut counts: BTreeMap<_, _> = KINDS.iter().map(|kind| (*kind, 0)).collect();
        let mut problems = Vec::new();
        let mut unchecked = Vec::new();
        for (area, findings) in areas {
            let last_kind = findings.problems.last().map(|last| last.kind);
            for problem in findings.problems {
                let count = counts.entry(problem.kind).or_default();
                *count += 1;
                if *count <= LISTED_PER_KIND_MAX {
                    problems.push(problem);
                }
            }
            if let Some(kind) = last_kind {
                *counts.entry(kind).or_default() += findings.unlisted_count;
            }
            unchecked.extend(findings.obstacle.map(|obstacle| Unchecked::new(area, obstacle)));
        }
        problems.sort_by_cached_key(|problem| KINDS.iter().position(|kind| *kind == problem.kind));
        let total_is_exact = !unchecked.iter().any(|one| matches!(one.obstacle, Obstacle::Truncated { .. }));
        Report { problems, total: counts.values().sum(), total_is_exact, counts, unchecked }
    }
}

//! Says which areas a report of problems does not cover completely, and why.

use serde::Serialize;
use tenure_client::ClientError;
use tenure_text::escape::line;

/// An area that may have problems that the report lacks.
#[derive(Debug, Clone, Serialize)]
pub struct Unchecked {
    pub area: Area,
    #[serde(flatten)]
    pub obstacle: Obstacle,
    /// An English sentence. Control characters are escaped.
    pub text: String,
}

/// A part of the cluster that is checked by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Area {
    Cluster,
    Services,
    Nodes,
    Jobs,
    Pools,
    Config,
    Leases,
    Locks,
    Events,
}

/// Why an area was not checked completely.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Obstacle {
    Failed {
        error: String,
    },
    /// The user lacks a permission.
    Denied,
    /// The server is etcd, or an older version.
    Unsupported,
    /// The user does not see all leases, and so not all locks and events.
    Limited,
    /// The area has more entries than this.
    Truncated {
        checked: usize,
    },
    /// The timeline lacks recent events.
    Gap,
}

impl Area {
    pub const ALL: &[Area] = {
        use Area::*;
        &[Cluster, Services, Nodes, Jobs, Pools, Config, Leases, Locks, Events]
    };

    /// The name in JSON and in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Area::Cluster => "cluster",
            Area::Services => "services",
            Area::Nodes => "nodes",
            Area::Jobs => "jobs",
            Area::Pools => "pools",
            Area::Config => "config",
            Area::Leases => "leases",
            Area::Locks => "locks",
            Area::Events => "events",
        }
    }
}

impl Obstacle {
    /// The name in JSON and in metrics.
    pub fn kind(&self) -> &'static str {
        match self {
            Obstacle::Failed { .. } => "failed",
            Obstacle::Denied => "denied",
            Obstacle::Unsupported => "unsupported",
            Obstacle::Limited => "limited",
            Obstacle::Truncated { .. } => "truncated",
            Obstacle::Gap => "gap",
        }
    }

    pub(super) fn of(error: &ClientError) -> Obstacle {
        if error.needs_upgrade() {
            Obstacle::Unsupported
        } else if error.is_permission_denied() {
            Obstacle::Denied
        } else {
            Obstacle::Failed { error: error.to_string() }
        }
    }
}

impl Unchecked {
    pub(super) fn new(area: Area, obstacle: Obstacle) -> Unchecked {
        let name = area.name();
        let text = match &obstacle {
            Obstacle::Failed { error } => format!("cannot check the {name}: {}", line(error)),
            Obstacle::Denied => format!("cannot check the {name}: the user lacks a permission"),
            Obstacle::Unsupported => {
                format!("cannot check the {name}: the server is etcd or an older version")
            }
            Obstacle::Limited => "checked only the leases, locks and events that the user may see".to_owned(),
            Obstacle::Truncated { checked } => format!("checked only {checked} entries of the {name}"),
            Obstacle::Gap => "some recent events are missing; `tenure events` shows the gap".to_owned(),
        };
        Unchecked { area, obstacle, text }
    }
}

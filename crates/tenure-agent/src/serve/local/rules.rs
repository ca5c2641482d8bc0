//! What `--like-consul` changes in how the agent reads registrations and service files.

use std::time::Duration;

/// The default timeout of a check that runs no command.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);

/// The shortest interval and TTL under any rules. More frequent checks would load the agent and the service.
pub(super) const INTERVAL_MIN: Duration = Duration::from_millis(100);

/// It replaces an interval that is too short, as in Consul.
pub(super) const RAISED_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Rules {
    /// Checks can warn and follow redirects, and an instance records which fields it was registered with.
    pub(super) like_consul: bool,
    /// Whether an ID that a file declares can be defined again, by a later file or by a request.
    pub(super) allows_redefinition: bool,
    /// The default timeout of a check that runs a command.
    pub(super) command_timeout: Duration,
    pub(super) interval_min: Duration,
    /// A shorter `DeregisterCriticalServiceAfter` is raised to this.
    pub(super) drop_after_min: Duration,
}

impl Rules {
    const TENURE: Rules = Rules {
        like_consul: false,
        allows_redefinition: false,
        command_timeout: TIMEOUT,
        interval_min: INTERVAL_MIN,
        drop_after_min: Duration::ZERO,
    };

    const CONSUL: Rules = Rules {
        like_consul: true,
        allows_redefinition: true,
        command_timeout: Duration::from_secs(30),
        interval_min: RAISED_INTERVAL,
        drop_after_min: Duration::from_secs(60),
    };

    pub(super) fn new(like_consul: bool) -> Rules {
        if like_consul { Rules::CONSUL } else { Rules::TENURE }
    }
}

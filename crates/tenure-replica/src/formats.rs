//! Negotiates the *format* of log entries during rolling upgrades, like etcd's cluster version. Each member announces the newest format
//! that it can apply. A leader may log a newer format only once every member has announced it, learners and stopped members included.
//!
//! | format | entries |
//! |---|---|
//! | 1, 2 | Those of [`crate::entry`]. |
//! | 3 | Those that `tenure.v1` needs. The leader logs `UseFormat` first. From then on, members keep ended leases. |
//! | 4 | The same as 3. Members that announce it know only a part of format 5. |
//! | 5 | Changes of users and roles, and entries that name the user who asked. The leader logs `UseFormat` first. |
//! | 6 | Grants of reserved leases. The leader logs `UseFormat` first, which also changes the permissions for parents. |
//! | 7 | The quota's alarm. The leader logs `UseFormat`, after which members refuse entries that need too much work, and larger roles. |
//! | 8 | Strict caches, holder-only leases, releases, breaks, and stamped transactions. After `UseFormat`, expired overrides are archived. |
//! | 9 | Writes with an ID. |
//! | 10 | `UseFormat` has a history ID, and is logged again after a restore or a forced recovery. After it, ended leases have a limit in bytes. |
//! | 11 | `Leadership`. After `UseFormat`, members record the timeline, and archive all expired leases. |
//! | 12 | `Enqueue`. |
//! | 13 | After `UseFormat`, only claims hold a resource. |
//! | 14 | Grants with a release hash, and `Exit`. |
//!
//! Logs of all these formats can be replayed, but members below [`PEER_MIN`] cannot connect. So a member that is not connected counts as
//! one of that format.
//!
//! A version that adds a kind of entry adds a format here. `Jump` and `WaitForHolders` need none, because no older member is in the cluster
//! when they are logged: older versions refuse the rows of a restore, and `--force-new-cluster` removes all other members.
//!
//! A member can also announce that it *holds* the formats. Then the leader switches only when an operator finishes the upgrade. The switch
//! is an entry, so a member that still holds after it has no effect until a version with a newer format runs.

use std::collections::{BTreeMap, BTreeSet};

use tenure_state::State;
use tenure_state::command::{EXIT_FORMAT, HISTORY_FORMAT, LEASES_FORMAT, TIMELINE_FORMAT};
use tenure_state::ids::{MemberId, Nanos};

use crate::Config;
use crate::member_names::names;

/// The format of a log that has never switched.
pub const OLDEST: u32 = 1;
/// The oldest format of the members with which this version forms a cluster.
pub const PEER_MIN: u32 = TIMELINE_FORMAT;
/// The format of this version.
pub const NEWEST: u32 = EXIT_FORMAT;

/// For this long after its start, a member does not refuse a write because another member has not connected yet. The write waits.
const CONNECT_WITHIN: Nanos = Nanos::from_secs(10);

/// What this member and the others announced.
#[derive(Debug)]
pub(crate) struct Formats {
    member: MemberId,
    own: u32,
    peer_min: u32,
    /// `None` after a member has disconnected: it may come back as an older version.
    announced: BTreeMap<MemberId, Option<u32>>,
    /// The members that held the formats when they last connected, and this one if it does.
    holding: BTreeSet<MemberId>,
    /// Until then, members may connect for the first time.
    starts_until: Nanos,
    /// The older members that were last logged.
    logged: Vec<MemberId>,
    /// The term in which this leader last switched to a newer format, and the format.
    switched: (u64, u32),
}

impl Formats {
    pub(crate) fn new(config: &Config, now: Nanos) -> Formats {
        let Config { member, entry_format, peer_format_min, holds_formats, .. } = *config;
        Formats {
            member,
            own: entry_format,
            peer_min: peer_format_min,
            holding: holds_formats.then_some(member).into_iter().collect(),
            announced: BTreeMap::new(),
            starts_until: now + CONNECT_WITHIN,
            logged: Vec::new(),
            switched: (0, OLDEST),
        }
    }

    pub(crate) fn announce(&mut self, member: MemberId, format: u32, holds: bool) {
        self.announced.insert(member, Some(format));
        if holds {
            self.holding.insert(member);
        } else {
            self.holding.remove(&member);
        }
    }

    pub(crate) fn lost(&mut self, member: MemberId) {
        self.announced.insert(member, None);
    }

    /// Whether the log has an older format than this member, and a member wants to keep it.
    pub(crate) fn is_held(&self, state: &State) -> bool {
        in_use(state) < self.own && state.members().any(|member| self.holding.contains(&member.id))
    }

    /// A member that is not known to support this format. Right after this member's start, those that have not connected yet do not count.
    pub(crate) fn older_than(&self, state: &State, format: u32, now: Nanos) -> Option<MemberId> {
        let is_late = |member| now >= self.starts_until || self.announced.contains_key(&member);
        let older = |(member, newest)| {
            (newest < format && (member == self.member || is_late(member))).then_some(member)
        };
        self.of_members(state).into_iter().find_map(older)
    }

    /// The format that the leader of `term` can switch to, because every member is known to apply it. It must log `UseFormat` before the
    /// first entry of this format. No membership change may be pending, because a new member can be older.
    pub(crate) fn next(&self, state: &State, term: u64) -> Option<u32> {
        let in_log = self.in_log(state, term);
        // Runs in every turn of a leader, so it looks at the members only as long as there is something to switch to.
        if in_log >= self.own {
            return None;
        }
        let common = self.of_members(state).into_iter().map(|(_, format)| format).min()?;
        (common >= LEASES_FORMAT && common > in_log).then_some(common)
    }

    /// Whether the leader of `term` must log the current format again, because a restore or a forced recovery has removed the history ID.
    pub(crate) fn needs_history_id(&self, state: &State, term: u64) -> bool {
        state.history_id().is_none() && state.format() >= HISTORY_FORMAT && self.switched.0 != term
    }

    /// Raft accepted a `UseFormat`.
    pub(crate) fn switched(&mut self, term: u64, format: u32) {
        self.switched = (term, format);
    }

    /// The newest format of entries that the leader of `term` may propose.
    pub(crate) fn in_log(&self, state: &State, term: u64) -> u32 {
        let (switched_in, format) = self.switched;
        let switched = if switched_in == term { format } else { OLDEST };
        switched.max(state.format())
    }

    /// The newest format of entries that each member is known to apply, in the order of their IDs.
    pub(crate) fn of_members(&self, state: &State) -> Vec<(MemberId, u32)> {
        let format = |member| match self.announced.get(&member) {
            _ if member == self.member => self.own,
            Some(Some(format)) => *format,
            _ => self.peer_min,
        };
        state.members().map(|member| (member.id, format(member.id))).collect()
    }

    /// The leader logs which connected members are older than itself, and when there are none left.
    pub(crate) fn log_older_members(&mut self, state: &State, is_leader: bool) {
        if !is_leader {
            return self.logged.clear();
        }
        let formats = self.of_members(state);
        let is_older = |(_, format): &&(MemberId, u32)| *format < self.own;
        let is_connected =
            |(member, _): &&(MemberId, u32)| matches!(self.announced.get(member), Some(Some(_)));
        let older: Vec<MemberId> =
            formats.iter().filter(is_older).filter(is_connected).map(|(member, _)| *member).collect();
        if !older.is_empty() && older != self.logged {
            tracing::info!(
                members = names(state, |id| older.contains(&id)),
                "some members run an older version; until they are upgraded, the cluster uses only log entries that \
                 they support"
            );
            self.logged = older;
        } else if !self.logged.is_empty() && formats.iter().all(|(_, format)| *format >= self.own) {
            tracing::info!(format = self.own, "all members support the newest format of log entries");
            self.logged.clear();
        }
    }
}

/// The format that the log uses. The state has none before the first switch.
pub(crate) fn in_use(state: &State) -> u32 {
    state.format().max(OLDEST)
}

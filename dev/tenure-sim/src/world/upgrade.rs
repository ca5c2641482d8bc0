//! Simulates a rolling upgrade with downgrades. Members restart as the old or as the new version, which keeps (*holds*) the old format of
//! entries. Later, the operator tries to finish the upgrade while it replaces the last old members.

use tenure_replica::effect::Append;
use tenure_replica::{Config, entry, formats};

use super::*;

/// The newest format of the old version.
pub(crate) const OLD_FORMAT: u32 = tenure_state::command::RESERVED_FORMAT;

pub(super) struct Upgrade {
    /// From then on, members start only as the new version.
    decided_at: u64,
    is_finish_asked: bool,
    /// The members that last started as the old version.
    old: BTreeSet<u64>,
}

impl World {
    pub(crate) fn begin_upgrade(&mut self) {
        let decided_at = self.rng.between(self.heal_at / 3, self.heal_at - 6 * SEC);
        self.upgrade = Some(Upgrade { decided_at, is_finish_asked: false, old: BTreeSet::new() });
        self.push(SEC, Event::Upgrade);
    }

    /// Chooses the version of a member that starts.
    pub(super) fn choose_version(&mut self, config: &mut Config) {
        let Some(upgrade) = &mut self.upgrade else { return };
        if self.h < upgrade.decided_at && self.rng.chance(if self.h < SEC { 1000 } else { 250 }) {
            upgrade.old.insert(config.member.0);
        } else {
            upgrade.old.remove(&config.member.0);
        }
        (config.entry_format, config.holds_formats) = self.announcement(config.member.0);
    }

    /// The newest format of a member, and whether it holds the formats.
    pub(super) fn announcement(&self, id: u64) -> (u32, bool) {
        match &self.upgrade {
            Some(upgrade) if upgrade.old.contains(&id) => (OLD_FORMAT, false),
            upgrade => (formats::NEWEST, upgrade.is_some()),
        }
    }

    /// The next step of the operator.
    pub(super) fn go_on_upgrading(&mut self) {
        let h = self.h;
        let leader = self.leader();
        let living = self.living();
        let Some(upgrade) = &mut self.upgrade else { return };
        let old: Vec<u64> = upgrade.old.iter().copied().collect();
        // An operator sees the versions in `tenure status` first. By then, broken connections are noticed.
        let finishes = h >= upgrade.decided_at + 3 * SEC;
        upgrade.is_finish_asked |= finishes;
        let restarted = match h {
            _ if h >= self.heal_at => Vec::new(),
            _ if h + 2 * SEC >= self.heal_at => old,
            _ if h >= upgrade.decided_at => old.into_iter().take(usize::from(self.rng.chance(300))).collect(),
            _ => vec![*self.rng.pick(&living)],
        };
        for id in restarted {
            if self.member(id).process.is_some() {
                self.kill(&[id], false, 100 * MS);
            }
        }
        if let Some(leader) = leader.filter(|_| finishes) {
            self.input(leader, Input::FinishUpgrade { ticket: FINISH_TICKET });
            let format = self.member(leader).process.as_ref().map(|process| process.replica.state().format());
            // A member that lost its disk prevents it until it is removed.
            let is_due = h + 2 * SEC >= self.end_at && self.lost().is_none();
            if is_due && format.is_some_and(|format| format < formats::NEWEST) {
                self.history.findings.push(Finding::Stuck { what: "the end of the upgrade".to_owned() });
            }
        }
        let pause = self.rng.between(200 * MS, 2 * SEC);
        self.push(h + pause, Event::Upgrade);
    }

    /// Checks that the old version can read what a member writes, as long as it may have to.
    pub(super) fn check_formats(&mut self, id: u64, append: &Append) {
        let Some(upgrade) = &self.upgrade else { return };
        if !upgrade.is_finish_asked || upgrade.old.contains(&id) {
            let is_new = |entry: &&entry::LogEntry| entry::format_of(&entry.data) > OLD_FORMAT;
            let found = append.entries.iter().find(is_new);
            self.history.findings.extend(found.map(|entry| Finding::FormatTooNew { index: entry.index }));
        }
    }
}

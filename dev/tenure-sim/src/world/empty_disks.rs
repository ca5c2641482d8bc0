//! Simulates a power cut after which a majority of the members has empty disks. They start with the flags of a new cluster, and the
//! *survivors*, which still have the data, start later.

use super::*;

pub(super) struct EmptyDisks {
    emptied: Vec<u64>,
    survivors: Vec<u64>,
    /// The survivors have been started.
    are_back: bool,
    /// The survivors that have exited because the others have another history.
    exited: BTreeSet<u64>,
}

const LOOK_EVERY: u64 = 200 * MS;

impl World {
    pub(crate) fn begin_empty_disks(&mut self) {
        self.push(4 * SEC, Event::EmptyDisks);
    }

    /// The next step of the run.
    pub(super) fn go_on_emptying(&mut self) {
        match &self.empty_disks {
            None if self.h < self.heal_at && self.living().into_iter().all(|id| self.may_lose(id)) => {
                self.empty_majority();
            }
            Some(EmptyDisks { are_back: false, .. }) => self.return_survivors(),
            Some(_) if self.h + LOOK_EVERY > self.end_at => self.check_survivors_exited(),
            None | Some(_) => {}
        }
        self.push(self.h + LOOK_EVERY, Event::EmptyDisks);
    }

    fn empty_majority(&mut self) {
        let mut emptied = self.living();
        let first = self.rng.below(emptied.len() as u64) as usize;
        emptied.rotate_left(first);
        let survivors = emptied.split_off(emptied.len() / 2 + 1);
        for id in &survivors {
            // No power loss: the survivors must know that the others have served.
            self.end_process(*id, false);
            self.member(*id).gone = true;
        }
        for id in &emptied {
            self.erase_disk(*id);
            let at = self.h + self.rng.below(SEC);
            self.push(at, Event::Start(*id));
        }
        self.empty_disks = Some(EmptyDisks { emptied, survivors, are_back: false, exited: BTreeSet::new() });
    }

    /// If the empty members may form a cluster, the survivors return once it has its history ID.
    fn return_survivors(&mut self) {
        let Some(loss) = &mut self.empty_disks else { return };
        let has_id = |id| {
            let recovered = self.members[id].disk.clone().recover(Bugs::default());
            recovered.is_ok_and(|recovered| recovered.state.history_id().is_some())
        };
        let is_due = !self.shape.config.forms_with_majority || loss.emptied.iter().all(has_id);
        if is_due && self.h + 10 * SEC < self.end_at && self.rng.chance(100) {
            loss.are_back = true;
            for id in loss.survivors.clone() {
                self.member(id).gone = false;
                self.push(self.h, Event::Start(id));
            }
        }
    }

    fn check_survivors_exited(&mut self) {
        let Some(loss) = self.empty_disks.as_ref().filter(|_| self.shape.config.forms_with_majority) else {
            return;
        };
        let running = loss.survivors.iter().filter(|id| !loss.exited.contains(id));
        let what = "kept running beside a cluster with another history";
        self.history.findings.extend(running.map(|id| Finding::HistoryLost { member: *id, what }));
    }

    /// Checks what a member does after the loss.
    pub(super) fn check_history(&mut self, id: u64, effect: &Effect) {
        let Some(loss) = &self.empty_disks else { return };
        let is_survivor = loss.survivors.contains(&id);
        let must_wait = !is_survivor && !self.shape.config.forms_with_majority;
        let gets_entries = match effect {
            Effect::Append(append) => !append.entries.is_empty(),
            effect => matches!(effect, Effect::InstallSnapshot { .. }),
        };
        let what = match effect {
            _ if gets_entries && is_survivor => "changed its log without the lost majority",
            _ if gets_entries && must_wait => "formed a new cluster, although another member has data",
            Effect::Answer { answer: Ok(Answer::Page(_)), .. } if must_wait => "answered a read without data",
            _ => return,
        };
        self.history.findings.push(Finding::HistoryLost { member: id, what });
        self.end_at = self.h;
    }

    /// Whether the exit of a member follows from the loss.
    pub(super) fn exits_after_loss(&mut self, id: u64, why: Halt) -> bool {
        let Some(loss) = &mut self.empty_disks else { return false };
        match why {
            Halt::OtherHistory { .. } if loss.survivors.contains(&id) => {
                loss.exited.insert(id);
            }
            Halt::LostLog { .. } if !self.shape.config.forms_with_majority && loss.emptied.contains(&id) => {}
            _ => self
                .history
                .findings
                .push(Finding::HistoryLost { member: id, what: "exited for a wrong reason" }),
        }
        true
    }
}

//! The operator of the cluster. It adds members with empty directories, promotes learners, removes members, replaces those that lost their
//! disks, and updates peer URLs.

use tenure_state::command::{MemberChange, Write};
use tenure_state::ids::MemberId;

use super::{Cx, RETRY};
use crate::clock::{MS, SEC};
use crate::history::Ask;

pub struct Operator {
    pace: u64,
    /// The desired number of members. When it is reached, the operator waits and then chooses another number.
    goal: usize,
    waiting: Option<(usize, MemberChange)>,
    /// A learner to promote.
    learner: Option<u64>,
    /// IDs of members to add or remove, once for each request that may have been executed.
    adding: Vec<u64>,
    removing: Vec<u64>,
}

impl Operator {
    pub fn new(pace: u64) -> Operator {
        Operator { pace, goal: 5, waiting: None, learner: None, adding: Vec::new(), removing: Vec::new() }
    }

    pub fn wake(&mut self, cx: &mut Cx<'_>) {
        if self.waiting.is_some() {
            return;
        }
        self.see_what_came_of_it(cx);
        if cx.is_over() {
            return;
        }
        let Some(change) = self.next(cx) else {
            let rest = cx.rng().between(SEC / 2, 4 * SEC);
            return cx.sleep(rest);
        };
        let Some(op) = cx.ask(Ask::Write(Write::Member(change.clone()))) else {
            return cx.sleep(RETRY + 200 * MS);
        };
        match &change {
            MemberChange::Add { id, .. } => self.adding.push(id.0),
            MemberChange::Remove { id } => self.removing.push(id.0),
            _ => {}
        }
        cx.world.inject_fault_soon(id_of(&change), 80);
        self.waiting = Some((op, change));
        self.tell(cx);
    }

    /// Checks the list of members, because some requests had no response.
    fn see_what_came_of_it(&mut self, cx: &mut Cx<'_>) {
        let added: Vec<u64> = self.adding.iter().copied().filter(|id| cx.world.is_member(*id)).collect();
        for id in added {
            cx.world.join(id);
            self.adding.retain(|adding| *adding != id);
        }
        let removed: Vec<u64> = self.removing.iter().copied().filter(|id| cx.world.is_removed(*id)).collect();
        for id in removed {
            self.removing.retain(|removing| *removing != id);
            // Others continue to run. They must not disturb the cluster, and learn of their removal when they connect.
            if cx.world.is_lost(id) || cx.rng().chance(500) {
                cx.world.retire(id);
            }
        }
        self.learner = self.learner.filter(|id| !cx.world.is_removed(*id));
        self.tell(cx);
    }

    /// No member may lose its disk while the outcome of a change is unknown.
    fn tell(&self, cx: &mut Cx<'_>) {
        cx.world.changes_unsure =
            self.adding.len() + self.removing.len() + usize::from(self.waiting.is_some());
    }

    fn next(&mut self, cx: &mut Cx<'_>) -> Option<MemberChange> {
        if let Some(id) = cx.world.lost() {
            return Some(MemberChange::Remove { id: MemberId(id) });
        }
        if let Some(id) = self.learner.filter(|_| cx.world.rng.chance(800)) {
            return Some(MemberChange::Promote { id: MemberId(id) });
        }
        let living = cx.world.living();
        if cx.rng().chance(80) {
            let id = *cx.rng().pick(&living);
            let peer_urls = vec![format!("http://n{id}:{}", cx.rng().between(2380, 2389))];
            return Some(MemberChange::Update { id: MemberId(id), peer_urls });
        }
        if living.len() == self.goal {
            self.goal = cx.rng().between(3, 6) as usize;
            cx.world.inject_fault_soon(*living.last().expect("somebody is left"), 700);
            return None;
        }
        if living.len() < self.goal {
            let again = self.adding.last().copied().filter(|_| cx.world.rng.chance(500));
            let id = again.unwrap_or_else(|| crate::FIRST_MEMBER + 100 + cx.rng().below(1_000_000));
            // A new voter counts for the quorum before it starts. With few members, only a learner is safe.
            let is_learner = living.len() < 3 || cx.rng().chance(600);
            if is_learner {
                self.learner = Some(id);
            }
            let peer_urls = vec![format!("http://n{id}:2380")];
            return Some(MemberChange::Add { id: MemberId(id), peer_urls, is_learner, learners_max: 2 });
        }
        let leader = cx.world.leader().filter(|id| living.contains(id) && cx.world.rng.chance(300));
        let id = leader.unwrap_or_else(|| *cx.rng().pick(&living));
        Some(MemberChange::Remove { id: MemberId(id) })
    }

    pub fn answered(&mut self, cx: &mut Cx<'_>, op: usize) {
        let Some((_, change)) = self.waiting.take_if(|(waiting, _)| *waiting == op) else { return };
        let id = id_of(&change);
        if cx.op(op).ok().is_some() {
            cx.world.inject_fault_soon(id, 80);
            if self.learner.is_some_and(|id| cx.world.is_voter(id)) {
                self.learner = None;
            }
        } else if !cx.op(op).may_have_happened() {
            let asked = match change {
                MemberChange::Add { .. } => &mut self.adding,
                _ => &mut self.removing,
            };
            if let Some(at) = asked.iter().rposition(|asked| *asked == id) {
                asked.remove(at);
            }
        }
        self.tell(cx);
        let pace = cx.world.rng.wait(self.pace).max(20 * MS);
        cx.sleep(pace);
    }
}

fn id_of(change: &MemberChange) -> u64 {
    let (MemberChange::Add { id, .. }
    | MemberChange::Remove { id }
    | MemberChange::Promote { id }
    | MemberChange::Update { id, .. }
    | MemberChange::Publish { id, .. }) = change;
    id.0
}

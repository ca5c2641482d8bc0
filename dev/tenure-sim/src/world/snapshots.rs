//! Sends snapshots between members and installs them.

use tenure_replica::disk::wal::Restart;

use super::*;
use crate::disk::Rows;
use crate::store;

/// A checkpoint on its way to another member.
pub(crate) struct Transfer {
    from: u64,
    to: u64,
    /// The lives of sender and receiver when it was sent.
    lives: (u64, u64),
    rows: Rows,
}

impl World {
    /// Member `to` needs a snapshot. First writes a current checkpoint.
    pub(super) fn want_snapshot(&mut self, id: u64, to: u64) {
        let h = self.h;
        self.trace.event(h, "snapshot for", to);
        let Some(process) = &mut self.member(id).process else { return };
        let applied = process.replica.state().applied();
        process.checkpoint.wanted.push((to, applied));
        process.checkpoint.flush = true;
        self.checkpoint_at(id, h);
    }

    /// Sends the checkpoint to all members for which it is new enough.
    pub(super) fn send_snapshots(&mut self, id: u64) {
        let h = self.h;
        let member = self.member(id);
        let Some(process) = &mut member.process else { return };
        let there = store::applied(&member.disk.rows);
        let due: Vec<u64> =
            process.checkpoint.wanted.extract_if(.., |(_, at)| *at <= there).map(|(to, _)| to).collect();
        let rows = member.disk.rows.clone();
        let life = member.life;
        for to in due {
            let Some(receiver) = self.members.get(&to) else { continue };
            let lives = (life, receiver.life);
            let bytes: usize = rows.iter().map(|(key, value)| key.len() + value.len()).sum();
            let span = self.rng.latency(2 * MS) + 20 * bytes as u64;
            let transfer = Transfer { from: id, to, lives, rows: rows.clone() };
            self.push(h + span, Event::SnapshotArrives(Box::new(transfer)));
        }
    }

    pub(super) fn snapshot_arrives(&mut self, transfer: Transfer) {
        let h = self.h;
        let Transfer { from, to, lives, rows } = transfer;
        let origin = self.member(from).disk.origin;
        let sender_lives = self.member(from).life == lives.0;
        let Member { paused_until, socket_lag, .. } = *self.member(to);
        let blocked = self.links.is_blocked(h, from, to) || self.links.is_blocked(h, to, from);
        let lost = blocked || !sender_lives || self.rng.chance(self.transfers_lost);
        if !lost && h < paused_until {
            let transfer = Transfer { from, to, lives, rows };
            return self.push(paused_until + socket_lag, Event::SnapshotArrives(Box::new(transfer)));
        }
        let receiver = self.member(to);
        let busy = receiver.staged.is_some();
        let ok = !lost && !busy && receiver.life == lives.1 && receiver.process.is_some();
        if ok {
            self.trace.event(h, "snapshot", to);
            let mut snapshot = store::snapshot(origin, &rows, self.member(to).draw_budget());
            let receiver = self.member(to);
            if receiver.shape.slice_max > 0 {
                snapshot.state.set_slice_max(receiver.shape.slice_max);
            }
            receiver.staged = Some(store::installed(receiver.disk.origin, rows));
            self.tell_network(to, Input::Snapshot(Box::new(snapshot)));
        }
        if sender_lives {
            self.tell_network(from, Input::SnapshotSent { to: MemberId(to), ok });
        }
    }

    /// Schedules the installation. Earlier writes are finished.
    pub(super) fn install_soon(&mut self, id: u64) {
        let h = self.h;
        let member = self.member(id);
        let Some(process) = &mut member.process else { return };
        if std::mem::replace(&mut process.install_scheduled, true) {
            return;
        }
        let at = (h + 3 * member.rng.latency(member.shape.sync_ns)).max(member.stalled_until);
        self.push_inside(id, at, Inside::InstallRows);
    }

    pub(super) fn install_rows(&mut self, id: u64) {
        let member = self.member(id);
        let sync_ns = member.sync_ns();
        let Some(process) = &mut member.process else { return };
        if process.checkpoint.committing.is_some() || !process.log.is_quiet() {
            process.install_scheduled = false;
            return self.install_soon(id);
        }
        process.checkpoint.discard();
        member.disk.rows = member.staged.take().expect("a snapshot is installed that is there");
        // After a crash at this point, the checkpoint is newer than the log.
        let at = self.h + self.member(id).rng.latency(sync_ns);
        self.push_inside(id, at, Inside::InstallLog);
    }

    pub(super) fn install_log(&mut self, id: u64) {
        let h = self.h;
        let member = self.member(id);
        let settings = member.settings();
        let Some(process) = &mut member.process else { return };
        let (applied, hard_state) = process.installing.expect("one is under way");
        let restart = Restart::new(settings, process.log.segment() + 1, applied, hard_state, &[]);
        let Some(left) = member.disk.begin(&restart) else {
            self.tell_full(id, true);
            return self.push_inside(id, h + FULL_RETRY, Inside::InstallLog);
        };
        member.disk.reached(restart.segment);
        member.disk.recycle(left);
        process.log.begin_anew(restart.writer);
        process.installing = None;
        process.install_scheduled = false;
        let held = std::mem::take(&mut process.held);
        self.trace.event(h, "installed", applied);
        self.carry_out(id, held);
    }
}

//! Simulates the operations of a member's log and checkpoint.

use super::*;
use crate::store;

/// If an entry needs longer to become durable, the disk counts as stalled. This happens without a fault if clients write more than a slow
/// disk with small segments can take. The lease clock stops when a lease step takes 250 ms, and messages between members need a part of that.
pub(super) const LOG_DELAY_MAX: u64 = 200 * MS;

impl World {
    pub(super) fn log_next(&mut self, id: u64) {
        let h = self.h;
        let member = self.member(id);
        let sync_ns = member.sync_ns();
        let stalled = member.stalled_until;
        let Some(process) = &mut member.process else { return };
        if process.log.busy {
            return;
        }
        match process.log.next(&mut member.rng, sync_ns) {
            LogStep::Wait(span) => {
                let at = (h + span).max(stalled);
                self.push_inside(id, at, Inside::Log);
            }
            LogStep::Idle | LogStep::Full => {
                if process.installing.is_some() {
                    return self.install_soon(id);
                }
                let turn = process.turn_count;
                self.push_inside(id, h + LOG_IDLE, Inside::LogIdle(turn));
            }
        }
    }

    pub(super) fn log_done(&mut self, id: u64) {
        let h = self.h;
        let member = self.member(id);
        if h < member.stalled_until {
            let until = member.stalled_until;
            self.push_inside(id, until, Inside::Log);
            return;
        }
        let Some(process) = &mut member.process else { return };
        let since = process.log.writing_since;
        match process.log.done(&mut member.disk) {
            Ok(told) => {
                if let Some(input) = told {
                    if h - since > LOG_DELAY_MAX {
                        self.outage(since, h, Outage::DiskStalled);
                    }
                    self.input(id, input);
                }
                self.log_next(id);
            }
            Err(_) => {
                self.tell_full(id, true);
                self.push_inside(id, h + FULL_RETRY, Inside::Log);
            }
        }
    }

    pub(super) fn tell_full(&mut self, id: u64, full: bool) {
        let Some(process) = &mut self.member(id).process else { return };
        if process.told_full.replace(full) != Some(full) {
            self.trace.event(self.h, "disk full", u64::from(full));
            self.input(id, Input::DiskSpace { full });
        }
    }

    pub(super) fn checkpoint_at(&mut self, id: u64, at: u64) {
        if let Some(process) = &mut self.member(id).process
            && process.checkpoint.due.is_none_or(|due| due > at)
        {
            process.checkpoint.due = Some(at);
            self.push_inside(id, at, Inside::CheckpointDue);
        }
    }

    pub(super) fn checkpoint_due(&mut self, id: u64) {
        let h = self.h;
        let member = self.member(id);
        let sync_ns = member.sync_ns();
        let keep_digest = member.shape.slice_max == 0;
        let Some(process) = &mut member.process else { return };
        let checkpoint = &mut process.checkpoint;
        let installing = process.installing.is_some();
        if checkpoint.due.is_none_or(|due| due > h) || checkpoint.committing.is_some() || installing {
            return;
        }
        checkpoint.due = None;
        checkpoint.flush = false;
        if checkpoint.merged.is_empty() {
            return self.send_snapshots(id);
        }
        if member.disk.full && member.rng.chance(700) {
            // Nothing can be written until the server has released its ballast, and maybe not even then.
            self.tell_full(id, true);
            self.checkpoint_at(id, h + CHECKPOINT_RETRY);
            return;
        }
        let merged = std::mem::take(&mut checkpoint.merged);
        let applied = merged.applied();
        checkpoint.committing = Some(merged);
        if keep_digest
            && process.replica.state().applied() == applied
            && !process.replica.state().is_in_entry()
        {
            let digest = process.replica.state().digest();
            member.digests.push((applied, digest));
            self.journal.digest(&mut self.history, applied, || digest);
        }
        let member = self.member(id);
        let at = (h + 3 * member.rng.latency(sync_ns)).max(member.stalled_until);
        self.push_inside(id, at, Inside::CheckpointDone);
    }

    pub(super) fn checkpoint_done(&mut self, id: u64) {
        let h = self.h;
        let member = self.member(id);
        let interval = member.shape.checkpoint_interval;
        let Some(process) = &mut member.process else { return };
        let merged = process.checkpoint.committing.take().expect("a commit was under way");
        store::commit(&merged, member.disk.origin, &mut member.disk.rows);
        let applied = merged.applied();
        let flush = process.checkpoint.flush;
        let more = !process.checkpoint.merged.is_empty();
        // Checkpoints that were due during this commit were skipped.
        process.checkpoint.due = None;
        self.trace.event(h, "checkpoint", applied);
        self.send_snapshots(id);
        self.input(id, Input::Checkpointed { applied });
        if more || flush {
            self.checkpoint_at(id, if flush { h } else { h + interval });
        }
    }
}

//! Reads evicted values from a member's checkpoint, as the server does. Reads take time, and some fail.

use std::sync::Arc;

use tenure_replica::disk::row::{self, Row, RowKey};
use tenure_replica::effect::WatchBatch;
use tenure_replica::ids::Fetcher;
use tenure_state::Departed;
use tenure_state::applied::{Reply, WithRecords};
use tenure_state::record::Record;

use super::*;

impl World {
    /// Whether the members of this run evict values.
    pub(super) fn evicts(&self) -> bool {
        self.members.values().any(|member| member.shape.evicts)
    }

    pub(super) fn fetch_values(&mut self, id: u64, fetcher: Fetcher, records: Vec<Arc<Record>>) {
        let h = self.h;
        self.trace.event(h, "fetch", id);
        self.history.fetch_count += 1;
        let member = self.member(id);
        // An entry delays all others, so only a stall of the disk makes its read long.
        let typical = if matches!(fetcher, Fetcher::Entry(_)) { 100_000 } else { 20 * MS };
        let at = (h + member.rng.latency(typical)).max(member.stalled_until);
        self.push_inside(id, at, Inside::Fetched(fetcher, records));
    }

    pub(super) fn values_fetched(&mut self, id: u64, fetcher: Fetcher, mut records: Vec<Arc<Record>>) {
        let may_fail = self.h < self.heal_at && matches!(fetcher, Fetcher::Read(_));
        let member = self.member(id);
        member.inline(&mut records);
        let fails = may_fail && member.rng.chance(100);
        self.input(id, Input::ValuesFetched { fetcher, records: (!fails).then_some(records) });
    }
}

impl Member {
    /// Each state gets another budget, so members hold different values.
    pub(super) fn draw_budget(&mut self) -> Option<u64> {
        self.shape.evicts.then(|| *self.rng.pick(&[0, 0, 20_000, 200_000]))
    }

    pub(super) fn keep_values(&mut self, departed: &[Departed]) {
        let mut in_use: Vec<_> = departed.iter().filter_map(|departed| departed.record.upgrade()).collect();
        self.inline(&mut in_use);
        if let Some(process) = &mut self.process {
            process.kept_values.extend(in_use.into_iter().map(|record| (record.at, record)));
        }
    }

    /// Loads the evicted values of records that go to a client.
    pub(super) fn complete(&self, effect: &mut Effect) {
        let mut inline = |records: &mut [Arc<Record>], _| self.inline(records);
        match effect {
            Effect::Answer { answer: Ok(answer), .. } => match answer {
                Answer::Applied(Reply::Put(reply)) => reply.visit(&mut inline),
                Answer::Applied(Reply::DeleteRange(reply)) => reply.visit(&mut inline),
                Answer::Applied(Reply::Txn(reply)) => reply.visit(&mut inline),
                Answer::Page(page) => self.inline(&mut page.records),
                Answer::Txn(page) => page.ranges.iter_mut().for_each(|page| self.inline(&mut page.records)),
                _ => {}
            },
            Effect::Watch { output: WatchOutput::Events { batch, .. }, .. } if self.shape.evicts => {
                let mut events = batch.events.clone();
                for event in &mut events {
                    self.inline(std::slice::from_mut(&mut event.record));
                    self.inline(event.prev.as_mut_slice());
                }
                *batch = Arc::new(WatchBatch::new(events));
            }
            _ => {}
        }
    }

    pub(super) fn inline(&self, records: &mut [Arc<Record>]) {
        for record in records {
            let kept = || self.process.as_ref()?.kept_values.get(&record.at).cloned();
            let stored = || {
                let key = RowKey::Record(record.at).encode();
                let Ok(Row::Record(record)) = row::decode(&key, self.disk.rows.get(&*key)?) else {
                    return None;
                };
                Some(Arc::new(record))
            };
            *record =
                record.inlined().or_else(stored).or_else(kept).expect("no value is taken from its reader");
        }
    }
}

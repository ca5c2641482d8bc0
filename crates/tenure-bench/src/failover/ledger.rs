//! Records what the cluster has promised for each lease of `bench failover`, and when the lease ended. It does no I/O.

use std::{collections::HashMap, time::Duration};

use tenure_client::LeaseId;

use crate::{clock, report::Figures, stats::Histogram};

pub struct Ledger {
    ttl_ns: u64,
    leases: HashMap<LeaseId, Lease>,
    /// The last acknowledged grant or renewal of each batch.
    renewals: Vec<Renewal>,
    held_count: usize,
}

/// The TTL starts at some time between the request and its response.
#[derive(Clone, Copy)]
pub struct Renewal {
    pub sent_ns: u64,
    pub answered_ns: u64,
}

struct Lease {
    batch: usize,
    state: State,
}

#[derive(Clone, Copy, PartialEq)]
enum State {
    Held,
    /// A renewal did not find the lease.
    Lost,
    Ended {
        seen_ns: u64,
    },
}

impl Ledger {
    pub fn new(ttl: Duration, lease_count: usize) -> Ledger {
        let leases = HashMap::with_capacity(lease_count);
        Ledger { ttl_ns: clock::nanos(ttl), leases, renewals: Vec::new(), held_count: 0 }
    }

    /// Adds a batch, and returns its number.
    pub fn granted(&mut self, ids: &[LeaseId], grant: Renewal) -> usize {
        let batch = self.renewals.len();
        self.renewals.push(grant);
        self.leases.extend(ids.iter().map(|id| (*id, Lease { batch, state: State::Held })));
        self.held_count += ids.len();
        batch
    }

    pub fn renewed(&mut self, batch: usize, renewal: Renewal, missing: impl IntoIterator<Item = LeaseId>) {
        self.renewals[batch] = renewal;
        for id in missing {
            self.set_state(id, State::Lost);
        }
    }

    /// Ignores the leases of other clients.
    pub fn ended(&mut self, id: LeaseId, seen_ns: u64) {
        self.set_state(id, State::Ended { seen_ns });
    }

    fn set_state(&mut self, id: LeaseId, state: State) {
        let Some(lease) = self.leases.get_mut(&id) else { return };
        if lease.state == State::Held {
            self.held_count -= 1;
        }
        if lease.state == State::Held || state == State::Lost {
            lease.state = state;
        }
    }

    /// The number of leases that were neither lost nor seen to end.
    pub fn held_count(&self) -> usize {
        self.held_count
    }

    /// When the first TTL can end.
    pub fn first_due_ns(&self) -> u64 {
        self.renewals.iter().map(|renewal| renewal.sent_ns).min().unwrap_or(0) + self.ttl_ns
    }

    pub fn set_figures(&self, figures: &mut Figures) {
        let mut lost = 0_u32;
        let mut early = 0_u32;
        let mut late = Histogram::new();
        for lease in self.leases.values() {
            let Renewal { sent_ns, answered_ns } = self.renewals[lease.batch];
            match lease.state {
                State::Held => {}
                State::Lost => lost += 1,
                State::Ended { seen_ns } => {
                    early += u32::from(seen_ns < sent_ns + self.ttl_ns);
                    late.record(seen_ns.saturating_sub(answered_ns + self.ttl_ns));
                }
            }
        }
        figures.set("leases", self.leases.len() as f64);
        figures.set("lost", f64::from(lost));
        figures.set("ended", late.count() as f64);
        figures.set("early", f64::from(early));
        figures.set("unseen", self.held_count as f64);
        figures.set_lateness(&late);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_early_late_and_unseen_leases_are_found() {
        const MS: u64 = 1_000_000;
        let ids = [1, 2, 3, 4, 5].map(LeaseId);
        let [lost, early, punctual, late, _unseen] = ids;
        let mut ledger = Ledger::new(Duration::from_secs(1), ids.len());
        let batch = ledger.granted(&ids, Renewal { sent_ns: 0, answered_ns: MS });
        ledger.ended(lost, 200 * MS);
        ledger.renewed(batch, Renewal { sent_ns: 300 * MS, answered_ns: 310 * MS }, [lost]);
        ledger.ended(early, 1300 * MS - 1);
        ledger.ended(punctual, 1300 * MS);
        for id in [late, lost, early, LeaseId(99)] {
            ledger.ended(id, 1350 * MS);
        }
        let mut figures = Figures::new();
        ledger.set_figures(&mut figures);
        let found =
            ["lost", "early", "ended", "unseen", "late_max_ms"].map(|name| figures.get(name).unwrap());
        assert_eq!(found, [1.0, 1.0, 3.0, 1.0, 40.0]);
    }
}

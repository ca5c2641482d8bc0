//! A fuzz target for gRPC requests, from decoding and validation through the log to the state.

use bytes::Bytes;
use tenure_replica::entry::Proposal;
use tenure_replica::ids::ProposalId;
use tenure_replica::input::Read;
use tenure_server::fuzzing::{Asked, METHODS, ask, ask_about_leases, range_stream};
use tenure_state::State;
use tenure_state::command::{Command, LEASES_FORMAT, LeaseStep, Range, STRICT_FORMAT, Stamp, Write};
use tenure_state::ids::{MemberId, Nanos};

use crate::checkpoint::{apply as apply_entry, first};
use crate::cursor::Cursor;

/// Fuzzers work better with many short runs than with few long ones.
const REQUESTS_MAX: usize = 64;
const TXN_OPS_MAX: usize = 16;
/// From here on, numbers of methods are calls of `tenure.v1`.
const TENURE_FROM: u8 = 180;

/// What a request asks of the replica. `None` if it is refused before it gets there.
pub(crate) fn decode(method: u8, message: Bytes) -> Option<Asked> {
    match method.checked_sub(TENURE_FROM) {
        Some(call) => ask_about_leases(call, message),
        None => ask(method % METHODS, message, TXN_OPS_MAX),
    }
}

/// A valid request stays the same in the log. Applying it does not panic, and changes nothing if it is refused. The changed rows make the
/// same state.
pub(crate) fn apply(data: &[u8]) {
    let mut cursor = Cursor::new(data);
    let (mut state, mut rows) = first();
    state.set_slice_max(1 + usize::from(cursor.u8()));
    let quota_bytes = u64::from(cursor.u8()) * 64;
    let mut term = 1;
    let mut clock = Nanos::ZERO;
    let mut index = state.applied();
    for _ in 0..REQUESTS_MAX {
        if cursor.is_empty() {
            break;
        }
        let (stamp, command) = match cursor.u8() {
            255 => (None, Command::UseFormat { format: LEASES_FORMAT, history_id: None }),
            254 => (None, Command::UseFormat { format: STRICT_FORMAT, history_id: None }),
            // Commands that only the leader proposes.
            method @ 240.. => {
                clock = clock + Nanos(u64::from(cursor.u8()) << (cursor.u8() % 48));
                match method % 4 {
                    0 => {
                        term += 1;
                        let stamp = Stamp { term, clock: Nanos::ZERO };
                        (Some(stamp), Command::TakeOver { grace: Nanos::from_millis(750) })
                    }
                    1 => (None, Command::Scrub { limit: cursor.u8().into() }),
                    _ => {
                        let stamp = Stamp { term: term - u64::from(cursor.u8() == 255), clock };
                        let limit = cursor.u8().into();
                        let step = LeaseStep { renew: Vec::new(), limit, may_expire: true };
                        (Some(stamp), Command::LeaseStep(step))
                    }
                }
            }
            method => {
                let message = Bytes::copy_from_slice(cursor.long());
                range_stream(message.clone());
                let Some(asked) = decode(method, message) else { continue };
                match asked {
                    Asked::Write(write) => {
                        let is_stamped = matches!(
                            write,
                            Write::Grant(_)
                                | Write::GrantAll(_)
                                | Write::Renew(_)
                                | Write::RevokeAll { .. }
                                | Write::Release { .. }
                                | Write::Exit(_)
                                | Write::Break(_)
                        ) || matches!(&write, Write::Txn(txn) if txn.compares_lease());
                        let stamp = is_stamped.then_some(Stamp { term, clock });
                        // Log entries do not have the field `physical`.
                        let write = match write {
                            Write::Compact { revision, physical: _ } => Write::compact(revision),
                            write => write,
                        };
                        (stamp, write.into())
                    }
                    Asked::Renew(mut renew) => {
                        renew.sort_unstable();
                        renew.dedup();
                        let step = LeaseStep { renew, limit: 10, may_expire: false };
                        (Some(Stamp { term, clock }), Command::LeaseStep(step))
                    }
                    Asked::Read(read, _) => {
                        look(&state, &read);
                        continue;
                    }
                    Asked::Watch(_) => continue,
                }
            }
        };
        index += 1;
        let proposal = Proposal {
            origin: ProposalId { member: MemberId(1), life: 1, number: index },
            quota_bytes,
            stamp,
            ..Proposal::new(command)
        };
        let read = Proposal::decode(proposal.encode()).expect("our own entries decode");
        assert_eq!(read, proposal, "the log changed an entry");
        let before = (state.digest(), state.clock());
        let refused = apply_entry(&mut state, &mut rows, &read.into_entry(index, term));
        state.assert_invariants();
        if refused && state.clock() == before.1 {
            assert_eq!(state.digest(), before.0, "what was refused changed something");
        }
    }
    rows.assert_same(&state);
}

/// A read in pages has the same result as a read at once.
fn look(state: &State, read: &Read) {
    match read {
        Read::Range(range) => {
            let at_once = state.range(range);
            let in_pages = state.resolve(range.revision).map(|at| {
                let mut from = None;
                let mut count = 0;
                loop {
                    let page = state.count_page(&range.range, from.as_ref(), at, 2);
                    let page = page.expect("no compaction came between");
                    count += page.count;
                    from = page.next;
                    if from.is_none() {
                        break count;
                    }
                }
            });
            assert_eq!(at_once.as_ref().map(|reply| reply.count.cast_unsigned()), in_pages.as_ref().copied());
            if let Ok(reply) = at_once {
                assert!(reply.records.iter().all(|record| range.range.contains(&record.key)));
                assert!(range.limit <= 0 || reply.records.len() as i64 <= range.limit);
                let Range { limit: 0, count_only: false, .. } = range else { return };
            }
        }
        Read::Txn(txn) => {
            let _ = state.read_txn(txn);
        }
        Read::HashKv { revision } => {
            let cursor = tenure_state::HashKv { at: *revision, ..Default::default() };
            let _ = state.hash_kv(cursor, 3, &mut Default::default());
        }
        Read::TimeToLive { id, .. } => {
            assert_eq!(state.lease(*id).is_none(), !state.leases().contains(id));
        }
        _ => {}
    }
}

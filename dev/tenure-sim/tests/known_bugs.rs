//! Enables each deliberate bug and checks that the simulator finds it within 300 seeds. Without the bug, the same seeds must pass.
//!
//! For each bug, there is a seed that finds it quickly. If a change of the workload has altered that run, the test searches for another
//! seed and prints it.

use std::collections::BTreeMap;
use std::io::Write;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, OnceLock};

use tenure_sim::{Workload, command, run};
use tenure_state::bugs::Bug;

const SEEDS_MAX: u64 = 300;
/// Seeds of [`Workload::Pairs`] that differ by this have the same pair of faults.
const PAIRS: u64 = 403;

/// The guarantees that a run violates. Many tests need the same run, so each happens only once.
fn broken(workload: Workload, seed: u64, bug: Option<Bug>) -> Vec<String> {
    type Outcome = Arc<OnceLock<Vec<String>>>;
    static OUTCOMES: Mutex<BTreeMap<String, Outcome>> = Mutex::new(BTreeMap::new());
    let name = command(workload, seed, bug);
    let outcome = Arc::clone(OUTCOMES.lock().expect("it does not panic").entry(name).or_default());
    outcome.get_or_init(|| simulate(workload, seed, bug)).clone()
}

/// A panic counts as a violated invariant.
fn simulate(workload: Workload, seed: u64, bug: Option<Bug>) -> Vec<String> {
    let run = catch_unwind(AssertUnwindSafe(|| run(workload, seed, bug, false)));
    match run {
        Ok(run) => run.violations.into_iter().map(|violation| violation.promise.to_owned()).collect(),
        Err(_) => vec!["an invariant".to_owned()],
    }
}

/// Checks that the simulator finds the bug because it violates one of `promises`.
fn finds(bug: Bug, known: u64, promises: &[&str]) {
    finds_in(Workload::Mixed, bug, known, promises);
}

fn finds_in(workload: Workload, bug: Bug, known: u64, promises: &[&str]) {
    // Hides the messages of panics, because some runs panic as expected.
    std::panic::set_hook(Box::new(|_| {}));
    let shows =
        |seed| broken(workload, seed, Some(bug)).iter().any(|promise| promises.contains(&promise.as_str()));
    let nth = |n| if workload == Workload::Pairs { known % PAIRS + (n - 1) * PAIRS } else { n };
    let found = if shows(known) { Some(known) } else { (1..=SEEDS_MAX).map(nth).find(|seed| shows(*seed)) };
    let good = found.map(|seed| broken(workload, seed, None));
    let _ = std::panic::take_hook();
    let found = found.unwrap_or_else(|| panic!("{bug:?} was not seen breaking {promises:?}"));
    assert_eq!(good, Some(Vec::new()), "seed {found} is not good without {bug:?} either");
    if found != known {
        // Writes to stderr directly. The test harness hides the output of tests that pass.
        let _ = writeln!(std::io::stderr(), "{bug:?} is shown by seed {found} now: write it into this test");
    }
}

#[test]
fn finds_a_write_that_is_acknowledged_before_it_is_durable() {
    finds(Bug::AnswerBeforeFsync, 2, &["K1", "K2", "K5"]);
}

#[test]
fn finds_a_quota_alarm_that_outlasts_its_leader() {
    finds_in(Workload::Full, Bug::QuotaAlarmOfOthersStays, 1, &["liveness"]);
}

#[test]
fn finds_a_log_that_is_never_synced() {
    finds(Bug::SkipFsync, 4, &["K1", "K2", "K5"]);
}

#[test]
fn finds_damage_that_is_cut_like_a_torn_write() {
    finds(Bug::CutSyncedTail, 2, &["K2"]);
}

#[test]
fn finds_a_checkpoint_whose_rows_are_newer_than_its_applied_index() {
    finds(Bug::CheckpointApart, 1, &["K1", "K2", "K3", "K5"]);
}

#[test]
fn finds_a_renewal_that_is_answered_before_it_is_in_the_log() {
    finds(Bug::AnswerRenewalEarly, 1, &["L1", "L4"]);
}

#[test]
fn finds_a_renewal_that_waits_longer_than_its_client_allows() {
    finds(Bug::StatedDelayExceeded, 3, &["L28"]);
}

#[test]
fn finds_a_wrong_result_of_a_renewal_that_passes_a_long_entry() {
    finds(Bug::ForecastNotCapped, 85, &["L1"]);
}

#[test]
fn finds_expiry_by_id_without_a_look_at_the_deadline() {
    finds(Bug::ExpireById, 1, &["L1", "L4"]);
}

#[test]
fn finds_a_renewal_that_is_lost_at_a_restart() {
    finds(Bug::RenewalLostAtRestart, 4, &["L1", "K7"]);
}

#[test]
fn finds_a_lease_clock_that_runs_fast() {
    finds(Bug::FastClock, 1, &["L1", "L17"]);
}

#[test]
fn finds_a_lease_clock_that_runs_slow_when_idle() {
    finds(Bug::SlowWhenIdle, 2, &["L2"]);
}

#[test]
fn finds_take_overs_that_make_leases_immortal() {
    finds(Bug::TakeOverWithoutBase, 214, &["L2"]);
}

#[test]
fn finds_keys_of_a_lease_in_two_revisions() {
    finds(Bug::KeysInTwoRevisions, 1, &["L3"]);
}

#[test]
fn finds_a_batch_in_too_many_revisions() {
    finds(Bug::KeysInTwoRevisions, 10, &["L10"]);
    finds(Bug::KeysInTwoRevisions, 3, &["L12"]);
}

#[test]
fn finds_a_child_that_outlives_its_parent() {
    finds(Bug::ChildNotCapped, 1, &["L6", "K2", "an invariant"]);
}

#[test]
fn finds_a_leader_that_does_not_wait_for_its_take_over() {
    finds(Bug::ActiveBeforeTakeOver, 5, &["L1", "L2", "L8", "L17"]);
}

#[test]
fn finds_a_lease_clock_that_counts_a_pause() {
    finds(Bug::CountPause, 59, &["L18"]);
}

#[test]
fn finds_leases_that_a_cpu_limit_stretches() {
    finds(Bug::ShortPausesLost, 172, &["L2"]);
}

#[test]
fn finds_leases_that_expire_before_the_sockets_are_read() {
    finds(Bug::ExpiryRightAfterPause, 23, &["L18"]);
}

#[test]
fn finds_steps_that_expire_nothing_under_a_cpu_limit_with_a_slow_disk() {
    finds_in(Workload::Pairs, Bug::StepsMissExpiry, 1216, &["L2"]);
}

#[test]
fn finds_a_write_that_a_slow_disk_fails_early() {
    finds_in(Workload::Pairs, Bug::StallFailsWrites, 6, &["K9"]);
}

#[test]
fn finds_a_progress_notification_before_its_events() {
    finds(Bug::NoteBeforeEvents, 13, &["W6", "W7"]);
}

#[test]
fn finds_a_watch_event_that_is_lost_at_compaction() {
    finds(Bug::EventLostAtCompaction, 7, &["W9"]);
}

#[test]
fn finds_a_lease_clock_that_counts_time_without_a_leader() {
    finds(Bug::CountInterregnum, 1, &["L13"]);
}

#[test]
fn finds_a_read_that_an_earlier_answer_confirms() {
    finds(Bug::ReadContextAgain, 22, &["K1", "K5"]);
}

#[test]
fn finds_a_read_that_a_minority_has_confirmed() {
    finds_in(Workload::Pairs, Bug::ReadConfirmedByMinority, 20544, &["K1", "K5", "L15"]);
}

#[test]
fn finds_a_read_of_a_leader_that_is_deposed() {
    finds(Bug::ReadUnconfirmed, 29, &["K1", "K5", "L15"]);
}

#[test]
fn finds_a_renewal_that_a_deposed_leader_answers() {
    finds(Bug::RenewalByDeposed, 1, &["L1", "L4", "L15"]);
}

#[test]
fn finds_a_renewal_that_a_follower_answers_from_its_table() {
    finds(Bug::RenewalByFollower, 1, &["L1", "L4"]);
}

#[test]
fn finds_take_overs_that_refill_leases() {
    finds(Bug::TakeOverRefills, 54, &["L2", "L14"]);
}

#[test]
fn finds_a_member_that_applies_something_else() {
    finds(Bug::SlicesShow, 6, &["K7"]);
    let noticed = broken(Workload::Mixed, 6, Some(Bug::SlicesShow));
    assert!(!noticed.contains(&"S5".to_owned()), "the members find it themselves: {noticed:?}");
}

#[test]
fn finds_members_that_differ_and_go_on() {
    finds(Bug::DivergenceUnseen, 6, &["S5"]);
}

#[test]
fn finds_a_member_that_forgets_who_the_members_are() {
    finds(Bug::CommitForgotten, 130, &["K1", "K2", "K7", "L10", "M1", "liveness"]);
}

#[test]
fn finds_leases_with_the_same_fencing_token() {
    finds(Bug::GrantsShareRevision, 10, &["L5"]);
}

#[test]
fn finds_a_held_resource_that_counts_as_free() {
    finds(Bug::HeldCountsAsFree, 5, &["L19"]);
}

#[test]
fn finds_a_renewal_that_forgets_the_grace_period() {
    finds(Bug::RenewalWithoutGrace, 10, &["L20"]);
}

#[test]
fn finds_a_lease_that_outlives_its_lifetime() {
    finds(Bug::LifetimeNotCapped, 36, &["L21"]);
}

#[test]
fn finds_an_ended_lease_that_is_missing() {
    finds(Bug::EndedChildrenLost, 1, &["L22"]);
}

#[test]
fn finds_a_watch_of_leases_that_forgets_its_position() {
    finds(Bug::PositionIgnored, 47, &["L23"]);
}

#[test]
fn finds_a_watch_of_leases_that_leaves_out_the_next_holder() {
    finds(Bug::NextHolderUntold, 10, &["L23"]);
}

#[test]
fn finds_a_lock_holder_that_counts_its_lease_from_the_response() {
    finds_in(Workload::Locks, Bug::DeadlineFromResponse, 22, &["L7"]);
}

#[test]
fn finds_a_lock_holder_that_takes_its_token_from_the_header() {
    finds_in(Workload::Locks, Bug::TokenFromHeader, 23, &["L5"]);
    finds_in(Workload::Locks, Bug::TokenFromHeader, 23, &["L24"]);
}

#[test]
fn finds_transactions_without_permission() {
    finds_in(Workload::Users, Bug::TxnUnchecked, 1, &["A1"]);
}

#[test]
fn finds_a_reserved_lease_that_another_user_changes() {
    finds_in(Workload::Users, Bug::ReservationIgnored, 1, &["A3"]);
}

#[test]
fn finds_a_jump_that_is_lost_with_the_first_leader() {
    finds_in(Workload::Locks, Bug::JumpInFirstTermOnly, 37, &["M3"]);
}

#[test]
fn finds_a_retry_that_does_not_wait_for_caches() {
    finds_in(Workload::Caches, Bug::RetryNotAwaited, 1, &["H1"]);
}

#[test]
fn finds_a_write_that_does_not_wait_for_a_revoked_cache() {
    finds_in(Workload::Caches, Bug::RevokedCacheForgotten, 1, &["H1"]);
}

#[test]
fn finds_a_wait_that_ends_before_the_deadline_of_a_cache() {
    finds_in(Workload::Caches, Bug::CacheWaitTooShort, 1, &["H1"]);
}

#[test]
fn finds_a_cache_that_relies_on_a_renewal_too_soon() {
    finds_in(Workload::Caches, Bug::RenewalCountsAtOnce, 3, &["H1"]);
}

#[test]
fn finds_a_cache_that_confirms_what_its_readers_do_not_see() {
    finds_in(Workload::Caches, Bug::ConfirmedEarly, 1, &["H1"]);
}

#[test]
fn finds_a_cache_that_prolongs_a_wait_with_renewals() {
    finds_in(Workload::Caches, Bug::RenewalsProlongWait, 3, &["H2"]);
}

#[test]
fn finds_a_renewal_without_the_secret() {
    finds_in(Workload::Caches, Bug::SecretUnchecked, 1, &["A4"]);
}

#[test]
fn finds_a_grace_period_that_counts_as_time_left() {
    finds_in(Workload::Caches, Bug::GraceCountsAsTime, 2, &["L26"]);
}

#[test]
fn finds_a_leader_that_ignores_held_formats() {
    finds_in(Workload::Upgrades, Bug::HoldIgnored, 2, &["M2"]);
}

#[test]
fn finds_a_lock_that_is_granted_right_after_a_restore() {
    finds_in(Workload::Locks, Bug::LockWaitIgnored, 1, &["M3"]);
}

#[test]
fn finds_empty_members_that_form_a_cluster_without_the_others() {
    finds_in(Workload::EmptyDisks, Bug::FormsWithMajority, 1, &["M4"]);
}

#[test]
fn finds_a_member_that_follows_a_leader_of_another_history() {
    finds_in(Workload::EmptyDisks, Bug::HistoryUnchecked, 1, &["M4"]);
}

#[test]
fn finds_an_empty_member_that_answers_a_read() {
    finds_in(Workload::EmptyDisks, Bug::EmptyMemberReads, 1, &["M4"]);
}

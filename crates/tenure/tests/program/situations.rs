//! Tests every long-running command in every *situation*, which is an event such as an outage or a signal. [`commands::COMMANDS`] lists
//! the commands, and this file lists the situations.
//!
//! The commands are the rows of [`commands::COMMANDS`], and the situations are the rows below. In each situation, all
//! commands share one cluster. They must work before it begins. The situation says which of them must exit, and how.
//! All others must work afterwards, and then stop on SIGTERM. A failure names each command that broke its promise.

mod cell;
mod commands;
mod script;
mod store;
mod table;

use std::{thread, time::Duration};

use self::{
    cell::{Role::*, Setup, To},
    table::Table,
};
use crate::harness::{Endpoints, Signal, fill_store, free_store, wait_for};

/// No lease expires, so a key that disappears was deleted by its command.
const LONG_TTL: Setup = Setup { member_count: 1, ttl: Duration::from_secs(600), wrapper: "", user: None };
/// For situations that last longer than the TTL.
const SHORT_TTL: Setup = Setup { ttl: Duration::from_secs(12), ..LONG_TTL };
const THREE_MEMBERS: Setup = Setup { member_count: 3, ..SHORT_TTL };
const NOHUP: Setup = Setup { wrapper: "nohup", ..LONG_TTL };
/// The commands log in, but the cluster does not require it yet.
const AS_ANN: Setup = Setup { user: Some("ann"), ..SHORT_TTL };

const ERROR: i32 = 1;
const LEASE_LOST: i32 = 75;

macro_rules! situations {
    ($($(#[$attribute:meta])* $name:ident: $setup:expr, $situation:expr;)*) => {$(
        #[test]
        $(#[$attribute])*
        fn $name() {
            Table::run($setup, $situation);
        }
    )*};
}

situations! {
    a_follower_hangs:                     THREE_MEMBERS, |table| hang_first_member(table, 1);
    the_leader_hangs:                     THREE_MEMBERS, |table| hang_first_member(table, 0);
    the_quorum_is_lost:                   THREE_MEMBERS, lose_quorum;
    the_store_is_full:                    SHORT_TTL,     run_out_of_space;
    the_history_is_compacted:             LONG_TTL,      compact;
    missed_history_is_compacted:          LONG_TTL,      compact_while_disconnected;
    a_backup_is_restored:                 SHORT_TTL,     restore;
    a_new_cluster_is_forced:              LONG_TTL,      force_new_cluster;
    the_keys_are_deleted:                 LONG_TTL,      delete_keys;
    authentication_is_enabled:            AS_ANN,        enable_authentication;
    a_second_user_takes_over:             AS_ANN,        change_user;
    permissions_are_lost_for_a_while:     AS_ANN,        lose_permissions;
    output_is_blocked:                    SHORT_TTL,     |table| table.with_blocked_output(outlast_ttl);
    output_is_blocked_without_a_quorum:   THREE_MEMBERS, |table| table.with_blocked_output(lose_quorum);
    output_is_blocked_at_sigterm:         LONG_TTL,      |table| table.with_blocked_output(send(Signal::TERM, To::Process));
    sigterm:                              LONG_TTL,      |table| table.expect_deletions_at_sigterm(LONG_TTL);
    #[cfg_attr(feature = "portable", ignore = "the child of the command is in the group, and would end")]
    sigterm_to_the_group:                 LONG_TTL,      send(Signal::TERM, To::Group);
    sigint:                               LONG_TTL,      send(Signal::INT, To::Process);
    sigint_to_the_group:                  LONG_TTL,      send(Signal::INT, To::Group);
    sigquit:                              LONG_TTL,      send(Signal::QUIT, To::Process);
    sigquit_to_the_group:                 LONG_TTL,      send(Signal::QUIT, To::Group);
    sighup:                               LONG_TTL,      send(Signal::HUP, To::Process);
    sighup_to_the_group:                  LONG_TTL,      send(Signal::HUP, To::Group);
    sighup_under_nohup:                   NOHUP,         |table| table.check(|cell| cell.signal(Signal::HUP, To::Group));
    sigusr1:                              LONG_TTL,      send(Signal::USR1, To::Process);
    sigusr2_to_the_group:                 LONG_TTL,      send(Signal::USR2, To::Group);
    sigkill:                              LONG_TTL,      |table| table.check(|cell| cell.dies_by_sigkill());
    sigstop:                              SHORT_TTL,     |table| pause_commands(table, Signal::STOP);
    sigtstp:                              SHORT_TTL,     |table| pause_commands(table, Signal::TSTP);
}

/// The commands use the first member. It stays paused until the test ends.
fn hang_first_member(table: &mut Table, leader: usize) {
    wait_for("the leadership has moved", || {
        table.cluster.move_leader(table.cluster.leader(), leader);
        table.cluster.leader() == leader
    });
    table.cluster.pause(0);
    outlast_ttl(table);
}

/// An instance could hide a lost lease by registering again, so this compares the leases.
fn outlast_ttl(table: &mut Table) {
    let leases = table.store.leases_of("/services/instance");
    // So long that a lease expires even if one more renewal succeeds.
    thread::sleep(SHORT_TTL.ttl * 3 / 2);
    assert_eq!(table.store.leases_of("/services/instance"), leases, "an instance has lost its lease");
}

fn lose_quorum(table: &mut Table) {
    table.cluster.kill(1);
    table.cluster.kill(2);
    table.expect_exit(&[Holder, Renewer], LEASE_LOST);
    table.cluster.restart_all();
}

fn run_out_of_space(table: &mut Table) {
    fill_store(&table.cluster);
    table.check_only(&[Job], |cell| drop(cell.output.received().wait_for("space exceeded")));
    table.check_only(&[CheckedInstance], |cell| commands::fail_check_once(cell));
    outlast_ttl(table);
    free_store(&table.cluster);
}

fn compact(table: &mut Table) {
    table.store.write_and_compact();
}

/// `watch` promises to miss no event, so it must fail.
fn compact_while_disconnected(table: &mut Table) {
    table.check(|cell| cell.signal(Signal::STOP, To::Process));
    table.cluster.kill(0);
    table.cluster.restart(0);
    table.store.write_and_compact();
    table.check(|cell| cell.signal(Signal::CONT, To::Process));
    table.expect_exit(&[KeyWatch], ERROR);
}

/// Leases and streams of events belong to one cluster, and a restored cluster is a new one.
fn restore(table: &mut Table) {
    let backup = table.cluster.file("backup");
    table.cluster.done(&["snapshot", "save", backup.to_str().expect("text")]);
    // The backup lacks the changes that this makes.
    table.check(|cell| cell.works());
    table.cluster.restore(&backup, &["--initial-cluster-token=restored"]);
    table.expect_exit(&[Holder, Renewer], LEASE_LOST);
    table.expect_exit(&[KeyWatch, ClusterWatch], ERROR);
}

/// The cluster keeps its ID and its leases, but not its history.
fn force_new_cluster(table: &mut Table) {
    table.cluster.kill(0);
    table.cluster.force(0).expect("it starts");
    table.expect_exit(&[KeyWatch], ERROR);
}

fn delete_keys(table: &mut Table) {
    table.store.delete_all_but_rival();
    table.expect_exit(&[Holder], LEASE_LOST);
}

fn enable_authentication(table: &mut Table) {
    table.cluster.done(&["auth", "enable"]);
    outlast_ttl(table);
}

/// The second user has the same role, and finds the keys and leases that the first one has left.
fn change_user(table: &mut Table) {
    table.cluster.done(&["user", "add", "bob:bob", "--role=staff"]);
    table.cluster.done(&["auth", "enable"]);
    table.restart_commands(Setup { user: Some("bob"), ..AS_ANN });
}

/// The `lease` commands need only a login. All others must report the cause.
fn lose_permissions(table: &mut Table) {
    let root = table.cluster.user("root");
    root.done(&["auth", "enable"]);
    table.check(|cell| cell.works());
    root.done(&["user", "revoke-role", "ann", "staff"]);
    table.check(|cell| {
        if !cell.row.line.starts_with("lease") {
            cell.output.received().wait_for("permission denied");
        }
    });
    table.expect_exit(&[Holder], LEASE_LOST);
    table.expect_exit(&[Waiter, KeyWatch], ERROR);
    root.done(&["user", "grant-role", "ann", "staff"]);
}

fn send(signal: Signal, to: To) -> impl Fn(&mut Table) {
    move |table| table.check(|cell| cell.handles(signal, to))
}

/// A paused `tenure` renews nothing, so its supervisor must stop the command.
fn pause_commands(table: &mut Table, signal: Signal) {
    table.check(|cell| cell.signal(signal, To::Process));
    table.check_only(&[Holder], |cell| {
        wait_for("the lock is free", || cell.queue().is_empty());
        assert!(cell.script.has_ended(), "the command runs without its lock");
    });
    table.check_only(&[Renewer], |cell| wait_for("the lease expires", || !cell.store.has_lease(cell.lease)));
    table.check(|cell| cell.signal(Signal::CONT, To::Process));
    table.expect_exit(&[Holder, Renewer], LEASE_LOST);
}

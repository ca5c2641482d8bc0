//! Runs all long-running commands on one cluster. If a command fails a check, this reports it, and the others continue.

use std::{mem, thread};

use super::{
    cell::{Cell, Role, Setup, To},
    commands::COMMANDS,
    store::Store,
};
use crate::harness::{
    Cluster, Endpoints, SMALL_QUOTA, Signal, Weight, is_secured, require_programs, reserve, wait_for,
};

/// How many commands start at once. They exit if an overloaded server misses the time limit of their start.
const STARTING_MAX: usize = 5;

pub struct Table {
    /// The commands that should still run.
    cells: Vec<Cell>,
    failed: Vec<&'static str>,
    pub store: Store,
    pub cluster: Cluster,
}

impl Table {
    pub fn run(setup: Setup, situation: impl FnOnce(&mut Table)) {
        require_programs!("setsid");
        // In a failover, the TLS handshakes of all commands take about 2 s of CPU time, and must end within a third of the TTL.
        reserve(if is_secured() && setup.member_count > 1 { Weight::WholeCore } else { Weight::Heavy });
        let flags = [SMALL_QUOTA, "--checkpoint-interval=10s"];
        let cluster = Cluster::start(setup.member_count, &flags);
        prepare_users(&cluster, setup);
        let store = open_store(&cluster, setup);
        let mut table = Table { cells: Vec::new(), failed: Vec::new(), store, cluster };
        table.start_commands(setup);
        situation(&mut table);
        table.stop_commands();
        assert!(table.failed.is_empty(), "these commands have failed: {:#?}", table.failed);
    }

    /// Stops all commands, and starts them again with the same names.
    pub fn restart_commands(&mut self, setup: Setup) {
        self.stop_commands();
        self.store = open_store(&self.cluster, setup);
        self.start_commands(setup);
    }

    fn start_commands(&mut self, setup: Setup) {
        let rows: Vec<_> = COMMANDS.iter().zip(1..).collect();
        let endpoints = self.cluster.endpoints();
        for rows in rows.chunks(STARTING_MAX) {
            let start = |&(row, number)| Cell::start(row, number, setup, &endpoints, self.store.clone());
            let mut cells: Vec<_> = rows.iter().map(start).collect();
            cells.iter_mut().for_each(Cell::works);
            self.cells.append(&mut cells);
        }
    }

    /// Stops all commands, and requires that they delete their keys. A warning instead is not enough. On a busy machine, a command
    /// may rightly give up on the server, so then all start again.
    pub fn expect_deletions_at_sigterm(&mut self, setup: Setup) {
        wait_for("all commands delete their keys", || {
            let mut kept = Vec::new();
            for mut cell in mem::take(&mut self.cells) {
                cell.handles(Signal::TERM, To::Process);
                kept.extend(cell.has_key().then_some(cell.row.line));
            }
            if kept.is_empty() {
                return Ok(());
            }
            self.store.delete_all_but_rival();
            self.restart_commands(setup);
            Err(format!("these have kept their keys: {kept:#?}"))
        });
    }

    fn stop_commands(&mut self) {
        self.check(Cell::works);
        self.check(|cell| cell.handles(Signal::TERM, To::Process));
    }

    /// Checks all commands at once. Each has a thread with its name, so panic messages say which command failed.
    pub fn check(&mut self, check: impl Fn(&mut Cell) + Sync) {
        let check = &check;
        thread::scope(|scope| {
            let spawn = |mut cell: Cell| {
                let line = cell.row.line;
                let thread = thread::Builder::new().name(line.to_owned()).spawn_scoped(scope, move || {
                    check(&mut cell);
                    (!cell.is_finished).then_some(cell)
                });
                (line, thread.expect("a thread"))
            };
            let threads: Vec<_> = mem::take(&mut self.cells).into_iter().map(spawn).collect();
            for (line, thread) in threads {
                match thread.join() {
                    Ok(cell) => self.cells.extend(cell),
                    Err(_) => self.failed.push(line),
                }
            }
        });
    }

    pub fn check_only(&mut self, roles: &[Role], check: impl Fn(&mut Cell) + Sync) {
        self.check(|cell| {
            if roles.contains(&cell.row.role) {
                check(cell);
            }
        });
    }

    pub fn expect_exit(&mut self, roles: &[Role], code: i32) {
        self.check_only(roles, |cell| cell.exits_with(code));
    }

    /// Runs a situation while nothing reads the output of the commands, although they have something to print.
    pub fn with_blocked_output(&mut self, situation: impl FnOnce(&mut Table)) {
        self.check(|cell| {
            cell.output.block();
            cell.cause_output();
        });
        situation(self);
        self.check(|cell| cell.output.unblock());
    }
}

/// Uses the last member. The commands begin with the first one, which some situations pause.
fn open_store(cluster: &Cluster, setup: Setup) -> Store {
    Store::open(&cluster.members[setup.member_count - 1].endpoint, setup.user)
}

/// Grants each command only what it needs. If the commands have a password, the situation enables authentication.
fn prepare_users(cluster: &Cluster, setup: Setup) {
    if setup.user.is_some() {
        cluster.add_users(&[]);
        cluster.user("root").done(&["auth", "disable"]);
    }
    for only_reads in [false, true] {
        let rows = COMMANDS.iter().zip(1..).filter(|(row, _)| row.only_reads() == only_reads);
        let options: Vec<_> =
            rows.map(|(row, number)| format!("{}={}", row.feature(), row.name(number))).collect();
        let options: Vec<_> =
            options.iter().map(String::as_str).chain(only_reads.then_some("--read-only")).collect();
        match setup.user {
            Some(_) => drop(cluster.done(&[&["role", "allow", "staff"], &options[..]].concat())),
            None => cluster.allow(&options),
        }
    }
}

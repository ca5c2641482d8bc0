//! Passes signals on to a command, so that it gets each one once. This is a separate task, because killing must not wait for the witness.

use std::{collections::BTreeSet, time::Duration};

use rustix::process::Signal;
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinSet,
    time::{Instant, sleep_until},
};

use super::{
    processes::{self, Process},
    signals,
    witness::Witness,
};
use crate::print;

/// systemd signals the main process first, and then the others one by one. The witness gets this long to be reached.
const SPREAD: Duration = Duration::from_millis(25);

/// More signals are dropped. The kernel, too, merges signals that a process does not handle in time.
const QUEUE_LEN_MAX: usize = 1024;

pub struct Relay {
    orders: mpsc::Sender<Order>,
    started: Option<oneshot::Sender<i32>>,
    /// Dropping it stops the task.
    running: Option<oneshot::Sender<()>>,
    task: JoinSet<()>,
}

enum Order {
    PassOn { signal: Signal, received_at: Instant },
    Terminate,
}

impl Relay {
    pub fn start(supervisor: i32, witness: Witness) -> Relay {
        let (orders, queue) = mpsc::channel(QUEUE_LEN_MAX);
        let (started, command) = oneshot::channel();
        let (running, stopped) = oneshot::channel();
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut worker = Worker { supervisor, witness, queue, terminated: BTreeSet::new() };
            tokio::select! {
                biased;
                _ = stopped => {}
                () = worker.run(command) => {}
            }
            worker.witness.stop().await;
        });
        Relay { orders, started: Some(started), running: Some(running), task }
    }

    /// Signals wait until the command has a process ID.
    pub fn started(&mut self, command: i32) {
        if let Some(started) = self.started.take() {
            let _ = started.send(command);
        }
    }

    pub fn pass_on(&self, signal: Signal) {
        let _ = self.orders.try_send(Order::PassOn { signal, received_at: Instant::now() });
    }

    /// Sends SIGTERM to all processes that have not received it yet.
    pub fn terminate(&self) {
        let _ = self.orders.try_send(Order::Terminate);
    }

    /// Waits until the witness has ended, so that it does not become a zombie. Cancel-safe.
    pub async fn stop(&mut self) {
        self.running = None;
        self.task.join_next().await;
    }
}

struct Worker {
    supervisor: i32,
    witness: Witness,
    queue: mpsc::Receiver<Order>,
    /// The processes that have received SIGTERM. Many programs skip their cleanup after a second one.
    terminated: BTreeSet<(u64, i32)>,
}

impl Worker {
    async fn run(&mut self, command: oneshot::Receiver<i32>) {
        let Ok(command) = command.await else { return };
        loop {
            let order = tokio::select! {
                order = self.queue.recv() => order,
                () = self.witness.listen() => None,
            };
            match order {
                Some(Order::PassOn { signal, received_at }) => {
                    sleep_until(received_at + SPREAD).await;
                    self.witness.catch_up().await;
                    let is_for_group = self.witness.take(signal, received_at);
                    self.pass_on(signal, is_for_group, command);
                    // The next signal may be the SIGCONT that ends the pause.
                    if signal == Signal::TSTP && self.queue.is_empty() {
                        signals::suspend();
                    }
                }
                Some(Order::Terminate) => {
                    self.witness.catch_up().await;
                    self.terminate();
                }
                None => return,
            }
        }
    }

    fn pass_on(&mut self, signal: Signal, is_for_group: bool, command: i32) {
        let mut all = processes::below(self.supervisor);
        all.retain(|process| !process.is_zombie);
        if !processes::are_visible() {
            all.push(Process::with_id(command));
        }
        let command = all.iter().find(|process| process.id == command);
        let own_group = Process::own().group;
        for process in &all {
            let has_it = is_for_group && process.group == own_group;
            let needs_it = match command {
                // Without `tenure`, a command that makes its own group, such as `timeout`, would lead the group that was signalled.
                Some(command) if is_for_group => process.group == command.group,
                Some(command) => process.id == command.id,
                None => process.parent == self.supervisor,
            };
            if needs_it && !has_it {
                send(process, signal);
            }
            if signal == Signal::TERM && (needs_it || has_it) {
                self.terminated.insert(process.birth());
            }
        }
    }

    fn terminate(&mut self) {
        let reached_group = self.witness.has_seen(Signal::TERM).then(|| Process::own().group);
        for process in processes::below(self.supervisor) {
            if self.terminated.insert(process.birth()) && reached_group != Some(process.group) {
                send(&process, Signal::TERM);
            }
        }
    }
}

fn send(process: &Process, signal: Signal) {
    if let Err(error) = process.signal(signal)
        && !process.is_zombie
    {
        print::warn(&format!("cannot send signal {} to {process}: {error}", signal.as_raw()));
    }
}

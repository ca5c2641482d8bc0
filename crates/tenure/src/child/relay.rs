//! Forwards signals to a user's command, unless they have reached it directly. The helper processes of `signal_probes.rs` find that out. This
//! is a separate task, because killing the command must not wait for them.

use std::{collections::BTreeMap, time::Duration};

use rustix::process::Signal;
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinSet,
    time::{Instant, sleep, sleep_until},
};

use super::{
    processes::{self, Process},
    signal_probes::{SignalProbes, SignalScope},
    signals,
};
use crate::print;

/// systemd signals the main process first, and then the others one by one. The relay waits this long for the probes.
const SIGNAL_SKEW_MAX: Duration = Duration::from_millis(25);

/// `tenure` notices a signal up to this late. A process that is younger may have started after it.
const DELAY: Duration = Duration::from_millis(50);

/// How often to look for orphans that have missed SIGTERM, because they started later. Their parents can no longer stop them.
const SWEEP_EVERY: Duration = Duration::from_secs(2);

/// How many signals can wait. More are dropped. The kernel, too, merges signals that a process does not handle in time.
const QUEUE_LEN_MAX: usize = 1024;

pub struct Relay {
    requests: mpsc::Sender<Request>,
    started: Option<oneshot::Sender<i32>>,
    /// Dropping it stops the task.
    running: Option<oneshot::Sender<()>>,
    task: JoinSet<()>,
}

enum Request {
    PassOn { signal: Signal, received_at: Instant, is_held: bool },
    Release,
    Terminate,
}

impl Relay {
    pub fn start(supervisor: i32, probes: SignalProbes) -> Relay {
        let (requests, queue) = mpsc::channel(QUEUE_LEN_MAX);
        let (started, command) = oneshot::channel();
        let (running, stopped) = oneshot::channel();
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut worker = Worker { supervisor, probes, queue, held: None, terminated: BTreeMap::new() };
            tokio::select! {
                biased;
                _ = stopped => {}
                () = worker.run(command) => {}
            }
            worker.probes.stop().await;
        });
        Relay { requests, started: Some(started), running: Some(running), task }
    }

    /// Signals wait until the command has a process ID.
    pub fn started(&mut self, command: i32) {
        if let Some(started) = self.started.take() {
            let _ = started.send(command);
        }
    }

    /// A held signal waits for [`Relay::release`]. The next signal that asks to stop replaces it.
    pub fn pass_on(&self, signal: Signal, is_held: bool) {
        let _ = self.requests.try_send(Request::PassOn { signal, received_at: Instant::now(), is_held });
    }

    pub fn release(&self) {
        let _ = self.requests.try_send(Request::Release);
    }

    /// Sends SIGTERM to all processes that have not received it yet.
    pub fn terminate(&self) {
        let _ = self.requests.try_send(Request::Terminate);
    }

    /// Waits until the probes have ended, so that they do not become zombies. Cancel-safe.
    pub async fn stop(&mut self) {
        self.running = None;
        self.task.join_next().await;
    }
}

struct Worker {
    supervisor: i32,
    probes: SignalProbes,
    queue: mpsc::Receiver<Request>,
    held: Option<(Signal, SignalScope)>,
    /// The processes that have received SIGTERM. Many programs skip their cleanup after a second one.
    terminated: BTreeMap<(u64, i32), Received>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Received {
    Surely,
    /// The process started at about the time when someone else sent the signal.
    Perhaps,
}

impl Worker {
    async fn run(&mut self, command: oneshot::Receiver<i32>) {
        let Ok(command) = command.await else { return };
        let mut is_terminating = false;
        loop {
            let request = tokio::select! {
                request = self.queue.recv() => request,
                () = self.probes.listen() => None,
                () = sleep(SWEEP_EVERY), if is_terminating => {
                    self.terminate_orphans();
                    continue;
                }
            };
            match request {
                Some(Request::PassOn { signal, received_at, is_held }) => {
                    let reach = self.reach(signal, received_at).await;
                    if signals::is_stop(signal) {
                        self.held = is_held.then_some((signal, reach));
                    }
                    if !is_held {
                        self.pass_on(signal, reach, command);
                    }
                }
                Some(Request::Release) => {
                    if let Some((signal, reach)) = self.held.take() {
                        self.pass_on(signal, reach, command);
                    }
                }
                Some(Request::Terminate) => {
                    is_terminating = true;
                    self.terminate_all().await;
                }
                None => return,
            }
        }
    }

    /// Finds out who else has got a signal.
    async fn reach(&mut self, signal: Signal, received_at: Instant) -> SignalScope {
        sleep_until(received_at + SIGNAL_SKEW_MAX).await;
        let reach = self.probes.take(signal, received_at).await;
        if signal == Signal::TERM {
            self.note_sigterm(reach, received_at);
        }
        reach
    }

    fn pass_on(&mut self, signal: Signal, reach: SignalScope, command: i32) {
        let targets = self.targets(reach, command);
        if signal == Signal::TERM {
            self.terminated.extend(targets.iter().map(|process| (process.birth(), Received::Surely)));
        }
        targets.iter().for_each(|process| send(process, signal));
        // The next signal may be the SIGCONT that ends the pause.
        if signal == Signal::TSTP && self.queue.is_empty() {
            suspend_with(targets);
        }
    }

    /// The processes that would have got a signal without `tenure`, but have not.
    fn targets(&self, reach: SignalScope, command: i32) -> Vec<Process> {
        let mut all = processes::below(self.supervisor);
        if !processes::are_visible() {
            all.push(Process::with_id(command));
        }
        match all.iter().find(|process| process.id == command && !process.is_zombie).map(|found| found.group)
        {
            Some(_) if reach == SignalScope::Tenure => all.retain(|process| process.id == command),
            // Without `tenure`, a command that makes its own group, such as `timeout`, would lead the group that was signalled.
            Some(group) => all.retain(|process| process.group == group),
            None => all.retain(|process| process.parent == self.supervisor),
        }
        all.retain(|process| !reach.includes(process));
        all
    }

    /// Remembers which processes got SIGTERM from someone else.
    fn note_sigterm(&mut self, reach: SignalScope, received_at: Instant) {
        for process in processes::below(self.supervisor).iter().filter(|process| reach.includes(process)) {
            let is_older = process.age() > received_at.elapsed() + DELAY;
            self.terminated.entry(process.birth()).or_insert(if is_older {
                Received::Surely
            } else {
                Received::Perhaps
            });
        }
    }

    async fn terminate_all(&mut self) {
        let now = Instant::now();
        let reach = self.probes.peek(Signal::TERM).await;
        self.note_sigterm(reach, now);
        for process in processes::below(self.supervisor) {
            self.terminate(&process, self.terminated.contains_key(&process.birth()));
        }
    }

    fn terminate_orphans(&mut self) {
        for orphan in processes::children(self.supervisor) {
            self.terminate(&orphan, self.terminated.get(&orphan.birth()) == Some(&Received::Surely));
        }
    }

    fn terminate(&mut self, process: &Process, has_sigterm: bool) {
        if !has_sigterm {
            self.terminated.insert(process.birth(), Received::Surely);
            send(process, Signal::TERM);
        }
        if process.is_stopped {
            send(process, Signal::CONT);
        }
    }
}

/// Pauses `tenure`. Processes in other groups need SIGSTOP: the kernel does not let SIGTSTP pause a group that no shell controls.
fn suspend_with(mut processes: Vec<Process>) {
    let own_group = Process::own().group;
    processes.retain(|process| process.group != own_group);
    processes.iter().for_each(|process| send(process, Signal::STOP));
    signals::suspend();
    processes.iter().for_each(|process| send(process, Signal::CONT));
}

fn send(process: &Process, signal: Signal) {
    if let Err(error) = process.signal(signal)
        && !process.is_zombie
    {
        print::warn(&format!("cannot send signal {} to {process}: {error}", signal.as_raw()));
    }
}

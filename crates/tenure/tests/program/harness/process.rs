//! A process that runs while a test reads its output and sends it signals.

use std::{
    borrow::BorrowMut,
    fs,
    io::{BufRead, BufReader, Read, Write},
    process::{Child, Command, ExitStatus, Stdio},
    sync::{Arc, Mutex, MutexGuard},
    thread,
};

use rustix::process::{Pid, Signal, kill_process};

use super::{
    budget::{Weight, reserve},
    wait::wait_for,
};

/// A failed test prints this many lines of each stream.
const SHOWN_LINES_MAX: usize = 200;

/// Dropping it kills the process. If the test has failed, it also prints the output.
pub struct Process {
    pub stdout: Stream,
    pub stderr: Stream,
    child: Child,
    command_line: String,
}

impl Process {
    /// Starts a command and collects both output streams.
    pub fn start(mut command: impl BorrowMut<Command>) -> Process {
        Process::start_redirected(command.borrow_mut().stdout(Stdio::piped()).stderr(Stdio::piped()))
    }

    /// Starts a command whose streams the caller has set. Collects only those that are `Stdio::piped()`.
    pub fn start_redirected(command: &mut Command) -> Process {
        reserve(Weight::Light);
        let command_line = format!("{command:?}");
        let mut child = command.spawn().unwrap_or_else(|error| panic!("{command_line}: {error}"));
        let (stdout, stderr) = (Stream::collect(child.stdout.take()), Stream::collect(child.stderr.take()));
        Process { stdout, stderr, child, command_line }
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    pub fn is_running(&mut self) -> bool {
        self.child.try_wait().expect("it is our child").is_none()
    }

    /// Writes a line to standard input, which must be `Stdio::piped()`.
    pub fn write_line(&mut self, line: &str) {
        writeln!(self.child.stdin.as_mut().expect("a pipe"), "{line}").expect("it reads");
    }

    #[track_caller]
    pub fn signal(&self, signal: Signal) {
        send_signal(self.id(), signal);
    }

    /// Sends SIGKILL, unless the process has exited, and waits for its end.
    pub fn kill(&mut self) {
        self.child.kill().expect("it is our child");
        self.child.wait().expect("it is our child");
    }

    /// Waits until the process exits.
    #[track_caller]
    pub fn wait(&mut self) -> ExitStatus {
        wait_for("the process exits", || self.child.try_wait().expect("it is our child"))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
        if thread::panicking() {
            eprintln!("--- {}\n{}{}", self.command_line, self.stdout.tail(), self.stderr.tail());
        }
    }
}

/// An output stream. A thread reads it all the time, so the process never waits for the test.
pub struct Stream(Arc<Mutex<Collected>>);

#[derive(Default)]
struct Collected {
    /// With their line breaks.
    lines: Vec<String>,
    /// How many lines [`Stream::line`] has returned.
    taken_count: usize,
    is_closed: bool,
}

impl Stream {
    fn collect(pipe: Option<impl Read + Send + 'static>) -> Stream {
        let collected = Arc::new(Mutex::new(Collected { is_closed: pipe.is_none(), ..Collected::default() }));
        if let Some(mut pipe) = pipe.map(BufReader::new) {
            let stream = Stream(Arc::clone(&collected));
            thread::spawn(move || {
                let mut line = Vec::new();
                while let Ok(1..) = pipe.read_until(b'\n', &mut line) {
                    stream.collected().lines.push(String::from_utf8_lossy(&line).into_owned());
                    line.clear();
                }
                stream.collected().is_closed = true;
            });
        }
        Stream(collected)
    }

    /// Waits for the next line that this method has not returned yet.
    #[track_caller]
    pub fn line(&self) -> String {
        let line = self.wait_while_open("another line is printed", || {
            let mut collected = self.collected();
            let line = collected.lines.get(collected.taken_count)?.clone();
            collected.taken_count += 1;
            Some(line)
        });
        line.trim_end_matches(['\r', '\n']).to_owned()
    }

    /// Returns the first of all lines so far that contains the text.
    pub fn find(&self, text: &str) -> Option<String> {
        self.collected().lines.iter().find(|line| line.contains(text)).map(|line| line.trim_end().to_owned())
    }

    /// Waits until [`Stream::find`] finds a line.
    #[track_caller]
    pub fn wait_for(&self, text: &str) -> String {
        self.wait_while_open(&format!("{text:?} is printed"), || self.find(text))
    }

    /// All lines so far.
    pub fn text(&self) -> String {
        self.collected().lines.concat()
    }

    /// Waits until all processes have closed the stream. Returns what [`Stream::line`] has not returned.
    #[track_caller]
    pub fn rest(&self) -> String {
        wait_for("the output is closed", || self.collected().is_closed);
        let collected = self.collected();
        collected.lines[collected.taken_count..].concat()
    }

    #[track_caller]
    fn wait_while_open(&self, what: &str, find: impl Fn() -> Option<String>) -> String {
        let found = wait_for(what, || {
            let is_closed = self.collected().is_closed;
            let found = find();
            (found.is_some() || is_closed).then_some(found)
        });
        let Some(found) = found else { panic!("the output was closed while waiting until {what}") };
        found
    }

    fn tail(&self) -> String {
        let lines = &self.collected().lines;
        lines[lines.len().saturating_sub(SHOWN_LINES_MAX)..].concat()
    }

    fn collected(&self) -> MutexGuard<'_, Collected> {
        self.0.lock().expect("no panic while it is locked")
    }
}

#[track_caller]
pub fn send_signal(process: u32, signal: Signal) {
    let process = Pid::from_raw(process.cast_signed()).expect("a process ID");
    kill_process(process, signal).expect("the process exists");
}

/// Whether a thread of this process has not exited. A zombie is not alive.
pub fn is_alive(process: u32) -> bool {
    has_thread(process, |state| !state.starts_with(['Z', 'X']))
}

/// Whether no thread of this process can run before SIGCONT.
pub fn is_stopped(process: u32) -> bool {
    !has_thread(process, |state| state.starts_with(['R', 'S']))
}

fn has_thread(process: u32, has_state: impl Fn(&str) -> bool) -> bool {
    let Ok(threads) = fs::read_dir(format!("/proc/{process}/task")) else { return false };
    threads.flatten().filter_map(|thread| fs::read(thread.path().join("stat")).ok()).any(|stat| {
        // The state follows the name, which can contain any bytes.
        let stat = String::from_utf8_lossy(&stat);
        stat.rsplit_once(") ").is_some_and(|(_, state)| has_state(state))
    })
}

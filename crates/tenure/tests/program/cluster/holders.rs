//! Processes that compete for a lock and increment a counter, and what they report.
//!
//! They are this test program, started again. Each report is a line on standard error.

use std::{
    io::{BufRead, BufReader, Write},
    os::fd::{AsRawFd, OwnedFd},
    process::{Child, Command, Stdio},
    sync::{Arc, Mutex, MutexGuard},
    thread,
    time::Duration,
};

use rustix::{
    process::{Pid, Signal, kill_process},
    time::{
        ClockId, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, clock_gettime,
        timerfd_create, timerfd_settime,
    },
};
use tenure_client::{Client, Get, Lock, Options, Put, Txn};
use tokio::time::sleep;

use crate::harness::{Cluster, Endpoints, Proxy, Random, block_on, wait_for};

const LOCK: &str = "lock";
pub const COUNT: &str = "count";
/// Each increment also creates a key below this one, so that the test can look up unknown outcomes.
pub const ADDED: &str = "added/";

/// The variable with the settings of a holder.
const SETTINGS: &str = "TENURE_TEST_HOLDER";

/// What a holder reports. All times are from [`MachineClock`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Report {
    /// Its process has started.
    Started,
    /// Between two moments, it asked the client how long it would hold the lock. By its own clock, it holds it for this long.
    Holds {
        token: i64,
        from: Duration,
        to: Duration,
        left: Duration,
        own_clock: Duration,
    },
    /// The holder is about to release the lock.
    Ends {
        token: i64,
        at: Duration,
    },
    /// Outcomes of an increment.
    Added(Increment),
    Refused(Increment),
    Unknown(Increment),
    Other(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Increment {
    pub token: i64,
    pub nth: u64,
}

impl Report {
    fn parse(line: String) -> Report {
        let mut words = line.split(' ');
        let kind = words.next().unwrap_or_default();
        let numbers: Option<Vec<i64>> = words.map(|word| word.parse().ok()).collect();
        let time = |nanos: &i64| Duration::from_nanos(*nanos as u64);
        match (kind, numbers.as_deref()) {
            ("holds", Some([token, from, to, left, own])) => Report::Holds {
                token: *token,
                from: time(from),
                to: time(to),
                left: time(left),
                own_clock: time(own),
            },
            ("started", Some([])) => Report::Started,
            ("ends", Some([token, at])) => Report::Ends { token: *token, at: time(at) },
            ("added", Some([token, nth])) => Report::Added(Increment { token: *token, nth: *nth as u64 }),
            ("refused", Some([token, nth])) => Report::Refused(Increment { token: *token, nth: *nth as u64 }),
            ("unknown", Some([token, nth])) => Report::Unknown(Increment { token: *token, nth: *nth as u64 }),
            _ => Report::Other(line),
        }
    }
}

/// The clock of the machine, which processes can also read if their own clocks run at another rate: the kernel shows in a file how much time a
/// timer has left.
struct MachineClock {
    timer: OwnedFd,
}

/// When the timer ends, in seconds after the boot.
const TIMER_ENDS: u64 = 1 << 32;

impl MachineClock {
    fn new() -> MachineClock {
        let timer = timerfd_create(TimerfdClockId::Boottime, TimerfdFlags::CLOEXEC).expect("a timer");
        let never = Timespec { tv_sec: 0, tv_nsec: 0 };
        let end = Timespec { tv_sec: TIMER_ENDS as i64, tv_nsec: 0 };
        let setting = Itimerspec { it_interval: never, it_value: end };
        timerfd_settime(&timer, TimerfdTimerFlags::ABSTIME, &setting).expect("it is set");
        MachineClock { timer }
    }

    fn file(&self) -> String {
        format!("/proc/{}/fdinfo/{}", std::process::id(), self.timer.as_raw_fd())
    }
}

/// Reads a [`MachineClock`]. Panics if the process with the timer has ended, so that no holder outlives its test.
fn machine_time(file: &str) -> Duration {
    let text = std::fs::read_to_string(file).expect("the test still runs");
    let left =
        text.lines().find_map(|line| line.strip_prefix("it_value: (")?.strip_suffix(')')?.split_once(", "));
    let (seconds, nanos) = left.expect("a timer");
    let left = Duration::new(seconds.parse().expect("seconds"), nanos.parse().expect("nanoseconds"));
    Duration::from_secs(TIMER_ENDS) - left
}

/// How fast a holder's clock runs.
#[derive(Debug, Clone, Copy)]
pub struct Rate<'a> {
    /// 1 is the clock of the machine.
    pub rate: f64,
    /// The library that changes it.
    pub faketime: &'a str,
}

/// The holder and its token.
fn held((holder, report): &(usize, Report)) -> Option<(usize, i64)> {
    match report {
        Report::Holds { token, .. } => Some((*holder, *token)),
        _ => None,
    }
}

pub struct Holders {
    all: Vec<Holder>,
    reports: Arc<Mutex<Vec<(usize, Report)>>>,
    clock: MachineClock,
}

struct Holder {
    command: Command,
    child: Child,
    proxies: Vec<Proxy>,
}

impl Holders {
    pub fn new() -> Holders {
        Holders { all: Vec::new(), reports: Arc::default(), clock: MachineClock::new() }
    }

    /// Starts a holder. It reaches each member through a proxy of its own.
    pub fn start(&mut self, cluster: &Cluster, ttl: Duration, answer_delay: Duration, rate: Option<Rate>) {
        let proxies: Vec<Proxy> = cluster.members.iter().map(|member| Proxy::to(&member.endpoint)).collect();
        proxies.iter().for_each(|proxy| proxy.delay_answers(answer_delay));
        let number = self.all.len();
        let mut urls: Vec<String> = proxies.iter().map(Proxy::endpoints).collect();
        urls.rotate_left(number % cluster.members.len());
        let settings = format!("{} {} {number} {}", self.clock.file(), ttl.as_millis(), urls.join(","));
        let tests = std::env::current_exe().expect("this program");
        let arguments = ["cluster::holders::holder", "--exact", "--ignored", "--nocapture"];
        let mut command = Command::new(tests);
        command.args(arguments).stdin(Stdio::null());
        command.env(SETTINGS, settings).stdout(Stdio::null()).stderr(Stdio::piped());
        if let Some(Rate { rate, faketime }) = rate {
            command.env("LD_PRELOAD", faketime).env("FAKETIME", format!("+0 x{rate}"));
        }
        let child = self.spawn(number, &mut command);
        self.all.push(Holder { command, child, proxies });
    }

    fn spawn(&self, number: usize, command: &mut Command) -> Child {
        let mut child = command.spawn().expect("it runs already");
        let lines = BufReader::new(child.stderr.take().expect("a pipe")).lines();
        let reports = Arc::clone(&self.reports);
        thread::spawn(move || {
            for line in lines.map_while(Result::ok) {
                reports.lock().expect("no panics").push((number, Report::parse(line)));
            }
        });
        child
    }

    fn reports(&self) -> MutexGuard<'_, Vec<(usize, Report)>> {
        self.reports.lock().expect("no panics")
    }

    pub fn reported(&self) -> usize {
        self.reports().len()
    }

    /// Waits until something can be found in the reports, from the given one on.
    pub fn wait_for<T>(&self, what: &str, from: usize, find: impl Fn(&[(usize, Report)]) -> Option<T>) -> T {
        wait_for(&format!("the reports show {what}"), || {
            let found = find(&self.reports()[from..]);
            found.ok_or_else(|| self.last_reports())
        })
    }

    fn last_reports(&self) -> String {
        let reports = self.reports();
        let last = &reports[reports.len().saturating_sub(100)..];
        last.iter().map(|(holder, report)| format!("{holder}: {report:?}\n")).collect()
    }

    /// Waits until one of these holders acquires the lock. Returns its number and its token.
    pub fn next(&self, holders: &[usize]) -> (usize, i64) {
        let last = self.last_token();
        self.wait_for("another holder", 0, |reports| {
            let (holder, token) = reports.iter().rev().find_map(held)?;
            (token > last && holders.contains(&holder)).then_some((holder, token))
        })
    }

    /// Waits until someone has acquired the lock after the holder with this token.
    pub fn after(&self, token: i64) {
        self.wait_for("a later holder", 0, |reports| {
            reports.iter().rev().filter_map(held).any(|(_, next)| next > token).then_some(())
        });
    }

    /// Waits until the holders have incremented the counter this many times.
    pub fn work(&self, increments: usize) {
        self.wait_for("increments", self.reported(), |reports| {
            let added = reports.iter().filter(|(_, report)| matches!(report, Report::Added(_)));
            (added.count() >= increments).then_some(())
        });
    }

    /// Waits until each holder has incremented the counter.
    pub fn all_have_worked(&self) {
        self.wait_for("increments of all holders", 0, |reports| {
            let of = |holder| {
                reports.iter().any(|(of, report)| *of == holder && matches!(report, Report::Added(_)))
            };
            (0..self.all.len()).all(of).then_some(())
        });
    }

    fn last_token(&self) -> i64 {
        self.reports().iter().filter_map(held).map(|(_, token)| token).max().unwrap_or_default()
    }

    pub fn pause(&self, holder: usize) {
        self.signal(holder, Signal::STOP);
    }

    pub fn resume(&self, holder: usize) {
        self.signal(holder, Signal::CONT);
    }

    fn signal(&self, holder: usize, signal: Signal) {
        kill_process(Pid::from_child(&self.all[holder].child), signal).expect("it is our child");
    }

    /// Kills a holder and starts it again.
    pub fn restart(&mut self, number: usize) {
        let mut holder = self.all.remove(number);
        holder.child.kill().expect("it is our child");
        holder.child.wait().expect("it is our child");
        holder.child = self.spawn(number, &mut holder.command);
        self.all.insert(number, holder);
    }

    /// Cuts a holder off from all members, or connects it again. Then everything that was sent meanwhile arrives.
    pub fn cut_off(&self, holder: usize, is_cut_off: bool) {
        self.all[holder].proxies.iter().for_each(|proxy| proxy.set_paused(is_cut_off));
    }

    /// Kills all holders and returns their reports.
    pub fn end(mut self) -> Vec<(usize, Report)> {
        for holder in &mut self.all {
            let ended = holder.child.try_wait().expect("it is our child");
            assert!(ended.is_none(), "a holder has ended:\n{}", self.last_reports());
        }
        self.kill();
        std::mem::take(&mut *self.reports())
    }

    fn kill(&mut self) {
        for holder in &mut self.all {
            let _ = holder.child.kill();
            let _ = holder.child.wait();
        }
    }
}

impl Drop for Holders {
    fn drop(&mut self) {
        self.kill();
    }
}

#[test]
#[ignore = "the tests of locks start this as separate processes"]
fn holder() {
    // `--include-ignored` starts it without settings.
    let Ok(settings) = std::env::var(SETTINGS) else { return };
    let [clock, ttl_ms, seed, endpoints] = settings.split(' ').collect::<Vec<_>>()[..] else {
        panic!("not settings: {settings}");
    };
    let options =
        Options { dial_timeout: Duration::from_millis(500), request_timeout: Duration::from_secs(2) };
    let client = Client::new(endpoints.split(','), options).expect("URLs");
    let ttl = Duration::from_millis(ttl_ms.parse().expect("a number"));
    let random = Random(seed.parse().expect("a number"));
    report("started".to_owned());
    block_on(Worker { client, clock: clock.to_owned(), random }.run(ttl));
}

/// Writes the whole line at once, because the process can be killed at any time.
fn report(line: String) {
    std::io::stderr().write_all((line + "\n").as_bytes()).expect("the test still runs");
}

/// The work of a holder.
struct Worker {
    client: Client,
    clock: String,
    random: Random,
}

impl Worker {
    async fn run(mut self, ttl: Duration) {
        const PAUSE: Duration = Duration::from_millis(50);
        loop {
            let Ok(session) = self.client.session("holder").ttl(ttl).open().await else {
                sleep(PAUSE).await;
                continue;
            };
            while !session.remaining().is_zero() {
                match session.lock(LOCK).acquire().await {
                    Ok(lock) => self.work(lock).await,
                    Err(_) => sleep(PAUSE).await,
                }
            }
        }
    }

    /// Increments the counter a few times. Never checks whether it still holds the lock, because the check could be too early.
    async fn work(&mut self, lock: Lock) {
        let token = lock.token();
        for nth in 0..=self.random.below(2) {
            self.report_hold(&lock);
            let count = self.count().await;
            sleep(Duration::from_millis(5 + self.random.below(40))).await;
            self.report_hold(&lock);
            let count = (count + 1).to_string();
            let add = Txn::new().held(&lock).then(Put::new(COUNT, count.clone()));
            let outcome =
                match self.client.txn(add.then(Put::new(format!("{ADDED}{token}/{nth}"), count))).await {
                    Ok(_) => "added",
                    Err(tenure_client::ClientError::LockLost { .. }) => "refused",
                    Err(_) => "unknown",
                };
            report(format!("{outcome} {token} {nth}"));
            self.report_hold(&lock);
            // The request may still arrive later. It is refused only after the lock was released.
            if outcome != "added" {
                break;
            }
        }
        report(format!("ends {token} {}", machine_time(&self.clock).as_nanos()));
        let _ = lock.release().await;
    }

    async fn count(&self) -> u64 {
        loop {
            if let Ok(read) = self.client.get(Get::key(COUNT)).await {
                return read.kvs.first().map_or(0, |kv| number(&kv.value));
            }
        }
    }

    fn report_hold(&self, lock: &Lock) {
        let from = machine_time(&self.clock).as_nanos();
        let own = clock_gettime(ClockId::Boottime);
        let left = lock.remaining();
        let to = machine_time(&self.clock).as_nanos();
        if !left.is_zero() {
            let own = Duration::new(own.tv_sec as u64, own.tv_nsec as u32);
            let (token, left, own) = (lock.token(), left.as_nanos(), own.as_nanos());
            report(format!("holds {token} {from} {to} {left} {own}"));
        }
    }
}

pub fn number(value: &[u8]) -> u64 {
    std::str::from_utf8(value).ok().and_then(|text| text.parse().ok()).expect("a number")
}

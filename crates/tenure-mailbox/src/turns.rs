//! An event loop whose passes (*turns*) can run on the threads that send it messages. Waking a thread costs more than a short turn.
//!
//! Before the receiver sleeps, it puts the loop into the mailbox. A sender that finds it there takes it out, runs a turn, and puts it back.
//! So the loop always has one owner, and no thread waits for the turn of another. The receiver keeps the timer, and takes over when there
//! is much to do.

use std::collections::VecDeque;
use std::sync::MutexGuard;
use std::time::{Duration, Instant};

use crate::{Gone, Inbox, Receiver, Sender, Senders, Shared, Sleep};

/// After this time, a sender starts no further turn, and returns to its own work.
const STAND_IN_MAX: Duration = Duration::from_micros(500);
/// With this many messages per turn, the receiver runs the turns. They share the cost of waking it. Senders that also ran these turns
/// would hardly ever sleep, and wait longer for a processor.
const BUSY_LOAD: usize = 16;

/// The body of a loop.
pub trait Turns<T>: Send {
    /// Takes some or all of the messages. `None` ends the loop.
    fn turn(&mut self, messages: &mut VecDeque<T>) -> Option<Pause>;

    /// Runs on the thread of the receiver, after the last turn.
    fn finish(self: Box<Self>);
}

/// How long a loop needs no turn, unless a message arrives.
#[derive(Clone, Copy, Debug)]
pub struct Pause {
    pub until: Instant,
    /// The most that it delays the work for a message that waits until then.
    pub delay: Duration,
}

pub(crate) struct Loop<T> {
    turns: Box<dyn Turns<T>>,
    taken: VecDeque<T>,
    /// The most messages in a recent turn. It shrinks by a quarter with each turn.
    load: usize,
    /// `None` after the last turn.
    pause: Option<Pause>,
}

impl<T> Loop<T> {
    fn turn<'a>(
        &mut self,
        shared: &'a Shared<T>,
        mut inbox: MutexGuard<'a, Inbox<T>>,
    ) -> MutexGuard<'a, Inbox<T>> {
        inbox.sleep = Sleep::Awake;
        inbox.needs_receiver = false;
        self.taken.append(&mut inbox.messages);
        self.load = self.taken.len().max(self.load * 3 / 4);
        drop(inbox);
        self.pause = self.turns.turn(&mut self.taken);
        shared.lock()
    }

    fn needs_receiver(&self, inbox: &Inbox<T>) -> bool {
        self.pause.is_none() || inbox.needs_receiver || self.load.max(inbox.messages.len()) >= BUSY_LOAD
    }

    /// The pause that begins now, if there is nothing to do.
    fn rest(&self, inbox: &Inbox<T>, now: Instant) -> Option<Pause> {
        self.pause.filter(|pause| now < pause.until && self.taken.is_empty() && inbox.messages.is_empty())
    }
}

impl<T> Receiver<T> {
    /// Runs a loop until it ends, or nobody can send. Messages that were not [offered](Sender::offer) get their turns on this thread.
    pub fn run(mut self, turns: Box<dyn Turns<T>>) {
        let mut own = Loop { turns, taken: std::mem::take(&mut self.taken), load: 0, pause: None };
        let shared = &*self.shared;
        let mut inbox = own.turn(shared, shared.lock());
        while own.pause.is_some() {
            if let Some(pause) = own.rest(&inbox, Instant::now()) {
                if !inbox.has_senders {
                    break;
                }
                inbox.sleep = Sleep::Asleep(pause.delay);
                inbox.alarm = None;
                inbox.idle = Some(own);
                (inbox, own) = sleep(shared, inbox);
            }
            if own.pause.is_some() {
                inbox = own.turn(shared, inbox);
            }
        }
        drop(inbox);
        own.turns.finish();
    }
}

/// Returns the loop when it is in the mailbox, and needs a turn on this thread.
fn sleep<'a, T>(
    shared: &'a Shared<T>,
    mut inbox: MutexGuard<'a, Inbox<T>>,
) -> (MutexGuard<'a, Inbox<T>>, Loop<T>) {
    loop {
        let now = Instant::now();
        let until = inbox.idle.as_ref().and_then(|idle| idle.pause).map(|pause| pause.until);
        let is_needed =
            inbox.sleep == Sleep::Awake || !inbox.has_senders || until.is_none_or(|until| until <= now);
        if let Some(own) = inbox.idle.take_if(|_| is_needed) {
            return (inbox, own);
        }
        // An alarm that is too early stays. Otherwise, each request that has a timeout would wake this thread to set it again.
        inbox.alarm = inbox.alarm.filter(|alarm| now < *alarm).or(until);
        let woken = match inbox.alarm {
            Some(alarm) => shared.came.wait_timeout(inbox, alarm - now).map(|(inbox, _)| inbox).ok(),
            None => shared.came.wait(inbox).ok(),
        };
        inbox = woken.expect("nobody panics while moving messages");
    }
}

impl<T> Sender<T> {
    /// Sends messages. If the receiver's [loop](Receiver::run) is idle, this thread runs its turn, so it must hold no lock that a
    /// turn needs. With `delay_max`, the messages wait for the end of a pause that delays them by at most this time.
    pub fn offer(
        &self,
        messages: impl IntoIterator<Item = T>,
        delay_max: Option<Duration>,
    ) -> Result<(), Gone> {
        let Senders(shared) = &*self.0;
        let mut inbox = shared.lock();
        if !inbox.has_receiver {
            return Err(Gone);
        }
        inbox.messages.extend(messages);
        if !inbox.sleep.is_longer(delay_max) {
            return Ok(());
        }
        let wakes = match inbox.idle.take() {
            Some(borrowed) => stand_in(shared, inbox, borrowed),
            None => {
                inbox.sleep = Sleep::Awake;
                drop(inbox);
                true
            }
        };
        if wakes {
            shared.wake();
        }
        Ok(())
    }
}

/// Runs turns, and puts the loop back. Returns whether the receiver must wake up.
fn stand_in<'a, T>(
    shared: &'a Shared<T>,
    mut inbox: MutexGuard<'a, Inbox<T>>,
    mut borrowed: Loop<T>,
) -> bool {
    let mut now = Instant::now();
    let mut rest = None;
    let end = now + STAND_IN_MAX;
    while rest.is_none() && !borrowed.needs_receiver(&inbox) && now < end {
        inbox = borrowed.turn(shared, inbox);
        now = Instant::now();
        rest = borrowed.rest(&inbox, now);
    }
    inbox.idle = Some(borrowed);
    inbox.sleep = rest.map_or(Sleep::Awake, |pause| Sleep::Asleep(pause.delay));
    let Some(Pause { until, .. }) = rest else { return true };
    let is_earlier = inbox.alarm.is_none_or(|alarm| until < alarm);
    if is_earlier {
        inbox.alarm = Some(until);
    }
    is_earlier
}

#[cfg(test)]
mod tests {
    use std::thread::{self, JoinHandle, ThreadId};

    use super::*;
    use crate::mailbox;

    const LONG: Duration = Duration::from_secs(600);

    enum Order {
        Report(u32),
        /// Report 0 after this time.
        Alarm(Duration),
        /// Send this during the turn.
        Send(Sender<Order>, u32),
        /// Offer this again during each turn on that thread, until the deadline. Then report 0.
        Repeat(Sender<Order>, ThreadId, Instant),
        Stop,
    }

    /// Takes one message per turn, and reports on which thread.
    struct Reporter {
        reports: Sender<(u32, ThreadId)>,
        alarm: Option<Instant>,
    }

    impl Reporter {
        fn report(&self, number: u32) {
            self.reports.send((number, thread::current().id())).unwrap();
        }
    }

    impl Turns<Order> for Reporter {
        fn turn(&mut self, messages: &mut VecDeque<Order>) -> Option<Pause> {
            let now = Instant::now();
            match messages.pop_front() {
                Some(Order::Report(number)) => self.report(number),
                Some(Order::Alarm(after)) => self.alarm = Some(now + after),
                Some(Order::Send(sender, number)) => sender.send(Order::Report(number)).unwrap(),
                Some(Order::Repeat(sender, on, end)) if on == thread::current().id() && now < end => {
                    sender.offer([Order::Repeat(sender.clone(), on, end)], None).unwrap();
                }
                Some(Order::Repeat(..)) => self.report(0),
                Some(Order::Stop) => return None,
                None if self.alarm.take_if(|alarm| *alarm <= now).is_some() => self.report(0),
                None => {}
            }
            Some(Pause { until: self.alarm.unwrap_or(now + LONG), delay: LONG })
        }

        fn finish(self: Box<Self>) {
            self.report(u32::MAX);
        }
    }

    /// Returns when the loop is idle.
    fn start() -> (Sender<Order>, impl FnMut() -> (u32, ThreadId), JoinHandle<()>) {
        let (sender, receiver) = mailbox();
        let (reports, mut reported) = mailbox();
        let thread = thread::spawn(|| receiver.run(Box::new(Reporter { reports, alarm: None })));
        await_idle(&sender);
        (sender, move || reported.recv_timeout(LONG / 10).unwrap(), thread)
    }

    fn await_idle(sender: &Sender<Order>) {
        while sender.0.0.lock().idle.is_none() {
            thread::yield_now();
        }
    }

    fn stop(sender: Sender<Order>, thread: JoinHandle<()>) {
        drop(sender);
        thread.join().unwrap();
    }

    #[test]
    fn an_offer_runs_on_its_own_thread_and_a_sent_message_on_that_of_the_receiver() {
        let (sender, mut next, thread) = start();
        sender.offer([Order::Report(1)], None).unwrap();
        assert_eq!(next(), (1, thread::current().id()));
        sender.offer([Order::Send(sender.clone(), 2)], None).unwrap();
        assert_eq!(next(), (2, thread.thread().id()));
        stop(sender, thread);
    }

    #[test]
    fn the_receiver_takes_over_while_there_are_many_messages() {
        let (sender, mut next, thread) = start();
        sender.offer((0..BUSY_LOAD).map(|_| Order::Report(1)), None).unwrap();
        assert_eq!(next(), (1, thread.thread().id()));
        (1..BUSY_LOAD).for_each(|_| _ = next());
        await_idle(&sender);
        sender.offer([Order::Report(2)], None).unwrap();
        assert_eq!(next(), (2, thread::current().id()));
        stop(sender, thread);
    }

    #[test]
    fn the_receiver_takes_over_if_the_work_of_a_sender_does_not_end() {
        let (sender, mut next, thread) = start();
        let endless = Order::Repeat(sender.clone(), thread::current().id(), Instant::now() + LONG / 10);
        sender.offer([endless], None).unwrap();
        assert_eq!(next(), (0, thread.thread().id()));
        stop(sender, thread);
    }

    #[test]
    fn the_receiver_keeps_a_timer_that_another_thread_has_set() {
        let (sender, mut next, thread) = start();
        sender.offer([Order::Alarm(Duration::from_millis(5))], None).unwrap();
        assert_eq!(next(), (0, thread.thread().id()));
        stop(sender, thread);
    }

    #[test]
    fn a_message_that_can_wait_gets_the_turn_of_the_next_one() {
        let (sender, mut next, thread) = start();
        sender.offer([Order::Report(1)], Some(LONG)).unwrap();
        assert_eq!(sender.0.0.lock().messages.len(), 1);
        sender.offer([Order::Report(2)], Some(LONG / 2)).unwrap();
        assert_eq!([next().0, next().0], [1, 2]);
        stop(sender, thread);
    }

    #[test]
    fn a_loop_that_ends_on_another_thread_takes_no_more_turns_and_finishes_on_its_own() {
        let (sender, mut next, thread) = start();
        sender.offer([Order::Stop, Order::Report(1)], None).unwrap();
        assert_eq!(next(), (u32::MAX, thread.thread().id()));
        thread.join().unwrap();
        assert!(sender.offer([Order::Report(2)], None).is_err());
    }

    #[test]
    fn the_messages_of_each_thread_arrive_once_and_in_order() {
        const COUNT: u32 = 20_000;
        let (sender, mut next, thread) = start();
        thread::scope(|scope| {
            for first in [0, COUNT, 2 * COUNT] {
                let pass = |n| {
                    if n % 97 == 0 {
                        sender.send(Order::Report(n))
                    } else {
                        sender.offer([Order::Report(n)], None)
                    }
                };
                scope.spawn(move || (first..first + COUNT).try_for_each(pass).unwrap());
            }
        });
        let mut expected = [0, COUNT, 2 * COUNT];
        for _ in 0..3 * COUNT {
            let (number, on) = next();
            assert_eq!(std::mem::replace(&mut expected[(number / COUNT) as usize], number + 1), number);
            assert!(number % 97 != 0 || on == thread.thread().id());
        }
        stop(sender, thread);
    }
}

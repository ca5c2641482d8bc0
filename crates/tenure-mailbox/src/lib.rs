//! Internal to Tenure: a message queue for one receiving thread, made for low processor use.
//!
//! - The receiver takes all waiting messages with one lock.
//! - A sender wakes the receiver only if it sleeps.
//! - The receiver does not spin before it sleeps. Channels that are made for speed do, which costs a server that is mostly
//!   idle more than its work.
//! - A sender can [do the work itself](Sender::offer) instead of waking the receiver.
//!
//! A mailbox has no bound of its own. The code that creates one says what bounds it.
//!
//! The receiver can run a *loop*. A *turn* is one pass of this loop, which handles the waiting messages.

#[cfg(feature = "simulation")]
mod task;
mod turns;

use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use self::turns::Loop;
pub use self::turns::{Pause, Turns};

/// The message was not sent, because the receiver was dropped.
#[derive(Debug)]
pub struct Gone;

/// Why nothing was received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Nothing {
    Yet,
    /// All senders were dropped.
    Ever,
}

pub fn mailbox<T>() -> (Sender<T>, Receiver<T>) {
    let inbox = Inbox {
        messages: VecDeque::new(),
        sleep: Sleep::Awake,
        has_senders: true,
        has_receiver: true,
        idle: None,
        alarm: None,
        needs_receiver: false,
    };
    let shared = Arc::new(Shared {
        inbox: Mutex::new(inbox),
        came: Condvar::new(),
        #[cfg(feature = "simulation")]
        task: std::sync::OnceLock::new(),
    });
    let sender = Sender(Arc::new(Senders(Arc::clone(&shared))));
    (sender, Receiver { shared, taken: VecDeque::new() })
}

struct Shared<T> {
    inbox: Mutex<Inbox<T>>,
    came: Condvar,
    /// Set if the receiver is a task instead of a thread.
    #[cfg(feature = "simulation")]
    task: std::sync::OnceLock<std::task::Waker>,
}

struct Inbox<T> {
    messages: VecDeque<T>,
    sleep: Sleep,
    has_senders: bool,
    has_receiver: bool,
    /// The receiver's loop, between its turns.
    idle: Option<Loop<T>>,
    /// When the receiver of a loop wakes up by itself.
    alarm: Option<Instant>,
    /// A waiting message did not come from [`Sender::offer`], so the next turn must run on the receiver's thread.
    needs_receiver: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Sleep {
    Awake,
    /// A message that does not wake the receiver is delayed by at most this time.
    Asleep(Duration),
}

impl Sleep {
    /// Whether a message that may be delayed for this long, or not at all, must wake the receiver.
    fn is_longer(self, delay_max: Option<Duration>) -> bool {
        matches!(self, Sleep::Asleep(delay) if Some(delay) > delay_max)
    }
}

impl<T> Shared<T> {
    fn wake(&self) {
        #[cfg(feature = "simulation")]
        if let Some(task) = self.task.get() {
            return task.wake_by_ref();
        }
        self.came.notify_one();
    }

    fn lock(&self) -> MutexGuard<'_, Inbox<T>> {
        self.inbox.lock().expect("nobody panics while moving messages")
    }
}

pub struct Sender<T>(Arc<Senders<T>>);

/// Shared by all clones of a sender. When the last one is dropped, this wakes the receiver.
struct Senders<T>(Arc<Shared<T>>);

impl<T> Sender<T> {
    pub fn send(&self, message: T) -> Result<(), Gone> {
        self.put(message, None)
    }

    /// Sends a message that can wait. It does not wake a receiver that [dozes](Receiver::doze).
    pub fn leave(&self, message: T) -> Result<(), Gone> {
        self.put(message, Some(Duration::ZERO))
    }

    pub fn is_same(&self, other: &Sender<T>) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    fn put(&self, message: T, delay_max: Option<Duration>) -> Result<(), Gone> {
        let Senders(shared) = &*self.0;
        let mut inbox = shared.lock();
        if !inbox.has_receiver {
            return Err(Gone);
        }
        inbox.messages.push_back(message);
        inbox.needs_receiver = true;
        let wakes = inbox.sleep.is_longer(delay_max);
        if wakes {
            // Later senders need not wake the receiver again.
            inbox.sleep = Sleep::Awake;
        }
        drop(inbox);
        if wakes {
            shared.wake();
        }
        Ok(())
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Sender<T> {
        Sender(Arc::clone(&self.0))
    }
}

impl<T> Drop for Senders<T> {
    fn drop(&mut self) {
        self.0.lock().has_senders = false;
        self.0.wake();
    }
}

pub struct Receiver<T> {
    shared: Arc<Shared<T>>,
    /// Messages that were taken from the shared queue, but not returned to the caller yet.
    taken: VecDeque<T>,
}

impl<T> Receiver<T> {
    /// Waits up to `timeout` for a message.
    pub fn recv_timeout(&mut self, timeout: Duration) -> Result<T, Nothing> {
        self.wait(Some(timeout), Sleep::Asleep(Duration::MAX))
    }

    /// Like [`Receiver::recv_timeout`], but messages from [`Sender::leave`] do not wake this thread. It gets them when it wakes up.
    pub fn doze(&mut self, timeout: Duration) -> Result<T, Nothing> {
        self.wait(Some(timeout), Sleep::Asleep(Duration::ZERO))
    }

    /// Waits for a message. Returns `None` if the queue is empty and all senders were dropped.
    pub fn recv(&mut self) -> Option<T> {
        self.wait(None, Sleep::Asleep(Duration::MAX)).ok()
    }

    /// Returns the next message if there is one, without waiting.
    pub fn try_recv(&mut self) -> Option<T> {
        self.recv_timeout(Duration::ZERO).ok()
    }

    fn wait(&mut self, timeout: Option<Duration>, sleep: Sleep) -> Result<T, Nothing> {
        if let Some(message) = self.taken.pop_front() {
            return Ok(message);
        }
        let Shared { came, .. } = &*self.shared;
        let mut inbox = self.shared.lock();
        if timeout != Some(Duration::ZERO) {
            let is_silent = |inbox: &mut Inbox<T>| inbox.messages.is_empty() && inbox.has_senders;
            inbox.sleep = sleep;
            let waited = match timeout {
                Some(timeout) => {
                    came.wait_timeout_while(inbox, timeout, is_silent).map(|(inbox, _)| inbox).ok()
                }
                None => came.wait_while(inbox, is_silent).ok(),
            };
            inbox = waited.expect("nobody panics while moving messages");
            inbox.sleep = Sleep::Awake;
        }
        std::mem::swap(&mut inbox.messages, &mut self.taken);
        let nothing = if inbox.has_senders { Nothing::Yet } else { Nothing::Ever };
        drop(inbox);
        self.taken.pop_front().ok_or(nothing)
    }
}

impl<T> Iterator for Receiver<T> {
    type Item = T;

    fn next(&mut self) -> Option<T> {
        self.recv()
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        let mut inbox = self.shared.lock();
        inbox.has_receiver = false;
        let unread = std::mem::take(&mut inbox.messages);
        drop(inbox);
        // Dropped outside the lock, because the destructor of a message can run any code.
        drop(unread);
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    #[test]
    fn messages_come_in_the_order_in_which_they_were_sent() {
        let (sender, mut receiver) = mailbox();
        sender.send(1).expect("it is listened to");
        assert_eq!(receiver.recv(), Some(1));
        sender.leave(2).expect("it is listened to");
        sender.offer([3, 4], None).expect("it is listened to");
        assert_eq!(receiver.try_recv(), Some(2));
        sender.send(5).expect("it is listened to");
        assert_eq!([receiver.try_recv(), receiver.recv(), receiver.recv()], [Some(3), Some(4), Some(5)]);
        assert_eq!(receiver.try_recv(), None);
    }

    #[test]
    fn what_is_sent_wakes_who_waits_with_and_without_an_end() {
        let (sender, mut receiver) = mailbox();
        let (back, mut answers) = mailbox();
        let thread = thread::spawn(move || {
            while let Ok(message) = receiver.recv_timeout(LONG) {
                back.send(message).expect("it is listened to");
            }
        });
        for n in 0..1000 {
            sender.send(n).expect("it is listened to");
            assert_eq!(answers.recv(), Some(n));
        }
        drop(sender);
        thread.join().expect("it ends when nobody can send");
        assert_eq!(answers.recv(), None);
    }

    #[test]
    fn what_is_left_wakes_who_sleeps_soundly() {
        let (sender, mut receiver) = mailbox();
        let (back, mut answers) = mailbox();
        let thread =
            thread::spawn(move || receiver.by_ref().for_each(|n| back.send(n).expect("listened to")));
        for n in 0..1000 {
            sender.leave(n).expect("it is listened to");
            assert_eq!(answers.recv(), Some(n));
        }
        drop(sender);
        thread.join().expect("it ends when nobody can send");
    }

    #[test]
    fn who_dozes_finds_what_was_left_when_something_is_sent() {
        let (sender, mut receiver) = mailbox();
        let (back, mut answers) = mailbox();
        let thread = thread::spawn(move || {
            let first = receiver.doze(LONG);
            let second = receiver.doze(LONG);
            back.send((first, second)).expect("it is listened to");
            back.send((receiver.doze(LONG), receiver.doze(LONG))).expect("it is listened to");
        });
        sender.offer([1], Some(Duration::ZERO)).expect("it is listened to");
        sender.send(2).expect("it is listened to");
        assert_eq!(answers.recv(), Some((Ok(1), Ok(2))));
        sender.leave(3).expect("it is listened to");
        sender.offer([4], None).expect("it is listened to");
        assert_eq!(answers.recv_timeout(LONG / 2), Ok((Ok(3), Ok(4))));
        thread.join().expect("it ends");
    }

    #[test]
    fn who_dozes_finds_what_was_left_when_it_wakes_by_itself() {
        let (sender, mut receiver) = mailbox();
        let thread = thread::spawn(move || {
            loop {
                match receiver.doze(Duration::from_millis(1)) {
                    Err(Nothing::Yet) => {}
                    found => return found,
                }
            }
        });
        sender.leave(1).expect("it is listened to");
        assert_eq!(thread.join().expect("it ends"), Ok(1));
    }

    #[test]
    fn nothing_in_time_is_told_from_nothing_ever() {
        let (sender, mut receiver) = mailbox::<()>();
        assert_eq!(receiver.recv_timeout(Duration::from_millis(1)), Err(Nothing::Yet));
        drop(sender);
        assert_eq!(receiver.recv_timeout(LONG), Err(Nothing::Ever));
        assert_eq!(receiver.recv(), None);
    }

    #[test]
    fn what_nobody_received_is_dropped_with_the_receiver() {
        let (sender, receiver) = mailbox();
        let message = Arc::new(());
        sender.send(Arc::clone(&message)).expect("it is listened to");
        drop(receiver);
        assert_eq!(Arc::strong_count(&message), 1);
        assert!(sender.send(message).is_err());
    }
}

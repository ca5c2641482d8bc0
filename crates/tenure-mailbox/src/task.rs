//! Runs a loop as a task, for simulations that have only one thread.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Instant;

use crate::{Receiver, Sleep, Turns};

impl<T> Receiver<T> {
    /// Like [`Receiver::run`], but senders never run a turn. The future must stay in one task.
    pub async fn run_as_task<F: Future<Output = ()>>(
        mut self,
        mut turns: Box<dyn Turns<T>>,
        sleep_until: impl Fn(Instant) -> F,
    ) {
        loop {
            self.taken.append(&mut self.shared.lock().messages);
            let Some(pause) = turns.turn(&mut self.taken) else { return turns.finish() };
            if !self.taken.is_empty() || !self.shared.lock().messages.is_empty() {
                continue;
            }
            self.shared.lock().sleep = Sleep::Asleep(pause.delay);
            let mut timer = pin!(sleep_until(pause.until));
            poll_fn(|cx| {
                self.shared.task.get_or_init(|| cx.waker().clone());
                let is_woken = self.shared.lock().sleep == Sleep::Awake;
                if is_woken { Poll::Ready(()) } else { timer.as_mut().poll(cx) }
            })
            .await;
        }
    }
}

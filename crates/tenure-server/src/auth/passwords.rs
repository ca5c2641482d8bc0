//! Hashes passwords. This takes long on purpose, so it has a thread of its own and a limited queue: logins must not delay renewals.
//!
//! The thread has the normal priority. With a lower one, logins time out on a busy machine, and their clients lose their leases.
//!
//! If `password` is empty, `UserAdd` and `UserChangePassword` accept a bcrypt hash in `hashedPassword`. etcd ignores it in `UserAdd`.

use std::collections::HashMap;
use std::sync::Arc;
use std::thread;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use sha2::{Digest, Sha256};
use tenure_replica::effect::Failure;
use tenure_state::command::PasswordHash;
use tokio::sync::{mpsc, oneshot};

/// bcrypt would ignore the rest.
pub(crate) const PASSWORD_LEN_MAX: usize = 72;
/// How many passwords can wait. More are refused at once.
const WAITING_MAX: usize = 4096;
/// How many checks that nobody waits for can be in the queue. They must not delay other passwords for long.
const LATER_MAX: usize = 50;
/// The lowest cost that bcrypt allows.
const COST_MIN: u32 = 4;
/// The highest cost of a hash from a client, unless the server's own is higher. Anybody can try to log in, and all other logins wait
/// meanwhile: about a second at this cost, and more than a day at 31.
const IMPORTED_COST_MAX: u32 = 14;
/// How many passwords are known to be right. Each takes about 150 bytes.
const KNOWN_MAX: usize = 10_000;

/// Sends work to the thread. It ends when this is dropped.
pub(crate) struct Passwords {
    cost: u32,
    jobs: mpsc::Sender<Job>,
    /// Each check that nobody waits for holds a copy.
    later: Arc<()>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum InvalidHash {
    #[error("hashedPassword must be a bcrypt hash ($2a$10$ and 53 more characters), encoded in base64")]
    Format,
    #[error(
        "hashedPassword has the cost {cost}; it must be from {COST_MIN} to {max}, or up to --bcrypt-cost"
    )]
    Cost { cost: u32, max: u32 },
}

type Job = Box<dyn FnOnce(&mut Worker) + Send>;

impl Passwords {
    /// `cost` is the binary logarithm of the number of rounds.
    pub(crate) fn start(cost: u32) -> std::io::Result<Passwords> {
        let (jobs, queue) = mpsc::channel(WAITING_MAX);
        thread::Builder::new().name("passwords".into()).spawn(move || Worker::new(cost).run(queue))?;
        Ok(Passwords { cost, jobs, later: Arc::default() })
    }

    /// The same with a task instead of a thread.
    #[cfg(feature = "simulation")]
    pub(crate) fn start_as_task(cost: u32) -> Passwords {
        let (jobs, mut queue) = mpsc::channel::<Job>(WAITING_MAX);
        tokio::spawn(async move {
            let mut worker = Worker::new(cost);
            while let Some(job) = queue.recv().await {
                job(&mut worker);
            }
        });
        Passwords { cost, jobs, later: Arc::default() }
    }

    /// The password must not be longer than [`PASSWORD_LEN_MAX`].
    pub(crate) async fn hash(&self, password: String) -> Result<PasswordHash, Failure> {
        let cost = self.cost;
        self.run(move || bcrypt_hash(password.as_bytes(), cost)).await
    }

    /// Checks a bcrypt hash in base64, which a client sent instead of a password. Line breaks, as `echo` and `base64` add them, are ignored.
    pub(crate) fn import(&self, encoded: &str) -> Result<PasswordHash, InvalidHash> {
        let decoded =
            BASE64_STANDARD.decode(encoded.replace(['\r', '\n'], "")).map_err(|_| InvalidHash::Format)?;
        let hash = String::from_utf8_lossy(decoded.trim_ascii_end()).into_owned();
        let cost = hash.parse::<bcrypt::HashParts>().map_err(|_| InvalidHash::Format)?.get_cost();
        let max = self.cost.max(IMPORTED_COST_MAX);
        if !(COST_MIN..=max).contains(&cost) {
            return Err(InvalidHash::Cost { cost, max });
        }
        Ok(PasswordHash(hash.into()))
    }

    /// Whether a user can log in with this password. Nobody can with an empty one. Without a hash, there is no such user. This takes as long
    /// as for other users.
    pub(crate) async fn is_right(
        &self,
        password: String,
        hash: Option<PasswordHash>,
    ) -> Result<bool, Failure> {
        self.ask(move |worker| worker.is_right(&password, hash)).await
    }

    /// The same without an answer to wait for. `report` gets the result. Does nothing if too many such checks are waiting.
    pub(crate) fn check_later(
        &self,
        password: String,
        hash: Option<PasswordHash>,
        report: impl FnOnce(bool) + Send + 'static,
    ) {
        if Arc::strong_count(&self.later) > LATER_MAX {
            return;
        }
        let held = Arc::clone(&self.later);
        let job = move |worker: &mut Worker| {
            report(worker.is_right(&password, hash));
            drop(held);
        };
        let _ = self.jobs.try_send(Box::new(job));
    }

    /// Does other slow work of a login.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Failure> {
        self.ask(|_| work()).await
    }

    async fn ask<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Worker) -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let (done, answer) = oneshot::channel();
        let job = move |worker: &mut Worker| {
            // Otherwise, the client does not wait any more.
            if !done.is_closed() {
                let _ = done.send(work(worker));
            }
        };
        self.jobs.try_send(Box::new(job)).map_err(|_| Failure::TooManyRequests)?;
        answer.await.map_err(|_| Failure::Stopped)
    }
}

struct Worker {
    /// For users who do not exist.
    nobody: PasswordHash,
    /// Fast hashes of the passwords that were right, by their slow ones. Often, many clients log in as the same user.
    known: HashMap<Bytes, [u8; 32]>,
    /// Random, so that the fast hashes are useless outside of this process.
    salt: [u8; 32],
}

impl Worker {
    fn new(cost: u32) -> Worker {
        let salt: [u8; 32] = rand::random();
        let nobody = bcrypt_hash(&salt.map(|byte| byte | 1)[..], cost);
        Worker { nobody, known: HashMap::new(), salt }
    }

    fn run(mut self, mut queue: mpsc::Receiver<Job>) {
        while let Some(job) = queue.blocking_recv() {
            job(&mut self);
        }
    }

    fn is_right(&mut self, password: &str, hash: Option<PasswordHash>) -> bool {
        // bcrypt ignores the end of a long password, and cannot tell zero bytes from an empty password.
        if password.len() > PASSWORD_LEN_MAX || password.bytes().all(|byte| byte == 0) {
            return false;
        }
        let exists = hash.is_some();
        let PasswordHash(hash) = hash.unwrap_or_else(|| self.nobody.clone());
        let fast = Sha256::new().chain_update(self.salt).chain_update(password).finalize().into();
        if self.known.get(&hash) == Some(&fast) {
            return true;
        }
        let text = std::str::from_utf8(&hash).unwrap_or_default();
        let is_right = bcrypt::verify(password, text).unwrap_or(false) && exists;
        if is_right {
            if self.known.len() == KNOWN_MAX {
                self.known.clear();
            }
            self.known.insert(hash, fast);
        }
        is_right
    }
}

fn bcrypt_hash(password: &[u8], cost: u32) -> PasswordHash {
    // The `non_truncating_` functions take only 71 bytes.
    let hash = bcrypt::hash(password, cost);
    PasswordHash(hash.expect("--bcrypt-cost was checked, and the system has random numbers").into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_right_password_of_an_existing_user_is_right() {
        let passwords = Passwords::start(4).expect("a thread");
        let hash = passwords.hash("fine wörds: 1".to_owned()).await.expect("a hash");
        let is_right = async |password: &str, hash: Option<&PasswordHash>| {
            passwords.is_right(password.to_owned(), hash.cloned()).await.expect("an answer")
        };
        for _ in 0..2 {
            assert!(is_right("fine wörds: 1", Some(&hash)).await);
            assert!(!is_right("fine wörds: 2", Some(&hash)).await);
            assert!(!is_right("fine wörds: 1", None).await);
        }
        let empty = passwords.hash(String::new()).await.expect("etcd allows it, too");
        assert!(!is_right("", Some(&empty)).await);
        assert!(!is_right("\0", Some(&empty)).await);
        let longest = passwords.hash("x".repeat(72)).await.expect("a hash");
        for len in [71, 72, 73, 1000] {
            assert_eq!(is_right(&"x".repeat(len), Some(&longest)).await, len == 72);
        }
    }

    #[tokio::test]
    async fn passwords_are_checked_at_the_priority_of_the_server() {
        // On Linux, this is the priority of the calling thread.
        let priority = || rustix::process::getpriority_process(None).expect("a priority");
        assert_eq!(Passwords::start(4).expect("a thread").run(priority).await, Ok(priority()));
    }

    #[test]
    fn an_imported_hash_can_have_the_cost_of_the_server() {
        let passwords = Passwords { cost: 20, ..Passwords::start(4).expect("a thread") };
        let import =
            |cost| passwords.import(&BASE64_STANDARD.encode(format!("$2y${cost}${}", ".".repeat(53))));
        assert!(import(20).is_ok());
        assert_eq!(import(21), Err(InvalidHash::Cost { cost: 21, max: 20 }));
    }

    #[tokio::test]
    async fn checks_that_nobody_waits_for_are_limited() {
        let passwords = Passwords::start(4).expect("a thread");
        let (go_on, waits) = std::sync::mpsc::channel::<()>();
        passwords.jobs.try_send(Box::new(move |_| assert!(waits.recv().is_err()))).expect("the thread runs");
        let (report, reports) = std::sync::mpsc::channel();
        for _ in 0..2 * LATER_MAX {
            let report = report.clone();
            passwords.check_later("a".to_owned(), None, move |is_right| {
                report.send(is_right).expect("the test waits")
            });
        }
        drop((go_on, report));
        assert_eq!(reports.iter().collect::<Vec<_>>(), [false; LATER_MAX]);
    }

    /// The hash of `a`, as etcd 3.7.3 wrote it.
    #[test]
    fn hashes_of_etcd_are_valid() {
        let mut worker = Worker::new(4);
        let hash = PasswordHash("$2a$10$skcK6rvs5AFmZoth73.XMOpA2CP.JpEKXxBRoR8ZBJlquOEpGfVTq".into());
        assert!(worker.is_right("a", Some(hash)));
    }
}

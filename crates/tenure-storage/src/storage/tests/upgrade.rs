//! An upgrade changes the format of the checkpoint once the log switches to new entries.

use tenure_replica::disk::row::{self, Row};
use tenure_replica::effect::Effect;
use tenure_replica::{Config, Replica, formats};
use tenure_state::applied::{EndCause, EndedLease};
use tenure_state::command::{AUTH_FORMAT, AuthChange, LEASES_FORMAT, LeaseDetails, NewLease, PasswordHash};

use super::install::{receive, stream};
use super::*;

/// A member on a real disk that is alone in its cluster.
struct Alone {
    replica: Replica,
    running: Running,
    now: Nanos,
}

impl Alone {
    fn start(root: &Path, life: u64, entry_format: u32) -> Alone {
        let fresh = Fresh { origin: ORIGIN, members: vec![member(ORIGIN.member)] };
        let (recovered, running) = open_fresh(root, &options(), fresh).expect("the directory is sound");
        let config = Config { entry_format, ..Config::of(MemberId(ORIGIN.member), life) };
        let now = Nanos::from_secs(100);
        let mut alone = Alone { replica: Replica::new(config, recovered.into_start(), now), running, now };
        alone.run(vec![Input::Date { unix_ms: 1_700_000_000_000 }]);
        alone
    }

    /// Runs turns for 100 ms of its own time.
    fn run(&mut self, mut inputs: Vec<Input>) {
        for _ in 0..100 {
            for effect in self.replica.step(self.now, std::mem::take(&mut inputs)) {
                match effect {
                    Effect::Append(Append { batch, entries, hard_state }) => {
                        self.running.append(batch, entries, hard_state);
                        inputs.push(Input::Appended { batch });
                    }
                    Effect::Checkpoint(checkpoint) => self.running.storage.checkpoint(checkpoint),
                    Effect::Answer { answer, .. } => assert!(answer.is_ok(), "{answer:?}"),
                    _ => {}
                }
            }
            self.now = self.now + Nanos::from_millis(1);
        }
    }

    fn write(&mut self, write: Write) {
        self.run(vec![Input::Write { ticket: Ticket(1), write }]);
    }

    fn ended(&self) -> Vec<EndedLease> {
        self.replica.state().ended_after(0).map(|lease| EndedLease::clone(lease)).collect()
    }

    fn stop(self) {
        self.running.storage.stop();
    }
}

/// The format in the first row of the checkpoint.
fn format_of_rows(running: &Running) -> u32 {
    let (key, value) = rows(running).swap_remove(0);
    match row::decode(&key, &value) {
        Ok(Row::Format { format, .. }) => format,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_directory_of_an_older_version_is_upgraded_and_keeps_ended_leases_from_then_on() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let mut old = Alone::start(dir.path(), 1, LEASES_FORMAT - 1);
    for id in [1, 2] {
        old.write(Write::grant(LeaseId(id), Nanos::from_secs(60)));
    }
    old.write(Write::Revoke { id: LeaseId(1) });
    assert_eq!((old.ended(), old.replica.state().format()), (vec![], 0));
    old.stop();

    let mut new = Alone::start(dir.path(), 2, formats::NEWEST);
    assert_eq!(new.replica.state().format(), formats::NEWEST);
    let details =
        LeaseDetails { holder: "ann".into(), resource: "locks/x".into(), ..LeaseDetails::default() };
    let terms = LeaseTerms::new(LeaseId(3), Nanos::from_secs(60)).with(details);
    new.write(Write::grant_all(vec![NewLease::new(terms.clone())]));
    let ids = vec![LeaseId(2), LeaseId(3)];
    new.write(Write::RevokeAll { ids, reason: "done".into() });
    let ended = new.ended();
    assert_eq!(ended.iter().map(|lease| lease.terms.id.0).collect::<Vec<_>>(), [2, 3]);
    assert_eq!((&ended[1].terms, ended[1].keys.len()), (&terms, 1));
    assert!(ended.iter().all(|lease| lease.cause == EndCause::Revoked { reason: "done".into() }));
    assert!(ended.iter().all(|lease| lease.unix_ms > 1_700_000_000_000));
    new.stop();

    let again = Alone::start(dir.path(), 3, formats::NEWEST);
    assert_eq!(again.ended(), ended);
    assert_eq!(format_of_rows(&again.running), row::format_of(&again.replica.state().meta()));
    let other = tempfile::tempdir().expect("a place for temporary files");
    let (_, receiver) = open(other.path());
    let snapshot = receive(&receiver, &stream(&again.running), 1000).expect("it is whole");
    assert!(snapshot.state.ended_after(0).map(|lease| EndedLease::clone(lease)).eq(ended));
    assert_eq!(snapshot.state.format(), formats::NEWEST);
}

/// Until then, a version without users can still start with the directory.
#[test]
fn the_first_user_changes_the_format_of_the_checkpoint() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let mut alone = Alone::start(dir.path(), 1, AUTH_FORMAT);
    alone.write(Write::grant(LeaseId(1), Nanos::from_secs(60)));
    alone.stop();
    let (_, running) = open(dir.path());
    assert_eq!(format_of_rows(&running), 2);
    drop(running);

    let mut alone = Alone::start(dir.path(), 2, AUTH_FORMAT);
    let name = || "ann".to_owned();
    alone.write(Write::Auth(AuthChange::AddRole { name: "staff".into() }));
    let password = Some(PasswordHash("hash".into()));
    alone.write(Write::Auth(AuthChange::AddUser { name: name(), password }));
    alone.write(Write::Auth(AuthChange::GrantRole { user: name(), role: "staff".into() }));
    alone.write(Write::Auth(AuthChange::AddUser { name: "bob".into(), password: None }));
    alone.write(Write::Auth(AuthChange::DeleteUser { name: "bob".into() }));
    let fingerprint = alone.replica.state().fingerprint();
    alone.stop();
    let (recovered, running) = open(dir.path());
    assert_eq!(format_of_rows(&running), 3);
    let auth = recovered.state.auth();
    let ann = auth.user("ann").expect("she was added");
    assert!(ann.roles.contains("staff") && ann.password == Some(PasswordHash("hash".into())));
    assert_eq!((auth.users().count(), auth.roles().count(), auth.settings().revision), (1, 1, 6));
    assert_eq!(recovered.state.fingerprint(), fingerprint);
}

/// So an older version can still start with it.
#[test]
fn until_then_the_checkpoint_has_the_oldest_format() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let mut old = Alone::start(dir.path(), 1, LEASES_FORMAT - 1);
    old.write(Write::grant(LeaseId(1), Nanos::from_secs(60)));
    old.stop();
    let (_, running) = open(dir.path());
    assert_eq!(format_of_rows(&running), row::OLDEST_FORMAT);
}

//! Users, roles and logins: the commands `user`, `role` and `auth`, and other commands while the server requires a login.

mod denials;
mod features;
mod hidden_leases;
mod leases;
mod logins;
mod recovery;
mod users;

use crate::harness::{Endpoints, Server};

/// Checking a password takes a millisecond instead of a tenth of a second.
const FAST_BCRYPT: &str = "--bcrypt-cost=4";

fn start(flags: &[&str]) -> Server {
    Server::start_with(&[&[FAST_BCRYPT], flags].concat())
}

/// A server with the users `root` and `ann`. `ann` may use the keys with these prefixes.
fn start_with_users(flags: &[&str], prefixes: &[&str]) -> Server {
    let server = start(flags);
    server.add_users(prefixes);
    server
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// Runs a command that must fail without output. Returns its exit code and standard error.
fn refused(client: &impl Endpoints, arguments: &[&str]) -> (Option<i32>, String) {
    let (code, out, said) = client.run(arguments);
    assert!(code != Some(0) && out.is_empty(), "{arguments:?}: {code:?} {out}");
    (code, said)
}

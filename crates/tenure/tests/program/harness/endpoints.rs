//! The program and the library as clients of a server, a cluster, a proxy or a URL.

use std::process::Command;

use serde_json::Value;
use tenure_client::{Client, Login, Options};

use super::{
    process::Process,
    program::{done, run, tenure},
    wait::PATIENCE,
};

pub trait Endpoints {
    /// The value of `--endpoints`.
    fn endpoints(&self) -> String;

    /// A client with a long timeout. Use it in only one runtime, because its connections end with that runtime.
    fn client(&self) -> Client {
        let options = Options { request_timeout: PATIENCE, ..Options::default() };
        Client::new(self.endpoints().split(','), options).expect("URLs")
    }

    fn command(&self, arguments: &[&str]) -> Command {
        tenure(&[&["--endpoints", &self.endpoints()], arguments].concat())
    }

    /// Starts a command without waiting for it.
    fn spawn(&self, arguments: &[&str]) -> Process {
        Process::start(self.command(arguments))
    }

    /// Returns the exit code, standard output and standard error of a command.
    #[track_caller]
    fn run(&self, arguments: &[&str]) -> (Option<i32>, String, String) {
        run(self.command(arguments))
    }

    /// Runs a command that must succeed. Returns its standard output.
    #[track_caller]
    fn done(&self, arguments: &[&str]) -> String {
        done(self.command(arguments))
    }

    /// Like `done`, with `-o json`.
    #[track_caller]
    fn json(&self, arguments: &[&str]) -> Value {
        let text = self.done(&[arguments, &["-o", "json"]].concat());
        serde_json::from_str(&text).unwrap_or_else(|error| panic!("{arguments:?}: {error}: {text}"))
    }

    /// Runs a command that must fail. Returns its exit code and standard error.
    #[track_caller]
    fn fails(&self, arguments: &[&str]) -> (i32, String) {
        let (code, out, said) = self.run(arguments);
        assert_ne!(code, Some(0), "{arguments:?}: {out}");
        (code.expect("no signal"), said)
    }

    /// Adds the users `root` and `ann`, and requires logins. `ann` may use the keys with these prefixes.
    fn add_users(&self, prefixes: &[&str]) {
        self.done(&["role", "add", "staff"]);
        for prefix in prefixes {
            self.done(&["role", "grant-permission", "staff", "readwrite", prefix, "--prefix"]);
        }
        self.done(&["user", "add", "ann:ann"]);
        self.done(&["user", "grant-role", "ann", "staff"]);
        self.done(&["user", "add", "root:root"]);
        self.done(&["auth", "enable"]);
    }

    /// The same endpoints for a user whose password is the name. With an empty name, commands do not log in.
    fn user(&self, name: &str) -> User {
        User { endpoints: self.endpoints(), name: name.to_owned() }
    }
}

impl Endpoints for str {
    fn endpoints(&self) -> String {
        self.to_owned()
    }
}

pub struct User {
    endpoints: String,
    name: String,
}

impl Endpoints for User {
    fn endpoints(&self) -> String {
        self.endpoints.clone()
    }

    fn client(&self) -> Client {
        self.endpoints.client().with_login(Login::password(&self.name, &self.name)).expect("a login")
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = self.endpoints.command(arguments);
        command.env("TENURE_USER", &self.name).env("TENURE_PASSWORD", &self.name);
        command
    }
}

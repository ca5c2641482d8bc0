//! The options of all commands: endpoints, time limits, TLS, the login and the output format.

mod login;
mod tls;

use std::{env, ffi::OsString, time::Duration};

use anyhow::Result;
use clap::Args;
use tenure_client::{Client, Login, Options, Tls};

use crate::{duration, exit::Failure, print::Format};
use login::{LoginOptions, OtherLogin};
use tls::{OtherTls, TlsOptions};

pub use login::{Secret, split};

const DEFAULT_ENDPOINT: &str = "127.0.0.1:2379";

/// Options of all commands.
#[derive(Debug, Args)]
#[command(next_help_heading = "Global options")]
pub struct Global {
    /// Members to connect to, comma-separated: host:port, https://host:port, http://host:port or unix:/path
    /// [env: TENURE_ENDPOINTS, ETCDCTL_ENDPOINTS] [default: 127.0.0.1:2379]
    #[arg(long, global = true, value_name = "LIST")]
    endpoints: Vec<String>,

    /// Time limit for a command. For watches and renewals, only for their start. For slow maintenance, only for each sign of life
    /// [env: TENURE_COMMAND_TIMEOUT, ETCDCTL_COMMAND_TIMEOUT] [default: 5s]
    #[arg(long, global = true, value_name = "TIME", value_parser = duration::parse, allow_hyphen_values = true)]
    command_timeout: Option<Duration>,

    /// Time limit for connecting to one member. With several endpoints, also for its first answer
    /// [env: TENURE_DIAL_TIMEOUT, ETCDCTL_DIAL_TIMEOUT] [default: 2s]
    #[arg(long, global = true, value_name = "TIME", value_parser = duration::parse, allow_hyphen_values = true)]
    dial_timeout: Option<Duration>,

    #[command(flatten)]
    tls: TlsOptions,

    #[command(flatten)]
    login: LoginOptions,

    /// Output format
    // As in etcdctl, -w and --write-out mean the same.
    #[arg(
        long,
        short,
        short_alias = 'w',
        alias = "write-out",
        global = true,
        value_enum,
        default_value = "table",
        value_name = "FORMAT"
    )]
    pub output: Format,
}

/// Options that replace the global ones for a second cluster.
#[derive(Debug, Args)]
#[command(next_help_heading = "Options for cluster B, instead of the global ones")]
pub struct Other {
    #[command(flatten)]
    tls: OtherTls,

    #[command(flatten)]
    login: OtherLogin,
}

impl Global {
    /// A client with these options, for the given endpoints. May ask for a password.
    pub fn client(&self, endpoints: &[String], request_timeout: Duration) -> Result<Client> {
        let client = self.client_without_login(endpoints, request_timeout)?;
        logged_in(client, self.login.login()?)
    }

    /// Clients for two clusters. May ask for their passwords.
    pub fn two_clients(&self, endpoints: [&[String]; 2], other: &Other) -> Result<[Client; 2]> {
        let request_timeout = self.command_timeout().map_err(Failure::Usage)?;
        let first = self.client_without_login(endpoints[0], request_timeout)?;
        let tls = self.tls.replaced_by(&other.tls, endpoints[1]).map_err(Failure::Usage)?;
        let second = self.client_with_tls(endpoints[1], request_timeout, tls)?;
        let login = self.login.login()?;
        let other_login = other.login.login(&self.login, login.as_ref())?;
        Ok([logged_in(first, login)?, logged_in(second, other_login)?])
    }

    /// `None` if no option asks for a login. May ask for the password.
    pub fn login(&self) -> Result<Option<Login>> {
        self.login.login()
    }

    pub fn user_name(&self) -> Option<String> {
        self.login.user_name()
    }

    pub fn client_without_login(&self, endpoints: &[String], request_timeout: Duration) -> Result<Client> {
        self.client_with_tls(
            endpoints,
            request_timeout,
            self.tls.settings(endpoints).map_err(Failure::Usage)?,
        )
    }

    fn client_with_tls(
        &self,
        endpoints: &[String],
        request_timeout: Duration,
        tls: Option<Tls>,
    ) -> Result<Client> {
        let dial_timeout = self.dial_timeout().map_err(Failure::Usage)?;
        let options = Options { dial_timeout, request_timeout };
        Ok(match tls {
            Some(tls) => Client::with_tls(endpoints, options, tls)?,
            None => Client::new(endpoints, options)?,
        })
    }

    /// The options with which another `tenure` reaches the same cluster, without a login. It inherits the variables.
    pub fn connection_args(&self) -> Vec<OsString> {
        let times = [("--command-timeout", self.command_timeout), ("--dial-timeout", self.dial_timeout)];
        let times =
            times.into_iter().filter_map(|(flag, time)| Some(format!("{flag}={}ms", time?.as_millis())));
        let endpoints = format!("--endpoints={}", self.endpoints().join(","));
        times.chain([endpoints]).map(OsString::from).chain(self.tls.args()).collect()
    }

    pub fn endpoints(&self) -> Vec<String> {
        let given = match self.endpoints.as_slice() {
            [] => from_env("ENDPOINTS").map_or_else(|| DEFAULT_ENDPOINT.to_owned(), |(_, text)| text),
            given => given.join(","),
        };
        tenure_text::list(&given).map(str::to_owned).collect()
    }

    pub fn command_timeout(&self) -> Result<Duration, String> {
        time(self.command_timeout, "COMMAND_TIMEOUT", Duration::from_secs(5))
    }

    fn dial_timeout(&self) -> Result<Duration, String> {
        time(self.dial_timeout, "DIAL_TIMEOUT", Duration::from_secs(2))
    }
}

fn logged_in(client: Client, login: Option<Login>) -> Result<Client> {
    Ok(match login {
        Some(login) => client.with_login(login)?,
        None => client,
    })
}

/// Parses the value of a flag that is on or off.
pub fn switch(text: &str) -> Result<bool, String> {
    tenure_text::switch(text).ok_or_else(|| "use true or false".to_owned())
}

fn time(flag: Option<Duration>, variable: &str, default: Duration) -> Result<Duration, String> {
    match (flag, from_env(variable)) {
        (Some(duration), _) => Ok(duration),
        (None, Some((variable, text))) => duration::parse(&text)
            .map_err(|why| format!("invalid {variable}={text} in the environment: {why}")),
        (None, None) => Ok(default),
    }
}

/// The value of `TENURE_<name>` or, so that a shell configured for etcd works unchanged, of `ETCDCTL_<name>`. With the name of the
/// variable.
fn from_env(name: &str) -> Option<(String, String)> {
    first_set([&format!("TENURE_{name}"), &format!("ETCDCTL_{name}")])
}

/// The first of these variables that is not empty, and its value.
fn first_set(variables: [&str; 2]) -> Option<(String, String)> {
    variables
        .iter()
        .filter_map(|variable| Some(((*variable).to_owned(), env::var(variable).ok()?)))
        .find(|(_, text)| !text.is_empty())
}

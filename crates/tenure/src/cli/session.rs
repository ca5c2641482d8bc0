//! Defines the arguments and help texts of `session`.

use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::{Map, Value};
use tenure_agent::web_session::{SessionId, Token};

use crate::{duration, global::Secret};

/// Create, read, change and end the sessions of a website
///
/// A session has a secret token, which the browser gets, and an ID, which is not secret. The commands take either. If it is omitted, they read
/// it from standard input. Then the token does not appear in the list of processes.
///
/// Each session is in a namespace. Give each application its own, unless they should share their logins.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  export TENURE_SESSION_NAMESPACE=shop
  token=$(tenure session create alice --idle 30m --lifetime 12h)
  tenure session get <<<$token
  tenure session set '{\"theme\": \"dark\"}' <<<$token
  tenure session ls alice
  tenure session end --user alice")]
pub struct Session {
    /// The namespace of the application's sessions. A token is valid only in its namespace
    #[arg(long, global = true, env = "TENURE_SESSION_NAMESPACE", value_name = "NAME")]
    pub namespace: Option<String>,
    /// Use the sessions that older programs have stored without a namespace. They can only be read and ended
    #[arg(long, global = true)]
    pub no_namespace: bool,
    #[command(subcommand)]
    pub command: SessionCommand,
}

#[derive(Debug, Subcommand)]
pub enum SessionCommand {
    Create(SessionCreate),
    Get(SessionGet),
    Set(SessionSet),
    Touch(SessionTouch),
    Rotate(SessionRotate),
    End(SessionEnd),
    #[command(visible_alias = "list")]
    Ls(SessionLs),
    Namespaces(SessionNamespaces),
}

/// Create a session and print its token
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure session create --namespace shop alice
  tenure session create --namespace shop alice --data '{\"cart\": [\"tea\"]}' --idle 10m
  tenure session create --namespace shop \"\"                 # a visitor who has not signed in")]
pub struct SessionCreate {
    /// The user. It can be empty
    pub user: String,
    /// The data of the session, a JSON object
    #[arg(long, value_name = "JSON", value_parser = object, default_value = "{}")]
    pub data: Map<String, Value>,
    /// End the session if it is not used for this long. At least 1s
    #[arg(long, value_name = "TIME", value_parser = duration::parse, allow_hyphen_values = true, default_value = "30m")]
    pub idle: Duration,
    /// End the session after this time even if it is used
    #[arg(long, value_name = "TIME", value_parser = duration::parse, allow_hyphen_values = true)]
    pub lifetime: Option<Duration>,
}

/// Print a session
///
/// If it has ended, the exit code is 3.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure session get --namespace shop <<<$token
  tenure session get --namespace shop 0b7a6fb1d9aa7d2b0f3a4d1c8e6f5a90 -o json")]
pub struct SessionGet {
    /// The token or the ID. If omitted, it is read from standard input
    #[arg(value_parser = session, allow_hyphen_values = true)]
    pub session: Option<SessionId>,
}

/// Change the data of a session
///
/// The change is a JSON merge patch: null removes an entry, objects are merged, and all other values are replaced. Concurrent changes to other
/// entries are kept.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure session set --namespace shop '{\"theme\": \"dark\"}' <<<$token
  tenure session set --namespace shop '{\"cart\": null}' <<<$token    # removes the entry
  tenure session set --namespace shop '{}' --user alice <<<$token   # after signing in; then rotate the token")]
pub struct SessionSet {
    /// The change, a JSON object
    #[arg(value_parser = object)]
    pub patch: Map<String, Value>,
    /// The token or the ID. If omitted, it is read from standard input
    #[arg(value_parser = session, allow_hyphen_values = true)]
    pub session: Option<SessionId>,
    /// Change the user
    #[arg(long, value_name = "USER")]
    pub user: Option<String>,
    #[command(flatten)]
    login: LoginUser,
}

/// Restart the idle timeout of a session
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure session touch --namespace shop <<<$token")]
pub struct SessionTouch {
    /// The token or the ID. If omitted, it is read from standard input
    #[arg(value_parser = session, allow_hyphen_values = true)]
    pub session: Option<SessionId>,
}

/// Give a session a new token, and print it. The old one is invalid at once
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  token=$(tenure session rotate --namespace shop <<<$token)")]
pub struct SessionRotate {
    /// The token or the ID. If omitted, it is read from standard input
    #[arg(value_parser = session, allow_hyphen_values = true)]
    pub session: Option<SessionId>,
}

/// End a session, or all sessions of a user
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure session end --namespace shop <<<$token
  tenure session end --namespace shop --user alice")]
pub struct SessionEnd {
    /// The token or the ID. If omitted, it is read from standard input
    #[arg(value_parser = session, allow_hyphen_values = true)]
    pub session: Option<SessionId>,
    /// End all sessions of this user
    #[arg(long, value_name = "USER", conflicts_with = "session", value_parser = user())]
    pub user: Option<String>,
    #[command(flatten)]
    login: LoginUser,
}

/// Takes the place of the global option `--user`, because these commands have a `--user` of their own. clap replaces global options by their
/// ID, and gives their value to `Global`.
#[derive(Debug, Args)]
struct LoginUser {
    /// User to log in as, or user:password. With other commands, this is --user
    #[arg(long, value_name = "NAME[:PASSWORD]")]
    login_user: Option<Secret>,
}

/// List the sessions of a user
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure session ls --namespace shop alice
  tenure session ls --namespace shop alice -o name          # only the IDs")]
pub struct SessionLs {
    /// The user
    #[arg(value_parser = user())]
    pub user: String,
}

/// List the namespaces that have sessions
///
/// This needs permission to read the prefix /web-sessions/.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure session namespaces
  tenure session namespaces -o name")]
pub struct SessionNamespaces {}

/// Sessions without a user cannot be listed.
fn user() -> clap::builder::NonEmptyStringValueParser {
    clap::builder::NonEmptyStringValueParser::new()
}

/// A token or an ID.
pub fn session(text: &str) -> Result<SessionId, String> {
    let token = text.parse::<Token>().map(|token| token.id());
    token.or_else(|_| text.parse()).map_err(|_| {
        "use a token (22 letters, digits, - or _) or the ID of a session (32 hex digits)".to_owned()
    })
}

fn object(text: &str) -> Result<Map<String, Value>, String> {
    let object = serde_json::from_str(text)
        .map_err(|error| format!("use a JSON object, such as {{\"theme\": \"dark\"}} ({error})"))?;
    tenure_agent::web_session::check_numbers(text).map(|()| object)
}

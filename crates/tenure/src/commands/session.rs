//! `tenure session`: manages web sessions, which hold the logins of a website's users. They are unrelated to the sessions that hold
//! locks.

use std::time::Duration;

use anyhow::Result;
use tenure_agent::web_session::{Content, SessionId, Token, WebSession, WebSessionError, WebSessions};
use tenure_client::Client;
use tenure_reports::sessions::{describe, namespaces};

use crate::{
    cli::{self, Session, SessionCommand, SessionEnd},
    duration::show,
    exit::Failure,
    input,
    print::{self, Format, Out, shown},
    view,
};

pub async fn session(
    client: &Client,
    Session { namespace, no_namespace, command }: Session,
    out: &mut Out,
) -> Result<()> {
    let sessions = match (namespace, &command) {
        (_, SessionCommand::Namespaces(_)) => WebSessions::without_namespace(client.clone()),
        _ if no_namespace => WebSessions::without_namespace(client.clone()),
        (Some(namespace), _) => WebSessions::with_namespace(client.clone(), &namespace).map_err(failed)?,
        (None, _) => {
            let text = "no namespace given; set --namespace or TENURE_SESSION_NAMESPACE (`tenure session namespaces` lists those in use)";
            return Err(Failure::Usage(text.to_owned()).into());
        }
    };
    match command {
        SessionCommand::Create(args) => {
            let cli::SessionCreate { user, data, idle, lifetime } = args;
            let created = sessions.create(Content { user, idle, data }, lifetime).await.map_err(failed)?;
            print_token(client, created, out).await
        }
        SessionCommand::Get(args) => {
            let session = find(&sessions, args.session).await?;
            print_one(client, session, out).await
        }
        SessionCommand::Set(args) => {
            let session = find(&sessions, args.session).await?;
            let id = session.id;
            let change = |content: &mut Content| {
                content.merge(args.patch.clone());
                content.user = args.user.clone().unwrap_or(std::mem::take(&mut content.user));
            };
            let changed = sessions.change(session, change).await.map_err(failed)?;
            print_one(client, changed.ok_or_else(|| ended(id))?, out).await
        }
        SessionCommand::Touch(args) => {
            let session = find(&sessions, args.session).await?;
            // The first touch of a process is sent at once.
            sessions.touch(&session).await.map_err(failed)?;
            print_one(client, session, out).await
        }
        SessionCommand::Rotate(args) => {
            let session = find(&sessions, args.session).await?;
            let id = session.id;
            let rotated = sessions.rotate(session).await.map_err(failed)?;
            print_token(client, rotated.ok_or_else(|| ended(id))?, out).await
        }
        SessionCommand::End(SessionEnd { user: Some(user), .. }) => {
            let count = sessions.end_all(&user).await.map_err(failed)?;
            let sessions = if count == 1 { "session" } else { "sessions" };
            print_end(count, &format!("ended {count} {sessions} of {}", shown(user.as_bytes())), out)
        }
        SessionCommand::End(args) => {
            let id = given(args.session)?;
            if !sessions.end(id).await.map_err(failed)? {
                return Err(ended(id));
            }
            print_end(1, &format!("ended session {id}"), out)
        }
        SessionCommand::Ls(args) => {
            let sessions = sessions.of_user(&args.user).await.map_err(failed)?;
            print(&describe(client, sessions).await?, out)
        }
        SessionCommand::Namespaces(_) => print_namespaces(&namespaces(client, None, usize::MAX).await?, out),
    }
}

/// The session that was given as an argument or on standard input.
fn given(argument: Option<SessionId>) -> Result<SessionId> {
    let Some(id) = argument else {
        let text = input::read_all("no token or ID given")?;
        let text = String::from_utf8_lossy(&text);
        // The error does not repeat the text, which may be a mistyped secret.
        let read = cli::session(text.trim());
        return read
            .map_err(|why| Failure::Usage(format!("invalid session on standard input: {why}")).into());
    };
    Ok(id)
}

async fn find(sessions: &WebSessions, argument: Option<SessionId>) -> Result<WebSession> {
    let id = given(argument)?;
    sessions.get(id).await.map_err(failed)?.ok_or_else(|| ended(id))
}

fn ended(id: SessionId) -> anyhow::Error {
    Failure::NotFound(format!("session {id} has ended, or never existed")).into()
}

fn failed(error: WebSessionError) -> anyhow::Error {
    match error {
        WebSessionError::Invalid(text) => Failure::Usage(text).into(),
        WebSessionError::Client(error) => error.into(),
        other => other.into(),
    }
}

/// Prints only the token on standard output, so that scripts can use it.
async fn print_token(client: &Client, (token, session): (Token, WebSession), out: &mut Out) -> Result<()> {
    let id = session.id;
    let mut session = describe(client, vec![session]).await?.pop().ok_or_else(|| ended(id))?;
    match out.format() {
        Format::Table => {
            let mut text = format!("session {id}");
            if !session.user.is_empty() {
                text += &format!(" of {}", shown(session.user.as_bytes()));
            }
            text += &format!(" ends after {} without use", show(Duration::from_millis(session.idle_ms)));
            if session.lifetime_ms > 0 {
                let lifetime = show(Duration::from_millis(session.lifetime_ms));
                text += &format!(", and {lifetime} after its creation");
            }
            print::note(&text);
            Ok(out.line(&token.to_string())?)
        }
        Format::Name => Ok(out.line(&token.to_string())?),
        Format::Json | Format::Yaml => {
            session.token = Some(token.to_string());
            out.document(&session)
        }
    }
}

async fn print_one(client: &Client, session: WebSession, out: &mut Out) -> Result<()> {
    let id = session.id;
    let session = describe(client, vec![session]).await?.pop().ok_or_else(|| ended(id))?;
    match out.format() {
        Format::Json | Format::Yaml => out.document(&session),
        Format::Table | Format::Name => print(&[session], out),
    }
}

fn print(sessions: &[view::WebSession], out: &mut Out) -> Result<()> {
    match out.format() {
        Format::Table => {
            let rows: Vec<_> = sessions.iter().map(row).collect();
            Ok(out.table(&["SESSION", "USER", "LEFT", "IDLE", "CREATED", "DATA"], &rows)?)
        }
        Format::Name => {
            for session in sessions {
                out.line(&session.id)?;
            }
            Ok(())
        }
        Format::Json | Format::Yaml => out.document(&sessions),
    }
}

fn row(session: &view::WebSession) -> Vec<String> {
    let user = if session.user.is_empty() { "-".to_owned() } else { shown(session.user.as_bytes()) };
    let left = show(Duration::from_secs(session.left_ms / 1000));
    let idle = show(Duration::from_millis(session.idle_ms));
    // JSON escapes control characters.
    let data = session.compact_data();
    vec![session.id.clone(), user, left, idle, session.created_at.clone(), data]
}

fn print_namespaces(namespaces: &[view::SessionNamespace], out: &mut Out) -> Result<()> {
    match out.format() {
        Format::Table => {
            let rows: Vec<_> =
                namespaces.iter().map(|one| vec![one.name.clone(), one.session_count.to_string()]).collect();
            Ok(out.table(&["NAMESPACE", "SESSIONS"], &rows)?)
        }
        Format::Name => Ok(namespaces.iter().try_for_each(|one| out.line(&one.name))?),
        Format::Json | Format::Yaml => out.document(&namespaces),
    }
}

fn print_end(count: usize, text: &str, out: &mut Out) -> Result<()> {
    match out.format() {
        Format::Table | Format::Name => Ok(out.line(text)?),
        Format::Json | Format::Yaml => out.document(&view::EndedSessions::new(count)),
    }
}

//! The HTTP routes for web sessions. Those under `/session` act on the session whose token is in the request.

use std::time::Duration;

use hyper::{
    StatusCode,
    header::{COOKIE, HeaderValue, WWW_AUTHENTICATE},
};
use serde_json::{Map, Value};
use tenure_client::Reason;
use tokio::time::timeout;

use crate::{
    reports::sessions::describe,
    serve::{
        context::Context,
        fields::Fields,
        http::{
            access::bearer,
            call::{Builder, Call, Response, empty, header_text, json},
            live,
            pages::Paging,
        },
        problem::{Problem, Result},
    },
    view,
    web_session::{Content, DATA_BYTES_MAX, SessionId, Token, WebSession, WebSessionError},
};

/// JSON can have spaces and escapes that are not stored.
const BODY_BYTES_MAX: usize = 4 * DATA_BYTES_MAX;

/// Browsers send a cookie once for each domain and path that has set it. Each token can cause a read.
const TOKENS_MAX: usize = 4;

/// A visitor waits for each check, so all its requests together get only the time for a failover.
const CHECK_TIME_MAX: Duration = Duration::from_secs(5);

pub(in crate::serve) async fn create(mut call: Call) -> Result<Response> {
    let mut fields = Fields::new(call.object(BODY_BYTES_MAX).await?);
    let content = Content {
        user: fields.or_default("user")?,
        idle: fields.duration("idle")?.unwrap_or(Content::default().idle),
        data: fields.or_default("data")?,
    };
    let lifetime = fields.duration("lifetime")?.filter(|lifetime| !lifetime.is_zero());
    fields.finish()?;
    let (token, session) = call.agent.sessions.create(content, lifetime).await?;
    Ok(show(&call.agent, session, Some(token)).await?.with_status(StatusCode::CREATED))
}

pub(in crate::serve) async fn list(call: Call) -> Result<Response> {
    let user = call.query.required("user")?.to_owned();
    let paging = Paging::of(&call.query)?;
    live::respond(&call, move |agent| {
        let user = user.clone();
        let paging = paging.clone();
        async move {
            let page =
                paging.cut(agent.sessions.of_user(&user).await?, |session| session.id.to_string().into());
            Ok(page.with_rows(describe(&agent.client, page.rows.clone()).await?))
        }
    })
    .await
}

pub(in crate::serve) async fn end_all(call: Call) -> Result<Response> {
    let user = call.query.required("user")?;
    let agent = &call.agent;
    let sessions = agent.sessions.of_user(user).await.unwrap_or_default();
    let count = agent.sessions.end_all(user).await?;
    sessions.iter().for_each(|session| forget(agent, session.id));
    Ok(json(&view::EndedSessions::new(count)))
}

pub(in crate::serve) async fn end_by_id(call: Call) -> Result<Response> {
    let id = call.path[0].parse().map_err(Problem::invalid)?;
    end_these(&call.agent, &[id], Problem::not_found(format!("session {id} has ended, or never existed")))
        .await
}

pub(in crate::serve) async fn end(call: Call) -> Result<Response> {
    end_these(&call.agent, &given(&call)?, ended()).await
}

async fn end_these(agent: &Context, ids: &[SessionId], if_missing: Problem) -> Result<Response> {
    let mut count = 0;
    for id in ids {
        count += usize::from(agent.sessions.end(*id).await?);
        forget(agent, *id);
    }
    if count > 0 { Ok(json(&view::EndedSessions::new(count))) } else { Err(if_missing) }
}

pub(in crate::serve) async fn read(call: Call) -> Result<Response> {
    let touches = call.query.switch("touch")?;
    let session = find(&call).await?;
    if touches {
        call.agent.sessions.touch(&session).await?;
    }
    show(&call.agent, session, None).await
}

pub(in crate::serve) async fn change(mut call: Call) -> Result<Response> {
    let mut fields = Fields::new(call.object(BODY_BYTES_MAX).await?);
    let (user, idle): (Option<String>, _) = (fields.optional("user")?, fields.duration("idle")?);
    let patch: Map<String, Value> = fields.or_default("data")?;
    fields.finish()?;
    let change = |content: &mut Content| {
        content.merge(patch.clone());
        content.idle = idle.unwrap_or(content.idle);
        if let Some(user) = &user {
            content.user.clone_from(user);
        }
    };
    let session = call.agent.sessions.change(find(&call).await?, change).await?.ok_or_else(ended)?;
    forget(&call.agent, session.id);
    show(&call.agent, session, None).await
}

pub(in crate::serve) async fn rotate(call: Call) -> Result<Response> {
    let old = find(&call).await?;
    let old_id = old.id;
    let (token, session) = call.agent.sessions.rotate(old).await?.ok_or_else(ended)?;
    forget(&call.agent, old_id);
    show(&call.agent, session, Some(token)).await
}

/// Proxies pass the body of a refusal on to the visitor, so it has no details.
pub(in crate::serve) async fn check(call: Call) -> Result<Response> {
    let refusal = || {
        empty()
            .with_status(StatusCode::UNAUTHORIZED)
            .with(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"))
    };
    let Ok(ids) = given(&call) else { return Ok(refusal()) };
    let checked = timeout(CHECK_TIME_MAX, first_with_user(&call.agent, ids)).await;
    if let Ok(Err(WebSessionError::Client(error))) = &checked
        && matches!(
            error.reason(),
            Some(Reason::CachesNotAllowed | Reason::TooManyCaches | Reason::NeedsUpgrade)
        )
    {
        return Err(Problem::unavailable(format!("--strict-sessions: {error}")));
    }
    match checked.map(|checked| checked.map_err(Problem::from)) {
        Ok(Ok(Some(session))) => Ok(empty()
            .with("tenure-user", header_text(&session.content.user))
            .with("tenure-session", header_text(&session.id.to_string()))),
        Ok(Ok(_)) => Ok(refusal()),
        Ok(Err(problem)) if problem.status == StatusCode::CONFLICT => Ok(refusal()),
        Ok(Err(problem)) if problem.is_forbidden() => {
            Err(Problem::unavailable("the agent's user may not read web sessions"))
        }
        _ => Err(Problem::unavailable("the cluster does not answer, so the session cannot be checked")),
    }
}

/// A visitor who has not signed in must not pass.
async fn first_with_user(
    agent: &Context,
    ids: Vec<SessionId>,
) -> Result<Option<WebSession>, WebSessionError> {
    let cache = agent.session_cache().await?;
    for id in ids {
        if let Some(session) = cache.check(id).await?.filter(|session| !session.content.user.is_empty()) {
            return Ok(Some(session));
        }
    }
    Ok(None)
}

/// The IDs of the sessions whose tokens are in the request. The website may use `Authorization` for something else.
fn given(call: &Call) -> Result<Vec<SessionId>> {
    let name = &call.agent.settings.session_cookie;
    // Other cookies may contain any bytes.
    let cookies =
        call.headers.get_all(COOKIE).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    let cookies = cookies
        .filter_map(|cookie| str::from_utf8(cookie).ok()?.trim().strip_prefix(name)?.strip_prefix('='));
    let tokens = bearer(&call.headers)
        .into_iter()
        .chain(cookies)
        .filter_map(|text| text.trim_matches('"').parse().ok());
    let ids: Vec<_> = tokens.take(TOKENS_MAX).map(|token: Token| token.id()).collect();
    if ids.is_empty() {
        let text = format!(
            "the request has no valid token of a session; send it as `Authorization: Bearer TOKEN`, or in the cookie `{name}`"
        );
        return Err(Problem::new(StatusCode::UNAUTHORIZED, text));
    }
    Ok(ids)
}

async fn find(call: &Call) -> Result<WebSession> {
    for id in given(call)? {
        if let Some(session) = call.agent.sessions.get(id).await? {
            return Ok(session);
        }
    }
    Err(ended())
}

fn ended() -> Problem {
    Problem::new(StatusCode::UNAUTHORIZED, "the session has ended, or never existed")
}

/// Removes a changed session from this agent's cache. Other agents learn of the change through their watches.
fn forget(agent: &Context, id: SessionId) {
    if let Some(cache) = agent.cached_sessions.get() {
        cache.forget(id);
    }
}

async fn show(agent: &Context, session: WebSession, token: Option<Token>) -> Result<Response> {
    let mut session = describe(&agent.client, vec![session]).await?.pop().ok_or_else(ended)?;
    session.token = token.map(|token| token.to_string());
    Ok(json(&session))
}

//! The HTTP routes for web sessions. Those under `/session` act on the session whose token is in the request.
//!
//! The routes are below `/namespaces/{namespace}`. Sessions that older programs have stored without one can only be listed and ended.

use std::time::Duration;

use hyper::{
    HeaderMap, StatusCode,
    header::{COOKIE, HeaderValue, WWW_AUTHENTICATE},
};
use serde_json::{Map, Value};
use tenure_agent::web_session::{
    Content, DATA_BYTES_MAX, SessionId, Token, WebSession, WebSessionError, WebSessions,
};
use tenure_reports::{
    sessions::{describe, namespaces},
    view,
};
use tokio::time::timeout;

use crate::{
    context::Context,
    fields::Fields,
    http::{
        access::bearer,
        call::{Builder, Call, Response, empty, header_text, json, parse_object},
        live,
        pages::{Page, Paging},
    },
    problem::{Problem, Result},
};

/// JSON can have spaces and escapes that are not stored.
const BODY_BYTES_MAX: usize = 4 * DATA_BYTES_MAX;

/// Browsers send a cookie once for each domain and path that has set it. Each token can cause a read.
const TOKENS_MAX: usize = 4;

/// A visitor waits for each check, so all its requests together get only the time for a failover.
const CHECK_TIME_MAX: Duration = Duration::from_secs(5);

pub(crate) async fn list_namespaces(call: Call) -> Result<Response> {
    let Paging { limit, start } = Paging::of(&call.query)?;
    let after = (!start.is_empty()).then(|| String::from_utf8_lossy(&start).into_owned());
    live::respond(&call, move |agent| {
        let after = after.clone();
        async move {
            let mut rows = namespaces(&agent.client, after.as_deref(), limit + 1).await?;
            let next = if rows.len() > limit { rows[limit - 1].name.clone() } else { String::new() };
            rows.truncate(limit);
            Ok(Page::new(rows, next.as_bytes()))
        }
    })
    .await
}

async fn exact_fields(call: &mut Call) -> Result<Fields> {
    let body = call.json_bytes(BODY_BYTES_MAX).await?;
    let object = parse_object(&body)?;
    if !object.is_empty() {
        let text = tenure_text::decode(&body).map_err(Problem::invalid)?;
        tenure_agent::web_session::check_numbers(&text).map_err(Problem::invalid)?;
    }
    Ok(Fields::new(object))
}

pub(crate) async fn create(mut call: Call) -> Result<Response> {
    let store = store(&call)?;
    let mut fields = exact_fields(&mut call).await?;
    let content = Content {
        user: fields.or_default("user")?,
        idle: fields.duration("idle")?.unwrap_or(Content::default().idle),
        data: fields.or_default("data")?,
    };
    let lifetime = fields.duration("lifetime")?.filter(|lifetime| !lifetime.is_zero());
    fields.finish()?;
    let (token, session) = store.create(content, lifetime).await?;
    Ok(show(&call.agent, session, Some(token)).await?.with_status(StatusCode::CREATED))
}

pub(crate) async fn list(call: Call) -> Result<Response> {
    let store = store(&call)?;
    let user = call.query.required("user")?.to_owned();
    let paging = Paging::of(&call.query)?;
    live::respond(&call, move |agent| {
        let store = store.clone();
        let user = user.clone();
        let paging = paging.clone();
        async move {
            let page = paging.cut(store.of_user(&user).await?, |session| session.id.to_string().into());
            Ok(page.with_rows(describe(&agent.client, page.rows.clone()).await?))
        }
    })
    .await
}

pub(crate) async fn end_all(call: Call) -> Result<Response> {
    let store = store(&call)?;
    let user = call.query.required("user")?;
    let sessions = store.of_user(user).await.unwrap_or_default();
    let count = store.end_all(user).await?;
    sessions.iter().for_each(|session| call.agent.sessions.forget(&store, session.id));
    Ok(json(&view::EndedSessions::new(count)))
}

pub(crate) async fn end_by_id(mut call: Call) -> Result<Response> {
    let id = call.path.pop().expect("the route ends with it").parse().map_err(Problem::invalid)?;
    end_these(
        &call.agent,
        &store(&call)?,
        &[id],
        Problem::not_found(format!("session {id} has ended, or never existed")),
    )
    .await
}

pub(crate) async fn end(call: Call) -> Result<Response> {
    end_these(&call.agent, &store(&call)?, &given(&call)?, ended()).await
}

async fn end_these(
    agent: &Context,
    store: &WebSessions,
    ids: &[SessionId],
    if_missing: Problem,
) -> Result<Response> {
    let mut count = 0;
    for id in ids {
        count += usize::from(store.end(*id).await?);
        agent.sessions.forget(store, *id);
    }
    if count > 0 { Ok(json(&view::EndedSessions::new(count))) } else { Err(if_missing) }
}

pub(crate) async fn read(call: Call) -> Result<Response> {
    let store = store(&call)?;
    let touches = call.query.switch("touch")?;
    let session = find(&call, &store).await?;
    if touches {
        store.touch(&session).await?;
    }
    show(&call.agent, session, None).await
}

pub(crate) async fn change(mut call: Call) -> Result<Response> {
    let store = store(&call)?;
    let mut fields = exact_fields(&mut call).await?;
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
    let session = store.change(find(&call, &store).await?, change).await?.ok_or_else(ended)?;
    call.agent.sessions.forget(&store, session.id);
    show(&call.agent, session, None).await
}

pub(crate) async fn rotate(call: Call) -> Result<Response> {
    let store = store(&call)?;
    let old = find(&call, &store).await?;
    let old_id = old.id;
    let (token, session) = store.rotate(old).await?.ok_or_else(ended)?;
    call.agent.sessions.forget(&store, old_id);
    show(&call.agent, session, Some(token)).await
}

/// Proxies pass the body of a refusal on to the visitor, so it has no details.
pub(crate) async fn check(call: Call) -> Result<Response> {
    let store = store(&call)?;
    let refusal = || {
        empty()
            .with_status(StatusCode::UNAUTHORIZED)
            .with(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"))
    };
    let Ok(ids) = given(&call) else { return Ok(refusal()) };
    let checked = timeout(CHECK_TIME_MAX, first_with_user(&call.agent, &store, ids)).await;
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
    store: &WebSessions,
    ids: Vec<SessionId>,
) -> Result<Option<WebSession>, WebSessionError> {
    for id in ids {
        if let Some(session) =
            agent.sessions.check(store, id).await?.filter(|session| !session.content.user.is_empty())
        {
            return Ok(Some(session));
        }
    }
    Ok(None)
}

fn store(call: &Call) -> Result<WebSessions> {
    Ok(call.agent.sessions.store(call.path.first().map(String::as_str))?)
}

/// The IDs of the sessions whose tokens are in the request. The website may use `Authorization` for something else.
fn given(call: &Call) -> Result<Vec<SessionId>> {
    let name = &call.agent.settings.session_cookie;
    // Other cookies may contain any bytes.
    let cookies = cookies(&call.headers)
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

/// Envoy joins several `Cookie` headers with commas. But a comma can also be part of a value, so what follows one comes last.
fn cookies(headers: &HeaderMap) -> impl Iterator<Item = &[u8]> {
    let groups = || {
        let pairs =
            headers.get_all(COOKIE).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        pairs.map(|pair| pair.split(|byte| *byte == b','))
    };
    groups().flat_map(|group| group.take(1)).chain(groups().flat_map(|group| group.skip(1)))
}

async fn find(call: &Call, store: &WebSessions) -> Result<WebSession> {
    for id in given(call)? {
        if let Some(session) = store.get(id).await? {
            return Ok(session);
        }
    }
    Err(ended())
}

fn ended() -> Problem {
    Problem::new(StatusCode::UNAUTHORIZED, "the session has ended, or never existed")
}

async fn show(agent: &Context, session: WebSession, token: Option<Token>) -> Result<Response> {
    let mut session = describe(&agent.client, vec![session]).await?.pop().ok_or_else(ended)?;
    session.token = token.map(|token| token.to_string());
    Ok(json(&session))
}

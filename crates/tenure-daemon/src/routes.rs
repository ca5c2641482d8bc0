//! The table of all HTTP routes, with the permission that each needs. This file also routes a request, checks its access, and calls its
//! handler.
//!
//! openapi.yaml describes the routes for users. A test compares it with this table.

use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock},
};

use futures_util::future::BoxFuture;
use hyper::{
    Method, Request, StatusCode,
    body::Incoming,
    header::{ALLOW, CACHE_CONTROL, HeaderValue, RETRY_AFTER, X_CONTENT_TYPE_OPTIONS},
};
use matchit::Router;
use percent_encoding::percent_decode_str;
use serde_json::json;
use tenure_client::Reason;

use super::{
    api, console, consul,
    context::Context,
    http::{
        access::{ListenerPolicy, Need, authorize, check_site},
        call::{Builder, Call, Query, Response, content, json},
    },
    problem::{Place, Problem, Result},
};

/// Errors quote parts of the request, which can be megabytes.
const MESSAGE_LEN_MAX: usize = 16 * 1024;

/// The part of a route that a proxy copies from a visitor's request. It is not decoded, and no handler sees it.
const IGNORED: &str = "ignored";

struct Route {
    method: Method,
    path: &'static str,
    need: Need,
    handler: fn(Call) -> BoxFuture<'static, Result<Response>>,
}

impl Route {
    /// Envoy checks a session with the method of the visitor's request.
    fn accepts(&self, method: &Method) -> bool {
        self.method == method || self.need == Need::SessionToken
    }
}

macro_rules! routes {
    ($($method:ident $path:literal $need:ident $handler:path;)*) => {
        static ROUTES: &[Route] =
            &[$(Route { method: Method::$method, path: $path, need: Need::$need, handler: |call| Box::pin($handler(call)) }),*];
    };
}

routes! {
    GET    "/health"                                      Nothing       api::agent::health;
    GET    "/livez"                                       Nothing       api::agent::livez;
    GET    "/metrics"                                     Read          api::agent::metrics;
    GET    "/api/v1/openapi.yaml"                         Nothing       api::agent::openapi;
    GET    "/api/v1/agent"                                Nothing       api::agent::itself;

    GET    "/"                                            Nothing       console::redirect;
    GET    "/ui"                                          Nothing       console::redirect;
    GET    "/ui/"                                         Nothing       console::file;
    GET    "/ui/{*file}"                                  Nothing       console::file;

    GET    "/v1/agent/self"                               ServiceLists  consul::membership::itself;
    PUT    "/v1/agent/reload"                             Admin         consul::membership::reload;
    PUT    "/v1/agent/leave"                              Admin         consul::membership::leave;
    PUT    "/v1/agent/force-leave/{node}"                 Admin         consul::membership::force_leave;
    GET    "/v1/agent/services"                           Find          consul::service::list;
    GET    "/v1/agent/checks"                             Find          consul::checks::list;
    GET    "/v1/agent/service/{*id}"                      Find          consul::service::read;
    PUT    "/v1/agent/service/register"                   App           consul::agent::register;
    PUT    "/v1/agent/service/deregister/{*id}"           App           consul::agent::deregister;
    PUT    "/v1/agent/service/maintenance/{*id}"          App           consul::checks::service_maintenance;
    PUT    "/v1/agent/maintenance"                        App           consul::checks::node_maintenance;
    GET    "/v1/agent/health/service/id/{*id}"            Find          consul::checks::health_by_id;
    GET    "/v1/agent/health/service/name/{service}"      Find          consul::checks::health_by_name;
    PUT    "/v1/agent/check/register"                     App           consul::checks::register;
    PUT    "/v1/agent/check/deregister/{*check}"          App           consul::checks::deregister;
    PUT    "/v1/agent/check/pass/{*check}"                App           consul::checks::pass;
    PUT    "/v1/agent/check/warn/{*check}"                App           consul::checks::warn;
    PUT    "/v1/agent/check/fail/{*check}"                App           consul::checks::fail;
    PUT    "/v1/agent/check/update/{*check}"              App           consul::checks::update;
    GET    "/v1/status/leader"                            Nothing       consul::agent::leader;
    PUT    "/v1/catalog/register"                         App           consul::external::register;
    PUT    "/v1/catalog/deregister"                       App           consul::external::deregister;
    GET    "/v1/catalog/services"                         ServiceLists  consul::catalog::services;
    GET    "/v1/catalog/service/{service}"                Find          consul::catalog::service;
    GET    "/v1/catalog/datacenters"                      ServiceLists  consul::catalog::datacenters;
    GET    "/v1/health/service/{service}"                 Find          consul::catalog::health;
    GET    "/v1/health/checks/{service}"                  Find          consul::catalog::checks;
    GET    "/v1/health/state/{state}"                     Find          consul::catalog::state;

    GET    "/v1/agent/members"                            ServiceLists  consul::nodes::members;
    GET    "/v1/status/peers"                             ServiceLists  consul::nodes::peers;
    GET    "/v1/catalog/nodes"                            Find          consul::nodes::list;
    GET    "/v1/catalog/node/{node}"                      Find          consul::nodes::services;
    GET    "/v1/catalog/node-services/{node}"             Find          consul::nodes::service_list;
    GET    "/v1/health/node/{node}"                       Find          consul::nodes::checks;

    GET    "/v1/kv/"                                      Keys          consul::kv::read;
    PUT    "/v1/kv/"                                      Kv            consul::kv::write;
    DELETE "/v1/kv/"                                      Kv            consul::kv::delete;
    GET    "/v1/kv/{*key}"                                Keys          consul::kv::read;
    PUT    "/v1/kv/{*key}"                                Kv            consul::kv::write;
    DELETE "/v1/kv/{*key}"                                Kv            consul::kv::delete;
    PUT    "/v1/txn"                                      Kv            consul::txn::run;
    PUT    "/v1/session/create"                           Kv            consul::session::create;
    PUT    "/v1/session/renew/{session}"                  Kv            consul::session::renew;
    PUT    "/v1/session/destroy/{session}"                Kv            consul::session::destroy;
    GET    "/v1/session/info/{session}"                   Kv            consul::session::info;
    GET    "/v1/session/list"                             Kv            consul::session::list;
    GET    "/v1/session/node/{node}"                      Kv            consul::session::of_node;

    GET    "/api/v1/config"                               Find          api::config::list;
    GET    "/api/v1/config/{app}"                         Find          api::config::read;
    PUT    "/api/v1/config/{app}"                         Admin         api::config::publish;
    PATCH  "/api/v1/config/{app}"                         Admin         api::config::patch;
    DELETE "/api/v1/config/{app}"                         Admin         api::config::delete;
    GET    "/api/v1/config/{app}/history"                 Find          api::config::history;
    GET    "/api/v1/config/{app}/expired"                 Find          api::config::expired;
    GET    "/api/v1/config/{app}/history/overrides"       Find          api::config::override_history;
    POST   "/api/v1/config/{app}/rollback"                Admin         api::config::roll_back;
    GET    "/api/v1/config/{app}/overrides"               Find          api::config::overrides;
    PUT    "/api/v1/config/{app}/overrides"               Admin         api::config::put_override;
    DELETE "/api/v1/config/{app}/overrides"               Admin         api::config::end_override;
    PUT    "/api/v1/config/{app}/overrides/{*item}"       Admin         api::config::put_override;
    DELETE "/api/v1/config/{app}/overrides/{*item}"       Admin         api::config::end_override;

    GET    "/api/v1/namespaces"                             Sessions      api::sessions::list_namespaces;
    POST   "/api/v1/namespaces/{namespace}/sessions"        Sessions      api::sessions::create;
    GET    "/api/v1/namespaces/{namespace}/sessions"        Sessions      api::sessions::list;
    DELETE "/api/v1/namespaces/{namespace}/sessions"        Sessions      api::sessions::end_all;
    DELETE "/api/v1/namespaces/{namespace}/sessions/{id}"   Sessions      api::sessions::end_by_id;
    GET    "/api/v1/namespaces/{namespace}/session"         Sessions      api::sessions::read;
    PATCH  "/api/v1/namespaces/{namespace}/session"         Sessions      api::sessions::change;
    DELETE "/api/v1/namespaces/{namespace}/session"         Sessions      api::sessions::end;
    POST   "/api/v1/namespaces/{namespace}/session/rotate"  Sessions      api::sessions::rotate;

    GET    "/api/v1/sessions"                             Sessions      api::sessions::list;
    DELETE "/api/v1/sessions"                             Sessions      api::sessions::end_all;
    DELETE "/api/v1/sessions/{id}"                        Sessions      api::sessions::end_by_id;

    GET    "/api/v1/namespaces/{namespace}/session/check"              SessionToken  api::sessions::check;
    GET    "/api/v1/namespaces/{namespace}/session/check/"             SessionToken  api::sessions::check;
    GET    "/api/v1/namespaces/{namespace}/session/check/{*ignored}"   SessionToken  api::sessions::check;

    POST   "/api/v1/holds"                                OwnLogin      api::holds::take;
    GET    "/api/v1/holds/{hold}"                         OwnLogin      api::holds::read;
    PUT    "/api/v1/holds/{hold}"                         OwnLogin      api::holds::renew;
    DELETE "/api/v1/holds/{hold}"                         OwnLogin      api::holds::release;
    GET    "/api/v1/holds/{hold}/slots"                   OwnLogin      api::pools::slots;
    POST   "/api/v1/holds/{hold}/release"                 OwnLogin      api::pools::release;
    GET    "/api/v1/pools/{pool}/holders"                 OwnLogin      api::pools::holders;
    PATCH  "/api/v1/pools/{pool}"                         OwnLogin      api::pools::set;
    GET    "/api/v1/leader"                               OwnLogin      api::holds::leader;

    GET    "/api/v1/services"                             Find          api::services::list;
    GET    "/api/v1/services/{service}"                   Find          api::services::instances;
    DELETE "/api/v1/services/{service}/{id}"              App           api::services::deregister;
    PUT    "/api/v1/services/{service}/{id}/maintenance"  App           api::services::start_maintenance;
    DELETE "/api/v1/services/{service}/{id}/maintenance"  App           api::services::end_maintenance;
    GET    "/api/v1/removed-services"                     Read          api::removals::services;
    GET    "/api/v1/removed-instances"                    Read          api::removals::instances;
    GET    "/api/v1/nodes"                                Read          api::nodes::list;

    GET    "/api/v1/summary"                              Read          api::summary::read;
    GET    "/api/v1/problems"                             Read          api::problems::read;
    GET    "/api/v1/search"                               Read          api::search::find;
    GET    "/api/v1/events"                               Read          api::events::list;
    GET    "/api/v1/leases"                               Read          api::leases::list;
    GET    "/api/v1/leases/{id}"                          Read          api::leases::read;
    DELETE "/api/v1/leases/{id}"                          Admin         api::leases::revoke;
    GET    "/api/v1/leases/{id}/explanation"              Read          api::leases::explain;
    GET    "/api/v1/explanation"                          Read          api::keys::explain;
    GET    "/api/v1/locks"                                Read          api::locks::list;
    GET    "/api/v1/lock"                                 Read          api::locks::queue;
    DELETE "/api/v1/lock"                                 Admin         api::locks::take_away;
    GET    "/api/v1/lock/history"                         Read          api::locks::history;
    GET    "/api/v1/pools"                                Read          api::pools::list;
    GET    "/api/v1/pools/{pool}"                         Read          api::pools::read;
    GET    "/api/v1/jobs"                                 Read          api::jobs::list;
    GET    "/api/v1/jobs/{job}"                           Read          api::jobs::runs;
    GET    "/api/v1/jobs/{job}/timeline"                  Read          api::jobs::timeline;
    GET    "/api/v1/changes"                              Read          api::changes::version;
    GET    "/api/v1/keys"                                 Read          api::keys::list;
    GET    "/api/v1/key"                                  Read          api::keys::read;
    PUT    "/api/v1/key"                                  Admin         api::keys::write;
    DELETE "/api/v1/key"                                  Admin         api::keys::delete;
    GET    "/api/v1/clients"                              Read          api::clients::list;
    GET    "/api/v1/caches"                               Read          api::caches::list;
    GET    "/api/v1/consul-sessions"                      Read          api::consul_sessions::list;
    GET    "/api/v1/cluster"                              Read          api::cluster::read;
    PUT    "/api/v1/cluster/leader"                       Admin         api::cluster::move_leader;
    GET    "/api/v1/cluster/backup"                       Admin         api::cluster::backup;
}

/// The routes by their paths.
static ROUTER: LazyLock<Router<Vec<&Route>>> = LazyLock::new(|| {
    let mut by_path = BTreeMap::<_, Vec<_>>::new();
    ROUTES.iter().for_each(|route| by_path.entry(route.path).or_default().push(route));
    let mut router = Router::new();
    by_path.into_iter().for_each(|(path, routes)| router.insert(path, routes).expect("no two paths overlap"));
    router
});

pub(super) async fn respond(
    agent: Arc<Context>,
    policy: ListenerPolicy,
    request: Request<Incoming>,
) -> Response {
    let is_consul = is_consul(&request);
    let found = ROUTER.at(request.uri().path()).ok();
    let routes: &[&Route] = found.as_ref().map_or(&[], |found| found.value);
    let parts = found.iter().flat_map(|found| found.params.iter()).filter(|(name, _)| *name != IGNORED);
    let parts = parts.map(|(_, part)| decode(part)).collect();
    let method = if request.method() == Method::HEAD { &Method::GET } else { request.method() };
    let route = routes.iter().find(|route| route.accepts(method));
    let handled = match route {
        Some(route) => handle(Arc::clone(&agent), policy, route, parts, request).await,
        None => Err(no_route(&request, routes)),
    };
    let mut response = handled.unwrap_or_else(|problem| explain(&problem, is_consul));
    if response.status() == StatusCode::METHOD_NOT_ALLOWED {
        // A route refuses its own method only for a key that is read-only.
        let methods = routes
            .iter()
            .map(|route| &route.method)
            .filter(|method| route.is_none() || *method == Method::GET);
        let methods: Vec<_> = methods.map(Method::as_str).collect();
        response = response.with(ALLOW, HeaderValue::try_from(methods.join(", ")).expect("they are words"));
    }
    let path = routes.first().map_or("unknown", |route| route.path);
    agent.metrics.requests.with_label_values(&[path, response.status().as_str()]).inc();
    response.headers_mut().entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    response.with(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"))
}

async fn handle(
    agent: Arc<Context>,
    policy: ListenerPolicy,
    route: &Route,
    path: Result<Vec<String>>,
    request: Request<Incoming>,
) -> Result<Response> {
    let (head, body) = request.into_parts();
    check_site(&head.headers, route.need, policy, &agent.hosts)?;
    let caller = authorize(&head.headers, route.need, policy, &agent.tokens)?;
    let query = Query::parse(head.uri.query().unwrap_or_default());
    let call = Call { agent, caller, headers: head.headers, path: path?, query, body, memory: Vec::new() };
    let handled = (route.handler)(call);
    // A caller that disconnects gives up its place in a queue.
    if route.need == Need::OwnLogin {
        return handled.await.map_err(Problem::of_caller);
    }
    if route.method == Method::GET {
        return handled.await;
    }
    // A change must not stop halfway if its client disconnects.
    tokio::spawn(handled).await.map_err(Problem::unavailable)?
}

/// The response on a connection above the limit.
pub(super) fn refuse_connection(agent: &Context, request: &Request<Incoming>) -> Response {
    let max = agent.settings.connection_count_max;
    let problem =
        Problem::unavailable(format!("the agent has {max} connections; raise its --max-connections"));
    explain(&problem, is_consul(request))
}

fn is_consul(request: &Request<Incoming>) -> bool {
    request.uri().path().starts_with("/v1/")
}

fn decode(part: &str) -> Result<String> {
    let text =
        percent_decode_str(part).decode_utf8().map_err(|_| Problem::invalid("the path is not UTF-8"))?;
    Ok(text.into_owned())
}

fn no_route(request: &Request<Incoming>, others: &[&Route]) -> Problem {
    let methods: Vec<_> = others.iter().map(|route| route.method.as_str()).collect();
    match others {
        [] if is_consul(request) => consul::unsupported(request.uri().path()),
        [] => Problem::not_found("there is no such route; /api/v1/openapi.yaml lists them"),
        _ => Problem::new(
            StatusCode::METHOD_NOT_ALLOWED,
            format!("use {}, not {}", methods.join(" or "), request.method()),
        ),
    }
}

/// Consul's errors are plain text.
fn explain(problem: &Problem, is_consul: bool) -> Response {
    let message = format!("{:.MESSAGE_LEN_MAX$}", problem.message);
    let response = match is_consul {
        true => content("text/plain; charset=utf-8", message + "\n"),
        false => json(&match (problem.reason, problem.place.as_deref()) {
            _ if problem.code.is_some() => json!({"error": message, "reason": problem.code}),
            (Some(Reason::Compacted), _) => json!({"error": message, "reason": "compacted"}),
            (Some(Reason::NoLeader), _) => json!({"error": message, "reason": "no_leader"}),
            (_, Some(Place::Encoding)) => json!({"error": message, "reason": "encoding"}),
            (_, Some(Place::SeveralDocuments)) => json!({"error": message, "reason": "several_documents"}),
            (_, Some(Place::Field(field))) => {
                json!({"error": message, "field": format!("{field:.MESSAGE_LEN_MAX$}")})
            }
            (_, Some(Place::Line(line))) => json!({"error": message, "line": line}),
            (_, None) => json!({"error": message}),
        }),
    };
    match problem.status {
        status @ (StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE) => {
            response.with_status(status).with(RETRY_AFTER, 1)
        }
        status => response.with_status(status),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tenure_agent::config::files::FileFormat;

    #[test]
    fn the_openapi_file_has_all_routes_with_their_tokens() {
        let file = FileFormat::Yaml.read(api::agent::OPENAPI.as_bytes()).expect("valid YAML");
        let mut documented = Vec::new();
        for (path, item) in file["paths"].as_object().expect("paths") {
            for (method, operation) in
                item.as_object().expect(path).iter().filter(|(name, _)| *name != "parameters")
            {
                let need = operation["x-needs"].as_str().expect(path);
                documented.push(format!("{} {path} {need}", method.to_uppercase()));
            }
        }
        let line =
            |route: &Route| format!("{} {} {:?}", route.method, route.path.replace('*', ""), route.need);
        // A route that ends with a slash stands for an empty last parameter.
        let is_api = |route: &&Route| !route.path.ends_with('/') && !route.path.starts_with("/ui");
        let mut routes: Vec<_> = ROUTES.iter().filter(is_api).map(line).collect();
        documented.sort();
        routes.sort();
        assert_eq!(documented, routes);
        assert!(ROUTER.at("/v1/kv/config/a/").is_ok());
    }
}

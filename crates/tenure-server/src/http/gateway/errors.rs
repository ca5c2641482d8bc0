//! Errors as JSON. etcd 3.6 changed their fields, and clients read either the old or the new ones. So errors have both.

use hyper::{Response, StatusCode};
use serde_json::json;
use tonic::{Code, Status};

use crate::http::{JSON, RouterBody, plain};

/// The response for a path that is not served.
pub(in crate::http) fn not_found(path: &str) -> Response<RouterBody> {
    let message = match super::route(path) {
        Some(_) => "the JSON gateway is not served here: it is disabled, or this URL is for metrics",
        None if path.starts_with("/v2/") => "etcd's v2 API is not implemented; use /v3/",
        None => "Not Found",
    };
    let error = json!({ "error": "Not Found", "code": Code::NotFound as i32, "message": message });
    plain(StatusCode::NOT_FOUND, JSON, error.to_string())
}

pub(super) fn unary(status: &Status) -> Response<RouterBody> {
    let error =
        json!({ "error": status.message(), "code": status.code() as i32, "message": status.message() });
    plain(http_status(status.code()), JSON, error.to_string())
}

/// The last line of a stream that fails.
pub(super) fn line(status: &Status) -> String {
    let code = status.code() as i32;
    let http = http_status(status.code());
    let error = json!({
        "code": code,
        "grpc_code": code,
        "http_code": http.as_u16(),
        "http_status": http.canonical_reason().unwrap_or("Client Closed Request"),
        "message": status.message(),
    });
    format!("{{\"error\":{error}}}\n")
}

pub(super) fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Cancelled => StatusCode::from_u16(499).expect("it has three digits"),
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
    }
}

//! Errors of the gateway: the HTTP status for a gRPC code, and a body that old and new clients understand.

use bytes::Bytes;
use http::{Response, StatusCode};
use kontiki_rpc_server::Body;
use serde::Serialize;
use tonic::{Code, Status};

use super::responses::json;

/// etcd 3.7 sends `code` and `message`. Older versions send `error`, and their clients read it.
#[derive(Serialize)]
struct Failure<'a> {
    code: i32,
    message: &'a str,
    error: &'a str,
}

/// An error as a complete response.
pub(crate) fn response(status: &Status) -> Response<Body> {
    let failure = Failure { code: status.code() as i32, message: status.message(), error: status.message() };
    json(http_status(status.code()), to_json(&failure))
}

/// An error as the last line of a stream. etcd up to 3.5 has other names for the codes than later versions, and its
/// clients look for `http_code` in every error.
pub(crate) fn line(status: &Status) -> Bytes {
    #[derive(Serialize)]
    struct Line<'a> {
        error: Ending<'a>,
    }
    #[derive(Serialize)]
    struct Ending<'a> {
        code: i32,
        message: &'a str,
        grpc_code: i32,
        http_code: u16,
        http_status: &'a str,
    }
    let (code, http) = (status.code() as i32, http_status(status.code()));
    let error = Ending {
        code,
        message: status.message(),
        grpc_code: code,
        http_code: http.as_u16(),
        http_status: http.canonical_reason().unwrap_or("Client Closed Request"),
    };
    let mut line = to_json(&Line { error });
    line.push('\n');
    line.into()
}

fn to_json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("texts and numbers have a JSON form")
}

/// The same mapping as in grpc-gateway.
pub(crate) fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::Cancelled => StatusCode::from_u16(499).expect("499 is three digits"),
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bodies_carry_the_code_and_the_text() {
        let status = Status::not_found("etcdserver: requested lease not found");
        assert_eq!(
            std::str::from_utf8(&line(&status)),
            Ok("{\"error\":{\"code\":5,\"message\":\"etcdserver: requested lease not found\",\
                \"grpc_code\":5,\"http_code\":404,\"http_status\":\"Not Found\"}}\n")
        );
        let Body::Whole(body) = response(&status).into_body() else { panic!("errors are known at once") };
        assert_eq!(
            std::str::from_utf8(&body),
            Ok("{\"code\":5,\"message\":\"etcdserver: requested lease not found\",\
                \"error\":\"etcdserver: requested lease not found\"}")
        );
        assert_eq!(response(&status).status(), StatusCode::NOT_FOUND);
    }
}

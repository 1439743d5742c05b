//! Accepts connections, and finds out which protocol a client uses.

mod accept;
mod http1;
mod http2;
mod socket;
pub(crate) mod waiting;

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header};

pub(crate) use accept::{accept, listen};

/// Limit for the body of a request that is not gRPC.
const BODY_BYTES_MAX: usize = 1 << 20;
/// Time limit for each of a handshake, the head of an HTTP request, and its body.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// The response to a request whose body is too long, has broken off, or takes too long.
fn bad_body(status: StatusCode) -> Response<Bytes> {
    let text =
        format!("the body of a request must have at most {BODY_BYTES_MAX} bytes, and arrive in {READ_TIMEOUT:?}\n");
    let mut response = Response::new(text.into());
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}

//! Requests on an HTTP/2 connection that are not gRPC calls.

use bytes::Bytes;
use h2::RecvStream;
use h2::server::SendResponse;
use http::{Method, Request, Response};
use hyper::body::Body as _;

use crate::body::Body;
use crate::grpc::ResponseStream;
use crate::service::{Arrival, Service};

/// Sends the service's response. Sending fails only if the client has gone.
pub(crate) async fn over_http2(
    service: &dyn Service,
    arrival: &Arrival,
    request: Request<RecvStream>,
    mut respond: SendResponse<Bytes>,
) {
    let only_head = request.method() == Method::HEAD;
    let (head, mut body) = service.respond(arrival, request.map(Body::Http2)).await.into_parts();
    let without_body = only_head || body.is_end_stream();
    let Ok(stream) = respond.send_response(Response::from_parts(head, ()), without_body) else { return };
    if without_body {
        return;
    }
    let mut answer = ResponseStream::from(stream);
    while let Some(piece) = body.next().await {
        let Ok(piece) = piece else { return answer.break_off() };
        if answer.ready().await.is_err() || answer.send(piece).is_err() {
            return;
        }
    }
    answer.end();
}

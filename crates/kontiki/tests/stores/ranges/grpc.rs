//! Single calls of gRPC, with any bytes and any certificate.

use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use kontiki_tls::Connector;
use tokio::net::TcpStream;

use crate::support::PATIENCE;

/// A call whose request has been sent.
pub struct Call {
    body: h2::RecvStream,
    buffer: BytesMut,
    status: Option<String>,
    _request: h2::SendStream<Bytes>,
}

fn status_in(headers: &http::HeaderMap) -> Option<String> {
    let text = |name| {
        headers
            .get(name)
            .map(|value| percent_encoding::percent_decode(value.as_bytes()).decode_utf8_lossy().into_owned())
    };
    Some(format!("status {} {}", text("grpc-status")?, text("grpc-message").unwrap_or_default()))
}

impl Call {
    pub async fn open(
        address: &str,
        tls: Option<&Connector>,
        path: &str,
        headers: &[(&str, &str)],
        message: &[u8],
    ) -> Call {
        let socket = TcpStream::connect(address).await.unwrap();
        let sender = match tls {
            Some(tls) => {
                let stream = tls.connect("127.0.0.1", socket, Duration::from_secs(30)).await.unwrap();
                h2::client::handshake(stream).await.map(|(sender, connection)| (sender, tokio::spawn(connection)))
            }
            None => h2::client::handshake(socket).await.map(|(sender, connection)| (sender, tokio::spawn(connection))),
        };
        let request = http::Request::post(format!("http://{address}{path}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers");
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let (response, mut request) =
            sender.unwrap().0.ready().await.unwrap().send_request(request.body(()).unwrap(), false).unwrap();
        request.send_data([&[0][..], &(message.len() as u32).to_be_bytes(), message].concat().into(), true).unwrap();
        let (head, body) = tokio::time::timeout(PATIENCE, response).await.unwrap().unwrap().into_parts();
        Call { body, buffer: BytesMut::new(), status: status_in(&head.headers), _request: request }
    }

    /// The next message, or else the status.
    pub async fn next(&mut self) -> Result<Bytes, String> {
        loop {
            if let Some(length) = self
                .buffer
                .get(1..5)
                .map(|mut length| length.get_u32() as usize)
                .filter(|length| self.buffer.len() >= 5 + length)
            {
                return Ok(self.buffer.split_to(5 + length).freeze().slice(5..));
            }
            let Some(Ok(data)) = tokio::time::timeout(PATIENCE, self.body.data()).await.unwrap() else { break };
            self.body.flow_control().release_capacity(data.len()).unwrap();
            self.buffer.extend(data);
        }
        let trailers = self.body.trailers().await.ok().flatten();
        Err(self.status.clone().or(trailers.as_ref().and_then(status_in)).unwrap())
    }
}

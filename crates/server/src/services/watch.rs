//! `Watch.Watch`: one stream, many watches.

use kontiki_store::{WatchKind, WatchResponse, block_if};
use tonic::Status;

use crate::grpc::{self, MessageReader, ResponseStream};
use crate::metrics;
use crate::services::watch_session::WatchSession;
use crate::services::watch_wire::{Assembly, parts};
use crate::shared::Server;

/// Encoding more events would delay the other connections of the thread.
const MANY_EVENTS: usize = 65_536;

/// Serves the stream until the client resets it. A client that only ends its requests still receives events.
pub(crate) async fn serve(
    server: &Server,
    counters: &metrics::Call,
    requests: &mut MessageReader,
    responses: &mut ResponseStream,
) -> Result<(), Status> {
    let mut session = WatchSession::new(server);
    let mut out = Assembly::default();
    let mut more_requests = true;
    // A tenant's response is produced only when it can be sent, and so charged, at once.
    let waits_first = server.memory().is_some();
    loop {
        if waits_first {
            responses.ready().await?;
        }
        tokio::select! {
            biased;
            request = requests.next_bytes(), if more_requests && session.accepts_requests() => match request? {
                Some(message) => {
                    counters.received(message.len());
                    Box::pin(session.request(grpc::decode(message)?)).await;
                }
                None => more_requests = false,
            },
            response = session.next() => {
                // This waits for slow clients. Events that happen meanwhile are collected in the store and joined.
                if !waits_first {
                    responses.ready().await?;
                }
                let mut response = Some(response);
                while let Some(ready) = response {
                    session.confirm(&ready)?;
                    let is_long = matches!(&ready.kind, WatchKind::Events(events) if events.len() > MANY_EVENTS);
                    block_if(is_long, || write(server, &session, ready, counters, &mut out))?;
                    response = if out.is_full() { None } else { session.try_next() };
                }
                let full = out.is_full();
                for bytes in out.take() {
                    responses.send(bytes)?;
                }
                if full {
                    tokio::task::yield_now().await; // gives the connection's other calls a turn
                }
            }
            gone = responses.gone() => return Err(gone.into()),
        }
    }
}

/// Also drops the response, which can take as long as encoding it.
fn write(
    server: &Server,
    session: &WatchSession<'_>,
    response: WatchResponse,
    counters: &metrics::Call,
    out: &mut Assembly,
) -> Result<(), Status> {
    let limit = session.fragments(response.watch_id).then_some(server.settings.request_bytes_max);
    for part in parts(|revision| server.header(revision), &response, limit) {
        counters.sent(1, part.write(out)?);
    }
    drop(response);
    Ok(())
}

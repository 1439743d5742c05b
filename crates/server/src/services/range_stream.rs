//! `KV.RangeStream`: a range in chunks, which a client can process as they arrive.
//!
//! A separate task reads the next chunk while the previous one is being sent: at most one chunk waits and one is being
//! read. All chunks show the same revision. If a client accepts nothing for some time, its memory is released for
//! others. If the revision is compacted meanwhile, the stream ends with that error. Only a range with a
//! sort target is in memory as a whole.

use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use kontiki_api::rpc;
use kontiki_kv::{Failure, RangePages, SortOrder, SortTarget};
use prost::Message;
use tokio::sync::mpsc;
use tonic::Status;

use crate::access;
use crate::grpc::{self, MessageReader, ResponseStream};
use crate::memory::footprint::{self, Extent};
use crate::methods::Method;
use crate::services::exchange::only_request;
use crate::services::pair_wire::{Pair, open};
use crate::services::range;
use crate::shared::Server;
use crate::shared::memory::Reservation;
use crate::shared::turns::Turn;
use crate::{convert, errors, metrics};

/// Memory that a stream needs at most, in MiB: a chunk that is read, one that waits, and one that is written.
const WEIGHT: u32 = 4;
/// Number of keys in the first chunk.
const FIRST_CHUNK: usize = 10;
/// Room in front of a chunk for the prefixes with its length.
const ROOM: usize = grpc::PREFIX + 6;

const RANGE_RESPONSE: u32 = 1;
const KVS: u32 = 2;

/// Sends the chunks.
pub(crate) async fn serve(
    server: &Arc<Server>,
    counters: &metrics::Call,
    requests: &mut MessageReader,
    responses: &mut ResponseStream,
) -> Result<(), Status> {
    let request: rpc::RangeRequest = only_request(counters, requests).await?;
    refuse_unsupported(&request)?;
    let pass = access::admit(server, Method::RangeStream, &request).await?;
    let (sender, mut chunks) = mpsc::channel(1);
    server.spawn(pump(Arc::clone(pass.server(server)), request, sender)); // ends when the receiver is dropped
    while let Some(chunk) = chunks.recv().await {
        let chunk = chunk?;
        pass.confirm(server)?;
        responses.ready().await?;
        counters.sent(1, chunk.len());
        server.observe(|call| call.add_bytes(chunk.len()));
        responses.send(chunk)?;
        tokio::task::yield_now().await; // gives the connection's other calls a turn between chunks
    }
    Ok(())
}

/// Reads chunks as fast as they are accepted.
async fn pump(server: Arc<Server>, request: rpc::RangeRequest, chunks: mpsc::Sender<Result<Bytes, Status>>) {
    if let Err(status) = read(&server, request, &chunks).await {
        drop(chunks.send(Err(status)).await); // if this fails, the client is gone
    }
}

async fn read(
    server: &Server,
    request: rpc::RangeRequest,
    chunks: &mpsc::Sender<Result<Bytes, Status>>,
) -> Result<(), Status> {
    let failed = |failure: Failure| server.read_failed(failure);
    let extent = if range::is_in_key_order(&request) { Extent::CHUNKS } else { footprint::of_whole_range(&request) };
    let mut reservation = Reservation::new(extent, 2);
    let mut turn = server.turns.later(WEIGHT);
    // A tenant's turn follows its reservation, or two responses could wait for each other.
    if server.memory().is_none() {
        turn.come().await;
    }
    let request = range::readable(server, request).await?;
    if request.sort_target != SortTarget::Key {
        let whole = range::sorted(server, request, &mut reservation).await?;
        turn.come().await;
        return send_whole(server, whole, &mut turn, chunks).await;
    }
    reservation.take(server).await?;
    turn.come().await;
    let pages = server.store.reader().pages(request).map_err(failed)?;
    let mut source = Chunks::new(pages, server.settings.request_bytes_max);
    loop {
        server.prefetch(&mut source.pages, server.settings.request_bytes_max).await;
        let (mut chunk, goes_on) = server.turns.cold_reads.run_in_own_task(|| source.next()).map_err(failed)?;
        if !goes_on {
            let (more, count) = source.pages.finish().map_err(failed)?;
            let header = Some(server.header(source.pages.revision()));
            let rest = rpc::RangeResponse { header, more, count, kvs: Vec::new() };
            chunk.reserve(rest.encoded_len());
            rest.encode_raw(&mut chunk);
        }
        let Ok(room) = turn.room(chunks.reserve(), || source.pages.release()).await else { return Ok(()) };
        room.send(framed(chunk).map(|chunk| server.charge_sent(chunk)));
        if !goes_on {
            return Ok(());
        }
        if server.memory().is_some() {
            // A tenant's chunk is read only when it can be charged at once, so a stalled stream needs no reservation.
            drop(reservation.room(server, &mut turn, chunks.reserve(), || source.pages.release()).await?);
        }
        tokio::task::yield_now().await;
    }
}

/// Sends a response in chunks of about the largest request. etcd sorts each chunk by itself, but clients expect the chunks
/// together to be the response of `KV.Range`.
async fn send_whole(
    server: &Server,
    mut whole: rpc::RangeResponse,
    turn: &mut Turn,
    chunks: &mpsc::Sender<Result<Bytes, Status>>,
) -> Result<(), Status> {
    let mut kvs = std::mem::take(&mut whole.kvs).into_iter();
    loop {
        let mut chunk = BytesMut::zeroed(ROOM);
        for kv in kvs.by_ref() {
            open(KVS, kv.encoded_len(), &mut chunk);
            kv.encode_raw(&mut chunk);
            if chunk.len() >= server.settings.request_bytes_max {
                break;
            }
        }
        let is_last = kvs.as_slice().is_empty();
        if is_last {
            whole.encode_raw(&mut chunk);
        }
        let Ok(room) = turn.room(chunks.reserve(), || ()).await else { return Ok(()) };
        room.send(framed(chunk).map(|chunk| server.charge_sent(chunk)));
        if is_last {
            return Ok(());
        }
    }
}

/// Refuses what etcd refuses: filters, and an order other than that of the keys. A sort target without an order is
/// accepted.
fn refuse_unsupported(request: &rpc::RangeRequest) -> Result<(), Status> {
    let converted = convert::range_request(request.clone()).map_err(errors::operation)?;
    if !matches!(
        (converted.sort_order, converted.sort_target),
        (SortOrder::None, _) | (SortOrder::Ascend, SortTarget::Key)
    ) {
        return Err(Status::unimplemented("RangeStream does not support custom sort orders"));
    }
    let filters =
        [request.min_mod_revision, request.max_mod_revision, request.min_create_revision, request.max_create_revision];
    if filters.iter().any(|&filter| filter != 0) {
        return Err(Status::unimplemented("RangeStream does not support revision filters"));
    }
    Ok(())
}

/// Splits a range into chunks. The number of keys follows etcd's rule, and a limit in bytes applies whatever the keys
/// contain.
struct Chunks {
    pages: RangePages,
    keys: usize,
    bytes_aim: usize,
}

impl Chunks {
    fn new(pages: RangePages, bytes_aim: usize) -> Chunks {
        Chunks { pages, keys: FIRST_CHUNK, bytes_aim }
    }

    /// The next chunk, with some room in front, and whether there may be more keys. The number of keys doubles while
    /// chunks are smaller than half of the target size, and is halved if they are larger than twice that size. A chunk
    /// is full when it reaches the target.
    fn next(&mut self) -> Result<(BytesMut, bool), Failure> {
        let mut chunk = BytesMut::zeroed(ROOM);
        let goes_on = self.pages.page(self.keys, self.bytes_aim, |found| Pair::from(found).write(KVS, &mut chunk))?;
        let bytes = chunk.len() - ROOM;
        if bytes < self.bytes_aim / 2 {
            self.keys = self.keys.saturating_mul(2);
        } else if bytes > self.bytes_aim * 2 {
            self.keys = (self.keys / 2).max(1);
        }
        Ok((chunk, goes_on))
    }
}

/// Makes a chunk a complete message, by writing the length prefixes into the room in front of it.
fn framed(mut chunk: BytesMut) -> Result<Bytes, Status> {
    let length = chunk.len() - ROOM;
    let mut field = BytesMut::with_capacity(ROOM);
    open(RANGE_RESPONSE, length, &mut field);
    let mut head = BytesMut::with_capacity(ROOM);
    grpc::write_prefix(&mut head, field.len() + length)?;
    head.extend_from_slice(&field);
    let start = ROOM - head.len();
    chunk[start..ROOM].copy_from_slice(&head);
    chunk.advance(start);
    Ok(chunk.freeze())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use kontiki_kv::{Command, KeyRange, Kv, Options, PutRequest, RangeRequest};
    use redb::backends::InMemoryBackend;

    fn filled(keys: usize, value_bytes: usize) -> Kv {
        let mut kv = Kv::open(InMemoryBackend::new(), Options::default()).unwrap();
        for number in 0..keys {
            let value = vec![7; value_bytes].into();
            let put = PutRequest { key: format!("{number:05}").into(), value, ..PutRequest::default() };
            let index = kv.applied().0 + 1;
            kv.batch().apply(index, 1, &Command::Put(put)).unwrap();
        }
        kv
    }

    fn all() -> RangeRequest {
        let range = KeyRange { key: "\0".into(), range_end: "\0".into() };
        RangeRequest { range, ..RangeRequest::default() }
    }

    fn cut(kv: &Kv, bytes_aim: usize) -> Vec<rpc::RangeResponse> {
        let mut chunks = Chunks::new(kv.reader().pages(all()).unwrap(), bytes_aim);
        let mut cut = Vec::new();
        loop {
            let (chunk, goes_on) = chunks.next().unwrap();
            let mut message = framed(chunk).unwrap();
            assert_eq!(message.get_u8(), 0);
            assert_eq!(message.get_u32() as usize, message.len());
            cut.push(rpc::RangeStreamResponse::decode(message).unwrap().range_response.unwrap());
            if !goes_on {
                return cut;
            }
        }
    }

    #[test]
    fn chunks_joined_are_the_whole() {
        for (keys, value_bytes) in [(0, 1), (1, 1), (10, 1), (11, 1), (500, 1), (100, 700), (40, 5000)] {
            let kv = filled(keys, value_bytes);
            let joined: Vec<_> = cut(&kv, 1000).into_iter().flat_map(|chunk| chunk.kvs).collect();
            let (whole, _) = kv.reader().range(&all()).unwrap();
            assert_eq!(joined, convert::key_values(whole.kvs));
        }
    }

    #[test]
    fn sizes_follow_the_bytes() {
        let sizes = |value_bytes, aim| {
            cut(&filled(100, value_bytes), aim).iter().map(|chunk| chunk.kvs.len()).collect::<Vec<_>>()
        };
        assert_eq!(sizes(1, 10_000)[..3], [10, 20, 40]);
        assert_eq!(sizes(5000, 1000)[..5], [1, 1, 1, 1, 1]);
        assert!(sizes(200, 4000).iter().all(|&keys| keys <= 10));
    }
}

//! Ranges whose responses are too large to build in memory. They are sent while they are read. All but the beginning is
//! read twice, first for the length and then for the bytes.
//!
//! gRPC needs a message's length before its first byte, so the first pass adds up lengths and reads no values. The
//! second pass writes one piece after the other, as fast as the client accepts them. Both read the same revision, from
//! data that is kept while the client keeps up. A response holds a few pieces in memory, whatever its total size.

use bytes::{Bytes, BytesMut};
use kontiki_api::kv::KeyValue;
use kontiki_api::rpc::{self, ResponseHeader};
use kontiki_kv::{Failure, Found, RangePages, RangeRequest};
use kontiki_rpc_server::BrokenOff;
use prost::Message;
use serde::Serialize;
use tokio::sync::mpsc;
use tonic::Status;

use crate::grpc::{self, ResponseStream};
use crate::services::pair_wire::{HEADER, KVS, Pair, field_len, open};
use crate::shared::Server;
use crate::shared::memory::Reservation;
use crate::shared::turns::Turn;

/// Memory that a response needs at most, in MiB.
const WEIGHT: u32 = 1;
/// Responses up to this size are built in memory.
const WHOLE_BYTES: usize = 256 * 1024;
/// Bytes that are read next, before the first pass. A range that ends there needs no second pass.
const AHEAD_BYTES: usize = 256 * 1024;
/// Bytes that are read and sent at a time.
const PIECE_BYTES: usize = 256 * 1024;
/// Extra room in a piece, which ends with the key that fills it. The buffer grows if that key's value is longer.
const ROOM_BYTES: usize = 32 * 1024;
/// The same for JSON. A piece is held both as values and as text, which is longer.
const JSON_PIECE_BYTES: usize = 64 * 1024;
/// Number of keys that are read before the task yields.
const KEYS_PER_TURN: usize = 4096;

/// The result of a range.
pub(crate) enum Ranged {
    /// The complete response.
    Whole(rpc::RangeResponse),
    /// A response that is too large to build in memory.
    Long(Box<LongRange>),
}

/// A response that is sent while it is read.
#[derive(Debug)]
pub(crate) struct LongRange {
    pages: RangePages,
    turn: Turn,
    header: ResponseHeader,
    /// Pairs that were read but not sent yet.
    begun: Vec<KeyValue>,
    /// A tenant's memory for the pieces that are being read.
    pub reservation: Reservation,
}

/// Reads a range in the order of its keys: all of it, or only the beginning if it is long.
pub(crate) async fn begin(server: &Server, request: RangeRequest) -> Result<Ranged, Status> {
    let mut waited: Option<Turn> = None;
    loop {
        let mut pages = server.store.reader().pages(request.clone()).map_err(|failure| server.read_failed(failure))?;
        server.prefetch(&mut pages, WHOLE_BYTES + AHEAD_BYTES).await;
        let mut begun = Vec::new();
        let read = || pages.page(usize::MAX, WHOLE_BYTES, |found| begun.push(key_value(found)));
        let goes_on = server.turns.cold_reads.run_in_own_task(read);
        let goes_on = goes_on.map_err(|failure| server.read_failed(failure))?;
        let header = server.header(pages.revision());
        if !goes_on {
            let (more, count) = pages.finish().map_err(|failure| server.read_failed(failure))?;
            return Ok(Ranged::Whole(rpc::RangeResponse { header: Some(header), kvs: begun, more, count }));
        }
        let mut turn = waited.take().unwrap_or_else(|| server.turns.try_begin(WEIGHT));
        if turn.has_come() {
            return Ok(Ranged::Long(Box::new(LongRange {
                pages,
                turn,
                header,
                begun,
                reservation: Reservation::default(),
            })));
        }
        // Release everything while waiting. What is read afterwards is at least as new.
        drop((pages, begun));
        turn.come().await;
        waited = Some(turn);
    }
}

fn key_value(found: Found<'_>) -> KeyValue {
    KeyValue {
        key: Bytes::copy_from_slice(found.key),
        create_revision: found.create_revision,
        mod_revision: found.mod_revision,
        version: found.version,
        value: found.value.clone(),
        lease: found.lease,
    }
}

impl LongRange {
    /// Sends the response as one gRPC message. Returns the number of bytes sent.
    pub(crate) async fn send(mut self, server: &Server, responses: &mut ResponseStream) -> Result<usize, Status> {
        let failed = |failure: Failure| server.read_failed(failure);
        let tail = self.measure().await.map_err(failed)?;
        let total = tail.header_len + tail.kvs_len + tail.rest.encoded_len() as u64;
        let mut buffer = BytesMut::with_capacity(WHOLE_BYTES + AHEAD_BYTES + ROOM_BYTES);
        grpc::write_prefix(&mut buffer, total as usize)?;
        open(HEADER, self.header.encoded_len(), &mut buffer);
        self.header.encode_raw(&mut buffer);
        for kv in std::mem::take(&mut self.begun) {
            Pair::from(&kv).write(KVS, &mut buffer);
        }
        // A tenant's piece is read only when it can be sent, so that a stalled list needs no reservation.
        let waits_first = server.memory().is_some();
        responses.announce(grpc::PREFIX + total as usize);
        let (mut sent, mut ends) = (0, !tail.goes_on);
        loop {
            if ends {
                tail.rest.encode_raw(&mut buffer);
            }
            let piece = std::mem::take(&mut buffer);
            sent += piece.len();
            if !waits_first {
                self.turn.room(responses.ready(), || self.pages.release()).await?;
            }
            responses.send(piece.freeze())?;
            if ends {
                assert_eq!(sent as u64, grpc::PREFIX as u64 + total, "both passes read the same revision");
                return Ok(sent);
            }
            if waits_first {
                self.reservation.room(server, &mut self.turn, responses.ready(), || self.pages.release()).await??;
            }
            tokio::task::yield_now().await;
            server.prefetch(&mut self.pages, PIECE_BYTES).await;
            buffer.reserve(PIECE_BYTES + ROOM_BYTES);
            ends = !server.turns.cold_reads.run_in_own_task(|| self.read(&mut buffer)).map_err(failed)?;
        }
    }

    /// Sends the response as JSON text, in pieces. Returns the number of bytes sent. If it fails, the last piece is an
    /// error.
    pub(crate) async fn send_json(
        self,
        server: &Server,
        pieces: mpsc::Sender<Result<Bytes, BrokenOff>>,
    ) -> Result<usize, Status> {
        let sent = self.json_pieces(server, &pieces).await;
        if sent.is_err() {
            drop(pieces.send(Err(BrokenOff)).await); // if this fails, the client is gone
        }
        sent
    }

    async fn json_pieces(
        mut self,
        server: &Server,
        pieces: &mpsc::Sender<Result<Bytes, BrokenOff>>,
    ) -> Result<usize, Status> {
        let failed = |failure: Failure| server.read_failed(failure);
        let mut buffer = br#"{"header":"#.to_vec();
        put_json(&mut buffer, &self.header)?;
        buffer.extend_from_slice(br#","kvs":["#);
        let mut begun = std::mem::take(&mut self.begun);
        let (mut sent, mut ends) = (0, false);
        loop {
            for (place, kv) in begun.iter().enumerate() {
                if sent > 0 || place > 0 {
                    buffer.push(b',');
                }
                put_json(&mut buffer, kv)?;
            }
            if ends {
                let (more, count) = self.pages.finish().map_err(failed)?;
                buffer.extend_from_slice(if more { br#"],"more":true"# } else { b"]" });
                buffer.extend_from_slice(format!(r#","count":"{count}"}}"#).as_bytes());
            }
            sent += buffer.len();
            let (turn, pages) = (&mut self.turn, &mut self.pages);
            let room = turn.room(pieces.reserve(), || pages.release()).await;
            let room = room.map_err(|_| Status::cancelled("context canceled"))?;
            room.send(Ok(server.charge_sent(std::mem::take(&mut buffer).into())));
            if ends {
                return Ok(sent);
            }
            begun.clear();
            if server.memory().is_some() {
                // As for gRPC. If the client is gone, the next round notices it.
                drop(self.reservation.room(server, &mut self.turn, pieces.reserve(), || self.pages.release()).await?);
            }
            ends =
                !self.pages.page(usize::MAX, JSON_PIECE_BYTES, |found| begun.push(key_value(found))).map_err(failed)?;
            tokio::task::yield_now().await;
        }
    }

    /// Appends a piece. Returns false at the end of the range.
    fn read(&mut self, buffer: &mut BytesMut) -> Result<bool, Failure> {
        self.pages.page(usize::MAX, PIECE_BYTES, |found| Pair::from(found).write(KVS, buffer))
    }

    /// Reads a little further, and adds up the length of all pairs. The rest is read without its values.
    async fn measure(&mut self) -> Result<Tail, Failure> {
        let goes_on = self.pages.page(usize::MAX, AHEAD_BYTES, |found| self.begun.push(key_value(found)))?;
        let header_len = field_len(HEADER, self.header.encoded_len()) as u64;
        let mut kvs_len: u64 = self.begun.iter().map(|kv| field_len(KVS, kv.encoded_len()) as u64).sum();
        let mut lengths = self.pages.lengths();
        let mut unread = goes_on;
        while unread {
            unread = lengths.page(KEYS_PER_TURN, usize::MAX, |found| {
                kvs_len += field_len(KVS, Pair::from(found).encoded_len()) as u64;
            })?;
            tokio::task::yield_now().await;
        }
        let (more, count) = lengths.finish()?;
        let rest = rpc::RangeResponse { more, count, ..rpc::RangeResponse::default() };
        Ok(Tail { header_len, kvs_len, rest, goes_on })
    }
}

fn put_json(text: &mut Vec<u8>, message: &impl Serialize) -> Result<(), Status> {
    let written = serde_json::to_writer(text, message);
    written.map_err(|error| Status::internal(format!("cannot encode the response as JSON: {error}")))
}

/// The lengths of the parts, and the fields after the pairs.
struct Tail {
    header_len: u64,
    kvs_len: u64,
    rest: rpc::RangeResponse,
    /// True if there are pairs that were not read with their values yet.
    goes_on: bool,
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use kontiki_kv::{Command, KeyRange, Kv, Options, PutRequest};
    use redb::backends::InMemoryBackend;

    use super::*;
    use crate::convert;
    use crate::shared::turns::Turns;

    #[tokio::test]
    async fn the_length_is_known_wherever_the_range_ends() {
        let mut kv = Kv::open(InMemoryBackend::new(), Options::default()).unwrap();
        for number in 0..200 {
            let put =
                PutRequest { key: format!("{number:03}").into(), value: vec![7; 4000].into(), ..PutRequest::default() };
            kv.batch().apply(number + 1, 1, &Command::Put(put)).unwrap();
        }
        let range = KeyRange { key: "\0".into(), range_end: "\0".into() };
        // 66 keys are read at first, and another 66 before the lengths.
        for (limit, min_mod_revision, goes_on) in [(100, 0, false), (131, 9, false), (150, 0, true), (0, 0, true)] {
            let request = RangeRequest { range: range.clone(), limit, min_mod_revision, ..RangeRequest::default() };
            let (whole, _) = kv.reader().range(&request).unwrap();
            let whole = convert::range_response(ResponseHeader::default(), whole);
            let (mut pages, mut begun) = (kv.reader().pages(request).unwrap(), Vec::new());
            assert!(pages.page(usize::MAX, WHOLE_BYTES, |found| begun.push(key_value(found))).unwrap());
            let turn = Turns::default().try_begin(WEIGHT);
            let mut long = LongRange {
                pages,
                turn,
                header: ResponseHeader::default(),
                begun,
                reservation: Reservation::default(),
            };
            let tail = long.measure().await.unwrap();
            assert_eq!(tail.goes_on, goes_on, "{limit}");
            assert_eq!((tail.rest.more, tail.rest.count), (whole.more, 200));
            let length = tail.header_len + tail.kvs_len + tail.rest.encoded_len() as u64;
            assert_eq!(length, whole.encoded_len() as u64, "{limit}");
        }
    }
}

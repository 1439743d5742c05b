//! Encodes the store's shared events for watch responses, as bytes or as messages.
//!
//! An event is sent to many watchers with the same bytes, so it is encoded only once. A response then consists of a few
//! bytes of its own and those of its events.

use bytes::{Bytes, BytesMut};
use kontiki_api::rpc::{self, ResponseHeader};
use kontiki_kv::{Event, KeyValue};
use kontiki_store::{SharedEvent, WatchKind, WatchResponse};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len};
use tonic::Status;

use crate::convert;
use crate::grpc::write_prefix;
use crate::services::pair_wire::{Pair, field_len, open};

/// One message of a response: all of it, or a fragment with some of the events.
pub(crate) struct Part<'a> {
    /// The message without its events.
    pub(crate) frame: rpc::WatchResponse,
    /// The events.
    pub(crate) events: &'a [SharedEvent],
    /// True if events show the previous value.
    pub(crate) prev_kv: bool,
}

/// The messages of a response. There is only one, unless it is larger than `part_bytes_max` and the client accepts
/// fragments.
pub(crate) fn parts(
    header: impl Fn(i64) -> ResponseHeader,
    response: &WatchResponse,
    part_bytes_max: Option<usize>,
) -> Vec<Part<'_>> {
    let frame = frame(header, response);
    let prev_kv = response.prev_kv;
    let WatchKind::Events(events) = &response.kind else {
        return vec![Part { frame, events: &[], prev_kv }];
    };
    let mut parts = Vec::with_capacity(1);
    let mut rest = events.as_slice();
    while let Some(limit) = part_bytes_max {
        let fitting = fitting(frame.encoded_len(), rest, prev_kv, limit);
        if fitting == rest.len() {
            break;
        }
        let (events, behind) = rest.split_at(fitting);
        parts.push(Part { frame: rpc::WatchResponse { fragment: true, ..frame.clone() }, events, prev_kv });
        rest = behind;
    }
    parts.push(Part { frame, events: rest, prev_kv });
    parts
}

/// The number of events, at least one, that stay below the limit together.
fn fitting(mut bytes: usize, events: &[SharedEvent], prev_kv: bool, limit: usize) -> usize {
    for (count, event) in events.iter().enumerate() {
        bytes += wire_len(event, prev_kv);
        if bytes >= limit && count > 0 {
            return count;
        }
    }
    events.len()
}

/// A response without its events.
fn frame(header: impl Fn(i64) -> ResponseHeader, response: &WatchResponse) -> rpc::WatchResponse {
    let mut frame = rpc::WatchResponse {
        header: Some(header(response.revision)),
        watch_id: response.watch_id,
        ..rpc::WatchResponse::default()
    };
    match &response.kind {
        WatchKind::Created => frame.created = true,
        WatchKind::Rejected(reason) => {
            frame.created = true;
            frame.canceled = true;
            frame.cancel_reason.clone_from(reason);
        }
        WatchKind::Canceled { compact_revision } => {
            frame.canceled = true;
            frame.compact_revision = *compact_revision;
            if *compact_revision > 0 {
                frame.header = Some(header(0));
            }
        }
        WatchKind::Events(_) | WatchKind::Progress => {}
    }
    frame
}

const EVENTS: u32 = 11;
const EVENT_TYPE: u32 = 1;
const EVENT_KV: u32 = 2;
const EVENT_PREV_KV: u32 = 3;

impl Part<'_> {
    /// The message for JSON.
    pub(crate) fn message(&self) -> rpc::WatchResponse {
        let events = self.events.iter().map(|event| convert::event(event, self.prev_kv)).collect();
        rpc::WatchResponse { events, ..self.frame.clone() }
    }

    /// Appends the message with gRPC's prefix. Returns its length.
    ///
    /// # Errors
    /// If the message is longer than clients accept.
    pub(crate) fn write(&self, out: &mut Assembly) -> Result<usize, Status> {
        let events: usize = self.events.iter().map(|event| wire_len(event, self.prev_kv)).sum();
        let length = self.frame.encoded_len() + events;
        out.buffer.reserve(crate::grpc::PREFIX + length.min(FRAME_BYTES));
        write_prefix(&mut out.buffer, length)?;
        self.frame.encode_raw(&mut out.buffer);
        for event in self.events {
            match event.encoded(self.prev_kv, |event| encoded(event, self.prev_kv)) {
                Some(bytes) => out.put(bytes),
                None => write_event(event, self.prev_kv, &mut out.buffer),
            }
        }
        Ok(crate::grpc::PREFIX + length)
    }
}

/// Responses are collected up to this size before they are sent.
pub(crate) const FRAME_BYTES: usize = 64 * 1024;
/// Events of at least this size are not copied: all responses share their memory.
const SHARED_BYTES: usize = 4 * 1024;

/// Bytes that are about to be sent: small pieces are copied together, large ones are shared.
#[derive(Debug, Default)]
pub(crate) struct Assembly {
    buffer: BytesMut,
    ready: Vec<Bytes>,
    ready_bytes: usize,
}

impl Assembly {
    fn put(&mut self, bytes: &Bytes) {
        if bytes.len() < SHARED_BYTES {
            self.buffer.extend_from_slice(bytes);
            return;
        }
        self.turn();
        self.ready_bytes += bytes.len();
        self.ready.push(bytes.clone());
    }

    fn turn(&mut self) {
        if !self.buffer.is_empty() {
            self.ready_bytes += self.buffer.len();
            self.ready.push(self.buffer.split().freeze());
        }
    }

    /// True if there is enough to send.
    pub(crate) fn is_full(&self) -> bool {
        self.ready_bytes + self.buffer.len() >= FRAME_BYTES
    }

    /// Takes all bytes, in order.
    pub(crate) fn take(&mut self) -> std::vec::Drain<'_, Bytes> {
        // The buffer goes with its last bytes, so that an idle stream keeps none.
        let last = std::mem::take(&mut self.buffer);
        if !last.is_empty() {
            self.ready.push(last.freeze());
        }
        self.ready_bytes = 0;
        self.ready.drain(..)
    }
}

/// Length of an event as a field of the response.
fn wire_len(event: &SharedEvent, prev_kv: bool) -> usize {
    match event.encoded(prev_kv, |event| encoded(event, prev_kv)) {
        Some(bytes) => bytes.len(),
        None => field_len(EVENTS, event_len(event, prev_kv)),
    }
}

/// An event as a field of the response, shared by all watchers.
fn encoded(event: &Event, prev_kv: bool) -> Bytes {
    let mut buffer = BytesMut::with_capacity(field_len(EVENTS, event_len(event, prev_kv)));
    write_event(event, prev_kv, &mut buffer);
    buffer.freeze()
}

fn event_len(event: &Event, prev_kv: bool) -> usize {
    let kind = match convert::event_type(event.kind) {
        0 => 0,
        number => key_len(EVENT_TYPE) + encoded_len_varint(number as u64),
    };
    kind + field_len(EVENT_KV, Pair::from(&event.kv).encoded_len())
        + shown(event, prev_kv).map_or(0, |prev| field_len(EVENT_PREV_KV, Pair::from(prev).encoded_len()))
}

fn shown(event: &Event, prev_kv: bool) -> Option<&KeyValue> {
    event.prev_kv.as_ref().filter(|_| prev_kv)
}

fn write_event(event: &Event, prev_kv: bool, buffer: &mut BytesMut) {
    open(EVENTS, event_len(event, prev_kv), buffer);
    let kind = convert::event_type(event.kind);
    if kind != 0 {
        encode_key(EVENT_TYPE, WireType::Varint, buffer);
        encode_varint(kind as u64, buffer);
    }
    Pair::from(&event.kv).write(EVENT_KV, buffer);
    if let Some(prev) = shown(event, prev_kv) {
        Pair::from(prev).write(EVENT_PREV_KV, buffer);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use kontiki_kv::EventKind;

    fn event(number: i64, kind: EventKind) -> SharedEvent {
        let kv = |value: &'static str| KeyValue {
            key: format!("key{number}").into(),
            value: value.into(),
            create_revision: 2,
            mod_revision: number << 40,
            version: number,
            lease: -number,
        };
        SharedEvent::from(match kind {
            EventKind::Put => Event { kind, kv: kv("now"), prev_kv: Some(kv("before")) },
            EventKind::Delete => Event {
                kind,
                kv: KeyValue { key: "gone".into(), mod_revision: 5, ..KeyValue::default() },
                prev_kv: None,
            },
        })
    }

    fn header(revision: i64) -> ResponseHeader {
        ResponseHeader { cluster_id: u64::MAX, member_id: 7, revision, raft_term: 3 }
    }

    fn bytes(part: &Part<'_>) -> Vec<u8> {
        let mut out = Assembly::default();
        let length = part.write(&mut out).unwrap();
        let bytes = out.take().collect::<Vec<_>>().concat();
        assert_eq!(bytes.len(), length);
        bytes
    }

    /// The same events, not shared with anybody.
    fn unshared(kind: &WatchKind) -> WatchKind {
        match kind {
            WatchKind::Events(events) => {
                WatchKind::Events(events.iter().map(|event| SharedEvent::from(Event::clone(event))).collect())
            }
            other => other.clone(),
        }
    }

    #[test]
    fn bytes_are_those_of_the_message() {
        let mut large = Event::clone(&event(4, EventKind::Put));
        large.kv.value = vec![7; SHARED_BYTES].into();
        let mut events = vec![event(1, EventKind::Put), event(2, EventKind::Delete), event(3, EventKind::Put)];
        events.insert(1, large.into());
        for prev_kv in [false, true] {
            for kind in [
                WatchKind::Created,
                WatchKind::Rejected("no".into()),
                WatchKind::Progress,
                WatchKind::Canceled { compact_revision: 9 },
                WatchKind::Events(events.clone()),
            ] {
                let response = WatchResponse { watch_id: -1, revision: 12, prev_kv, kind };
                let parts = parts(header, &response, None);
                assert_eq!(parts.len(), 1);
                assert_eq!(bytes(&parts[0]), crate::grpc::encode(&parts[0].message()).unwrap());
                let alone = WatchResponse { kind: unshared(&response.kind), ..response.clone() };
                let parts = super::parts(header, &alone, None);
                assert_eq!(bytes(&parts[0]), crate::grpc::encode(&parts[0].message()).unwrap(), "without sharing");
            }
        }
    }

    #[test]
    fn a_compacted_watch_shows_no_revision() {
        let kind = WatchKind::Canceled { compact_revision: 9 };
        let response = WatchResponse { watch_id: 4, revision: 12, prev_kv: false, kind };
        let message = parts(header, &response, None)[0].message();
        assert_eq!(message.header.unwrap().revision, 0);
        assert_eq!((message.canceled, message.compact_revision, message.cancel_reason.as_str()), (true, 9, ""));
    }

    #[test]
    fn large_answers_come_in_parts_where_the_client_takes_them() {
        let events: Vec<_> = (1..=10).map(|number| event(number, EventKind::Put)).collect();
        let response = WatchResponse { watch_id: 1, revision: 12, prev_kv: true, kind: WatchKind::Events(events) };
        let whole = parts(header, &response, None)[0].message();
        for limit in [1, 200, 400, whole.encoded_len() + 1] {
            let parts = parts(header, &response, Some(limit));
            let (last, others) = parts.split_last().unwrap();
            assert!(others.iter().all(|part| part.frame.fragment) && !last.frame.fragment);
            assert!(parts.iter().all(|part| part.events.len() == 1 || part.message().encoded_len() < limit));
            let joined: Vec<_> = parts.iter().flat_map(|part| part.message().events).collect();
            assert_eq!(joined, whole.events, "limit {limit}");
        }
    }
}

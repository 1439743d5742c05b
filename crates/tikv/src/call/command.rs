//! One request in the stream `BatchCommands`: a message with one field, whose number selects the method.

use std::sync::Arc;

use bytes::Bytes;
use prost::{Message, decode_length_delimiter as read_number, length_delimiter_len as number_bytes};
use tonic::Code;

use crate::access::Caller;
use crate::convert;
use crate::grpc::{Charge, Frame};
use crate::method::Method;
use crate::services;
use crate::shared::{Server, Share};

/// The type of a field that holds a message, in the lowest three bits of its key.
const DELIMITED: usize = 2;
const COPROCESSOR: usize = 22;
const HEALTH_FEEDBACK: usize = 39;
/// A request that only tests the stream. Its response repeats its first field.
const EMPTY: usize = 255;

/// A request of the stream.
pub(super) struct Command {
    pub(super) id: u64,
    pub(super) message: Bytes,
    /// The memory of the batch in which it came.
    pub(super) charge: Option<Arc<Charge>>,
}

/// The response to a command.
pub(super) struct Answered {
    pub(super) id: u64,
    /// The number of the field, and its content. Without it, the Go client treats this one request like a broken
    /// connection: it does not know whether a write has happened. No error of a region has that meaning.
    field: Option<(usize, Frame)>,
}

fn method(field: usize) -> Option<Method> {
    Some(match field {
        1 => Method::KvGet,
        2 => Method::KvScan,
        3 => Method::KvPrewrite,
        4 => Method::KvCommit,
        6 => Method::KvCleanup,
        7 => Method::KvBatchGet,
        8 => Method::KvBatchRollback,
        9 => Method::KvScanLock,
        10 => Method::KvResolveLock,
        11 => Method::KvGC,
        12 => Method::KvDeleteRange,
        13 => Method::RawGet,
        14 => Method::RawBatchGet,
        15 => Method::RawPut,
        16 => Method::RawBatchPut,
        17 => Method::RawDelete,
        18 => Method::RawBatchDelete,
        19 => Method::RawScan,
        20 => Method::RawDeleteRange,
        21 => Method::RawBatchScan,
        23 => Method::KvPessimisticLock,
        24 => Method::KVPessimisticRollback,
        25 => Method::KvCheckTxnStatus,
        26 => Method::KvTxnHeartBeat,
        33 => Method::KvCheckSecondaryLocks,
        HEALTH_FEEDBACK => Method::GetHealthFeedback,
        40 => Method::BroadcastTxnStatus,
        _ => return None,
    })
}

/// Carries out a command. The memory of its message stays charged until then.
pub(super) async fn run(server: &Server, share: &Share, caller: &Caller, command: Command) -> Answered {
    let Command { id, message, charge: _charge } = command;
    let Some((field, request)) = open(message) else { return Answered { id, field: None } };
    let result = match method(field) {
        Some(method) => services::answer(server, share, caller, method, request).await,
        // A bare number is encoded like a message that has it as its first field.
        None if field == EMPTY => Ok(Frame::of(&u64::decode(request).unwrap_or_default())),
        None => Err(services::unsupported(&format!("command {field} of BatchCommands"))),
    };
    let frame = match result {
        Ok(frame) => Some(frame),
        // After a refusal, the client would not try another store.
        Err(status) if matches!(status.code(), Code::Unknown | Code::Unavailable) => None,
        Err(status) => Some(refusal(field, status.message())),
    };
    Answered { id, field: frame.map(|frame| (field, frame)) }
}

/// The number and the content of the only field.
fn open(mut command: Bytes) -> Option<(usize, Bytes)> {
    let key = read_number(&mut command).ok()?;
    let length = read_number(&mut command).ok()?;
    (key & 7 == DELIMITED && key >> 3 > 0 && length == command.len()).then_some((key >> 3, command))
}

/// A response that makes the client give up. All responses but one begin with their error of the region.
fn refusal(field: usize, text: &str) -> Frame {
    let error = convert::final_error(text.to_owned());
    let mut frame = Frame::with_capacity(text.len() + 16);
    append_head(frame.buffer(), if field == COPROCESSOR { 2 } else { 1 }, error.encoded_len());
    error.encode(frame.buffer()).expect("a vector grows");
    frame
}

/// Appends what precedes the content of a field.
fn append_head(out: &mut Vec<u8>, field: usize, length: usize) {
    for number in [field << 3 | DELIMITED, length] {
        prost::encode_length_delimiter(number, out).expect("a vector grows");
    }
}

impl Answered {
    pub(super) fn is_health_feedback(&self) -> bool {
        matches!(self.field, Some((HEALTH_FEEDBACK, _)))
    }

    /// What it adds to a message at most, with its ID.
    pub(super) fn bytes_max(&self) -> usize {
        self.field.as_ref().map_or(0, |(_, frame)| frame.message().len()) + 32
    }

    /// Appends it as one of the `responses` of a `BatchCommandsResponse`.
    pub(super) fn append_to(self, batch: &mut Frame) {
        if let Some(content) = self.append_head_to(batch) {
            batch.buffer().extend_from_slice(content.message());
            batch.inherit(content);
        }
    }

    /// The same without the content, which is returned and must follow.
    pub(super) fn append_head_to(self, batch: &mut Frame) -> Option<Frame> {
        let out = batch.buffer();
        let Some((field, content)) = self.field else {
            append_head(out, 1, 0);
            return None;
        };
        let length = content.message().len();
        append_head(out, 1, number_bytes(field << 3) + number_bytes(length) + length);
        append_head(out, field, length);
        Some(content)
    }
}

#[cfg(test)]
mod tests {
    use kontiki_tikv_api::tikvpb::BatchCommandsResponse;

    use super::*;

    #[test]
    fn responses_are_what_the_generated_code_reads() {
        let long = "x".repeat(300);
        let mut out = Frame::with_capacity(0);
        for field in [Some((1, Frame::of(&7_u64))), None, Some((EMPTY, Frame::of(&long)))] {
            Answered { id: 0, field }.append_to(&mut out);
        }
        let responses = BatchCommandsResponse::decode(out.message()).unwrap().responses;
        let opened: Vec<_> = responses.iter().cloned().map(open).collect();
        assert_eq!(opened, [Some((1, 7_u64.encode_to_vec().into())), None, Some((EMPTY, long.encode_to_vec().into()))]);
        assert!(responses[1].is_empty());
    }
}

//! The messages with which members ask each other about their levels. `docs/internals/formats/peer.md` has the layout.

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use kontiki_raft::NodeId;
use kontiki_transport::Frame;

use super::order::{Level, LevelRecord, read_bytes, write_bytes};
use crate::split_brain::control_message::PROCESS;

/// The first bytes of a message. Releases without levels ignore a Forward frame that begins like this.
const TAG: &[u8] = b"levels01";
const HAS_QUESTION: u8 = 1;
const HAS_ANSWER: u8 = 2;
/// A longer name of a release is malformed.
const RELEASE_BYTES_MAX: usize = 64;

/// Identifies a question. The answer repeats it, so the asker knows how old the answer can be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Question {
    pub boot: u64,
    /// The asker's clock. No two questions of a process have the same time.
    pub asked_at: Duration,
}

/// What a member says about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Announcement {
    pub release: String,
    pub is_held: bool,
    pub supported: Level,
    pub offered: Level,
    pub record: LevelRecord,
    /// The members that it knows, including itself, in ascending order.
    pub members: Vec<NodeId>,
    /// Its wall clock, or zero if it does not tell.
    pub time_of_day_ms: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Message {
    pub question: Option<Question>,
    pub answer: Option<(Question, Announcement)>,
}

impl Question {
    fn write(self, out: &mut Vec<u8>) {
        out.put_u64_le(self.boot);
        out.put_u64_le(u64::try_from(self.asked_at.as_nanos()).unwrap_or(u64::MAX));
    }

    fn read(bytes: &mut &[u8]) -> Option<Question> {
        let boot = bytes.try_get_u64_le().ok()?;
        Some(Question { boot, asked_at: Duration::from_nanos(bytes.try_get_u64_le().ok()?) })
    }
}

impl Announcement {
    fn write(&self, out: &mut Vec<u8>) {
        write_bytes(out, self.release.as_bytes());
        out.put_u8(u8::from(self.is_held));
        self.supported.write(out);
        self.offered.write(out);
        out.extend(self.record.encode());
        out.put_u32_le(self.members.len() as u32);
        self.members.iter().for_each(|member| out.put_u64_le(member.0));
        out.put_u64_le(self.time_of_day_ms);
    }

    fn read(bytes: &mut &[u8]) -> Option<Announcement> {
        // The release appears in messages, metrics and web pages.
        let is_plain = |name: &&[u8]| name.len() <= RELEASE_BYTES_MAX && name.iter().all(u8::is_ascii_graphic);
        let release = String::from_utf8(read_bytes(bytes).filter(is_plain)?.to_vec()).ok()?;
        let is_held = bytes.try_get_u8().ok()? != 0;
        let supported = Level::read(bytes)?;
        let offered = Level::read(bytes)?;
        let record = LevelRecord::read(bytes)?;
        let mut members = Vec::new();
        for _ in 0..bytes.try_get_u32_le().ok()? {
            members.push(NodeId(bytes.try_get_u64_le().ok()?));
        }
        let time_of_day_ms = bytes.try_get_u64_le().ok()?;
        members.is_sorted().then_some(Announcement {
            release,
            is_held,
            supported,
            offered,
            record,
            members,
            time_of_day_ms,
        })
    }
}

impl Message {
    pub fn frame(&self) -> Frame {
        let mut out = TAG.to_vec();
        out.put_u8(self.question.map_or(0, |_| HAS_QUESTION) | self.answer.as_ref().map_or(0, |_| HAS_ANSWER));
        if let Some(question) = self.question {
            question.write(&mut out);
        }
        if let Some((question, announcement)) = &self.answer {
            question.write(&mut out);
            announcement.write(&mut out);
        }
        Frame::Forward { group: PROCESS, payloads: vec![Bytes::from(out)] }
    }

    /// `None` if the payload is not such a message, or is malformed. Later releases may append fields.
    pub fn decode(payload: &[u8]) -> Option<Message> {
        let bytes = &mut payload.strip_prefix(TAG)?;
        let parts = bytes.try_get_u8().ok()?;
        let mut message = Message::default();
        if parts & HAS_QUESTION != 0 {
            message.question = Some(Question::read(bytes)?);
        }
        if parts & HAS_ANSWER != 0 {
            message.answer = Some((Question::read(bytes)?, Announcement::read(bytes)?));
        }
        Some(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::forwarded::Header;

    fn payload(message: &Message) -> Bytes {
        let Frame::Forward { mut payloads, .. } = message.frame() else { unreachable!() };
        payloads.remove(0)
    }

    #[test]
    fn a_message_has_the_documented_bytes_and_no_part_of_it_is_valid() {
        let question = Question { boot: 7, asked_at: Duration::from_nanos(9) };
        let announcement = Announcement {
            release: "1".to_owned(),
            is_held: true,
            supported: Level { number: 4, application: "a".into() },
            offered: Level::number(3),
            record: LevelRecord { promised: Level::number(2), committed: Level::number(1) },
            members: vec![NodeId(5)],
            time_of_day_ms: 6,
        };
        let message = Message { question: Some(question), answer: Some((question, announcement)) };
        let bytes = payload(&message);
        let expected = [
            &b"levels01\x03"[..],
            &b"\x07\0\0\0\0\0\0\0\x09\0\0\0\0\0\0\0".repeat(2),
            b"\x01\0\0\x001\x01\x04\0\0\0\x01\0\0\0a\x03\0\0\0\0\0\0\0",
            b"\x02\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x01\0\0\0\x05\0\0\0\0\0\0\0",
            b"\x06\0\0\0\0\0\0\0",
        ];
        assert_eq!(bytes, expected.concat());
        assert_eq!(Message::decode(&[&bytes[..], b"a later field"].concat()), Some(message));
        for length in 0..bytes.len() {
            assert_eq!(Message::decode(&bytes[..length]), None, "{length} bytes");
        }
        assert_eq!(Header::decode(&bytes), None, "a release without levels must ignore it");
    }
}

//! The control messages that processes exchange about quiesced groups. Every beat is such a message, usually with empty
//! lists.
//!
//! All numbers are little-endian `u64`s: first [`VERSION`] and the five scalar fields, then each list as its length
//! followed by its elements.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kontiki_raft::{GroupId, Term};

use crate::quiescence::{Offer, Reign};

/// Messages of other versions are ignored, so groups shared with such a process do not quiesce.
const VERSION: u64 = 2;

/// A control message from one process to another.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ControlMessage {
    /// Identifies this run of the sender.
    pub boot: u64,
    /// Sequence number among this run's messages to the receiver.
    pub number: u64,
    /// The run of the receiver that the sender has heard, or zero.
    pub known: u64,
    /// How many leaderships the receiver has given up, as far as the sender knows.
    pub received: u64,
    /// How many leaderships the sender has given up before those in the list.
    pub sent: u64,
    /// The sender no longer leads these groups, or no longer relies on the receiver in them.
    pub given_up: Vec<Reign>,
    /// The sender leads these groups, and asks the receiver to rely on it.
    pub offers: Vec<Offer>,
    /// The sender relies on the receiver.
    pub agreed: Vec<Offer>,
}

impl ControlMessage {
    pub fn encode(&self) -> Bytes {
        let elements = 2 * self.given_up.len() + 3 * (self.offers.len() + self.agreed.len());
        let mut out = BytesMut::with_capacity(8 * (9 + elements));
        for value in [VERSION, self.boot, self.number, self.known, self.received, self.sent] {
            out.put_u64_le(value);
        }
        let reign = |out: &mut BytesMut, reign: &Reign| {
            out.put_u64_le(reign.group.0);
            out.put_u64_le(reign.term.0);
        };
        out.put_u64_le(self.given_up.len() as u64);
        self.given_up.iter().for_each(|given_up| reign(&mut out, given_up));
        for offers in [&self.offers, &self.agreed] {
            out.put_u64_le(offers.len() as u64);
            for offer in offers {
                reign(&mut out, &offer.reign);
                out.put_u64_le(offer.number);
            }
        }
        out.freeze()
    }

    /// `None` if the bytes are not a control message of this version.
    pub fn decode(bytes: &Bytes) -> Option<ControlMessage> {
        let mut rest = bytes.clone();
        let mut next = || rest.try_get_u64_le().ok();
        if next()? != VERSION {
            return None;
        }
        let (boot, number, known, received, sent) = (next()?, next()?, next()?, next()?, next()?);
        let reign =
            |next: &mut dyn FnMut() -> Option<u64>| Some(Reign { group: GroupId(next()?), term: Term(next()?) });
        let offer = |next: &mut dyn FnMut() -> Option<u64>| Some(Offer { reign: reign(next)?, number: next()? });
        let given_up = (0..next()?).map(|_| reign(&mut next)).collect::<Option<_>>()?;
        let offers = (0..next()?).map(|_| offer(&mut next)).collect::<Option<_>>()?;
        let agreed = (0..next()?).map(|_| offer(&mut next)).collect::<Option<_>>()?;
        Some(ControlMessage { boot, number, known, received, sent, given_up, offers, agreed })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_control_message_arrives_as_it_was_written() {
        let reign = |number| Reign { group: GroupId(number), term: Term(number + 1) };
        let offer = |number| Offer { reign: reign(number), number: number + 2 };
        let message = ControlMessage {
            boot: 1,
            number: 11,
            known: 2,
            received: 3,
            sent: 4,
            given_up: vec![reign(5), reign(6)],
            offers: vec![offer(7)],
            agreed: vec![offer(8), offer(9), offer(10)],
        };
        let bytes = message.encode();
        assert_eq!(ControlMessage::decode(&bytes), Some(message));
        assert!((0..bytes.len()).all(|end| ControlMessage::decode(&bytes.slice(..end)).is_none()), "a part is no note");
        assert_eq!(ControlMessage::decode(&ControlMessage::default().encode()), Some(ControlMessage::default()));
        assert_eq!(ControlMessage::decode(&Bytes::from_static(&[9; 64])), None, "another version");
        let endless = [&VERSION.to_le_bytes()[..], &[0; 40], &[255; 16]].concat();
        assert_eq!(ControlMessage::decode(&endless.into()), None, "a length without elements");
    }
}

//! What a checkpoint has before the state machine's own bytes: the timeline, if there is one, and the sessions.

use std::io::{self, Read};

use crate::sessions::Sessions;
use crate::timeline::Timeline;

/// In the place of the number of session slots.
const HAS_TIMELINE: [u8; 8] = [0xff; 8];
/// A length of one, and the version. Earlier releases read this as a malformed session, so they refuse to start. A new
/// kind of head would make them discard the checkpoint as corrupt.
const VERSION: [u8; 9] = [1, 0, 0, 0, 0, 0, 0, 0, 2];

pub struct Preamble {
    pub timeline: Option<Timeline>,
    pub sessions: Sessions,
}

pub fn encode(timeline: Option<&Timeline>, sessions: &Sessions) -> Vec<u8> {
    let Some(timeline) = timeline.map(Timeline::encode) else { return sessions.encode() };
    [&HAS_TIMELINE[..], &VERSION, &(timeline.len() as u64).to_le_bytes(), &timeline, &sessions.encode()].concat()
}

pub fn read(from: &mut dyn Read) -> io::Result<Preamble> {
    let first = read_array(from)?;
    if first != HAS_TIMELINE {
        return Ok(Preamble { timeline: None, sessions: Sessions::read(&mut first.chain(from))? });
    }
    if read_array(from)? != VERSION {
        return Err(io::Error::other("the snapshot was written by a newer version of kontiki-embed"));
    }
    let length = u64::from_le_bytes(read_array(from)?);
    let mut bytes = Vec::new();
    from.take(length).read_to_end(&mut bytes)?;
    let timeline = Timeline::decode(&bytes).ok_or_else(|| io::Error::other("the group's timeline is malformed"))?;
    Ok(Preamble { timeline: Some(timeline), sessions: Sessions::read(from)? })
}

fn read_array<const N: usize>(from: &mut dyn Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    from.read_exact(&mut bytes)?;
    Ok(bytes)
}

//! The links between members: which are cut, how good they are, and the connections that use them.
//!
//! Two running members have a connection. It delivers the frames of each class in order and at most once, unless a
//! fault changes that. A connection ends with a process or by a reset. Then all frames in transit are lost.

use std::time::Duration;

use kontiki_raft::NodeId;
use kontiki_transport::{Class, Frame};
use kontiki_world::Random;

use crate::quality::{Quality, strikes};

/// After a cut of this length the connection has ended.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(3);

/// The link from one member to another.
#[derive(Clone, Debug, Default)]
struct Link {
    /// The time of the cut, if the link is cut.
    cut: Option<Duration>,
    quality: Option<Quality>,
    /// The arrival of the last frame of each class.
    last: [Duration; 2],
    /// This many frames will still be damaged.
    damage: u32,
    /// Frames that are sent before this time arrive at this time.
    stalled_until: Duration,
}

/// When a frame arrives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Delivery {
    /// The arrival. `None` if the frame is lost.
    pub at: Option<Duration>,
    /// The arrival of a second copy.
    pub again: Option<Duration>,
    /// True if the frame arrives very late, even after its connection has ended.
    pub parked: bool,
    /// True if the frame is damaged.
    pub damaged: bool,
}

/// All links.
#[derive(Debug)]
pub(super) struct Network {
    members: usize,
    links: Vec<Link>,
    /// Number of connections so far between two members.
    connections: Vec<u64>,
    base: Quality,
    usual: Quality,
    pub random: Random,
}

impl Network {
    pub fn new(members: usize, base: Quality, random: Random) -> Network {
        let links = vec![Link::default(); members * members];
        Network { members, links, connections: vec![0; members * members], base, usual: base, random }
    }

    fn place(&self, from: NodeId, to: NodeId) -> usize {
        (from.0 as usize - 1) * self.members + to.0 as usize - 1
    }

    pub fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.links[self.place(from, to)].cut.is_some()
    }

    /// True if a connection can be established.
    pub fn can_connect(&self, one: NodeId, other: NodeId) -> bool {
        !self.is_cut(one, other) && !self.is_cut(other, one)
    }

    pub fn cut(&mut self, from: NodeId, to: NodeId, now: Duration) {
        let place = self.place(from, to);
        self.links[place].cut.get_or_insert(now);
    }

    /// Ends a cut. True if the connection has ended because of it and can be established again.
    pub fn join(&mut self, from: NodeId, to: NodeId, now: Duration) -> bool {
        let place = self.place(from, to);
        let since = self.links[place].cut.take();
        since.is_some_and(|since| now - since > CONNECTION_TIMEOUT) && !self.is_cut(to, from)
    }

    pub fn set_quality(&mut self, from: NodeId, to: NodeId, quality: Quality) {
        let place = self.place(from, to);
        self.links[place].quality = Some(quality);
    }

    pub fn quality(&self, from: NodeId, to: NodeId) -> Quality {
        self.links[self.place(from, to)].quality.unwrap_or(self.base)
    }

    pub fn set_all(&mut self, quality: Quality) {
        self.base = quality;
        self.links.iter_mut().for_each(|link| link.quality = None);
    }

    /// Makes all links as good as at the beginning of the run.
    pub fn restore(&mut self) {
        self.set_all(self.usual);
        for link in &mut self.links {
            (link.damage, link.stalled_until) = (0, Duration::ZERO);
        }
    }

    pub fn damage(&mut self, from: NodeId, to: NodeId, frames: u32) {
        let place = self.place(from, to);
        self.links[place].damage += frames;
    }

    /// Holds back everything that is sent before `until`. It arrives then, in order.
    pub fn stall(&mut self, from: NodeId, to: NodeId, until: Duration) {
        let place = self.place(from, to);
        self.links[place].stalled_until = until;
    }

    /// True if the link is as good as at the beginning of the run.
    pub fn is_sound(&self, now: Duration, from: NodeId, to: NodeId) -> bool {
        let link = &self.links[self.place(from, to)];
        link.cut.is_none() && link.stalled_until <= now && link.quality.unwrap_or(self.base) == self.usual
    }

    /// The number of the current connection between two members.
    pub fn connection(&self, one: NodeId, other: NodeId) -> u64 {
        self.connections[self.place(one.min(other), one.max(other))]
    }

    /// Ends the connection between two members. Frames in transit are lost.
    pub fn reset(&mut self, one: NodeId, other: NodeId) {
        let pair = self.place(one.min(other), one.max(other));
        self.connections[pair] += 1;
        for place in [self.place(one, other), self.place(other, one)] {
            self.links[place].last = [Duration::ZERO; 2];
        }
    }

    /// Decides what happens to a frame.
    pub fn delivery(&mut self, now: Duration, from: NodeId, to: NodeId, frame: &Frame) -> Delivery {
        let place = self.place(from, to);
        let link = &mut self.links[place];
        let quality = link.quality.unwrap_or(self.base);
        let random = &mut self.random;
        if link.cut.is_some() || strikes(random, quality.loss) {
            return Delivery::default();
        }
        let at = now.max(link.stalled_until) + quality.delay(random);
        // Raft messages must tolerate everything that a network can do. Proposals and other requests rely on their
        // connection.
        let anything = matches!(frame, Frame::Raft { .. });
        if anything && strikes(random, quality.late) {
            let later = Duration::from_millis(random.below(u64::from(quality.late_ms)));
            return Delivery { at: Some(at + later), parked: true, ..Delivery::default() };
        }
        let last = &mut link.last[usize::from(frame.class() == Class::Snapshot)];
        let in_order = at.max(*last);
        let at = if anything && strikes(random, quality.reordered) {
            in_order + 8 * quality.delay(random) // later frames arrive before it
        } else {
            *last = in_order;
            in_order
        };
        let doubles = (anything || frame.class() == Class::Snapshot) && strikes(random, quality.doubled);
        let again = doubles.then(|| at + 4 * quality.delay(random));
        let damaged = link.damage > 0;
        link.damage = link.damage.saturating_sub(1);
        Delivery { at: Some(at), again, parked: false, damaged }
    }
}

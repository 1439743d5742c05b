//! One member's part in the [protocol](super) that raises the feature level. Its only I/O is saving the record.
//!
//! A member believes only answers to its own questions, so a delayed or repeated message cannot mislead it. A member whose
//! announcement has changed asks all others, and each of them asks in return.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kontiki_raft::NodeId;
use kontiki_raft::planted::planted;
use kontiki_world::Clock;

use super::message::{Announcement, Message, Question};
use super::order::{Level, LevelRecord, Order};
use super::status::{LevelStatus, MemberLevel, Support};
use super::{LearnApplication, LevelOptions, SaveRecord};
use crate::bug;

#[cfg(test)]
mod tests;

/// An unanswered question is repeated after this fraction of the timeout. The pause then doubles up to the whole timeout.
const FIRST_RETRY_DIVISOR: u32 = 16;

/// What a member knows about another process.
#[derive(Default)]
struct Peer {
    /// The latest answer, and when its question was asked.
    answer: Option<(Duration, Announcement)>,
    answered_at: Duration,
    /// When the current connection was opened. Answers to earlier questions may be from another process.
    connected_at: Duration,
    is_connected: bool,
    /// True if the peer has not answered for a whole timeout after it was connected. This outlasts the connection, so that
    /// nobody waits for the peer's answer again after each of its restarts.
    is_silent: bool,
    /// True if this process has yet to learn from the application in the answer.
    has_news: bool,
    /// True if the peer may be sent more than questions and answers.
    is_admitted: bool,
    /// True if a frame for the peer was withheld since the last question.
    is_needed: bool,
    /// The peer is asked until it has answered a question from this time or later.
    wanted_from: Duration,
    /// When the next question may be sent, and the pause after it.
    ask_at: Duration,
    pause: Duration,
}

impl Peer {
    fn answer_since(&self, time: Duration) -> Option<&Announcement> {
        self.answer.as_ref().filter(|(asked_at, _)| *asked_at >= time).map(|(_, announcement)| announcement)
    }

    /// The answer of the process that runs there now.
    fn current(&self) -> Option<&Announcement> {
        self.answer_since(self.connected_at)
    }

    /// Asks at once, and until there is an answer that is newer than `now`.
    fn ask_again(&mut self, now: Duration) {
        self.wanted_from = now;
        self.ask_at = Duration::ZERO;
    }

    /// The same, with quick retries.
    fn ask_urgently(&mut self, now: Duration) {
        self.ask_again(now);
        self.pause = Duration::ZERO;
    }
}

/// This process cannot run at the level that its cluster has committed.
#[derive(Debug, PartialEq, Eq)]
pub struct Outdated(pub String);

pub struct Gate {
    id: NodeId,
    boot: u64,
    order: Order,
    learn: Option<LearnApplication>,
    clock: Option<Arc<dyn Clock>>,
    /// Its record is durable.
    own: Announcement,
    peers: BTreeMap<NodeId, Peer>,
    save: SaveRecord,
    /// The earliest time at which a failed save is repeated.
    save_at: Duration,
    /// The engine's time, but strictly increasing from one event to the next.
    now: Duration,
    /// The election timeout. It limits the age of an offer, and the pause between two questions.
    timeout: Duration,
    /// The questions that have not been answered yet.
    received: BTreeMap<NodeId, Question>,
}

impl Gate {
    pub fn new(id: NodeId, options: LevelOptions) -> Gate {
        let LevelOptions { supported, is_held, application, learn, clock, record, save, boot } = options;
        assert!(record.promised.number <= supported.number, "the caller refuses data from a later release");
        let release = env!("CARGO_PKG_VERSION").to_owned();
        let offered = record.promised.clone();
        Gate {
            id,
            boot,
            order: Order(application),
            learn,
            own: Announcement { release, is_held, supported, offered, record, members: Vec::new(), time_of_day_ms: 0 },
            clock,
            peers: BTreeMap::new(),
            save,
            save_at: Duration::ZERO,
            now: Duration::ZERO,
            timeout: Duration::MAX,
            received: BTreeMap::new(),
        }
    }

    pub fn record(&self) -> &LevelRecord {
        &self.own.record
    }

    pub fn set_timeout(&mut self, timeout: Duration) {
        self.timeout = timeout;
    }

    fn pass_time(&mut self, now: Duration) -> Duration {
        self.now = now.max(self.now + Duration::from_nanos(1));
        self.now
    }

    fn is_member(&self, id: NodeId) -> bool {
        self.own.members.binary_search(&id).is_ok()
    }

    /// Whether a frame may be sent to a peer now. If not, the peer is asked.
    pub fn admits(&mut self, to: NodeId) -> bool {
        let admits_silence = self.admits_answer(None);
        let peer = self.peers.entry(to).or_insert_with(|| Peer { is_admitted: admits_silence, ..Peer::default() });
        peer.is_needed |= !peer.is_admitted;
        peer.is_admitted
    }

    /// The same, without any effect.
    pub fn has_admitted(&self, id: NodeId) -> bool {
        self.peers.get(&id).is_some_and(|peer| peer.is_admitted)
    }

    fn admits_answer(&self, answer: Option<&Announcement>) -> bool {
        let LevelRecord { promised, committed } = &self.own.record;
        let Some(answer) = answer else {
            return promised.number == 0 || planted(bug::SILENT_PEER_ADMITTED);
        };
        // A process that describes no application is trusted to understand it, as it was before there were levels.
        let covers = |high: &Level, low: &Level| match answer.supported.application.is_empty() {
            true => high.number >= low.number,
            false => self.order.covers(high, low),
        };
        covers(&answer.supported, promised)
            && covers(&answer.record.promised, committed)
            && self.order.conflict(&self.own.supported, &answer.supported).is_none()
    }

    fn review_admission(&mut self, id: NodeId) {
        let is_admitted = self.admits_answer(self.peers.get(&id).and_then(Peer::current));
        self.peers.entry(id).or_default().is_admitted = is_admitted;
    }

    /// A connection to a peer was opened. Another binary may run there now.
    pub fn connected(&mut self, now: Duration, id: NodeId) {
        let now = self.pass_time(now);
        let peer = self.peers.entry(id).or_default();
        peer.connected_at = now;
        peer.is_connected = true;
        peer.is_needed = true;
        peer.ask_urgently(now);
        self.review_admission(id);
    }

    /// A peer has replied to some request. If the transport reports no connections, only this gives its silence about levels a
    /// meaning.
    pub fn note_reply(&mut self, now: Duration, id: NodeId) {
        if self.peers.get(&id).is_none_or(|peer| !peer.is_connected && peer.answer.is_none()) {
            self.connected(now, id);
        }
    }

    pub fn disconnected(&mut self, id: NodeId) {
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.is_connected = false;
            // Only an answer shows that the peer is back, if the transport reports no new connection.
            peer.wanted_from = self.now;
        }
    }

    /// Takes note of a message. [`Gate::step`] draws the conclusions, and answers.
    pub fn receive(&mut self, now: Duration, from: NodeId, message: Message) {
        if self.own.supported.number == 0 || from == self.id {
            return;
        }
        let now = self.pass_time(now);
        let peer = self.peers.entry(from).or_default();
        let is_first_question = message.answer.is_none();
        if let Some((question, announcement)) = message.answer
            && question.boot == self.boot
            && question.asked_at < now
            && peer.answer_since(question.asked_at).is_none()
        {
            let is_new = peer.answer.as_ref().is_none_or(|(_, known)| known.supported != announcement.supported);
            if is_new && let Some(change) = self.order.conflict(&self.own.supported, &announcement.supported) {
                tracing::error!(
                    peer = from.0,
                    change,
                    "a peer runs an incompatible version of the application; not sending it any data"
                );
            }
            peer.has_news |= is_new;
            peer.is_silent = false;
            peer.is_connected |= question.asked_at >= peer.connected_at;
            peer.answer = Some((question.asked_at, announcement));
            peer.answered_at = now;
        }
        if let Some(question) = message.question {
            self.received.insert(from, question);
            // A question that comes with an answer only returns ours. Asking back would never end.
            if is_first_question {
                peer.is_needed = true;
                peer.ask_again(now);
            }
        }
        self.review_admission(from);
    }

    /// Shows the application what the members have announced. A non-member must not restrict what this process writes.
    fn learn_from_members(&mut self) {
        let Some(learn) = self.learn.as_mut().filter(|_| self.own.record.committed.application.is_empty()) else {
            return;
        };
        let mut has_learned = false;
        for (id, peer) in self.peers.iter_mut().filter(|(_, peer)| peer.has_news) {
            let Some((_, answer)) = &peer.answer else { continue };
            if self.own.members.binary_search(id).is_err() && answer.members.binary_search(&self.id).is_err() {
                continue;
            }
            peer.has_news = false;
            if self.order.conflict(&self.own.supported, &answer.supported).is_none()
                && let Some(learned) = learn(&answer.supported.application)
            {
                self.own.supported.application = learned;
                has_learned = true;
            }
        }
        if has_learned {
            self.refresh();
        }
    }

    /// True if the next step may depend on a change of the members.
    pub fn needs_current_members(&self) -> bool {
        let is_new_peer = |(id, peer): (&NodeId, &Peer)| peer.is_needed && !self.is_member(*id);
        self.own.members.is_empty() || self.is_rising() || self.peers.iter().any(is_new_peer)
    }

    fn is_rising(&self) -> bool {
        !self.order.covers(&self.own.record.committed, &self.own.offered)
    }

    /// Sets the members of all Raft groups of this process. Empty while it waits to be added to its first group.
    pub fn set_members(&mut self, mut members: BTreeSet<NodeId>) {
        if !members.is_empty() {
            members.insert(self.id);
        }
        if members.iter().eq(&self.own.members) {
            return;
        }
        for &id in &members {
            if id != self.id && !self.is_member(id) {
                self.peers.entry(id).or_default().ask_urgently(self.now);
                self.review_admission(id);
            }
        }
        self.own.members = members.into_iter().collect();
    }

    /// Raises the level as far as the answers allow, and returns the messages to send. `current_members` is called before the
    /// record changes, because a member that was just added must have its say.
    ///
    /// # Errors
    /// If the cluster has committed a level that this process does not support.
    pub fn step(
        &mut self,
        now: Duration,
        current_members: &dyn Fn() -> BTreeSet<NodeId>,
    ) -> Result<Vec<(NodeId, Message)>, Outdated> {
        if self.own.supported.number == 0 {
            return Ok(Vec::new());
        }
        self.learn_from_members();
        let now = self.pass_time(now);
        for peer in self.peers.values_mut().filter(|peer| peer.is_connected && peer.current().is_none()) {
            peer.is_silent |= now.saturating_sub(peer.connected_at) > self.timeout;
        }
        let mut record = self.next_record()?;
        if record != self.own.record {
            self.set_members(current_members());
            record = self.next_record()?;
        }
        let has_saved = record != self.own.record && self.save_record(record);
        let offered = self.offer();
        if has_saved || offered != self.own.offered {
            self.own.offered = offered;
            self.peers.values_mut().for_each(|peer| peer.ask_urgently(now));
        }
        let members = &self.own.members;
        let received = &self.received;
        self.peers.retain(|id, peer| {
            peer.is_connected || peer.is_needed || received.contains_key(id) || members.binary_search(id).is_ok()
        });
        Ok(self.messages())
    }

    /// The answers of all other members. `None` if `answer_of` lacks one, or if the members are not known yet.
    fn answers_of_members<'g>(
        &'g self,
        answer_of: impl Fn(&'g Peer) -> Option<&'g Announcement>,
    ) -> Option<Vec<&'g Announcement>> {
        if self.own.members.is_empty() {
            return None;
        }
        self.own.members.iter().filter(|id| **id != self.id).map(|id| answer_of(self.peers.get(id)?)).collect()
    }

    fn offer(&self) -> Level {
        let promised = &self.own.record.promised;
        let Some(mut all) = self.answers_of_members(Peer::current) else { return promised.clone() };
        all.push(&self.own);
        if all.iter().any(|member| member.is_held) {
            return promised.clone();
        }
        let supported: Vec<&Level> = all.iter().map(|member| &member.supported).collect();
        self.order.raise(promised, &self.order.common(&supported))
    }

    /// The level that all members offer. An older answer may be from a member that has been rolled back since.
    fn offered_by_all(&self) -> Level {
        let recent = self.now.saturating_sub(self.timeout);
        let answers = self.answers_of_members(|peer| peer.answer_since(recent.max(peer.connected_at)));
        let Some(answers) = answers else { return Level::default() };
        let own = self.offer();
        let offers: Vec<&Level> = answers.iter().map(|answer| &answer.offered).chain([&own]).collect();
        self.order.common(&offers)
    }

    /// The level that all members have promised. Promises are permanent, so the age of an answer does not matter.
    fn promised_by_all(&self, own: &Level) -> Level {
        let Some(answers) = self.answers_of_members(|peer| peer.answer_since(Duration::ZERO)) else {
            return Level::default();
        };
        let promises: Vec<&Level> = answers.iter().map(|answer| &answer.record.promised).chain([own]).collect();
        self.order.common(&promises)
    }

    fn next_record(&self) -> Result<LevelRecord, Outdated> {
        let LevelRecord { mut promised, mut committed } = self.own.record.clone();
        // A process that does not count this one among its members may belong to another cluster with the same ID.
        let answers = self.peers.values().filter_map(Peer::current);
        for answer in answers.filter(|answer| answer.members.binary_search(&self.id).is_ok()) {
            let theirs = &answer.record.committed;
            if !self.order.covers(&self.own.supported, theirs) {
                return Err(Outdated(self.order.explain(&self.own.supported, theirs)));
            }
            promised = self.order.raise(&promised, theirs);
            // A commit says nothing about members that the peer does not know, which are possible in the library.
            if self.own.members.iter().all(|id| answer.members.binary_search(id).is_ok()) {
                committed = self.order.raise(&committed, theirs);
            }
        }
        promised = self.order.raise(&promised, &self.offered_by_all());
        committed = self.order.raise(&committed, &self.promised_by_all(&promised));
        if planted(bug::LEVEL_COMMITTED_WITHOUT_PROMISES) {
            committed = promised.clone();
        }
        assert!(committed.number <= promised.number && promised.number <= self.own.supported.number);
        Ok(LevelRecord { promised, committed })
    }

    /// Returns false if the record could not be saved. The member then continues at its previous level.
    fn save_record(&mut self, record: LevelRecord) -> bool {
        if self.now < self.save_at {
            return false;
        }
        if let Err(error) = (self.save)(&record) {
            tracing::warn!(%error, "cannot save the feature level; retrying");
            self.save_at = self.now + self.timeout;
            return false;
        }
        if record.committed.number > self.own.record.committed.number {
            tracing::info!(level = record.committed.number, "the cluster has committed a new feature level");
        }
        self.own.record = record;
        for id in self.peers.keys().copied().collect::<Vec<NodeId>>() {
            self.review_admission(id);
        }
        true
    }

    fn should_ask(&self, id: NodeId, peer: &Peer) -> bool {
        if !peer.is_needed && !self.is_member(id) {
            return false;
        }
        let Some(answer) = peer.answer_since(peer.wanted_from) else { return true };
        // The peer's members may change so that they include ours, and then its commit holds here too.
        let is_ahead = !self.order.covers(&self.own.record.committed, &answer.record.committed);
        !peer.is_admitted || is_ahead || self.is_rising()
    }

    fn messages(&mut self) -> Vec<(NodeId, Message)> {
        if !self.received.is_empty() {
            self.own.time_of_day_ms = self.clock.as_ref().map_or(0, |clock| clock.time_of_day_ms());
        }
        let mut messages = Vec::new();
        for id in self.peers.keys().copied().collect::<Vec<NodeId>>() {
            let asks = self.now >= self.peers[&id].ask_at && self.should_ask(id, &self.peers[&id]);
            let mut message = Message::default();
            if asks {
                let peer = self.peers.get_mut(&id).expect("the ID is a key of this map");
                peer.pause = (2 * peer.pause).clamp(self.timeout / FIRST_RETRY_DIVISOR, self.timeout);
                peer.ask_at = self.now + peer.pause;
                peer.is_needed = false;
                message.question = Some(Question { boot: self.boot, asked_at: self.now });
            }
            message.answer = self.received.remove(&id).map(|question| (question, self.own.clone()));
            if message != Message::default() {
                messages.push((id, message));
            }
        }
        messages
    }

    pub fn refresh(&mut self) {
        let now = self.pass_time(self.now);
        self.peers.values_mut().for_each(|peer| peer.ask_again(now));
    }

    pub fn peer_clocks(&self, now: Duration) -> Vec<u64> {
        let clock_of = |id: &NodeId| {
            let peer = self.peers.get(id)?;
            let told_ms = Some(peer.answer_since(Duration::ZERO)?.time_of_day_ms).filter(|told_ms| *told_ms > 0)?;
            Some(told_ms.saturating_add(now.saturating_sub(peer.answered_at).as_millis() as u64))
        };
        self.own.members.iter().filter_map(clock_of).collect()
    }

    pub fn status(&self) -> LevelStatus {
        let announced = |it: &Announcement| Support::Announced {
            release: it.release.clone(),
            supported: it.supported.clone(),
            promised: it.record.promised.number,
            is_held: it.is_held,
        };
        let own = MemberLevel { id: self.id, is_reachable: true, support: announced(&self.own) };
        let of_member = |&id: &NodeId| {
            let Some(peer) = self.peers.get(&id).filter(|_| id != self.id) else { return own.clone() };
            let support = match &peer.answer {
                _ if peer.is_connected && peer.is_silent => Support::Silent,
                Some((_, announcement)) => announced(announcement),
                None => Support::Unknown,
            };
            MemberLevel { id, is_reachable: peer.is_connected, support }
        };
        let mut members: Vec<MemberLevel> = self.own.members.iter().map(of_member).collect();
        if members.is_empty() {
            members.push(own);
        }
        LevelStatus { committed: self.own.record.committed.clone(), members }
    }
}

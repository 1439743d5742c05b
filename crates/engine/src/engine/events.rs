//! Passes the events of a turn to their groups.

use bytes::Bytes;
use kontiki_log::WriteDone;
use kontiki_raft::{GroupId, Input, NodeId};
use kontiki_transport::{Frame, Received};

use crate::engine::Engine;
use crate::engine::early::EarlyMessage;
use crate::engine::inputs::GroupInput;
use crate::error::EngineError;
use crate::event::Event;
use crate::forwarded::Header;
use crate::machine::StateMachine;
use crate::quiescence::PROCESS;
use crate::requests::proposals::{Proposals, Sender};
use crate::split_brain::control_message::ControlMessage;

/// About so many messages of other members are handled in a turn. The next ones wait, so that a turn does not take long.
const MESSAGES_MAX: usize = 4_096;

impl<S: StateMachine> Engine<S> {
    /// Handles the events of each group in order. Proposals come last, so that the group's core handles them in one step.
    pub(super) fn take(&mut self, events: Vec<Event<S>>) -> Result<(), EngineError> {
        let (mut events, mut left) = (events.into_iter(), MESSAGES_MAX);
        if !self.backlog.is_empty() {
            self.backlog.extend(events.by_ref());
        }
        while left > 0
            && let Some(event) = self.backlog.pop_front().or_else(|| events.next())
        {
            left = left.saturating_sub(event.messages());
            self.take_event(event)?;
        }
        self.backlog.extend(events);
        self.serve_touched()
    }

    fn take_event(&mut self, event: Event<S>) -> Result<(), EngineError> {
        let is_queued = matches!(
            event,
            Event::Propose { .. } | Event::Received(_) | Event::Read(_) | Event::Call { .. } | Event::LogWritten(_)
        );
        if !is_queued {
            self.serve_queued()?;
        }
        match event {
            Event::Propose { group, payload } => self.queue_proposal(group, payload),
            Event::Received(received) => received.into_iter().try_for_each(|news| self.receive(news))?,
            Event::Read(group) => self.queue(group, GroupInput::Read)?,
            Event::Call { group, id, body } => self.queue(group, GroupInput::Call { id, body })?,
            Event::Transfer(group, to) => {
                self.with(group, |group, shared| group.input(shared, Input::TransferLeadership(to)))?;
            }
            Event::ChangeMembership { group, id, .. } if self.repairs.contains_key(&group) => {
                self.refuse_change(group, id);
            }
            Event::ChangeMembership { group, id, changes } => {
                self.with(group, |group, shared| group.change_membership(shared, id, changes))?;
            }
            Event::LogWritten(done) => self.log_written(done?)?,
            Event::PartWritten(PROCESS, done) if self.machine(PROCESS).is_none() => done.check()?,
            Event::PartWritten(group, done) => self.part_written(group, done)?,
            Event::LogReserved(done) => self.shared.log.finish_reserve(done),
            Event::CheckpointDone(group, done) if self.is_arriving(group) => self.first_state_saved(group, done?)?,
            Event::CheckpointDone(group, done) => self.checkpoint_done(group, done)?,
            Event::Damaged(group) => self.state_is_corrupt(group)?,
            Event::Scrubbed(done, took) => self.scrubbed(done, took)?,
        }
        Ok(())
    }

    fn log_written(&mut self, done: WriteDone) -> Result<(), EngineError> {
        self.shared.stall.end(self.shared.now);
        for (group, ticket) in self.shared.log.finish_write(done) {
            if !self.recorded(group, ticket)? {
                self.queue(group, GroupInput::Persisted(ticket))?;
            }
        }
        Ok(())
    }

    fn receive(&mut self, news: Received) -> Result<(), EngineError> {
        if !matches!(news, Received::Frame { .. }) {
            self.serve_queued()?;
        }
        match news {
            Received::Frame { from, frame } => {
                if let Some(link) = &mut self.levels {
                    link.observe(self.shared.now, from, &frame);
                }
                self.receive_frame(from, frame)
            }
            Received::Suspect(peer) => {
                self.suspects.insert(peer);
                if let Some(link) = &mut self.levels {
                    link.disconnected(peer);
                }
                self.doubt_lineages(peer);
                self.suspect(peer)
            }
            Received::Connected(peer) => {
                self.suspects.remove(&peer);
                if let Some(link) = &mut self.levels {
                    link.connected(self.shared.now, peer);
                }
                self.resume_traffic(peer)
            }
            Received::Refused { .. } => Ok(()), // handled by the owner of the transport
        }
    }

    /// Frames reach a peer again, after some may have been lost.
    pub(super) fn resume_traffic(&mut self, peer: NodeId) -> Result<(), EngineError> {
        if self.shared.binders.forget(peer) {
            self.shared.ask_if_it_binds(peer);
        }
        self.repairs.values_mut().for_each(|repair| repair.connected(&self.shared, peer));
        if let Some(quiescence) = &mut self.quiescence {
            quiescence.elections.connected(peer);
        }
        self.call_unpacked(|group, shared| group.connected(shared, peer))
    }

    fn receive_frame(&mut self, from: NodeId, frame: Frame) -> Result<(), EngineError> {
        if let Frame::Call { group: PROCESS, body, .. } = &frame {
            self.serve_queued()?;
            if let Some((group, message)) = ControlMessage::decode(from, body) {
                let held = self.receive_lineage_message(from, group, message);
                return held.map_or(Ok(()), |frame| self.receive_frame(from, frame));
            }
            if self.quiescence.is_some() {
                return self.receive_quiescence_message(from, body);
            }
        }
        if let Frame::Forward { group: PROCESS, payloads } = frame {
            return self.receive_bound(from, payloads);
        }
        self.queue(frame.group(), GroupInput::Frame { from, frame })
    }

    /// Handles a frame about [bound proposals](crate::forwarded) or the [feature level](crate::level).
    fn receive_bound(&mut self, from: NodeId, mut payloads: Vec<Bytes>) -> Result<(), EngineError> {
        match payloads.first().and_then(|first| Header::decode(first)) {
            Some(Header::Question) => {
                self.serve_queued()?;
                self.shared.send(from, Header::Answer.frame(Vec::new()));
                // An answer is lost if its connection is not open yet, and a group that is quiesced does not ask again.
                // But such processes all ask each other when they connect, and who asks knows bound proposals.
                if self.shared.quiescence_enabled {
                    self.shared.binders.insert(from);
                }
            }
            Some(Header::Answer) => self.shared.binders.insert(from),
            Some(Header::Bound(group, term)) => {
                payloads.remove(0);
                let sender = Sender { member: from, term: Some(term) };
                return self.queue(group, GroupInput::Bound { sender, payloads });
            }
            None => {
                if let (Some(link), Some(payload)) = (&mut self.levels, payloads.first()) {
                    link.receive(self.shared.now, from, payload);
                }
            }
        }
        Ok(())
    }

    fn queue_proposal(&mut self, id: GroupId, payload: Bytes) {
        if let Some(place) = self.groups.place(id) {
            self.touch(place);
            self.groups.at(place).expect("it has a place").proposals.push(None, payload);
        } else if let Some(repair) = self.repairs.get_mut(&id) {
            let mut proposals = Proposals::default();
            proposals.push(None, payload);
            repair.replica.park(&mut self.shared, proposals);
        } else {
            tracing::debug!(group = id.0, "dropped a proposal for an unknown group");
        }
    }

    /// Queues an input for a replica that has a core. For any other replica, handles it at once.
    fn queue(&mut self, id: GroupId, input: GroupInput) -> Result<(), EngineError> {
        let Some(place) = self.groups.place(id) else { return self.deliver(id, input) };
        self.touch(place);
        let slot = self.groups.at(place).expect("it has a place");
        if slot.inputs.is_empty() {
            self.queued.push(place);
        }
        slot.inputs.push_back(input);
        Ok(())
    }

    /// Handles an input at once, whatever the state of its replica. No earlier input of the group may be queued.
    pub(super) fn deliver(&mut self, id: GroupId, input: GroupInput) -> Result<(), EngineError> {
        let is_admitted = match &input {
            GroupInput::Frame { from, frame } => self.admits(*from, frame),
            // A frame that is not admitted may be delivered later, and would then have lost its term. So that one is empty.
            GroupInput::Bound { sender, .. } => {
                self.admits(sender.member, &Frame::Forward { group: id, payloads: Vec::new() })
            }
            GroupInput::Persisted(_) | GroupInput::Read | GroupInput::Call { .. } => true,
        };
        if !is_admitted {
            return Ok(());
        }
        if let Some(place) = self.groups.place(id) {
            self.touch(place);
            let noted = self.lineages.noted_commit(id);
            let handled = self.call_slot(place, |slot, shared| {
                if let GroupInput::Frame { frame: Frame::SnapshotChunk { meta, sequence: 0, .. }, .. } = &input {
                    slot.group.expect_in_snapshot(shared, meta.position.index, noted)?;
                }
                slot.handle(shared, input)
            });
            return handled.map(|_| ());
        }
        let is_in_repair = self.repairs.contains_key(&id);
        match input {
            GroupInput::Frame { from, frame } if is_in_repair => self.receive_during_repair(from, frame)?,
            GroupInput::Persisted(ticket) if is_in_repair => self.persisted(id, ticket)?,
            GroupInput::Call { id: call, .. } if is_in_repair => self.answer_none(id, call),
            GroupInput::Frame { from, frame: Frame::Raft { message, payloads, .. } } => {
                self.receive_early(id, EarlyMessage { from, message, payloads });
            }
            _ => tracing::debug!(group = id.0, "dropped input for a group that does not run here"),
        }
        Ok(())
    }
}

//! Passes the events of a turn to their groups.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_log::WriteDone;
use kontiki_raft::{GroupId, Input, NodeId};
use kontiki_transport::{Frame, Received};

use crate::engine::Engine;
use crate::engine::early::EarlyMessage;
use crate::error::EngineError;
use crate::event::Event;
use crate::forwarded::Header;
use crate::machine::StateMachine;
use crate::quiescence::PROCESS;
use crate::repair::respond::RepairRequest;
use crate::requests::proposals::{Proposals, Sender};
use crate::split_brain::control_message::ControlMessage;
use crate::transfer::{PartAck, ReceivedPart};

/// About so many messages of other members are handled in a turn. The next ones wait, so that a turn does not take long.
const MESSAGES_MAX: usize = 4_096;

impl<S: StateMachine> Engine<S> {
    /// Handles all events in order. Proposals come last, so that each group's core handles them in one step.
    pub(super) fn take(&mut self, events: Vec<Event<S>>) -> Result<(), EngineError> {
        let mut proposals: BTreeMap<GroupId, Proposals> = BTreeMap::new();
        let (mut events, mut left) = (events.into_iter(), MESSAGES_MAX);
        if !self.backlog.is_empty() {
            self.backlog.extend(events.by_ref());
        }
        while left > 0
            && let Some(event) = self.backlog.pop_front().or_else(|| events.next())
        {
            left = left.saturating_sub(event.messages());
            self.take_event(event, &mut proposals)?;
        }
        self.backlog.extend(events);
        for (group, proposals) in proposals {
            if let Some(repair) = self.repairs.get_mut(&group) {
                repair.replica.park(&mut self.shared, proposals);
                continue;
            }
            self.with(group, |group, shared| group.propose(shared, proposals, None))?;
        }
        Ok(())
    }

    fn take_event(&mut self, event: Event<S>, proposals: &mut BTreeMap<GroupId, Proposals>) -> Result<(), EngineError> {
        match event {
            Event::Propose { group, payload } => proposals.entry(group).or_default().push(None, payload),
            Event::Received(received) => {
                received.into_iter().try_for_each(|news| self.receive(news, proposals))?;
            }
            Event::Read(group) => self.with(group, |group, _| {
                group.want_read();
                Ok(())
            })?,
            Event::Call { group, id, .. } if self.repairs.contains_key(&group) => self.answer_none(group, id),
            Event::Call { group, id, body } => self.with(group, |group, shared| {
                group.call(shared, id, body);
                Ok(())
            })?,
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
            if self.recorded(group, ticket)? {
                continue;
            }
            if self.repairs.contains_key(&group) {
                self.persisted(group, ticket)?;
            } else {
                self.with(group, |group, shared| group.persisted(shared, ticket))?;
            }
        }
        Ok(())
    }

    fn receive(&mut self, news: Received, proposals: &mut BTreeMap<GroupId, Proposals>) -> Result<(), EngineError> {
        match news {
            Received::Frame { from, frame } => self.receive_frame(from, frame, proposals),
            Received::Suspect(peer) => {
                self.suspects.insert(peer);
                self.doubt_lineages(peer);
                self.suspect(peer)
            }
            Received::Connected(peer) => {
                self.suspects.remove(&peer);
                if self.shared.binders.forget(peer) {
                    self.shared.ask_if_it_binds(peer);
                }
                self.repairs.values_mut().for_each(|repair| repair.connected(&self.shared, peer));
                if let Some(quiescence) = &mut self.quiescence {
                    quiescence.elections.connected(peer);
                }
                self.call_unpacked(|group, shared| group.connected(shared, peer))
            }
            Received::Refused { .. } => Ok(()), // handled by the owner of the transport
        }
    }

    fn receive_frame(
        &mut self,
        from: NodeId,
        frame: Frame,
        proposals: &mut BTreeMap<GroupId, Proposals>,
    ) -> Result<(), EngineError> {
        if let Frame::Call { group: PROCESS, body, .. } = &frame {
            if let Some((group, message)) = ControlMessage::decode(from, body) {
                let held = self.receive_lineage_message(from, group, message);
                return held.map_or(Ok(()), |frame| self.receive_frame(from, frame, proposals));
            }
            if self.quiescence.is_some() {
                return self.receive_quiescence_message(from, body);
            }
        }
        if let Frame::Forward { group: PROCESS, payloads } = frame {
            return self.receive_bound(from, payloads, proposals);
        }
        if !self.admits(from, &frame) {
            return Ok(());
        }
        if self.repairs.contains_key(&frame.group()) {
            return self.receive_during_repair(from, frame);
        }
        match frame {
            Frame::Raft { group, message, payloads } => match self.groups.place(group) {
                Some(place) => self.with_place(place, |group, shared| group.receive(shared, from, message, &payloads)),
                None => {
                    self.receive_early(group, EarlyMessage { from, message, payloads });
                    Ok(())
                }
            },
            Frame::Forward { group, payloads } => {
                self.receive_forwarded(Sender { member: from, term: None }, group, payloads, proposals)
            }
            Frame::Refused { group, reason, payloads } => self.with(group, |group, _| {
                group.refused(reason, payloads);
                Ok(())
            }),
            Frame::Call { group, id, body } => self.with(group, |group, shared| {
                group.called(shared, from, id, &body);
                Ok(())
            }),
            Frame::Answer { group, id, body } => self.with(group, |group, _| {
                group.answered(id, body);
                Ok(())
            }),
            Frame::SnapshotChunk { group, meta, sequence, last, rows } => {
                let part = ReceivedPart { from, meta: &meta, sequence, last, rows: &rows };
                self.with(group, |group, shared| group.snapshot_part(shared, &part))
            }
            Frame::SnapshotAck { group, position, sequence, accepted } => {
                let ack = PartAck { position, sequence, accepted };
                self.with(group, |group, shared| group.snapshot_answer(shared, from, ack))
            }
            Frame::Repair { group, first, last, bytes_max, state } => {
                let request = RepairRequest { first, last, bytes_max, state };
                self.with(group, |group, shared| group.repair_requested(shared, from, &request))
            }
            Frame::Repaired { .. } => Ok(()), // a late response: another member has already helped
        }
    }

    /// Handles a frame about [bound proposals](crate::forwarded).
    fn receive_bound(
        &mut self,
        from: NodeId,
        mut payloads: Vec<Bytes>,
        proposals: &mut BTreeMap<GroupId, Proposals>,
    ) -> Result<(), EngineError> {
        match payloads.first().and_then(|first| Header::decode(first)) {
            Some(Header::Question) => {
                self.shared.send(from, Header::Answer.frame(Vec::new()));
                // An answer is lost if its connection is not open yet, and a group that is quiesced does not ask again.
                // But such processes all ask each other when they connect, and who asks knows bound proposals.
                if self.shared.quiescence_enabled {
                    self.shared.binders.insert(from);
                }
            }
            Some(Header::Answer) => self.shared.binders.insert(from),
            // A frame that is not admitted may be delivered later, and would then have lost its term. So that one is empty.
            Some(Header::Bound(group, term)) if self.admits(from, &Frame::Forward { group, payloads: Vec::new() }) => {
                payloads.remove(0);
                return self.receive_forwarded(Sender { member: from, term: Some(term) }, group, payloads, proposals);
            }
            Some(Header::Bound(..)) | None => {}
        }
        Ok(())
    }

    /// Handles proposals that another member forwards. A leader takes them together with its own proposals of this
    /// turn; any other member forwards them again.
    fn receive_forwarded(
        &mut self,
        sender: Sender,
        group: GroupId,
        mut payloads: Vec<Bytes>,
        proposals: &mut BTreeMap<GroupId, Proposals>,
    ) -> Result<(), EngineError> {
        let from = sender.member;
        self.with(group, |group, shared| {
            let before = payloads.len();
            payloads.retain(|payload| group.accepts(payload));
            if payloads.len() < before {
                let dropped = before - payloads.len();
                tracing::warn!(%from, dropped, "dropped forwarded proposals that this version cannot read");
            }
            if group.node().leader() == Some(shared.id) {
                proposals.entry(group.id()).or_default().extend(sender, payloads);
                return Ok(());
            }
            let mut passed_on = Proposals::default();
            passed_on.extend(sender, payloads);
            group.propose(shared, passed_on, Some(from))
        })
    }
}

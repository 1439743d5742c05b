//! Decides where `kontiki standby proxy` sends its clients during a migration between an etcd and a Kontiki store.
//!
//! The proxy keeps no state: it reads the record, and the etcd's fences and markers. An etcd that is a standby accepts writes, and
//! so does a Kontiki that returns after a forced promotion. So clients go to a side only on evidence.

use kontiki_kv::standby::{Fence, Phase, Role, Status};

use super::etcd::marks_in;
use super::pair::status_of;
use super::remote::{CallError, Remote};
use super::{fence, seal};

/// One side of the migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Backend {
    Etcd,
    Kontiki,
}

/// What a Kontiki store says about the migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KontikiState {
    Silent,
    /// It has neither a record nor data: the trial has not begun, or the store has been lost and bootstrapped again.
    Empty,
    /// It has data, but no record: the etcd has been detached, or the flags name the wrong store.
    Unrelated,
    /// It was sealed after the forced promotion of the etcd.
    Sealed,
    /// The record decides alone.
    PointsTo(Backend),
    /// It has replaced the etcd, unless an etcd that was seeded from it has been promoted by force since.
    Promoted,
    /// It keeps the etcd up to date, unless that has been promoted by force.
    SourceOfEtcd,
}

/// What an etcd says about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EtcdState {
    Silent,
    /// It has neither a marker nor a fence.
    Unmarked,
    Fenced,
    /// It is marked as a standby, and may accept writes.
    Standby,
    /// It is being promoted by force, or has been silent since.
    TakingOver,
    /// It has been promoted by force.
    Successor,
}

impl KontikiState {
    pub fn of(status: &Status, fences: &[Fence]) -> KontikiState {
        let Some(record) = &status.record else {
            return match fences.iter().any(|fence| fence.stops_reads) {
                true => KontikiState::Sealed,
                false if status.is_empty => KontikiState::Empty,
                false => KontikiState::Unrelated,
            };
        };
        match (record.role, record.phase) {
            // From the drain on, writes wait at the standby for its promotion.
            (Role::Standby, Phase::Drained) => KontikiState::PointsTo(Backend::Kontiki),
            (Role::Standby, Phase::Promoted { .. }) if fences.contains(&seal::for_seeded_etcd(record)) => {
                KontikiState::Sealed
            }
            (Role::Standby, Phase::Promoted { .. }) => KontikiState::Promoted,
            (Role::Standby, _) | (Role::SourceOfEtcd, Phase::Promoted { .. }) => KontikiState::PointsTo(Backend::Etcd),
            (Role::SourceOfEtcd, _) => KontikiState::SourceOfEtcd,
        }
    }

    /// Asks a store, and also returns its status.
    pub async fn read(kontiki: &impl Remote) -> Result<(KontikiState, Status), CallError> {
        let status = status_of(kontiki).await?;
        let may_be_sealed = status.record.as_ref().is_none_or(|it| it.role == Role::Standby && it.is_promoted());
        let fences = if may_be_sealed { fence::raised(kontiki).await? } else { Vec::new() };
        Ok((KontikiState::of(&status, &fences), status))
    }
}

impl EtcdState {
    pub fn of(roles: &[String], is_fenced: bool) -> EtcdState {
        let marks = marks_in(roles);
        match (marks.is_successor, marks.is_standby) {
            (true, true) => EtcdState::TakingOver,
            (false, true) => EtcdState::Standby,
            (_, false) if is_fenced => EtcdState::Fenced,
            (true, false) => EtcdState::Successor,
            (false, false) => EtcdState::Unmarked,
        }
    }

    /// The state of an etcd that has been in this one, and does not respond now. Silence does not undo a forced promotion.
    #[must_use]
    pub fn when_silent(self) -> EtcdState {
        match self {
            EtcdState::TakingOver | EtcdState::Successor => EtcdState::TakingOver,
            EtcdState::Silent | EtcdState::Unmarked | EtcdState::Fenced | EtcdState::Standby => EtcdState::Silent,
        }
    }

    /// Asks an etcd. It does not count these requests as a client's.
    pub async fn read(etcd: &impl Remote) -> Result<EtcdState, CallError> {
        // In this order, because a follower adds its marker before it lifts the fences.
        let is_fenced = !fence::raised(etcd).await?.is_empty();
        Ok(EtcdState::of(&etcd.role_names().await?, is_fenced))
    }
}

/// The side for the clients of a proxy that has used `current` so far. None while it must hold them back.
#[must_use]
pub fn route(kontiki: KontikiState, etcd: EtcdState, current: Option<Backend>) -> Option<Backend> {
    match (kontiki, etcd) {
        (KontikiState::PointsTo(backend), _) => Some(backend),
        (_, EtcdState::Successor) | (KontikiState::Sealed, EtcdState::Unmarked) => Some(Backend::Etcd),
        (_, EtcdState::TakingOver) => None,
        (KontikiState::Promoted, _) => Some(Backend::Kontiki),
        (KontikiState::SourceOfEtcd, EtcdState::Fenced | EtcdState::Standby) => Some(Backend::Kontiki),
        // This suffices for a start, but not to move clients: somebody may have disarmed the etcd.
        (KontikiState::Empty | KontikiState::Unrelated | KontikiState::Silent, EtcdState::Unmarked)
            if current.is_none() =>
        {
            Some(Backend::Etcd)
        }
        _ => current.filter(|backend| match backend {
            // A fenced etcd may become a standby at any moment, and so may one that cannot be asked.
            Backend::Etcd => {
                etcd == EtcdState::Unmarked
                    || etcd == EtcdState::Silent && matches!(kontiki, KontikiState::Sealed | KontikiState::Empty)
            }
            Backend::Kontiki => kontiki != KontikiState::Empty,
        }),
    }
}

#[cfg(test)]
mod tests {
    use kontiki_kv::standby::{Peer, Record, Report, Takeover};

    use super::*;

    #[test]
    fn the_seal_of_a_later_cutover_sends_no_client_back_to_etcd() {
        let record = Record {
            role: Role::Standby,
            peer: Peer { cluster_id: 1, endpoints: String::new(), is_import: false },
            prefix: "".into(),
            phase: Phase::Promoted { revision: 1, takeover: Takeover::Drained },
            epoch: 7,
            cutovers: vec![7],
            accounts_mark: None,
            copied_revision: 0,
            report: Report::default(),
        };
        let seals = [Fence::of(8).stopping_reads(), seal::for_seeded_etcd(&record)];
        let status = Status {
            cluster_id: 2,
            revision: 1,
            compacted: -1,
            is_empty: false,
            record: Some(record),
            now_ms: 0,
            room_bytes: 0,
            request_bytes_max: 0,
        };
        let states = seals.map(|seal| KontikiState::of(&status, &[seal]));
        assert_eq!(states, [KontikiState::Promoted, KontikiState::Sealed]);
    }

    #[test]
    fn silence_moves_no_client_and_no_client_stays_at_a_store_that_would_lose_its_writes() {
        let [etcd, kontiki] = [Backend::Etcd, Backend::Kontiki].map(Some);
        let cases = [
            (KontikiState::Silent, EtcdState::Unmarked, kontiki, kontiki),
            (KontikiState::SourceOfEtcd, EtcdState::Silent, kontiki, kontiki),
            (KontikiState::SourceOfEtcd, EtcdState::Silent, None, None),
            (KontikiState::Unrelated, EtcdState::Unmarked, etcd, etcd),
            (KontikiState::Unrelated, EtcdState::Standby, None, None),
            (KontikiState::Silent, EtcdState::Standby, etcd, None),
            (KontikiState::Promoted, EtcdState::Successor, etcd, etcd),
            (KontikiState::Promoted, EtcdState::Successor.when_silent().when_silent(), etcd, None),
            (KontikiState::Promoted, EtcdState::Fenced.when_silent(), None, kontiki),
            (KontikiState::Silent, EtcdState::Fenced, etcd, None),
            (KontikiState::Silent, EtcdState::Silent, etcd, None),
            (KontikiState::Empty, EtcdState::Standby, kontiki, None),
            (KontikiState::Silent, EtcdState::Successor, kontiki, etcd),
        ];
        for (kontiki, etcd, current, expected) in cases {
            assert_eq!(route(kontiki, etcd, current), expected, "{kontiki:?}, {etcd:?}, {current:?}");
        }
    }
}

//! Promotes a standby whose source is gone, or releases a source whose standby is gone.

use kontiki_kv::standby::{Action, Phase, Record, Refusal, Request, Response, Role, StandbyCommand, Status, Takeover};

use crate::bug::{self, planted};
use crate::standby::error::StandbyError;
use crate::standby::fence;
use crate::standby::pair::{status_of, unexpected};
use crate::standby::remote::{CallError, Remote};
use crate::standby::reports::SILENCE_MS;
use crate::standby::seal::forget_etcd;

/// What a forced promotion would start from.
#[derive(Clone, Debug)]
pub struct Forced {
    pub status: Status,
    pub record: Record,
    takeover: Takeover,
}

impl Forced {
    /// Reads the standby's state, and checks that its source seems to be gone, unless the `takeover` leaves the
    /// source alone.
    pub async fn prepare(standby: &impl Remote, takeover: Takeover) -> Result<Forced, StandbyError> {
        let status = status_of(standby).await.map_err(StandbyError::at_standby)?;
        let record = status.record.clone().filter(|record| record.role == Role::Standby);
        let record = record.ok_or(StandbyError::NotStandby)?;
        let forced = Forced { status, record, takeover };
        let is_recent = forced.status.now_ms.abs_diff(forced.record.report.source_seen_ms) < SILENCE_MS;
        let is_followed = is_recent && forced.record.report.follower != 0;
        if is_followed && takeover == Takeover::Contested && !forced.record.is_promoted() {
            return Err(StandbyError::SourceIsAlive("the follower has reached it".to_owned()));
        }
        Ok(forced)
    }

    /// True if the promotion may happen only after [`Forced::check_source_is_gone`].
    pub fn needs_source_gone(&self) -> bool {
        !self.record.is_promoted() && self.takeover != Takeover::Independent
    }

    /// A silent follower proves nothing, so this asks the source itself.
    pub async fn check_source_is_gone(&self, source: &impl Remote) -> Result<(), StandbyError> {
        fence::check_source_is_gone(source, Some(self.record.peer.cluster_id)).await
    }

    /// True if the keys do not form a state that the source ever had.
    pub fn is_incomplete(&self) -> bool {
        matches!(self.record.phase, Phase::Copying { .. })
    }
}

/// Promotes the standby as it was prepared, and returns its revision and the kind of takeover that the record has. `bump` is added
/// to the revision.
pub async fn force(standby: &impl Remote, forced: &Forced, bump: u64) -> Result<(i64, Takeover), StandbyError> {
    // Even after a drain, nothing shows that the source's fence has stayed in place.
    let request = |takeover| {
        Request::Apply(StandbyCommand { epoch: forced.record.epoch, action: Action::Promote { bump, takeover } })
    };
    let takeover = if planted(bug::SEAL_NOT_OWED) { Takeover::Forced } else { forced.takeover };
    let response = match standby.standby(&request(takeover)).await {
        // Below feature level 1, the record cannot say that a seal is owed.
        Err(CallError::TooOld(_)) => standby.standby(&request(Takeover::Forced)).await,
        response => response,
    };
    let error = match response {
        Ok(Response::Apply(result)) => result.err().unwrap_or(Refusal::Superseded).into(),
        Ok(_) => StandbyError::at_standby(unexpected()),
        Err(error) => StandbyError::at_standby(error),
    };
    // The record decides, because an earlier run or a request whose response was lost may have promoted the standby.
    match status_of(standby).await.map_err(StandbyError::at_standby)?.record.map(|record| record.phase) {
        Some(Phase::Promoted { revision, takeover }) => Ok((revision, takeover)),
        _ => Err(error),
    }
}

/// Lifts all fences of a store whose standby is permanently lost. Returns false if it had none.
pub async fn unfence(source: &impl Remote) -> Result<bool, StandbyError> {
    let record = match status_of(source).await {
        Ok(status) => status.record.filter(|record| record.role == Role::SourceOfEtcd && !record.is_promoted()),
        Err(CallError::Unsupported) => None,
        Err(error) => return Err(StandbyError::at_source(error)),
    };
    // First, so that no cutover can promote the etcd afterwards.
    if let Some(record) = record {
        forget_etcd(source, &record).await?;
    }
    let fences = fence::raised(source).await.map_err(StandbyError::at_source)?;
    for fence in &fences {
        fence::set(source, *fence, false).await.map_err(StandbyError::at_source)?;
    }
    Ok(!fences.is_empty())
}

//! Promotes a standby whose source is gone.

use kontiki_kv::standby::{Action, Phase, Record, Refusal, Request, Response, Role, StandbyCommand, Status};

use crate::standby::error::StandbyError;
use crate::standby::pair::{status_of, unexpected};
use crate::standby::remote::Remote;
use crate::standby::reports::SILENCE_MS;

/// What a forced promotion would start from.
#[derive(Clone, Debug)]
pub struct Forced {
    pub status: Status,
    pub record: Record,
}

impl Forced {
    /// Reads the standby's state, and checks that its source seems to be gone.
    pub async fn prepare(standby: &impl Remote) -> Result<Forced, StandbyError> {
        let status = status_of(standby).await.map_err(StandbyError::at_standby)?;
        let record = status.record.clone().filter(|record| record.role == Role::Standby);
        let record = record.ok_or(StandbyError::NotStandby)?;
        let forced = Forced { status, record };
        let is_recent = forced.status.now_ms.abs_diff(forced.record.report.source_seen_ms) < SILENCE_MS;
        if is_recent && forced.record.report.follower != 0 && !forced.record.is_promoted() {
            return Err(StandbyError::SourceIsAlive);
        }
        Ok(forced)
    }

    /// True if the keys do not form a state that the source ever had.
    pub fn is_incomplete(&self) -> bool {
        matches!(self.record.phase, Phase::Copying { .. })
    }
}

/// Promotes the standby as it was prepared, and returns its revision. `bump` is added to that.
pub async fn force(standby: &impl Remote, forced: &Forced, bump: u64) -> Result<i64, StandbyError> {
    // Even after a drain, nothing shows that the source's fence has stayed in place.
    let action = Action::Promote { bump, forced: true };
    let request = Request::Apply(StandbyCommand { epoch: forced.record.epoch, action });
    let error = match standby.standby(&request).await {
        Ok(Response::Apply(result)) => result.err().unwrap_or(Refusal::Superseded).into(),
        Ok(_) => StandbyError::at_standby(unexpected()),
        Err(error) => StandbyError::at_standby(error),
    };
    // The record decides, because an earlier run or a request whose response was lost may have promoted the standby.
    match status_of(standby).await.map_err(StandbyError::at_standby)?.record.map(|record| record.phase) {
        Some(Phase::Promoted { revision, .. }) => Ok(revision),
        _ => Err(error),
    }
}

//! Records the source's place in its history (decision 53), so that a source that was rebuilt or restored is recognized
//! whatever its keys look like. An etcd has no such history.

use kontiki_kv::standby::{Action, Request, Response, Role};

use super::error::StandbyError;
use super::pair::{Pair, unexpected};
use super::remote::{CallError, Remote};
use crate::bug::{self, planted};

/// What is known about a source that has not been found to differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Continuity {
    /// It descends from the place that the standby has recorded.
    Recorded,
    /// The standby had no such record.
    Unknown,
}

/// Checks that the source descends from the recorded place, and records its present one.
pub(super) async fn advance<R: Remote>(pair: &Pair<R>, epoch: u64) -> Result<Continuity, StandbyError> {
    if pair.role != Role::Standby || !pair.source.is_kontiki() {
        return Ok(Continuity::Unknown);
    }
    let known = match pair.standby.standby(&Request::SourcePlace).await {
        Ok(Response::Place(place)) => place,
        Ok(_) => return Err(StandbyError::at_standby(unexpected())),
        // A member of an earlier release, whose cluster cannot have recorded a place.
        Err(CallError::TooOld(_)) => return Ok(Continuity::Unknown),
        Err(error) => return Err(StandbyError::at_standby(error)),
    };
    let present = match pair.source.standby(&Request::PlaceAfter(known)).await {
        Ok(Response::Place(place)) => place,
        Ok(_) => return Err(StandbyError::at_source(unexpected())),
        Err(CallError::TooOld(_)) if known.is_none() => None,
        Err(error) => return Err(StandbyError::at_source(error)),
    };
    if let Some(place) = present.filter(|_| present != known) {
        match pair.apply(epoch, Action::SourcePlace(place)).await {
            // The standby's feature level is too low.
            Err(StandbyError::Call(_, CallError::TooOld(_))) if known.is_none() => {}
            applied => applied?,
        }
    }
    match (known, present) {
        (None, _) => Ok(Continuity::Unknown),
        (Some(_), Some(_)) => Ok(Continuity::Recorded),
        (Some(_), None) if planted(bug::REBUILT_SOURCE_FOLLOWED) => Ok(Continuity::Unknown),
        (Some(_), None) => Err(StandbyError::Diverged {
            revision: pair.state().await?.revision,
            difference: "the source has diverged from the timeline that the standby was following, so the source has \
                         been rebuilt or restored from an older backup"
                .to_owned(),
        }),
    }
}

//! Finds the record of a replication without needing both sides, because one of them may be down.

use kontiki_cli::Failure;
use kontiki_etcd_recovery::standby::{CallError, Side, StandbyError, status_of};
use kontiki_kv::standby::{Record, Role, Status};

use super::args::Sides;
use crate::remote::{GrpcRemote, failure};

pub struct Stores {
    source: Option<GrpcRemote>,
    standby: GrpcRemote,
}

pub struct Found<'s> {
    /// The store that has the record.
    pub keeper: &'s GrpcRemote,
    pub status: Status,
    pub record: Record,
}

impl Stores {
    pub fn of(sides: &Sides) -> Result<Stores, Failure> {
        let source = if sides.from.is_empty() { None } else { Some(GrpcRemote::new(sides.source()?)) };
        Ok(Stores { source, standby: GrpcRemote::new(sides.standby()?) })
    }

    pub async fn find(&self) -> Result<Found<'_>, Failure> {
        let found = |keeper, status: Status, role: Option<Role>| {
            let record = status.record.clone().filter(|record| role.is_none_or(|role| role == record.role));
            record.map(|record| Found { keeper, status, record })
        };
        let error = match status_of(&self.standby).await {
            // Without --from, the only store that is named may also be the source of an etcd.
            Ok(status) => {
                let role = self.source.as_ref().map(|_| Role::Standby);
                return found(&self.standby, status.clone(), role).ok_or_else(|| not_standby(&status));
            }
            Err(error) => error,
        };
        let is_etcd = error == CallError::Unsupported;
        let Some(source) = &self.source else {
            let advice =
                is_etcd.then(|| "If the standby is an etcd cluster, specify its source with --from".to_owned());
            return Err(failure(StandbyError::Call(Side::Standby, error)).advising(advice));
        };
        let error = match status_of(source).await {
            Ok(status) => match found(source, status.clone(), Some(Role::SourceOfEtcd)) {
                Some(found) => return Ok(found),
                None if is_etcd => return Err(not_standby(&status)),
                None => StandbyError::Call(Side::Standby, error),
            },
            Err(_) if !is_etcd => StandbyError::Call(Side::Standby, error),
            Err(CallError::Unsupported) => StandbyError::NoKontiki,
            Err(error) => StandbyError::Call(Side::Source, error),
        };
        Err(failure(error))
    }
}

/// The error for a Kontiki store whose record, if it has one, is of the opposite direction.
fn not_standby(status: &Status) -> Failure {
    let advice = match status.record {
        Some(_) => "The last replication ran in the opposite direction: swap --from and --to to see its state",
        None => {
            "The Kontiki store has no record of any replication. `kontiki ctl status` shows whether it has been \
             replaced"
        }
    };
    failure(StandbyError::NotStandby).advising(Some(advice.to_owned()))
}

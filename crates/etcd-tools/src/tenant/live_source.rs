//! The change log of a tenant that is being served lags by up to `--backup-changes-interval`. A restore from it waits
//! for the acknowledged writes, and reports those that it cannot get.

use std::sync::Arc;
use std::time::{Duration, Instant};

use kontiki_backups::destination::Destination;
use kontiki_backups::time;
use kontiki_cli::Failure;
use kontiki_etcd_recovery::plan::Target;
use kontiki_etcd_recovery::tenants::restore::{Request, RestoreError, RestorePoint, TenantPlan};
use kontiki_etcd_recovery::tenants::{ChoiceError, TenantBackups};
use serde_json::Value;
use tokio::runtime::Runtime;

use super::backups;
use crate::tenants::Admin;

const WAIT_MAX: Duration = Duration::from_secs(20);
/// The time for a tenant that has just been opened, or has just elected a leader, to report on its change log.
const REPORT_GRACE: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_millis(200);

/// What the members say about the changes from before the command started.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    Saved,
    Pending,
    /// No responding member writes the change log, for example because the tenant has no quorum.
    Unknown,
}

/// How the files of a restore compare with the tenant that is being served.
pub enum Coverage {
    /// They have every change from before the command started.
    Complete,
    /// They lack changes. The text says which.
    Incomplete(String),
    /// The comparison is unnecessary or impossible.
    Unchecked,
}

/// Returns `first` unless the tenant may have unsaved changes that the target needs. Otherwise waits, and plans again.
pub fn plan_with_last_changes(
    runtime: &Runtime,
    admin: &Admin,
    destination: &Arc<dyn Destination>,
    request: &Request<'_>,
    first: Result<TenantPlan, RestoreError>,
) -> Result<(TenantPlan, Coverage), Failure> {
    let may_improve = match &first {
        Ok(plan) => !reaches_target(&plan.point),
        Err(error) => {
            matches!(error, RestoreError::Unreachable { .. } | RestoreError::Choice(ChoiceError::NoBackup { .. }))
        }
    };
    if !may_improve || request.owner.is_none() || request.target.is_none() {
        return Ok((first.map_err(backups::failure)?, Coverage::Unchecked));
    }
    let (tenant, progress) = wait(runtime, admin, request.name)?;
    let listed = TenantBackups::list(destination, request.name).map_err(Failure::caused_by)?;
    let owner = runtime.block_on(admin.find(request.name))?.as_ref().and_then(backups::owner);
    let request = Request { owner: owner.as_ref(), now: time::now(), ..*request };
    let plan = TenantPlan::new(destination, listed, &request).map_err(backups::failure)?;
    let coverage = compare(&plan.point, &request, &tenant, progress);
    Ok((plan, coverage))
}

/// Fails if the plan takes files for the tenant's own that are not known to be from its past.
pub fn check_history(
    runtime: &Runtime,
    admin: &Admin,
    plan: &TenantPlan,
    request: &Request<'_>,
) -> Result<(), Failure> {
    let places = plan.places_to_confirm(request).map_err(Failure::caused_by)?;
    let Some(owner) = request.owner.filter(|_| !places.is_empty()) else { return Ok(()) };
    if runtime.block_on(admin.history(request.name, owner.id))?.descends_from(&places) {
        return Ok(());
    }
    Err(backups::failure(plan.other_history()))
}

/// Whether later files cannot change the result.
fn reaches_target(point: &RestorePoint) -> bool {
    match point.target {
        None | Some(Target::Revision(_)) => true,
        Some(Target::Time(moment)) => point.chain.until() > moment,
        Some(Target::Latest) => false,
    }
}

/// Waits until the changes made so far are saved. Returns the tenant as it was before the wait.
///
/// Changes of users, roles and leases have no revision, so the members' reports decide instead of the files.
fn wait(runtime: &Runtime, admin: &Admin, name: &str) -> Result<(Value, Progress), Failure> {
    let path = format!("/{name}");
    let (first, _) = runtime.block_on(admin.get_totals(&path))?;
    let began = Instant::now();
    if first["backup_interval_ms"].as_u64().unwrap_or(0) == 0 {
        return Ok((first, Progress::Unknown));
    }
    let mut is_announced = false;
    loop {
        std::thread::sleep(POLL);
        let waited = began.elapsed();
        let (tenant, _) = runtime.block_on(admin.get_totals(&path))?;
        let progress = progress(&tenant, waited);
        let patience = match progress {
            Progress::Saved => Duration::ZERO,
            Progress::Pending => WAIT_MAX,
            Progress::Unknown => REPORT_GRACE,
        };
        if waited >= patience {
            return Ok((first, progress));
        }
        if progress == Progress::Pending && !std::mem::replace(&mut is_announced, true) {
            eprintln!("Waiting up to {} seconds for the change log of tenant {name} to be written", WAIT_MAX.as_secs());
        }
    }
}

/// `waited` is the time between the start of the wait and the request that has returned `tenant`.
fn progress(tenant: &Value, waited: Duration) -> Progress {
    let totals = &tenant["all_members"];
    let has_no_trouble = totals["backup_troubles"].as_object().is_some_and(|troubles| troubles.is_empty());
    match totals["change_log_age_ms"].as_u64() {
        Some(age_ms) if Duration::from_millis(age_ms) < waited => Progress::Saved,
        Some(_) => Progress::Pending,
        // The leader keeps a tenant open until its changes are saved.
        None if totals["open"] == false && tenant["leader"].is_string() && has_no_trouble => Progress::Saved,
        None => Progress::Unknown,
    }
}

fn compare(point: &RestorePoint, request: &Request<'_>, tenant: &Value, progress: Progress) -> Coverage {
    let name = request.name;
    if reaches_target(point) {
        return Coverage::Unchecked;
    }
    if backups::owner(tenant).is_none_or(|owner| owner.id != point.repository.name.cluster) {
        let is_earlier = matches!(point.target, Some(Target::Time(time)) if Some(time) < tenant["created_ms"].as_u64());
        if is_earlier || request.backup.is_some() || request.cluster.is_some() {
            return Coverage::Unchecked;
        }
        return Coverage::Incomplete(format!(
            "the destination has no suitable backup of tenant {name} from after its last restore, so ALL WRITES since \
             that restore are MISSING"
        ));
    }
    let live = tenant["all_members"]["revision"].as_i64().or(tenant["revision"].as_i64()).unwrap_or(0);
    let last = point.chain.last();
    if live > last {
        return Coverage::Incomplete(format!(
            "acknowledged writes may be MISSING from the restored data. Tenant {name} had reached revision {live}, but \
             its backup and change log end at revision {last} (missing revisions: {})",
            live - last
        ));
    }
    match progress {
        Progress::Saved => Coverage::Complete,
        Progress::Pending => Coverage::Incomplete(format!(
            "the latest changes to the users, roles and leases of tenant {name} may be MISSING from the restored data, \
             because they had not been written to the change log"
        )),
        Progress::Unknown => Coverage::Unchecked,
    }
}

impl Coverage {
    /// Prints the warning, if there is one. `replaced_backup` names the backup if its tenant has just been replaced.
    pub fn warn(&self, replaced_backup: Option<String>) {
        if let Coverage::Incomplete(problem) = self {
            let how = replaced_backup.map_or(String::new(), |backup| {
                format!(". Add `--backup {backup}`, because the command would otherwise use the new tenant's backups")
            });
            eprintln!(
                "WARNING: {problem}. The original tenant still has these changes. Check its backups with `kontiki \
                 backup list`, and repeat the restore once they have caught up{how}"
            );
        }
    }
}

//! Tells the operator who restores all tenants about tenants that the saved settings omit.

use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_backups::destination::Destination;
use kontiki_backups::time;
use kontiki_cli::Failure;
use kontiki_etcd_recovery::tenants::omissions::{Omissions, Receiver};
use kontiki_etcd_recovery::tenants::restore::SavedCluster;
use serde_json::Value;

use super::backups;

/// What is restored.
pub struct Choice<'c> {
    /// `--from`.
    pub from: &'c str,
    /// `--except`.
    pub except: &'c [String],
    /// `None` for a restore without settings.
    pub cluster: Option<&'c SavedCluster>,
    pub until: Option<u64>,
    /// `--assume-complete-settings`.
    pub assumes_complete: bool,
}

/// Prints the warnings, and adds to `failed` the tenants that must be restored by name. `list` is the response to
/// `GET /tenants`, or null for a cluster that does not run yet.
pub fn report(
    destination: &Arc<dyn Destination>,
    &Choice { from, except, cluster, until, assumes_complete }: &Choice<'_>,
    list: &Value,
    failed: &mut BTreeMap<String, String>,
) -> Result<Omissions, Failure> {
    let tenants = || list["tenants"].as_array().into_iter().flatten();
    let ids = tenants().filter_map(backups::owner).map(|owner| owner.id).collect();
    let receiver = Receiver { lineage: backups::cluster_lineage(list), ids };
    let found = Omissions::find(destination, cluster, until, &receiver).map_err(Failure::caused_by)?;
    for problem in &found.unreadable {
        let text = format!("cannot check whether the saved settings omit any tenants: {problem}");
        if !assumes_complete {
            let advice = "Nothing was restored. Fix the cause and repeat the command. To restore only the tenants that \
                          the settings list, add --assume-complete-settings";
            return Err(Failure::error(text).advising(Some(advice.to_owned())));
        }
        eprintln!("WARNING: {text}");
    }
    let is_missing = |name: &String| {
        !except.contains(name) && !tenants().any(|it| it["name"] == name.as_str() && it["state"] == "serving")
    };
    let unmentioned: Vec<&str> = found.unmentioned.iter().filter(|name| is_missing(name)).map(String::as_str).collect();
    if !unmentioned.is_empty() {
        eprintln!(
            "WARNING: the destination has backups of tenants that are not in the saved tenant settings: {}. To restore \
             them too, repeat the command with --cluster set to the cluster that hosted them, or restore them by name",
            unmentioned.join(", ")
        );
    }
    for (name, branch) in found.left_branches.iter().filter(|(name, _)| is_missing(name)) {
        eprintln!(
            "WARNING: tenant {name} has another branch of backups, {branch}, which may contain newer changes written \
             by a copy of the cluster or before a rollback. To choose a branch, restore this tenant with `kontiki \
             tenant restore {name}`"
        );
    }
    let target = until.map_or("--latest".to_owned(), |moment| format!("--time {}", time::show(moment)));
    for (name, backup) in found.unlisted.iter().filter(|(name, _)| is_missing(name)) {
        let problem = format!(
            "the settings backup does not list the tenant as active, but the tenant was backed up later. The settings \
             backup is therefore stale, and other tenants that had been deleted may be restored. To restore this \
             tenant, run `kontiki tenant restore {name} --from {from} --backup {backup} {target}`"
        );
        eprintln!("Cannot restore tenant {name}: {problem}");
        failed.insert(name.clone(), problem);
    }
    Ok(found)
}

/// `newest_ms` is the time of the newest change that was restored.
pub fn warn_of_stale_settings(omissions: &Omissions, newest_ms: u64) {
    if omissions.overdue_ms.is_some_and(|overdue_ms| newest_ms > overdue_ms) {
        eprintln!(
            "WARNING: the saved tenant settings may be stale, because they are much older than the newest restored \
             data ({}). Check `kontiki tenant list` for tenants that had been deleted, and reapply any later changes \
             to limits or certificates",
            time::show(newest_ms)
        );
    }
}

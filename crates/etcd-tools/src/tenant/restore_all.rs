//! `tenant restore --all`: restores the tenants of a lost cluster into a running cluster.
//!
//! The command keeps no state. A tenant is served together with its settings or not at all, and keeps the lineage of
//! its ID, so a repeated command recognizes the tenants that are done.

use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_backups::destination::Destination;
use kontiki_backups::time;
use kontiki_cli::Failure;
use kontiki_cli::output::print_text;
use kontiki_etcd_recovery::plan::Target;
use kontiki_etcd_recovery::tenants::legacy::guess_settings;
use kontiki_etcd_recovery::tenants::manual_sets::ManualSets;
use kontiki_etcd_recovery::tenants::restore::{RestoreError, RestorePoint, SavedCluster};
use kontiki_etcd_recovery::tenants::settings::{SavedSettings, SavedTenant};
use kontiki_store::tenants::{Identities, RestoredSettings, lineage};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use super::restore::RestoreFlags;
use super::{backups, omissions};
use crate::restore_target::AmbiguousTenants;
use crate::tenants::upload::Restore;
use crate::tenants::{Admin, show};

/// A tenant of the cluster into which tenants are restored.
struct Present {
    id: u64,
    is_served: bool,
    is_unavailable: bool,
}

/// What has become of a tenant.
enum Outcome {
    /// With the tenant as the member describes it, and the time of its last restored change.
    Restored(Value, u64),
    AlreadyRestored,
    /// It was restored earlier, and then deleted in this cluster.
    DeletedHere,
    /// The same, but its data has been removed, or it has another name.
    RemovedHere,
    /// This cluster is the one that was backed up, or was made from it by a forced recovery.
    Original,
}

struct Restorer<'r> {
    runtime: &'r Runtime,
    admin: &'r Admin,
    flags: &'r RestoreFlags,
    destination: Arc<dyn Destination>,
    target: Target,
    saved: &'r SavedSettings,
    /// `None` with `--without-settings`.
    sets: Option<ManualSets>,
    /// By name, when the command began.
    present: BTreeMap<String, Vec<Present>>,
    /// Whether the cluster has received all bindings and name histories.
    has_identities: bool,
    ambiguous: AmbiguousTenants,
}

/// Restores every tenant that it can, and fails if any is left.
pub fn run(runtime: &Runtime, admin: &Admin, flags: &RestoreFlags, as_json: bool) -> Result<(), Failure> {
    let target = flags.target()?;
    let destination = flags.destination()?;
    let list = runtime.block_on(admin.list())?;
    let mut failed = BTreeMap::new();
    let until = if let Target::Time(moment) = target { Some(moment) } else { None };
    let cluster = (!flags.without_settings).then(|| choose_cluster(&destination, flags, until, &list)).transpose()?;
    let from = flags.from.as_deref().unwrap_or_default();
    let choice = omissions::Choice {
        from,
        except: &flags.except,
        cluster: cluster.as_ref(),
        until,
        assumes_complete: flags.assume_complete_settings,
    };
    let omitted = omissions::report(&destination, &choice, &list, &mut failed)?;
    let sets =
        cluster.as_ref().map(|it| it.manual_sets(&destination, until)).transpose().map_err(Failure::caused_by)?;
    let saved = if let Some(cluster) = cluster {
        saved_settings(&destination, &flags.except, cluster, until)?
    } else {
        eprintln!("WARNING: deleted tenants are restored too, and all tenants get the default limits and no port");
        let (saved, unclear) = guess_settings(&destination).map_err(Failure::caused_by)?;
        for (name, problem) in unclear.into_iter().filter(|(name, _)| !flags.except.contains(name)) {
            eprintln!("Cannot restore tenant {name}: {problem}");
            failed.insert(name, problem.to_string());
        }
        saved
    };
    if saved.served().next().is_none() && failed.is_empty() {
        return Err(Failure::error(format!("there are no tenants to restore in {}", destination.show(""))));
    }
    if flags.bump_revision == 0 {
        eprintln!("WARNING: without --bump-revision, you must restart clients that cache data (such as Kubernetes)");
    }

    let present = present(&list);
    let mut restorer = Restorer {
        runtime,
        admin,
        flags,
        destination,
        target,
        saved: &saved,
        sets,
        present,
        has_identities: false,
        ambiguous: AmbiguousTenants::default(),
    };
    let mut tenants: Vec<&SavedTenant> = saved.served().filter(|it| !flags.except.contains(&it.name)).collect();
    tenants.sort_by_key(|tenant| &tenant.name);
    // Stale settings may list a tenant that has been replaced since.
    tenants.retain(|tenant| !failed.contains_key(&tenant.name));
    let mut newest_ms = 0;
    let mut restored = Vec::new();
    let mut skipped = Vec::new();
    for tenant in tenants {
        let name = &tenant.name;
        let line = match restorer.restore(tenant, omitted.received.contains(&lineage(tenant.id))) {
            Ok(Outcome::Restored(shown, until)) => {
                restored.push(name);
                newest_ms = newest_ms.max(until);
                let port = shown["port"].as_u64().map(|port| format!(", on port {port}")).unwrap_or_default();
                format!("{name}: restored as of {}{port}\n", time::show(until))
            }
            Ok(Outcome::AlreadyRestored) => {
                skipped.push(name);
                format!("{name}: already restored\n")
            }
            Ok(Outcome::DeletedHere) => {
                skipped.push(name);
                format!("{name}: deleted in this cluster; recover it with `kontiki tenant undelete {name}`\n")
            }
            Ok(Outcome::RemovedHere) => {
                skipped.push(name);
                format!("{name}: deleted or renamed in this cluster; to restore it anyway, restore it by name\n")
            }
            Ok(Outcome::Original) => {
                skipped.push(name);
                format!("{name}: not restored, because this cluster still has the original. {}\n", replacing(name))
            }
            Err(failure) => {
                eprintln!("Cannot restore tenant {name}: {}", failure.in_one_line());
                failed.insert(name.clone(), failure.in_one_line());
                // If the cluster is unavailable, every further tenant would only wait for a timeout.
                let advice = "Repeat the command to continue with the remaining tenants".to_owned();
                let found = runtime.block_on(admin.find(name)).inspect_err(|_| restorer.ambiguous.name_the_others());
                found.map_err(|failure| failure.advising(Some(advice)))?;
                continue;
            }
        };
        if !as_json {
            print_text(&line)?;
        }
    }

    restorer.ambiguous.name_the_others();
    omissions::warn_of_stale_settings(&omitted, newest_ms);
    let deleted = saved.deleted_names();
    print_text(&if as_json {
        format!("{}\n", json!({ "restored": restored, "skipped": skipped, "deleted": deleted, "failed": failed }))
    } else {
        format!(
            "Tenants restored: {}, already present: {}, failed: {}. Deleted tenants left out: {}.\n",
            restored.len(),
            skipped.len(),
            failed.len(),
            deleted.len()
        )
    })?;
    eprintln!(
        "This command does not restore the default tenant. If the default tenant had keys or users, see `kontiki \
         backup restore`"
    );
    if failed.is_empty() {
        return Ok(());
    }
    let advice = "Fix the causes and repeat the command, or leave these tenants out with --except. For a tenant whose \
                  port is unavailable, start the members with the former --tenant-ports, or use --without-ports";
    let names = failed.into_keys().collect::<Vec<_>>().join(",");
    Err(Failure::error(format!("these tenants were not restored: {names}")).advising(Some(advice.to_owned())))
}

/// Advice for a tenant that is served and has never been restored.
fn replacing(name: &str) -> String {
    format!("To replace it with its backup, run `kontiki tenant restore {name} --from DESTINATION --replace --latest`")
}

/// The lost cluster.
fn choose_cluster(
    destination: &Arc<dyn Destination>,
    flags: &RestoreFlags,
    until: Option<u64>,
    list: &Value,
) -> Result<SavedCluster, Failure> {
    let own = backups::cluster_lineage(list);
    let cluster = SavedCluster::choose(destination, flags.cluster.as_deref(), own, until).map_err(|error| {
        let advice = "Set --from to the lost cluster's --backup-to. For the backups of release 0.1.2, which contain no \
                      settings, add --without-settings";
        let advice = matches!(error, RestoreError::NoSettings { .. }).then(|| advice.to_owned());
        Failure::caused_by(error).advising(advice)
    })?;
    eprintln!(
        "Restoring the tenants of cluster {}, whose settings were saved at {}",
        cluster.name,
        time::show(cluster.time)
    );
    Ok(cluster)
}

/// The settings that the tenants of the lost cluster get back.
pub fn saved_settings(
    destination: &Arc<dyn Destination>,
    except: &[String],
    cluster: SavedCluster,
    until: Option<u64>,
) -> Result<SavedSettings, Failure> {
    if until.is_none() {
        return Ok(cluster.settings);
    }
    // Going back in time must not revive a revoked certificate, or give a later customer an earlier customer's data.
    let newest = cluster.newest(destination).map_err(Failure::caused_by)?.settings;
    let then = &cluster.settings;
    let mut tenants = then.tenants.clone();
    for tenant in tenants.iter_mut().filter(|tenant| tenant.deleted_ms.is_none() && !except.contains(&tenant.name)) {
        warn_of_later_changes(tenant, &then.identities, &newest.identities);
        for other in ended_admissions(tenant, then, &newest) {
            let name = &tenant.name;
            eprintln!(
                "WARNING: tenant {name} will not accept the certificates of tenant {other}, because that access was \
                 later revoked or that tenant was deleted. To grant access again, use `kontiki tenant set {name} \
                 --admit`"
            );
            tenant.admits.remove(&other);
        }
    }
    Ok(SavedSettings { tenants, identities: newest.identities, ..cluster.settings })
}

/// The tenants that `tenant` admitted `then`, unless the `newest` settings show that it still does.
fn ended_admissions(tenant: &SavedTenant, then: &SavedSettings, newest: &SavedSettings) -> Vec<String> {
    let successor = newest.successor(&tenant.name, tenant.id);
    let is_admitted = |other: &SavedTenant| {
        // Otherwise the name in the newest list is another customer's.
        let has_its_name = newest.successor(&other.name, other.id).is_some_and(|it| it.deleted_ms.is_none());
        has_its_name && successor.is_some_and(|successor| successor.admits.contains(&other.name))
    };
    let admitted = then.served().filter(|other| tenant.admits.contains(&other.name));
    admitted.filter(|other| !is_admitted(other)).map(|other| other.name.clone()).collect()
}

/// Names the certificates that a tenant had at the time to which it is restored, and does not get back.
fn warn_of_later_changes(tenant: &SavedTenant, then: &Identities, newest: &Identities) {
    let name = &tenant.name;
    let own = lineage(tenant.id);
    for common_name in then.bound_to(name, own).difference(&newest.bound_to(name, own)) {
        let change = match newest.other_tenant_of(common_name, own) {
            Some(other) => format!("bound to another tenant, named {other},"),
            None => "unbound".to_owned(),
        };
        eprintln!(
            "WARNING: the common name {common_name:?} is not bound to tenant {name}, because it was {change} after the \
             time given in --time. To bind it again, use `kontiki tenant set {name} --bind`"
        );
    }
    if newest.is_reused(name, own) {
        eprintln!(
            "WARNING: another tenant took the name {name} after the time given in --time. The newer tenant is not \
             restored, and in strict identity mode its certificates are rejected"
        );
    }
}

/// The tenants in the response to `GET /tenants`, without those whose restore was interrupted.
fn present(list: &Value) -> BTreeMap<String, Vec<Present>> {
    let mut present: BTreeMap<String, Vec<Present>> = BTreeMap::new();
    for tenant in list["tenants"].as_array().into_iter().flatten().filter(|tenant| tenant["state"] != "restoring") {
        if let Some((name, owner)) = tenant["name"].as_str().zip(backups::owner(tenant)) {
            let is_served = tenant["state"] == "serving";
            // A tenant that has a leader is served by the other members.
            let is_unavailable = tenant["trouble"].is_string() && tenant["leader"].is_null();
            present.entry(name.to_owned()).or_default().push(Present { id: owner.id, is_served, is_unavailable });
        }
    }
    present
}

impl Restorer<'_> {
    /// `was_received` says that this cluster's own saved settings list the tenant.
    fn restore(&mut self, tenant: &SavedTenant, was_received: bool) -> Result<Outcome, Failure> {
        let namesakes = self.present.get(&tenant.name).map_or(&[][..], Vec::as_slice);
        let is_same = |present: &Present| lineage(present.id) == lineage(tenant.id);
        match namesakes.iter().find(|present| present.is_served) {
            Some(served) if is_same(served) && served.is_unavailable => {
                let problem = "this cluster has the tenant, but cannot serve it";
                return Err(Failure::error(format!("{problem}. {}", replacing(&tenant.name))));
            }
            // A restore gives a tenant a new ID. Guessed settings may come from this cluster's own backups, though.
            Some(served) if is_same(served) && self.saved.lists(served.id) && !self.flags.without_settings => {
                return Ok(Outcome::Original);
            }
            Some(served) if is_same(served) => return Ok(Outcome::AlreadyRestored),
            Some(_) => return Err(Failure::error("this cluster has a different tenant with the same name")),
            None if namesakes.iter().any(is_same) => return Ok(Outcome::DeletedHere),
            None if was_received => return Ok(Outcome::RemovedHere),
            None => {}
        }
        let point = RestorePoint::of_saved(&self.destination, tenant, self.target, time::now());
        let point = point.map_err(Failure::caused_by)?;
        if self.sets.as_ref().is_some_and(|sets| sets.is_lone(&point.chain.base.name)) {
            eprintln!(
                "WARNING: tenant {} is restored from a manual backup of that tenant alone, taken at {}. If that backup \
                 came from a copy of the cluster, choose an earlier time with --time",
                tenant.name,
                time::show(point.chain.base.name.time)
            );
        }
        self.ambiguous.announce(&tenant.name, &point.repository, &point.chain);
        let settings = self.settings_of(tenant);
        let restore =
            Restore { bump_revision: self.flags.bump_revision, settings: Some(settings.clone()), ..Restore::default() };
        let restored = backups::restore(self.runtime, self.admin, &tenant.name, &point, &restore, false)?;
        if !self.has_identities {
            show::warn_of_lenient_members(&restored.tenant);
        }
        self.has_identities = true;
        for warning in restored.replayed.iter().flat_map(|text| text.lines()).filter(|it| it.starts_with("WARNING")) {
            eprintln!("{}: {warning}", tenant.name);
        }
        backups::warn_of_missing_settings(&settings, &restored.tenant);
        show::warn_of_quota(&restored.tenant);
        let until = point.chain.until();
        let until = if let Target::Time(moment) = self.target { moment.min(until) } else { until };
        Ok(Outcome::Restored(restored.tenant, until))
    }

    fn settings_of(&self, tenant: &SavedTenant) -> RestoredSettings {
        let mut settings = RestoredSettings { requires_port: true, ..self.saved.restored(tenant) };
        if self.flags.without_ports {
            settings.ports.clear();
        }
        if !self.has_identities {
            // The first tenant brings the records of all others, including deleted tenants, whose certificates must
            // stay revoked. A tenant that this cluster already has keeps the certificates for its name.
            let is_wanted = |name: &str| name == tenant.name || !self.present.contains_key(name);
            settings.identities = self.saved.identities.with_histories_of(is_wanted);
        }
        settings
    }
}

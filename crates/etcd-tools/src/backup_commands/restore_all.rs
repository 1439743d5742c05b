//! `backup restore --all`: chooses the files of the other tenants, and reads them for the new member.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::ops::RangeInclusive;
use std::sync::Arc;

use clap::Args;
use kontiki_backups::destination::Destination;
use kontiki_backups::time;
use kontiki_cli::Failure;
use kontiki_etcd_client::settings::tenant as name;
use kontiki_etcd_member::config::port_range;
use kontiki_etcd_recovery::lineages::Lineage;
use kontiki_etcd_recovery::names::BackupName;
use kontiki_etcd_recovery::plan::{Chain, Target};
use kontiki_etcd_recovery::repository::Repository;
use kontiki_etcd_recovery::tenants::manual_sets::ManualSets;
use kontiki_etcd_recovery::tenants::restore::{RestoreError, RestorePoint, SavedCluster};
use kontiki_etcd_recovery::tenants::settings::{SavedSettings, SavedTenant, SettingsDirectory};
use kontiki_store::recovery::{ChangeSource, NewTenant, NewTenants, restore_with_tenants};
use kontiki_store::tenants::lineage;
use kontiki_store::{RestoreOptions, Restored, SnapshotError, SnapshotFile};
use serde_json::Value;

use super::location::Location;
use crate::restore_target::AmbiguousTenants;
use crate::tenant::{backups, omissions, restore_all};

// The other tenants of the restored cluster.
#[derive(Args, Debug)]
pub struct TenantFlags {
    /// Restore the whole cluster: also every other tenant, with its port, limits, admissions and certificate bindings.
    /// With --backup, that backup must be from `backup now --all`
    #[arg(long, conflicts_with = "revision")]
    pub all: bool,
    /// With --all, leave out these tenants, separated by commas
    #[arg(long, value_name = "TENANTS", requires = "all", value_delimiter = ',', value_parser = name)]
    except: Vec<String>,
    /// With --all, the --tenant-ports with which this member will start. Required if any tenant has a port
    #[arg(long, value_name = "FIRST-LAST", requires = "all", value_parser = ports)]
    tenant_ports: Option<RangeInclusive<u16>>,
    /// With --all, restore the tenants without their dedicated ports, as for a rehearsal on other ports
    #[arg(long, requires = "all", conflicts_with = "tenant_ports")]
    without_ports: bool,
    /// With --all, restore the tenants that the saved settings list even if other parts of the destination cannot be
    /// read. Those parts may hold further tenants
    #[arg(long, requires = "all")]
    assume_complete_settings: bool,
    /// With --all, selects the tenants of one copy of the cluster, if several copies have saved tenants
    #[arg(long, value_name = "ID", requires = "all")]
    tenants_of: Option<String>,
}

fn ports(text: &str) -> Result<RangeInclusive<u16>, &'static str> {
    port_range(text).ok_or("expected FIRST-LAST, for example 24000-24999")
}

/// The tenants that are restored, in the order of their names.
pub struct Tenants {
    settings: SavedSettings,
    saved_ms: u64,
    target: Option<Target>,
    new: Vec<NewTenant>,
    points: Vec<RestorePoint>,
}

impl Tenants {
    /// `None` without `--all`, and if the cluster had no other tenants. `chain` has the default tenant's files, and
    /// `default` is its backup. Without a `target`, the tenants' backups that were taken with it are restored.
    pub fn plan(
        flags: &TenantFlags,
        location: &Location,
        found: &Lineage,
        (chain, default): (&Chain, &SnapshotFile),
        target: Option<Target>,
    ) -> Result<Option<Tenants>, Failure> {
        if !flags.all {
            return Ok(None);
        }
        let destination = location.open(&location.address)?;
        let moment = if let Some(Target::Time(moment)) = target { Some(moment) } else { None };
        let cluster = match target {
            Some(_) => choose_cluster(&destination, flags, found, default, moment)?,
            None => manual_cluster(&destination, found, &chain.base.name, default)?,
        };
        let Some(cluster) = cluster else { return Ok(None) };
        let until = if target.is_none() { Some(cluster.time) } else { moment };
        let mut unlisted = BTreeMap::new();
        let choice = omissions::Choice {
            from: &location.address,
            except: &flags.except,
            cluster: Some(&cluster),
            until,
            assumes_complete: flags.assume_complete_settings,
        };
        let omitted = omissions::report(&destination, &choice, &Value::Null, &mut unlisted)?;
        let saved_ms = cluster.time;
        let sets = cluster.manual_sets(&destination, until).map_err(Failure::caused_by)?;
        let settings = restore_all::saved_settings(&destination, &flags.except, cluster, until)?;

        let mut served: Vec<&SavedTenant> = settings.served().filter(|it| !flags.except.contains(&it.name)).collect();
        served.sort_by_key(|tenant| &tenant.name);
        let names: BTreeSet<String> = served.iter().map(|tenant| tenant.name.clone()).collect();
        let range = port_range_of(flags, location)?;
        let mut failed: BTreeSet<String> = unlisted.into_keys().collect();
        let (mut new, mut points) = (Vec::new(), Vec::new());
        for tenant in served {
            let SavedTenant { id, name, limits, .. } = tenant.clone();
            let port = if flags.without_ports { None } else { position(tenant, range.as_ref())? };
            let point = match target {
                Some(target) => RestorePoint::of_saved(&destination, tenant, target, time::now()),
                None => RestorePoint::of_manual(&destination, &settings, tenant, time::now()),
            };
            let point = point.map_err(|problem| problem.to_string()).and_then(|best| {
                let base = best.chain.base.name;
                let point = best.within(&sets, time::now()).map_err(|problem| problem.to_string())?;
                warn_of_lone_backup(&name, &base, &point.chain);
                Ok(point)
            });
            match point {
                // Only a running cluster can take the name back from the later tenant's certificates.
                Ok(_) if settings.identities.is_reused(&name, lineage(id)) => {
                    eprintln!("Cannot restore tenant {name}: its name has since been reused by another tenant");
                    failed.insert(name);
                }
                Ok(point) => {
                    let admits = tenant.admits.intersection(&names).cloned().collect();
                    new.push(NewTenant { former_id: id, name, port, admits, limits });
                    points.push(point);
                }
                Err(problem) => {
                    eprintln!("Cannot restore tenant {name}: {problem}");
                    failed.insert(name);
                }
            }
        }
        if !failed.is_empty() {
            return Err(not_restored(&failed.into_iter().collect::<Vec<_>>().join(","), None));
        }
        let taken: BTreeSet<u16> = new.iter().filter_map(|tenant| tenant.port).collect();
        if taken.len() != new.iter().filter(|tenant| tenant.port.is_some()).count() {
            return Err(Failure::arguments(
                "--tenant-ports covers the ports of several former members, so two tenants would get the same port: \
                 use the range of one member, or --without-ports",
            ));
        }
        // Without a target, the settings name every file.
        if target.is_some() {
            let mut ambiguous = AmbiguousTenants::default();
            ambiguous.check("default", &found.repository, chain);
            for (tenant, point) in new.iter().zip(&points) {
                ambiguous.check(&tenant.name, &point.repository, &point.chain);
            }
            ambiguous.warn();
        }
        let newest_ms = points.iter().map(|point| point.chain.until().min(until.unwrap_or(u64::MAX))).max();
        omissions::warn_of_stale_settings(&omitted, newest_ms.unwrap_or(0));
        Ok(Some(Tenants { settings, saved_ms, target, new, points }))
    }

    /// Creates the member. Returns its outcome unless a tenant has failed, and a report on the tenants.
    pub fn restore(
        &self,
        default: &SnapshotFile,
        changes: ChangeSource<'_>,
        options: &RestoreOptions,
        progress: &mut dyn FnMut(u64),
    ) -> Result<(Result<Restored, SnapshotError>, String), Failure> {
        let mut report = String::new();
        let mut failure = None;
        let mut source = |position: usize| {
            let (name, point) = (&self.new[position].name, &self.points[position]);
            let (file, replayed) = backups::read(point).map_err(|problem| {
                failure = Some(not_restored(name, Some(&problem)));
                let source = std::io::Error::other(problem.in_one_line());
                SnapshotError::Io { action: "read", path: point.repository.show().into(), source }
            })?;
            let until = match self.target {
                None => point.chain.base.name.time,
                Some(Target::Time(moment)) => moment.min(point.chain.until()),
                Some(Target::Latest | Target::Revision(_)) => point.chain.until(),
            };
            let revision = file.header().revision;
            let _ = writeln!(report, "Tenant {name}: restored revision {revision}, as of {}", time::show(until));
            for warning in replayed.lines().filter(|line| line.starts_with("WARNING")) {
                eprintln!("{name}: {warning}");
            }
            Ok(file)
        };
        let identities = &self.settings.identities;
        let tenants = NewTenants { tenants: &self.new, identities, saved_ms: self.saved_ms, source: &mut source };
        let restored = restore_with_tenants(default, changes, tenants, options, progress);
        if let Some(failure) = failure {
            return Err(failure);
        }
        let _ = writeln!(report, "Tenants restored: {}.", self.new.len());
        if identities.has_bindings() {
            report += "Certificates are bound to tenants, so start all members in strict identity mode.\n";
        }
        Ok((restored, report))
    }
}

/// Says that a tenant starts from other files than `best`, which a restore of it alone would use.
fn warn_of_lone_backup(tenant: &str, best: &BackupName, chosen: &Chain) {
    if chosen.until() < best.time {
        eprintln!(
            "Warning: the restore of tenant {tenant} does not use its manual backup {}, which was taken separately \
             from the other tenants' backups. The manual backup has no newer keys, but may have newer users, roles or \
             leases",
            best.number
        );
    }
}

fn not_restored(names: &str, cause: Option<&Failure>) -> Failure {
    let cause = cause.map(|cause| format!(": {}", cause.in_one_line())).unwrap_or_default();
    let advice = format!(
        "Nothing was restored. Add --except {names}, and restore what is missing with `kontiki tenant restore` when the \
         new cluster is running"
    );
    Failure::error(format!("cannot restore these tenants: {names}{cause}")).advising(Some(advice))
}

/// The settings that were saved together with a manual backup. `None` if the cluster had no tenants.
fn manual_cluster(
    destination: &Arc<dyn Destination>,
    found: &Lineage,
    base: &BackupName,
    default: &SnapshotFile,
) -> Result<Option<SavedCluster>, Failure> {
    let mut manual = SavedCluster::manual(destination, found.repository.name).map_err(Failure::caused_by)?;
    let cluster = manual.remove(&base.to_string());
    if cluster.is_none() && default.omits_tenants().map_err(Failure::caused_by)? {
        return Err(Failure::arguments(format!(
            "backup {} was not taken by `kontiki backup now --all`, or some files from that run are missing: use \
             --time instead of --backup",
            base.number
        )));
    }
    Ok(cluster)
}

/// The default tenant's files for a restore of the whole cluster. `best` are those that a restore of it alone would use.
///
/// They do not start from a manual backup of only the default tenant, because a copy of the cluster may have taken that one.
pub fn chain_with_tenants(location: &Location, found: &Lineage, target: Target, best: Chain) -> Result<Chain, Failure> {
    let name = found.repository.name;
    let lone = best.base.name;
    let Some(branch) = name.branch.filter(|_| lone.timeline.is_none()) else { return Ok(best) };
    let destination = location.open(&location.address)?;
    let names = SettingsDirectory::branches(&destination, name.cluster, branch.lineage).map_err(Failure::caused_by)?;
    let settings: Vec<_> = names.into_iter().map(|name| SettingsDirectory::new(&destination, name)).collect();
    // Later settings may be from a copy, and the tenants will be restored with earlier ones.
    let until = if let Target::Time(moment) = target { moment } else { u64::MAX };
    let sets = ManualSets::of(&settings, until).map_err(Failure::caused_by)?;
    if settings.is_empty() || !sets.is_lone(&lone) {
        return Ok(best);
    }
    let files = (&found.backups.good[..], &found.segments[..]);
    let Some(chain) = sets.chain_reaching(lone.revision, target, files, time::now()) else {
        return Err(Failure::arguments(format!(
            "the manual backup {} was not taken together with the newest backups of the tenants. Choose a backup from \
             `kontiki backup now --all` with --backup, or a time that scheduled backups cover with --time. Or omit \
             --all, and restore the tenants with `kontiki tenant restore --all` when the new cluster is running",
            lone.number
        )));
    };
    if chain.until() < lone.time {
        eprintln!(
            "Warning: starting from backup {} instead of the manual backup {}, which covers only the default tenant. \
             The manual backup has no newer keys, but may have newer users, roles or leases. To use it, omit --all",
            chain.base.name.number, lone.number
        );
    }
    Ok(chain)
}

/// The settings of the default tenant's lineage. `None` if it had no tenants.
fn choose_cluster(
    destination: &Arc<dyn Destination>,
    flags: &TenantFlags,
    found: &Lineage,
    default: &SnapshotFile,
    until: Option<u64>,
) -> Result<Option<SavedCluster>, Failure> {
    // Release 0.1.1 has neither lineages nor tenants.
    let Some(branch) = found.repository.name.branch else { return Ok(None) };
    let chosen = flags.tenants_of.clone().unwrap_or_else(|| format!("{:x}", branch.lineage));
    let defaults = Repository::branches(destination, found.repository.name.cluster, branch.lineage);
    let has_copies = defaults.map_err(Failure::caused_by)?.len() > 1;
    let mut clusters = match SavedCluster::choose(destination, Some(chosen.trim()), None, until) {
        Ok(cluster) if !has_copies || flags.tenants_of.is_some() => return Ok(Some(cluster)),
        Ok(cluster) => vec![cluster],
        Err(RestoreError::SeveralClusters(clusters)) => clusters,
        Err(problem @ RestoreError::NoSettings { .. }) => {
            if flags.tenants_of.is_none() && !default.omits_tenants().map_err(Failure::caused_by)? {
                return Ok(None);
            }
            let advice = "Set --from to the whole backup destination. Otherwise omit --all, and restore the tenants with \
                          `kontiki tenant restore` when the new cluster is running";
            return Err(Failure::caused_by(problem).advising(Some(advice.to_owned())));
        }
        Err(problem) => return Err(Failure::caused_by(problem)),
    };
    let mut own = Vec::new();
    for (at, cluster) in clusters.iter().enumerate() {
        if cluster.default_branches(destination).map_err(Failure::caused_by)?.contains(&branch.number) {
            own.push(at);
        }
    }
    if let [only] = own[..] {
        return Ok(Some(clusters.swap_remove(only)));
    }
    let mut text = format!(
        "several copies of the cluster have written backups, and the files do not show which tenants belong to {}. \
         Choose which tenants to restore. They may come from a different copy than the default tenant:",
        found.id
    );
    for SavedCluster { name, time, settings } in clusters {
        let (saved, count) = (time::show(time), settings.served().count());
        let _ = write!(text, "\n  --tenants-of {name}\n      settings saved at {saved}, tenants: {count}");
    }
    Err(Failure::arguments(text))
}

/// The flag, or else the value in the member's configuration file.
fn port_range_of(flags: &TenantFlags, location: &Location) -> Result<Option<RangeInclusive<u16>>, Failure> {
    let text = location.file.as_ref().map_or("", |file| file.text("tenant-ports").trim());
    if flags.tenant_ports.is_some() || text.is_empty() {
        return Ok(flags.tenant_ports.clone());
    }
    ports(text).map(Some).map_err(|problem| Failure::arguments(format!("tenant-ports: {problem}")))
}

/// The position of a tenant's former port in the range of the new member.
fn position(tenant: &SavedTenant, range: Option<&RangeInclusive<u16>>) -> Result<Option<u16>, Failure> {
    let Some(first) = tenant.ports.first() else { return Ok(None) };
    let position = range.and_then(|range| Some(tenant.ports.range(range.clone()).next()? - range.start()));
    position.map(Some).ok_or_else(|| {
        Failure::arguments(format!(
            "tenant {} had the port {first}, which is not among this member's tenant ports: pass the former member's \
             --tenant-ports, or --without-ports",
            tenant.name
        ))
    })
}

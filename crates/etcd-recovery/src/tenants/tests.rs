//! Which files a restore takes from a destination that several tenants and clusters have written to.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;
use std::sync::Arc;

use kontiki_backups::destination::{Destination, Memory, Subdirectory};
use kontiki_store::tenants::{BackupToken, Limits};

use super::choice::{ChoiceError, Origin, Owner, TenantBackups};
use super::directories::{branch_name, directory};
use super::omissions::{Omissions, Receiver};
use super::restore::{Request, RestoreError, SavedCluster, TenantPlan};
use super::settings::{SavedSettings, SavedTenant, SettingsDirectory, SettingsName};
use crate::names::{BackupName, Timeline};
use crate::plan::Target;
use crate::repository::{RECEIPT, Repository, SNAPSHOT};

mod plans;

/// Two IDs of one customer, and one of another customer.
const FIRST: u64 = 7 << 32;
const SECOND: u64 = FIRST + 1;
const OTHER: u64 = 8 << 32;
/// Clusters.
const A: u64 = 0xa;
const B: u64 = 0xb;

struct Files(Arc<dyn Destination>);

impl Files {
    fn new() -> Files {
        Files(Arc::new(Memory::default()))
    }

    fn backup(&self, name: &str, id: u64, number: u32, time: u64) {
        let destination: Arc<dyn Destination> = Arc::new(Subdirectory::new(&self.0, &directory(name)));
        let repository = Repository::new(&destination, branch_name(id, 1));
        let timeline = Some(Timeline { founder: id, random: 0 });
        let backup = BackupName { number, time, revision: 1, member: 1, timeline };
        for extension in [SNAPSHOT, RECEIPT] {
            destination.write(&repository.backup_path(&backup, extension), b"{}").unwrap();
        }
    }

    /// Each tenant has a name, an ID and perhaps a time of deletion.
    fn settings(&self, cluster: u64, serial: u64, time: u64, tenants: &[(&str, u64, Option<u64>)]) {
        let tenant = |&(name, id, deleted_ms): &(&str, u64, Option<u64>)| SavedTenant {
            id,
            name: name.to_owned(),
            deleted_ms,
            branch: 1,
            ports: BTreeSet::new(),
            limits: Limits::default(),
            admits: BTreeSet::new(),
        };
        let settings = SavedSettings { tenants: tenants.iter().map(tenant).collect(), ..SavedSettings::default() };
        let file = SettingsName { token: BackupToken { serial, nonce: 1 }, time };
        SettingsDirectory::new(&self.0, branch_name(cluster, 1)).write(&file, &settings).unwrap();
    }

    /// The ID whose files a restore of `shop` into cluster B takes.
    fn restore(&self, owner: Option<u64>, target: Target) -> Result<u64, RestoreError> {
        let owner = owner.map(|id| Owner { id, tokens: None });
        let request = Request {
            name: "shop",
            owner: owner.as_ref(),
            own_cluster: Some(B),
            backup: None,
            cluster: None,
            target: Some(target),
            now: u64::MAX,
        };
        let plan = TenantPlan::new(&self.0, TenantBackups::list(&self.0, "shop").unwrap(), &request)?;
        Ok(plan.point.repository.name.cluster)
    }

    fn omissions(&self, cluster: &str, until: Option<u64>, receiver: &Receiver) -> Omissions {
        let chosen = SavedCluster::choose(&self.0, Some(cluster), None, until).unwrap();
        Omissions::find(&self.0, Some(&chosen), until, receiver).unwrap()
    }
}

fn offers_substitute(result: Result<u64, RestoreError>) -> bool {
    let Err(RestoreError::Choice(ChoiceError::Ambiguous(candidates))) = result else { return false };
    candidates.len() == 2 && candidates.iter().any(|candidate| candidate.origin == Origin::Substitute)
}

#[test]
fn a_replaced_tenant_is_restored_only_to_a_time_at_which_it_was_served() {
    for successor in [SECOND, OTHER] {
        let files = Files::new();
        files.backup("shop", FIRST, 1, 100);
        files.backup("shop", successor, 9, 900);
        files.settings(B, 1, 900, &[("shop", FIRST, Some(300)), ("shop", successor, None)]);
        assert_eq!(files.restore(None, Target::Time(200)).unwrap(), FIRST);
        assert!(matches!(files.restore(None, Target::Time(400)), Err(RestoreError::BackupsExpired { .. })));
    }
}

#[test]
fn the_tenant_of_a_lost_cluster_does_not_stand_in_for_expired_backups() {
    let files = Files::new();
    files.backup("shop", FIRST, 1, 100);
    files.settings(A, 1, 300, &[("shop", FIRST, None)]);
    files.backup("shop", SECOND, 9, 900);
    assert_eq!(files.restore(Some(SECOND), Target::Time(200)).unwrap(), FIRST);
    assert!(matches!(files.restore(Some(SECOND), Target::Time(400)), Err(RestoreError::BackupsExpired { .. })));
    files.backup("shop", SECOND, 1, 500);
    assert_eq!(files.restore(Some(SECOND), Target::Time(400)).unwrap(), FIRST);
}

#[test]
fn a_lost_cluster_does_not_stand_in_for_expired_settings() {
    let files = Files::new();
    files.settings(A, 1, 100, &[]);
    files.settings(A, 2, 300, &[]);
    files.settings(B, 9, 900, &[]);
    let choose = |chosen, time| SavedCluster::choose(&files.0, chosen, None, Some(time)).map(|it| it.name.cluster);
    assert_eq!(choose(None, 200).unwrap(), A);
    assert!(matches!(choose(None, 400), Err(RestoreError::SettingsExpired { .. })));
    assert_eq!(choose(Some("a"), 400).unwrap(), A);
    files.settings(B, 1, 500, &[]);
    assert_eq!(choose(None, 400).unwrap(), A);
}

#[test]
fn a_time_within_an_undone_restore_is_ambiguous() {
    let files = Files::new();
    files.backup("shop", FIRST, 1, 100);
    files.backup("shop", SECOND, 1, 300);
    files.backup("shop", FIRST, 2, 500);
    files.settings(B, 1, 500, &[("shop", FIRST, None), ("shop", SECOND, Some(490))]);
    assert!(offers_substitute(files.restore(Some(FIRST), Target::Time(400))));
    for target in [Target::Time(200), Target::Time(600), Target::Latest] {
        assert_eq!(files.restore(Some(FIRST), target).unwrap(), FIRST);
    }
}

#[test]
fn a_successor_that_a_forced_recovery_has_lost_is_offered_but_a_rehearsal_is_not() {
    let files = Files::new();
    files.backup("shop", FIRST, 1, 100);
    files.backup("shop", SECOND, 1, 300);
    files.settings(B, 1, 500, &[("shop", FIRST, None)]);
    files.settings(A, 1, 300, &[("shop", SECOND, None)]);
    for target in [Target::Time(400), Target::Latest] {
        assert_eq!(files.restore(Some(FIRST), target).unwrap(), FIRST);
    }
    files.settings(A, 2, 310, &[("shop", FIRST, Some(290)), ("shop", SECOND, None)]);
    files.backup("shop", FIRST, 2, 500);
    assert!(offers_substitute(files.restore(Some(FIRST), Target::Latest)));
}

#[test]
fn backups_that_are_newer_than_the_settings_reveal_unlisted_tenants() {
    let files = Files::new();
    files.settings(A, 1, 100, &[("shop", FIRST, None)]);
    files.backup("shop", FIRST, 1, 200);
    files.backup("late", OTHER, 1, 300);
    files.backup("shop", SECOND, 1, 400);
    let unlisted =
        |until, receiver: &Receiver| Vec::from_iter(files.omissions("a", until, receiver).unlisted.into_keys());
    assert_eq!(unlisted(None, &Receiver::default()), ["late", "shop"]);
    assert!(unlisted(Some(250), &Receiver::default()).is_empty());
    assert_eq!(unlisted(None, &Receiver { lineage: None, ids: [SECOND].into() }), ["late"]);
    files.settings(B, 1, 400, &[("shop", SECOND, None)]);
    assert_eq!(unlisted(None, &Receiver::default()), ["late"]);
    assert_eq!(files.omissions("a", None, &Receiver::default()).overdue_ms, Some(7_200_100));
}

#[test]
fn a_partial_restore_leaves_tenants_that_only_the_earlier_cluster_mentions() {
    let files = Files::new();
    let tenants = [("shop", FIRST, None), ("bank", OTHER, None), ("gone", 9 << 32, Some(150))];
    files.settings(A, 1, 200, &tenants);
    for (name, id, _) in tenants {
        files.backup(name, id, 1, 100);
    }
    files.settings(B, 1, 300, &[("shop", SECOND, None)]);
    let found = files.omissions("b", None, &Receiver::default());
    assert!(found.unlisted.is_empty());
    assert_eq!(Vec::from_iter(found.unmentioned), ["bank"]);
    let receiver = Receiver { lineage: Some(B), ids: BTreeSet::new() };
    assert_eq!(Vec::from_iter(files.omissions("a", None, &receiver).received), [7]);
}

#[test]
fn a_tenant_that_a_copy_has_restored_in_place_is_not_taken_for_a_predecessor() {
    const THIRD: u64 = FIRST + 2;
    let files = Files::new();
    files.backup("shop", FIRST, 1, 10);
    files.backup("shop", SECOND, 1, 20);
    files.backup("shop", THIRD, 1, 40);
    files.settings(B, 1, 41, &[("shop", FIRST, Some(40)), ("shop", THIRD, None)]);
    files.settings(A, 1, 50, &[("shop", FIRST, Some(20)), ("shop", SECOND, None)]);
    assert!(matches!(files.restore(Some(THIRD), Target::Time(30)), Err(RestoreError::SeveralClusters(_))));
}

#[test]
fn a_deleted_tenant_that_a_copy_still_serves_is_restored_only_by_the_name_of_its_backup() {
    let files = Files::new();
    files.backup("shop", FIRST, 1, 10);
    files.settings(B, 1, 20, &[("shop", FIRST, None)]);
    let directory = |number| SettingsDirectory::new(&files.0, branch_name(B, number));
    let file = directory(1).files().unwrap().whole[0];
    let mut settings = directory(1).read(&file).unwrap();
    directory(2).write(&file, &settings).unwrap();
    assert_eq!(files.restore(None, Target::Latest).unwrap(), FIRST);
    settings.tenants[0].deleted_ms = Some(15);
    directory(2).write(&file, &settings).unwrap();
    assert!(matches!(files.restore(None, Target::Latest), Err(RestoreError::ContinuedElsewhere { .. })));
}

//! Restores from destinations with several branches, manual backups and change logs.

use kontiki_store::tenants::{ClusterBranch, ManualBackups};
use serde_json::json;

use super::*;
use crate::names::SegmentName;
use crate::plan::Unreachable;
use crate::tenants::restore::RestorePoint;

const LATEST: Request<'static> = Request {
    name: "shop",
    owner: None,
    own_cluster: Some(B),
    backup: None,
    cluster: None,
    target: Some(Target::Latest),
    now: u64::MAX,
};

fn shop(id: u64, branch: u32, deleted_ms: Option<u64>) -> SavedTenant {
    let name = "shop".to_owned();
    SavedTenant { id, name, deleted_ms, branch, ports: [].into(), limits: Limits::default(), admits: [].into() }
}

fn owner() -> Owner {
    let tokens = json!({ "branch": 1, "issued": [{ "serial": 1, "nonce": 1 }] });
    Owner { id: FIRST, tokens: serde_json::from_value(tokens).unwrap() }
}

fn scheduled(number: u32, time: u64, revision: i64) -> BackupName {
    BackupName { number, time, revision, member: 1, timeline: Some(timeline(0)) }
}

fn manual(number: u32, time: u64, revision: i64) -> BackupName {
    BackupName { timeline: None, ..scheduled(number, time, revision) }
}

fn timeline(random: u32) -> Timeline {
    Timeline { founder: FIRST, random }
}

fn add(repository: &Repository, backup: BackupName) {
    for extension in [SNAPSHOT, RECEIPT] {
        repository.destination.write(&repository.backup_path(&backup, extension), b"{}").unwrap();
    }
}

fn add_changes(repository: &Repository, first: i64, last: i64, until: u64) {
    let name = SegmentName { timeline: timeline(0), first, last, until, is_inherited: false };
    repository.destination.write(&repository.segment_path(&name), b"\n").unwrap();
}

fn touch(repository: &Repository, path: &str) {
    repository.destination.write(&format!("{}/{path}", repository.name), b"\n").unwrap();
}

impl Files {
    fn branch(&self, id: u64, number: u32) -> Repository {
        let destination: Arc<dyn Destination> = Arc::new(Subdirectory::new(&self.0, &directory("shop")));
        Repository::new(&destination, branch_name(id, number))
    }

    /// Saves the settings of one branch of cluster A.
    fn save(
        &self,
        number: u32,
        time: u64,
        tenants: Vec<SavedTenant>,
        manual: Option<ManualBackups>,
    ) -> SettingsDirectory {
        let directory = SettingsDirectory::of(&self.0, A, ClusterBranch { lineage: A, number });
        let file = SettingsName { token: BackupToken { serial: 1, nonce: 1 }, time };
        directory.write(&file, &SavedSettings { tenants, manual, ..SavedSettings::default() }).unwrap();
        directory
    }

    fn plan(&self, request: Request<'_>) -> Result<TenantPlan, RestoreError> {
        TenantPlan::new(&self.0, TenantBackups::list(&self.0, "shop").unwrap(), &request)
    }

    fn base(&self, request: Request<'_>) -> BackupName {
        self.plan(request).unwrap().point.chain.base.name
    }
}

#[test]
fn each_branch_of_a_cluster_restores_its_own_directory() {
    let files = Files::new();
    let backups = [scheduled(1, 100, 1), scheduled(1, 200, 2)];
    let clusters = [1, 2].map(|number| files.save(number, 300, vec![shop(FIRST, number, None)], None).name.to_string());
    add(&files.branch(FIRST, 1), backups[0]);
    let of = |at: usize| files.base(Request { cluster: Some(&clusters[at]), ..LATEST });
    let without_own_backup = files.plan(Request { cluster: Some(&clusters[1]), ..LATEST });
    assert!(matches!(without_own_backup, Err(RestoreError::ContinuedElsewhere { .. })));
    add(&files.branch(FIRST, 2), backups[1]);
    assert_eq!([of(0), of(1)], backups);
    for (branch, backup) in [1, 2].into_iter().zip(backups) {
        let point = RestorePoint::of_saved(&files.0, &shop(FIRST, branch, None), Target::Latest, u64::MAX).unwrap();
        assert_eq!(point.chain.base.name, backup);
    }

    let lineage = format!("{A:x}");
    assert!(matches!(
        SavedCluster::choose(&files.0, Some(&lineage), None, None),
        Err(RestoreError::SeveralClusters(_))
    ));
    let of_other = SettingsDirectory::of(&files.0, B, ClusterBranch { lineage: 0xc, number: 1 });
    of_other
        .write(&SettingsName { token: BackupToken { serial: 1, nonce: 1 }, time: 1 }, &SavedSettings::default())
        .unwrap();
    for id in ["b", "c"] {
        assert_eq!(SavedCluster::choose(&files.0, Some(id), None, None).unwrap().name, of_other.name);
    }
    let question = files.plan(LATEST).unwrap_err().to_string();
    assert!(backups.iter().all(|backup| question.contains(&format!("--backup {backup}"))), "{question}");
    let question = SavedCluster::choose(&files.0, None, None, None).unwrap_err().to_string();
    assert!(clusters.iter().all(|cluster| question.contains(&format!("--cluster {cluster}"))), "{question}");

    add(&files.branch(FIRST, 3), manual(1, 400, 3));
    assert_eq!(of(0), manual(1, 400, 3), "no other cluster names this directory");
}

#[test]
fn a_directory_that_two_branches_name_is_restored_for_both() {
    let files = Files::new();
    add(&files.branch(FIRST, 1), scheduled(1, 100, 1));
    add(&files.branch(SECOND, 1), scheduled(1, 300, 1));
    let tenants = vec![shop(FIRST, 1, Some(290)), shop(SECOND, 1, None)];
    let cluster = files.save(1, 400, tenants.clone(), None).name.to_string();
    files.save(2, 400, tenants, None);
    assert_eq!(files.base(Request { cluster: Some(&cluster), target: Some(Target::Time(200)), ..LATEST }).time, 100);
}

#[test]
fn a_whole_cluster_starts_only_from_the_manual_backups_that_its_settings_name() {
    let files = Files::new();
    let (repository, together) = (files.branch(FIRST, 1), manual(1, 100, 4));
    add(&repository, together);
    let names =
        ManualBackups { default: "default".to_owned(), tenants: [("shop".to_owned(), together.to_string())].into() };
    let directory = files.save(1, 100, vec![shop(FIRST, 1, None)], Some(names));
    directory.name_default_branch(7).unwrap();
    files.save(1, 150, vec![shop(FIRST, 1, None)], None);
    files.save(2, 900, Vec::new(), None);

    let cluster = SavedCluster::manual(&files.0, directory.name).unwrap().remove("default").unwrap();
    assert_eq!((cluster.time, cluster.newest(&files.0).unwrap().time), (100, 150));
    assert_eq!(cluster.default_branches(&files.0).unwrap(), [7]);
    let tenant = &cluster.settings.tenants[0];
    assert_eq!(RestorePoint::of_manual(&files.0, &cluster.settings, tenant, 0).unwrap().chain.base.name, together);

    let sets = cluster.manual_sets(&files.0, None).unwrap();
    let start = || RestorePoint::of_saved(&files.0, tenant, Target::Latest, u64::MAX)?.within(&sets, u64::MAX);
    add(&repository, manual(2, 200, 4));
    assert_eq!(start().unwrap().chain.base.name, together);
    add(&repository, manual(3, 300, 5));
    assert!(matches!(start(), Err(RestoreError::LoneBackup { time_ms: 300 })));
}

#[test]
fn an_earlier_backup_serves_a_target_unless_the_operator_has_named_one() {
    let files = Files::new();
    let repository = files.branch(FIRST, 1);
    add(&repository, scheduled(1, 100, 2));
    add_changes(&repository, 3, 9, 200);
    add(&repository, BackupName { timeline: Some(timeline(1)), ..scheduled(2, 300, 3) });
    let at = |revision| Request { target: Some(Target::Revision(revision)), ..LATEST };
    assert_eq!(files.base(at(5)).number, 1);
    assert!(matches!(files.plan(Request { backup: Some("2"), ..at(5) }), Err(RestoreError::Unreachable { .. })));
    assert!(matches!(files.plan(at(1)), Err(RestoreError::Unreachable { problem: Unreachable::TooEarly(_), .. })));
}

#[test]
fn the_only_backup_is_no_choice_between_two_clocks() {
    let files = Files::new();
    let repository = files.branch(FIRST, 1);
    add_changes(&repository, 2, 3, 9_000_000);
    add(&repository, scheduled(1, 100, 5));
    assert_eq!(files.base(Request { target: Some(Target::Time(200)), ..LATEST }).revision, 5);
}

#[test]
fn changes_are_replayed_only_for_a_target_and_never_under_a_foreign_claim() {
    let files = Files::new();
    let (repository, owner) = (files.branch(FIRST, 1), owner());
    let request = Request { owner: Some(&owner), ..LATEST };
    let replays = |request| files.plan(request).unwrap().point.changes().is_some();
    add(&repository, scheduled(1, 100, 1));
    touch(&repository, "claims/0-00000001-00000001");
    touch(&files.branch(FIRST, 2), "claims/0-00000002-00000002");
    assert!(!replays(request));
    add_changes(&repository, 2, 3, 200);
    assert!(replays(request) && !replays(Request { target: None, ..request }));
    touch(&repository, "claims/0-00000002-00000002");
    assert!(matches!(files.plan(request), Err(RestoreError::ChangesOfCopy { .. })));
}

#[test]
fn only_a_full_name_spares_the_tenant_from_confirming_its_past() {
    let files = Files::new();
    let (repository, owner, backup) = (files.branch(FIRST, 1), owner(), scheduled(1, 100, 1));
    add(&repository, backup);
    touch(&repository, "heads/000000000001-0-0000000000000001-0000000000000001-5");
    let places = |owner, backup| {
        let request = Request { owner, backup, ..LATEST };
        files.plan(request).unwrap().places_to_confirm(&request).unwrap().len()
    };
    let name = backup.to_string();
    assert_eq!([None, Some("1"), Some(&name[..])].map(|chosen| places(Some(&owner), chosen)), [1, 1, 0]);
    assert_eq!(places(None, None), 0);
}

#[test]
fn only_an_incomplete_backup_after_the_last_complete_one_is_reported() {
    let files = Files::new();
    let repository = files.branch(FIRST, 1);
    let begin = |backup| repository.destination.write(&repository.backup_path(&backup, SNAPSHOT), b"\n").unwrap();
    let unfinished = || TenantBackups::list(&files.0, "shop").unwrap().unfinished();
    begin(scheduled(1, 100, 1));
    add(&repository, scheduled(2, 200, 1));
    assert_eq!(unfinished(), [""; 0]);
    begin(scheduled(3, 300, 1));
    assert!(matches!(&unfinished()[..], [file] if file.contains(&scheduled(3, 300, 1).to_string())));
}

#[test]
fn a_tenant_is_no_substitute_for_itself_nor_one_that_was_saved_no_later() {
    let files = Files::new();
    files.backup("shop", FIRST, 1, 100);
    files.settings(A, 1, 100, &[("shop", FIRST, None)]);
    assert_eq!(files.restore(Some(FIRST), Target::Latest).unwrap(), FIRST);
    files.backup("shop", SECOND, 1, 100);
    assert_eq!(files.restore(Some(FIRST), Target::Time(200)).unwrap(), FIRST);
}

#[test]
fn the_deletion_of_a_predecessor_does_not_end_its_successors_time() {
    let files = Files::new();
    files.backup("shop", SECOND, 1, 100);
    files.backup("shop", FIRST + 2, 9, 900);
    files.settings(A, 1, 500, &[("shop", FIRST, Some(50)), ("shop", SECOND, None)]);
    assert_eq!(files.restore(None, Target::Time(400)).unwrap(), SECOND);
}

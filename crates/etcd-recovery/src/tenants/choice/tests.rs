#![allow(clippy::unwrap_used)]

use kontiki_backups::destination::Memory;
use serde_json::json;

use super::*;
use crate::names::{Branch, RepositoryName, Timeline};
use crate::repository::RECEIPT;

const TENANT: u64 = 7 << 32;
const OWN_NONCE: u32 = 1;
const COPY_NONCE: u32 = 2;

struct Shop(Arc<dyn Destination>);

impl Shop {
    fn new() -> Shop {
        Shop(Arc::new(Memory::default()))
    }

    fn add(&self, branch: u32, number: u32, nonce: Option<u32>) {
        self.add_at(5, branch, number, nonce);
    }

    /// Adds a backup whose number is also its time and its serial. Without a nonce, it is a manual backup.
    fn add_at(&self, revision: i64, branch: u32, number: u32, nonce: Option<u32>) {
        let destination: Arc<dyn Destination> = Arc::new(Subdirectory::new(&self.0, "tenants/shop"));
        let name = RepositoryName { cluster: TENANT, branch: Some(Branch { lineage: TENANT, number: branch }) };
        let repository = Repository::new(&destination, name);
        let timeline = nonce.map(|_| Timeline { founder: TENANT, random: 0 });
        let backup = BackupName { number, time: number.into(), revision, member: 1, timeline };
        let receipt = json!({ "token": nonce.map(|nonce| json!({ "serial": number, "nonce": nonce })) }).to_string();
        for extension in [SNAPSHOT, RECEIPT] {
            destination.write(&repository.backup_path(&backup, extension), receipt.as_bytes()).unwrap();
        }
    }

    /// The number of the chosen backup, or the numbers and origins of those that the operator must choose from.
    fn choose(&self, owner: Option<&Owner>, chosen: Option<&str>) -> Result<u32, Vec<(u32, Origin)>> {
        match TenantBackups::list(&self.0, "shop").unwrap().choose(owner, chosen) {
            Ok((_, backup)) => Ok(backup.name.number),
            Err(ChoiceError::Ambiguous(all)) => Err(all.iter().map(|it| (it.backup.name.number, it.origin)).collect()),
            Err(error) => panic!("{error}"),
        }
    }
}

fn owner(branch: u32, serials: u64) -> Owner {
    let issued: Vec<_> = (1..=serials).map(|serial| json!({ "serial": serial, "nonce": OWN_NONCE })).collect();
    Owner { id: TENANT, tokens: serde_json::from_value(json!({ "branch": branch, "issued": issued })).unwrap() }
}

#[test]
fn a_manual_backup_counts_in_any_directory_of_the_tenant() {
    let shop = Shop::new();
    shop.add(1, 1, Some(OWN_NONCE));
    shop.add(2, 2, None);
    assert_eq!(shop.choose(Some(&owner(1, 1)), None), Ok(2));
    shop.add(1, 3, Some(OWN_NONCE));
    assert_eq!(shop.choose(Some(&owner(1, 3)), None), Ok(3));
    assert_eq!(shop.choose(None, None), Ok(3));
}

#[test]
fn a_manual_backup_from_another_history_is_never_taken_unasked() {
    let shop = Shop::new();
    let add_manual = |branch, number| {
        shop.add(branch, number, None);
        let name = RepositoryName { cluster: TENANT, branch: Some(Branch { lineage: TENANT, number: branch }) };
        let head = format!("tenants/shop/{name}/heads/000000000001-0-{branch:016x}-{branch:016x}-5");
        shop.0.write(&head, b"\n").unwrap();
    };
    add_manual(1, 1);
    assert_eq!(shop.choose(Some(&owner(1, 0)), None), Ok(1));
    add_manual(2, 3);
    assert_eq!(shop.choose(Some(&owner(1, 0)), None), Err(vec![(1, Origin::Diverged), (3, Origin::Diverged)]));
    shop.add(1, 2, Some(OWN_NONCE));
    assert_eq!(shop.choose(Some(&owner(1, 2)), None), Ok(2));
    assert!(shop.choose(None, None).is_err());
}

#[test]
fn the_backups_of_a_copy_in_the_tenants_directory_are_offered_but_not_taken() {
    let shop = Shop::new();
    shop.add(1, 1, Some(OWN_NONCE));
    shop.add(1, 2, Some(COPY_NONCE));
    shop.add(1, 3, Some(COPY_NONCE));
    let owner = owner(1, 2);
    assert_eq!(shop.choose(Some(&owner), None), Err(vec![(1, Origin::Current), (3, Origin::Diverged)]));
    assert_eq!(shop.choose(Some(&owner), Some("2")), Err(vec![(2, Origin::Diverged)]));
    assert_eq!(shop.choose(Some(&owner), Some("1")), Ok(1));
    let name = TenantBackups::list(&shop.0, "shop").unwrap().directories[0].backups.good[2].name.to_string();
    assert_eq!(shop.choose(Some(&owner), Some(&name)), Ok(3));
}

#[test]
fn only_a_running_cluster_knows_which_branch_is_its_own() {
    let shop = Shop::new();
    shop.add(1, 3, Some(COPY_NONCE));
    assert_eq!(shop.choose(Some(&owner(2, 2)), None), Err(vec![(3, Origin::Diverged)]));
    shop.add(2, 2, Some(OWN_NONCE));
    assert_eq!(shop.choose(Some(&owner(2, 2)), None), Ok(2));
    assert_eq!(shop.choose(None, None), Err(vec![(2, Origin::Lineage(7)), (3, Origin::Lineage(7))]));
}

#[test]
fn a_backup_with_writes_that_a_forced_recovery_has_lost_is_offered() {
    let shop = Shop::new();
    shop.add_at(9, 1, 1, Some(COPY_NONCE));
    shop.add_at(8, 2, 2, Some(OWN_NONCE));
    assert_eq!(shop.choose(Some(&owner(2, 2)), None), Err(vec![(1, Origin::Diverged), (2, Origin::Current)]));
    shop.add_at(9, 2, 3, Some(OWN_NONCE));
    assert_eq!(shop.choose(Some(&owner(2, 3)), None), Ok(3));
}

#[test]
fn a_member_that_knows_no_tokens_rejects_none() {
    let shop = Shop::new();
    shop.add(1, 1, Some(OWN_NONCE));
    assert_eq!(shop.choose(Some(&Owner { id: TENANT, tokens: None }), None), Ok(1));
}

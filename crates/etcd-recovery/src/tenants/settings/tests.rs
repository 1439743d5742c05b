#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;

use kontiki_backups::destination::Memory;
use kontiki_store::tenants::Limits;

use super::*;

fn tenant(lineage: u64, name: &str, port: u16, admits: &[&str]) -> SavedTenant {
    SavedTenant {
        id: lineage << 32,
        name: name.to_owned(),
        deleted_ms: None,
        branch: 1,
        ports: BTreeSet::from([port]),
        limits: Limits::default(),
        admits: admits.iter().map(|name| (*name).to_owned()).collect(),
    }
}

fn settings(tenants: &[SavedTenant]) -> SavedSettings {
    SavedSettings { tenants: tenants.to_vec(), ..SavedSettings::default() }
}

#[test]
fn a_tenant_that_has_vanished_stays_listed_as_deleted_and_loses_a_reassigned_port() {
    let earlier = settings(&[tenant(1, "gone", 10, &["shop"]), tenant(2, "shop", 11, &[])]);
    let mut later = settings(&[tenant(2, "shop", 10, &[])]);
    later.remember(&earlier, 77);
    let gone = later.successor("gone", 1 << 32).unwrap();
    assert_eq!(gone.deleted_ms, Some(77));
    assert_eq!(later.deleted_names(), BTreeSet::from(["gone"]));
    let restored = later.restored(gone);
    assert!(restored.ports.is_empty() && restored.admits.is_empty(), "{restored:?}");
}

#[test]
fn a_tenant_that_was_replaced_by_a_restore_does_not_count_as_deleted() {
    let replaced = SavedTenant { deleted_ms: Some(5), ..tenant(1, "shop", 10, &[]) };
    let successor = SavedTenant { id: replaced.id + 1, ..tenant(1, "shop", 10, &[]) };
    let all = settings(&[replaced.clone(), successor.clone(), tenant(2, "events", 11, &["shop"])]);
    assert_eq!(all.successor("shop", replaced.id), Some(&successor));
    assert!(all.deleted_names().is_empty());
    assert_eq!(all.restored(&successor).admitted_by, [("events".to_owned(), 2)].into());
}

#[test]
fn a_file_is_rejected_if_any_byte_has_changed() {
    let destination: Arc<dyn Destination> = Arc::new(Memory::default());
    let name = RepositoryName { cluster: 1, branch: Some(Branch { lineage: 2, number: 1 }) };
    let directory = SettingsDirectory::new(&destination, name);
    let file = SettingsName { token: BackupToken { serial: 3, nonce: 4 }, time: 5 };
    let written = settings(&[tenant(1, "shop", 10, &[])]);
    directory.write(&file, &written).unwrap();
    assert_eq!(directory.files().unwrap().whole, [file]);
    assert_eq!(directory.read(&file).unwrap(), written);

    let bytes = directory.destination.read_all(&directory.path(&file)).unwrap();
    for position in 0..bytes.len() {
        let mut altered = bytes.clone();
        altered[position] ^= 2;
        directory.destination.write(&directory.path(&file), &altered).unwrap();
        assert!(directory.read(&file).is_err(), "byte {position}");
    }
}

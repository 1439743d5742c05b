use kontiki_world::SimDisk;

use super::*;

#[test]
fn first_members_stay_as_they_were() {
    let disk = SimDisk::new(1);
    disk.create_dir_all(Path::new("/data")).unwrap();
    let path = Path::new("/data/identity");
    assert_eq!(Identity::read(&disk, path).unwrap(), None);

    let mut identity = Identity::new(7, NodeId(1), Incarnation(u64::MAX));
    let founders = [NodeId(1), NodeId(2), NodeId(3)];
    identity.found([1, 2, 3, 9, u64::MAX].map(GroupId), &founders);
    identity.found([GroupId(4)], &[]);
    identity.found([], &founders);
    assert_eq!(identity.bootstraps[0].groups, [(1, 3), (9, 9), (u64::MAX, u64::MAX)]);
    identity.write(&disk, path).unwrap();

    let found = Identity::read(&disk, path).unwrap().unwrap();
    assert_eq!(found, identity);
    assert_eq!(found.founders(GroupId(3)), Some(&founders[..]));
    assert_eq!(found.founders(GroupId(4)), Some(&[][..]), "this member joined later");
    assert_eq!(found.founders(GroupId(5)), None);
}

#[test]
fn other_bytes_are_refused() {
    let mut identity = Identity::new(7, NodeId(1), Incarnation(5));
    identity.found([GroupId(1)], &[NodeId(1)]);
    let bytes = identity.encode();
    assert_eq!(Identity::decode(&bytes), Some(identity));
    for length in 0..bytes.len() {
        assert_eq!(Identity::decode(&bytes[..length]), None, "{length} bytes");
    }
    assert_eq!(Identity::decode(&[&bytes[..], &[0]].concat()), None);
}

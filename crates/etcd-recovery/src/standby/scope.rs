//! The part of a source that belongs to a prefix.

use std::collections::BTreeMap;

use bytes::Bytes;
use kontiki_code_size::CollectTree;
use kontiki_kv::{Accounts, KeyRange, KeyValue, Permission, ROOT};

use super::remote::is_bump;

/// The keys with a prefix. An empty prefix means all keys.
pub fn range_of(prefix: &[u8]) -> KeyRange {
    let everything = Bytes::from_static(&[0]);
    let key = if prefix.is_empty() { everything.clone() } else { Bytes::copy_from_slice(prefix) };
    let Some(last) = prefix.iter().rposition(|byte| *byte != 0xff) else {
        return KeyRange { key, range_end: everything };
    };
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    KeyRange { key, range_end: end.into() }
}

/// True if a version of a snapshot is that of a key with the prefix.
pub fn includes(prefix: &[u8], version: &KeyValue) -> bool {
    version.key.starts_with(prefix) && !is_bump(version)
}

/// The first key after this one.
pub fn after(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

/// True if a permission covers only keys with the prefix.
fn is_within(permission: &Permission, prefix: &[u8]) -> bool {
    let KeyRange { key, range_end } = &permission.range;
    let end = range_of(prefix).range_end;
    let ends_within = range_end.is_empty() || end[..] == [0] || (range_end[..] != [0] && *range_end <= end);
    key.starts_with(prefix) && ends_within
}

fn overlaps(permission: &Permission, prefix: &[u8]) -> bool {
    let KeyRange { key, range_end } = &permission.range;
    key.starts_with(prefix) || (key[..] < *prefix && (range_end[..] == [0] || range_end[..] > *prefix))
}

/// The permissions within a prefix, with their roles and users. The administrators stay too, because authentication
/// needs the user root.
pub fn accounts_of(prefix: &[u8], mut accounts: Accounts) -> Accounts {
    if prefix.is_empty() {
        return accounts;
    }
    for (_, permissions) in &mut accounts.roles {
        permissions.retain(|permission| is_within(permission, prefix));
    }
    accounts.roles.retain(|(name, permissions)| name == ROOT || !permissions.is_empty());
    for (_, _, roles) in &mut accounts.users {
        roles.retain(|role| role == ROOT || accounts.roles.iter().any(|(name, _)| name == role));
    }
    accounts.users.retain(|(_, _, roles)| !roles.is_empty());
    accounts
}

/// True if these accounts of a prefix have a permission that a fence would revoke.
pub fn has_permissions(accounts: &Accounts) -> bool {
    accounts.roles.iter().any(|(name, permissions)| name != ROOT && !permissions.is_empty())
}

/// These accounts, in which each role that `other` has too gets the permissions that it has there.
pub fn with_permissions_of(other: &Accounts, mut accounts: Accounts) -> Accounts {
    let other: BTreeMap<&String, &Vec<Permission>> =
        other.roles.iter().map(|(name, granted)| (name, granted)).collect_map();
    for (name, permissions) in accounts.roles.iter_mut().filter(|(name, _)| name != ROOT) {
        if let Some(granted) = other.get(name) {
            permissions.clone_from(granted);
        }
    }
    accounts
}

/// The roles that can use keys with the prefix through a permission that reaches beyond it.
pub fn wider_roles(prefix: &[u8], accounts: &Accounts) -> Vec<String> {
    let is_wider = |permission: &Permission| overlaps(permission, prefix) && !is_within(permission, prefix);
    let roles = accounts.roles.iter().filter(|(name, permissions)| name != ROOT && permissions.iter().any(is_wider));
    roles.map(|(name, _)| name.clone()).collect()
}

#[cfg(test)]
mod tests {
    use kontiki_kv::PermissionKind;

    use super::*;

    fn role(name: &str, ranges: &[(&'static str, &'static str)]) -> (String, Vec<Permission>) {
        let permission = |(key, end): &(&'static str, &'static str)| Permission {
            kind: PermissionKind::ReadWrite,
            range: KeyRange { key: (*key).into(), range_end: (*end).into() },
        };
        (name.to_owned(), ranges.iter().map(permission).collect())
    }

    #[test]
    fn a_prefix_ends_at_the_next_one() {
        let end = |prefix: &[u8]| range_of(prefix).range_end;
        assert_eq!([end(b"/a/"), end(b"a\xff"), end(b"\xff"), end(b"")], [&b"/a0"[..], b"b", b"\0", b"\0"]);
    }

    #[test]
    fn a_customer_gets_its_own_roles_and_users_and_the_administrators() {
        let user =
            |name: &str, roles: &[&str]| (name.to_owned(), None, roles.iter().map(|it| it.to_string()).collect());
        let all = Accounts {
            enabled: true,
            revision: 9,
            users: vec![user("a", &["a", "b"]), user("b", &["b"]), user("monitor", &["all"]), user("root", &["root"])],
            roles: vec![
                role("a", &[("/a/", "/a0"), ("/a/key", ""), ("/shared", "")]),
                role("all", &[("\0", "\0")]),
                role("b", &[("/b/", "/b0"), ("/", "/a/")]),
                role("tail", &[("/a/x", "\0")]),
            ],
        };
        assert_eq!(wider_roles(b"/a/", &all), ["all", "tail"]);
        let own = accounts_of(b"/a/", all);
        assert_eq!(own.roles, [role("a", &[("/a/", "/a0"), ("/a/key", "")])]);
        assert_eq!(own.users, [user("a", &["a"]), user("root", &["root"])]);
    }
}

//! Gives an etcd the source's users and roles, with the calls of its API.

use kontiki_kv::{Accounts, AuthCommand, Command, Permission};

use super::marker::without_markers;
use crate::standby::error::StandbyError;
use crate::standby::reads::accounts_of;
use crate::standby::remote::{CallError, Remote};

pub(in crate::standby) async fn set_accounts(etcd: &impl Remote, wanted: &Accounts) -> Result<(), StandbyError> {
    let present = without_markers(accounts_of(etcd).await.map_err(StandbyError::at_standby)?);
    for change in changes(&present, wanted) {
        change_accounts(etcd, change).await?;
    }
    Ok(())
}

/// Can be repeated.
pub(super) async fn change_accounts(etcd: &impl Remote, change: AuthCommand) -> Result<(), StandbyError> {
    match etcd.write(&Command::Auth(change)).await {
        Ok(_) | Err(CallError::AlreadyDone) => Ok(()),
        Err(error) => Err(StandbyError::at_standby(error)),
    }
}

/// The commands that lead from one set of users and roles to another.
fn changes(present: &Accounts, wanted: &Accounts) -> Vec<AuthCommand> {
    let mut changes = Vec::new();
    if present.enabled && !wanted.enabled {
        changes.push(AuthCommand::Disable);
    }
    for (name, permissions) in &wanted.roles {
        let former = present.roles.iter().find(|(known, _)| known == name).map(|(_, permissions)| &permissions[..]);
        if former.is_none() {
            changes.push(AuthCommand::RoleAdd { name: name.clone() });
        }
        let former: &[Permission] = former.unwrap_or_default();
        for lost in former.iter().filter(|former| !permissions.iter().any(|kept| kept.range == former.range)) {
            changes.push(AuthCommand::RoleRevokePermission { role: name.clone(), range: lost.range.clone() });
        }
        for permission in permissions.iter().filter(|permission| !former.contains(permission)) {
            changes.push(AuthCommand::RoleGrantPermission { role: name.clone(), permission: permission.clone() });
        }
    }
    // Whether a user has a password is fixed when the user is added.
    let stays = |name: &String, has_password: bool| {
        wanted.users.iter().any(|(kept, password, _)| kept == name && password.is_some() == has_password)
    };
    for (name, ..) in present.users.iter().filter(|(name, password, _)| !stays(name, password.is_some())) {
        changes.push(AuthCommand::UserDelete { name: name.clone() });
    }
    for (name, password, roles) in &wanted.users {
        let former = present.users.iter().find(|(known, old, _)| known == name && old.is_some() == password.is_some());
        match (former, password) {
            (None, _) => changes.push(AuthCommand::UserAdd { name: name.clone(), password: password.clone() }),
            (Some((_, old, _)), Some(new)) if old != password => {
                changes.push(AuthCommand::UserChangePassword { name: name.clone(), password: new.clone() });
            }
            (Some(_), _) => {}
        }
        let former_roles: &[String] = former.map_or(&[], |(_, _, roles)| roles);
        for role in roles.iter().filter(|role| !former_roles.contains(role)) {
            changes.push(AuthCommand::UserGrantRole { user: name.clone(), role: role.clone() });
        }
        for role in former_roles.iter().filter(|role| !roles.contains(role)) {
            changes.push(AuthCommand::UserRevokeRole { user: name.clone(), role: role.clone() });
        }
    }
    for (name, _) in present.roles.iter().filter(|(name, _)| !wanted.roles.iter().any(|(kept, _)| kept == name)) {
        changes.push(AuthCommand::RoleDelete { name: name.clone() });
    }
    if wanted.enabled && !present.enabled {
        changes.push(AuthCommand::Enable);
    }
    changes
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use kontiki_kv::{KeyRange, Kv, Options, PasswordHash, PermissionKind};

    use super::*;

    #[test]
    fn the_changes_lead_from_any_accounts_to_any_others() {
        let hash = |text: &'static str| Some(PasswordHash(text.into()));
        let user = |name: &str, password, roles: &[&str]| {
            (name.to_owned(), password, roles.iter().map(|role| role.to_string()).collect::<Vec<_>>())
        };
        let may =
            |kind, key: &'static str| Permission { kind, range: KeyRange { key: key.into(), ..Default::default() } };
        let one = Accounts {
            enabled: true,
            revision: 0,
            users: vec![user("a", hash("1"), &["x", "y"]), user("b", None, &["y"]), user("root", hash("r"), &["root"])],
            roles: vec![("x".into(), vec![may(PermissionKind::Read, "k")]), ("y".into(), Vec::new())],
        };
        let other = Accounts {
            enabled: false,
            revision: 0,
            users: vec![user("a", hash("2"), &["z"]), user("b", hash("3"), &["x"]), user("c", None, &[])],
            roles: vec![
                ("x".into(), vec![may(PermissionKind::Write, "k"), may(PermissionKind::Read, "l")]),
                ("z".into(), Vec::new()),
            ],
        };
        let mut kv = Kv::open(redb::backends::InMemoryBackend::new(), Options::default()).unwrap();
        for wanted in [&one, &other, &one, &Accounts::default()] {
            for change in changes(&kv.reader().accounts(), wanted) {
                let index = kv.applied().0 + 1;
                kv.batch().apply(index, 1, &Command::Auth(change)).unwrap().result.unwrap();
            }
            assert_eq!(Accounts { revision: 0, ..kv.reader().accounts() }, *wanted);
            assert_eq!(changes(wanted, wanted), []);
        }
    }
}

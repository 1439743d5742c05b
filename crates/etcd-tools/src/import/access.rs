//! Copies users, roles and permissions. Passwords cannot be read from etcd. Users that are not in the file of passwords
//! get a random password that nobody knows.

use std::collections::BTreeMap;

use kontiki_api::auth::{Permission, UserAddOptions};
use kontiki_api::rpc::{
    AuthRoleAddRequest, AuthRoleGetRequest, AuthRoleGrantPermissionRequest, AuthRoleListRequest, AuthStatusRequest,
    AuthUserAddRequest, AuthUserGetRequest, AuthUserGrantRoleRequest, AuthUserListRequest,
};
use kontiki_cli::Failure;
use kontiki_etcd_client::calls;
use kontiki_etcd_client::messages::Refusal;
use kontiki_etcd_client::{Connection, Context};
use tonic::{Code, Status};

use crate::password;

/// The name of the user and of the role with all permissions.
const ROOT: &str = "root";

/// The users and roles of the source.
#[derive(Debug, Default, PartialEq)]
pub struct Access {
    pub enabled: bool,
    /// Number of changes so far. Zero if the source is too old to report it.
    pub revision: u64,
    pub roles: BTreeMap<String, Vec<Permission>>,
    /// Users with their roles.
    pub users: BTreeMap<String, Vec<String>>,
}

/// The result of copying users and roles.
#[derive(Debug, Default)]
pub struct Brought {
    /// Users with a random password that nobody knows.
    pub without_password: Vec<String>,
    /// True if root can log in, so that authentication can be enabled.
    pub root_can_log_in: bool,
}

/// Reads the users and roles of the source.
pub async fn read(source: &Context) -> Result<Access, Failure> {
    source.read(read_at).await.map_err(|failure| failure.within("cannot read users and roles"))
}

async fn read_at(at: &Connection) -> Result<Access, Status> {
    let mut client = at.auth();
    let (enabled, revision) = match client.auth_status(AuthStatusRequest {}).await {
        Ok(answer) => (answer.get_ref().enabled, answer.get_ref().auth_revision),
        // Versions before 3.5 cannot report it. There, a login succeeds only if authentication is enabled.
        Err(status) if status.code() == Code::Unimplemented => (at.logged_in(), 0),
        Err(status) => return Err(status),
    };
    let mut access = Access { enabled, revision, ..Default::default() };
    for role in client.role_list(AuthRoleListRequest {}).await?.into_inner().roles {
        let answer = client.role_get(AuthRoleGetRequest { role: role.clone() }).await?.into_inner();
        access.roles.insert(role, answer.perm);
    }
    for name in client.user_list(AuthUserListRequest {}).await?.into_inner().users {
        let answer = client.user_get(AuthUserGetRequest { name: name.clone() }).await?.into_inner();
        access.users.insert(name, answer.roles);
    }
    Ok(access)
}

/// Creates the users and roles in the target, with the known passwords. Existing ones are kept.
pub async fn write(
    target: &Context,
    access: &Access,
    passwords: &BTreeMap<String, String>,
) -> Result<Brought, Failure> {
    let mut brought = Brought::default();
    for (role, permissions) in &access.roles {
        let request = AuthRoleAddRequest { name: role.clone() };
        target.read(async |to| exists(to.auth().role_add(request.clone()).await.map(|_| ()))).await?;
        // The role root has all permissions anyway.
        for permission in permissions.iter().filter(|_| role != ROOT) {
            let request = AuthRoleGrantPermissionRequest { name: role.clone(), perm: Some(permission.clone()) };
            target.read(async |to| to.auth().role_grant_permission(request.clone()).await.map(|_| ())).await?;
        }
    }
    for (name, roles) in &access.users {
        let known = passwords.get(name);
        let password = match known {
            Some(known) => known.clone(),
            None => password::random().map_err(|error| Failure::error(error.to_string()))?,
        };
        let options = Some(UserAddOptions { no_password: false });
        let request = AuthUserAddRequest { name: name.clone(), password, options, hashed_password: String::new() };
        target.read(async |to| exists(to.auth().user_add(request.clone()).await.map(|_| ()))).await?;
        if known.is_none() {
            brought.without_password.push(name.clone());
        }
        for role in roles {
            let request = AuthUserGrantRoleRequest { user: name.clone(), role: role.clone() };
            target.read(async |to| to.auth().user_grant_role(request.clone()).await.map(|_| ())).await?;
        }
    }
    brought.root_can_log_in = access.users.contains_key(ROOT) && passwords.contains_key(ROOT);
    Ok(brought)
}

/// Enables authentication.
pub async fn enable(target: &Context) -> Result<(), Failure> {
    target.read(calls::enable_auth).await
}

/// Ignores the error that something exists already.
fn exists(outcome: Result<(), Status>) -> Result<(), Status> {
    match outcome {
        Err(status) if matches!(Refusal::of(&status), Some(Refusal::UserExists | Refusal::RoleExists)) => Ok(()),
        outcome => outcome,
    }
}

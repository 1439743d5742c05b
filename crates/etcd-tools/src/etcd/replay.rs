//! Applies the requests of etcd's log that its database does not contain yet.
//!
//! The log also has requests that etcd refused, and the state refuses them for the same reasons. A request that finds
//! the quota full is applied all the same, by etcd too; only the alarm that follows it refuses later ones. Where
//! versions of etcd decide differently, the import stops instead of guessing.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kontiki_api::rpc;
use kontiki_etcd_files::{Directory, Error as FileError};
use kontiki_kv::{
    Access, AuthCommand, Command, Failure, KeyRange, LEASE_TTL_MAX, Loader, Need, OperationError, PasswordHash, Reader,
    RequestOp, Subject, needs_of,
};
use kontiki_server::{delete_range_request, put_request, txn_request};
use prost::Message;

use super::Error;
use super::load::{alarm, permission};

/// etcd raises a shorter time to live to this, with its default election timeout.
const LEASE_TTL_MIN: i64 = 2;
/// etcd's default cost of password hashes.
const BCRYPT_COST: u32 = 10;

/// An entry of etcd's log. Requests that change nothing that is taken over are left out: reads, logins, the remaining
/// times of leases, and versions.
#[derive(Message)]
struct Logged {
    #[prost(message, optional, tag = "100")]
    header: Option<Header>,
    #[prost(
        oneof = "Request",
        tags = "4, 5, 6, 7, 8, 9, 10, 1000, 1011, 1100, 1101, 1103, 1104, 1105, 1200, 1201, 1203, 1204"
    )]
    request: Option<Request>,
}

#[derive(Message)]
struct Header {
    #[prost(string, tag = "2")]
    user: String,
    #[prost(uint64, tag = "3")]
    auth_revision: u64,
}

#[derive(prost::Oneof)]
enum Request {
    #[prost(message, tag = "4")]
    Put(rpc::PutRequest),
    #[prost(message, tag = "5")]
    Delete(rpc::DeleteRangeRequest),
    #[prost(message, tag = "6")]
    Txn(rpc::TxnRequest),
    #[prost(message, tag = "7")]
    Compact(rpc::CompactionRequest),
    #[prost(message, tag = "8")]
    Grant(rpc::LeaseGrantRequest),
    #[prost(message, tag = "9")]
    Revoke(rpc::LeaseRevokeRequest),
    #[prost(message, tag = "10")]
    Alarm(rpc::AlarmRequest),
    #[prost(message, tag = "1000")]
    Enable(rpc::AuthEnableRequest),
    #[prost(message, tag = "1011")]
    Disable(rpc::AuthDisableRequest),
    #[prost(message, tag = "1100")]
    UserAdd(rpc::AuthUserAddRequest),
    #[prost(message, tag = "1101")]
    UserDelete(rpc::AuthUserDeleteRequest),
    #[prost(message, tag = "1103")]
    Password(rpc::AuthUserChangePasswordRequest),
    #[prost(message, tag = "1104")]
    GrantRole(rpc::AuthUserGrantRoleRequest),
    #[prost(message, tag = "1105")]
    RevokeRole(rpc::AuthUserRevokeRoleRequest),
    #[prost(message, tag = "1200")]
    RoleAdd(rpc::AuthRoleAddRequest),
    #[prost(message, tag = "1201")]
    RoleDelete(rpc::AuthRoleDeleteRequest),
    #[prost(message, tag = "1203")]
    GrantPermission(rpc::AuthRoleGrantPermissionRequest),
    #[prost(message, tag = "1204")]
    RevokePermission(rpc::AuthRoleRevokePermissionRequest),
}

/// Why a request cannot be applied.
enum Stop {
    /// What etcd did with it is not known.
    Unknown,
    Failed(Error),
}

/// Applies all requests after the database, committed or not. Returns their number.
pub fn replay(directory: &mut Directory, loader: &mut Loader) -> Result<u64, Error> {
    let (path, mut requests) = (directory.database.path().to_owned(), 0);
    directory.replay(|entry| {
        requests += 1;
        apply(entry.data.clone(), loader).map_err(|stop| match stop {
            Stop::Failed(error) => error,
            Stop::Unknown => Error::File(FileError::unusable(
                &path,
                format!(
                    "log entry {} has not been applied to the database, and its effect depends on the etcd version. \
                     Let etcd apply the entry: start etcd, write any key, stop etcd with SIGTERM, and run the import \
                     again",
                    entry.index
                ),
            )),
        })
    })?;
    Ok(requests)
}

fn apply(data: bytes::Bytes, loader: &mut Loader) -> Result<(), Stop> {
    let Logged { header, request } = Logged::decode(data).map_err(|_| Stop::Unknown)?;
    let Some(command) = request.map(command).transpose()?.flatten() else { return Ok(()) };
    if !is_permitted(&loader.reader(), &header.unwrap_or_default(), &command)? {
        return Ok(());
    }
    match (loader.apply(&command).map_err(|error| Stop::Failed(error.into()))?, &command) {
        // Old versions accept a permission with an empty key.
        (Some(OperationError::InvalidAuthManagement), Command::Auth(AuthCommand::RoleGrantPermission { .. })) => {
            Err(Stop::Unknown)
        }
        // Old versions do not look for puts in nested transactions.
        (Some(OperationError::NoSpace), Command::Txn(txn))
            if !txn.success.iter().chain(&txn.failure).any(|operation| matches!(operation, RequestOp::Put(_))) =>
        {
            Err(Stop::Unknown)
        }
        _ => Ok(()),
    }
}

/// None if the request does nothing.
fn command(request: Request) -> Result<Option<Command>, Stop> {
    let auth = Command::Auth;
    Ok(Some(match request {
        Request::Put(put) => Command::Put(put_request(put)),
        Request::Delete(delete) => Command::DeleteRange(delete_range_request(delete)),
        Request::Txn(txn) => Command::Txn(txn_request(txn, usize::MAX).map_err(|_| Stop::Unknown)?),
        Request::Compact(compact) => Command::Compact { revision: compact.revision },
        Request::Grant(grant) if grant.id == 0 || grant.ttl > LEASE_TTL_MAX => return Ok(None),
        Request::Grant(grant) => Command::LeaseGrant { id: grant.id, ttl: grant.ttl.max(LEASE_TTL_MIN) },
        Request::Revoke(revoke) => Command::LeaseRevoke { id: revoke.id },
        Request::Alarm(request) => match (request.action, alarm(request.alarm)) {
            (action @ (1 | 2), Some(alarm)) => Command::Alarm { raise: action == 1, member: request.member_id, alarm },
            _ => return Ok(None),
        },
        Request::Enable(_) => auth(AuthCommand::Enable),
        Request::Disable(_) => auth(AuthCommand::Disable),
        Request::UserAdd(add) => {
            let has_password = !add.options.is_some_and(|options| options.no_password);
            let password = has_password.then(|| hash(&add.password, &add.hashed_password)).transpose()?;
            auth(AuthCommand::UserAdd { name: add.name, password })
        }
        Request::UserDelete(delete) => auth(AuthCommand::UserDelete { name: delete.name }),
        Request::Password(change) => {
            let password = hash(&change.password, &change.hashed_password)?;
            auth(AuthCommand::UserChangePassword { name: change.name, password })
        }
        Request::GrantRole(grant) => auth(AuthCommand::UserGrantRole { user: grant.user, role: grant.role }),
        Request::RevokeRole(revoke) => auth(AuthCommand::UserRevokeRole { user: revoke.name, role: revoke.role }),
        Request::RoleAdd(add) => auth(AuthCommand::RoleAdd { name: add.name }),
        Request::RoleDelete(delete) => auth(AuthCommand::RoleDelete { name: delete.role }),
        Request::GrantPermission(grant) => {
            let permission = grant.perm.and_then(permission).ok_or(Stop::Unknown)?;
            auth(AuthCommand::RoleGrantPermission { role: grant.name, permission })
        }
        Request::RevokePermission(rpc::AuthRoleRevokePermissionRequest { role, key, range_end }) => {
            auth(AuthCommand::RoleRevokePermission { role, range: KeyRange { key, range_end } })
        }
    }))
}

/// etcd 3.4 logs the password, and later versions its hash.
fn hash(password: &str, hashed: &str) -> Result<PasswordHash, Stop> {
    let hash = match hashed {
        "" => bcrypt::hash(password, BCRYPT_COST).ok().map(String::into_bytes),
        hashed => STANDARD.decode(hashed).ok(),
    };
    hash.map(|hash| PasswordHash(hash.into())).ok_or(Stop::Unknown)
}

/// The check that etcd makes when it applies a request. Later versions have made it stricter.
fn is_permitted(reader: &Reader, header: &Header, command: &Command) -> Result<bool, Stop> {
    let permits = |revision, needs: &[Need]| match reader
        .permit(&Subject { user: header.user.as_str().into(), revision }, needs)
    {
        Ok(()) => Ok(true),
        Err(Failure::Operation(_)) => Ok(false),
        Err(Failure::Storage(error)) => Err(Stop::Failed(error.into())),
    };
    let (logged, (_, present)) = (header.auth_revision, reader.auth_status());
    match command {
        Command::Auth(_) => permits(present, &[Need::Root]),
        Command::Put(_) | Command::DeleteRange(_) => permits(logged, &needs_of(command)),
        Command::Txn(_) | Command::LeaseRevoke { .. } if permits(logged, &needs_of(command))? => Ok(true),
        Command::Txn(txn) => {
            // All versions check at least this.
            let mut needs: Vec<Need> = txn.compare.iter().map(|compare| Need::of_read(&compare.range)).collect();
            for operation in txn.success.iter().chain(&txn.failure) {
                match operation {
                    RequestOp::Range(range) => needs.push(Need::of_read(&range.range)),
                    RequestOp::Put(put) => {
                        needs.push(Need::Keys(Access::Write, KeyRange { key: put.key.clone(), ..KeyRange::default() }));
                    }
                    RequestOp::DeleteRange(delete) => needs.extend(Need::of_delete(delete)),
                    RequestOp::Txn(_) => {}
                }
            }
            if needs.is_empty() || permits(logged, &needs)? { Err(Stop::Unknown) } else { Ok(false) }
        }
        Command::LeaseRevoke { id } => {
            let has_keys = !reader.lease_keys(*id).map_err(|error| Stop::Failed(error.into()))?.is_empty();
            if has_keys && permits(present, &[Need::Root])? { Err(Stop::Unknown) } else { Ok(!has_keys) }
        }
        _ => Ok(true), // etcd has checked these before it logged them
    }
}

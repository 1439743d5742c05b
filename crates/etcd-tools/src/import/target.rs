//! Checks the data of the target before the import. It must be empty, or contain the data of an interrupted import.

use std::collections::VecDeque;

use bytes::Bytes;
use kontiki_api::kv::KeyValue;
use kontiki_api::rpc::{AuthRoleListRequest, AuthUserListRequest, LeaseLeasesRequest, RangeRequest};
use kontiki_cli::Failure;
use kontiki_etcd_client::{Connection, Context};

use super::pages::Pages;
use super::spool::Spool;
use super::write::{apply, delete};

/// Largest number of keys in an error message.
const NAMED: usize = 3;

/// Returns an error if the target contains any data.
pub async fn refuse_data(target: &Context) -> Result<(), Failure> {
    let every = RangeRequest {
        key: Bytes::from_static(b"\0"),
        range_end: Bytes::from_static(b"\0"),
        count_only: true,
        ..Default::default()
    };
    let count = async |at: &Connection| {
        let keys = at.kv().range(every.clone()).await?.into_inner().count;
        let leases = at.lease().lease_leases(LeaseLeasesRequest {}).await?.into_inner().leases.len();
        let users = at.auth().user_list(AuthUserListRequest {}).await?.into_inner().users.len();
        let roles = at.auth().role_list(AuthRoleListRequest {}).await?.into_inner().roles.len();
        Ok((keys, leases, users, roles))
    };
    let (keys, leases, users, roles) = target.read(count).await?;
    if (keys, leases, users, roles) == (0, 0, 0, 0) {
        return Ok(());
    }
    Err(Failure::arguments(format!(
        "the target already contains data (keys: {keys}, leases: {leases}, users: {users}, roles: {roles}): use an \
         empty cluster, or resume an interrupted import with --resume"
    )))
}

/// Marks the keys that the target has already, and finds those that the source does not have.
pub async fn compare(target: &Context, spool: &mut Spool) -> Result<Vec<Bytes>, Failure> {
    let mut there = Vec::new();
    let mut pages = Pages::new(target, 0);
    while let Some(page) = pages.next().await? {
        there.extend(page.into_iter().map(fingerprint));
    }
    let mut there = VecDeque::from(there);
    let mut extra = Vec::new();
    spool.settle(|pair| {
        while there.front().is_some_and(|(key, _)| *key < pair.key) {
            extra.extend(there.pop_front().map(|(key, _)| key));
        }
        match there.front() {
            Some((key, _)) if *key == pair.key => {
                there.pop_front().is_some_and(|found| found == fingerprint(pair.clone()))
            }
            _ => false,
        }
    })?;
    extra.extend(there.into_iter().map(|(key, _)| key));
    Ok(extra)
}

/// A key, with a hash of its value and lease.
fn fingerprint(pair: KeyValue) -> (Bytes, String) {
    let mut summing = super::sum::Summing::default();
    summing.add(&pair);
    (pair.key, summing.finish().digest)
}

/// Deletes keys that the source does not have if `force` is set. Otherwise, they are an error.
pub async fn settle_extra(target: &Context, extra: Vec<Bytes>, delete_them: bool) -> Result<u64, Failure> {
    if extra.is_empty() {
        return Ok(0);
    }
    if !delete_them {
        let named: Vec<String> =
            extra.iter().take(NAMED).map(|key| String::from_utf8_lossy(key).into_owned()).collect();
        return Err(Failure::arguments(format!(
            "the target contains {} keys that do not exist in etcd ({}…): use --force to delete them",
            extra.len(),
            named.join(", ")
        )));
    }
    let count = extra.len() as u64;
    for part in extra.chunks(100) {
        apply(target, part.iter().cloned().map(delete).collect()).await?;
    }
    Ok(count)
}

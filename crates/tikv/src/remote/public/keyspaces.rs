//! Finds the keyspaces of a cluster.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_shards::{Error, GcManagement};
use kontiki_tikv_api::keyspacepb::{self as pb, KeyspaceState};
use prost::Message;

use super::TikvCluster;
use super::calls::CallError;
use crate::method::Method;

const KEYSPACES_PER_PAGE: u32 = 100;

/// Earlier versions of PD use the second key.
fn has_keyspace_level_gc(config: &BTreeMap<String, String>) -> bool {
    match config.get(GcManagement::CONFIG_KEY) {
        Some(management) => management == "keyspace_level",
        None => config.get("safe_point_version").is_some_and(|version| version == "v2"),
    }
}

impl TikvCluster {
    pub(super) async fn select_keyspace(&mut self, name: &str) -> Result<(), Error> {
        let request = pb::LoadKeyspaceRequest { header: self.header(), name: name.to_owned() };
        let header_of = |it: &mut pb::DescribedKeyspaces| it.header.take();
        let found = self.call_pd(Method::LoadKeyspace, &request, header_of).await?.keyspaces.pop();
        let found = found.ok_or_else(|| Error::Invalid(format!("keyspace {name:?} does not exist")))?;
        let damaged = |error| Error::Invalid(format!("the description of keyspace {name:?} is invalid: {error}"));
        let details = pb::KeyspaceMetaExtension::decode(found.clone()).map_err(damaged)?;
        // Stores do not check the state, and the keys of such a keyspace may be deleted at any time.
        if details.state != KeyspaceState::Enabled as i32 {
            return Err(Error::Invalid(format!("keyspace {name:?} is disabled or deleted")));
        }
        self.keyspace = Some(pb::KeyspaceMeta::decode(found).map_err(damaged)?.id);
        self.has_keyspace_level_gc = has_keyspace_level_gc(&details.config);
        Ok(())
    }

    /// The IDs of the keyspaces, or `None` if the cluster cannot have keyspaces.
    ///
    /// # Errors
    /// If the cluster cannot be reached.
    pub async fn keyspace_ids(&self) -> Result<Option<BTreeSet<u32>>, Error> {
        // PD lists the keyspace DEFAULT even if the stores use API version 1, where its prefix has no special meaning.
        if self.is_plain_version_1().await? {
            return Ok(None);
        }
        let mut ids = BTreeSet::<u32>::new();
        loop {
            let last = ids.last().copied();
            let start_id = last.map_or(0, |last| last.saturating_add(1));
            let request = pb::GetAllKeyspacesRequest { header: self.header(), start_id, limit: KEYSPACES_PER_PAGE };
            let header_of = |it: &mut pb::GetAllKeyspacesResponse| it.header.take();
            let page = match self.call_pd(Method::GetAllKeyspaces, &request, header_of).await {
                Err(CallError::Unimplemented(_)) => return Ok(None),
                page => page?.keyspaces,
            };
            ids.extend(page.iter().map(|keyspace| keyspace.id));
            if ids.last().copied() == last {
                return Ok(Some(ids).filter(|ids| !ids.is_empty()));
            }
        }
    }

    /// TiKV's default storage format is the only one without TTLs.
    async fn is_plain_version_1(&self) -> Result<bool, Error> {
        match self.has_ttls().await {
            Ok(has_ttls) => Ok(!has_ttls),
            Err(Error::Invalid(_)) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_keyspace_with_its_own_safe_point_is_recognized_in_both_notations() {
        let has = |key: &str, value: &str| has_keyspace_level_gc(&[(key.to_owned(), value.to_owned())].into());
        assert!(has("gc_management_type", "keyspace_level") && has("safe_point_version", "v2"));
        assert!(!has("gc_management_type", "unified") && !has("safe_point_version", "v1") && !has("owner", "v2"));
    }
}

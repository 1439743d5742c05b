//! Publishes a member's name, client URLs and version to the cluster.

use std::time::Duration;

use kontiki_kv::{Command, Member};

use crate::error::StoreError;
use crate::store::{FEATURE_LEVEL, Store};

/// How long to wait before the next attempt.
const PUBLISH_AGAIN: Duration = Duration::from_millis(50);

impl Store {
    /// Publishes this member's name and client URLs, and reports when the member has caught up.
    pub(crate) async fn publish(self, client_urls: Vec<String>) {
        let identity = &self.0.identity;
        let peer_urls = identity
            .members
            .iter()
            .find(|member| member.id == identity.member_id)
            .map(|member| member.peer_urls.clone())
            .unwrap_or_default();
        let own =
            Member { id: identity.member_id, name: identity.name.clone(), peer_urls, client_urls, is_learner: false };
        loop {
            // If the leader has just failed, it never answers. Clients are waiting, so the request is repeated soon.
            match self.0.within(2 * self.0.election_timeout, self.read_barrier()).await {
                Some(Ok(())) => {}
                Some(Err(StoreError::Stopped)) => return,
                None => continue,
                Some(Err(_)) => {
                    self.0.sleep(PUBLISH_AGAIN).await;
                    continue;
                }
            }
            // The attributes are published first, so that the first client finds this member in the list. If they
            // cannot be written, for example because the disk is full, reads are still possible.
            let is_known = self.reader().members().is_ok_and(|known| known.iter().any(|member| has_said(member, &own)));
            let published =
                if is_known { Ok(()) } else { self.propose(Command::MemberAttributes(own.clone())).await.map(drop) };
            self.0.link.caught_up.send_replace(true);
            let published = match published {
                Ok(()) => self.publish_version().await,
                failed => failed,
            };
            match published {
                Ok(()) | Err(StoreError::Stopped) => return,
                Err(error) => {
                    tracing::debug!(%error, "could not publish this member's attributes and version; will retry");
                    self.0.sleep(PUBLISH_AGAIN).await;
                }
            }
        }
    }

    /// Publishes the cluster's version, once in its life and after each complete upgrade.
    pub(crate) async fn publish_version(&self) -> Result<(), StoreError> {
        let known = self.reader().cluster_version()?;
        if known.is_none_or(|known| known < FEATURE_LEVEL) {
            self.propose(Command::ClusterVersion(FEATURE_LEVEL)).await?;
        }
        Ok(())
    }
}

/// True if the cluster already knows what a member publishes.
fn has_said(known: &Member, own: &Member) -> bool {
    known.id == own.id && known.name == own.name && known.client_urls == own.client_urls
}

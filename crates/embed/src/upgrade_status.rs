//! The versions in a cluster, as applications see them.

use kontiki_engine::level::{MemberLevel, Support};
use kontiki_raft::NodeId;

use crate::versions::Versions;

/// How far an upgrade of the cluster has got. Returned by [`Node::upgrade_status`](crate::typed::Node::upgrade_status).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UpgradeStatus {
    /// The feature level of this library that all members have committed to.
    pub feature_level: u32,
    /// The [`VERSION`](crate::typed::StateMachine::VERSION) of commands that all members support. `None` until they have
    /// agreed on one, and with the byte-level API.
    pub version: Option<u16>,
    /// True if the level is below what some member's library or application supports, so that the member can be rolled back.
    pub rollback_possible: bool,
    /// The members of all groups of this node, including the node itself.
    pub members: Vec<MemberVersion>,
}

/// What a member runs, according to its last answer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberVersion {
    /// The member.
    pub id: NodeId,
    /// Its release of this library. `None` if it has not been reached, or runs a release before 0.1.4.
    pub release: Option<String>,
    /// The `VERSION` of its application, if that is known.
    pub version: Option<u16>,
    /// True if it was started with [`Builder::hold_feature_level`](crate::typed::Builder::hold_feature_level).
    pub holds_level: bool,
    /// False if the member has been disconnected since it last answered.
    pub is_reachable: bool,
}

#[cfg(feature = "serde")]
use crate::description::{baseline_of, is_ahead, version_of};

#[cfg(not(feature = "serde"))]
fn version_of(_description: &bytes::Bytes) -> Option<u16> {
    None
}

#[cfg(not(feature = "serde"))]
fn baseline_of(_announced: &bytes::Bytes) -> Option<bytes::Bytes> {
    None
}

#[cfg(not(feature = "serde"))]
fn is_ahead(_description: &bytes::Bytes, _agreed: &bytes::Bytes) -> bool {
    false
}

impl UpgradeStatus {
    pub(crate) fn of(versions: &Versions) -> UpgradeStatus {
        let status = versions.levels.status();
        let description = |member: &MemberLevel| match &member.support {
            Support::Announced { supported, .. } => supported.application.clone(),
            Support::Unknown | Support::Silent => Default::default(),
        };
        let promised = versions.levels.record().promised.application;
        let is_application_ahead = if promised.is_empty() {
            // Each member announces the earliest format that it knows.
            let mut announced = status.members.iter().map(description);
            announced.any(|announced| baseline_of(&announced).is_some_and(|baseline| is_ahead(&announced, &baseline)))
        } else {
            status.members.iter().any(|member| is_ahead(&description(member), &promised))
        };
        let member = |member: &MemberLevel| MemberVersion {
            id: member.id,
            release: member.release().map(str::to_owned),
            version: version_of(&description(member)),
            holds_level: member.is_held(),
            is_reachable: member.is_reachable,
        };
        UpgradeStatus {
            feature_level: status.committed.number,
            version: version_of(&status.committed.application),
            rollback_possible: status.allows_rollback() || is_application_ahead,
            members: status.members.iter().map(member).collect(),
        }
    }
}

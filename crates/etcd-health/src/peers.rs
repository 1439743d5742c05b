//! What a member tells commands about its peers. A command may be unable to reach a healthy member: it may run behind
//! a tunnel, or all members may advertise the address of one load balancer.

use std::collections::BTreeMap;

use kontiki_api::rpc::StatusResponse;
use serde::{Deserialize, Serialize};

use crate::facts::Facts;
use crate::status::{Details, MemberStatus};
use crate::trouble::Cause;

/// Begins a name for gRPC health checks, which ends with a member's ID in hexadecimal. That service is serving while the
/// member that is asked has a peer connection with the member that is named.
pub const PEER_SERVICE: &str = "kontiki.Peer/";

/// The members, as one of them finds them at their peer URLs. This is the body of `/debug/members`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PeerView {
    /// By ID. A member about which nothing can be said is left out.
    pub members: BTreeMap<u64, Peer>,
    /// The details of the running members, by ID. Releases before 0.1.4 send none.
    pub details: BTreeMap<u64, Details>,
    /// See [`Facts::unheard`].
    pub unheard: Vec<u64>,
    /// See [`Facts::broken_links`].
    pub broken_links: Vec<(u64, u64)>,
}

/// The state of one member.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Peer {
    Running(Box<StatusResponse>),
    Hung,
    /// With the reason.
    Unreachable(String),
}

impl PeerView {
    /// The view of the member that has collected these facts.
    pub fn of(facts: &Facts) -> PeerView {
        let mut members = BTreeMap::new();
        let mut details = BTreeMap::new();
        for member in facts.members.iter().flatten() {
            let answer = facts.answers.iter().find(|answer| answer.member_id() == Some(member.id));
            let peer = match (answer.and_then(|answer| answer.status.as_ref().ok()), facts.trouble_with(member)) {
                (Some(status), _) => {
                    details.insert(member.id, status.details());
                    Peer::Running(Box::new(status.to_etcd()))
                }
                (None, Some(trouble)) if trouble.cause == Cause::Hung => Peer::Hung,
                (None, Some(trouble)) if trouble.cause == Cause::Away => Peer::Unreachable(trouble.text.clone()),
                (None, _) => continue,
            };
            members.insert(member.id, peer);
        }
        PeerView { members, details, unheard: facts.unheard.clone(), broken_links: facts.broken_links.clone() }
    }

    /// Completes the message of a [running](Peer::Running) member with its details.
    pub fn status(&self, id: u64, message: &StatusResponse) -> MemberStatus {
        MemberStatus::received(message.clone(), self.details.get(&id).cloned())
    }
}

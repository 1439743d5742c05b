//! Checks that a member has stopped before `member replace` removes it. Only the cluster can tell: the member's client
//! URLs may just be unreachable from this machine.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use kontiki_api::rpc::{Member, MemberListResponse};
use kontiki_etcd_client::Context;
use kontiki_etcd_health::peers::Peer;
use tokio::time::timeout;

use crate::health::peers;

/// How long to wait for the cluster to notice that a member has just stopped.
const NOTICED_WITHIN: Duration = Duration::from_secs(5);

/// Why a member must not be replaced. The strongest evidence comes first.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Objection {
    #[error("the member is still responding at {0}. Stop it first")]
    Responds(String),
    #[error("the member is still responding to its peers, although this command cannot reach it. Stop it first")]
    RespondsToPeers,
    #[error(
        "the member's process is running but not responding. Resume or restart the member, or stop it if its data is \
         lost. If the member has already stopped and a proxy is accepting connections at its peer URLs, use `member \
         remove` and `member add` instead"
    )]
    Hung,
    #[error(
        "a peer ({0}) is still connected to the member that you are replacing. Stop the member before you replace it. \
         If its machine has just failed, try again in 30 seconds"
    )]
    Connected(String),
    #[error(
        "no peer could confirm that the member has stopped. Point --endpoints directly at a running member, or use \
         `member remove` and `member add`"
    )]
    Unconfirmed,
}

/// Succeeds if at least one member confirms that `old` has stopped, and none disagrees.
pub async fn check(context: &Context, list: &MemberListResponse, old: &Member) -> Result<(), Objection> {
    let advertised = list.members.iter().flat_map(|member| &member.client_urls);
    let endpoints: BTreeSet<&String> = context.settings.endpoints.iter().chain(advertised).collect();
    let cluster = list.header.unwrap_or_default().cluster_id;
    let deadline = Instant::now() + NOTICED_WITHIN;
    loop {
        let answers = join_all(endpoints.iter().map(|endpoint| ask(context, endpoint, cluster, old.id))).await;
        if answers.iter().all(Option::is_none) {
            return Err(Objection::Unconfirmed);
        }
        match answers.into_iter().flatten().filter_map(Result::err).min() {
            None => return Ok(()),
            Some(Objection::Connected(_)) if Instant::now() < deadline => tokio::time::sleep(NOTICED_WITHIN / 10).await,
            Some(objection) => return Err(objection),
        }
    }
}

/// What the member at one endpoint says about member `id`. `None` if it cannot tell.
async fn ask(context: &Context, endpoint: &str, cluster: u64, id: u64) -> Option<Result<(), Objection>> {
    let limit = context.settings.command_timeout;
    let connection = context.connect_only(endpoint).await.ok()?;
    let status = timeout(limit, peers::status(&connection)).await.ok()?.ok()?;
    if status.header.filter(|header| header.cluster_id == cluster)?.member_id == id {
        return Some(Err(Objection::Responds(endpoint.to_owned())));
    }
    match peers::view(context, &connection).await.unwrap_or_default().members.get(&id) {
        Some(Peer::Running(_)) => return Some(Err(Objection::RespondsToPeers)),
        Some(Peer::Hung) => return Some(Err(Objection::Hung)),
        // A member that accepts no connections may still open its own.
        Some(Peer::Unreachable(_)) | None => {}
    }
    let is_connected = match timeout(limit, connection.is_connected_to(id)).await.ok()? {
        Some(is_connected) => is_connected,
        None => peers::connections(context, endpoint, limit).await?.get(&id) == Some(&true),
    };
    if is_connected {
        return Some(Err(Objection::Connected(endpoint.to_owned())));
    }
    // A member without a leader may itself be the one that is partitioned.
    (status.leader != 0).then_some(Ok(()))
}

//! Asks the cluster about members that this command cannot reach. That alone does not show that they are down.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_api::rpc::{Member, StatusRequest};
use kontiki_etcd_client::http::Request;
use kontiki_etcd_client::trouble::{Cause, Trouble};
use kontiki_etcd_client::{Connection, Context};
use kontiki_etcd_health::facts::{Answer, Facts};
use kontiki_etcd_health::peers::{Peer, PeerView};
use kontiki_etcd_health::status::{MemberStatus, TYPED};
use tonic::Status;
use tonic::metadata::MetadataValue;

/// A member waits for its peers for a little more than a second.
const VIEW_TIMEOUT: Duration = Duration::from_secs(3);

/// Asks a member for its own status.
pub async fn status(member: &Connection) -> Result<MemberStatus, Status> {
    let mut request = tonic::Request::new(StatusRequest {});
    request.metadata_mut().insert(kontiki_etcd_health::duties::HEADER, MetadataValue::from_static(TYPED));
    Ok(MemberStatus::unpack(member.maintenance().status(request).await?.into_inner()))
}

/// Asks a member for the status of its peers. etcd and earlier releases do not tell, and tenants are not told.
pub async fn view(context: &Context, member: &Connection) -> Option<PeerView> {
    let token = member.token();
    let request = Request { token: token.as_deref(), ..Request::get("/debug/members", VIEW_TIMEOUT) };
    let response = context.http(&member.endpoint, request).await.ok().filter(|response| response.status == 200)?;
    serde_json::from_str(&response.body).ok()
}

/// For each peer of a member, whether the member's metrics show a connection to it.
pub async fn connections(context: &Context, endpoint: &str, timeout: Duration) -> Option<BTreeMap<u64, bool>> {
    let page = context.http(endpoint, Request::get("/metrics?verdict=no", timeout)).await.ok()?;
    let link = |line: &str| {
        let (peer, _) = line.strip_prefix("etcd_network_active_peers{")?.split_once("Remote=\"")?.1.split_once('"')?;
        Some((u64::from_str_radix(peer, 16).ok()?, !line.ends_with(" 0")))
    };
    // A proxy has metrics too, but not those of a member.
    page.body.contains("etcd_server_id{").then(|| page.body.lines().filter_map(link).collect())
}

/// Adds what the cluster knows about the members that have not responded.
pub async fn complete(context: &Context, facts: &mut Facts) {
    if missing(facts).is_empty() {
        return;
    }
    // The leader knows most, and a member without a leader least.
    let informants = facts.answers.iter().filter_map(|answer| {
        let status = answer.status.as_ref().ok().filter(|status| is_of_cluster(facts, status))?;
        Some((answer.member_id() != Some(status.leader), status.leader == 0, &answer.endpoint))
    });
    let Some((.., endpoint)) = informants.min() else { return };
    let told = match context.connect_only(endpoint).await {
        Ok(connection) => view(context, &connection).await,
        Err(_) => None,
    };
    merge(facts, &told.unwrap_or_default());
}

/// The first response decides which cluster is meant.
fn is_of_cluster(facts: &Facts, status: &MemberStatus) -> bool {
    let first = facts.answers.iter().find_map(|answer| answer.status.as_ref().ok()?.header);
    first.map(|header| header.cluster_id) == status.header.map(|header| header.cluster_id)
}

/// The members that have run before, and have not responded in any way.
fn missing(facts: &Facts) -> Vec<Member> {
    let has_explained = |member: &Member| {
        let cause = facts.trouble_with(member).map(|trouble| trouble.cause);
        matches!(cause, Some(Cause::Alone | Cause::OtherHistory | Cause::Refused(_) | Cause::Settings))
    };
    let started = facts.members.iter().flatten().filter(|member| member.id != 0 && !member.client_urls.is_empty());
    started.filter(|member| !facts.has_responded(member.id) && !has_explained(member)).cloned().collect()
}

/// True if another member advertises one of this member's addresses too, and has responded there.
fn shares_address(facts: &Facts, member: &Member) -> bool {
    facts.answers.iter().filter(|answer| answer.is_from_address_of(member)).any(|answer| {
        let mut members = facts.members.iter().flatten();
        members.any(|other| answer.member_id() == Some(other.id) && answer.is_from_address_of(other))
    })
}

/// Completes the facts with one member's view of its peers.
pub fn merge(facts: &mut Facts, view: &PeerView) {
    let missing = missing(facts);
    let voters = facts.members.iter().flatten().filter(|member| !member.is_learner).count();
    let missing_voters = missing.iter().filter(|member| !member.is_learner).count();
    // The read was confirmed by some of the missing members.
    let do_some_run = facts.quorum.is_ok() && 2 * missing_voters >= voters;
    for member in &missing {
        let is_shared = shares_address(facts, member);
        let direct = facts.trouble_with(member).cloned();
        let cause = direct.as_ref().map(|trouble| trouble.cause);
        let text = direct.map_or_else(|| "a different member responds at that address".to_owned(), |it| it.text);
        let trouble = match view.members.get(&member.id) {
            Some(Peer::Running(status)) => {
                facts.answers.push(Answer::relayed(member, Ok(view.status(member.id, status))));
                facts.unheard.extend(view.unheard.iter().filter(|id| **id == member.id));
                let links = view.broken_links.iter().filter(|(from, to)| *from == member.id || *to == member.id);
                facts.broken_links.extend(links);
                if is_shared && cause.is_none() {
                    continue;
                }
                Trouble { text, cause: Cause::Hidden }
            }
            Some(Peer::Hung) => Trouble::hung(),
            // In these cases, the client URL says nothing about this member.
            Some(Peer::Unreachable(reason)) if is_shared || matches!(cause, Some(Cause::Hidden | Cause::Name)) => {
                Trouble::away(format!("it does not respond at its peer URLs ({reason})"))
            }
            None if is_shared || do_some_run && cause == Some(Cause::Away) => Trouble { text, cause: Cause::Unseen },
            Some(Peer::Unreachable(_)) | None => continue,
        };
        facts.answers.push(Answer::relayed(member, Err(trouble)));
    }
}

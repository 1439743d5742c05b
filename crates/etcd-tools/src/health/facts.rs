//! Collects what the members report.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::{join, join_all};
use futures_util::stream::{FuturesUnordered, StreamExt};
use kontiki_api::rpc::{Member, MemberListRequest};
use kontiki_etcd_client::Address;
use kontiki_etcd_client::calls::{self, confirmed_read};
use kontiki_etcd_client::trouble::{Cause, Trouble};
use kontiki_etcd_client::{Connection, Context};
pub use kontiki_etcd_health::facts::{Answer, Facts};
use kontiki_etcd_health::judge::LAG;
use kontiki_etcd_health::status::MemberStatus;
use tokio::io::AsyncReadExt as _;
use tokio::time::{Instant, timeout, timeout_at};
use tonic::Status;

use super::peers;

/// Time after which the next endpoint is asked, too.
const HEAD_START: Duration = Duration::from_millis(200);

/// Members that have just started are connected after this time.
const RECONNECTION: Duration = Duration::from_millis(700);

/// After one member has confirmed a read, the others have this long.
const STRAGGLERS: Duration = Duration::from_secs(1);

/// Asks the given endpoints and the client URLs of all members.
pub async fn gather(context: &Context) -> Facts {
    let given = &context.settings.endpoints;
    // The contacted member's own list, because that does not need a leader.
    let request = MemberListRequest { linearizable: false };
    let list = async |member: &Connection| Ok(member.cluster().member_list(request).await?.into_inner().members);
    let members = first_answer(context, given.iter(), list).await;
    let urls = members.iter().flatten().flat_map(|member| &member.client_urls);
    let spellings: Vec<&String> = given.iter().chain(urls).collect();
    let endpoints = different(spellings.iter().copied());
    let began = Instant::now();
    let ask =
        async |endpoint: &String| (status_of(context, endpoint, &spellings).await, began.elapsed() < STRAGGLERS / 2);
    let (mut answers, are_prompt): (Vec<Answer>, Vec<bool>) =
        join_all(endpoints.iter().map(ask)).await.into_iter().unzip();
    let alive = || answers.iter().filter(|answer| answer.status.is_ok()).map(|answer| &answer.endpoint);
    let (alarms, (quorum, unheard)) =
        join(first_answer(context, alive(), calls::alarms), reads(context, &answers)).await;
    if began.elapsed() >= STRAGGLERS / 2 {
        refresh(context, &mut answers).await;
    }
    let broken_links = check_links(context, members.as_deref().unwrap_or_default(), &mut answers, &are_prompt).await;
    let mut facts =
        Facts { broken_links, members, alarms: alarms.map(|answer| answer.alarms), quorum, unheard, answers };
    Box::pin(peers::complete(context, &mut facts)).await;
    facts
}

/// Asks the responding members again. They may have elected another leader while this command was waiting.
async fn refresh(context: &Context, answers: &mut [Answer]) {
    let ask = async |answer: &mut Answer| {
        if let Ok(Ok(status)) = timeout(STRAGGLERS, context.ask_only(&answer.endpoint, peers::status)).await {
            answer.status = Ok(status);
        }
    };
    join_all(answers.iter_mut().filter(|answer| answer.status.is_ok()).map(ask)).await;
}

/// For each running member and each of its peers, whether it has a connection.
async fn links(context: &Context, answers: &[Answer]) -> BTreeMap<(u64, u64), bool> {
    let of_member = async |answer: &Answer| {
        let id = answer.member_id()?;
        let connections = peers::connections(context, &answer.endpoint, STRAGGLERS).await?;
        Some(connections.into_iter().map(move |(peer, is_connected)| ((id, peer), is_connected)))
    };
    join_all(answers.iter().map(of_member)).await.into_iter().flatten().flatten().collect()
}

/// Returns the connections between running members that are missing, and marks the members that only this command cannot reach.
/// `are_prompt` says which answers came at once: a member that hangs keeps its connections for a while.
async fn check_links(
    context: &Context,
    members: &[Member],
    answers: &mut [Answer],
    are_prompt: &[bool],
) -> Vec<(u64, u64)> {
    let running: Vec<u64> =
        answers.iter().filter_map(|answer| Some(answer.status.as_ref().ok()?.header?.member_id)).collect();
    let mut odd = links(context, answers).await;
    odd.retain(|(_, to), is_connected| *is_connected != running.contains(to));
    if !odd.is_empty() {
        // A member may have started or ended a moment ago.
        tokio::time::sleep(RECONNECTION).await;
        let again = links(context, answers).await;
        odd.retain(|link, is_connected| again.get(link) == Some(is_connected));
    }
    let is_hidden = |member: &&Member| odd.iter().any(|((_, to), is_connected)| *is_connected && *to == member.id);
    let urls: Vec<&String> = members.iter().filter(is_hidden).flat_map(|member| &member.client_urls).collect();
    for (answer, _) in answers
        .iter_mut()
        .zip(are_prompt)
        .filter(|(answer, is_prompt)| **is_prompt && urls.iter().any(|url| answer.is_from(url)))
    {
        if let Err(Trouble { cause: cause @ Cause::Away, .. }) = &mut answer.status {
            *cause = Cause::Hidden;
        }
    }
    odd.into_iter().filter(|(_, is_connected)| !is_connected).map(|(link, _)| link).collect()
}

/// Lets every member confirm a read. Returns whether one has, and the voters that could not do so soon after it.
async fn reads(context: &Context, answers: &[Answer]) -> (Result<(), Trouble>, Vec<u64>) {
    let alive = || answers.iter().filter_map(|answer| Some((&answer.endpoint, answer.status.as_ref().ok()?)));
    let id = |status: &MemberStatus| status.header.unwrap_or_default().member_id;
    // Learners refuse such reads, and a member that is behind must first apply what it lacks.
    let front = alive().map(|(_, status)| status.raft_index).max().unwrap_or_default();
    let can_tell =
        |status: &&MemberStatus| !status.is_learner && front.saturating_sub(status.raft_applied_index) <= LAG;
    let mut unheard: Vec<u64> = alive().map(|(_, status)| status).filter(can_tell).map(id).collect();
    let read = async |(endpoint, status): (&String, _)| (id(status), context.ask_only(endpoint, &confirmed_read).await);
    let mut attempts: FuturesUnordered<_> = alive().map(read).collect();
    let (mut outcome, mut until) = (Err(Trouble::away("no member is responding")), None);
    loop {
        let next = match until {
            Some(until) => timeout_at(until, attempts.next()).await.ok().flatten(),
            None => attempts.next().await,
        };
        let Some((member, result)) = next else { break };
        if result.as_ref().err().is_none_or(Trouble::is_on_this_side) {
            unheard.retain(|other| *other != member);
        }
        if outcome.is_err() {
            until = result.is_ok().then(|| Instant::now() + STRAGGLERS);
            outcome = result;
        }
    }
    if outcome.is_err() {
        unheard.clear(); // without a majority, the reads say nothing about single members
    }
    (outcome, unheard)
}

/// Asks one endpoint after the other until one responds. It does not wait long for members that hang.
async fn first_answer<'a, T>(
    context: &Context,
    endpoints: impl Iterator<Item = &'a String>,
    ask: impl AsyncFn(&Connection) -> Result<T, Status>,
) -> Result<T, Trouble> {
    let ask = &ask;
    let attempt = |(position, endpoint): (u32, &'a String)| async move {
        tokio::time::sleep(HEAD_START * position).await;
        context.ask_only(endpoint, ask).await
    };
    let mut attempts: FuturesUnordered<_> = (0..).zip(endpoints).map(attempt).collect();
    let mut outcome = Err(Trouble::away("no member is responding"));
    while let Some(answer) = attempts.next().await {
        outcome = answer;
        if outcome.is_ok() {
            break;
        }
    }
    outcome
}

async fn status_of(context: &Context, endpoint: &str, spellings: &[&String]) -> Answer {
    let place = |url| Address::parse(url).ok().map(|address| address.place);
    let is_alias =
        |url: &String| place(endpoint).is_some_and(|own| Address::parse(url).is_ok_and(|it| it.place == own));
    let aliases = spellings.iter().copied().filter(|url| is_alias(url)).cloned().collect();
    let began = Instant::now();
    let mut status = context.ask_only(endpoint, peers::status).await;
    let has_waited = began.elapsed() >= STRAGGLERS.min(context.settings.command_timeout);
    if has_waited && status.as_ref().is_err_and(|trouble| trouble.cause == Cause::Away) && is_hung(endpoint).await {
        status = Err(Trouble::hung());
    }
    Answer { endpoint: endpoint.to_string(), aliases, status, relayed_for: None }
}

/// The kernel accepts connections for a process that is suspended. A proxy in front of a member that has exited also
/// accepts them, but closes them.
async fn is_hung(endpoint: &str) -> bool {
    let Ok(address) = Address::parse(endpoint) else { return false };
    let Ok(Ok(mut wire)) = timeout(STRAGGLERS / 2, address.open(None)).await else { return false };
    timeout(HEAD_START, wire.read_u8()).await.is_err()
}

/// Removes endpoints that are the same address in another spelling.
fn different<'a>(endpoints: impl Iterator<Item = &'a String>) -> Vec<String> {
    let mut places = Vec::new();
    let mut kept = Vec::new();
    for endpoint in endpoints {
        let place = Address::parse(endpoint).map(|address| address.place);
        if !places.contains(&place) || place.is_err() {
            places.push(place);
            kept.push(endpoint.clone());
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_is_asked_once() {
        let endpoints = ["127.0.0.1:1", "http://127.0.0.1:1", "https://127.0.0.1:2/", "127.0.0.1:2"].map(String::from);
        assert_eq!(different(endpoints.iter()), ["127.0.0.1:1", "https://127.0.0.1:2/"]);
    }
}

//! Collects what the members report.

use std::time::Duration;

use futures_util::future::{join, join_all};
use futures_util::stream::{FuturesUnordered, StreamExt};
use kontiki_api::rpc::{AlarmMember, Member, MemberListRequest, StatusRequest, StatusResponse};
use kontiki_etcd_client::Address;
use kontiki_etcd_client::calls::{self, confirmed_read};
use kontiki_etcd_client::trouble::Trouble;
use kontiki_etcd_client::{Connection, Context};
use tonic::Status;

/// Time after which the next endpoint is asked, too.
const HEAD_START: Duration = Duration::from_millis(200);

/// The collected reports.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The cluster's list of members, or why it could not be read.
    pub members: Result<Vec<Member>, Trouble>,
    /// The response from each address.
    pub answers: Vec<Answer>,
    /// The active alarms, or why they could not be read.
    pub alarms: Result<Vec<AlarmMember>, Trouble>,
    /// Whether a quorum confirmed a read.
    pub quorum: Result<(), Trouble>,
}

/// The response from one address.
#[derive(Clone, Debug)]
pub struct Answer {
    pub endpoint: String,
    pub status: Result<StatusResponse, Trouble>,
}

impl Answer {
    /// True if the response is from this address, in any spelling.
    pub fn is_from(&self, url: &str) -> bool {
        let place = |endpoint| Address::parse(endpoint).ok().map(|address| address.place);
        self.endpoint == url || place(&self.endpoint).is_some_and(|own| Some(own) == place(url))
    }
}

/// Asks the given endpoints and the client URLs of all members.
pub async fn gather(context: &Context) -> Facts {
    let given = &context.settings.endpoints;
    // The contacted member's own list, because that does not need a leader.
    let request = MemberListRequest { linearizable: false };
    let list = async |member: &Connection| Ok(member.cluster().member_list(request).await?.into_inner().members);
    let members = first_answer(context, given.iter(), list).await;
    let urls = members.iter().flatten().flat_map(|member| &member.client_urls);
    let endpoints = different(given.iter().chain(urls));
    let answers = join_all(endpoints.iter().map(|endpoint| status_of(context, endpoint))).await;
    let alive = || answers.iter().filter(|answer| answer.status.is_ok()).map(|answer| &answer.endpoint);
    let (alarms, quorum) =
        join(first_answer(context, alive(), calls::alarms), first_answer(context, alive(), confirmed_read)).await;
    Facts { members, alarms: alarms.map(|answer| answer.alarms), quorum, answers }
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
    let mut outcome = Err(Trouble::away("no member answers"));
    while let Some(answer) = attempts.next().await {
        outcome = answer;
        if outcome.is_ok() {
            break;
        }
    }
    outcome
}

async fn status_of(context: &Context, endpoint: &str) -> Answer {
    let ask = async |member: &Connection| Ok(member.maintenance().status(StatusRequest {}).await?.into_inner());
    Answer { endpoint: endpoint.to_string(), status: context.ask_only(endpoint, ask).await }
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

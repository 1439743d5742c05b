//! Reads the certificates in files, and those that members present to clients and to each other.

use futures_util::future::join_all;
use kontiki_cli::doctor::certificates::{self, Certificates, Origin};
use kontiki_etcd_client::trouble::Cause;
use kontiki_etcd_client::{Address, Context};
use kontiki_etcd_member::flags::Settings;
use kontiki_tls::Validity;

use crate::health::facts::Facts;

/// Reads the files that the command line and the settings file name.
pub fn in_files(context: &Context, config: Option<&Settings>) -> Vec<Certificates> {
    certificates::in_files(context.tls.files(), |flag| {
        config.map(|config| config.text(flag).to_owned()).unwrap_or_default()
    })
}

/// Fetches the certificates from all ports with TLS, except those of members that are down.
pub async fn presented(context: &Context, facts: &Facts) -> Vec<Certificates> {
    let is_down = |url: &String| {
        let mut answers = facts.answers.iter().filter(|answer| answer.is_from(url));
        answers.any(|answer| {
            answer.status.as_ref().is_err_and(|why| matches!(why.cause, Cause::Away | Cause::Hung | Cause::Name))
        })
    };
    let members = facts.members.iter().flatten().filter(|member| !member.client_urls.iter().all(is_down));
    let of_peers = members.flat_map(|member| &member.peer_urls).filter(|url| url.starts_with("https://"));
    let uses_tls =
        |url: &&String| Address::parse(url).is_ok_and(|address| !matches!(context.tls.for_address(&address), Ok(None)));
    let asked = facts.answers.iter().filter(|answer| answer.relayed_for.is_none());
    let of_clients = asked.map(|answer| &answer.endpoint).filter(uses_tls).filter(|url| !is_down(url));
    // An endpoint that has not answered is already a finding.
    let has_answered = |url: &String| {
        let mut answers = facts.answers.iter().filter(|answer| answer.relayed_for.is_none());
        answers.any(|answer| answer.endpoint == *url && answer.status.is_ok())
    };
    let fetch = async |(url, is_peer): (&String, bool)| Certificates {
        origin: if has_answered(url) { Origin::Endpoint(url.clone()) } else { Origin::Port(url.clone()) },
        read: fetch(context, url, is_peer).await,
        is_forbidden: false,
    };
    join_all(of_clients.map(|url| (url, false)).chain(of_peers.map(|url| (url, true))).map(fetch)).await
}

async fn fetch(context: &Context, url: &str, is_peer: bool) -> Result<Vec<Validity>, String> {
    let address = Address::parse(url)?;
    let wire = || async { address.open(None).await.map_err(|trouble| trouble.text) };
    let (own, host, limit) = (context.tls.files(), address.host(), context.settings.command_timeout);
    if is_peer {
        return certificates::presented_to_peers(own, host, wire, limit).await;
    }
    certificates::presented(own, host, wire(), limit).await
}

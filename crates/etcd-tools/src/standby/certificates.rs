//! Checks that a client which trusts the source would also accept the standby, once a proxy leads it there.

use std::time::Duration;

use futures_util::future::join_all;
use kontiki_etcd_client::{Address, Context};
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(3);
/// The names under which a client reaches a proxy on its own machine.
const PROXY_NAMES: [&str; 2] = ["127.0.0.1", "localhost"];

/// The result of a TLS handshake with the source's settings.
#[derive(PartialEq, Eq)]
enum Handshake {
    Completed,
    Refused {
        reason: String,
    },
    /// The member cannot be reached, or the source uses no TLS.
    NotTried,
}

async fn handshake(source: &Context, endpoint: &str, name: Option<&str>) -> Handshake {
    let attempt = async {
        let first = Address::parse(source.settings.endpoints.first()?).ok()?;
        let tls = source.tls.for_address(&first).ok()??;
        let address = Address::parse(endpoint).ok()?;
        let wire = address.open(None).await.ok()?;
        Some(tls.wrap(name.unwrap_or(address.host()), wire).await)
    };
    match timeout(TIMEOUT, attempt).await {
        Ok(Some(Ok(_))) => Handshake::Completed,
        Ok(Some(Err(trouble))) => Handshake::Refused { reason: trouble.text },
        Ok(None) | Err(_) => Handshake::NotTried,
    }
}

fn uses_tls(store: &Context) -> bool {
    let mut addresses = store.settings.endpoints.iter().filter_map(|endpoint| Address::parse(endpoint).ok());
    addresses.any(|address| matches!(store.tls.for_address(&address), Ok(Some(_))))
}

/// Describes the first difference that such a client would notice, or says what could not be checked.
pub async fn risk_for_clients(source: &Context, standby: &Context) -> Option<String> {
    if uses_tls(source) != uses_tls(standby) {
        return Some(
            "only one of the two sides uses TLS, so clients need new settings when they are switched".to_owned(),
        );
    }
    if !uses_tls(source) {
        return None;
    }
    let mut unchecked = None;
    for name in [None].into_iter().chain(PROXY_NAMES.map(Some)) {
        let at_source = join_all(source.settings.endpoints.iter().map(|it| handshake(source, it, name))).await;
        if at_source.iter().all(|result| *result == Handshake::NotTried) {
            return Some("the certificates were not compared, because the source does not respond".to_owned());
        }
        // No client uses a name that the source's own certificates lack.
        if !at_source.contains(&Handshake::Completed) {
            continue;
        }
        for endpoint in &standby.settings.endpoints {
            let route = name.map(|name| format!(" through a proxy at {name}")).unwrap_or_default();
            match handshake(source, endpoint, name).await {
                Handshake::Completed => {}
                Handshake::Refused { reason } => {
                    return Some(format!(
                        "a client with the source's TLS settings cannot reach {endpoint}{route}: {reason}"
                    ));
                }
                Handshake::NotTried => {
                    unchecked = Some(endpoint);
                }
            }
        }
    }
    unchecked.map(|endpoint| format!("the certificate of {endpoint} was not checked, because it does not respond"))
}

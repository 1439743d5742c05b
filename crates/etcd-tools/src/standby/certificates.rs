//! Checks that a client which trusts the source would also accept the standby, once a proxy leads it there.

use std::time::Duration;

use futures_util::future::join_all;
use kontiki_etcd_client::{Address, Context};
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(3);
/// The names under which a client reaches a proxy on its own machine.
const PROXY_NAMES: [&str; 2] = ["127.0.0.1", "localhost"];

/// The result of a TLS handshake with the source's settings. None if the member is out of reach, or the source uses no TLS.
async fn handshake(source: &Context, endpoint: &str, name: Option<&str>) -> Option<Result<(), String>> {
    let first = Address::parse(source.settings.endpoints.first()?).ok()?;
    let tls = source.tls.for_address(&first).ok()??;
    let address = Address::parse(endpoint).ok()?;
    let wire = timeout(TIMEOUT, address.open(None)).await.ok()?.ok()?;
    Some(tls.wrap(name.unwrap_or(address.host()), wire).await.map(drop).map_err(|trouble| trouble.text))
}

fn uses_tls(store: &Context) -> bool {
    let mut addresses = store.settings.endpoints.iter().filter_map(|endpoint| Address::parse(endpoint).ok());
    addresses.any(|address| matches!(store.tls.for_address(&address), Ok(Some(_))))
}

/// Describes the first difference that such a client would notice.
pub async fn risk_for_clients(source: &Context, standby: &Context) -> Option<String> {
    if uses_tls(source) != uses_tls(standby) {
        return Some(
            "only one of the two sides uses TLS, so clients need new settings when they are switched".to_owned(),
        );
    }
    for name in [None].into_iter().chain(PROXY_NAMES.map(Some)) {
        let at_source = join_all(source.settings.endpoints.iter().map(|it| handshake(source, it, name))).await;
        if !at_source.contains(&Some(Ok(()))) {
            continue;
        }
        for endpoint in &standby.settings.endpoints {
            if let Some(Err(problem)) = handshake(source, endpoint, name).await {
                let route = name.map(|name| format!(" through a proxy at {name}")).unwrap_or_default();
                return Some(format!(
                    "a client with the source's TLS settings cannot reach {endpoint}{route}: {problem}"
                ));
            }
        }
    }
    None
}

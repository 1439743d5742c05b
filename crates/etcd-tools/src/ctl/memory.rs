//! Reads the memory usage of a member from its metrics.

use kontiki_cli::Failure;
use kontiki_etcd_client::Context;
use kontiki_etcd_client::http::Request;

/// The metric for it.
const METRIC: &str = "process_resident_memory_bytes";

/// The resident memory of a member in bytes.
pub async fn resident(context: &Context, endpoint: &str) -> Result<u64, Failure> {
    let page = context.http(endpoint, Request::get("/metrics?verdict=no", context.settings.command_timeout)).await;
    let page = page.map_err(|why| Failure::error(format!("cannot read {endpoint}/metrics: {why}")))?;
    find(&page.body).ok_or_else(|| Failure::error(format!("{endpoint}/metrics does not contain {METRIC}")))
}

fn find(page: &str) -> Option<u64> {
    let number = page.lines().find_map(|line| line.strip_prefix(METRIC)?.strip_prefix(' '))?;
    // The metrics contain large numbers with an exponent.
    number.trim().parse::<f64>().ok().map(|bytes| bytes as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_is_found() {
        let page = "# TYPE process_resident_memory_bytes gauge\nprocess_resident_memory_bytes 2.5e+07\nother 1\n";
        assert_eq!(find(page), Some(25_000_000));
        assert_eq!(find("other 1\n"), None);
    }
}

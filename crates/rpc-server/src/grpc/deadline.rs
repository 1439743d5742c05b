//! The time limit that a client sets for its call.

use std::pin::pin;
use std::time::Duration;

use http::{HeaderMap, HeaderName};
use tonic::Status;

static TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");

/// The time after which the client gives up, if it has set one.
pub fn timeout(headers: &HeaderMap) -> Option<Duration> {
    parse_timeout(headers.get(&TIMEOUT)?.as_bytes())
}

/// Up to eight digits and a unit. Anything else means no limit.
fn parse_timeout(text: &[u8]) -> Option<Duration> {
    let (unit, digits) = text.split_last()?;
    if digits.is_empty() || digits.len() > 8 {
        return None;
    }
    let amount: u64 = std::str::from_utf8(digits).ok()?.parse().ok()?;
    Some(match unit {
        b'H' => Duration::from_secs(amount * 3600),
        b'M' => Duration::from_secs(amount * 60),
        b'S' => Duration::from_secs(amount),
        b'm' => Duration::from_millis(amount),
        b'u' => Duration::from_micros(amount),
        b'n' => Duration::from_nanos(amount),
        _ => return None,
    })
}

/// Runs `work`, and gives up at the client's time limit. A large future should be pinned first, because the result has
/// room for two copies of `work`.
pub async fn within<T>(limit: Option<Duration>, work: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    let work = pin!(work);
    match limit {
        None => work.await,
        Some(limit) => tokio::time::timeout(limit, work)
            .await
            .unwrap_or_else(|_| Err(Status::deadline_exceeded("context deadline exceeded"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_have_a_unit() {
        assert_eq!(parse_timeout(b"5S"), Some(Duration::from_secs(5)));
        assert_eq!(parse_timeout(b"1999999u"), Some(Duration::from_micros(1_999_999)));
        assert_eq!(parse_timeout(b"2H"), Some(Duration::from_secs(7200)));
        for strange in [b"".as_slice(), b"S", b"5", b"5x", b"-5S", b"999999999S"] {
            assert_eq!(parse_timeout(strange), None);
        }
    }
}

//! One HTTP/1.1 request to a member's client port. etcd serves its metrics only in this protocol if there is no TLS.

use std::time::Duration;

use kontiki_etcd_client::{Address, Context};
use kontiki_tls::{Connector, Explained};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

use super::now;

/// The largest response.
const BYTES_MAX: u64 = 16 << 20;

/// A response.
#[derive(Debug)]
pub struct Response {
    pub status: u16,
    pub body: String,
    /// The least and the most by which the server's clock is ahead of this machine's, in seconds. The header `Date` has
    /// whole seconds, and was written at some moment between request and response.
    pub clock: Option<(f64, f64)>,
}

/// Sends a request without a body. `line` is its method and path. The response may take `longer` than usual.
pub async fn request(
    context: &Context,
    endpoint: &str,
    line: &str,
    token: Option<&str>,
    longer: Duration,
) -> Result<Response, String> {
    let address = Address::parse(endpoint)?;
    let host = address.uri(false).replace("http://", "");
    let token = token.map(|token| format!("Authorization: {token}\r\n")).unwrap_or_default();
    let head = format!("{line} HTTP/1.1\r\nHost: {host}\r\n{token}Content-Length: 0\r\nConnection: close\r\n\r\n");
    let limit = context.settings.command_timeout.saturating_add(longer);
    let asked = timeout(limit, async {
        let wire = address.open(None).await.map_err(|trouble| trouble.text)?;
        if context.tls.for_address(&address)?.is_none() {
            return exchange(wire, &head).await;
        }
        let connector = Connector::for_http1(context.tls.files().clone()).map_err(|error| error.to_string())?;
        let wire = connector.connect(address.host(), wire, limit).await.map_err(|error| error.to_string())?;
        exchange(Explained::from(wire), &head).await
    });
    asked.await.map_err(|_| format!("no response within {limit:?}"))?
}

async fn exchange(mut wire: impl AsyncRead + AsyncWrite + Unpin, head: &str) -> Result<Response, String> {
    let sent = now();
    wire.write_all(head.as_bytes()).await.map_err(|error| error.to_string())?;
    wire.flush().await.map_err(|error| error.to_string())?;
    let mut bytes = Vec::new();
    let read = wire.take(BYTES_MAX).read_to_end(&mut bytes).await;
    // Some servers end TLS without a notice. That is no error if the response is complete.
    parse(&bytes, sent, now()).ok_or_else(|| match read {
        Ok(_) => "the response is not HTTP, or is not complete".to_owned(),
        Err(error) => error.to_string(),
    })
}

fn parse(bytes: &[u8], sent: f64, received: f64) -> Option<Response> {
    let (head, body) = split(bytes, b"\r\n\r\n")?;
    let head = String::from_utf8_lossy(head);
    let status = head.strip_prefix("HTTP/1.")?.split(' ').nth(1)?.get(..3)?.parse().ok()?;
    let header = |name: &str| {
        let mut fields = head.lines().filter_map(|line| line.split_once(':'));
        fields.find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
    };
    let body = match (header("transfer-encoding"), header("content-length")) {
        (Some(_), _) => joined(body)?,
        (None, Some(length)) => body.get(..length.parse().ok()?)?.to_vec(),
        (None, None) => body.to_vec(),
    };
    let clock = header("date").and_then(date).map(|date| (date - received, date + 1.0 - sent));
    Some(Response { status, body: String::from_utf8_lossy(&body).into_owned(), clock })
}

fn split<'a>(bytes: &'a [u8], mark: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let at = bytes.windows(mark.len()).position(|window| window == mark)?;
    Some((&bytes[..at], &bytes[at + mark.len()..]))
}

/// Joins the chunks of a body (RFC 9112, section 7.1).
fn joined(mut rest: &[u8]) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        let (size, after) = split(rest, b"\r\n")?;
        let size = usize::from_str_radix(std::str::from_utf8(size).ok()?.split(';').next()?.trim(), 16).ok()?;
        if size == 0 {
            return Some(body);
        }
        let (chunk, after) = after.split_at_checked(size)?;
        body.extend_from_slice(chunk);
        rest = after.strip_prefix(b"\r\n")?;
    }
}

/// Reads `Sun, 06 Nov 1994 08:49:37 GMT` as seconds since 1970.
fn date(text: &str) -> Option<f64> {
    const FROM_MARCH: [&str; 12] = ["Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec", "Jan", "Feb"];
    /// Days from 1 March of the year 0 to 1970.
    const EPOCH: i64 = 719_468;
    let parts: Vec<&str> = text.split([' ', ':']).collect();
    let [_, day, month, year, hour, minute, second, "GMT"] = parts[..] else { return None };
    let number = |text: &str| text.parse::<u16>().ok().map(i64::from);
    // In a year that begins in March, the leap day is the last one.
    let month = FROM_MARCH.iter().position(|name| *name == month)? as i64;
    let year = number(year)? - i64::from(month >= 10);
    let days = year * 365 + year / 4 - year / 100 + year / 400 + (153 * month + 2) / 5 + number(day)? - 1 - EPOCH;
    Some((days * 86_400 + number(hour)? * 3_600 + number(minute)? * 60 + number(second)?) as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates() {
        assert_eq!(date("Thu, 01 Jan 1970 00:00:00 GMT"), Some(0.0));
        assert_eq!(date("Sun, 06 Nov 1994 08:49:37 GMT"), Some(784_111_777.0));
        assert_eq!(date("Thu, 29 Feb 2024 00:00:00 GMT"), Some(1_709_164_800.0));
        assert_eq!((date(""), date("Sun, 06 Now 1994 08:49:37 GMT")), (None, None));
    }

    #[test]
    fn only_complete_responses_are_read() {
        let head = "HTTP/1.1 200 OK\r\nDate: Thu, 01 Jan 1970 00:01:40 GMT\r\n";
        for rest in ["Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n2;x\r\nbc\r\n0\r\n", "content-length: 3\r\n\r\nabc"] {
            let whole = format!("{head}{rest}").into_bytes();
            let response = parse(&whole, 90.0, 92.0).unwrap();
            assert_eq!((response.status, &*response.body, response.clock), (200, "abc", Some((8.0, 11.0))));
            assert!((0..whole.len()).all(|length| parse(&whole[..length], 0.0, 0.0).is_none()));
        }
        assert!(parse(b"SSH-2.0\r\n\r\n", 0.0, 0.0).is_none());
    }
}

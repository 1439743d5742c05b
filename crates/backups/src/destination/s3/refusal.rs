//! Explains why the storage refused a request.

use jiff::fmt::rfc2822::DateTimeParser;
use rusty_s3::Credentials;

use super::http::Response;
use crate::time;

/// Clocks that differ by more seconds than this can be the reason for a refusal.
const SKEW_SECONDS: u64 = 5 * 60;

/// The text of an element in the response.
pub fn element(response: &Response, name: &str) -> Option<String> {
    Some(response.text().split_once(&format!("<{name}>"))?.1.split_once('<')?.0.to_owned())
}

/// True if the body is an error.
pub fn is_error(response: &Response) -> bool {
    element(response, "Code").is_some()
}

/// True if the object is in an archive tier.
pub fn is_archived(response: &Response) -> bool {
    element(response, "Code").is_some_and(|code| code == "InvalidObjectState")
}

/// True if new temporary credentials may help.
pub fn rejects_credentials(response: &Response) -> bool {
    let code = element(response, "Code").unwrap_or_default();
    ["ExpiredToken", "InvalidToken", "TokenRefreshRequired", "InvalidAccessKeyId"].contains(&code.as_str())
}

/// True if the same request may succeed a moment later.
pub fn may_pass(response: &Response) -> bool {
    let code = element(response, "Code").unwrap_or_default();
    // Cloudflare reports trouble behind its gateways with 520 to 524.
    matches!(response.status.as_u16(), 200 | 408 | 429 | 500 | 502..=504 | 520..=524)
        || ["RequestTimeout", "OperationAborted", "BadDigest"].contains(&code.as_str())
}

/// What the server said, and what to do. Servers repeat parts of the request in their errors, so only the code and the
/// message are shown, and the keys are removed from them.
pub fn explain(response: &Response, credentials: &Credentials, flags: &str) -> String {
    let clean = |text: String| {
        let text = text.split("X-Amz-").next().unwrap_or_default().to_owned();
        let secrets = [Some(credentials.secret()), credentials.token(), Some(credentials.key())];
        let text = secrets.into_iter().flatten().fold(text, |text, secret| text.replace(secret, "…"));
        text.chars().filter(|c| !c.is_control()).take(200).collect::<String>()
    };
    let code = element(response, "Code").unwrap_or_default();
    let message = element(response, "Message").unwrap_or_default();
    let said = match code.as_str() {
        "" => format!("status {}", response.status),
        code => clean(format!("{code}: {}", message.trim_end_matches('.'))),
    };
    let skew = response.header("date").and_then(|date| DateTimeParser::new().parse_timestamp(date).ok());
    let skew = skew.map(|theirs| theirs.as_second().abs_diff((time::now() / 1000).cast_signed()));
    let region = response.header("x-amz-bucket-region").map(str::to_owned).or_else(|| element(response, "Region"));
    let advice = match (code.as_str(), response.status.as_u16(), skew.filter(|skew| *skew > SKEW_SECONDS)) {
        (_, 400 | 403, Some(skew)) => {
            format!(
                "The clocks of this machine and the S3 service differ by {skew} s: check time synchronization (NTP) \
                 on both"
            )
        }
        ("RequestTimeTooSkewed", ..) => "Correct this machine's clock".to_owned(),
        ("InvalidAccessKeyId", ..) => "Check the access key (AWS_ACCESS_KEY_ID, or the credentials file)".to_owned(),
        ("SignatureDoesNotMatch", ..) => {
            "Check the secret key (AWS_SECRET_ACCESS_KEY, or the credentials file)".to_owned()
        }
        ("ExpiredToken" | "InvalidToken", ..) => "Renew the session token".to_owned(),
        ("InvalidObjectState", ..) => {
            "The object is in an archive storage class: restore it from the archive first".to_owned()
        }
        ("NoSuchBucket", ..) => "Create the bucket, or correct its name".to_owned(),
        ("AuthorizationQueryParametersError" | "AuthorizationHeaderMalformed", ..) | (_, 301 | 307, _) => {
            match region {
                Some(region) => format!("The bucket is in region {}: set --{flags}s3-region", clean(region)),
                None => format!("Check --{flags}s3-region and --{flags}s3-endpoint"),
            }
        }
        (_, 401 | 403, _) => {
            "The credentials need permission to list, read, write and delete objects under this prefix".to_owned()
        }
        ("", 300..500, _) => format!("Check --{flags}s3-endpoint and --{flags}s3-style"),
        _ => return format!("the S3 service responded with {said}"),
    };
    format!("the S3 service responded with {said}. {advice}")
}

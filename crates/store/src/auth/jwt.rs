//! Signed tokens (JWT), which are not stored. Only the options decide about the method. What a token says about its own
//! method does not count.

use std::fmt;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use kontiki_kv::{OperationError, Subject};
use kontiki_tls::TokenKey;
use kontiki_world::time_of_day_ms;
use serde_json::{Map, Value, json};

/// etcd's default.
const TTL_DEFAULT: Duration = Duration::from_secs(300);

/// etcd's error if a member has only the public key and cannot create tokens.
pub const VERIFY_ONLY: &str = "token signing attempted with verify-only key";

/// Creates and checks signed tokens.
pub(crate) struct Jwt {
    key: TokenKey,
    ttl: Duration,
}

impl fmt::Debug for Jwt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Jwt").field("key", &self.key).field("ttl", &self.ttl).finish_non_exhaustive()
    }
}

impl Jwt {
    /// Reads `sign-method=…,pub-key=…,priv-key=…,ttl=…`. Unknown options are ignored, as in etcd.
    ///
    /// # Errors
    /// A text for the operator.
    pub(crate) fn new(settings: &str) -> Result<Jwt, String> {
        let (mut method, mut public, mut private, mut ttl) = (None, None, None, TTL_DEFAULT);
        for setting in settings.split(',').map(str::trim).filter(|setting| !setting.is_empty()) {
            let (name, value) =
                setting.split_once('=').ok_or_else(|| format!("`{setting}` must have the form name=value"))?;
            match name {
                _ if value.is_empty() => {}
                "sign-method" => method = Some(value),
                "pub-key" => public = Some(read(name, value)?),
                "priv-key" => private = Some(read(name, value)?),
                "ttl" => {
                    ttl = duration(value)
                        .ok_or_else(|| format!("ttl: `{value}` is not a valid duration; use a value such as 5m"))?
                }
                // The parser of the flags has warned about it.
                other => tracing::debug!(option = other, "ignoring unknown JWT option"),
            }
        }
        let method = method.ok_or("sign-method is missing")?;
        Ok(Jwt { key: TokenKey::new(method, public.as_deref(), private.as_deref())?, ttl })
    }

    /// Creates a token for a user.
    ///
    /// # Errors
    /// If this member has only the public key.
    pub(crate) fn sign(&self, subject: &Subject) -> Result<String, String> {
        let end = (Duration::from_millis(time_of_day_ms()) + self.ttl).as_secs();
        let header = json!({ "alg": self.key.method(), "typ": "JWT" });
        let claims = json!({ "username": &*subject.user, "revision": subject.revision, "exp": end });
        let [header, claims] = [header, claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string()));
        let signed = format!("{header}.{claims}");
        let signature = self.key.sign(signed.as_bytes())?.ok_or(VERIFY_ONLY)?;
        Ok(format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature)))
    }

    /// Returns the user of a token.
    ///
    /// # Errors
    /// `InvalidAuthToken` in all cases. The reason is only logged.
    pub(crate) fn check(&self, token: &str) -> Result<Subject, OperationError> {
        self.read(token, Duration::from_millis(time_of_day_ms()).as_secs_f64()).map_err(|reason| {
            tracing::debug!(reason, "rejected a JWT");
            OperationError::InvalidAuthToken
        })
    }

    /// Checks a token at this time, in seconds since 1970.
    fn read(&self, token: &str, now: f64) -> Result<Subject, &'static str> {
        let (signed, signature) = token.rsplit_once('.').ok_or("the token has no signature")?;
        let (header, claims) = signed.split_once('.').ok_or("the token has no header")?;
        let decode = |text: &str| BASE64_URL_SAFE_NO_PAD.decode(text).map_err(|_| "the token is not valid base64");
        let object = |text: &str| {
            let decoded = decode(text)?;
            serde_json::from_slice::<Map<String, Value>>(&decoded).map_err(|_| "the token is not valid JSON")
        };
        let header = object(header)?;
        if header.get("alg").and_then(Value::as_str) != Some(self.key.method()) {
            return Err("the token's signing method differs from sign-method in --auth-token");
        }
        if header.contains_key("crit") {
            return Err("the token's header requires an unsupported extension");
        }
        if !self.key.verify(signed.as_bytes(), &decode(signature)?) {
            return Err("the token's signature does not match the configured key");
        }
        subject(&object(claims)?, now)
    }
}

/// Reads the claims. Like etcd, it ignores others, such as the audience.
fn subject(claims: &Map<String, Value>, now: f64) -> Result<Subject, &'static str> {
    let time = |name| match claims.get(name) {
        None => Ok(None),
        Some(value) => value.as_f64().map(Some).ok_or("the token's time claims must be numbers"),
    };
    if time("exp")?.is_some_and(|end| now >= end) {
        return Err("the token has expired");
    }
    if time("nbf")?.is_some_and(|beginning| now < beginning) {
        return Err("the token is not valid yet");
    }
    let user = claims.get("username").and_then(Value::as_str).filter(|name| !name.is_empty());
    let user = user.ok_or("the token has no username claim")?.into();
    let revision = claims.get("revision").and_then(whole).ok_or("the token has no revision claim")?;
    Ok(Subject { user, revision })
}

/// Reads a whole number. Some programs write it with a fraction, such as `7.0`.
fn whole(value: &Value) -> Option<u64> {
    let rounded = || value.as_f64().filter(|number| number.fract() == 0.0 && (0.0..1e15).contains(number));
    value.as_u64().or_else(|| format!("{:.0}", rounded()?).parse().ok())
}

fn read(name: &str, path: &str) -> Result<Vec<u8>, String> {
    std::fs::read(path).map_err(|error| format!("{name}: cannot read {path}: {error}"))
}

/// Reads a duration as in Go: `1h30m`, `1.5h`, `300s`. Zero is invalid, because no token would ever be valid.
fn duration(text: &str) -> Option<Duration> {
    kontiki_world::go_duration(text).filter(|time| !time.is_zero())
}

#[cfg(test)]
mod tests;

//! Reads `--auth-token`, `--auth-token-ttl` and `--bcrypt-cost`.

use std::time::Duration;

use kontiki_cli::goflags::duration_of;

use crate::flags::{ConfigError, Settings, bounded, value_error};

/// Valid costs of bcrypt. For other values, etcd uses its default.
const BCRYPT_COSTS: std::ops::RangeInclusive<u64> = 4..=31;
const BCRYPT_COST: u32 = 10;

/// Settings for the authentication of users.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthSettings {
    /// The kind of tokens, as in the flag: `simple`, or `jwt,pub-key=…,priv-key=…,sign-method=…,ttl=…`.
    pub token: String,
    /// Time after which an unused simple token expires.
    pub token_ttl: Duration,
    /// Cost of hashing a password.
    pub bcrypt_cost: u32,
}

/// The signature algorithms that etcd supports.
const SIGN_METHODS: &[&str] = &[
    "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "HS256", "HS384", "HS512", "EdDSA",
];

impl AuthSettings {
    /// Reads the flags.
    pub fn settle(settings: &Settings, warnings: &mut Vec<String>) -> Result<AuthSettings, ConfigError> {
        let cost = settings.unsigned("bcrypt-cost");
        let bcrypt_cost = if BCRYPT_COSTS.contains(&cost) {
            u32::try_from(cost).expect("it lies in the range")
        } else {
            warnings.push(format!("--bcrypt-cost: {cost} is not between 4 and 31; using the default of {BCRYPT_COST}"));
            BCRYPT_COST
        };
        let ttl = bounded(settings, "auth-token-ttl", 0, u64::from(u32::MAX))?;
        Ok(AuthSettings {
            token: token(settings.text("auth-token"), warnings)?,
            token_ttl: Duration::from_secs(if ttl == 0 { 300 } else { ttl }), // as in etcd, zero means the default
            bcrypt_cost,
        })
    }
}

/// Checks the description of tokens before anything is opened. As in etcd, unknown options are ignored with a warning.
fn token(text: &str, warnings: &mut Vec<String>) -> Result<String, ConfigError> {
    let flag = "auth-token";
    let mut parts = text.split(',').map(str::trim);
    match parts.next().unwrap_or_default() {
        "simple" | "" => return Ok("simple".to_owned()),
        "jwt" => {}
        other => {
            return Err(value_error(
                flag,
                format!("unknown token type {other:?}: it must be `simple`, or `jwt` followed by its options"),
            ));
        }
    }
    let (mut sign_method, mut public_key, mut private_key) = ("", false, false);
    for part in parts.filter(|part| !part.is_empty()) {
        let (key, value) = part
            .split_once('=')
            .ok_or_else(|| value_error(flag, format!("{part:?} is not of the form option=value")))?;
        match key {
            "sign-method" => sign_method = value,
            "pub-key" => public_key = !value.is_empty(),
            "priv-key" => private_key = !value.is_empty(),
            "ttl" if value.is_empty() => {}
            "ttl" => match duration_of(value) {
                Ok(ttl) if ttl.is_zero() => return Err(value_error(flag, "ttl must be greater than zero")),
                Ok(_) => {}
                Err(expected) => return Err(value_error(flag, format!("ttl: {expected}"))),
            },
            other => warnings.push(format!(
                "--{flag}: ignoring unknown option {other:?}; the jwt options are pub-key, priv-key, sign-method and \
                 ttl"
            )),
        }
    }
    if !SIGN_METHODS.contains(&sign_method) {
        let known = SIGN_METHODS.join(", ");
        return Err(value_error(flag, format!("unknown sign-method {sign_method:?}: it must be one of {known}")));
    }
    if !public_key && !private_key {
        return Err(value_error(
            flag,
            "JWT tokens require a key: set `priv-key`, or set `pub-key` if this member only verifies tokens",
        ));
    }
    if sign_method.starts_with("HS") && !private_key {
        let problem = format!(
            "{sign_method} requires `priv-key`, the path to a file that contains the secret shared by all members"
        );
        return Err(value_error(flag, problem));
    }
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn tokens_are_described_as_for_etcd() {
        let mut warnings = Vec::new();
        for fine in [
            "jwt,sign-method=RS256,priv-key=a",
            "jwt,sign-method=ES512,pub-key=a,ttl=1.5h",
            "jwt, sign-method=HS256, priv-key=a, ttl=",
        ] {
            assert_eq!(token(fine, &mut warnings).unwrap(), fine);
        }
        assert!(warnings.is_empty());
        token("jwt,sign-method=RS256,priv-key=a,leeway=1s", &mut warnings).unwrap();
        assert!(warnings.len() == 1 && warnings[0].contains("\"leeway\""), "{warnings:?}");
        for (bad, why) in [
            ("jwt,sign-method=HS256,pub-key=a", "priv-key"),
            ("jwt,sign-method=RS256,pub-key=", "require a key"),
            ("jwt,sign-method=RS256,priv-key=a,ttl=0", "ttl"),
            ("jwt,sign-method=RS256,priv-key=a,ttl=-5m", "ttl"),
            ("jwt,colour", "option=value"),
        ] {
            let error = token(bad, &mut warnings).unwrap_err().to_string();
            assert!(error.contains(why) && error.contains("auth-token"), "{bad}: {error}");
        }
    }
}

//! Options of authentication.

use std::time::Duration;

use super::jwt::Jwt;
use super::passwords::Passwords;
use crate::environment::Surroundings;
use crate::error::StartError;

/// Limits of bcrypt's cost, and etcd's default.
const COSTS: std::ops::RangeInclusive<u32> = 4..=31;
const COST_DEFAULT: u32 = 10;

/// Options of authentication, named after etcd's flags.
#[derive(Clone, Debug)]
pub struct AuthOptions {
    /// `--auth-token`: `simple`, or `jwt,sign-method=…,pub-key=…,priv-key=…,ttl=…`.
    pub token: String,
    /// `--auth-token-ttl`: how long a simple token is valid without being used.
    pub token_ttl: Duration,
    /// `--bcrypt-cost`.
    pub bcrypt_cost: u32,
}

impl Default for AuthOptions {
    fn default() -> AuthOptions {
        AuthOptions { token: "simple".into(), token_ttl: Duration::from_secs(300), bcrypt_cost: COST_DEFAULT }
    }
}

/// The kind of tokens.
#[derive(Debug)]
pub(crate) enum Authority {
    Simple,
    Jwt(Box<Jwt>),
}

/// What the options lead to.
#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) authority: Authority,
    pub(crate) passwords: Passwords,
}

impl Settings {
    /// For a tenant. Its tokens are always simple ones, which are rows of its own state: a signed one would be valid in all tenants.
    pub(crate) fn for_tenant(&self, environment: &Surroundings) -> Settings {
        Settings { authority: Authority::Simple, passwords: self.passwords.sibling(environment) }
    }

    /// Reads the options.
    ///
    /// # Errors
    /// If `--auth-token` is invalid, or if its keys cannot be read.
    pub(crate) fn new(options: &AuthOptions, environment: &Surroundings) -> Result<Settings, StartError> {
        let wrong = |why: String| StartError::Configuration(format!("--auth-token={}: {why}", options.token));
        let authority = match options.token.split_once(',').unwrap_or((&options.token, "")) {
            ("simple", _) => Authority::Simple,
            ("jwt", settings) => Authority::Jwt(Box::new(Jwt::new(settings).map_err(wrong)?)),
            ("", _) => return Err(wrong("the token type is missing; use `simple` or `jwt,sign-method=…`".into())),
            (other, _) => return Err(wrong(format!("unknown token type `{other}`; use `simple` or `jwt,…`"))),
        };
        let cost = if COSTS.contains(&options.bcrypt_cost) {
            options.bcrypt_cost
        } else {
            tracing::warn!(
                given = options.bcrypt_cost,
                used = COST_DEFAULT,
                "--bcrypt-cost must be between 4 and 31; using the default"
            );
            COST_DEFAULT
        };
        Ok(Settings { authority, passwords: Passwords::new(cost, environment) })
    }
}

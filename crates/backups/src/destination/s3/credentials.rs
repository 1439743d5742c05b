//! Finds the credentials for the storage, in this order: in environment variables, in the credentials file, through a web
//! identity token, or at a container's credentials endpoint. The file comes before the token, unlike in some of Amazon's SDKs,
//! because Kubernetes can inject a token into a pod whose backups have always used a file.
//!
//! A service is asked only if the environment names it. In particular, the instance metadata service is never tried. No error
//! contains a secret.

use std::path::PathBuf;

use rusty_s3::Credentials;

use super::address::DestinationOptions;
use super::environment::{bare, variable};
use super::temporary::{Issuer, Temporary};
use crate::destination::error::CredentialsError;

/// Where the credentials come from.
#[derive(Debug)]
pub enum Provider {
    Variables,
    /// The file is read for every request, because another program may renew it.
    File,
    Temporary(Box<Temporary>),
}

impl Provider {
    /// Chooses the provider and checks its settings. It contacts no service.
    pub fn new(region: &str, options: &DestinationOptions) -> Result<Provider, CredentialsError> {
        if from_variables()?.is_some() {
            return Ok(Provider::Variables);
        }
        let Err(missing) = from_file() else { return Ok(Provider::File) };
        if let Some(issuer) = Issuer::of_web_identity(region, options)? {
            return Ok(Provider::Temporary(Box::new(Temporary::new(issuer))));
        }
        let issuer = Issuer::of_container(options)?.ok_or(missing)?;
        Ok(Provider::Temporary(Box::new(Temporary::new(issuer))))
    }

    /// The credentials that are valid now.
    pub fn current(&self) -> Result<Credentials, CredentialsError> {
        match self {
            Provider::Variables => from_variables()?.ok_or(CredentialsError::Missing { detail: String::new() }),
            Provider::File => from_file(),
            Provider::Temporary(temporary) => temporary.current(),
        }
    }

    /// The storage has rejected the credentials. Returns true if the next ones will be new.
    pub fn expire(&self) -> bool {
        let Provider::Temporary(temporary) = self else { return false };
        temporary.expire();
        true
    }
}

fn from_variables() -> Result<Option<Credentials>, CredentialsError> {
    match (variable("AWS_ACCESS_KEY_ID"), variable("AWS_SECRET_ACCESS_KEY")) {
        (Some(key), Some(secret)) => Ok(Some(credentials(key, secret, variable("AWS_SESSION_TOKEN")))),
        (None, None) => Ok(None),
        _ => Err(CredentialsError::Incomplete("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")),
    }
}

fn from_file() -> Result<Credentials, CredentialsError> {
    let missing = |detail: String| CredentialsError::Missing { detail };
    let at_home = || Some(PathBuf::from(variable("HOME")?).join(".aws/credentials"));
    let path = variable("AWS_SHARED_CREDENTIALS_FILE").map(PathBuf::from).or_else(at_home);
    let path = path.ok_or_else(|| missing(String::new()))?;
    let text = std::fs::read(&path).map_err(|error| missing(format!(" (cannot read {}: {error})", path.display())))?;
    let profile = variable("AWS_PROFILE").unwrap_or("default".to_owned());
    of_profile(&String::from_utf8_lossy(&text), &profile).ok_or_else(|| {
        missing(format!(" ({} has no aws_access_key_id and aws_secret_access_key under [{profile}])", path.display()))
    })
}

fn of_profile(file: &str, profile: &str) -> Option<Credentials> {
    let mut lines = file.trim_start_matches('\u{feff}').lines().map(str::trim);
    let title = |line: &str| Some(line.strip_prefix('[')?.split_once(']')?.0.trim().to_owned());
    lines.find(|line| title(line).is_some_and(|title| title.strip_prefix("profile ").unwrap_or(&title) == profile))?;
    let pairs: Vec<_> =
        lines.take_while(|line| title(line).is_none()).filter_map(|line| line.split_once('=')).collect();
    let value = |name: &str| {
        let (_, value) = pairs.iter().rfind(|(found, _)| found.trim().eq_ignore_ascii_case(name))?;
        Some(bare(value.split_whitespace().next()?).to_owned()) // a comment may follow
    };
    Some(credentials(value("aws_access_key_id")?, value("aws_secret_access_key")?, value("aws_session_token")))
}

pub fn credentials(key: String, secret: String, token: Option<String>) -> Credentials {
    match token {
        Some(token) => Credentials::new_with_token(key, secret, token),
        None => Credentials::new(key, secret),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_profile_is_found_in_a_file_as_editors_save_it() {
        let file = "\u{feff}[default]\r\naws_access_key_id=a\r\n# aws_access_key_id=old\r\naws_secret_access_key = b/= # new\r\n\
                    \r\n[ other ]\r\nAWS_ACCESS_KEY_ID = c\r\naws_secret_access_key=\"d\"\r\naws_session_token=e\r\n[empty]\r\n";
        let (first, other) = (of_profile(file, "default").unwrap(), of_profile(file, "other").unwrap());
        assert_eq!((first.key(), first.secret(), first.token()), ("a", "b/=", None));
        assert_eq!((other.key(), other.secret(), other.token()), ("c", "d", Some("e")));
        assert!(of_profile(file, "empty").is_none() && of_profile(file, "missing").is_none());
    }
}

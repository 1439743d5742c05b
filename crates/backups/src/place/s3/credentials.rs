//! Finds the keys for the storage: in variables, or in the credentials file. No service is ever asked for them, and no
//! error contains them.

use std::path::PathBuf;

use rusty_s3::Credentials;

/// The value of a variable, unless it is empty.
pub fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().map(|value| bare(&value).to_owned()).filter(|value| !value.is_empty())
}

fn bare(text: &str) -> &str {
    text.trim().trim_matches(['"', '\''])
}

/// The keys that are valid now.
pub fn find() -> Result<Credentials, String> {
    match (variable("AWS_ACCESS_KEY_ID"), variable("AWS_SECRET_ACCESS_KEY")) {
        (Some(key), Some(secret)) => return Ok(credentials(key, secret, variable("AWS_SESSION_TOKEN"))),
        (None, None) => {}
        _ => return Err("needs both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, but only one is set".to_owned()),
    }
    let missing = |why: String| {
        format!("needs keys: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE{why}")
    };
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

fn credentials(key: String, secret: String, token: Option<String>) -> Credentials {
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

//! Temporary credentials from a service, as pods on Kubernetes get them, and their renewal.
//!
//! With a *web identity token* (IAM roles for service accounts), a security token service exchanges the pod's token for
//! credentials. With *container credentials* (EKS Pod Identity, ECS), an agent on the node hands them out. The kubelet replaces
//! the token files regularly, so they are read for every request.

use std::io::Read as _;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use http::{HeaderValue, Method, Uri, header};
use kontiki_sync::{Mutex, MutexGuard};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use rusty_s3::Credentials;

use super::address::{DestinationOptions, amazon_endpoint, is_amazon};
use super::credentials::credentials;
use super::environment::variable;
use super::http::{Client, Request, Response};
use super::refusal::{self, element};
use crate::destination::error::CredentialsError;
use crate::time;

const TOKEN_FILE: &str = "AWS_WEB_IDENTITY_TOKEN_FILE";
const ROLE: &str = "AWS_ROLE_ARN";
const STS_ENDPOINT: &str = "AWS_ENDPOINT_URL_STS";
const FULL_URI: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
const RELATIVE_URI: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";

/// The agent of ECS, to which a relative URI refers.
const ECS_AGENT: Ipv4Addr = Ipv4Addr::new(169, 254, 170, 2);
/// The agents that may be asked without TLS, besides those on loopback: that of ECS, and that of EKS Pod Identity.
const AGENTS: [IpAddr; 3] = [
    IpAddr::V4(ECS_AGENT),
    IpAddr::V4(Ipv4Addr::new(169, 254, 170, 23)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x23)),
];

/// The errors with status 400 after which Amazon's token service should be asked again.
const TRANSIENT: [&str; 4] = ["Throttling", "ThrottlingException", "RequestLimitExceeded", "IDPCommunicationError"];
const TOKEN_BYTES_MAX: u64 = 1 << 20;
/// The shortest time between two renewals, unless the storage has rejected the credentials.
const RENEWAL_PAUSE: Duration = Duration::from_secs(1);
/// The time between two attempts after a renewal has failed, while the old credentials are still valid.
const RETRY_PAUSE: Duration = Duration::from_secs(10);
/// The lifetime of credentials that come without an expiry.
const DEFAULT_LIFETIME: Duration = Duration::from_secs(15 * 60);

/// A service that issues credentials.
#[derive(Debug)]
pub struct Issuer {
    url: Uri,
    client: Client,
    protocol: Protocol,
}

#[derive(Debug)]
enum Protocol {
    WebIdentity { token_file: String, role: Option<String>, session: String },
    Container,
}

/// Credentials, and when they end by the clock of their issuer.
struct Issued {
    credentials: Credentials,
    expiry: Option<String>,
}

impl Issuer {
    /// The security token service, if the environment has a web identity token.
    pub fn of_web_identity(region: &str, options: &DestinationOptions) -> Result<Option<Issuer>, CredentialsError> {
        let Some(token_file) = variable(TOKEN_FILE) else { return Ok(None) };
        read_token(&token_file)?;
        let role = variable(ROLE);
        let url = match variable(STS_ENDPOINT).or_else(|| variable("AWS_ENDPOINT_URL")) {
            Some(url) => url,
            // A token that is meant for another storage must not be sent to Amazon.
            None if !is_amazon(options) => return Err(CredentialsError::NoTokenService),
            // Other token services have a default role.
            None if role.is_none() => return Err(CredentialsError::Incomplete(TOKEN_FILE, ROLE)),
            None => amazon_endpoint("sts", region),
        };
        let session = variable("AWS_ROLE_SESSION_NAME").unwrap_or("kontiki".to_owned());
        let protocol = Protocol::WebIdentity { token_file, role, session };
        Issuer::new(parse_url(&url, STS_ENDPOINT)?, STS_ENDPOINT, protocol, options).map(Some)
    }

    /// The agent of a container, if the environment names one.
    pub fn of_container(options: &DestinationOptions) -> Result<Option<Issuer>, CredentialsError> {
        let Some((url, setting)) = container_url(variable(RELATIVE_URI), variable(FULL_URI))? else { return Ok(None) };
        container_token()?;
        Issuer::new(url, setting, Protocol::Container, options).map(Some)
    }

    fn new(
        url: Uri,
        setting: &'static str,
        protocol: Protocol,
        options: &DestinationOptions,
    ) -> Result<Issuer, CredentialsError> {
        // The CA of a private storage has not signed the certificates of Amazon.
        let is_public =
            url.host().is_some_and(|host| host.ends_with(".amazonaws.com") || host.ends_with(".amazonaws.com.cn"));
        let ca_file = Some(options.ca_file.trim()).filter(|path| !path.is_empty() && !is_public).map(PathBuf::from);
        let client = Client::new(url.scheme_str() == Some("https"), ca_file, "");
        // A container's agent is on its own machine, which a proxy cannot reach.
        let client =
            if matches!(protocol, Protocol::Container) { client } else { client.and_then(Client::through_proxy) };
        match client {
            Ok(client) => Ok(Issuer { url, client: client.named_by(setting), protocol }),
            Err(problem) => Err(CredentialsError::Issuer { issuer: setting.to_owned(), problem, may_pass: false }),
        }
    }

    fn failure(&self, problem: String, may_pass: bool) -> CredentialsError {
        let server = self.url.authority().map(ToString::to_string).unwrap_or_default();
        let issuer = match self.protocol {
            Protocol::WebIdentity { .. } => format!("the security token service at {server}"),
            Protocol::Container => format!("the credentials endpoint at {server}"),
        };
        CredentialsError::Issuer { issuer, problem, may_pass }
    }

    fn issue(&self) -> Result<(Credentials, Duration), CredentialsError> {
        let response = self.client.send(self.request()?).map_err(|problem| self.failure(problem, true))?;
        if !response.status.is_success() {
            // The message of a service may quote the token, so only its code is shown.
            let code = element(&response, "Code").filter(|code| is_error_code(code));
            let may_pass =
                refusal::may_pass(&response) || code.as_deref().is_some_and(|code| TRANSIENT.contains(&code));
            let code = code.map(|code| format!(" ({code})")).unwrap_or_default();
            return Err(self.failure(format!("the service responded with status {}{code}", response.status), may_pass));
        }
        let issued = match self.protocol {
            Protocol::WebIdentity { .. } => read_xml(&response),
            Protocol::Container => read_json(&response),
        };
        let issued = issued.ok_or_else(|| self.failure("the response contains no credentials".to_owned(), false))?;
        let expiry_ms = issued.expiry.and_then(|expiry| time::of_compact(expiry.trim()));
        let lifetime = expiry_ms.map(|expiry| Duration::from_millis(expiry.saturating_sub(time::now())));
        Ok((issued.credentials, lifetime.unwrap_or(DEFAULT_LIFETIME)))
    }

    fn request(&self) -> Result<Request, CredentialsError> {
        let Protocol::WebIdentity { token_file, role, session } = &self.protocol else {
            let mut request = Request::new(Method::GET, self.url.to_string());
            request.headers.extend(container_token()?.map(|token| (header::AUTHORIZATION, token)));
            return Ok(request);
        };
        let token = read_token(token_file)?;
        let mut form = "Action=AssumeRoleWithWebIdentity&Version=2011-06-15".to_owned();
        for (name, value) in
            [("RoleArn", role.as_ref()), ("RoleSessionName", Some(session)), ("WebIdentityToken", Some(&token))]
        {
            form.extend(value.map(|value| format!("&{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC))));
        }
        let mut request = Request { body: form.into(), ..Request::new(Method::POST, self.url.to_string()) };
        request.headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded"));
        Ok(request)
    }
}

fn is_error_code(code: &str) -> bool {
    code.len() <= 64 && code.chars().all(|character| character.is_ascii_alphabetic())
}

fn parse_url(text: &str, variable: &'static str) -> Result<Uri, CredentialsError> {
    let is_http = |url: &Uri| matches!(url.scheme_str(), Some("http" | "https"));
    let has_plain_host = |url: &Uri| url.authority().is_some_and(|authority| !authority.as_str().contains('@'));
    let url = text.parse().ok().filter(is_http).filter(has_plain_host);
    url.ok_or(CredentialsError::InvalidVariable {
        variable,
        problem: "must be an http or https URL without a user name",
    })
}

/// The URL of the agent, and the variable that has named it.
fn container_url(
    relative: Option<String>,
    full: Option<String>,
) -> Result<Option<(Uri, &'static str)>, CredentialsError> {
    if let Some(path) = relative {
        if !path.starts_with('/') {
            return Err(CredentialsError::InvalidVariable {
                variable: RELATIVE_URI,
                problem: "must begin with a slash",
            });
        }
        return Ok(Some((parse_url(&format!("http://{ECS_AGENT}{path}"), RELATIVE_URI)?, RELATIVE_URI)));
    }
    let Some(full) = full else { return Ok(None) };
    let url = parse_url(&full, FULL_URI)?;
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    let is_agent = |address: IpAddr| address.is_loopback() || AGENTS.contains(&address);
    let is_on_this_node = host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(is_agent);
    if url.scheme_str() != Some("https") && !is_on_this_node {
        let problem = "must use https, unless the host is a loopback address or the ECS or EKS agent";
        return Err(CredentialsError::InvalidVariable { variable: FULL_URI, problem });
    }
    Ok(Some((url, FULL_URI)))
}

fn container_token() -> Result<Option<HeaderValue>, CredentialsError> {
    const FILE: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";
    const VALUE: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN";
    let (token, variable) = match (variable(FILE), variable(VALUE)) {
        (Some(path), _) => (read_token(&path)?, FILE),
        (None, Some(token)) => (token, VALUE),
        (None, None) => return Ok(None),
    };
    let problem = "provides a token containing a line break or another control character";
    HeaderValue::from_str(&token).map(Some).map_err(|_| CredentialsError::InvalidVariable { variable, problem })
}

fn read_token(path: &str) -> Result<String, CredentialsError> {
    let unreadable = |problem: String| CredentialsError::TokenFile { path: path.to_owned(), problem };
    let mut bytes = Vec::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(TOKEN_BYTES_MAX).read_to_end(&mut bytes));
    read.map_err(|error| unreadable(error.to_string()))?;
    let token = kontiki_cli::settings::decode(&bytes).trim().to_owned();
    if token.is_empty() { Err(unreadable("the file is empty".to_owned())) } else { Ok(token) }
}

fn read_xml(response: &Response) -> Option<Issued> {
    let text = response.text();
    let document = roxmltree::Document::parse(text.trim_start()).ok()?;
    let field = |name: &str| {
        let node = document.descendants().find(|node| node.tag_name().name() == name)?;
        Some(node.text()?.trim().to_owned())
    };
    let credentials = credentials(field("AccessKeyId")?, field("SecretAccessKey")?, field("SessionToken"));
    Some(Issued { credentials, expiry: field("Expiration") })
}

fn read_json(response: &Response) -> Option<Issued> {
    let document: serde_json::Value = serde_json::from_slice(&response.body).ok()?;
    let field = |name: &str| Some(document.get(name)?.as_str()?.to_owned()).filter(|text| !text.is_empty());
    let credentials = credentials(field("AccessKeyId")?, field("SecretAccessKey")?, field("Token"));
    Some(Issued { credentials, expiry: field("Expiration") })
}

/// Keeps the credentials of an issuer, and renews them halfway through their lifetime.
#[derive(Debug)]
pub struct Temporary {
    issuer: Issuer,
    cached: Mutex<Option<Cached>>,
}

struct Cached {
    credentials: Credentials,
    renew_at: Instant,
    valid_until: Instant,
}

impl std::fmt::Debug for Cached {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Cached").field("valid_until", &self.valid_until).finish_non_exhaustive()
    }
}

impl Temporary {
    pub fn new(issuer: Issuer) -> Temporary {
        Temporary { issuer, cached: Mutex::default() }
    }

    fn cached(&self) -> MutexGuard<'_, Option<Cached>> {
        self.cached.lock()
    }

    pub fn current(&self) -> Result<Credentials, CredentialsError> {
        // The lock is held during a renewal, so that concurrent uploads ask the issuer only once.
        let mut cached = self.cached();
        if let Some(fresh) = cached.as_ref().filter(|cached| Instant::now() < cached.renew_at) {
            return Ok(fresh.credentials.clone());
        }
        let issued = self.issuer.issue();
        let now = Instant::now();
        match (issued, cached.as_mut()) {
            (Ok((credentials, lifetime)), _) => {
                let renew_at = now + (lifetime / 2).max(RENEWAL_PAUSE);
                *cached = Some(Cached { credentials: credentials.clone(), renew_at, valid_until: now + lifetime });
                Ok(credentials)
            }
            // An outage of the issuer does no harm until the old credentials end.
            (Err(_), Some(old)) if now < old.valid_until => {
                old.renew_at = old.valid_until.min(now + RETRY_PAUSE);
                Ok(old.credentials.clone())
            }
            (Err(error), _) => Err(error),
        }
    }

    pub fn expire(&self) {
        *self.cached() = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_token_travels_unencrypted_only_within_the_node() {
        let is_accepted = |url: &str| container_url(None, Some(url.to_owned())).is_ok();
        for url in ["http://127.0.0.1:80/a", "http://localhost/a", "http://[::1]/a", "https://example.org/a"] {
            assert!(is_accepted(url), "{url}");
        }
        for agent in AGENTS {
            assert!(is_accepted(&format!("http://{}/a", std::net::SocketAddr::new(agent, 80))), "{agent}");
        }
        for url in ["http://example.org/a", "http://192.0.2.1/a", "http://127.0.0.1@example.org/", "file:///a", "/a"] {
            assert!(!is_accepted(url), "{url}");
        }
    }

    #[test]
    fn a_relative_uri_cannot_name_another_host() {
        let url = |path: &str| container_url(Some(path.to_owned()), None).map(|found| found.unwrap().0);
        assert_eq!(url("/v2/credentials/1").unwrap().host(), Some(ECS_AGENT.to_string().as_str()));
        assert!(url("@example.org/").is_err() && url(".example.org/").is_err());
    }
}

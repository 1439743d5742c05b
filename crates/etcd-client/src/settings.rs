//! The flags that all commands have. Each can also be set by a variable: `ETCDCTL_` and its name.
//!
//! If a flag is given twice, the last one counts, as in etcdctl. Only `--endpoints` adds up.

use std::time::Duration;

use clap::Args;
use clap::builder::BoolishValueParser;
use kontiki_cli::Failure;
use kontiki_cli::goflags;

use super::endpoints;
use super::names::Names;
use super::variables::{size, variable};

// The flags of the command line. (This is not a doc comment, because clap would print it as the description of `ctl`.)
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Global options")]
pub struct Settings {
    /// Client endpoints of the members, separated by commas: host:port, http://…, https://… or unix://PATH
    #[arg(long, global = true, env = variable("ETCDCTL_ENDPOINTS"), default_value = "127.0.0.1:2379", value_delimiter = ',', value_parser = endpoint)]
    pub endpoints: Vec<String>,
    /// Send requests to this tenant instead of the default tenant
    #[arg(long, global = true, value_name = "NAME", value_parser = tenant)]
    pub tenant: Option<String>,
    /// Output format: simple, fields, json, protobuf or table
    #[arg(short, long, global = true, env = variable("ETCDCTL_WRITE_OUT"), default_value = "simple", value_name = "FORMAT")]
    pub write_out: String,
    /// Print keys and values as hexadecimal bytes
    #[arg(long, global = true, env = variable("ETCDCTL_HEX"))]
    pub hex: bool,
    /// Timeout for connecting to an endpoint, such as 2s or 500ms. 0 uses the value of --command-timeout
    #[arg(long, global = true, env = variable("ETCDCTL_DIAL_TIMEOUT"), default_value = "2s", value_parser = goflags::duration)]
    pub dial_timeout: Duration,
    /// Timeout for each request, such as 5s or 1m
    #[arg(long, global = true, env = variable("ETCDCTL_COMMAND_TIMEOUT"), default_value = "5s", value_parser = goflags::duration)]
    pub command_timeout: Duration,
    /// Send a keepalive ping after this much time without traffic. Values below 10s are raised to 10s
    #[arg(long, global = true, env = variable("ETCDCTL_KEEPALIVE_TIME"), default_value = "2s", value_parser = goflags::duration)]
    pub keepalive_time: Duration,
    /// Close the connection if a keepalive ping is not acknowledged within this time
    #[arg(long, global = true, env = variable("ETCDCTL_KEEPALIVE_TIMEOUT"), default_value = "6s", value_parser = goflags::duration)]
    pub keepalive_timeout: Duration,
    /// Maximum size of a request, such as 2MiB. 0 applies only the server's limit
    #[arg(long, global = true, env = variable("ETCDCTL_MAX_REQUEST_BYTES"), default_value_t = 0, hide_default_value = true, value_name = "SIZE", value_parser = size)]
    pub max_request_bytes: usize,
    /// Maximum size of a response, such as 64MiB. 0 means no limit
    #[arg(long, global = true, env = variable("ETCDCTL_MAX_RECV_BYTES"), default_value_t = 0, hide_default_value = true, value_name = "SIZE", value_parser = size)]
    pub max_recv_bytes: usize,
    #[command(flatten)]
    pub login: Login,
    #[command(flatten)]
    pub tls: TlsSettings,
    /// Discover the endpoints from the DNS SRV records of this domain
    #[arg(short = 'd', long, global = true, env = variable("ETCDCTL_DISCOVERY_SRV"), value_name = "DOMAIN")]
    discovery_srv: Option<String>,
    /// Suffix of the SRV service name, which selects a cluster if the domain has records for several
    #[arg(long, global = true, env = variable("ETCDCTL_DISCOVERY_SRV_NAME"), value_name = "NAME")]
    discovery_srv_name: Option<String>,
    /// Accept endpoints without TLS from --discovery-srv. If false, every endpoint must present a certificate for the
    /// domain
    #[arg(long, global = true, env = variable("ETCDCTL_INSECURE_DISCOVERY"), default_value = "true", num_args = 0..=1,
        require_equals = true, default_missing_value = "true", value_parser = BoolishValueParser::new(),
        action = clap::ArgAction::Set, value_name = "BOOL", hide_possible_values = true)]
    insecure_discovery: bool,
    // Accepted because scripts use it. It has no effect.
    #[arg(long, global = true, hide = true, env = variable("ETCDCTL_DEBUG"))]
    debug: bool,
    // `--config-file` supplies this.
    #[arg(long, global = true, hide = true)]
    pub local_token_file: Option<std::path::PathBuf>,
    /// Names of these flags in the current command.
    #[arg(skip)]
    pub names: Names,
}

// The user for the login.
#[derive(Args, Clone, Debug, Default)]
pub struct Login {
    /// User to authenticate as: name or name:password. Prompts for the password if none is given
    #[arg(long, global = true, env = variable("ETCDCTL_USER"), hide_env_values = true)]
    pub user: Option<String>,
    /// Password for --user
    #[arg(long, global = true, env = variable("ETCDCTL_PASSWORD"), hide_env_values = true)]
    pub password: Option<String>,
    /// Authentication token (JWT) to send instead of a user name and password
    #[arg(long, global = true, env = variable("ETCDCTL_AUTH_JWT_TOKEN"), hide_env_values = true)]
    pub auth_jwt_token: Option<String>,
}

impl Login {
    /// The user and, if known, the password. None without a user.
    pub fn given(&self) -> Option<(&str, Option<&str>)> {
        let user = bare(&self.user)?;
        match (bare(&self.password), user.split_once(':')) {
            (Some(password), _) => Some((user, Some(password))),
            (None, Some((name, password))) => Some((name, Some(password))),
            (None, None) => Some((user, None)),
        }
    }
}

/// A name or a password, if there is one. Values from files and from Kubernetes often end with an unwanted line break,
/// which is removed.
fn bare(text: &Option<String>) -> Option<&str> {
    text.as_deref().map(|text| text.trim_end_matches(['\r', '\n'])).filter(|text| !text.is_empty())
}

// How the connection is secured.
#[derive(Args, Clone, Debug)]
pub struct TlsSettings {
    /// CA bundle for verifying the server's certificate [default: the system's trust store]
    #[arg(long, global = true, env = variable("ETCDCTL_CACERT"), value_name = "FILE")]
    pub cacert: Option<String>,
    /// Client certificate for mutual TLS (mTLS)
    #[arg(long, global = true, env = variable("ETCDCTL_CERT"), value_name = "FILE")]
    pub cert: Option<String>,
    /// Private key of the client certificate
    #[arg(long, global = true, env = variable("ETCDCTL_KEY"), value_name = "FILE")]
    pub key: Option<String>,
    /// Use plaintext for endpoints without an http:// or https:// scheme, unless --cacert, --cert or --key is set
    #[arg(long, global = true, env = variable("ETCDCTL_INSECURE_TRANSPORT"), default_value = "true", num_args = 0..=1,
        require_equals = true, default_missing_value = "true", value_parser = BoolishValueParser::new(),
        action = clap::ArgAction::Set, value_name = "BOOL", hide_possible_values = true)]
    pub insecure_transport: bool,
    /// Do not verify the server's certificate (insecure; for testing only)
    #[arg(long, global = true, env = variable("ETCDCTL_INSECURE_SKIP_TLS_VERIFY"))]
    pub insecure_skip_tls_verify: bool,
}

impl Default for TlsSettings {
    fn default() -> TlsSettings {
        TlsSettings { cacert: None, cert: None, key: None, insecure_transport: true, insecure_skip_tls_verify: false }
    }
}

/// An endpoint of a list, without spaces and quotes around it, which people and templates sometimes leave there.
pub fn endpoint(text: &str) -> Result<String, std::convert::Infallible> {
    Ok(text.trim_matches(|c: char| c.is_whitespace() || c == '"' || c == '\'').to_string())
}

/// The name of a tenant. An empty variable in a script must not mean the default one.
pub fn tenant(text: &str) -> Result<String, String> {
    kontiki_store::tenants::check_name(text.trim()).map(|()| text.trim().to_owned()).map_err(|error| error.to_string())
}

impl Settings {
    /// Only root and the member's own user can read it. It is read for each connection, because it changes at a restart.
    pub(crate) fn local_token(&self, endpoint: &str) -> Option<String> {
        // Some commands go on to the other members.
        let file = self.local_token_file.as_ref().filter(|_| self.endpoints.iter().any(|own| own == endpoint))?;
        let token = std::fs::read_to_string(file).ok()?;
        token.bytes().all(|byte| byte.is_ascii_hexdigit()).then_some(token)
    }

    /// What the paths of all requests begin with.
    pub fn path_prefix(&self) -> String {
        self.tenant.as_ref().map(|name| format!("/tenants/{name}/etcd")).unwrap_or_default()
    }

    /// For commands that work on files, which would otherwise use those of the default tenant.
    pub fn refuse_tenant(&self) -> Result<(), Failure> {
        let Some(name) = &self.tenant else { return Ok(()) };
        Err(Failure::arguments(format!(
            "--tenant requires a running cluster, but this command operates on local files. To restore a tenant, use \
             `kontiki tenant restore {name}`"
        )))
    }

    /// Replaces the endpoints by those in the SRV records of `--discovery-srv`, if that is given and has usable ones.
    pub async fn discover(&mut self) -> Result<(), Failure> {
        let Some(domain) = self.discovery_srv.as_deref().filter(|domain| !domain.is_empty()) else { return Ok(()) };
        let found = endpoints::find(domain, self.discovery_srv_name.as_deref().unwrap_or_default()).await;
        let mut endpoints =
            found.map_err(|problem| Failure::connection(format!("--discovery-srv={domain}: {problem}")))?;
        if !self.insecure_discovery {
            endpoints.retain(|endpoint| {
                let insecure = endpoint.starts_with("http://");
                if insecure {
                    eprintln!("ignoring discovered insecure endpoint {endpoint:?}");
                }
                !insecure
            });
        }
        if !endpoints.is_empty() {
            self.endpoints = endpoints;
            self.local_token_file = None;
        }
        Ok(())
    }

    /// The domain that certificates must contain instead of the endpoint's host. As in etcdctl, this applies to
    /// endpoints that were found by DNS and must use TLS (`--insecure-discovery=false`).
    pub fn server_name(&self) -> Option<String> {
        let domain = self.discovery_srv.as_deref()?.trim_end_matches('.');
        (!self.insecure_discovery && !domain.is_empty()).then(|| domain.to_owned())
    }

    /// Settings for a cluster that other flags describe.
    pub fn of(endpoints: Vec<String>, login: Login, tls: TlsSettings, command_timeout: Duration) -> Settings {
        Settings {
            endpoints,
            tenant: None,
            write_out: "simple".into(),
            hex: false,
            dial_timeout: Duration::from_secs(5),
            command_timeout,
            keepalive_time: Duration::from_secs(10),
            keepalive_timeout: Duration::from_secs(6),
            max_request_bytes: 0,
            max_recv_bytes: 0,
            login,
            tls,
            discovery_srv: None,
            discovery_srv_name: None,
            insecure_discovery: true,
            debug: false,
            local_token_file: None,
            names: Names::Ctl,
        }
    }

    /// The same settings for the destination of `make-mirror`, with its own user and certificates.
    pub fn toward(&self, endpoints: Vec<String>, login: Login, tls: TlsSettings) -> Settings {
        Settings {
            endpoints,
            tenant: None,
            login,
            tls,
            discovery_srv: None,
            local_token_file: None,
            names: Names::Destination,
            ..self.clone()
        }
    }

    /// The same settings, with other names of the flags in messages.
    pub fn named(self, names: Names) -> Settings {
        Settings { names, ..self }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        settings: Settings,
    }

    #[test]
    fn certificates_of_discovered_endpoints_are_for_the_domain_where_tls_is_demanded() {
        let settings = |words: &[&str]| Line::parse_from(["ctl"].iter().chain(words)).settings;
        assert_eq!(settings(&["--insecure-discovery=false"]).server_name(), None);
        assert_eq!(settings(&["--discovery-srv=example.org"]).server_name(), None);
        let secure = settings(&["--discovery-srv=example.org.", "--insecure-discovery=false"]);
        assert_eq!(secure.server_name().as_deref(), Some("example.org"));
        let destination = secure.toward(Vec::new(), Login::default(), TlsSettings::default());
        assert_eq!(destination.server_name(), None, "its endpoints are named by hand");
    }
}

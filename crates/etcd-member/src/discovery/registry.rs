//! A registry of members in another cluster, with the keys of etcd's discovery service: a person writes the number of
//! members of the new cluster, and each member adds its name and peer URLs. The first members, up to this number, are
//! the cluster.
//!
//! ```text
//! /_etcd/registry/TOKEN/_config/size      3
//! /_etcd/registry/TOKEN/members/ID        infra1=http://10.0.1.10:2380
//! ```

use std::time::Duration;

use kontiki_api::kv::KeyValue;
use kontiki_api::rpc::{PutRequest, RangeRequest};
use kontiki_cli::Failure;
use kontiki_cli::url::Url;
use kontiki_etcd_client::Context;
use kontiki_etcd_client::keys::prefix_end;
use kontiki_etcd_client::names::Names;
use kontiki_etcd_client::settings::{Login, Settings as Connection, TlsSettings};
use kontiki_store::member_id;
use tokio::time::sleep;

use super::DiscoveryError;
use crate::flags::{ConfigError, Settings, value_error};

/// The time between two looks at the list of members.
const LOOK_AGAIN: Duration = Duration::from_secs(1);
/// If the registry does not answer, the time until the next request doubles, up to this.
const TIMEOUT_MAX: Duration = Duration::from_secs(32);

/// The address of the registry, and the name of the new cluster there.
#[derive(Clone, Debug)]
pub struct Registry {
    token: String,
    connection: Connection,
}

impl Registry {
    /// Reads the flags. Returns none if they name no registry.
    pub fn settle(settings: &Settings) -> Result<Option<Registry>, ConfigError> {
        let (token, endpoints) = (settings.text("discovery-token"), settings.list("discovery-endpoints"));
        if token.is_empty() && endpoints.is_empty() {
            return Ok(None);
        }
        if token.is_empty() {
            return Err(value_error("discovery-token", "is required when --discovery-endpoints is set"));
        }
        if endpoints.iter().all(|endpoint| endpoint.trim().is_empty()) {
            return Err(value_error("discovery-endpoints", "is required when --discovery-token is set"));
        }
        let text = |flag| Some(settings.text(flag).to_owned()).filter(|text| !text.is_empty());
        let mut login =
            Login { user: text("discovery-user"), password: text("discovery-password"), auth_jwt_token: None };
        if login.given().is_some_and(|(_, password)| password.is_none()) {
            login.user = None; // as in etcd: there is nobody who could type a password
        }
        let tls = TlsSettings {
            cacert: text("discovery-cacert"),
            cert: text("discovery-cert"),
            key: text("discovery-key"),
            insecure_transport: settings.switch("discovery-insecure-transport"),
            insecure_skip_tls_verify: settings.switch("discovery-insecure-skip-tls-verify"),
        };
        let request_timeout = settings.duration("discovery-request-timeout");
        let mut connection = Connection::of(endpoints.to_vec(), login, tls, request_timeout).named(Names::Registry);
        connection.dial_timeout = settings.duration("discovery-dial-timeout");
        connection.keepalive_time = settings.duration("discovery-keepalive-time");
        connection.keepalive_timeout = settings.duration("discovery-keepalive-timeout");
        Ok(Some(Registry { token: token.to_owned(), connection }))
    }

    /// The name of the new cluster in the registry.
    pub fn token(&self) -> &str {
        &self.token
    }

    /// Registers this member, and waits until all members are registered.
    pub async fn join(&self, name: &str, advertise_peer: &[Url]) -> Result<String, DiscoveryError> {
        let context = Context::new(self.connection.clone()).map_err(|failure| self.fail(failure.in_one_line()))?;
        let size = self.size(&context).await?;
        let urls: Vec<String> = advertise_peer.iter().map(ToString::to_string).collect();
        let key = self.key(&format!("members/{:x}", member_id(&urls, &self.token)));
        self.members(&context, size, &key).await?; // a member that is too late must not register

        let value = urls.iter().map(|url| format!("{name}={url}")).collect::<Vec<_>>().join(",");
        let put = PutRequest { key: key.clone().into(), value: value.into(), ..PutRequest::default() };
        persist(|| context.write(async |connection| connection.kv().put(put.clone()).await)).await;
        let mut told = 0;
        loop {
            let members = self.members(&context, size, &key).await?;
            if members.len() == size {
                return Ok(members.join(","));
            }
            if told != members.len() {
                told = members.len();
                tracing::info!(token = self.token, found = told, size, "waiting for other members to register");
            }
            sleep(LOOK_AGAIN).await;
        }
    }

    fn key(&self, name: &str) -> String {
        format!("/_etcd/registry/{}/{name}", self.token)
    }

    fn fail(&self, problem: String) -> DiscoveryError {
        DiscoveryError::Registry { token: self.token.clone(), problem }
    }

    /// The number of members that the cluster will have.
    async fn size(&self, context: &Context) -> Result<usize, DiscoveryError> {
        let key = self.key("_config/size");
        match persist(|| read(context, &key, false)).await.first() {
            Some(found) => size(&found.value).map_err(|problem| self.fail(format!("{key} {problem}"))),
            None => Err(self.fail(format!(
                "no cluster size is registered for this discovery token; write the expected number of members to the \
                 key {key} in the discovery service"
            ))),
        }
    }

    /// The members that registered first, at most `size`. If they are complete and the one with the key `own` is
    /// missing, that is an error.
    async fn members(&self, context: &Context, size: usize, own: &str) -> Result<Vec<String>, DiscoveryError> {
        let prefix = self.key("members/");
        let mut members = persist(|| read(context, &prefix, true)).await;
        members.retain(|kv| kv.value.contains(&b'=')); // as in etcd: other keys may be there too
        members.sort_by_key(|kv| kv.create_revision);
        members.truncate(size);
        if members.len() == size && members.iter().all(|kv| kv.key != own.as_bytes()) {
            let problem =
                format!("all {size} initial members have already registered, and this member is not one of them");
            let advice = "add this member with `kontiki ctl member add`, or use a different token";
            return Err(self.fail(format!("{problem}; {advice}")));
        }
        Ok(members.iter().map(|kv| String::from_utf8_lossy(&kv.value).trim().to_owned()).collect())
    }
}

fn size(text: &[u8]) -> Result<usize, String> {
    let text = String::from_utf8_lossy(text);
    match text.trim().parse() {
        Ok(size) if size > 0 => Ok(size),
        _ => Err(format!("has the value {text:?}, but must contain the cluster size as a positive integer")),
    }
}

async fn read(context: &Context, key: &str, prefix: bool) -> Result<Vec<KeyValue>, Failure> {
    let range_end = if prefix { prefix_end(key.as_bytes()) } else { Default::default() };
    let request = RangeRequest { key: key.to_owned().into(), range_end, ..RangeRequest::default() };
    let answer = context.read(async |connection| connection.kv().range(request.clone()).await).await?;
    Ok(answer.into_inner().kvs)
}

/// Repeats a request until there is an answer.
async fn persist<T, F: Future<Output = Result<T, Failure>>>(ask: impl Fn() -> F) -> T {
    let mut time_limit = LOOK_AGAIN;
    loop {
        match ask().await {
            Ok(answer) => return answer,
            Err(failure) => {
                let problem = failure.in_one_line();
                tracing::warn!(
                    again_in_s = time_limit.as_secs(),
                    "request to the discovery service failed; retrying: {problem}"
                );
                sleep(time_limit).await;
                time_limit = (time_limit * 2).min(TIMEOUT_MAX);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::flags::{Request, read};
    use kontiki_etcd_client::messages::Refusal;
    use kontiki_etcd_client::trouble::advice;

    fn registry(words: &[&str]) -> Registry {
        let words = ["--discovery-token=t"].iter().chain(words).map(|word| (*word).to_owned());
        let Request::Serve(settings) = read(&words.collect::<Vec<_>>(), &[]).unwrap() else {
            panic!("expected to serve")
        };
        Registry::settle(&settings).unwrap().unwrap()
    }

    #[tokio::test]
    async fn messages_name_the_flags_of_a_server() {
        let connection = registry(&["--discovery-endpoints=http://root:pw@h:1"]).connection;
        let names = connection.names;
        let failure = Context::new(connection).unwrap().connect(0).await.err().unwrap().in_one_line();
        assert!(failure.ends_with("authenticate with --discovery-user instead"), "{failure}");
        let advice = advice(Refusal::WrongPassword, names).unwrap();
        assert_eq!(advice, "Check --discovery-user and --discovery-password.");
        let connection = registry(&["--discovery-endpoints=h:1", "--discovery-cacert=/no/such"]).connection;
        let failure = Context::new(connection).err().unwrap().to_string();
        assert!(failure.contains("--discovery-cacert: /no/such"), "{failure}");
    }

    #[test]
    fn a_server_asks_nobody_for_a_password() {
        let given = |words: &[&str]| registry(words).connection.login.given().map(|(name, _)| name.to_owned());
        assert_eq!(given(&["--discovery-endpoints=h:1", "--discovery-user=root"]), None);
        assert_eq!(given(&["--discovery-endpoints=h:1", "--discovery-user=root:pw"]).unwrap(), "root");
    }

    #[test]
    fn a_cluster_has_at_least_one_member() {
        assert_eq!(size(b" 3\n"), Ok(3));
        for nonsense in ["", "0", "-1", "three", "99999999999999999999"] {
            assert!(size(nonsense.as_bytes()).unwrap_err().contains(&format!("{nonsense:?}")));
        }
    }
}

//! Asks a cluster about its tenants, and makes a tenant of a snapshot. `kontiki tenant` and `kontiki import` use this.

mod activity;
pub mod show;
pub mod upload;

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kontiki_cli::Failure;
use kontiki_etcd_client::Context;
use kontiki_etcd_client::http::{self, Body, Method, Request};
use kontiki_history::History;
use serde_json::Value;

/// The status of a tenant that does not exist.
const NOT_FOUND: u16 = 404;
/// The error of a password change for a user that does not exist.
const USER_NOT_FOUND: &str = "etcdserver: user name not found";
/// A member gives up after about seven seconds, and then says why.
const TIMEOUT_MIN: Duration = Duration::from_secs(20);

/// The requests below `/tenants` at one member.
pub struct Admin {
    pub context: Context,
    endpoint: String,
}

impl Admin {
    /// Chooses the first member that responds.
    pub async fn connect(context: Context) -> Result<Admin, Failure> {
        let connected = context.connect(0).await;
        let first = connected.as_ref().ok().map(|connection| connection.endpoint.clone());
        // With --listen-client-http-urls, HTTP has other ports than gRPC.
        for endpoint in first.into_iter().chain(context.settings.endpoints.clone()) {
            let version = context.http(&endpoint, Request::get("/version", context.settings.command_timeout)).await;
            // A refusal of the certificate is an answer too, which the next request shows.
            let is_refusal = |body: &str| serde_json::from_str::<Value>(body).is_ok_and(|it| it["message"].is_string());
            if version.is_ok_and(|response| response.status == 200 || is_refusal(&response.body)) {
                return Ok(Admin { context, endpoint });
            }
        }
        connected?;
        Err(Failure::connection(
            "no endpoint serves the HTTP API. If the members use --listen-client-http-urls, add one of those URLs \
             to the endpoints",
        ))
    }

    /// Changes the settings of a tenant. With an ID, the member refuses if the name has passed to another tenant.
    pub async fn set(&self, name: &str, id: Option<u64>, change: Value) -> Result<Value, Failure> {
        let body = http::whole(change.to_string().into());
        let timeout = self.context.settings.command_timeout.max(TIMEOUT_MIN);
        let answer = self.send(Method::PATCH, &format!("/{name}"), id, body, timeout).await?;
        answer.map_err(|(_, message)| Failure::error(message))
    }

    /// Sends a request with a body in JSON.
    pub async fn ask(&self, method: Method, path: &str, body: &Value) -> Result<Value, Failure> {
        let body = if body.is_null() { http::empty() } else { http::whole(body.to_string().into()) };
        let timeout = self.context.settings.command_timeout.max(TIMEOUT_MIN);
        self.send(method, path, None, body, timeout).await?.map_err(|(_, message)| Failure::error(message))
    }

    /// All tenants, as one member knows them.
    pub async fn list(&self) -> Result<Value, Failure> {
        self.ask(Method::GET, "", &Value::Null).await
    }

    /// The tenant that is served under this name.
    pub async fn find(&self, name: &str) -> Result<Option<Value>, Failure> {
        match self.send(Method::GET, &format!("/{name}"), None, http::empty(), TIMEOUT_MIN).await? {
            Ok(tenant) => Ok(Some(tenant)),
            Err((NOT_FOUND, _)) => Ok(None),
            Err((_, message)) => Err(Failure::error(message)),
        }
    }

    /// What the member knows of the history of the tenant with this name and ID. It is empty if the member's release has no
    /// timelines, or the name has passed to another tenant.
    pub async fn history(&self, name: &str, id: u64) -> Result<History, Failure> {
        let answer = match self.send(Method::GET, &format!("/{name}/history"), None, http::empty(), TIMEOUT_MIN).await?
        {
            Ok(answer) if answer["id"] == format!("{id:x}") => answer,
            Ok(_) | Err((NOT_FOUND, _)) => return Ok(History::default()),
            Err((_, message)) => return Err(Failure::error(message)),
        };
        let bytes = answer["timelines"].as_str().and_then(|text| STANDARD.decode(text).ok());
        let history = bytes.and_then(|bytes| History::decode(&bytes));
        history.ok_or_else(|| {
            Failure::error(format!("{} sent an invalid timeline history for tenant {name}", self.endpoint))
        })
    }

    /// Logs in, if the command has credentials.
    async fn token(&self) -> Result<Option<String>, Failure> {
        let login = &self.context.settings.login;
        let has_login = login.given().is_some() || login.auth_jwt_token.is_some();
        Ok(if has_login { self.context.connect(0).await?.token() } else { None })
    }

    /// The answer, or the status and the message of a refusal. `tenant_id` is the tenant that must have the name in `path`.
    async fn send(
        &self,
        method: Method,
        path: &str,
        tenant_id: Option<u64>,
        body: Body,
        timeout: Duration,
    ) -> Result<Result<Value, (u16, String)>, Failure> {
        // A token of an earlier request may have expired while a snapshot was converted.
        let token = self.token().await?;
        let changes = method != Method::GET;
        let sets_root_password = method == Method::PUT && path.ends_with("/root");
        let path = format!("/tenants{path}");
        let tag = tenant_id.map(|id| format!("\"{id:x}\""));
        let request = Request { method, path: &path, token: token.as_deref(), if_match: tag.as_deref(), timeout };
        let response = self.context.http_with(&self.endpoint, request, body).await.map_err(|problem| {
            let advice =
                changes.then(|| "The change may still have been applied: check with `kontiki tenant list`".to_owned());
            Failure::connection(format!("{}: {problem}", self.endpoint)).advising(advice)
        })?;
        let Ok(answer) = serde_json::from_str::<Value>(&response.body) else {
            return Err(Failure::error(format!(
                "{} does not serve the tenant API (/tenants). Either the server is etcd or an older version of \
                 Kontiki, or the address or client certificate belongs to a tenant",
                self.endpoint
            )));
        };
        let message = answer["message"].as_str().unwrap_or(&response.body).trim_start_matches("kontiki: ").to_owned();
        match response.status {
            200 => Ok(Ok(answer)),
            400..=403 if message == USER_NOT_FOUND && sets_root_password => {
                Err(Failure::error(message).advising(Some(
                    "The tenant has no root user. Create one with `kontiki ctl --tenant NAME user add root`".to_owned(),
                )))
            }
            400..=403 if message.starts_with("etcdserver: ") => Err(Failure::error(message).advising(Some(
                "Managing tenants requires the root role: authenticate as a user with that role".to_owned(),
            ))),
            503 | 504 if message.starts_with("etcdserver: ") => Err(Failure::error(message).advising(Some(
                "This operation requires a quorum. Run `kontiki ctl status` to check the health of the cluster"
                    .to_owned(),
            ))),
            status => Ok(Err((status, message))),
        }
    }
}

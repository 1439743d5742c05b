//! `/tenants`: creates, shows, changes and deletes tenants, for the administrators of the cluster. `docs/etcd/tenants.md` lists the
//! requests. Errors look like those of the gateway.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{Method, Request, Response, StatusCode, header};
use kontiki_code_size::ColdSort;
use kontiki_kv::Member;
use kontiki_rpc_server::Body;
use kontiki_store::ChangeAuth;
use kontiki_store::tenants::{Change, Host, Record, Replace, RestoreTerms, State, TenantError, Which, check_name};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tonic::Status;

use super::responses::json as json_response;
use super::{certificates, gateway, gateway_error, health, tenant_activity};
use crate::access;
use crate::arrival::CommonName;
use crate::errors;
use crate::observe::Operation;
use crate::shared::Server;
use crate::shared::tenant::{name_urls, port_urls};
use crate::tenant_names::CERTIFICATE_PREFIX;

/// How long a deleted tenant is kept unless the request says otherwise.
const KEEP_DEFAULT: Duration = Duration::from_secs(7 * 24 * 3_600);
const BODY_BYTES_MAX: usize = 64 << 10;
/// The limit for saved settings, which can name every tenant of a cluster.
const SETTINGS_BYTES_MAX: usize = 64 << 20;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Undeletion {
    name: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Login {
    password: String,
}

/// The parameters in a query.
#[derive(Default)]
struct Query {
    keep_seconds: Option<u64>,
    bump_revision: u64,
    replace: bool,
    allow_other_tenant: bool,
    /// The length of the settings that precede the snapshot in the body.
    settings_bytes: usize,
    which: Option<Which>,
}

impl Query {
    /// A misspelled parameter must not be ignored: it may be the one that keeps the data.
    fn read(query: &str) -> Result<Query, Status> {
        let mut read = Query::default();
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let wrong = || {
                Status::invalid_argument(format!(
                    "invalid query parameter {pair:?}: expected keep_seconds=N, bump_revision=N, replace=true, \
                     allow_other_tenant=true, settings_bytes=N or \
                     which=served|deleted|all"
                ))
            };
            match pair.split_once('=').ok_or_else(wrong)? {
                ("keep_seconds", seconds) => read.keep_seconds = Some(seconds.parse().map_err(|_| wrong())?),
                ("bump_revision", by) => {
                    read.bump_revision = by.parse().map_err(|_| wrong())?;
                    if read.bump_revision >= 1 << 60 {
                        return Err(Status::invalid_argument("the revision bump must be less than 2^60"));
                    }
                }
                ("replace", switch) => read.replace = switch.parse().map_err(|_| wrong())?,
                ("allow_other_tenant", switch) => read.allow_other_tenant = switch.parse().map_err(|_| wrong())?,
                ("settings_bytes", bytes) => {
                    read.settings_bytes =
                        bytes.parse().ok().filter(|bytes| *bytes <= SETTINGS_BYTES_MAX).ok_or_else(wrong)?;
                }
                ("which", "served") => read.which = Some(Which::Served),
                ("which", "deleted") => read.which = Some(Which::Deleted),
                ("which", "all") => read.which = Some(Which::All),
                _ => return Err(wrong()),
            }
        }
        Ok(read)
    }

    /// Whoever gives a time may want to end that of a deleted tenant, and must not destroy its successor instead.
    fn which(&self) -> Which {
        self.which.unwrap_or(if self.keep_seconds.is_some() { Which::Only } else { Which::Latest })
    }

    fn keep(&self) -> Duration {
        self.keep_seconds.map_or(KEEP_DEFAULT, Duration::from_secs)
    }
}

pub(super) async fn serve(server: &Arc<Server>, request: Request<Body>) -> Response<Body> {
    let operation = Operation::of_request(request.method(), request.uri().path());
    let observation = operation.and_then(|operation| server.observation_of(request.extensions(), operation));
    let server = &server.observed(access::tenant_api_caller(&server.settings, &request), observation);
    if let Some(query) = request.uri().query() {
        server.observe(|call| call.add_argument("query", query.to_owned()));
    }
    let result = answer(server, request).await;
    server.observe(|call| call.finish(result.as_ref().map_or_else(Status::code, |_| tonic::Code::Ok)));
    match result {
        Ok(answer) => json_response(StatusCode::OK, answer.to_string()),
        Err(status) => gateway_error::response(&status),
    }
}

async fn answer(server: &Arc<Server>, request: Request<Body>) -> Result<Value, Status> {
    // A browser sends its certificate with the requests of any page. A foreign page cannot read a response that needed one, and
    // the console must list the tenants of other members.
    if request.method() != Method::GET && request.headers().contains_key(header::ORIGIN) {
        return Err(Status::permission_denied("tenants cannot be changed from a browser"));
    }
    server.until_caught_up().await?;
    server.store.check_agreement().map_err(errors::store)?;
    access::administrator(server, request.method(), request.uri().path()).await?;
    let tenants =
        server.store.tenants().ok_or_else(|| Status::unimplemented("tenants are not available on this member"))?;
    let (head, body) = request.into_parts();
    let query = Query::read(head.uri.query().unwrap_or_default())?;
    let path: Vec<&str> = head.uri.path().trim_end_matches('/').split('/').skip(2).collect();
    let host = tenants.host().await.map_err(errors::tenant)?;
    let existing = |name: &str| host.clone().ok_or_else(|| errors::tenant(TenantError::NotFound(name.to_owned())));
    let founded = async |name: &str| match host.clone() {
        Some(host) => Ok(host),
        None => {
            check_name(name).map_err(errors::tenant)?;
            tenants.found().await.map_err(errors::tenant)
        }
    };
    let caller = head.extensions.get::<CommonName>();
    let creates = head.method == Method::PUT && path.len() == 1;
    let is_reused = creates && host.as_ref().is_some_and(|host| host.has_name_history(path[0]));
    let meant_id = || head.headers.get(header::IF_MATCH).map(read_tenant_id).transpose();
    let mut binds = false;
    let (host, record) = match (&head.method, &path[..]) {
        (&Method::GET, []) => return list(server, host.as_deref()).await,
        (&Method::GET, [name]) => (existing(name)?, Ok(find(&*existing(name)?, name).await?)),
        (&Method::GET, [name, "auth"]) => return show_auth(&existing(name)?, name).await,
        (&Method::GET, [name, "history"]) => return show_history(&existing(name)?, name).await,
        (&Method::PUT, [name]) => {
            let change = read_change(server, body).await?;
            let host = founded(name).await?;
            (Arc::clone(&host), host.create(name, &change).await)
        }
        (&Method::PATCH, [name]) => {
            let host = existing(name)?;
            let change = read_change(server, body).await?;
            binds = certificates::bound_by(&change).next().is_some();
            (Arc::clone(&host), host.set_if(name, meant_id()?, &change).await)
        }
        (&Method::DELETE, [name]) => (existing(name)?, existing(name)?.delete(name, query.keep(), query.which()).await),
        (&Method::POST, [name, "undelete"]) => {
            let Undeletion { name: new_name } = read(body).await?;
            server.observe(|call| call.add_argument("name", new_name.as_deref().unwrap_or(name).to_owned()));
            (existing(name)?, existing(name)?.undelete(name, new_name.as_deref().unwrap_or(name)).await)
        }
        (&Method::PUT, [name, "root"]) => (existing(name)?, Ok(set_root(&existing(name)?, name, body).await?)),
        (&Method::PUT, [name, "snapshot"]) => {
            let host = founded(name).await?;
            let replace = if query.replace { Replace::Keeping(query.keep()) } else { Replace::No };
            let replaced_id = meant_id()?;
            let upload = Upload(host.prepare_restore(name, replace).await.map_err(errors::tenant)?);
            let settings = upload.receive(body, query.settings_bytes).await?;
            let settings = (query.settings_bytes > 0).then(|| serde_json::from_slice(&settings)).transpose();
            let terms = RestoreTerms {
                bump_revision: query.bump_revision,
                replaced_id,
                allows_other_tenant: query.allow_other_tenant,
                settings: settings.map_err(|error| Status::invalid_argument(format!("invalid settings: {error}")))?,
            };
            binds = terms.settings.as_ref().is_some_and(|settings| settings.identities.has_bindings());
            (Arc::clone(&host), host.restore(name, upload.0.clone(), terms, replace).await)
        }
        (method, _) => return Err(Status::not_found(format!("no such endpoint: {method} {}", head.uri.path()))),
    };
    let record = record.map_err(errors::tenant)?;
    if head.method != Method::GET {
        let request = format!("{} {}", head.method, head.uri.path());
        tracing::info!(tenant = record.name, request, "changed a tenant");
        certificates::until_next_second(&host, &record).await;
    }
    let mut shown = show_with_access(server, &host, &record, caller.is_some());
    if creates {
        shown["name_reused"] = is_reused.into();
    }
    if creates || binds {
        let modes = health::identity_modes(server).await;
        shown["members_without_strict_identity"] = modes.lenient.into();
        shown["members_with_unknown_identity_mode"] = modes.unknown.into();
    }
    if head.method == Method::GET {
        tenant_activity::add(server, &host, &mut shown);
    }
    Ok(shown)
}

/// Reads an entity tag. The quotes may be left out.
fn read_tenant_id(tag: &http::HeaderValue) -> Result<u64, Status> {
    let id = tag.to_str().ok().and_then(|tag| u64::from_str_radix(tag.trim_matches('"'), 16).ok());
    id.ok_or_else(|| Status::invalid_argument("If-Match must be the ID of a tenant"))
}

async fn read_change(server: &Server, body: Body) -> Result<Change, Status> {
    let change: Change = read(body).await?;
    server.observe(|call| {
        let mut fields = json!(change);
        fields.as_object_mut().into_iter().for_each(|fields| fields.retain(|_, value| !value.is_null()));
        call.add_argument("change", fields.to_string());
    });
    certificates::checked(server, change)
}

async fn find(host: &Host, name: &str) -> Result<Arc<Record>, Status> {
    host.catch_up().await.map_err(errors::tenant)?;
    let is_deleted = |record: &Arc<Record>| record.name == name && matches!(record.state, State::Deleted { .. });
    match host.find(name).await {
        Err(TenantError::NotFound(_)) if host.records().iter().any(is_deleted) => Err(Status::not_found(format!(
            "the tenant {name:?} is deleted; run `kontiki tenant undelete {name}` to recover it"
        ))),
        found => found.map_err(errors::tenant),
    }
}

/// This is not part of a tenant's description, because it wakes the tenant.
async fn show_auth(host: &Arc<Host>, name: &str) -> Result<Value, Status> {
    let tenant = host.visit(find(host, name).await?).await.map_err(errors::tenant)?;
    tenant.store().read_barrier().await.map_err(errors::store)?;
    Ok(json!({ "enabled": tenant.store().auth_enabled() }))
}

/// Lets a restore find out which backups are from the tenant's own past.
async fn show_history(host: &Arc<Host>, name: &str) -> Result<Value, Status> {
    let record = find(host, name).await?;
    let id = format!("{:x}", record.id);
    Ok(json!({ "id": id, "timelines": STANDARD.encode(host.known_timelines(record).await.encode()) }))
}

/// Gives a tenant's root the password in the body.
async fn set_root(host: &Arc<Host>, name: &str, body: Body) -> Result<Arc<Record>, Status> {
    let Login { password } = read(body).await?;
    let tenant = host.visit(host.find(name).await.map_err(errors::tenant)?).await.map_err(errors::tenant)?;
    let change = ChangeAuth::ChangePassword { name: "root".to_owned(), password };
    tenant.store().change_auth(change).await.map_err(errors::store)?;
    Ok(tenant.record)
}

/// An empty body counts as an empty object.
async fn read<T: DeserializeOwned + Default>(body: Body) -> Result<T, Status> {
    let body = gateway::whole(body, BODY_BYTES_MAX).await?;
    let read = if body.trim_ascii().is_empty() { Ok(T::default()) } else { serde_json::from_slice(&body) };
    read.map_err(|error| Status::invalid_argument(format!("invalid request body: {error}")))
}

async fn list(server: &Server, host: Option<&Host>) -> Result<Value, Status> {
    let Some(host) = host else { return Ok(json!({ "tenants": [] })) };
    host.catch_up().await.map_err(errors::tenant)?;
    let (mut records, members) = (host.records(), server.store.members());
    records.cold_sort_by(|one, other| (&one.name, other.created_ms).cmp(&(&other.name, one.created_ms)));
    let mut list = json!({ "cluster_lineage": server.store.history().map(|id| format!("{:016x}", id.get())) });
    list["tenants"] = records.iter().map(|record| show(host, record, &members)).collect();
    tenant_activity::add(server, host, &mut list);
    Ok(list)
}

/// A tenant's record, and what this member has of it. As in the gateway, IDs are texts.
fn show(host: &Host, record: &Record, members: &[Member]) -> Value {
    let replica = host.replica(record.id);
    let (state, until_ms) = match record.state {
        State::Serving => ("serving", None),
        State::Restoring { until_ms } => ("restoring", Some(until_ms)),
        State::Deleted { until_ms, .. } => ("deleted", Some(until_ms)),
    };
    let voters = members.iter().filter(|member| !member.is_learner).map(|member| member.id);
    json!({
        "name": record.name,
        "id": format!("{:x}", record.id),
        "state": state,
        "created_ms": record.created_ms,
        "until_ms": until_ms,
        "port": record.port.and_then(|position| host.port_number(position)),
        "admits": record.admits,
        "limits": record.limits,
        "quota_bytes": host.quota(record),
        "leader": members.iter().find(|member| Some(member.id) == replica.leader).map(|member| &member.name),
        "moving": !voters.eq(replica.configuration.voters.iter().map(|id| id.0)),
        "revision": replica.revision,
        "bytes": replica.bytes,
        "open": replica.is_open,
        "full": replica.is_full,
        "delayed_requests": replica.delayed,
        "recent_requests": replica.recent_requests,
        "backup_trouble": replica.backup_trouble,
        "trouble": replica.trouble.or(replica.port_trouble).or_else(|| replica.is_repairing.then(|| "the local replica is being repaired".to_owned())),
    })
}

/// A tenant, and how its clients reach it.
fn show_with_access(server: &Server, host: &Host, record: &Record, certificates_checked: bool) -> Value {
    let members = server.store.members();
    let mut shown = show(host, record, &members);
    shown["endpoints"] = endpoints(host, record, &members);
    shown["certificate"] = format!("{CERTIFICATE_PREFIX}{}", record.name).into();
    let names = host.certificate_names(record);
    shown["certificate_names"] = names.keys().map(String::as_str).collect();
    shown["certificate_names_since_ms"] = json!(names);
    shown["certificates_since_ms"] = host.certificates_since_ms(&record.name).into();
    shown["default_has_auth"] = server.store.auth_enabled().into();
    shown["backup_tokens"] = json!(host.backup_tokens(record.id));
    shown["certificates_checked"] = certificates_checked.into();
    shown
}

fn endpoints(host: &Host, record: &Record, members: &[Member]) -> Value {
    let of_all = |urls: &dyn Fn(&Member) -> Vec<String>| -> Vec<String> {
        members.iter().filter(|member| !member.is_learner).flat_map(urls).collect()
    };
    json!({
        "by_certificate": of_all(&|member| member.client_urls.iter().filter(|url| url.starts_with("https:")).cloned().collect()),
        "by_name": of_all(&|member| name_urls(member, &record.name)),
        "by_port": of_all(&|member| record.port.map(|port| port_urls(host, member, port)).unwrap_or_default()),
    })
}

/// The file of a snapshot that is being restored. Dropping this removes it.
struct Upload(PathBuf);

impl Upload {
    /// Returns the first `settings_bytes` bytes of the body, and writes the rest to the file.
    async fn receive(&self, mut body: Body, settings_bytes: usize) -> Result<Vec<u8>, Status> {
        use std::io::Write;
        let (path, (sender, mut pieces)) = (self.0.clone(), mpsc::channel::<bytes::Bytes>(16));
        let failed = |error| Status::resource_exhausted(format!("cannot write {}: {error}", self.0.display()));
        let file = std::fs::File::create_new(path).map_err(failed)?;
        let writer = tokio::task::spawn_blocking(move || {
            while let Some(piece) = pieces.blocking_recv() {
                kontiki_world::steady::Steady(&file).write_all(&piece)?;
            }
            Ok(())
        });
        let mut settings = Vec::new();
        while let Some(piece) = body.next().await {
            let mut piece =
                piece.map_err(|error| Status::cancelled(format!("the snapshot upload was interrupted: {error}")))?;
            settings.extend_from_slice(&piece.split_to(piece.len().min(settings_bytes - settings.len())));
            if sender.send(piece).await.is_err() {
                break; // the writer has the reason
            }
        }
        drop(sender);
        writer.await.map_err(|_| errors::store(kontiki_store::StoreError::Stopped))?.map_err(failed)?;
        Ok(settings)
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        let _held = kontiki_world::freeing::SharedFile::hold_large(&self.0);
        drop(std::fs::remove_file(&self.0)); // otherwise after the next start
    }
}

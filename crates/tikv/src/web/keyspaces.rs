//! PD's HTTP API for keyspaces.

use std::collections::BTreeMap;

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};
use kontiki_shards::{
    Decision, GcManagement, Keyspace, KeyspaceChange, Placement, Policy, Request as StoreRequest,
    Response as StoreResponse, Steer,
};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::operator::keys;
use crate::services::placement::members::keyspace_details;
use crate::shared::Server;
use crate::web::guard;
use crate::web::responses::{self, Refusal, expect};

/// Every store keeps the configuration in memory, and each key takes a log entry.
const CONFIG_KEYS_MAX: usize = 64;
const CONFIG_BYTES_MAX: usize = 64 << 10;

/// A null value removes its key.
type Config = BTreeMap<String, Option<String>>;

#[derive(Deserialize)]
struct NewKeyspace {
    name: String,
    config: Option<Config>,
}

/// PD's `preconditions` are not supported, and must not be ignored.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ConfigPatch {
    config: Option<Config>,
}

/// Answers a request whose path continues with `rest` after that of the collection.
pub(super) async fn answer(server: &Server, request: &Request<Bytes>, rest: &str) -> Result<Response<Bytes>, Refusal> {
    let segments: Vec<&str> = rest.trim_end_matches('/').split('/').collect();
    let body = match segments[..] {
        [""] if request.method() == Method::POST => {
            let new = guard::admit_program(request, Method::POST, &server.store.stores().borrow())?;
            create(server, new).await?
        }
        [""] => {
            expect(request, Method::GET)?;
            list(server, request.uri().query().unwrap_or_default()).await?
        }
        ["", name, "config"] => {
            let patch: ConfigPatch = guard::admit_program(request, Method::PATCH, &server.store.stores().borrow())?;
            let changes = Changes::parse(patch.config)?;
            changes.apply(server, &named(server, name).await?).await?
        }
        ["", _, "state"] => {
            let text = "the state of a keyspace cannot be set: use `kontiki ranges keyspace delete` or `kontiki ranges \
                        keyspace undelete`";
            return Err(Refusal::new(StatusCode::NOT_IMPLEMENTED, text));
        }
        ["", "id", id] => {
            expect(request, Method::GET)?;
            let id: u32 = id.parse().map_err(|_| Refusal::invalid("the path must end with a keyspace ID"))?;
            describe(&find(server, |keyspace| keyspace.id == id).await?, &server.store.policy())
        }
        ["", name] => {
            expect(request, Method::GET)?;
            describe(&named(server, name).await?, &server.store.policy())
        }
        _ => return Err(Refusal::not_found()),
    };
    Ok(responses::json(StatusCode::OK, &body))
}

async fn all(server: &Server) -> Result<Vec<Keyspace>, Refusal> {
    // A read of the settings waits until this store has caught up.
    server.store.call(StoreRequest::Placement(Placement::Settings(Policy::span()))).await?;
    Ok(responses::cluster(&server.store).await?.keyspaces)
}

async fn find(server: &Server, is_wanted: impl Fn(&Keyspace) -> bool) -> Result<Keyspace, Refusal> {
    let found = all(server).await?.into_iter().find(is_wanted);
    found.ok_or_else(|| Refusal::new(StatusCode::NOT_FOUND, "keyspace does not exist"))
}

async fn named(server: &Server, segment: &str) -> Result<Keyspace, Refusal> {
    let name = percent_decoded(segment).ok_or_else(|| Refusal::invalid("the path has an invalid percent-encoding"))?;
    find(server, |keyspace| keyspace.name.as_bytes() == name).await
}

fn percent_decoded(segment: &str) -> Option<Vec<u8>> {
    let mut parts = segment.split('%').map(str::as_bytes);
    let mut decoded = parts.next()?.to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        decoded.extend(keys::from_hex(digits).ok()?);
        decoded.extend(rest);
    }
    Some(decoded)
}

/// As in PD, `page_token` is the first ID of the page, and a `limit` of zero means no limit.
async fn list(server: &Server, query: &str) -> Result<Value, Refusal> {
    let number = |name: &str| match query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('=')) {
        None | Some("") => Ok(0),
        Some(text) => text.parse::<u32>().map_err(|_| Refusal::invalid(format!("{name} must be a number"))),
    };
    let first = number("page_token")?;
    let limit = match number("limit")? {
        0 => usize::MAX,
        limit => limit as usize,
    };
    let mut keyspaces = all(server).await?;
    keyspaces.retain(|keyspace| keyspace.id >= first);
    let policy = server.store.policy();
    let page: Vec<Value> = keyspaces.iter().take(limit).map(|keyspace| describe(keyspace, &policy)).collect();
    let next = keyspaces.get(limit).map(|keyspace| keyspace.id.to_string());
    Ok(json!({ "keyspaces": page, "next_page_token": next.unwrap_or_default() }))
}

/// Repeating a request is harmless, and completes one that failed halfway. It never replaces a configured value.
async fn create(server: &Server, NewKeyspace { name, config }: NewKeyspace) -> Result<Value, Refusal> {
    let changes = Changes::parse(config.clone())?;
    let StoreResponse::Number(id) =
        server.client.call(StoreRequest::Steer(Steer::CreateKeyspace(name.clone()))).await?
    else {
        return Err(Refusal::unexpected());
    };
    let id = u32::try_from(id).map_err(|_| Refusal::unexpected())?;
    let present = keyspace_details(id, &server.client.policy().await?).config;
    for (key, wanted) in config.unwrap_or_default() {
        if present.get(&key).is_some_and(|value| Some(value) != wanted.as_ref()) {
            let text = format!(
                "keyspace {name:?} already exists with a different value for {key:?}: change it with PATCH \
                 /pd/api/v2/keyspaces/NAME/config"
            );
            return Err(Refusal::new(StatusCode::CONFLICT, text));
        }
    }
    let keyspace = Keyspace { id, name };
    changes.apply(server, &keyspace).await.map_err(|error| {
        let text = format!(
            "keyspace {:?} was created, but could not be configured: {error}. Repeat this request to configure it",
            keyspace.name
        );
        Refusal::new(StatusCode::SERVICE_UNAVAILABLE, text)
    })
}

/// The validated `config` of a request.
struct Changes {
    gc: Option<KeyspaceChange>,
    /// As in PD, any other key is stored for the keyspace's clients.
    metadata: Config,
}

impl Changes {
    fn parse(config: Option<Config>) -> Result<Changes, Refusal> {
        const KEY: &str = GcManagement::CONFIG_KEY;
        let mut metadata = config.unwrap_or_default();
        let bytes: usize = metadata.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, String::len)).sum();
        if metadata.len() > CONFIG_KEYS_MAX || bytes > CONFIG_BYTES_MAX {
            return Err(Refusal::invalid(format!(
                "config must have at most {CONFIG_KEYS_MAX} keys and {CONFIG_BYTES_MAX} bytes"
            )));
        }
        let Some(value) = metadata.remove(KEY) else { return Ok(Changes { gc: None, metadata }) };
        let parse = |name: &str| {
            GcManagement::named(name).ok_or_else(|| {
                Refusal::invalid(format!("{KEY} must be \"unified\" or \"keyspace_level\", not {name:?}"))
            })
        };
        let management = value.as_deref().filter(|name| !name.is_empty()).map(parse).transpose()?;
        Ok(Changes { gc: Some(KeyspaceChange::ManageGc(management)), metadata })
    }

    /// Returns the description of the keyspace, with a warning for each key that the stores do not act on.
    async fn apply(self, server: &Server, keyspace: &Keyspace) -> Result<Value, kontiki_shards::Error> {
        let present = KeyspaceChange::ManageGc(server.client.policy().await?.gc_management(keyspace.id));
        if let Some(change) = self.gc.filter(|change| *change != present) {
            server.client.change_keyspace(keyspace.id, change).await?;
        }
        let mut warnings = Vec::new();
        for (key, value) in self.metadata {
            if value.is_some() {
                warnings.push(format!("{key:?} is stored for clients to read, but has no effect on the stores"));
            }
            server.client.decide(&Decision::KeyspaceMetadata(keyspace.id, key, value)).await?;
        }
        let mut described = describe(keyspace, &server.client.policy().await?);
        if !warnings.is_empty() {
            described["warnings"] = json!(warnings);
        }
        Ok(described)
    }
}

fn describe(keyspace: &Keyspace, policy: &Policy) -> Value {
    let details = keyspace_details(keyspace.id, policy);
    let mut described = json!({ "id": keyspace.id, "name": keyspace.name, "state": details.state().as_str_name() });
    if !details.config.is_empty() {
        described["config"] = json!(details.config);
    }
    described
}

//! `POST /ui/change`: what the buttons of the console do. A change has begun when the response comes.

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use kontiki_shards::{Descriptor, Operation, Placement, RangeId, Steer, StoreId};
use kontiki_shards::{Request as StoreRequest, Response as StoreResponse};
use serde::Deserialize;
use serde_json::json;

use crate::operator::keys::{self, Form};
use crate::operator::{drain, reshape};
use crate::shared::Server;
use crate::web::guard;
use crate::web::responses::{self, Refusal};

#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "snake_case", deny_unknown_fields)]
enum Change {
    Split { range: RangeId, key: String, hex: bool, form: KeyForm },
    Merge { range: RangeId },
    Move { range: RangeId, from: StoreId, to: StoreId },
    Lead { range: RangeId, store: StoreId },
    Drain { store: StoreId },
    Undrain { store: StoreId },
    Balance { on: bool },
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum KeyForm {
    Encoded,
    Plain,
    Raw(String),
    Txn(String),
}

pub(super) async fn press(server: &Server, request: &Request<Bytes>) -> Result<Response<Bytes>, Refusal> {
    let change = guard::admit(request, &server.store.stores().borrow())?;
    let administer = async |order| server.client.call(StoreRequest::Steer(order)).await.map(drop);
    match change {
        Change::Split { range, key, hex, form } => {
            let key = if hex { keys::from_hex(key.as_bytes()).map_err(Refusal::invalid)? } else { key.into_bytes() };
            split(server, range, &key, form).await?;
        }
        Change::Merge { range } => reshape::merge(&server.client, &descriptor(server, range).await?).await?,
        Change::Move { range, from, to } => administer(Steer::Move { range, from, to }).await?,
        Change::Lead { range, store } => administer(Steer::Lead(range, store)).await?,
        Change::Drain { store } => {
            let checked = drain::check(&server.client, &responses::cluster(&server.store).await?, store).await?;
            checked.map_err(|why| {
                Refusal::new(StatusCode::CONFLICT, format!("{}. {}", why.what, why.advice.trim_end_matches('.')))
            })?;
            administer(Steer::Drain(store)).await?;
        }
        Change::Undrain { store } => administer(Steer::Undrain(store)).await?,
        Change::Balance { on } => administer(Steer::Balance(on)).await?,
    }
    Ok(responses::json(StatusCode::OK, &json!({})))
}

async fn split(server: &Server, range: RangeId, key: &[u8], form: KeyForm) -> Result<(), Refusal> {
    let keyspaces = responses::cluster(&server.store).await?.keyspaces;
    let form = match form {
        KeyForm::Encoded => Ok(Form::encoded()),
        KeyForm::Plain => Ok(Form::plain()),
        KeyForm::Raw(name) => Form::of_keyspace(&keyspaces, &name, false),
        KeyForm::Txn(name) => Form::of_keyspace(&keyspaces, &name, true),
    };
    let bound = form.and_then(|form| form.bound(key)).map_err(Refusal::invalid)?;
    let span = descriptor(server, range).await?.span;
    if !span.contains(&bound) || span.start == bound {
        let name = |bound, nothing| keys::bound_name(bound, &keyspaces, nothing);
        let (key, start, end) = (name(&bound, ""), name(&span.start, "the start"), name(&span.end, "the end"));
        return Err(Refusal::invalid(format!("{key} is not inside range {range}, between {start} and {end}")));
    }
    server.client.at_key(&bound, |_| Operation::Split(vec![bound.clone()])).await?;
    Ok(())
}

async fn descriptor(server: &Server, range: RangeId) -> Result<Descriptor, Refusal> {
    let StoreResponse::Ranges(mut found) = server.client.call(StoreRequest::Placement(Placement::Range(range))).await?
    else {
        return Err(Refusal::unexpected());
    };
    let found = found.pop().filter(|_| range != RangeId::PLACEMENT);
    found.map(|found| found.descriptor).ok_or_else(|| Refusal::invalid(format!("there is no range {range}")))
}

//! `GET /debug/top`: counts for a moment which clients and key prefixes load this store most, in all keyspaces.

use bytes::Bytes;
use http::{Response, StatusCode};
use kontiki_rpc_server::observe::{TopError, TopQuery};

use crate::shared::Server;
use crate::web::responses::{self, Refusal};

pub(super) const PATH: &str = "/debug/top";

fn refusal(error: TopError) -> Refusal {
    match error {
        TopError::Parameter { .. } => Refusal::invalid(error.to_string()),
        TopError::Busy => Refusal::new(StatusCode::TOO_MANY_REQUESTS, error.to_string()),
    }
}

pub(super) async fn answer(server: &Server, query: &str) -> Result<Response<Bytes>, Refusal> {
    let query = TopQuery::parse(query).map_err(refusal)?;
    let mut report = tokio::select! {
        report = query.sample(&server.observers.busiest) => report.map_err(refusal)?,
        () = server.stopping() => return Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "the store is stopping")),
    };
    report["sharded"] = true.into();
    Ok(responses::json(StatusCode::OK, &report))
}

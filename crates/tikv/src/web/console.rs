//! `/ui/`: the console and its data. The store searches and pages the ranges, so that the page stays quick with many.

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};
use kontiki_shards::{Keyspace, RangeInfo, Span, StoreId};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use crate::operator::findings;
use crate::operator::health::Health;
use crate::operator::keys::{self, Form};
use crate::operator::{json, locks};
use crate::shared::Server;
use crate::web::responses::{self, Refusal, expect};
use crate::web::{buttons, page};

/// Ranges on one page of the table.
const PAGE: usize = 20;
/// Largest number of locks that are shown.
const LOCKS: u32 = 100;

pub(super) async fn respond(server: &Server, request: &Request<Bytes>) -> Result<Response<Bytes>, Refusal> {
    let path = request.uri().path().strip_prefix("/ui/");
    if path == Some("change") {
        return buttons::press(server, request).await;
    }
    expect(request, Method::GET)?;
    let body = match path {
        None => return Ok(page::redirect()),
        Some("state") => state(server, &Query::read(request.uri().query().unwrap_or_default())?).await?,
        Some("locks") => {
            let cluster = responses::cluster(&server.store).await?;
            json::locks(&locks::report(&server.client, &cluster, Span::default(), LOCKS).await?, &cluster.keyspaces)
        }
        Some(file) => return page::file(file),
    };
    Ok(responses::json(StatusCode::OK, &body))
}

/// Which ranges the table shows.
#[derive(Debug, Default, PartialEq, Eq)]
struct Query {
    search: String,
    store: Option<StoreId>,
    page: usize,
}

impl Query {
    fn read(text: &str) -> Result<Query, Refusal> {
        let mut query = Query::default();
        for (name, value) in text.split('&').filter_map(|pair| pair.split_once('=')) {
            let wrong = |_| Refusal::invalid(format!("`{name}` must be a number"));
            match name {
                "search" => query.search = percent_decode_str(&value.replace('+', " ")).decode_utf8_lossy().into(),
                "store" => query.store = Some(StoreId(value.parse().map_err(wrong)?)),
                "page" => query.page = value.parse().map_err(wrong)?,
                _ => {}
            }
        }
        Ok(query)
    }

    /// A search finds the range with that number, those whose start has that text, and the one that has that key.
    fn select<'a>(&self, ranges: &'a [RangeInfo], keyspaces: &[Keyspace]) -> Vec<&'a RangeInfo> {
        let key = Form::encoded().bound(self.search.as_bytes()).ok();
        let id = self.search.trim().parse::<u64>().ok();
        let is_found = |range: &&RangeInfo| {
            let descriptor = &range.descriptor;
            self.store.is_none_or(|store| descriptor.has(store))
                && (self.search.is_empty()
                    || id == Some(descriptor.id.0)
                    || key.as_ref().is_some_and(|key| descriptor.span.contains(key))
                    || keys::bound_name(&descriptor.span.start, keyspaces, "").contains(&self.search))
        };
        ranges.iter().filter(is_found).collect()
    }
}

async fn state(server: &Server, query: &Query) -> Result<Value, Refusal> {
    let health = Health::look(responses::cluster(&server.store).await?, &server.client, &server.examiner).await;
    let (mut state, Health { status: cluster, ranges, .. }) = (health.json(), health);

    // The map has one number for each range: its leader, or 0 if it cannot have one.
    let leader = |range: &RangeInfo| {
        let leader = range.leader.filter(|_| findings::has_majority(&cluster, &range.descriptor));
        leader.filter(|leader| findings::is_up(&cluster, *leader)).map_or(0, |leader| leader.0)
    };
    state["map"] = json!({
        "ids": ranges.iter().map(|range| range.descriptor.id.0).collect::<Value>(),
        "leaders": ranges.iter().map(leader).collect::<Value>(),
    });
    let selected = query.select(&ranges, &cluster.keyspaces);
    let page = query.page.min(selected.len().saturating_sub(1) / PAGE);
    let rows: Value = selected.iter().skip(page * PAGE).take(PAGE).map(|range| json::range(&cluster, range)).collect();
    state["table"] = json!({ "found": selected.len(), "page": page, "page_size": PAGE, "ranges": rows });
    Ok(state)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use kontiki_shards::{Descriptor, RangeId};

    use super::*;

    #[test]
    fn a_search_finds_numbers_bounds_and_keys() {
        let range = |id, start: &'static str, end: &'static str, store| {
            let (span, voters) = (Span::new(start, end).encoded(), vec![StoreId(store)]);
            let descriptor = Descriptor { id: RangeId(id), span, voters, ..Descriptor::default() };
            RangeInfo { descriptor, ..RangeInfo::default() }
        };
        let ranges = [range(2, "", "user a", 1), range(7, "user a", "user m", 1), range(9, "user m", "", 2)];
        let found = |text: &str| -> Vec<u64> {
            Query::read(text).unwrap().select(&ranges, &[]).iter().map(|range| range.descriptor.id.0).collect()
        };
        assert_eq!(found("page=3"), [2, 7, 9]);
        assert_eq!(found("search=user+k"), [7]);
        assert_eq!(found("search=%20m"), [2, 9]);
        assert_eq!(found("search=9&store=2"), [9]);
        assert_eq!(found("search=%ff&store=5"), [0; 0]);
        assert_eq!(Query::read("page=-1").unwrap_err().status, StatusCode::BAD_REQUEST);
    }
}

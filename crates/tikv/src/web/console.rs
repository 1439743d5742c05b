//! `/ui/`: the console and its data. The store searches and pages the ranges, so that the page stays quick with many.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};
use kontiki_code_size::ColdSort;
use kontiki_rpc_server::metrics::Timeline;
use kontiki_shards::{Keyspace, RangeInfo, Span, Store, StoreId};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use crate::operator::keys::{self, Form};
use crate::operator::{json, locks};
use crate::shared::Server;
use crate::web::responses::{self, Refusal, expect};
use crate::web::{buttons, page};
use kontiki_shards::health::Health;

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
        Some("settings") => json!({}), // `kontiki console` adds to these
        Some("locks") => {
            let cluster = responses::cluster(&server.store).await?;
            json::locks(&locks::report(&server.client, &cluster, Span::default(), LOCKS).await?, &cluster.keyspaces)
        }
        Some("history") => {
            return Ok(responses::typed(StatusCode::OK, "application/json", server.timeline.json(Instant::now())));
        }
        Some(file) => return page::file(file, &server.store.stores().borrow()),
    };
    Ok(responses::json(StatusCode::OK, &body))
}

/// Keeps the figures that the page plots. Without a majority of placement they are old, and left out.
pub(crate) async fn record(store: Store, timeline: Arc<Timeline>) {
    loop {
        if store.reaches_placement(Timeline::INTERVAL / 2).await
            && let Ok(cluster) = responses::cluster(&store).await
        {
            let loads = || cluster.stores.iter().filter(|store| store.is_up).map(|store| &store.load);
            let (requests, bytes): (u64, u64) = (loads().map(|it| it.requests).sum(), loads().map(|it| it.bytes).sum());
            timeline.push(Instant::now(), json!({ "requests": requests, "bytes": bytes }).to_string());
        }
        tokio::time::sleep(Timeline::INTERVAL).await;
    }
}

/// Which ranges the table shows.
#[derive(Debug, Default, PartialEq, Eq)]
struct Query {
    search: String,
    store: Option<StoreId>,
    page: usize,
    sort: Sort,
}

/// The order of the table. Amounts begin with the largest, and a range without a leader comes first.
#[derive(Debug, Default, PartialEq, Eq)]
enum Sort {
    #[default]
    Keys,
    Id,
    Leader,
    Size,
    Load,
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
                "sort" => {
                    query.sort = match value {
                        "keys" => Sort::Keys,
                        "id" => Sort::Id,
                        "leader" => Sort::Leader,
                        "size" => Sort::Size,
                        "load" => Sort::Load,
                        _ => return Err(Refusal::invalid("`sort` must be keys, id, leader, size or load")),
                    }
                }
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
        let mut found: Vec<_> = ranges.iter().filter(is_found).collect();
        match self.sort {
            Sort::Keys => {}
            Sort::Id => found.cold_sort_by_key(|range| range.descriptor.id),
            Sort::Leader => found.cold_sort_by_key(|range| range.leader),
            Sort::Size => found.cold_sort_by_key(|range| Reverse(range.bytes)),
            Sort::Load => found.cold_sort_by_key(|range| Reverse(range.load)),
        }
        found
    }
}

async fn state(server: &Server, query: &Query) -> Result<Value, Refusal> {
    let health = Health::look(responses::cluster(&server.store).await?, &server.client, server).await;
    let (mut state, Health { status: cluster, ranges, .. }) = (json::health(&health), health);

    // The map has three numbers for each range. Its leader is 0 if it has none.
    let leader = |range: &RangeInfo| range.leader.map_or(0, |leader| leader.0);
    state["map"] = json!({
        "ids": ranges.iter().map(|range| range.descriptor.id.0).collect::<Value>(),
        "leaders": ranges.iter().map(leader).collect::<Value>(),
        "loads": ranges.iter().map(|range| range.load).collect::<Value>(),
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
            RangeInfo { descriptor, load: id % 9, ..RangeInfo::default() }
        };
        let ranges = [range(2, "", "user a", 1), range(7, "user a", "user m", 1), range(9, "user m", "", 2)];
        let found = |text: &str| -> Vec<u64> {
            Query::read(text).unwrap().select(&ranges, &[]).iter().map(|range| range.descriptor.id.0).collect()
        };
        assert_eq!(found("page=3"), [2, 7, 9]);
        assert_eq!(found("sort=load"), [7, 2, 9]);
        assert_eq!(found("search=user+k"), [7]);
        assert_eq!(found("search=%20m"), [2, 9]);
        assert_eq!(found("search=9&store=2"), [9]);
        assert_eq!(found("search=%ff&store=5"), [0; 0]);
        assert_eq!(Query::read("page=-1").unwrap_err().status, StatusCode::BAD_REQUEST);
    }
}

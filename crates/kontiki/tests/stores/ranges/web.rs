//! What a store serves over plain HTTP.

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::Operated;

/// The status and the body. With a body, the request is a POST of JSON.
async fn ask(cluster: &Operated, path: &str, headers: &str, body: Option<Value>) -> (u16, String) {
    let address = &cluster.stores[0].address;
    let (method, body) = body.map_or(("GET", String::new()), |body| ("POST", body.to_string()));
    let request = format!(
        "{method} {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\nContent-Type: application/json\r\n\
         Content-Length: {}\r\n{headers}\r\n{body}",
        body.len()
    );
    let (mut stream, mut response) = (TcpStream::connect(address).await.unwrap(), String::new());
    stream.write_all(request.as_bytes()).await.unwrap();
    stream.read_to_string(&mut response).await.unwrap();
    (response[9..12].parse().unwrap(), response.split_once("\r\n\r\n").unwrap().1.to_owned())
}

async fn get(cluster: &Operated, path: &str) -> Value {
    let (status, body) = ask(cluster, path, "", None).await;
    assert_eq!(status, 200, "{path}: {body}");
    serde_json::from_str(&body).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn probes_prometheus_and_clients_of_tikv_get_their_answers() {
    let cluster = Operated::start(1, &["--no-console"]).await;
    cluster.terminal.text("split m").await;
    assert_eq!(get(&cluster, "/health").await["health"], "true");
    assert_eq!(get(&cluster, "/config").await["storage"]["api-version"], 2);
    let regions = get(&cluster, "/pd/api/v1/regions").await;
    assert_eq!((&regions["count"], &regions["regions"][1]["start_key"]), (&json!(2), &json!("6D00000000000000F8")));
    assert_eq!(get(&cluster, "/pd/api/v1/stores").await["stores"][0]["store"]["address"], cluster.terminal.endpoints);
    for (query, count) in [("state=2", 0), ("state=0&state=1", 1)] {
        assert_eq!(get(&cluster, &format!("/pd/api/v1/stores?{query}")).await["count"], count);
    }
    assert_eq!(ask(&cluster, "/pd/api/v1/stores?state=Down", "", None).await.0, 400);
    assert_eq!(ask(&cluster, "/pd/api/v2/keyspaces", "", Some(json!({ "name": "shop" }))).await.0, 200);
    assert!(cluster.terminal.text("keyspace list").await.contains("shop"));

    let (_, metrics) = ask(&cluster, "/metrics", "", None).await;
    for line in ["kontiki_cluster_ranges 2", "kontiki_store_splits_total 1", "kontiki_cluster_store_up{store=\"1\"} 1"]
    {
        assert!(metrics.lines().any(|found| found == line), "{line} is not in {metrics}");
    }
    assert!(metrics.contains("kontiki_store_call_duration_seconds_count{service=\"kontiki.Shards\""), "{metrics}");
    assert_eq!(ask(&cluster, "/metrics", "", Some(json!({}))).await.0, 405);
    assert_eq!(ask(&cluster, "/ui/", "", None).await.0, 404);
    assert_eq!(ask(&cluster, "/ui/change", "", Some(json!({ "action": "balance", "on": false }))).await.0, 404);
}

#[cfg(feature = "console")]
#[tokio::test(flavor = "multi_thread")]
async fn the_console_pages_searches_and_changes_ranges() {
    let cluster = Operated::start(1, &[]).await;
    let keys: Vec<String> = (100..170).map(|number| format!("k{number}")).collect();
    cluster.terminal.text(&format!("split {}", keys.join(" "))).await;
    assert!(ask(&cluster, "/ui/", "", None).await.1.contains("<title>Kontiki ranges</title>"));
    for file in ["main.js", "format.js", "console.css", "common/theme.css"] {
        assert_eq!(ask(&cluster, &format!("/ui/{file}"), "", None).await.0, 200, "{file}");
    }
    let state = get(&cluster, "/ui/state?page=99").await;
    assert_eq!((&state["table"]["found"], &state["table"]["page"]), (&json!(71), &json!(3)));
    assert_eq!(state["map"]["ids"][60], state["table"]["ranges"][0]["id"]);
    let found = get(&cluster, "/ui/state?search=k150x").await["table"]["ranges"][0].clone();
    assert_eq!(found["start"]["text"], r#""k150""#);
    assert_eq!(get(&cluster, "/ui/locks").await["locks"], json!([]));

    let split =
        |key| Some(json!({ "action": "split", "range": found["id"], "key": key, "hex": false, "form": "encoded" }));
    assert_eq!(ask(&cluster, "/ui/change", "Origin: http://other.example\r\n", split("k150a")).await.0, 403);
    assert_eq!(ask(&cluster, "/ui/change", "", None).await.0, 405);
    let (status, text) = ask(&cluster, "/ui/change", "", split("z")).await;
    assert!(status == 400 && text.contains("is not inside range"), "{text}");
    assert_eq!(ask(&cluster, "/ui/change", "", split("k150b")).await.0, 200);
    cluster.terminal.until("locate k150c", |range| range["start"]["text"] == r#""k150b""#).await;
    assert_eq!(cluster.terminal.json("locate k150a").await["id"], found["id"]);
    assert_eq!(ask(&cluster, "/ui/change", "", Some(json!({ "action": "merge", "range": found["id"] }))).await.0, 200);
    cluster.terminal.until("locate k150a", |range| range["start"]["text"] == r#""k149""#).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_stays_away_is_down_for_scripts() {
    let mut cluster = Operated::start(3, &["--dead-after=10s"]).await;
    cluster.kill(3);
    crate::support::wait_for(async || {
        let (_, store) = ask(&cluster, "/pd/api/v1/store/3", "", None).await;
        store.contains("\"Down\"").then_some(()).ok_or(store)
    })
    .await;
}

//! The metrics reference.
//!
//! The etcd store has a registry, and cannot export a metric that is not in it. The sharded store describes each metric
//! where it writes the metric, so its part of the page comes from scraping a real store. A search of its source then
//! proves that the scrape has missed nothing.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use kontiki_shards::LocalCluster;
use kontiki_tikv::ServerOptions;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::markdown::{code, codes, heading, item, sentence};
use super::{page, source};

const TEMPLATE: &str = include_str!("templates/metrics.md.in");

/// How long a new store may take until it exports the metrics of its cluster.
const PATIENCE: Duration = Duration::from_secs(60);

/// The sections of each store, with the prefixes of their metrics. The longest matching prefix decides.
type Sections = &'static [(&'static str, &'static [&'static str])];

const ETCD_SECTIONS: Sections = &[
    ("health and connection", &["kontiki_"]),
    ("backup", &["kontiki_backup_"]),
    ("tenant", &["kontiki_tenant"]),
    ("server", &["etcd_"]),
    ("disk", &["etcd_disk_", "etcd_snap_"]),
    ("MVCC", &["etcd_mvcc_"]),
    ("network", &["etcd_network_"]),
    ("debugging", &["etcd_debugging_"]),
    ("gRPC", &["grpc_", "etcd_grpc_"]),
    ("process", &["", "kontiki_build_", "kontiki_memory_limit_"]),
];

const SHARDED_SECTIONS: Sections = &[
    ("cluster", &["kontiki_cluster_"]),
    ("keyspace", &["kontiki_keyspace_"]),
    ("local", &["kontiki_store_"]),
    ("backup", &["kontiki_backup_"]),
    ("process", &["", "kontiki_build_", "kontiki_memory_limit_"]),
];

#[derive(Clone, Debug, Default)]
struct Metric {
    kind: String,
    labels: Vec<String>,
    help: String,
    /// The difference from etcd's metric with the same name. Empty if there is none.
    note: String,
}

/// Metrics by name.
type Metrics = BTreeMap<String, Metric>;

fn etcd_metrics() -> Metrics {
    let mut metrics = Metrics::new();
    for family in kontiki_server::metric_families() {
        let metric = Metric {
            kind: family.kind.word().to_owned(),
            labels: family.labels.iter().map(|label| (*label).to_owned()).collect(),
            help: family.help.to_owned(),
            note: family.note.to_owned(),
        };
        metrics.insert(family.name.to_owned(), metric);
    }
    metrics
}

/// The string literals of the files that write the sharded store's metrics: names, labels and help texts.
fn sharded_literals() -> Vec<String> {
    let mut literals = Vec::new();
    for path in source::rust_files("crates/tikv/src") {
        let code = source::code(&path);
        if code.contains(".family(") || code.contains("metrics::Text") {
            literals.extend(source::strings(&code));
        }
    }
    assert!(literals.len() > 100, "the search has not found the sharded store's metrics");
    literals
}

/// The help texts in the source that belong to none of the metrics. Unlike names and labels, they contain spaces.
fn unseen_help(literals: &[String], metrics: &Metrics) -> Vec<String> {
    let mut unseen = literals.to_vec();
    unseen.retain(|literal| literal.contains(' ') && metrics.values().all(|metric| metric.help != *literal));
    unseen
}

async fn sharded_metrics() -> Metrics {
    let literals = sharded_literals();
    // The process metrics in a scrape depend on the operating system. Their definitions are those of the etcd store.
    let mut of_process = etcd_metrics();
    of_process.retain(|name, _| {
        (name.starts_with("process_") || name == "kontiki_memory_limit_bytes") && literals.contains(name)
    });

    let directory = tempfile::tempdir().expect("a temporary directory can be created");
    let settings = LocalCluster::quick_settings();
    let mut cluster = LocalCluster::start(directory.path(), 1, settings).await.expect("a store starts");
    let store = cluster.ids()[0];
    let listener = cluster.listener(store).expect("the store has a client port");
    let address = listener.local_addr().expect("the client port has an address");
    let options = ServerOptions { listener, tls: None, connector: None, console: false };
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let server = tokio::spawn(kontiki_tikv::serve(cluster.store(store), options, async move { drop(stopped.await) }));

    // A scrape omits the metrics of the cluster while the placement service does not respond.
    let deadline = Instant::now() + PATIENCE;
    let metrics = loop {
        let mut metrics = parse(&scrape(address).await);
        metrics.extend(of_process.clone());
        if unseen_help(&literals, &metrics).is_empty() || Instant::now() > deadline {
            break metrics;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    };
    drop(stop);
    server.await.expect("the server does not panic").expect("the server can use its port");
    cluster.stop(store).await;

    let unseen = unseen_help(&literals, &metrics);
    assert!(
        unseen.is_empty(),
        "a new store does not export these metrics: {unseen:#?}\nWrite the HELP and TYPE lines of a metric even while \
         it has no samples"
    );
    metrics
}

async fn scrape(address: SocketAddr) -> String {
    let mut stream = tokio::net::TcpStream::connect(address).await.expect("the store accepts a connection");
    // With HTTP/1.0, the body is not chunked and ends with the connection.
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await.expect("the request can be sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).await.expect("the response can be read");
    let (head, body) = response.split_once("\r\n\r\n").expect("the response has a body");
    assert!(head.starts_with("HTTP/1.0 200"), "{response}");
    body.to_owned()
}

/// Reads the Prometheus text format. A family may have no samples, so its labels come from its help text, which names
/// each of them as in `(label store)`. The samples that exist must agree with the help text.
fn parse(exposition: &str) -> Metrics {
    let mut metrics = Metrics::new();
    let mut family = "";
    for line in exposition.lines() {
        if let Some(rest) = line.strip_prefix("# HELP ") {
            let (name, help) = rest.split_once(' ').expect("a metric has a help text");
            let labels: Vec<String> =
                help.split("(label ").skip(1).map(|after| source::identifier(after).to_owned()).collect();
            metrics.insert(name.to_owned(), Metric { labels, help: help.to_owned(), ..Metric::default() });
            family = name;
            continue;
        }
        let metric = metrics.get_mut(family).expect("a family starts with its help text");
        if let Some(rest) = line.strip_prefix("# TYPE ") {
            let (_, kind) = rest.split_once(' ').expect("a metric has a type");
            metric.kind = kind.to_owned();
        } else if let Some((_, pairs)) = line.split_once('{') {
            for pair in pairs.split("\",") {
                let label = source::identifier(pair);
                let is_named = label == "le" || metric.labels.iter().any(|named| named.as_str() == label);
                assert!(is_named, "the help text of {family} must contain \"(label {label})\"");
            }
        }
    }
    metrics
}

fn section_of(name: &str, sections: Sections) -> &'static str {
    let mut best = "";
    let mut best_length = 0;
    for &(title, prefixes) in sections {
        for &prefix in prefixes {
            if name.starts_with(prefix) && prefix.len() >= best_length {
                best = title;
                best_length = prefix.len();
            }
        }
    }
    best
}

fn render(store: &str, sections: Sections, metrics: &Metrics) -> String {
    let mut out = String::new();
    for &(title, _) in sections {
        out.push_str(&heading(2, &format!("{store}: {title} metrics")));
        for (name, metric) in metrics {
            if section_of(name, sections) == title {
                out.push_str(&row(name, metric));
            }
        }
    }
    assert_eq!(out.matches("\n- `").count(), metrics.len(), "{store}: each metric needs a section");
    out
}

/// A list item, because the longest names would leave no room for the description in a table.
fn row(name: &str, metric: &Metric) -> String {
    let mut text = format!("{} ({}): {}", code(name), metric.kind, sentence(&metric.help));
    let help_names_labels = metric.labels.iter().all(|label| metric.help.contains(&format!("(label {label})")));
    if !help_names_labels {
        text.push_str(&format!(" Labels: {}.", codes(&metric.labels)));
    }
    if !metric.note.is_empty() {
        text.push_str(&format!(" Difference from etcd: {}", sentence(&metric.note)));
    }
    item(&text)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_page_describes_every_metric() {
    let sharded = sharded_metrics().await;
    let text = page::fill(TEMPLATE, |name| match name {
        "etcd" => render("etcd store", ETCD_SECTIONS, &etcd_metrics()),
        "sharded" => render("Sharded store", SHARDED_SECTIONS, &sharded),
        other => panic!("unknown placeholder {other}"),
    });
    page::finish("docs/reference/metrics.md", &text);
}

#[test]
fn a_metric_that_a_scrape_omits_is_noticed() {
    let metrics = parse("# HELP a Size, by store (label store).\n# TYPE a gauge\na{store=\"1\"} 2\n");
    assert_eq!(metrics["a"].kind, "gauge");
    assert_eq!(metrics["a"].labels, ["store"]);
    let literals = ["a", "Size, by store (label store).", "b", "Only after an event."].map(str::to_owned);
    assert_eq!(unseen_help(&literals, &metrics), ["Only after an event."]);
}

#[test]
#[should_panic(expected = "(label zone)")]
fn a_label_that_the_help_omits_is_noticed() {
    parse("# HELP a Size, by store (label store).\n# TYPE a gauge\na{store=\"1\",zone=\"x\"} 2\n");
}

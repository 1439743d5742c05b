//! Strict identity mode, bound certificates, reused names and the peer port.

use futures_util::{StreamExt as _, stream};
use kontiki_api::rpc::watch_client::WatchClient;
use kontiki_api::rpc::watch_request::RequestUnion;
use kontiki_api::rpc::{WatchCreateRequest, WatchRequest, WatchResponse};
use kontiki_tls::Connector;
use tonic::transport::Channel;
use tonic::{Code, Streaming};

use super::secured::{STRICT, Secured};
use super::{get, put};
use crate::guarantees::authority::Authority;
use crate::support::{PATIENCE, free_ports, http_get, refused, run, until, wait_for};

const UID: &str = "7c9e6679-7425-40de-944b-e07fc1f90ae7";
pub const OWNER: &str = "ctl get owner --print-value-only";

/// Creates a tenant that has its name in the key `owner`.
pub fn create(secured: &Secured, name: &str, flags: &str) {
    secured.site.told(format!("tenant create {name} {flags}").trim());
    secured.site.insists(&format!("ctl --tenant {name} put owner {name}"));
}

/// What a successful command prints on standard error.
pub fn warnings(secured: &Secured, line: &str) -> String {
    let (status, _, error) = run(secured.site.cluster.directory(), &secured.site.words(line));
    assert!(status.success(), "{line}: {error}");
    error
}

async fn watch(channel: Channel) -> Streaming<WatchResponse> {
    let create = WatchCreateRequest { key: "owner".into(), ..WatchCreateRequest::default() };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = stream::iter([request]).chain(stream::pending());
    let mut responses = WatchClient::new(channel).watch(requests).await.unwrap().into_inner();
    assert!(responses.message().await.unwrap().unwrap().created);
    responses
}

#[tokio::test(flavor = "multi_thread")]
async fn strict_mode_rejects_every_certificate_that_is_neither_listed_nor_bound() {
    let metrics = free_ports(1)[0];
    let secured = Secured::start(1, &[STRICT, &format!("--listen-metrics-urls=http://127.0.0.1:{metrics}")]);
    secured.issue("plane", UID);
    secured.issue("nameless", "");
    secured.refuses("plane", OWNER, "not listed in --admin-cert-cn");
    assert_eq!(warnings(&secured, "tenant create shop --port"), "");
    create(&secured, "bank", "--port");

    for file in ["plane", "nameless", "member"] {
        for line in [OWNER, "ctl --tenant shop get owner", "ctl member list", "tenant list", "tenant delete shop"] {
            secured.refuses(file, line, "not listed in --admin-cert-cn");
        }
        let at_port = secured.channel(file, &secured.site.url("bank", 0)).await;
        assert_eq!(get(&at_port, "owner").await.unwrap_err().code(), Code::PermissionDenied);
    }
    for path in ["/readyz", "/metrics"] {
        assert!(http_get(metrics, path).await.unwrap().starts_with("HTTP/1.1 200"), "{path}");
    }

    secured.site.told(&format!("tenant set bank --bind {UID}"));
    assert!(secured.site.told("tenant show bank").contains(UID));
    assert_eq!(secured.told("plane", OWNER), "bank");
    secured.refuses("plane", "ctl --tenant shop get owner", "not authorized for the requested tenant");
    secured.refuses("plane", "tenant list", "does not serve the tenant API");
    secured.site.told("tenant set shop --admit bank");
    secured.told("plane", "ctl --tenant shop put key value");

    secured.site.refuses(&format!("tenant set shop --bind {UID}"), "already bound to tenant \"bank\"");
    secured.site.refuses("tenant set shop --bind admin", "belongs to an administrator");
    secured.site.refuses("tenant set shop --bind kontiki-tenant:bank", "already identifies a tenant");
    secured.site.refuses("tenant set shop --bind=", "invalid common name");
    secured.site.refuses("tenant set bank --unbind misspelled", "is not bound");
}

#[tokio::test(flavor = "multi_thread")]
async fn unbinding_ends_requests_and_streams_on_every_member() {
    for members in [1, 3] {
        let secured = Secured::start(members, &[STRICT]);
        secured.issue("plane", UID);
        create(&secured, "shop", &format!("--bind {UID}"));
        create(&secured, "events", "--port --admit shop");
        let last = members - 1;
        let own = secured.channel("plane", &secured.url(last)).await;
        let admitted = secured.channel("plane", &secured.site.url("events", last)).await;
        let mut watches = Vec::new();
        for channel in [&own, &admitted] {
            wait_for(async || put(channel, "key", "value").await.map_err(|status| status.to_string())).await;
            watches.push(watch(channel.clone()).await);
        }

        secured.site.told(&format!("tenant set shop --unbind {UID}"));
        for channel in [&own, &admitted] {
            assert!(put(channel, "key", "late").await.is_err());
        }
        for mut watch in watches {
            assert!(tokio::time::timeout(PATIENCE, watch.message()).await.unwrap().is_err());
        }
        secured.refuses("plane", OWNER, "has been unbound");
        assert_eq!([secured.site.get("shop", "key"), secured.site.get("events", "key")], ["value", "value"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_cannot_confirm_its_tenant_directory_admits_only_administrators() {
    let mut secured = Secured::start(3, &[STRICT]);
    secured.issue("shop", "kontiki-tenant:shop");
    create(&secured, "shop", "");
    let at_first = format!("{OWNER} --consistency=s --command-timeout=2s --endpoints={}", secured.url(0));
    let files = ["crt", "key"].map(|extension| secured.file(&format!("shop.{extension}")));
    let (directory, ca) =
        (secured.site.cluster.directory().to_owned(), secured.connector_files("shop").ca_file.unwrap());
    let read = || {
        let flags = ["--cacert", ca.to_str().unwrap(), "--cert", &files[0], "--key", &files[1]];
        run(&directory, &at_first.split(' ').chain(flags).collect::<Vec<_>>()).1
    };
    until("the member has the key", || read().trim() == "shop");
    secured.site.cluster.kill(1);
    secured.site.cluster.kill(2);
    assert_eq!(read(), "");
    assert_eq!(secured.site.insists(&format!("{OWNER} --tenant shop --consistency=s")).trim(), "shop");
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_stay_with_their_tenant_when_its_name_is_reused() {
    let secured = Secured::start(1, &[STRICT]);
    let site = &secured.site;
    secured.issue("first", "kontiki-tenant:shop");
    secured.issue("plane", UID);
    create(&secured, "shop", &format!("--bind {UID}"));
    site.told("snapshot save shop.db --tenant shop");
    site.told("tenant restore shop --replace --snapshot shop.db");
    site.told("tenant delete shop");
    site.told("tenant undelete shop");
    assert_eq!([secured.told("first", OWNER), secured.told("plane", OWNER)], ["shop", "shop"]);

    site.told("tenant delete shop");
    site.told("tenant create shop");
    secured.issue("second", "kontiki-tenant:shop");
    secured.told("second", "ctl put owner second");
    create(&secured, "events", "--admit shop");
    for line in [OWNER, "ctl --tenant events get owner"] {
        secured.refuses("first", line, "issued for an earlier tenant");
        secured.refuses("plane", line, "its tenant has been deleted");
    }

    // The first tenant returns, and finds its own certificates but not those of the second.
    site.told("tenant undelete shop --as first");
    site.told("tenant delete shop");
    site.told("tenant delete first");
    site.told("tenant undelete first --as shop");
    assert_eq!([secured.told("first", OWNER), secured.told("plane", OWNER)], ["shop", "shop"]);
    secured.refuses("second", OWNER, "issued for an earlier tenant");

    site.told("tenant delete shop --keep 0s --which all");
    until("the deleted tenants are purged", || !site.told("tenant list").contains("shop"));
    create(&secured, "shop", "");
    secured.refuses("first", OWNER, "issued for an earlier tenant");
    site.told("tenant set shop --certificates-since any");
    assert_eq!(secured.told("first", OWNER), "shop");
}

#[tokio::test(flavor = "multi_thread")]
async fn without_strict_mode_the_tools_warn_and_names_cannot_be_bound() {
    let mut secured = Secured::prepare(3, &[]);
    secured.site.cluster.add_flag(1, STRICT.to_owned());
    secured.start_all();
    secured.issue("plane", UID);
    secured.issue("shop", "kontiki-tenant:shop");
    secured.site.told("ctl put owner default");
    assert_eq!(secured.told("plane", OWNER), "default");

    let warned = warnings(&secured, "tenant create shop");
    assert!(warned.contains("WARNING: strict identity mode is off on"), "{warned}");
    assert!(warned.contains("m0") && !warned.contains("m1") && warned.contains("m2"), "{warned}");
    let (_, report, _) = run(secured.site.cluster.directory(), &secured.site.words("doctor -w json"));
    assert!(report.contains("tenants-not-isolated"), "{report}");

    secured.site.told("tenant delete shop");
    secured.site.refuses(&format!("tenant create shop --bind {UID}"), "does not run in strict identity mode");
    assert!(warnings(&secured, "tenant create shop").contains("an earlier tenant had the same"));
    secured.site.insists("ctl --tenant shop put owner shop");
    assert_eq!(secured.told("shop", OWNER), "shop");
    secured.site.told("tenant set shop --certificates-since now");
    secured.refuses("shop", OWNER, "has been revoked");

    // During the switch to strict mode, names are bound at a member that has it.
    let at_strict = format!("--endpoints={}", secured.url(1));
    let at_lenient = std::mem::replace(&mut secured.site.flags[0], at_strict);
    let warned = warnings(&secured, &format!("tenant set shop --bind {UID}"));
    assert!(warned.contains("bindings require strict identity mode") && warned.contains("m0"), "{warned}");
    secured.site.flags[0] = at_lenient;
    assert!(secured.site.told("tenant show shop").contains(UID));
    assert_eq!(secured.told("plane", OWNER), "shop");
    secured.site.insists(&format!("tenant set shop --unbind {UID}"));
    secured.refuses("plane", OWNER, "has been unbound");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_tools_warn_of_a_member_whose_identity_mode_is_unknown() {
    let mut secured = Secured::start(3, &[STRICT]);
    secured.site.told("tenant create shop");
    secured.site.cluster.kill(2);
    secured.site.flags[0] = format!("--endpoints={}", secured.url(0));
    secured.site.insists("ctl put owner default");
    secured.site.insists("ctl --tenant shop put owner shop");

    for command in ["tenant create blog".to_owned(), format!("tenant set shop --bind {UID}")] {
        let warned = warnings(&secured, &command);
        let line = warned.lines().find(|line| line.contains("cannot check strict identity mode"));
        assert!(line.is_some_and(|line| line.contains("m2") && !line.contains("m0")), "{warned}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bound_certificate_counts_toward_its_tenants_connections() {
    let secured = Secured::start(1, &[STRICT, "--tenant-max-connections=2"]);
    secured.issue("plane", UID);
    secured.issue("shop", "kontiki-tenant:shop");
    secured.site.told(&format!("tenant create shop --port --bind {UID}"));
    let open =
        [secured.channel("shop", &secured.url(0)).await, secured.channel("admin", &secured.site.url("shop", 0)).await];
    for channel in &open {
        wait_for(async || get(channel, "key").await.map_err(|status| status.to_string())).await;
    }
    assert!(get(&secured.channel("plane", &secured.url(0)).await, "key").await.is_err());
    let log = secured.site.cluster.log(0);
    assert!(log.lines().any(|line| line.contains("--tenant-max-connections") && line.contains("shop")), "{log}");
}

/// Gives the only member a peer port that trusts the clients' CA. Returns its URL.
fn share_ca_with_peers(secured: &mut Secured) -> String {
    let url = format!("https://127.0.0.1:{}", free_ports(1)[0]);
    let flags = [
        format!("--listen-peer-urls={url}"),
        format!("--initial-advertise-peer-urls={url}"),
        format!("--initial-cluster=m0={url}"),
        format!("--peer-cert-file={}", secured.file("member.crt")),
        format!("--peer-key-file={}", secured.file("member.key")),
        format!("--peer-trusted-ca-file={}", secured.file("ca.crt")),
    ];
    flags.into_iter().for_each(|flag| secured.site.cluster.add_flag(0, flag));
    url
}

#[tokio::test(flavor = "multi_thread")]
async fn the_peer_port_rejects_the_certificates_of_tenants() {
    let mut secured = Secured::prepare(1, &[]);
    let url = share_ca_with_peers(&mut secured);
    secured.start_all();
    secured.issue("shop", "kontiki-tenant:shop");
    secured.issue("plane", UID);
    let is_accepted = async |file: &str| {
        let connector = Connector::for_command_line(secured.connector_files(file)).unwrap();
        kontiki_transport::ask(&url, Some(&connector), PATIENCE).await.is_ok()
    };
    assert!(is_accepted("plane").await);
    assert!(!is_accepted("shop").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_binding_never_locks_a_member_out_of_the_peer_port() {
    let mut secured = Secured::prepare(1, &[STRICT, "--peer-cert-allowed-cn=member"]);
    share_ca_with_peers(&mut secured);
    secured.start_all();
    secured.site.refuses("tenant create shop --bind member", "is listed in --peer-cert-allowed-cn");

    let mut secured = Secured::prepare(1, &[STRICT, "--peer-cert-allowed-hostname=127.0.0.1"]);
    let url = share_ca_with_peers(&mut secured);
    secured.start_all();
    secured.issue("m1", "m1");
    secured.site.told("tenant create shop --bind m1");
    let connector = Connector::for_command_line(secured.connector_files("m1")).unwrap();
    assert!(kontiki_transport::ask(&url, Some(&connector), PATIENCE).await.is_ok());
}

#[test]
fn strict_mode_refuses_a_client_ca_below_the_peer_ca() {
    let mut secured = Secured::prepare(1, &[STRICT]);
    share_ca_with_peers(&mut secured);
    let root = Authority::new("root");
    let middle = root.intermediate("middle");
    let lowest = middle.intermediate("lowest");
    std::fs::write(secured.file("peers.crt"), &root.pem).unwrap();
    let peer_ca = format!("--peer-trusted-ca-file={}", secured.file("peers.crt"));
    let cluster = &secured.site.cluster;
    let words: Vec<&str> = cluster.arguments(0).iter().chain([&peer_ca]).map(String::as_str).collect();
    let check = |client_ca: &str| {
        std::fs::write(secured.file("ca.crt"), client_ca).unwrap();
        run(cluster.directory(), &[&words[..], &["--check-config"]].concat())
    };
    for client_ca in [middle.pem.clone(), format!("{}{}", lowest.pem, middle.pem)] {
        let (status, _, error) = check(&client_ca);
        assert!(!status.success() && error.contains("is trusted for both clients and peers"), "{error}");
    }
    let (status, _, error) = check(&Authority::new("root").pem);
    assert!(status.success(), "an unrelated CA may have the same name: {error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_peer_port_rejects_a_client_that_supplies_the_links_to_the_peer_ca() {
    let mut secured = Secured::prepare(1, &[STRICT]);
    let url = share_ca_with_peers(&mut secured);
    let root = Authority::new("root");
    let middle = root.intermediate("middle");
    let clients = middle.intermediate("clients");
    let directory = secured.site.cluster.directory().to_owned();
    let issue = |authority: &Authority, name: &str, links: &[&str]| {
        authority.issue_as(name, "127.0.0.1", &directory.join(name));
        let file = directory.join(format!("{name}.crt"));
        std::fs::write(&file, std::fs::read_to_string(&file).unwrap() + &links.concat()).unwrap();
    };
    issue(&root, "peer", &[]);
    issue(&middle, "other-peer", &[&middle.pem]);
    issue(&clients, "customer", &[&clients.pem, &middle.pem]);
    let own_ca = std::fs::read_to_string(secured.file("ca.crt")).unwrap();
    std::fs::write(secured.file("ca.crt"), own_ca + &clients.pem).unwrap();
    std::fs::write(secured.file("root.crt"), &root.pem).unwrap();
    for (flag, file) in [("trusted-ca", "root.crt"), ("cert", "peer.crt"), ("key", "peer.key")] {
        let flag = format!("--peer-{flag}-file={}", secured.file(file));
        secured.site.cluster.add_flag(0, flag);
    }
    secured.start_all();

    let is_accepted = async |file: &str| {
        let mut files = secured.connector_files(file);
        files.ca_file = Some(secured.file("root.crt").into());
        kontiki_transport::ask(&url, Some(&Connector::for_command_line(files).unwrap()), PATIENCE).await.is_ok()
    };
    assert!(is_accepted("other-peer").await);
    assert!(!is_accepted("customer").await);
}

#[test]
fn strict_mode_refuses_flags_that_would_undermine_it() {
    let mut secured = Secured::prepare(1, &[STRICT]);
    share_ca_with_peers(&mut secured);
    let cluster = &secured.site.cluster;
    let check = |flag: &'static str| -> Vec<&str> {
        cluster.arguments(0).iter().map(String::as_str).chain([flag, "--check-config"]).collect()
    };
    for (flag, reason) in [
        ("--client-cert-auth=false", "requires --client-cert-auth"),
        ("--listen-client-http-urls=http://127.0.0.1:1", "uses plaintext"),
        ("--admin-cert-cn=kontiki-tenant:shop", "common name of a tenant certificate"),
        ("--require-tenant", "is trusted for both clients and peers"),
    ] {
        let error = refused(cluster.directory(), &check(flag));
        assert!(error.contains(reason), "{flag}: {error}");
    }
    let (status, _, error) = run(cluster.directory(), &check("--peer-cert-allowed-cn=member"));
    assert!(status.success(), "{error}");
}

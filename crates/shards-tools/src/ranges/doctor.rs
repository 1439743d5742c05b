//! What `kontiki doctor` does for a sharded cluster: the checks of `kontiki ranges`, and those of this machine and of certificates.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::future::join_all;
use kontiki_cli::doctor::certificates::{self, Certificates, Origin};
use kontiki_cli::doctor::finding::{Finding, Found, MemberLine};
use kontiki_cli::doctor::words::shell;
use kontiki_cli::doctor::{Process, Referral, Specialist, disks, exposure, machine, now};
use kontiki_cli::file_kinds::is_store_dir;
use kontiki_cli::output::Form;
use kontiki_health::{State, runbooks};
use kontiki_shards::health::Health;
use kontiki_shards::{StoreState, findings};
use tokio::net::TcpStream;

use super::args::Connection;
use super::cluster::Cluster;
use crate::store;

/// The doctor's way to this module.
pub const SPECIALIST: Specialist = Specialist { recognises, examine: |referral| Box::pin(examine(referral)) };

const STORE: Process = Process {
    noun: "store",
    faster_disk: "check whether other processes are using the disk, and whether its IOPS are limited. Every write \
                  waits for an fsync, so a store needs an SSD",
    more_room: "free up space, enlarge the disk or add a store, but do not delete anything in the data directory",
    renew: "issue a new certificate, and replace the certificate and key files. Stores use the new files for new \
            connections without a restart",
};

fn variable(name: &str) -> Option<String> {
    std::env::var(format!("KONTIKI_{name}")).ok().filter(|text| !text.is_empty())
}

fn recognises(referral: &Referral) -> bool {
    let is_vague = referral.endpoints.is_empty() && referral.config_file.is_none() && referral.data_dir.is_none();
    is_vague && ["CONFIG_FILE", "ENDPOINTS"].into_iter().any(|name| variable(name).is_some())
        || referral.data_dir.as_deref().is_some_and(is_store_dir)
        || referral.config_file.as_deref().is_some_and(store::is_its_file)
}

async fn examine(referral: Referral) -> Result<Found, String> {
    let Referral { endpoints, tls, config_file, data_dir, machine_only, timeout, slow_sync } = referral;
    let (mut found, config_file) = (Found::default(), config_file.or_else(|| variable("CONFIG_FILE")));
    let usual = variable("ENDPOINTS").map(|all| all.split(',').map(str::to_owned).collect()).unwrap_or_default();
    if let Some((path, Err(problem))) = config_file.as_deref().map(|path| (path, store::check_file(path))) {
        let finding =
            Finding::new("config-invalid", problem, "fix the configuration file. A store cannot start with this file");
        found.add(finding.run([format!("kontiki store --check-config --config-file={}", shell(path))]));
    }
    let flags = Connection {
        endpoints: if endpoints.is_empty() { usual } else { endpoints },
        config_file: config_file.and_then(|path| store::read_file(&path).ok()).map(Arc::new),
        cacert: tls.ca_file.or_else(|| variable("CACERT").map(Into::into)),
        cert: tls.cert_file.or_else(|| variable("CERT").map(Into::into)),
        key_file: tls.key_file.or_else(|| variable("KEY").map(Into::into)),
        command_timeout: timeout,
        write_out: Form::Simple,
    };
    let dir = data_dir.or(Some(PathBuf::from(flags.setting("data-dir")))).filter(|dir| dir != Path::new(""));
    let cluster = async {
        if machine_only {
            return None;
        }
        Some(async { Cluster::open(&flags).await?.health().await }.await)
    };
    let (machine, health) = tokio::join!(machine::look(dir.into_iter().collect()), cluster);
    disks::check(&machine, STORE, (machine_only, slow_sync), &mut found);
    let stores = health.iter().flatten().flat_map(|health| &health.status.stores);
    let peer_urls: Vec<String> = stores.map(|store| store.info.peer_url.clone()).collect();
    let ports = match health {
        Some(Ok(health)) => of_cluster(&health, &mut found),
        Some(Err(failure)) => {
            let advice = "check the stores' processes, --endpoints, the client certificate and its permissions. \
                          `kontiki ranges` accepts the same flags";
            found.add(Finding::new("unreachable", failure.in_one_line(), advice));
            flags.addresses() // an expired certificate may be the reason
        }
        None => {
            found.gap("the cluster", "--machine-only is set");
            Vec::new()
        }
    };
    let own = flags.tls_files();
    let fetch = async |url: &String| {
        let address = url.split_once("://").map_or(&url[..], |(_, address)| address).trim_end_matches('/');
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
        let wire = || async { TcpStream::connect(address).await.map_err(|error| error.to_string()) };
        let read = if peer_urls.contains(url) {
            certificates::presented_to_peers(&own, host, wire, timeout).await
        } else {
            certificates::presented(&own, host, wire(), timeout).await
        };
        Certificates { origin: Origin::Port(url.clone()), read, is_forbidden: false }
    };
    let uses_tls = |url: &&String| url.starts_with("https://") || own.ca_file.is_some() && !url.contains("://");
    let (presented, files) = (
        join_all(ports.iter().filter(uses_tls).map(fetch)).await,
        certificates::in_files(&own, |flag| flags.setting(flag)),
    );
    certificates::check(files.iter().chain(&presented), now(), STORE, &mut found);
    Ok(found)
}

/// Returns the URLs of the stores that are up.
fn of_cluster(health: &Health, found: &mut Found) -> Vec<String> {
    let Health { status, verdict, policy, .. } = health;
    let stores = || status.stores.iter().filter(|store| store.info.state != StoreState::Removed);
    let ranges = findings::count(status.ranges, "range");
    found.examined.push(format!("Sharded cluster {} has {ranges}. Run `kontiki ranges` for details.", status.cluster));
    found.examined.extend((!health.survival.is_empty()).then(|| findings::survival(&health.survival)));
    found.members.extend(stores().map(|store| MemberLine {
        name: format!("store {}", store.info.id),
        id: store.info.id.to_string(),
        role: findings::store_state(store),
        program: None,
        endpoint: Some(store.info.client_url.clone()),
    }));
    let action = match health.runbook() {
        Some(page) => runbooks::attach(&verdict.action, page),
        None => verdict.action.clone(),
    };
    match verdict.state {
        State::Down => found.add(Finding::new("writes-fail", &verdict.consequence, action)),
        State::Unknown => found.add(Finding::new("cannot-check", &verdict.consequence, action)),
        State::Degraded if health.findings.iter().all(|finding| !finding.is_problem) => {
            found.add(Finding::new("cluster-problem", &verdict.consequence, action));
        }
        State::Degraded | State::Healthy => {}
    }
    for finding in &health.findings {
        found.add(Finding::new(
            if finding.is_problem { "cluster-problem" } else { "cluster-note" },
            &finding.what,
            &finding.advice,
        ));
    }
    let urls = stores().flat_map(|store| [&store.info.client_url, &store.info.peer_url]);
    exposure::check(urls, found);
    if policy.rights.is_empty() && stores().any(|store| exposure::is_remote(&store.info.client_url)) {
        found.add(Finding::new(
            "open-access",
            "access control is off, so every client that can connect may read all keys and administer the cluster",
            "grant permissions with `kontiki ranges access grant`. If all clients are trusted, add --ignore open-access",
        ));
    }
    if !health.has_backups {
        found.gap(
            "backups",
            "no store has scheduled backups (--backup-to). Make sure that the cluster is backed up some other way",
        );
    }
    if policy.keep(stores().map(|store| &store.info)).is_none() {
        found.gap(
            "garbage collection",
            "--gc-keep is not set on every store. If clients use transactions, make sure that garbage collection is \
             run some other way",
        );
    }
    stores()
        .filter(|store| store.is_up)
        .flat_map(|store| [store.info.client_url.clone(), store.info.peer_url.clone()])
        .collect()
}

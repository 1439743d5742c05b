//! Logs the settings with which a member starts.

use kontiki_cli::url::joined;
use kontiki_cli::version;
use kontiki_server::Versions;

use super::ServerConfig;

/// Logs the versions and the settings. If etcd logs the same setting, it has the same name.
pub fn report(config: &ServerConfig) {
    let initial_cluster = config.initial_cluster.iter().flat_map(|member| {
        let named = |url| format!("{}={url}", member.name);
        member.peer_urls.iter().map(named)
    });
    tracing::info!(
        etcd_version = Versions::default().server,
        git_sha = version::commit(),
        kontiki_version = version::NUMBER,
        cores = kontiki_cli::process::cores(),
        name = config.name,
        data_dir = %config.data_dir.display(),
        force_new_cluster = config.force_new_cluster,
        heartbeat_interval = ?config.heartbeat_interval,
        election_timeout = ?config.election_timeout,
        snapshot_catchup_entries = config.trailing_entries,
        initial_advertise_peer_urls = joined(&config.advertise_peer),
        listen_peer_urls = joined(&config.listen_peer),
        advertise_client_urls = joined(&config.advertise_client),
        listen_client_urls = joined(&config.listen_client),
        listen_metrics_urls = joined(&config.listen_metrics),
        local_address = config.local_address.map(|address| address.to_string()).unwrap_or_default(),
        initial_cluster = initial_cluster.collect::<Vec<_>>().join(","),
        initial_cluster_state = if config.new_cluster { "new" } else { "existing" },
        initial_cluster_token = config.initial_cluster_token,
        quota_backend_bytes = config.quota_bytes,
        max_request_bytes = config.request_bytes_max,
        pre_vote = config.pre_vote,
        strict_reconfig_check = config.strict_reconfig_check,
        auto_compaction = %config.auto_compaction,
        max_learners = config.learners_max,
        auto_promote_learners = config.promotes_learners,
        auto_disarm_nospace = config.disarms_no_space,
        v2_deprecation = "write-only",
        "starting an etcd server"
    );
    tracing::info!(
        auth_token = config.auth.token,
        auth_token_ttl_seconds = config.auth.token_ttl.as_secs(),
        bcrypt_cost = config.auth.bcrypt_cost,
        client_tls = config.client_tls.cert_file.is_some() || config.client_tls.auto_tls,
        client_cert_auth = config.client_tls.client_cert_auth,
        peer_tls = config.peer_tls.cert_file.is_some() || config.peer_tls.auto_tls,
        peer_client_cert_auth = config.peer_tls.client_cert_auth,
        grpc_keepalive_min_seconds = config.keepalive_min.as_secs_f64(),
        "authentication and TLS settings"
    );
}

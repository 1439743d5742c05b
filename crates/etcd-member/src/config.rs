//! The configuration of a member: the values of its flags, checked and in the form that a member needs.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use kontiki_cli::logging::{LogFlags, LogSettings};
use kontiki_etcd_recovery::service::BackupSettings;
use kontiki_rpc_server::observe::AuditSettings;
use kontiki_server::Console;
use kontiki_store::Given;
use kontiki_tls::TlsFiles;

use self::connections::ConnectionSettings;
use self::identity::IdentitySettings;
use self::memory::MemoryPlan;
pub use self::memory::restart_if_memory_is_scarce;
use self::tenants::TenantSettings;
pub use self::tenants::port_range;
use crate::discovery::Discovery;
use crate::flags::{ConfigError, Settings, bounded, choice, value_error};
use crate::traces::TraceSettings;

mod addresses;
pub mod auth;
mod backups;
pub mod check;
pub mod compaction;
mod connections;
pub mod features;
mod identity;
mod memory;
pub mod report;
mod tenants;
mod tls;

use addresses::{advertise_client, listened, local_address, read_urls, urls};
use auth::AuthSettings;
use compaction::AutoCompaction;
use features::FeatureGates;

use kontiki_cli::url::{Url, joined};

/// etcd's upper bound for `--election-timeout`, in milliseconds.
const ELECTION_TIMEOUT_MS_MAX: u64 = 50_000;

/// etcd's default for `--watch-progress-notify-interval`, and the shortest that it uses.
const PROGRESS_NOTIFY_INTERVAL: Duration = Duration::from_secs(10 * 60);
const PROGRESS_NOTIFY_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// One entry of `--initial-cluster`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialMember {
    /// Its `--name`.
    pub name: String,
    /// Its `--initial-advertise-peer-urls`.
    pub peer_urls: Vec<Url>,
}

/// The complete configuration of a member.
#[derive(Clone, Debug)]
pub struct ServerConfig {
    /// Name of this member.
    pub name: String,
    /// Which of the flags for the first start were given.
    pub given: Given,
    /// Its data directory.
    pub data_dir: PathBuf,
    /// The directory of its log, if that is separate.
    pub wal_dir: Option<PathBuf>,
    /// Where it listens for clients.
    pub listen_client: Vec<Url>,
    /// Where it listens for other members.
    pub listen_peer: Vec<Url>,
    /// Where it listens for HTTP of clients, if that is separate from gRPC.
    pub listen_client_http: Vec<Url>,
    /// Where it listens for requests for health and metrics only.
    pub listen_metrics: Vec<Url>,
    /// URLs at which clients can reach this member.
    pub advertise_client: Vec<Url>,
    /// URLs at which other members can reach this one.
    pub advertise_peer: Vec<Url>,
    /// The address from which this member connects to the others. None lets the system choose one.
    pub local_address: Option<IpAddr>,
    /// How a new member finds the initial cluster, if the flags do not contain it.
    pub discovery: Option<Discovery>,
    /// The first members of the cluster.
    pub initial_cluster: Vec<InitialMember>,
    /// Differs between clusters, so that they cannot mix.
    pub initial_cluster_token: String,
    /// Start a new cluster instead of joining one.
    pub new_cluster: bool,
    /// Make a cluster of one from this member's data.
    pub force_new_cluster: bool,
    /// Time between a leader's heartbeats.
    pub heartbeat_interval: Duration,
    /// Time without a leader before an election.
    pub election_timeout: Duration,
    /// Ask the others whether an election could succeed before starting one.
    pub pre_vote: bool,
    /// Largest size of the data in bytes, as `--quota-backend-bytes` has it.
    pub quota_bytes: i64,
    /// Entries that the log keeps after a checkpoint, for members that are behind.
    pub trailing_entries: u64,
    /// Largest number of operations in a transaction.
    pub txn_operations_max: usize,
    /// Largest size of a request in bytes.
    pub request_bytes_max: usize,
    /// Largest number of calls at the same time on one connection.
    pub concurrent_streams_max: u32,
    /// Time between pings to an idle client; zero sends none.
    pub keepalive_interval: Duration,
    /// Longest time for the response to a ping.
    pub keepalive_timeout: Duration,
    /// Shortest time between pings of a client; one that pings more often is disconnected.
    pub keepalive_min: Duration,
    /// A unary call that takes longer is logged.
    pub slow_request: Duration,
    /// A request is logged if applying it, or reading for it, takes longer.
    pub slow_apply: Duration,
    /// Largest number of learners.
    pub learners_max: usize,
    /// Learners vote as soon as they have caught up.
    pub promotes_learners: bool,
    /// The feature level does not rise.
    pub holds_feature_level: bool,
    /// The members with the highest one lead.
    pub leader_priority: u8,
    /// Health is degraded with fewer voters.
    pub expected_voters: usize,
    /// The member clears its own alarm NOSPACE.
    pub disarms_no_space: bool,
    /// Refuse changes of the membership that could cost the cluster its quorum.
    pub strict_reconfig_check: bool,
    /// Users' tokens and passwords.
    pub auth: AuthSettings,
    /// Removal of old revisions.
    pub auto_compaction: AutoCompaction,
    /// Where and when backups are made, if at all.
    pub backups: Option<BackupSettings>,
    /// Features that are on or off.
    pub gates: FeatureGates,
    /// Time between progress reports to watches without events.
    pub progress_notify_interval: Duration,
    /// True if the metrics contain the duration of every call.
    pub metrics_extensive: bool,
    /// Host names that HTTP requests may use.
    pub host_whitelist: Vec<String>,
    /// Origins of web pages that may read responses.
    pub cors: Vec<String>,
    /// Serve JSON under `/v3/`.
    pub gateway: bool,
    /// What the console under `/ui/` offers.
    pub console: Console,
    /// `--admin-cert-cn` and `--require-tenant`.
    pub identity: IdentitySettings,
    /// `--tenant-…`.
    pub tenants: TenantSettings,
    /// What follows from the memory limit.
    pub memory: MemoryPlan,
    /// The limits on client connections.
    pub connections: ConnectionSettings,
    /// Serve `/debug/pprof/`.
    pub profiles: bool,
    /// TLS towards clients.
    pub client_tls: TlsFiles,
    /// TLS between members.
    pub peer_tls: TlsFiles,
    /// Where spans of distributed traces go, if anywhere.
    pub traces: Option<TraceSettings>,
    /// `--audit-log-…`.
    pub audit: Option<AuditSettings>,
    /// What to log, in which format, and where.
    pub log: LogSettings,
    /// Warnings to log as soon as the logger exists.
    pub warnings: Vec<String>,
}

/// The data directory that these settings name or imply.
pub fn data_dir_of(settings: &Settings) -> PathBuf {
    match settings.text("data-dir") {
        "" => PathBuf::from(format!("{}.etcd", settings.text("name"))),
        path => PathBuf::from(path),
    }
}

impl ServerConfig {
    /// Reads the values of the flags, fills in missing ones, and checks everything.
    pub fn settle(settings: &Settings) -> Result<ServerConfig, ConfigError> {
        let name = settings.text("name").to_owned();
        if name.is_empty() {
            return Err(value_error("name", "must not be empty"));
        }
        printable("name", &name)?;
        printable("initial-cluster-token", settings.text("initial-cluster-token"))?;
        let (heartbeat_interval, election_timeout) = timing(settings)?;
        let data_dir = data_dir_of(settings);
        let mut warnings = settings.warnings.clone();
        let listen_client = listened(settings, "listen-client-urls", &mut warnings)?;
        let advertise_peer = urls(settings, "initial-advertise-peer-urls")?;
        let advertise_client = advertise_client(settings, &listen_client, &advertise_peer, &mut warnings)?;
        let gates = FeatureGates::settle(settings, &mut warnings)?;
        let binds = gates.is_on("SetMemberLocalAddr") || settings.switch("experimental-set-member-localaddr");
        let local_address = if binds { local_address(&advertise_peer, &mut warnings) } else { None };
        check_unused(settings)?;
        let discovery = Discovery::settle(settings)?;
        let token = discovery.as_ref().and_then(Discovery::token).unwrap_or(settings.text("initial-cluster-token"));
        let mut config = ServerConfig {
            given: Given {
                name: settings.is_set("name"),
                initial_cluster: settings.is_set("initial-cluster"),
                initial_cluster_token: settings.is_set("initial-cluster-token"),
            },
            wal_dir: Some(settings.text("wal-dir")).filter(|path| !path.is_empty()).map(PathBuf::from),
            listen_peer: listened(settings, "listen-peer-urls", &mut warnings)?,
            listen_client_http: listened(settings, "listen-client-http-urls", &mut warnings)?,
            listen_metrics: listened(settings, "listen-metrics-urls", &mut warnings)?,
            advertise_client,
            local_address,
            initial_cluster: initial_cluster(settings, &name, &advertise_peer)?,
            initial_cluster_token: token.to_owned(),
            discovery,
            new_cluster: choice(settings, "initial-cluster-state", &["new", "existing"])? == "new",
            force_new_cluster: settings.switch("force-new-cluster"),
            pre_vote: settings.switch("pre-vote"),
            quota_bytes: settings.signed("quota-backend-bytes"),
            trailing_entries: settings.unsigned("snapshot-catchup-entries"),
            txn_operations_max: bounded(settings, "max-txn-ops", 1, 1 << 20)? as usize,
            request_bytes_max: bounded(settings, "max-request-bytes", 1, 1 << 30)? as usize,
            concurrent_streams_max: bounded(settings, "max-concurrent-streams", 1, u64::from(u32::MAX))? as u32,
            keepalive_interval: settings.duration("grpc-keepalive-interval"),
            keepalive_timeout: settings.duration("grpc-keepalive-timeout"),
            keepalive_min: settings.duration("grpc-keepalive-min-time"),
            slow_request: settings.duration("warning-unary-request-duration"),
            slow_apply: settings.duration("warning-apply-duration"),
            learners_max: bounded(settings, "max-learners", 0, 1 << 16)? as usize,
            expected_voters: bounded(settings, "expected-voters", 0, 1 << 16)? as usize,
            holds_feature_level: settings.switch("hold-feature-level"),
            leader_priority: bounded(settings, "leader-priority", 1, u8::MAX.into())? as u8,
            promotes_learners: settings.switch("auto-promote-learners"),
            disarms_no_space: settings.switch("auto-disarm-nospace"),
            strict_reconfig_check: settings.switch("strict-reconfig-check"),
            auth: AuthSettings::settle(settings, &mut warnings)?,
            auto_compaction: AutoCompaction::settle(settings)?,
            backups: backups::settle(settings, &mut warnings)?,
            gates,
            progress_notify_interval: progress_notify_interval(settings),
            metrics_extensive: choice(settings, "metrics", &["basic", "extensive"])? == "extensive",
            host_whitelist: settings.list("host-whitelist").to_vec(),
            cors: settings.list("cors").to_vec(),
            gateway: settings.switch("enable-grpc-gateway"),
            console: console(settings, &mut warnings)?,
            identity: IdentitySettings::settle(settings)?,
            tenants: TenantSettings::settle(settings, &mut warnings)?,
            memory: MemoryPlan { limit: kontiki_cli::MemoryLimit::current() },
            connections: ConnectionSettings::settle(settings),
            profiles: settings.switch("enable-pprof"),
            client_tls: tls::client(settings)?,
            peer_tls: tls::peer(settings)?,
            traces: TraceSettings::settle(settings)?,
            audit: AuditSettings::of_flags(
                settings.text("audit-log-file"),
                settings.list("audit-log-prefixes"),
                settings.unsigned("audit-log-max-bytes"),
                &mut warnings,
            ),
            log: log_settings(settings, &mut warnings)?,
            warnings,
            name,
            data_dir,
            listen_client,
            advertise_peer,
            heartbeat_interval,
            election_timeout,
        };
        let listened = [&config.listen_client, &config.listen_peer, &config.listen_client_http, &config.listen_metrics];
        config.tenants.check_apart(listened.into_iter().flatten())?;
        if config.name == "default" {
            let warning = "this member is named \"default\": give each member a unique name with --name";
            config.warnings.push(warning.to_owned());
        }
        config.check_ports()?;
        config.check_tls()?;
        let client_urls = config.listen_client.iter().chain(&config.listen_client_http);
        config.identity.check_clients(&config.client_tls, client_urls)?;
        config.identity.check_peers(&config.client_tls, &config.peer_tls, &config.listen_peer, &mut config.warnings)?;
        config.check_membership()?;
        Ok(config)
    }

    /// Checks that URLs and certificates fit together.
    fn check_tls(&mut self) -> Result<(), ConfigError> {
        let (client, peer) = ("cert-file", "peer-cert-file");
        if self.listen_metrics.iter().any(Url::is_secure)
            && self.client_tls.cert_file.is_none()
            && !self.client_tls.auto_tls
        {
            // This is etcd's text, because scripts look for it.
            let problem = "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url";
            return Err(value_error("listen-metrics-urls", problem));
        }
        tls::check_urls(&self.client_tls, "listen-client-urls", client, &self.listen_client, &mut self.warnings)?;
        let http = &self.listen_client_http;
        tls::check_urls(&self.client_tls, "listen-client-http-urls", client, http, &mut self.warnings)?;
        tls::check_urls(&self.peer_tls, "listen-peer-urls", peer, &self.listen_peer, &mut self.warnings)
    }

    /// Checks that no address is used for two purposes. Clients can use `http` and `https` on the same one.
    fn check_ports(&self) -> Result<(), ConfigError> {
        let listening = [
            ("listen-client-urls", &self.listen_client),
            ("listen-client-http-urls", &self.listen_client_http),
            ("listen-peer-urls", &self.listen_peer),
            ("listen-metrics-urls", &self.listen_metrics),
        ];
        let mut taken: Vec<(&Url, &'static str)> = Vec::new();
        for (flag, urls) in listening {
            for url in urls {
                let is_taken = |(before, other): &&(&Url, &'static str)| *other != flag && before.has_same_address(url);
                if let Some((_, other)) = taken.iter().find(is_taken) {
                    return Err(value_error(
                        flag,
                        format!("{url} is already used by --{other}: choose a different port"),
                    ));
                }
                taken.push((url, flag));
            }
        }
        Ok(())
    }

    /// True if the member has started before, and its data contains its cluster.
    pub fn has_data(&self) -> bool {
        // If that cannot be checked, the start reports the reason.
        self.data_dir.join("member/identity").try_exists().unwrap_or(true)
    }

    /// Sets the initial cluster that discovery has found.
    pub fn found(&mut self, initial_cluster: &str) -> Result<(), ConfigError> {
        self.initial_cluster = read_initial_cluster(initial_cluster)?;
        self.check_membership()
    }

    /// Checks that the initial cluster contains this member with the URLs that it advertises. If a member has data,
    /// that contains its cluster, and the flags no longer count.
    fn check_membership(&self) -> Result<(), ConfigError> {
        if self.has_data() {
            return Ok(());
        }
        agree(named(&self.initial_cluster, &self.name)?, &self.advertise_peer)
    }
}

/// The first members of a new cluster, from the flags of `snapshot restore`. The member called `name` must be one of
/// them, with the URLs that it advertises.
pub fn founders(
    name: &str,
    token: &str,
    initial_cluster: Option<&str>,
    advertise_peer: &str,
) -> Result<Vec<InitialMember>, ConfigError> {
    if name.is_empty() {
        return Err(value_error("name", "must not be empty"));
    }
    printable("name", name)?;
    printable("initial-cluster-token", token)?;
    let texts = advertise_peer.split(',').map(str::to_owned).collect::<Vec<_>>();
    let advertise_peer = read_urls("initial-advertise-peer-urls", &texts)?;
    let members = match initial_cluster {
        Some(text) => read_initial_cluster(text)?,
        None => vec![InitialMember { name: name.to_owned(), peer_urls: advertise_peer.clone() }],
    };
    agree(named(&members, name)?, &advertise_peer)?;
    Ok(members)
}

fn named<'a>(members: &'a [InitialMember], name: &str) -> Result<&'a InitialMember, ConfigError> {
    members.iter().find(|member| member.name == name).ok_or_else(|| {
        let found: Vec<&str> = members.iter().map(|member| member.name.as_str()).collect();
        ConfigError::NotNamed { name: name.to_owned(), found: found.join(", ") }
    })
}

/// Checks that a member's entry in the initial cluster has the URLs that the member advertises.
fn agree(own: &InitialMember, advertise_peer: &[Url]) -> Result<(), ConfigError> {
    let contains = |urls: &[Url], url: &Url| urls.iter().any(|other| other.is_same_place(url));
    let agree = own.peer_urls.iter().all(|url| contains(advertise_peer, url))
        && advertise_peer.iter().all(|url| contains(&own.peer_urls, url));
    if agree {
        return Ok(());
    }
    Err(ConfigError::Disagree {
        name: own.name.clone(),
        listed: joined(&own.peer_urls),
        advertised: joined(advertise_peer),
    })
}

/// Refuses control characters in names and tokens. They can only be a mistake, and names and tokens are stored as lines
/// of text.
fn printable(flag: &'static str, text: &str) -> Result<(), ConfigError> {
    match text.chars().find(|character| character.is_control()) {
        None => Ok(()),
        Some(found) => Err(value_error(flag, format!("{text:?} contains the control character {found:?}: remove it"))),
    }
}

fn timing(settings: &Settings) -> Result<(Duration, Duration), ConfigError> {
    let heartbeat = bounded(settings, "heartbeat-interval", 1, ELECTION_TIMEOUT_MS_MAX)?;
    let election = bounded(settings, "election-timeout", 1, ELECTION_TIMEOUT_MS_MAX)?;
    if election < heartbeat * 5 {
        let problem = format!(
            "{election} ms is less than five times --heartbeat-interval ({heartbeat} ms), so a single delayed \
             heartbeat could trigger an election: set --election-timeout to at least {}",
            heartbeat * 5
        );
        return Err(value_error("election-timeout", problem));
    }
    Ok((Duration::from_millis(heartbeat), Duration::from_millis(election)))
}

/// What the console offers. A program without the console starts with this flag as well.
fn console(settings: &Settings, warnings: &mut Vec<String>) -> Result<Console, ConfigError> {
    let console = match choice(settings, "console", &["read", "write", "off"])? {
        "write" => Console::Write,
        "off" => Console::Off,
        _ => Console::Read,
    };
    if cfg!(not(feature = "console")) && settings.is_set("console") && console != Console::Off {
        warnings.push("--console has no effect: this binary was built without the console".to_owned());
    }
    Ok(console)
}

/// Checks settings that have no effect here in the same way as etcd, so that a file that etcd refuses is refused here,
/// too.
fn check_unused(settings: &Settings) -> Result<(), ConfigError> {
    if settings.duration("compact-hash-check-time").is_zero() {
        return Err(value_error("compact-hash-check-time", "must be greater than zero"));
    }
    Ok(())
}

/// As in etcd, zero means the default, and the shortest interval is a tenth of a second.
fn progress_notify_interval(settings: &Settings) -> Duration {
    match settings.duration("watch-progress-notify-interval") {
        Duration::ZERO => PROGRESS_NOTIFY_INTERVAL,
        interval => interval.max(PROGRESS_NOTIFY_INTERVAL_MIN),
    }
}

fn log_settings(settings: &Settings, warnings: &mut Vec<String>) -> Result<LogSettings, ConfigError> {
    match settings.text("logger") {
        "zap" | "" => {}
        other => {
            return Err(value_error(
                "logger",
                format!("{other:?} is not a valid value: zap is the only supported logger"),
            ));
        }
    }
    let flags = LogFlags {
        level: settings.text("log-level"),
        format: settings.text("log-format"),
        outputs: settings.list("log-outputs"),
        rotation: settings.switch("enable-log-rotation").then(|| settings.text("log-rotation-config-json")),
    };
    LogSettings::settle(flags, warnings)
}

/// Without the flag, the initial cluster is this member alone.
fn initial_cluster(settings: &Settings, name: &str, own: &[Url]) -> Result<Vec<InitialMember>, ConfigError> {
    if !settings.is_set("initial-cluster") {
        return Ok(vec![InitialMember { name: name.to_owned(), peer_urls: own.to_vec() }]);
    }
    read_initial_cluster(settings.text("initial-cluster"))
}

/// Removes spaces and quotes from a part of the initial cluster, because scripts copy it from the output of `member
/// add`.
fn bare(part: &str) -> &str {
    part.trim().trim_matches(['"', '\'']).trim()
}

/// Reads `name=url,name=url,…`. A name can appear several times, with different URLs.
fn read_initial_cluster(text: &str) -> Result<Vec<InitialMember>, ConfigError> {
    let flag = "initial-cluster";
    let mut members: BTreeMap<String, Vec<Url>> = BTreeMap::new();
    let mut owners: Vec<(Url, String)> = Vec::new();
    for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        let (name, text) = part
            .split_once('=')
            .ok_or_else(|| value_error(flag, format!("{part:?} is not of the form name=peer-url")))?;
        let (name, text) = (bare(name), bare(text));
        let url: Url = text.parse().map_err(|problem| ConfigError::Url { flag, text: text.to_owned(), problem })?;
        printable(flag, name)?;
        if name.is_empty() {
            return Err(value_error(flag, format!("{part:?} has no member name before the =")));
        }
        if let Some((_, other)) = owners.iter().find(|(taken, _)| *taken == url) {
            if other == name {
                continue;
            }
            return Err(value_error(
                flag,
                format!("{url} is listed for both {other:?} and {name:?}: each member needs its own peer URL"),
            ));
        }
        owners.push((url.clone(), name.to_owned()));
        members.entry(name.to_owned()).or_default().push(url);
    }
    if members.is_empty() {
        return Err(value_error(flag, "must not be empty: list all members as name=peer-url,…"));
    }
    Ok(members.into_iter().map(|(name, peer_urls)| InitialMember { name, peer_urls }).collect())
}

#[cfg(test)]
mod tests;

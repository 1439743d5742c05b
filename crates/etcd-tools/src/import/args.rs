//! Arguments and flags of `kontiki import`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use kontiki_cli::Failure;
use kontiki_cli::goflags;
use kontiki_cli::output::Form;
use kontiki_etcd_client::Context;
use kontiki_etcd_client::names::Names;
use kontiki_etcd_client::settings::{Login, Settings, TlsSettings, endpoint};

/// At the end of the help.
const EXAMPLES: &str = "\
Examples:
  kontiki import --data-dir /var/lib/etcd
  kontiki import --from http://etcd-0:2379 --to http://kontiki-0:2379 --follow
  kontiki import --from https://etcd-0:2379 --from-cacert ca.crt --from-user root --passwords passwords.txt \\
      --to http://kontiki-0:2379

The file of --passwords has a line user:password for each user.

To take over a cluster, stop the clients and all members of etcd, and import each member's directory. All must print
the same cluster ID. If they differ, start etcd again on its old files, wait until the members have caught up, and
repeat. Or choose the member whose log ends with the highest term and, within it, the highest index, and make the
directories of the others from its files: --data-dir DIR --into NEW_DIR --member NAME.";

/// The command line of `kontiki import`.
#[derive(Args, Debug)]
#[command(args_override_self = true, after_help = EXAMPLES)]
pub struct ImportArgs {
    /// Addresses of the etcd members to read from, separated by commas
    #[arg(long, required_unless_present = "data_dir", value_delimiter = ',', value_name = "ENDPOINTS", value_parser = endpoint)]
    pub from: Vec<String>,
    #[command(flatten)]
    source: Source,
    /// Addresses of members of the cluster to write to, separated by commas
    #[arg(long, value_delimiter = ',', value_name = "ENDPOINTS", required_unless_present = "data_dir", value_parser = endpoint)]
    pub to: Vec<String>,
    #[command(flatten)]
    target: Target,
    /// Create this tenant in the cluster of --to, from a snapshot of etcd: with its revisions, its history and its users' passwords. Stop etcd's clients first
    #[arg(long, value_name = "NAME", requires_all = ["from", "to"], value_parser = kontiki_etcd_client::settings::tenant,
conflicts_with_all = ["follow", "resume", "force", "passwords"])]
    pub tenant: Option<String>,
    /// Without --from: the data directory of a stopped etcd, which is taken over in place. With --from: the data
    /// directory to create for the first member of a new cluster, instead of writing to a running one
    #[arg(long, value_name = "DIR", conflicts_with = "to")]
    pub data_dir: Option<PathBuf>,
    /// The --wal-dir of the stopped etcd, if it has one
    #[arg(long, value_name = "DIR", requires = "data_dir", conflicts_with = "from")]
    pub wal_dir: Option<PathBuf>,
    /// Leave the directory of the stopped etcd as it is, and create this data directory instead. If root runs the
    /// import, the files get the owner of this directory or of the one above it, or else that of etcd's
    #[arg(long, value_name = "NEW_DIR", requires = "data_dir", conflicts_with = "from")]
    pub into: Option<PathBuf>,
    /// Create the directory of --into for another member of the same cluster, by its name or ID
    #[arg(long, value_name = "NAME", requires = "into")]
    pub member: Option<String>,
    /// With --from and --data-dir: name of the new member
    #[arg(long, default_value = "default", requires_all = ["data_dir", "from"])]
    pub name: String,
    /// Address at which other members can reach that member
    #[arg(long, default_value = "http://localhost:2380", requires_all = ["data_dir", "from"], value_name = "URL")]
    pub initial_advertise_peer_urls: String,
    /// A text that differs between clusters, so that they cannot mix
    #[arg(long, default_value = "etcd-cluster", requires_all = ["data_dir", "from"], value_name = "TOKEN")]
    pub initial_cluster_token: String,
    /// After the first copy, keep copying changes until interrupted (Ctrl-C), so that clients can switch over quickly
    #[arg(long, requires = "from")]
    pub follow: bool,
    /// Continue an interrupted import: write only what differs
    #[arg(long, requires = "from")]
    pub resume: bool,
    /// Like --resume, but also delete keys that etcd does not have
    #[arg(long, requires = "from")]
    pub force: bool,
    /// File with a line user:password for each user, because passwords cannot be read from etcd
    #[arg(long, value_name = "FILE", requires = "from")]
    pub passwords: Option<PathBuf>,
    /// Number of etcd's revisions to write in one transaction. More than 1 is faster, but the keys of one transaction
    /// then have the same revision
    #[arg(long, default_value_t = 1, value_name = "N")]
    pub batch: usize,
    /// Largest number of keys to write in one transaction
    #[arg(long, default_value_t = 128, value_name = "N")]
    pub max_txn_ops: usize,
    /// Longest time to wait for a response
    #[arg(long, default_value = "30s", value_parser = goflags::duration)]
    command_timeout: Duration,
    /// Format of the report
    #[arg(short, long, value_enum, default_value = "simple")]
    pub write_out: Form,
}

#[derive(Args, Debug)]
struct Source {
    /// User to read as: name or name:password. If authentication is enabled in etcd, this must be root
    #[arg(long, env = "KONTIKI_FROM_USER", hide_env_values = true)]
    from_user: Option<String>,
    /// That user's password
    #[arg(long, env = "KONTIKI_FROM_PASSWORD", hide_env_values = true)]
    from_password: Option<String>,
    /// File with the certificate authorities that etcd's certificate may come from
    #[arg(long, value_name = "FILE")]
    from_cacert: Option<String>,
    /// File with this client's certificate for etcd
    #[arg(long, value_name = "FILE")]
    from_cert: Option<String>,
    /// File with the private key of that certificate
    #[arg(long, value_name = "FILE")]
    from_key: Option<String>,
    /// Skip certificate verification of etcd, for example if it runs with --auto-tls
    #[arg(long)]
    from_insecure_skip_tls_verify: bool,
}

#[derive(Args, Debug)]
struct Target {
    /// User to write as: name or name:password
    #[arg(long, env = "KONTIKI_TO_USER", hide_env_values = true)]
    to_user: Option<String>,
    /// That user's password
    #[arg(long, env = "KONTIKI_TO_PASSWORD", hide_env_values = true)]
    to_password: Option<String>,
    /// File with the certificate authorities that the certificate of the cluster to write to may come from
    #[arg(long, value_name = "FILE")]
    to_cacert: Option<String>,
    /// File with this client's certificate for that cluster
    #[arg(long, value_name = "FILE")]
    to_cert: Option<String>,
    /// File with the private key of that certificate
    #[arg(long, value_name = "FILE")]
    to_key: Option<String>,
    /// Skip certificate verification of the cluster to write to
    #[arg(long)]
    to_insecure_skip_tls_verify: bool,
}

impl ImportArgs {
    /// The connection to etcd.
    pub fn source(&self) -> Result<Context, Failure> {
        let from = &self.source;
        let tls = TlsSettings {
            cacert: from.from_cacert.clone(),
            cert: from.from_cert.clone(),
            key: from.from_key.clone(),
            insecure_skip_tls_verify: from.from_insecure_skip_tls_verify,
            ..TlsSettings::default()
        };
        let login = Login { user: from.from_user.clone(), password: from.from_password.clone(), auth_jwt_token: None };
        Context::new(Settings::of(self.from.clone(), login, tls, self.command_timeout).named(Names::Source))
    }

    /// The connection to the target, at these endpoints.
    pub fn target(&self, endpoints: &[String]) -> Result<Context, Failure> {
        let to = &self.target;
        let tls = TlsSettings {
            cacert: to.to_cacert.clone(),
            cert: to.to_cert.clone(),
            key: to.to_key.clone(),
            insecure_skip_tls_verify: to.to_insecure_skip_tls_verify,
            ..TlsSettings::default()
        };
        let login = Login { user: to.to_user.clone(), password: to.to_password.clone(), auth_jwt_token: None };
        Context::new(Settings::of(endpoints.to_vec(), login, tls, self.command_timeout).named(Names::Target))
    }

    /// The name and password for etcd, if both are known.
    pub fn known_login(&self) -> Option<(String, String)> {
        let from = &self.source;
        let login = Login { user: from.from_user.clone(), password: from.from_password.clone(), auth_jwt_token: None };
        login.given().and_then(|(name, password)| Some((name.to_owned(), password?.to_owned())))
    }
}

//! Arguments and flags of `kontiki import`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use kontiki_cli::Failure;
use kontiki_cli::goflags;
use kontiki_cli::output::Form;
use kontiki_etcd_client::Context;
use kontiki_etcd_client::settings::endpoint;

use crate::two_clusters::{Source, Target};

/// At the end of the help.
const EXAMPLES: &str = "\
Examples:
  kontiki import --data-dir /var/lib/etcd
  kontiki import --from https://etcd-0:2379 --to https://kontiki-0:2379 --follow
  kontiki import --from https://etcd-0:2379 --from-cacert ca.crt --from-user root --passwords passwords.txt \\
      --to https://kontiki-0:2379

The --passwords file contains one user:password line per user.

To migrate a cluster in place, stop the clients and all etcd members, then import each member's data directory. Every
import must print the same cluster ID. If the IDs differ, restart etcd on its original files, wait until the members
have caught up, and repeat. Alternatively, choose the member whose log ends with the highest term (and then the highest
index), and create the other members' directories from its files: --data-dir DIR --into NEW_DIR --member NAME.";

/// The command line of `kontiki import`.
#[derive(Args, Debug)]
#[command(args_override_self = true, after_help = EXAMPLES)]
pub struct ImportArgs {
    /// Client endpoints of the source etcd cluster, separated by commas
    #[arg(long, required_unless_present = "data_dir", value_delimiter = ',', value_name = "ENDPOINTS", value_parser = endpoint)]
    pub from: Vec<String>,
    #[command(flatten)]
    source: Source,
    /// Client endpoints of the target cluster, separated by commas
    #[arg(long, value_delimiter = ',', value_name = "ENDPOINTS", required_unless_present = "data_dir", value_parser = endpoint)]
    pub to: Vec<String>,
    #[command(flatten)]
    target: Target,
    /// Import a snapshot of etcd as a new tenant of the target cluster, preserving revisions, key history and user
    /// passwords. Stop etcd's clients first
    #[arg(long, value_name = "NAME", requires_all = ["from", "to"], value_parser = kontiki_etcd_client::settings::tenant,
conflicts_with_all = ["follow", "resume", "force", "passwords"])]
    pub tenant: Option<String>,
    /// Without --from: the data directory of a stopped etcd member, which is converted in place. With --from: the data
    /// directory to create for the first member of a new cluster, instead of writing to a running cluster
    #[arg(long, value_name = "DIR", conflicts_with = "to")]
    pub data_dir: Option<PathBuf>,
    /// Write-ahead log directory of the stopped etcd member, if it ran with --wal-dir
    #[arg(long, value_name = "DIR", requires = "data_dir", conflicts_with = "from")]
    pub wal_dir: Option<PathBuf>,
    /// Write the converted data to this new data directory, and leave etcd's directory unchanged. When run as root, the
    /// new files are assigned to the owner of this directory or its parent, or otherwise to the owner of etcd's
    /// directory
    #[arg(long, value_name = "NEW_DIR", requires = "data_dir", conflicts_with = "from")]
    pub into: Option<PathBuf>,
    /// Create the --into directory for a different member of the same cluster, given by name or hexadecimal ID
    #[arg(long, value_name = "NAME", requires = "into")]
    pub member: Option<String>,
    /// With --from and --data-dir: name of the new member
    #[arg(long, default_value = "default", requires_all = ["data_dir", "from"])]
    pub name: String,
    /// With --from and --data-dir: peer URL that the new member advertises
    #[arg(long, default_value = "http://localhost:2380", requires_all = ["data_dir", "from"], value_name = "URL")]
    pub initial_advertise_peer_urls: String,
    /// With --from and --data-dir: token that distinguishes the new cluster from other clusters
    #[arg(long, default_value = "etcd-cluster", requires_all = ["data_dir", "from"], value_name = "TOKEN")]
    pub initial_cluster_token: String,
    /// Import only the keys with this prefix, with their revisions, leases, roles and users. The target must be empty
    #[arg(long, requires = "from", conflicts_with_all = ["force", "passwords"], value_parser = NonEmptyStringValueParser::new())]
    pub prefix: Option<String>,
    /// After the initial copy, keep replicating changes until interrupted (Ctrl-C). To switch without stopping the
    /// clients, use `kontiki standby` instead
    #[arg(long, requires = "from")]
    pub follow: bool,
    /// Resume an interrupted import, writing only the keys that differ
    #[arg(long, requires = "from")]
    pub resume: bool,
    /// Like --resume, but also delete keys from the target that do not exist in etcd
    #[arg(long, requires = "from")]
    pub force: bool,
    /// File with one user:password line per user. Passwords cannot be read through etcd's API
    #[arg(long, value_name = "FILE", requires = "from")]
    pub passwords: Option<PathBuf>,
    /// Number of etcd revisions to write per transaction. Values above 1 are faster, but all keys in a transaction get
    /// the same revision
    #[arg(long, default_value_t = 1, value_name = "N")]
    pub batch: usize,
    /// Maximum number of keys to write per transaction
    #[arg(long, default_value_t = 128, value_name = "N")]
    pub max_txn_ops: usize,
    /// Timeout for each request, such as 30s or 2m
    #[arg(long, default_value = "30s", value_parser = goflags::duration)]
    command_timeout: Duration,
    /// Output format of the report
    #[arg(short, long, value_enum, default_value = "simple")]
    pub write_out: Form,
}

impl ImportArgs {
    /// The connection to etcd.
    pub fn source(&self) -> Result<Context, Failure> {
        Context::new(self.source.settings(&self.from, self.command_timeout))
    }

    /// The connection to the target, at these endpoints.
    pub fn target(&self, endpoints: &[String]) -> Result<Context, Failure> {
        Context::new(self.target.settings(endpoints, self.command_timeout))
    }

    /// The connection to a target that gets the users of the source.
    pub fn standby(&self, endpoints: &[String]) -> Result<Context, Failure> {
        let mut settings = self.target.standby_settings(&self.source, endpoints, self.command_timeout);
        settings.tenant.clone_from(&self.tenant);
        Context::new(settings)
    }

    /// The name and password for etcd, if both are known.
    pub fn known_login(&self) -> Option<(String, String)> {
        self.source.login().given().and_then(|(name, password)| Some((name.to_owned(), password?.to_owned())))
    }
}

//! `kontiki init`: creates the cluster directory of a new, secure cluster.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use kontiki_backups::destination::doubt;
use kontiki_cli::Failure;
use kontiki_cli::doctor::words::shell_path;
use kontiki_cli::output::print_text;

use crate::authority::{Period, random};
use crate::cluster::{Cluster, NAME_PLACEHOLDER, Store, VERSION};
use crate::configuration::Start;
use crate::directory::{
    ADMINISTRATOR, CLIENTS, CLUSTER_FILE, DEFAULT_PATH, MEMBERS, PROFILE, SECRETS, Secrets, cluster_json,
};
use crate::error::SetupError;
use crate::files::{Readers, Tree};
use crate::instructions::{self, PACKAGE_CONFIG_DIR};
use crate::lifetime::Lifetime;
use crate::member::{Member, parse_name};

const EXAMPLES: &str = "\
Examples:
  kontiki init 10.0.0.1 10.0.0.2 10.0.0.3 --backup-to s3://bucket/production
  kontiki init --store sharded db1.example.org db2.example.org db3.example.org --zones a,b,c --backup-to /var/backups/kontiki
  kontiki init --in-place localhost:2379 localhost:2479 localhost:2579 --backup-to /tmp/backups";

/// The command line of `kontiki init`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub struct InitArgs {
    /// Addresses of the members, each as [NAME=]HOST[:PORT]. The names default to m0, m1 and so on, and the client port
    /// to 2379. The next port is for peers, and the one after it for the etcd store's metrics
    #[arg(required = true, value_name = "MEMBER", value_delimiter = ',', value_parser = Member::parse)]
    members: Vec<Member>,
    /// Which store the cluster runs
    #[arg(long, default_value = "etcd")]
    store: Store,
    /// Backup destination: s3://BUCKET/PREFIX, or the absolute path of a directory that all members share
    #[arg(long, value_name = "DESTINATION", value_parser = destination)]
    backup_to: String,
    /// Endpoint URL of the S3 service [default: AWS_ENDPOINT_URL, or Amazon S3]
    #[arg(long, alias = "s3-endpoint", value_name = "URL")]
    backup_s3_endpoint: Option<String>,
    /// Region of the S3 bucket [default: AWS_REGION, or us-east-1]
    #[arg(long, alias = "s3-region", value_name = "REGION")]
    backup_s3_region: Option<String>,
    /// Availability zones of the sharded store's members, in the same order, separated by commas
    #[arg(long, value_name = "ZONES", value_delimiter = ',', value_parser = parse_name)]
    zones: Vec<String>,
    /// Cluster directory to create. An existing directory must be empty
    #[arg(long, default_value = DEFAULT_PATH, value_name = "DIR")]
    dir: PathBuf,
    /// Directory to which you will copy a member's files on its machine. {name} stands for the member's name
    #[arg(long, default_value = PACKAGE_CONFIG_DIR, value_name = "DIR", value_parser = absolute)]
    config_dir: String,
    /// Data directory on each member's machine. {name} stands for the member's name [default: /var/lib/kontiki/data, or
    /// /var/lib/kontiki-store/data for the sharded store]
    #[arg(long, value_name = "DIR", value_parser = absolute)]
    data_dir: Option<String>,
    /// Run all members on this machine, directly from the cluster directory
    #[arg(long, conflicts_with_all = ["config_dir", "data_dir"])]
    in_place: bool,
    #[command(flatten)]
    lifetime: Lifetime,
}

fn absolute(text: &str) -> Result<String, String> {
    let path = text.trim().trim_end_matches('/');
    if !path.starts_with('/') {
        return Err("must be an absolute path other than /, because it is used on the members' machines".to_owned());
    }
    Ok(path.to_owned())
}

/// Only the form can be checked here: the members may reach a destination that this machine cannot.
fn destination(text: &str) -> Result<String, String> {
    let address = text.trim();
    if address.strip_prefix("s3://").is_some_and(|rest| rest.starts_with(|first: char| first.is_ascii_alphanumeric())) {
        return Ok(address.to_owned());
    }
    if !address.starts_with('/') {
        return Err("must be s3://BUCKET/PREFIX or an absolute path".to_owned());
    }
    doubt(address).map_or_else(|| Ok(address.to_owned()), Err)
}

/// Runs the command, and reports an error on standard error.
pub fn run(args: &InitArgs) -> ExitCode {
    let outcome =
        create(args).map_err(Failure::caused_by).and_then(|cluster| print_text(&summary(&cluster, &args.dir)));
    outcome.map_or_else(|failure| failure.report(), |()| ExitCode::SUCCESS)
}

fn create(args: &InitArgs) -> Result<Cluster, SetupError> {
    let cluster = describe(args)?;
    let secrets = Secrets::create(&cluster)?;
    let period = Period::backdated(args.lifetime.valid_for);
    let mut tree = Tree::default();
    tree.add(CLUSTER_FILE, Readers::Everybody, cluster_json(&cluster));
    tree.add_directory(Path::new(SECRETS), secrets.files());
    for (position, member) in cluster.members.iter().enumerate() {
        let zone = args.zones.get(position).map(String::as_str);
        let files = secrets.member_files(&cluster, member, zone, Start::Bootstrap, period)?;
        tree.add_directory(&Path::new(MEMBERS).join(&member.name), files);
    }
    let administrator = secrets.client_files(&cluster, cluster.store.administrator(), period)?;
    tree.add_directory(&Path::new(CLIENTS).join(ADMINISTRATOR), administrator);
    // `.` cannot be the target of a rename.
    let target = args.dir.canonicalize().unwrap_or_else(|_| args.dir.clone());
    tree.create(&target, "choose another --dir, or add a member to that cluster with `kontiki cert issue member`")?;
    if cluster.members.len() < 3 {
        eprintln!("WARNING: a cluster with fewer than three members cannot tolerate any member failure");
    }
    Ok(cluster)
}

fn describe(args: &InitArgs) -> Result<Cluster, SetupError> {
    let wrong = |problem: &str| SetupError::Arguments(problem.to_owned());
    if !args.zones.is_empty() && args.store == Store::Etcd {
        return Err(wrong("--zones applies only to --store sharded"));
    }
    if !args.zones.is_empty() && args.zones.len() != args.members.len() {
        return Err(wrong("--zones must list one zone for each member"));
    }
    let mut backups = BTreeMap::from([("backup-to".to_owned(), args.backup_to.clone())]);
    for (flag, value) in
        [("backup-s3-endpoint", &args.backup_s3_endpoint), ("backup-s3-region", &args.backup_s3_region)]
    {
        let Some(value) = value else { continue };
        if !args.backup_to.starts_with("s3://") {
            return Err(wrong(&format!("--{flag} requires a --backup-to of the form s3://BUCKET/PREFIX")));
        }
        backups.insert(flag.to_owned(), value.trim().to_owned());
    }
    let (config_dir, data_dir) = if args.in_place {
        let root = std::path::absolute(&args.dir).map_err(|error| SetupError::read(&args.dir, error))?;
        let root = root.to_str().ok_or_else(|| wrong("with --in-place, the path of --dir must be valid UTF-8"))?;
        (format!("{root}/{MEMBERS}/{NAME_PLACEHOLDER}"), format!("{root}/data/{NAME_PLACEHOLDER}"))
    } else {
        let usual = format!("/var/lib/{}/data", args.store.service());
        (args.config_dir.clone(), args.data_dir.clone().unwrap_or(usual))
    };
    let id = format!("{:016x}", u64::from_le_bytes(random()?));
    let mut cluster =
        Cluster { version: VERSION, store: args.store, id, members: Vec::new(), config_dir, data_dir, backups };
    for member in &args.members {
        cluster.add(member.clone()).map_err(SetupError::Arguments)?;
    }
    Ok(cluster)
}

fn summary(cluster: &Cluster, dir: &Path) -> String {
    let mut text = format!("Created {}.\n\nStart the members:\n\n", dir.display());
    for member in &cluster.members {
        text += &instructions::start(cluster, member, &dir.join(MEMBERS).join(&member.name));
    }
    let profile = dir.join(CLIENTS).join(ADMINISTRATOR).join(PROFILE);
    let profile = std::path::absolute(&profile).unwrap_or(profile);
    let _ = write!(
        text,
        "\nThen check the cluster:\n\n  export KONTIKI_PROFILE={}\n  kontiki status\n\nKeep a copy of {} in a safe place. \
         Without it, you can neither renew certificates nor decrypt backups.\n",
        shell_path(&profile),
        dir.display()
    );
    if cluster.backups.values().any(|value| value.starts_with("s3://")) && cluster.config_dir == PACKAGE_CONFIG_DIR {
        text += "If the bucket needs credentials, put them in /etc/kontiki/environment before you start a member.\n";
    }
    text
}

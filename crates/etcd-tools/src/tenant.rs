//! `kontiki tenant`: creates, shows, changes, deletes and restores tenants.

mod backups;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use kontiki_backups::flags::DestinationArgs;
use kontiki_backups::time;
use kontiki_cli::output::print_text;
use kontiki_cli::pipes::with_plain_file;
use kontiki_cli::{Failure, units};
use kontiki_etcd_client::http::Method;
use kontiki_etcd_client::settings::{Settings, tenant as name};
use kontiki_etcd_client::{Context, Format};
use kontiki_store::tenants::{Change, Port};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::ctl::user::Source;
use crate::runtime::runtime;
use crate::tenants::upload::Restore;
use crate::tenants::{Admin, show};

const EXAMPLES: &str = "\
Examples:
  kontiki tenant create shop --port --quota 8GiB
  kontiki tenant create shop-events --port --admit shop
  kontiki ctl --tenant shop put greeting hello
  kontiki snapshot save --tenant shop shop.db
  kontiki tenant restore shop --from /srv/backups --replace --bump-revision 1000000000
  kontiki import --from http://etcd:2379 --to http://kontiki:2379 --tenant shop

A tenant is a complete etcd of its own in the members of a cluster. With authentication, these commands need the role root.";

/// The command line of `kontiki tenant`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES, mut_arg("tenant", |flag| flag.hide(true)))]
pub struct TenantArgs {
    #[command(flatten)]
    settings: Settings,
    #[command(subcommand)]
    command: TenantCommand,
}

#[derive(Subcommand, Debug)]
enum TenantCommand {
    /// Create a tenant, and print how clients reach it
    Create {
        /// Lower-case letters, digits and hyphens
        #[arg(value_parser = name)]
        name: String,
        #[command(flatten)]
        change: ChangeFlags,
    },
    /// List the tenants, also deleted ones that can be brought back
    List,
    /// Show a tenant, and how clients reach it
    Show {
        /// Its name
        #[arg(value_parser = name)]
        name: String,
    },
    /// Change the settings of a tenant
    Set {
        /// Its name
        #[arg(value_parser = name)]
        name: String,
        #[command(flatten)]
        change: ChangeFlags,
    },
    /// Stop serving a tenant, and remove its data later
    Delete {
        /// Its name
        #[arg(value_parser = name)]
        name: String,
        /// How long it can be brought back. With 0s its data is removed within seconds [default: 7d]
        #[arg(long, value_name = "TIME", value_parser = time::span_of)]
        keep: Option<Duration>,
        /// Whom this means if deleted tenants have the same name, as after `restore --replace`
        #[arg(long, value_parser = ["served", "deleted", "all"])]
        which: Option<String>,
    },
    /// Bring back the tenant that was deleted last with this name
    Undelete {
        /// Its name
        #[arg(value_parser = name)]
        name: String,
        /// Another name for it, if its own is taken
        #[arg(long = "as", value_name = "NAME", value_parser = name)]
        new_name: Option<String>,
    },
    /// Give the user root of a tenant a new password, without the old one
    Passwd {
        /// The name of the tenant
        #[arg(value_parser = name)]
        name: String,
        #[command(flatten)]
        source: Source,
    },
    /// Make a tenant of a snapshot or a backup, while the others are served
    Restore(Box<RestoreArgs>),
}

#[derive(Args, Debug)]
#[command(next_help_heading = "Settings of the tenant (limits count at each member, and 0 means none)")]
struct ChangeFlags {
    /// Give it a port of its own from the members' --tenant-ports: the next one, or this one. `false` takes it away
    #[arg(long, num_args = 0..=1, default_missing_value = "true", value_name = "NUMBER", value_parser = port)]
    port: Option<Port>,
    /// Other tenants whose certificates may use this one, separated by commas. An empty text means none
    #[arg(long, value_name = "TENANTS", value_parser = names)]
    admit: Option<BTreeSet<String>>,
    /// The largest size of its data [default: the members' --quota-backend-bytes]
    #[arg(long, value_name = "SIZE", value_parser = size)]
    quota: Option<u64>,
    /// Calls in a second. Further ones wait [default: 1000]
    #[arg(long, value_name = "N")]
    requests_per_second: Option<u32>,
    /// Bytes of requests and responses in a second [default: 64MiB]
    #[arg(long, value_name = "SIZE", value_parser = size)]
    bytes_per_second: Option<u64>,
    /// The share of one core that its calls may take [default: 20]
    #[arg(long, value_name = "N", value_parser = |text: &str| text.trim_end_matches('%').trim().parse::<u32>().map_err(|_| "expected a whole number, such as 50 for half a core"))]
    cpu_percent: Option<u32>,
    /// Watches at the same time [default: 10000]
    #[arg(long, value_name = "N")]
    watches: Option<u32>,
}

#[derive(Args, Debug)]
struct RestoreArgs {
    /// The name of the tenant
    #[arg(value_parser = name)]
    name: String,
    /// A snapshot file of Kontiki or of etcd, also compressed; - is standard input
    #[arg(long, value_name = "FILE", required_unless_present = "from", conflicts_with = "from")]
    snapshot: Option<PathBuf>,
    /// The members' --backup-to: a folder, or s3://BUCKET/PREFIX
    #[arg(long, value_name = "PLACE")]
    from: Option<String>,
    /// Take the backups of this tenant [default: the one that is restored]
    #[arg(long, value_name = "NAME", requires = "from", value_parser = name)]
    of: Option<String>,
    /// The number or the name of the backup [default: the newest]
    #[arg(long, value_name = "BACKUP", requires = "from")]
    backup: Option<String>,
    /// If the tenant exists, take over its name, port and settings. It is deleted, and can be brought back for --keep
    #[arg(long)]
    replace: bool,
    /// How long the tenant that is replaced can be brought back
    #[arg(long, default_value = "7d", value_name = "TIME", requires = "replace", value_parser = time::span_of)]
    keep: Duration,
    /// Add this to the revision, and compact all before it, so that clients such as Kubernetes read everything again
    #[arg(long, default_value_t = 0, value_name = "N")]
    bump_revision: u64,
    #[command(flatten)]
    place: DestinationArgs,
    #[command(flatten)]
    change: ChangeFlags,
}

fn port(text: &str) -> Result<Port, String> {
    let wrong = |_| "expected the number of a port, or false. The name of the tenant comes before --port".to_owned();
    text.parse().map(Port::Any).or_else(|_| text.parse().map(Port::Number)).map_err(wrong)
}

fn names(text: &str) -> Result<BTreeSet<String>, String> {
    text.split(',').filter(|part| !part.trim().is_empty()).map(name).collect()
}

/// A small number is probably meant as gigabytes.
fn size(text: &str) -> Result<u64, String> {
    match units::size::<0, { 1 << 50 }>(text)? {
        1..65_536 => Err("it must be 0 for no limit, or at least 64KiB. Is the unit missing?".to_owned()),
        bytes => Ok(bytes),
    }
}

impl ChangeFlags {
    fn change(self) -> Change {
        let ChangeFlags { port, admit, quota, requests_per_second, bytes_per_second, cpu_percent, watches } = self;
        Change { port, admits: admit, quota_bytes: quota, requests_per_second, bytes_per_second, cpu_percent, watches }
    }
}

/// Runs a command, and reports an error on standard error.
pub fn run(args: TenantArgs) -> ExitCode {
    carry_out(args).map_or_else(|failure| failure.report(), |()| ExitCode::SUCCESS)
}

fn carry_out(TenantArgs { mut settings, command }: TenantArgs) -> Result<(), Failure> {
    let format = settings.format()?;
    if matches!(format, Format::Fields | Format::Protobuf) {
        return Err(Failure::feature("tenants are printed as simple, json or table"));
    }
    if settings.tenant.is_some() {
        return Err(Failure::arguments("these commands have no --tenant: write the name after the command"));
    }
    let runtime = runtime()?;
    runtime.block_on(settings.discover())?;
    let admin = runtime.block_on(Admin::connect(Context::new(settings)?))?;
    let ask = |method, path: String, body| runtime.block_on(admin.ask(method, &path, &body));
    let is_new = matches!(command, TenantCommand::Create { .. });
    let answer = match command {
        TenantCommand::List => ask(Method::GET, String::new(), Value::Null)?,
        TenantCommand::Show { name } => ask(Method::GET, format!("/{name}"), Value::Null)?,
        TenantCommand::Create { name, change } => ask(Method::PUT, format!("/{name}"), json!(change.change()))?,
        TenantCommand::Set { name, change } => match change.change() {
            change if change == Change::default() => {
                return Err(Failure::arguments("give a setting to change: see --help"));
            }
            change => ask(Method::PATCH, format!("/{name}"), json!(change))?,
        },
        TenantCommand::Delete { name, keep, which } => {
            let query = [
                keep.map(|keep| format!("keep_seconds={}&", keep.as_secs())),
                which.map(|which| format!("which={which}")),
            ];
            ask(Method::DELETE, format!("/{name}?{}", String::from_iter(query.into_iter().flatten())), Value::Null)?
        }
        TenantCommand::Undelete { name, new_name } => {
            if runtime.block_on(admin.find(new_name.as_ref().unwrap_or(&name)))?.is_some() {
                let advice = Some(
                    "Give the deleted one another name with --as NAME. docs/etcd/tenants.md shows how to undo a restore".to_owned(),
                );
                return Err(Failure::error("a tenant with this name exists").advising(advice));
            }
            let tenant = ask(Method::POST, format!("/{name}/undelete"), json!({ "name": new_name }))?;
            if tenant["port"].is_null() {
                eprintln!(
                    "It has no port. If it had one, another tenant has taken that: see `kontiki tenant set --port`"
                );
            }
            tenant
        }
        TenantCommand::Passwd { name, source } => {
            ask(Method::PUT, format!("/{name}/root"), json!({ "password": source.password("root")? }))?;
            return print_text("Password updated\n");
        }
        TenantCommand::Restore(args) => match (restore(&runtime, &admin, &args)?, args.change.change()) {
            (tenant, change) if change == Change::default() => tenant,
            (_, change) => ask(Method::PATCH, format!("/{}", args.name), json!(change)).map_err(|failure| {
                failure
                    .advising(Some("The data is restored. Give it its settings with `kontiki tenant set`".to_owned()))
            })?,
        },
    };
    show::warn_of_quota(&answer);
    if let Some(warning) = show::warning(&answer).filter(|_| is_new) {
        eprintln!("{warning}");
    }
    print_text(&text(&answer, format))
}

/// Places and compressed files are read outside of the runtime, because that blocks.
fn restore(runtime: &Runtime, admin: &Admin, args: &RestoreArgs) -> Result<Value, Failure> {
    let (name, restore) =
        (&args.name, Restore { replace: args.replace.then_some(args.keep), bump_revision: args.bump_revision });
    runtime.block_on(admin.check_restore(name, &restore))?;
    let send = |file: &Path| runtime.block_on(admin.restore(name, file, &restore));
    let Some(from) = &args.from else {
        let file = args.snapshot.as_deref().expect("one of the two is required");
        if file.extension().is_some_and(|ending| ending == "age") {
            return Err(Failure::arguments(
                "an encrypted backup is read from its place: use --from PLACE, with --of TENANT and --backup NAME",
            ));
        }
        return with_plain_file(file, &std::env::temp_dir(), send);
    };
    let of = args.of.as_ref().unwrap_or(name);
    let served = runtime.block_on(admin.find(of))?;
    let own = served.and_then(|it| u64::from_str_radix(it["id"].as_str()?, 16).ok());
    let place = kontiki_backups::flags::open("from", from, &args.place.options(&|_| String::new()))?;
    let (repository, backup) = backups::choose(&place, of, own, args.backup.as_deref())?;
    eprintln!("Restoring the backup of {}, with revision {}", time::show(backup.name.time), backup.name.revision);
    backups::with_file(&repository, &backup, send)
}

fn text(answer: &Value, format: Format) -> String {
    match (format, answer["tenants"].as_array()) {
        (Format::Json, _) => format!("{answer}\n"),
        (Format::Table, list) => show::table(list.map_or(std::slice::from_ref(answer), Vec::as_slice)).draw(),
        (_, Some(list)) => show::table(list).lines(),
        (_, None) if answer["state"] == "deleted" => {
            let (name, until) =
                (answer["name"].as_str().unwrap_or_default(), answer["until_ms"].as_u64().unwrap_or_default());
            format!(
                "Deleted the tenant {name} (ID {}). {}.\n",
                answer["id"].as_str().unwrap_or_default(),
                match until.saturating_sub(time::now()) > 1_000 {
                    true => format!("Until {}, `kontiki tenant undelete {name}` brings it back", time::show(until)),
                    false => "Its data is being removed".to_owned(),
                }
            )
        }
        (_, None) => show::whole(answer),
    }
}

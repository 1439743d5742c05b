//! `kontiki ctl`: the command-line client, with etcdctl's commands, flags, variables and output.
//!
//! Each family of commands has a file with its arguments, its requests, and the output of the responses in every format
//! ([`show::Show`]). The output of larger families has a file of its own. [`kontiki_cli::order`] moves flags that are in front of
//! their command, and [`words`] splits lines that are read from standard input.

mod alarm;
pub mod auth;
mod auth_show;
mod check;
mod check_load;
mod compaction;
mod compare;
mod completion;
mod defrag;
mod del;
mod downgrade;
mod elect;
mod endpoint;
mod endpoint_show;
mod examples;
mod get;
pub mod lease;
mod lease_show;
mod lock;
mod member;
mod member_id;
mod member_show;
mod member_stopped;
mod memory;
pub mod mirror;
mod move_leader;
mod put;
pub mod restore;
mod role;
pub mod show;
mod snapshot;
mod snapshot_etcd;
mod snapshot_save;
mod snapshot_show;
pub mod status;
mod txn;
pub(crate) mod user;
mod version;
mod watch;
mod watch_lines;
mod watch_show;
pub mod words;

use std::process::ExitCode;

use clap::{ArgMatches, Args, Command, FromArgMatches, Subcommand};

use kontiki_cli::Failure;
use kontiki_cli::goflags;
use kontiki_etcd_client::{Context, settings, variables};

use crate::runtime::runtime;
use crate::scope::{self, USE_FLAG};

/// The command line of `kontiki ctl`.
#[derive(Debug)]
pub struct CtlArgs(Parsed);

#[derive(Args, Debug)]
#[command(after_help = examples::CTL)]
struct Parsed {
    #[command(flatten)]
    settings: settings::Settings,
    #[command(subcommand)]
    command: Family,
}

#[derive(Subcommand, Debug)]
enum Family {
    /// Print the Kontiki version and the etcd API version.
    Version,
    /// Write a key.
    #[command(after_help = examples::PUT)]
    Put(put::PutArgs),
    /// Read a key or a range of keys.
    #[command(after_help = examples::GET)]
    Get(get::GetArgs),
    /// Delete a key or a range of keys.
    #[command(after_help = examples::DEL)]
    Del(del::DelArgs),
    /// Run a transaction, read from standard input.
    #[command(after_help = examples::TXN)]
    Txn(txn::TxnArgs),
    /// Watch a key or a range of keys, and print changes as they happen.
    #[command(after_help = examples::WATCH)]
    Watch(watch::WatchArgs),
    /// Compact the key history, discarding everything before a revision.
    #[command(visible_alias = "compact")]
    Compaction(compaction::CompactionArgs),
    /// Grant, renew, revoke and list leases.
    #[command(subcommand, after_help = examples::LEASE)]
    Lease(lease::LeaseCommand),
    /// List, add, remove and update cluster members.
    #[command(subcommand, after_help = examples::MEMBER)]
    Member(member::MemberCommand),
    /// Show the health, status or key hash of each endpoint.
    #[command(after_help = examples::ENDPOINT)]
    Endpoint(endpoint::EndpointArgs),
    /// Report the health of the cluster, and how to fix any problems.
    Status,
    /// List and clear alarms.
    #[command(subcommand)]
    Alarm(alarm::AlarmCommand),
    /// Acquire a distributed lock and hold it until interrupted, or while a command runs.
    #[command(after_help = examples::LOCK)]
    Lock(lock::LockArgs),
    /// Campaign in a leader election, or observe one.
    Elect(elect::ElectArgs),
    /// Defragment the members to release unused disk space.
    Defrag(defrag::DefragArgs),
    /// Downgrade the cluster to an earlier version.
    #[command(subcommand)]
    Downgrade(downgrade::DowngradeCommand),
    /// Mirror keys to another cluster, and keep copying changes until interrupted.
    #[command(after_help = examples::MIRROR)]
    MakeMirror(Box<mirror::MirrorArgs>),
    /// Check the write performance or memory usage of the cluster.
    #[command(subcommand)]
    Check(check::CheckCommand),
    /// Generate a shell completion script.
    Completion {
        /// Shell to generate the script for
        shell: completion::Name,
    },
    /// Print the global options.
    Options,
    /// Enable or disable authentication.
    #[command(subcommand, after_help = examples::AUTH)]
    Auth(auth::AuthCommand),
    /// Manage users and their roles.
    #[command(subcommand, after_help = examples::USER)]
    User(user::UserCommand),
    /// Manage roles and their permissions (RBAC).
    #[command(subcommand, after_help = examples::ROLE)]
    Role(role::RoleCommand),
    /// Transfer leadership to another member.
    MoveLeader(move_leader::MoveLeaderArgs),
    /// Save, inspect and restore snapshots.
    #[command(subcommand, after_help = examples::SNAPSHOT)]
    Snapshot(snapshot::SnapshotCommand),
}

impl Family {
    /// True if the command works without a cluster. Endpoints and certificates may then be wrong or missing, because
    /// scripts pass the same ones to every command.
    fn is_offline(&self) -> bool {
        match self {
            Family::Version | Family::Completion { .. } | Family::Options => true,
            Family::Snapshot(command) => command.is_offline(),
            _ => false,
        }
    }

    /// For a command that seems to cover the whole cluster but covers one tenant: its name, and advice about the others.
    fn tenant_note(&self) -> Option<(&'static str, &'static str)> {
        match self {
            Family::Alarm(_) => Some((
                "alarm",
                "For another tenant, add --tenant NAME. `kontiki tenant list` shows which tenants are full",
            )),
            Family::Endpoint(_) => Some((
                "endpoint",
                "For another tenant, add --tenant NAME. `kontiki ctl status` checks the health of all tenants",
            )),
            Family::MoveLeader(_) => {
                Some(("move-leader", "The leaders of the other tenants are balanced across the members automatically"))
            }
            Family::Auth(_) => Some((
                "auth",
                "Each tenant has its own users and its own authentication setting. For another tenant, add --tenant \
                 NAME",
            )),
            Family::Compaction(_) => Some(("compaction", USE_FLAG)),
            Family::Defrag(_) => Some(("defrag", USE_FLAG)),
            Family::Check(_) => Some(("check", USE_FLAG)),
            Family::MakeMirror(_) => Some(("make-mirror", USE_FLAG)),
            _ => None,
        }
    }
}

/// The command line of `kontiki snapshot`, which is short for `kontiki ctl snapshot`.
#[derive(Debug)]
pub struct SnapshotArgs(OfSnapshot);

#[derive(Args, Debug)]
#[command(after_help = examples::SNAPSHOT)]
struct OfSnapshot {
    #[command(flatten)]
    settings: settings::Settings,
    #[command(subcommand)]
    command: snapshot::SnapshotCommand,
}

impl From<Box<SnapshotArgs>> for CtlArgs {
    fn from(args: Box<SnapshotArgs>) -> CtlArgs {
        let OfSnapshot { settings, command } = args.0;
        CtlArgs(Parsed { settings, command: Family::Snapshot(command) })
    }
}

/// Runs one command, and reports an error on standard error. `program` returns the whole command line, for
/// `completion`.
pub fn run(args: CtlArgs, program: fn() -> Command) -> ExitCode {
    let Parsed { mut settings, command } = args.0;
    let outcome = runtime().and_then(|runtime| {
        runtime.block_on(async {
            if command.is_offline() {
                if matches!(&command, Family::Snapshot(command) if !matches!(command, snapshot::SnapshotCommand::Save(_))) {
                    settings.refuse_tenant()?;
                }
                return dispatch(&Context::offline(settings), command, program).await;
            }
            let flags = settings::Settings::augment_args(Command::new("ctl"));
            for warning in variables::warnings(variables::environment(), &flags) {
                eprintln!("WARNING: {warning}");
            }
            settings.discover().await?;
            dispatch_with_note(&Context::new(settings)?.patient(), command, program).await
        })
    });
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}

async fn dispatch_with_note(context: &Context, family: Family, program: fn() -> Command) -> Result<(), Failure> {
    let note = family.tenant_note();
    let say = async || {
        if let Some((name, advice)) = note {
            scope::note_cluster(context, name, advice).await;
        }
    };
    // A mirror runs until it is interrupted. Other commands report an unreachable cluster without any further delay.
    let is_endless = matches!(family, Family::MakeMirror(_));
    if is_endless {
        say().await;
    }
    dispatch(context, family, program).await?;
    if !is_endless {
        say().await;
    }
    Ok(())
}

async fn dispatch(context: &Context, family: Family, program: fn() -> Command) -> Result<(), Failure> {
    match family {
        Family::Version => version::run(context),
        Family::Put(args) => put::run(context, args).await,
        Family::Get(args) => get::run(context, args).await,
        Family::Del(args) => del::run(context, args).await,
        Family::Txn(args) => txn::run(context, args).await,
        Family::Watch(args) => watch::run(context, args).await,
        Family::Compaction(args) => compaction::run(context, args).await,
        Family::Lease(command) => lease::run(context, command).await,
        Family::Member(command) => member::run(context, command).await,
        Family::Endpoint(args) => endpoint::run(context, args).await,
        Family::Status => status::run(context).await,
        Family::Alarm(command) => alarm::run(context, command).await,
        Family::Lock(args) => lock::run(context, args).await,
        Family::Elect(args) => elect::run(context, args).await,
        Family::Defrag(args) => defrag::run(context, &args).await,
        Family::Downgrade(command) => downgrade::run(context, command).await,
        Family::MakeMirror(args) => mirror::run(context, *args).await,
        Family::Check(command) => check::run(context, command).await,
        Family::Completion { shell } => completion::run(shell, program()),
        Family::Options => completion::options(settings::Settings::augment_args(Command::new("ctl"))),
        Family::Auth(command) => auth::run(context, command).await,
        Family::User(command) => user::run(context, command).await,
        Family::Role(command) => role::run(context, command).await,
        Family::MoveLeader(args) => move_leader::run(context, args).await,
        Family::Snapshot(command) => snapshot::run(context, command).await,
    }
}

// Not derived, because all switches of the subcommands must also accept Go's spelling.
macro_rules! taught {
    ($outer:ident, $inner:ident) => {
        impl Args for $outer {
            fn augment_args(command: Command) -> Command {
                goflags::teach($inner::augment_args(command))
            }

            fn augment_args_for_update(command: Command) -> Command {
                goflags::teach($inner::augment_args_for_update(command))
            }
        }

        impl FromArgMatches for $outer {
            fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
                $inner::from_arg_matches(matches).map($outer)
            }

            fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
                self.0.update_from_arg_matches(matches)
            }
        }
    };
}

taught!(CtlArgs, Parsed);
taught!(SnapshotArgs, OfSnapshot);

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::ffi::OsString;

    use clap::{CommandFactory, Parser};
    use kontiki_cli::order::arrange;

    fn parses(line: &str) -> bool {
        crate::Arguments::try_parse_from(["kontiki"].into_iter().chain(line.split(' '))).is_ok()
    }

    #[test]
    fn lines_that_etcdctl_takes() {
        for line in [
            "ctl --user root:pw user add alice --interactive=false",
            "ctl user add alice --new-user-password=pw --no-password=false",
            "ctl role grant-permission r readwrite a --prefix=true -w json",
            "ctl --insecure-transport=false --insecure-skip-tls-verify --cacert ca.pem get k",
            "ctl lock name --ttl 5 -- sh -c true",
            "ctl elect -l name",
            "ctl make-mirror localhost:1 --prefix a --no-dest-prefix --dest-insecure-transport=false",
            "ctl check perf --load xl --auto-compact",
            "ctl check datascale --load=S --prefix /x/",
            "ctl defrag --cluster",
            "ctl downgrade validate 3.6",
            "ctl get k --stream --rev 3",
            "import --from a:1,b:2 --to c:3 --follow --batch 10",
            "import --from a:1 --data-dir d --name m0",
        ] {
            assert!(parses(line), "{line}");
        }
        for line in ["ctl user", "ctl completion tcsh", "import --from a:1", "import --from a:1 --to b:1 --data-dir d"]
        {
            assert!(!parses(line), "{line}");
        }
    }

    fn arranged(line: &str) -> String {
        let words = ["kontiki"].into_iter().chain(line.split(' ')).map(OsString::from).collect();
        let words = arrange(words, &crate::Arguments::command(), &["ctl", "snapshot"]);
        let outcome = crate::Arguments::try_parse_from(&words).map(|_| ());
        let line = words[1..].join(std::ffi::OsStr::new(" ")).into_string().unwrap();
        match outcome {
            Ok(()) => line,
            Err(error) => format!("{line}: {}", error.kind()),
        }
    }

    #[test]
    fn flags_in_front_of_their_command() {
        for (line, expected) in [
            ("ctl get a --prefix", "ctl get a --prefix"),
            ("ctl --prefix=true get a", "ctl get --prefix=true a"),
            ("ctl --prefix get a", "ctl get --prefix a"),
            ("ctl --limit 3 --order ASCEND get a -- b", "ctl get --limit 3 --order ASCEND a -- b"),
            ("ctl -w json --cluster endpoint status", "ctl endpoint status -w json --cluster"),
            ("ctl -wjson endpoint --cluster status", "ctl endpoint status -wjson --cluster"),
            ("ctl --prefix a/ make-mirror b:1", "ctl make-mirror --prefix a/ b:1"),
            ("ctl --endpoints a:1 lock n -- sh --limit", "ctl lock --endpoints a:1 n -- sh --limit"),
            ("snapshot --data-dir d restore f", "snapshot restore --data-dir d f"),
            ("ctl --learner member --peer-urls=http://a:1 add n", "ctl member add --learner --peer-urls=http://a:1 n"),
        ] {
            assert_eq!(arranged(line), expected, "{line}");
        }
    }

    #[test]
    fn what_cannot_be_arranged_is_left_to_the_parser() {
        for line in ["ctl --nonsense get a", "ctl frob --limit 3", "ctl --limit"] {
            assert!(arranged(line).starts_with(&format!("{line}: ")), "{}", arranged(line));
        }
        assert_eq!(arranged("check --wal-dir a b"), "check --wal-dir a b");
    }
}

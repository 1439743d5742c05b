//! Arguments and flags of `kontiki standby`.

use std::net::SocketAddr;
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use kontiki_cli::output::Form;
use kontiki_cli::{Failure, goflags};
use kontiki_etcd_client::Context;
use kontiki_etcd_client::settings::{endpoint, tenant};

use crate::remote;
use crate::two_clusters::{Source, Target};

const EXAMPLES: &str = "\
Examples:
  kontiki standby follow --from https://etcd-0:2379 --to https://kontiki-0:2379
  kontiki standby status --to https://kontiki-0:2379 --wait 2m
  kontiki standby promote --from https://etcd-0:2379 --to https://kontiki-0:2379 --switch ./switch-clients.sh
  kontiki standby follow --from https://kontiki-0:2379 --to https://etcd-0:2379 --isolated-etcd

In every command, --from is the source and --to is its standby. List the members themselves, and not a proxy that is
switched during the cutover.";

/// The command line of `kontiki standby`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub struct StandbyArgs {
    #[command(subcommand)]
    pub(super) command: StandbyCommand,
}

#[derive(Subcommand, Debug)]
pub(super) enum StandbyCommand {
    /// Make an empty cluster or tenant a standby of a source, and keep it up to date until it is promoted
    Follow(FollowArgs),
    /// Show the lag and the last comparison. Succeeds only if the standby is up to date and verified
    Status(StatusArgs),
    /// Check, fence the source, drain, verify, and let the standby accept writes
    Promote(PromoteArgs),
    /// Undo a cutover that has not promoted the standby, so that the source accepts writes again
    Abort(AbortArgs),
    /// Give up the other side: stop keeping an etcd up to date, or declare that the source of a forced promotion is gone
    Detach(Sides),
    /// Forward clients to whichever of an etcd (--from) and a Kontiki (--to) is the primary, and move them at each cutover
    Proxy(ProxyArgs),
}

#[derive(Args, Debug)]
pub(super) struct FollowArgs {
    /// Replicate only the keys with this prefix, and the leases, roles and users that belong to them
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    pub prefix: Option<String>,
    /// Confirm that no client can reach the standby. Required if the standby is an etcd, which cannot reject their
    /// writes
    #[arg(long)]
    pub isolated_etcd: bool,
    /// After a cutover from an etcd, keep that etcd up to date, and after a rollback follow it again. The flags stay
    /// the same in both directions
    #[arg(long, requires = "isolated_etcd", conflicts_with = "prefix")]
    pub keep_way_back: bool,
    /// Pause between two comparisons of all keys. 0 disables the comparisons, including the one after each
    /// reconnection to an etcd. Use it only if the source is never restored from a backup
    #[arg(long, default_value = "5m", value_name = "DURATION", value_parser = goflags::duration)]
    pub compare_interval: Duration,
    /// Resynchronize even if the source has compacted its history and has lost most of the standby's keys. Without
    /// this flag, the follower takes such a source for one that has been rebuilt
    #[arg(long)]
    pub assume_same_source: bool,
    #[command(flatten)]
    pub sides: Sides,
}

#[derive(Args, Debug)]
pub(super) struct ProxyArgs {
    /// Address on which the proxy accepts clients. It passes TLS through
    #[arg(long, default_value = "127.0.0.1:22379", value_name = "IP:PORT")]
    pub listen: SocketAddr,
    #[command(flatten)]
    pub sides: Sides,
}

#[derive(Args, Debug)]
pub(super) struct AbortArgs {
    /// Lift the source's fences without asking the standby, even after its promotion. Confirm with this flag that all
    /// members of the standby are permanently stopped
    #[arg(long)]
    pub standby_is_gone: bool,
    #[command(flatten)]
    pub sides: Sides,
}

#[derive(Args, Debug)]
pub(super) struct StatusArgs {
    /// Wait up to this long for the standby to be up to date and verified
    #[arg(long, value_name = "DURATION", value_parser = goflags::duration)]
    pub wait: Option<Duration>,
    /// Output format
    #[arg(short, long, value_enum, default_value = "simple")]
    pub write_out: Form,
    #[command(flatten)]
    pub sides: Sides,
}

#[derive(Args, Debug)]
pub(super) struct PromoteArgs {
    /// Only run the checks, without fencing or promoting
    #[arg(long)]
    pub check: bool,
    /// Shell command that moves the clients to the standby, and closes their connections to the source. It runs while
    /// writes are paused, and again if the cutover is repeated. With --force, it runs after the promotion
    #[arg(long, value_name = "COMMAND")]
    pub switch: Option<String>,
    /// Shell command that moves the clients back, if the cutover is aborted after --switch has run
    #[arg(long, value_name = "COMMAND", requires = "switch", conflicts_with = "force")]
    pub switch_back: Option<String>,
    /// Abort if catching up, draining, switching, or the departure of etcd's clients takes longer than this. An etcd
    /// may take longer to catch up, as long as its lag shrinks
    #[arg(long, default_value = "30s", value_name = "DURATION", value_parser = goflags::duration)]
    pub timeout: Duration,
    /// Promote even if clients may still be reading from the source
    #[arg(long)]
    pub ignore_clients: bool,
    /// Promote a standby whose source is gone. Writes that it has not received are lost
    #[arg(long)]
    pub force: bool,
    /// With --force: raise the revision by this amount and compact the history, so that clients who have seen lost
    /// revisions must read again
    #[arg(long, default_value_t = 1_000_000_000, value_name = "N", requires = "force")]
    pub bump_revision: u64,
    /// With --force: promote even though the copy of a snapshot is unfinished, so that keys are missing or outdated
    #[arg(long, requires = "force")]
    pub accept_incomplete: bool,
    /// With --force: promote beside a source that goes on running, and never fence that source
    #[arg(long, requires = "force")]
    pub independent_copy: bool,
    #[command(flatten)]
    pub sides: Sides,
}

#[derive(Args, Debug)]
#[command(next_help_heading = "Connections")]
pub(super) struct Sides {
    /// Client endpoints of the source's members, separated by commas
    #[arg(long, env = "KONTIKI_FROM", value_delimiter = ',', value_name = "ENDPOINTS", value_parser = endpoint)]
    pub from: Vec<String>,
    /// The source is this tenant of its cluster
    #[arg(long, value_name = "NAME", value_parser = tenant)]
    from_tenant: Option<String>,
    #[command(flatten)]
    source: Source,
    /// Client endpoints of the standby's members, separated by commas. Without --to-user, the login is that of the
    /// source
    #[arg(long, visible_alias = "endpoints", env = "KONTIKI_TO", default_value = "127.0.0.1:2379", value_delimiter = ',',
        value_name = "ENDPOINTS", value_parser = endpoint)]
    to: Vec<String>,
    /// The standby is this tenant of its cluster
    #[arg(long, visible_alias = "to-tenant", value_name = "NAME", value_parser = tenant)]
    tenant: Option<String>,
    #[command(flatten)]
    target: Target,
    /// Timeout for each request, after which another member is tried
    #[arg(long, default_value = "10s", value_name = "DURATION", value_parser = goflags::duration)]
    command_timeout: Duration,
}

impl Sides {
    pub fn source(&self) -> Result<Context, Failure> {
        if self.from.is_empty() {
            return Err(Failure::arguments("this command needs the source's endpoints: set --from or KONTIKI_FROM"));
        }
        let mut settings = self.source.settings(&self.from, self.command_timeout);
        settings.tenant.clone_from(&self.from_tenant);
        Context::new(settings)
    }

    /// Without `--from`, the source is at the addresses that the record has.
    pub fn source_or_recorded(&self, recorded: &str) -> Result<Context, Failure> {
        if !self.from.is_empty() {
            return self.source();
        }
        let (tenant, endpoints) = remote::parse_endpoints(recorded);
        let mut settings = self.source.settings(&endpoints, self.command_timeout);
        settings.tenant = tenant;
        Context::new(settings)
    }

    pub fn standby(&self) -> Result<Context, Failure> {
        let mut settings = self.target.standby_settings(&self.source, &self.to, self.command_timeout);
        settings.tenant.clone_from(&self.tenant);
        Context::new(settings)
    }
}
